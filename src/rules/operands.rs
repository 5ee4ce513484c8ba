//! Makes operators check their operands. In Jinja, `2 * "15"` is `"1515"`, `"5.00" > 100` holds, and `~` prints null as
//! `None`. minijinja has no hook for operators, so each operand gets a filter before the template is compiled.

use minijinja::machinery::{Token, tokenize};

pub(super) const NUMBER: &str = "_number";
pub(super) const TEXT: &str = "_text";

/// Turns `a.b > 1` into `a.b|_number > 1|_number`. Lines keep their numbers, and syntax errors are left to the compiler.
#[expect(clippy::wildcard_enum_match_arm, reason = "the enum is minijinja's")]
pub(super) fn add_checks(source: &str) -> String {
    use Token::*;
    let (mut insertions, mut open_operands) = (Vec::new(), Vec::new());
    // Where the previous token ends, if an operand can end with it.
    let (mut value_end, mut depth) = (None, 0);
    for (token, span) in tokenize(source, false, Default::default()).map_while(Result::ok) {
        if let Some(end) = value_end
            && !matches!(token, Dot | Pipe | ParenOpen | BracketOpen)
        {
            let right = open_operands.pop_if(|(began_at, _)| *began_at == depth);
            let left = match token {
                Plus | Mul | Div | Lt | Lte | Gt | Gte => Some((depth, NUMBER)),
                Tilde => Some((depth, TEXT)),
                _ => None,
            };
            insertions.extend(
                right
                    .into_iter()
                    .chain(left)
                    .map(|(_, filter)| (end, filter)),
            );
            open_operands.extend(left);
        }
        let closes = matches!(token, ParenClose | BracketClose | BraceClose);
        depth +=
            i32::from(matches!(token, ParenOpen | BracketOpen | BraceOpen)) - i32::from(closes);
        let is_value = matches!(
            token,
            Ident(_) | Str(_) | String(_) | Int(_) | Int128(_) | Float(_)
        );
        value_end = (closes || is_value).then_some(span.end_offset as usize);
    }
    let mut checked = source.to_owned();
    for (offset, filter) in insertions.into_iter().rev() {
        // The space keeps a following name apart, as in `'a'if b`.
        checked.insert_str(offset, &format!("|{filter} "));
    }
    checked
}

/// The source as its author wrote it.
pub(super) fn remove_checks(checked: &str) -> String {
    checked
        .replace(&format!("|{NUMBER} "), "")
        .replace(&format!("|{TEXT} "), "")
}
