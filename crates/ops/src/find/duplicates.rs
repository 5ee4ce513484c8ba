//! Whether a recipient got a text twice, and whether nuncio or the producer repeated it. Pure.

use std::collections::BTreeMap;

use chrono::{DateTime, TimeDelta, Utc};

use super::FoundNotification;
use nuncio_domain::history::HistoryCode;
use nuncio_domain::phase::Phase;
use nuncio_domain::stored_text::REPLACE_EVENT;
use nuncio_output::rich_text::{RichText, text};
use nuncio_output::{format, plural};

/// Equal texts this close together are taken for a producer's retry or loop. Hourly reminders must not be.
const REPEAT_WITHIN: TimeDelta = TimeDelta::minutes(30);

/// One finding per line.
pub fn describe_duplicates(found: &[FoundNotification]) -> Vec<RichText> {
    let mut lines = Vec::from_iter(found.iter().filter_map(describe_resend));
    let mut by_text: BTreeMap<_, Vec<_>> = BTreeMap::new();
    for one in found {
        by_text.entry(one.same_text.as_ref()).or_default().push(one);
    }
    let unread = count_sent(&by_text.remove(&None).unwrap_or_default());
    let mut distant = Vec::new();
    for mut equal in by_text.into_values().rev() {
        equal.sort_by_key(|one| intended_time(one));
        let runs = equal.chunk_by(|a, b| intended_time(b) - intended_time(a) <= REPEAT_WITHIN);
        let runs = Vec::from_iter(runs.filter(|run| count_sent(run) > 0));
        for run in runs.iter().filter(|run| count_sent(run) > 1) {
            let (sent, published) = (count_sent(run), run.len());
            let is_in_doubt = run
                .iter()
                .any(|one| one.row.phase != Phase::Sent && count_sent(&[*one]) > 0);
            let was = if is_in_doubt { "may have been" } else { "was" };
            lines.push(text![
                "The producer repeated ",
                mention(run[0]),
                format!(". It {was} sent under {sent} keys: it was published {published} times."),
            ]);
        }
        if let [.., previous, last] = runs[..] {
            let span = format::span(intended_time(last[0]) - intended_time(previous[0]));
            let rest = format!(" was also due {span} earlier, which may be intended.");
            distant.push(text!["The text of ", mention(last[0]), rest]);
        }
    }
    lines.append(&mut distant);
    if unread > 0 {
        let count = plural(unread, "notification");
        lines.push(text![
            "The content of ",
            count,
            " is erased or unreadable, and could not be compared."
        ]);
    } else if lines.is_empty() {
        let finding = if found.iter().any(|one| one.row.content_erased) {
            "No duplicate was found, but erased texts match only if their senders do too."
        } else if found.iter().any(|one| one.row.not_delivered()) {
            "No text was sent twice, not counting failed deliveries."
        } else {
            "No text was sent twice."
        };
        lines.push(text![
            finding,
            " If one arrived twice anyway, ask the provider."
        ]);
    }
    lines
}

/// When the producer wanted it sent. Pauses and resends move the time of the request.
fn intended_time(one: &FoundNotification) -> DateTime<Utc> {
    one.row.accepted_at.max(one.row.send_at.unwrap_or_default())
}

/// How many may have reached the recipient.
fn count_sent(found: &[&FoundNotification]) -> usize {
    let rows = found
        .iter()
        .filter(|one| one.requests.absence(&one.row).is_none())
        .map(|one| &one.row)
        .filter(|row| !row.not_delivered());
    rows.filter(|row| {
        let is_unsent = row.phase == Phase::Queued || row.phase.certainly_not_sent();
        !is_unsent || row.doubt_since.is_some() || row.delivery.is_some()
    })
    .count()
}

fn describe_resend(one: &FoundNotification) -> Option<RichText> {
    let row = &one.row;
    // That duplicate is the producer's repeat.
    if row.possible_duplicates == 1 && one.history.iter().any(|it| it.event == REPLACE_EVENT) {
        return None;
    }
    let was_absent = one
        .history
        .iter()
        .any(|line| line.code == Some(HistoryCode::ResentOnAbsence));
    let reason = if row.possible_duplicates > 0 && one.requests.absence(row).is_some() {
        "while in doubt, but no provider's log has any copy".to_owned()
    } else if let count @ 1.. = row.duplicates_maybe_sent() {
        let copies = plural(count, "possible duplicate");
        format!("{}: {copies}", one.requests.resend_reason())
    } else if row.phase.certainly_not_sent() {
        return None;
    } else if row.was_resent {
        "at an operator's request, after a failed delivery".to_owned()
    } else if was_absent {
        "because the provider's log had no record of it".to_owned()
    } else {
        return None;
    };
    let verb = if row.phase == Phase::Queued {
        "is resending"
    } else if row.sends > 1 || row.was_resent || !one.resend_lines().is_empty() {
        "resent"
    } else {
        // It is counted when it is queued, and its request may never follow.
        "had queued a resend of"
    };
    Some(text!["nuncio ", verb, " ", mention(one), " ", reason, "."])
}

/// "the message of 04:12:03 on sms-codes"
fn mention(one: &FoundNotification) -> RichText {
    let time = RichText::time(one.time(), one.row.now);
    text![
        "the message of ",
        time,
        " on ",
        format::name(&one.row.channel)
    ]
}
