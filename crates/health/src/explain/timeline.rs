//! A notification's details and timeline.
//!
//! `nuncio explain` and the console show repeated lookups with the same result as one line. `--json` has every line.

use chrono::{DateTime, Utc};
use serde::Serialize;

use nuncio_domain::evidence::receipt::Delivery;
use nuncio_domain::stored_text::REPLACE_EVENT;
use nuncio_ledger::query::row::{HistoryEntry, Row};
use nuncio_ops::requests::RequestList;
use nuncio_output::format;
use nuncio_output::rich_text::{RichText, text};

/// Labelled fields, except the recipient, the send keys and the content.
pub fn details(
    row: &Row,
    requests: &RequestList,
    history: &[HistoryEntry],
) -> Vec<(&'static str, RichText)> {
    let at = |time| RichText::ago(time, row.now);
    let mut fields = vec![("accepted", at(row.accepted_at))];
    fields.extend((row.message_key.iter()).map(|key| ("message key", format::key(key).into())));
    fields.extend(row.send_at.map(|time| ("send at", at(time))));
    fields.extend(row.expires_at.map(|time| ("expires", at(time))));
    if let (Some(stream), Some(seq)) = (&row.stream, row.seq) {
        let stream = format::key(stream);
        fields.push(("stream", format!("{stream}, number {seq}").into()));
    }
    if row.content_erased {
        fields.push(("content", "erased by keep_content".to_owned().into()));
    }
    fields.push(("provider", format::name(&row.provider).into()));
    if let Some(id) = &row.provider_id {
        fields.push(("provider id", format::name(id).into()));
    }
    // The status already says why a notification is in doubt, or names a reason that equals it.
    let status = [Some(row.phase.as_str()), row.delivery.map(Delivery::as_str)];
    let reason = row.reason.as_deref();
    if let Some(reason) = reason.filter(|_| row.cause().is_none() && !status.contains(&reason)) {
        fields.push(("reason", format::name(reason).into()));
    }
    if let Some(code) = &row.error_code {
        let mut code = format::name(code);
        code.extend(
            requests
                .failure_cause(row)
                .map(|cause| format!(" ({})", cause.describe())),
        );
        fields.push(("error code", code.into()));
    }
    if let Some(response) = row.current_text().filter(|_| row.wait_reason.is_none()) {
        let response = format::text(response, &row.recipient);
        fields.push(("last response", format!("\"{response}\"").into()));
    }
    if let Some((delivery, time)) = row.delivery.zip(row.delivery_at) {
        fields.push(("delivery", text![format!("{delivery}, "), at(time)]));
    }
    fields.push(("phase", row.phase.as_str().into()));
    fields.push(("requests", requests.describe_count(row).into()));
    fields.extend(requests.describe_gap(row.now).map(|gap| ("gap", gap)));
    if let times @ 1.. = row.duplicates_maybe_sent() {
        let is_replacement = history.iter().any(|it| it.event == REPLACE_EVENT);
        let mut causes = Vec::new();
        if is_replacement {
            causes.push("another key with the same text may have been sent too".to_owned());
        }
        if times > u32::from(is_replacement) {
            causes.push(format!("sent again {}", requests.resend_reason()));
        }
        let duplicates = format!("{times} possible: {}", causes.join(", and "));
        let absence = requests
            .absence(row)
            .map(|absence| text![", but ", absence]);
        fields.push(("duplicates", text![duplicates, absence.unwrap_or_default()]));
    }
    fields
}

/// Something that happened to a notification.
#[derive(Serialize)]
pub struct TimelineEntry {
    pub at: DateTime<Utc>,
    /// Zero if it concerns no attempt. Only JSON has it: people would take it for the number of requests.
    pub attempt: u32,
    /// `ledger`, `worker`, `resolver`, or an operator's name.
    pub actor: String,
    #[serde(rename = "words")]
    pub description: RichText,
}

