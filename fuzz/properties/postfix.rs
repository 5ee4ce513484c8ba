//! Any log is refused or read, and its records claim nothing that its lines do not say.
//!
//! The corpus was written by Postfix 3.7, one case per file.

use chrono::DateTime;
use nuncio::domain::evidence::receipt::Delivery;
use nuncio::import::postfix::read_all;

/// Panics if a property is violated. Returns the result of each record.
pub fn hold(input: &[u8]) -> Vec<&'static str> {
    let now = DateTime::from_timestamp(1_800_000_000, 0).expect("a time");
    let Ok((records, summary)) = read_all(input, now) else {
        return vec!["refused"];
    };
    let again = read_all(input, now).expect("reading is deterministic");
    assert!(again.0 == records, "reading is not deterministic");
    assert!(records.len() as u64 <= summary.read);
    let mut outcomes = Vec::from_iter((summary.unreadable > 0).then_some("unreadable"));
    // Other input may be compressed, or in UTF-16.
    let Some(text) = str::from_utf8(input).ok().filter(|it| !it.contains('\0')) else {
        return outcomes;
    };
    let lines = text.split(['\n', '\r']);
    let lines = lines.filter(|it| !it.trim_start_matches('\u{feff}').trim().is_empty());
    let counted = summary.read + summary.unreadable + summary.skipped.unrelated;
    assert_eq!(counted, lines.count() as u64, "every line is counted once");
    for record in records.into_iter().map(|it| it.record) {
        let has_proof = text.contains(": from=<") || text.contains(": to=<");
        assert!(record.rejected || has_proof, "accepted without proof");
        if record.delivery == Some(Delivery::Bounced) {
            let to = record.to.as_ref().expect("a bounce has a recipient");
            let code = record.error_code.as_ref().expect("a bounce has a code");
            let blames_recipient = |line: &str| {
                line.to_ascii_lowercase().contains(&format!(": to=<{to}"))
                    && line.contains(&format!("dsn={code}"))
                    && line.contains("status=bounced")
            };
            assert!(code.starts_with("5.1.") && text.lines().any(blames_recipient));
        }
        outcomes.push(match record.delivery {
            _ if record.rejected => "unproven",
            delivery => delivery.expect("an accepted email has a status").as_str(),
        });
    }
    outcomes
}
