//! JSON that is safe to print on a terminal.

use serde::Serialize;

/// A command's report with the field `warnings`.
#[derive(Serialize)]
pub struct WithWarnings<T> {
    #[serde(flatten)]
    pub report: T,
    pub warnings: Vec<String>,
}

/// Pretty-prints JSON with sorted keys and a final newline. Characters that a terminal interprets, including C1 controls
/// and direction marks, are escaped, so no data is lost.
pub fn print(value: &impl Serialize) -> String {
    let value = serde_json::to_value(value).unwrap_or_default();
    escape(&format!("{value:#}\n"))
}

/// Like [`print()`], on one line and with the fields in their own order.
pub fn compact(value: &impl Serialize) -> String {
    escape(&serde_json::to_string(value).unwrap_or_default())
}

fn escape(json: &str) -> String {
    let mut printed = String::new();
    for c in json.chars() {
        // serde_json has already escaped ASCII control characters, except its own newlines.
        if c < '\u{7f}' || c.escape_debug().count() == 1 {
            printed.push(c);
            continue;
        }
        for unit in c.encode_utf16(&mut [0; 2]) {
            printed.push_str(&format!("\\u{unit:04x}"));
        }
    }
    printed
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    #[test]
    fn printed_json_reads_back_the_same_and_holds_no_control_character() {
        let value = json!({"key": "a\u{1b}[2J\u{9b}\u{7f}\u{202e}\u{e0041}é☃\n"});
        let printed = print(&value);
        assert_eq!(serde_json::from_str(&printed).ok(), Some(value));
        assert!(printed.contains("é☃"));
        assert!(printed.chars().all(|c| c == '\n' || !c.is_control()));
        assert!(!printed.contains('\u{202e}'));
        assert_eq!(compact(&["a\u{200f}b"]), r#"["a\u200fb"]"#);
    }
}
