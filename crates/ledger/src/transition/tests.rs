//! Scans the source for SQL that changes a phase without consulting the transition table, or that knows a wording.

use std::collections::BTreeSet;

use nuncio_test_files::{files, read, sources};
use regex::Regex;

use nuncio_domain::phase::Phase;

/// The first group of every match, in lower case.
fn captures(pattern: &str, text: &str) -> BTreeSet<String> {
    let pattern = Regex::new(pattern).expect("a valid pattern");
    let matches = pattern.captures_iter(text);
    matches.map(|found| found[1].to_lowercase()).collect()
}

/// Checks the code of one statement, with its parameters. `None` if it does not set `entry.phase`.
fn check(code: &str) -> Option<Result<(), &'static str>> {
    let code = code.to_lowercase();
    // Compiling the patterns is slow.
    if !["update", "entry", "phase"]
        .iter()
        .all(|word| code.contains(word))
    {
        return None;
    }
    let comments = Regex::new("(--|//).*").expect("a valid pattern");
    let code = comments.replace_all(&code, "");
    let has = |pattern: &str| !captures(&format!("(?s)({pattern})"), &code).is_empty();
    let update = r"\b(update\s+(only\s+)?(\w+\.)?entry\b|into\s+(\w+\.)?entry\b.*\bupdate\b)";
    let sets = format!(r"{update}.*(\bset|,)\s+(phase|\([\w\s,]*\bphase\b[\w\s,]*\))\s*=");
    if !has(&sets) {
        return None;
    }
    // Both phases come from a `Move`, whose constructor checks them.
    if has(r"phase = u\.becomes,.* n\.phase = u\.was\b") {
        return Some(Ok(()));
    }
    let names = Phase::ALL.map(|phase| phase.as_str());
    let literal = format!("'({})'", names.join("|"));
    if has(&format!(r"({sets}|\bthen|\belse|\bselect)\s*{literal}")) {
        return Some(Err("the target phase is a literal; pass `transition!`"));
    }
    let declared = captures(r"transition!\(([\w |]+) =>", &code);
    let declared = declared.iter().flat_map(|from| from.split(" | "));
    let declared: BTreeSet<String> = declared.map(str::to_owned).collect();
    if declared.is_empty() {
        return Some(Err("the target phase does not come from `transition!`"));
    }
    Some(match captures(r"\bphase = '(\w+)'", &code) == declared {
        true => Ok(()),
        false => Err("its `phase = '…'` conditions differ from the sources in `transition!`"),
    })
}

#[test]
fn every_statement_that_sets_a_phase_uses_the_transition_table() {
    let (mut checked, mut violations) = (0, Vec::new());
    for file in [sources(), files("migrations")].concat() {
        if file.ends_with(file!()) {
            continue;
        }
        // Every statement is awaited before the next one is built.
        for result in read(&file).split(".await").filter_map(check) {
            checked += 1;
            violations.extend(result.err().map(|why| format!("{file}: {why}")));
        }
    }
    assert!(violations.is_empty(), "{}", violations.join("\n"));
    assert!(checked >= 8, "the scan found only {checked} statements");
}

#[test]
fn the_scan_rejects_each_way_around_the_table() {
    let checked = "update entry set phase = $1 where phase = 'sent'; transition!(Sent => Queued)";
    assert_eq!(check(checked), Some(Ok(())));
    assert_eq!(check("update entry set a = 1 where phase = 'sent'"), None);
    for code in [
        "UPDATE entry e SET phase = 'queued'",
        "update entry set a = 1, phase = $1 where phase = 'sent'",
        "update entry set (a, phase) = (1, $1)",
        "insert into entry values (1) on conflict (id) do update set phase = excluded.phase",
        &checked.replace("$1", "case when a then $1 else 'failed' end"),
        &checked.replace("'sent'", "'sent' or phase = 'expired'"),
        &checked.replace("where phase = 'sent'", ""),
    ] {
        assert!(matches!(check(code), Some(Err(_))), "{code}");
    }
}

#[test]
fn no_query_matches_a_sentence() {
    let literal = r"\b(detail|last_text)\b.{0,8} (~\*?|i?like|from) '|(starts_with|strpos)\((\w+\.)?(detail|last_text), '";
    let literal = Regex::new(literal).expect("a valid pattern");
    assert!(
        literal.is_match("and detail ~ '^resent '") && literal.is_match("strpos(h.detail, '(')")
    );
    for path in files("crates/ledger/src") {
        let found = literal
            .find(read(&path))
            .filter(|_| !path.ends_with("/tests.rs"));
        assert_eq!(
            found, None,
            "{path}: give the fact a column or a `HistoryCode`"
        );
    }
}
