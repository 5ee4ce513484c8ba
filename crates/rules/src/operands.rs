//! Makes operators check their operands. In Jinja, `2 * "15"` is `"1515"`, `"5.00" > 100` holds, and `~` prints null as
//! `None`. minijinja has no hook for operators, so each operand gets a filter before the template is compiled.
//!
//! Only `~` yields a string. It binds less tightly than `*`, and more tightly than `+` and `<`. So an operand of `*` stays
//! a number beside `~`, and `~` beside `+` or `<` is an error.

use minijinja::machinery::{Token, tokenize};

/// Converts a number or a numeric string, and fails for anything else.
pub(super) const NUMBER: &str = "_number";
/// Converts only strings, for the operators whose operands 0.5.0 did not check.
pub(super) const NUMERIC: &str = "_numeric";
pub(super) const TEXT: &str = "_text";
/// Marks `b` in `a * b ~ c`. It stays a number, except in identity fields: 0.5.0 made it a string, which `*` repeats.
pub(super) const FACTOR: &str = "_factor";
/// Marks `a + b ~ c`. It fails, except in identity fields.
pub(super) const MIXED: &str = "_mixed";

/// A filter would apply after a unary minus, so its operand gets a call instead.
const NEGATED: [&str; 2] = ["_numeric(", " ,)"];

/// After these, a minus is unary.
const KEYWORDS: [&str; 7] = ["if", "elif", "else", "and", "or", "not", "in"];

#[derive(Clone, Copy, PartialEq, Eq)]
enum Operator {
    AddOrCompare,
    Subtract,
    Join,
    Multiply,
    Divide,
    /// `//`, `%` and `**`.
    Other,
}

/// The operators so far between one pair of brackets, since the last comma, keyword or `==`.
#[derive(Default)]
struct Chain {
    /// The operator before the current operand.
    previous: Option<Operator>,
    is_negated: bool,
    has_join: bool,
    /// It has an operator that binds less tightly than `~`.
    has_looser: bool,
}

/// Turns `a.b > 1` into `a.b|_number > 1|_number`. Lines keep their numbers, and syntax errors are left to the compiler.
pub(super) fn add_checks(source: &str) -> String {
    use Token::*;
    let (mut insertions, mut chain, mut outer) = (Vec::new(), Chain::default(), Vec::new());
    // Where the previous token ends, if an operand can end with it.
    let mut value_end = None;
    let (mut after_dot, mut after_is, mut after_keyword, mut after_sign) =
        (false, false, false, false);
    for (token, span) in tokenize(source, false, Default::default()).map_while(Result::ok) {
        let is_sign = matches!(token, Minus) && (value_end.is_none() || after_keyword);
        if let Some(end) = value_end
            && !matches!(token, Dot | ParenOpen | BracketOpen)
        {
            if std::mem::take(&mut chain.is_negated) {
                insertions.push((end, NEGATED[1].to_owned()));
            }
            if !matches!(token, Pipe) {
                let filters = chain.end_operand(Operator::of(&token).filter(|_| !is_sign));
                // The space keeps a following name apart, as in `'a'if b`.
                insertions.extend(filters.map(|filter| (end, format!("|{filter} "))));
            }
        }
        if after_sign && !matches!(token, Int(_) | Int128(_) | Float(_) | Minus) {
            insertions.push((span.start_offset as usize, NEGATED[0].to_owned()));
            chain.is_negated = true;
        }
        let closes = matches!(token, ParenClose | BracketClose | BraceClose);
        if closes {
            chain = outer.pop().unwrap_or_default();
        } else if matches!(token, ParenOpen | BracketOpen | BraceOpen) {
            outer.push(std::mem::take(&mut chain));
        }
        let is_value = matches!(
            token,
            Ident(_) | Str(_) | String(_) | Int(_) | Int128(_) | Float(_)
        );
        value_end = (closes || is_value).then_some(span.end_offset as usize);
        let word = if let (Ident(word), false) = (&token, after_dot) {
            *word
        } else {
            ""
        };
        // A test's argument needs no parentheses: `a is eq -1`.
        after_keyword = after_is || KEYWORDS.contains(&word);
        after_is = word == "is" || after_is && word == "not";
        (after_dot, after_sign) = (matches!(token, Dot), is_sign);
    }
    let mut checked = source.to_owned();
    for (offset, check) in insertions.into_iter().rev() {
        checked.insert_str(offset, &check);
    }
    checked
}

