//! The evidence that a lookup needs for "found" or "absent".

use chrono::{DateTime, Utc};
use nuncio::domain::send::outcome::LookupResult;
use nuncio::provider::{LookupQuery, Response};
use serde_json::Value;

/// "Found" needs a matching record. "Absent" needs a valid response without one.
pub(super) fn assert_supported(
    channel: &str,
    query: &LookupQuery<'_>,
    answer: &Response,
    found: &LookupResult,
) {
    if matches!(found, LookupResult::Failed { .. }) {
        return; // A failed lookup claims nothing.
    }
    assert!(
        (200..300).contains(&answer.status),
        "a log that failed says {found:?}"
    );
    let json: Value = serde_json::from_slice(&answer.body).unwrap_or_default();
    match channel {
        "sms-json" => by_reference(query, &json["records"], found),
        "sms-parts" => by_recipient(query, &json["items"], found),
        _ => panic!("{channel} has no log, and it says {found:?}"),
    }
}

/// Records with other references mean that there may be another page, so they rule out "absent".
fn by_reference(query: &LookupQuery<'_>, list: &Value, found: &LookupResult) {
    let key = query.message.send_key.to_string();
    let ours = |record: &Value| {
        let reference = record["reference"].as_str().unwrap_or_default();
        reference.trim().eq_ignore_ascii_case(&key)
    };
    match found {
        LookupResult::Found(_) | LookupResult::Refused(_) => {
            assert!(records(list).iter().any(ours), "found in {list}");
        }
        LookupResult::Absent => assert!(list.as_array().is_some_and(Vec::is_empty)),
        LookupResult::Failed { .. } => {}
    }
}

fn by_recipient(query: &LookupQuery<'_>, list: &Value, found: &LookupResult) {
    let digits = |text: &str| {
        text.chars()
            .filter(char::is_ascii_digit)
            .collect::<String>()
    };
    let text = |record: &Value, field: &str| {
        let value = &record[field];
        let text = value.as_str().map(str::trim).map(str::to_owned);
        text.unwrap_or_else(|| value.to_string())
    };
    let fits = |record: &Value| {
        digits(&text(record, "to")) == digits(query.message.to)
            && record["direction"] == "outbound"
            && Some(&*text(record, "body")) == query.message.content.text.as_deref()
    };
    let in_time = |record: &Value| {
        let at = record["date"].as_str().and_then(|at| at.parse().ok());
        at.is_some_and(|at: DateTime<Utc>| (query.from..=query.until).contains(&at))
    };
    match found {
        LookupResult::Found(_) | LookupResult::Refused(_) => {
            assert!(records(list).iter().any(fits), "found in {list}");
        }
        LookupResult::Absent => {
            let shown = records(list).iter().any(|r| fits(r) && in_time(r));
            assert!(
                (list.is_array() || list.is_object()) && !shown,
                "absent from {list}"
            );
        }
        LookupResult::Failed { .. } => {}
    }
}

fn records(list: &Value) -> &[Value] {
    let one = std::slice::from_ref(list);
    list.as_array().map_or(one, Vec::as_slice)
}