/// Merges the stored history with the row's own timestamps. A notification sent on its first attempt has only those.
pub fn timeline(row: &Row, requests: &RequestList, lines: &[HistoryEntry]) -> Vec<TimelineEntry> {
    let ledger = |at, attempt: u32, description: String| TimelineEntry {
        at,
        attempt,
        actor: "ledger".to_owned(),
        description: description.into(),
    };
    let mut entries = vec![ledger(row.accepted_at, 0, "accepted and recorded".into())];
    // Without a last request there was no first: the row was closed when it came due.
    if let (Some(at), Some(_)) = (row.first_request_at, row.last_request_at) {
        entries.push(match row.generation {
            _ if requests.is_gap_start(at) => ledger(
                at,
                0,
                "a gap in the ledger begins, in which it may have been sent".to_owned(),
            ),
            1 => ledger(at, 1, "claimed for sending".to_owned()),
            n => ledger(
                at,
                // The row's own number also counts the resolver's later takeovers.
                lines
                    .iter()
                    .find(|line| line.at > at && line.attempt > 0)
                    .map_or(row.attempt, |line| line.attempt),
                format!("claimed for sending under send key {n}"),
            ),
        });
    }
    entries.extend(fold_checks(lines).iter().map(|line| {
        let (event, detail) = (
            format::name(&line.event),
            format::text(without_next_check(line), &row.recipient),
        );
        let repeats = line.last_at.map(|last| {
            let times = format!(" ({} times, last at ", line.times);
            text![times, RichText::time(last, row.now), ")"]
        });
        TimelineEntry {
            at: line.at,
            attempt: line.attempt,
            actor: format::name(&line.actor),
            description: text![format!("{event}: {detail}"), repeats.unwrap_or_default()],
        }
    }));
    if let Some(at) = row.settled_at {
        entries.push(ledger(at, row.attempt, format!("ended as {}", row.phase)));
    }
    entries.sort_by_key(|entry| entry.at); // Stable: entries with the same time keep their order.
    entries
}

/// Folds the resolver's checks that had the same result, until something else happens. The ledger folds only identical
/// lines, and these differ in their durations. A folded line has the time of the first check and the text of the last.
fn fold_checks(lines: &[HistoryEntry]) -> Vec<HistoryEntry> {
    let mut folded: Vec<HistoryEntry> = Vec::new();
    for line in lines {
        let is_repeat = |earlier: &&mut HistoryEntry| {
            line.actor == earlier.actor
                && line.event == earlier.event
                && without_durations(&line.detail).eq(without_durations(&earlier.detail))
        };
        let mut checks = folded
            .iter_mut()
            .rev()
            .take_while(|it| it.actor == "resolver");
        match checks.find(is_repeat) {
            Some(earlier) => {
                earlier.times += line.times;
                earlier.last_at = line.last_at.or(Some(line.at));
                earlier.detail.clone_from(&line.detail);
            }
            None => folded.push(line.clone()),
        }
    }
    folded
}

/// A line's text without the resolver's pause. The status says when the next check is.
fn without_next_check(line: &HistoryEntry) -> &str {
    match line.detail.rsplit_once(" next check in ") {
        Some((result, _)) if line.actor == "resolver" => result.trim_end_matches([':', ',', ';']),
        Some(_) | None => &line.detail,
    }
}

/// The words of a history line, except those like `745ms`, `90s` and `6m`.
fn without_durations(detail: &str) -> impl Iterator<Item = &str> {
    detail.split([' ', ',', ':', ')']).filter(|word| {
        let number = word
            .strip_suffix("ms")
            .or(word.strip_suffix(['s', 'm', 'h', 'd']));
        number.is_none_or(|number| number.parse::<u64>().is_err())
    })
}

#[cfg(test)]
mod tests {
    use chrono::TimeDelta;

    use super::*;

    #[test]
    fn checks_with_the_same_result_are_folded_until_something_else_happens() {
        let at = |minute| DateTime::UNIX_EPOCH + TimeDelta::minutes(minute);
        let history = [
            ("worker", "HTTP 502", 1),
            ("resolver", "absent after 4s: next check in 745ms", 1),
            ("resolver", "HTTP 502: next check in 30s", 3),
            ("resolver", "HTTP 401: next check in 30s", 1),
            ("resolver", "absent after 2m: next check in 1h", 1),
            ("resolver", "HTTP 502: next check in 2m", 2),
            ("resolver", "absent after 5m: sent again", 1),
            ("worker", "HTTP 502", 1),
            ("worker", "HTTP 502", 1),
            ("resolver", "absent after 9s: next check in 15s", 1),
        ];
        let lines = (0..)
            .zip(history)
            .map(|(minute, (actor, detail, times))| HistoryEntry {
                at: at(minute),
                attempt: 1,
                actor: actor.into(),
                event: "decision".into(),
                code: None,
                detail: detail.into(),
                times,
                last_at: (times > 1).then(|| at(minute + 100)),
            });
        let folded = fold_checks(&Vec::from_iter(lines));
        assert_eq!(without_next_check(&folded[1]), "absent after 2m");
        let folded = folded
            .iter()
            .map(|it| (it.at, &*it.detail, it.times, it.last_at));
        assert_eq!(
            Vec::from_iter(folded),
            [
                (at(0), "HTTP 502", 1, None),
                (at(1), "absent after 2m: next check in 1h", 2, Some(at(4))),
                (at(2), "HTTP 502: next check in 2m", 5, Some(at(105))),
                (at(3), "HTTP 401: next check in 30s", 1, None),
                (at(6), "absent after 5m: sent again", 1, None),
                (at(7), "HTTP 502", 1, None),
                (at(8), "HTTP 502", 1, None),
                (at(9), "absent after 9s: next check in 15s", 1, None),
            ]
        );
    }
}