/// The source as its author wrote it.
pub(super) fn remove_checks(checked: &str) -> String {
    let filters = [NUMBER, NUMERIC, TEXT, FACTOR, MIXED].map(|filter| format!("|{filter} "));
    let checks = filters.iter().map(String::as_str).chain(NEGATED);
    checks.fold(checked.to_owned(), |text, check| text.replace(check, ""))
}

/// Whether [`add_checks`] has added this filter.
pub(super) fn has_check(checked: &str, filter: &str) -> bool {
    checked.contains(&format!("|{filter} "))
}

/// The line of a `+` beside a literal such as `'+44'`. It would add, where its author meant to join a phone number.
pub(super) fn find_added_prefix(source: &str) -> Option<usize> {
    use Token::*;
    let is_prefix = |token: &Token<'_>| {
        matches!(token, Str(text) if text.starts_with('+'))
            || matches!(token, String(text) if text.starts_with('+'))
    };
    let (mut tokens, mut open) = (Vec::new(), Vec::new());
    for (token, span) in tokenize(source, false, Default::default()).map_while(Result::ok) {
        if matches!(token, ParenOpen) {
            let is_call = matches!(tokens.last(), Some(Ident(name)) if !KEYWORDS.contains(name));
            open.push((!is_call).then_some(tokens.len()));
        }
        let group = open.pop_if(|_| matches!(token, ParenClose)).flatten();
        tokens.push(token);
        // Parentheses count as the prefix that they may yield, as in `('+44' if a else b)`.
        if let Some(start) = group
            && matches!(&tokens[start..],
                [_, value, ParenClose | Ident("if"), ..] | [.., Ident("else" | "or"), value, _] if is_prefix(value))
        {
            tokens.truncate(start);
            tokens.push(Str("+"));
        }
        if matches!(&tokens[..], [.., Plus, other] | [.., other, Plus] if is_prefix(other)) {
            return Some(usize::from(span.start_line));
        }
    }
    None
}

impl Chain {
    /// The filters for the operand that ends before `next`.
    fn end_operand(
        &mut self,
        next: Option<Operator>,
    ) -> impl Iterator<Item = &'static str> + use<> {
        use Operator::*;
        self.has_join |= next == Some(Join);
        self.has_looser |= matches!(next, Some(AddOrCompare | Subtract));
        let for_next = match (self.previous, next) {
            (Some(Multiply), Some(Join)) => Some(FACTOR),
            (Some(Divide | Other), Some(Join)) => None,
            _ => next.map(Operator::filter),
        };
        let mixed = (self.has_join && self.has_looser).then_some(MIXED);
        let filters = [self.previous.map(Operator::filter), for_next, mixed];
        self.previous = next;
        if next.is_none() {
            *self = Self::default();
        }
        filters.into_iter().flatten()
    }
}

impl Operator {
    #[expect(clippy::wildcard_enum_match_arm, reason = "the enum is minijinja's")]
    fn of(token: &Token<'_>) -> Option<Self> {
        Some(match token {
            Token::Plus | Token::Lt | Token::Lte | Token::Gt | Token::Gte => Self::AddOrCompare,
            Token::Minus => Self::Subtract,
            Token::Tilde => Self::Join,
            Token::Mul => Self::Multiply,
            Token::Div => Self::Divide,
            Token::FloorDiv | Token::Mod | Token::Pow => Self::Other,
            _ => return None,
        })
    }

    fn filter(self) -> &'static str {
        match self {
            Self::AddOrCompare | Self::Multiply | Self::Divide => NUMBER,
            Self::Subtract | Self::Other => NUMERIC,
            Self::Join => TEXT,
        }
    }
}
