//! Prepares output for inline snapshots, which hold its wording. Behaviour is asserted by codes and JSON fields.

use std::sync::LazyLock;

use regex::Regex;
use serde_json::Value;

use super::Exit;

const UUID: &str = r"[0-9a-f]{8}(-[0-9a-f]{4}){3}-[0-9a-f]{12}";

/// What differs between runs, and its replacement. Applied in this order.
const FILTERS: [(&str, &str); 11] = [
    (r"(?m)^\d{4}-\d\d-\d\dT[\d:.]+Z +", ""),
    (r"(\d{4}-\d\d-\d\d[ T])?\d\d:\d\d:\d\d(\.\d+)?Z?", "TIME"),
    (r"\d{4}-\d\d-\d\d \d\d:\d\d", "TIME"),
    // The line in Postgres's source.
    (r"(error returned from database: .*) at line \d+", "$1"),
    (
        r"(\b(in|for|About) |\(|, )\d+ (s|min)\b( \d+ s\b)?",
        "${1}SPAN",
    ),
    (UUID, "ID"),
    (r"/\S*/([^/\s]+\.(toml|csv|xlsx))", "FILE"),
    (r"\bnuncio_it_\d+_\d+", "WORLD"),
    (r"127\.0\.0\.1:\d+", "ADDRESS"),
    // Table rules and column padding, whose widths depend on the values above.
    (r"(?m)^ *─[─ ]*\n", ""),
    (r"(?m)(\S)  +", "$1 "),
];

/// Replaces times, ids, paths and addresses by placeholders.
pub fn normalize(text: &str) -> String {
    static COMPILED: LazyLock<[(Regex, &str); 11]> =
        LazyLock::new(|| FILTERS.map(|(from, to)| (Regex::new(from).expect("a pattern"), to)));
    let text = COMPILED.iter().fold(text.to_owned(), |text, (from, to)| {
        from.replace_all(&text, *to).into_owned()
    });
    let lines: Vec<&str> = text.lines().map(str::trim_end).collect();
    lines.join("\n")
}

/// The [normalized](normalize) lines that mention `subject`, such as a key, a name or a flag. There must be one.
#[track_caller]
pub fn lines_with(text: &str, subject: &str) -> String {
    static IDS: LazyLock<Regex> = LazyLock::new(|| Regex::new(UUID).expect("a pattern"));
    // A random id can contain any number.
    let is_number = subject.bytes().all(|byte| byte.is_ascii_digit());
    let lines = text.lines().filter(|line| {
        line.contains(subject) && (!is_number || IDS.replace_all(line, "ID").contains(subject))
    });
    let lines: Vec<&str> = lines.map(str::trim_start).collect();
    assert!(!lines.is_empty(), "no line mentions {subject:?}:\n{text}");
    normalize(&lines.join("\n"))
}

/// The [normalized](normalize) last line.
pub fn last_line(text: &str) -> String {
    normalize(text.lines().last().unwrap_or_default())
}

/// The [normalized](normalize) section "Status" of `nuncio explain`.
#[track_caller]
pub fn status_section(text: &str) -> String {
    let lines = text.lines().skip_while(|line| *line != "Status").skip(1);
    let lines: Vec<&str> = lines
        .take_while(|line| !line.is_empty())
        .map(str::trim_start)
        .collect();
    assert!(!lines.is_empty(), "no status:\n{text}");
    normalize(&lines.join("\n"))
}

/// The exit code and the [normalized](normalize) output of a command.
pub fn transcript(ended: &Exit) -> String {
    let code = ended
        .code
        .map_or("by signal".to_owned(), |code| code.to_string());
    normalize(&format!("exit {code}\n{}{}", ended.stdout, ended.stderr))
}

/// What a command with `--json` printed.
#[track_caller]
pub fn stdout_json(ended: &Exit) -> Value {
    match serde_json::from_str(&ended.stdout) {
        Ok(json) => json,
        Err(error) => panic!("{error}: {ended:?}"),
    }
}
