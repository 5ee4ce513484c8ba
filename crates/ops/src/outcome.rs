//! What became of a notification, in words that support can pass on to its recipient. `find`, `explain`, `list` and the
//! console all take them from here.

use chrono::TimeDelta;
use serde::Serialize;

use crate::requests::RequestList;
use crate::row_table::describe_cause;
use nuncio_domain::evidence::receipt::{Delivery, FailureCause};
use nuncio_domain::phase::Phase;
use nuncio_domain::send::failure::ATTEMPTS_EXHAUSTED;
use nuncio_domain::send::outcome::{NotSent, describe_doubt};
use nuncio_ledger::query::row::Row;
use nuncio_output::format;
use nuncio_output::rich_text::RichText;

/// A slower delivery is mentioned: by then, someone who waits for a code thinks that it is lost.
const LATE_AFTER: TimeDelta = TimeDelta::minutes(1);

#[derive(Serialize)]
pub struct OutcomeSummary {
    pub label: &'static str,
    /// The CSS class of the label.
    tone: &'static str,
    /// Empty if the label says everything.
    pub reason: String,
    /// The two parts of `reason`: what it can have in common with others, and its own wait or delay.
    pub shared_reason: String,
    timing: Option<String>,
    /// The reason quotes stored text with backticks, which may be a provider's or part of a key.
    is_verbatim: bool,
}

impl OutcomeSummary {
    pub fn of(row: &Row, requests: &RequestList) -> Self {
        let code = row.reason.as_deref().unwrap_or_default();
        let doubt = row.cause().map_or("", describe_doubt);
        let cause = requests
            .failure_cause(row)
            .map_or("the provider gave up", FailureCause::describe);
        let absence = requests
            .absence(row)
            .map(|absence| format!("{absence} UTC"));
        // A final receipt outranks the phase, which it may contradict.
        let (label, tone, reason) = match (row.delivery, row.phase) {
            (Some(Delivery::Delivered), _) => ("Delivered", "good", ""),
            (Some(Delivery::Complained), _) => ("Delivered", "watch", "reported as spam"),
            (Some(Delivery::Bounced), _) => ("Not delivered", "bad", "the address bounced"),
            (Some(Delivery::Undelivered), _) => ("Not delivered", "bad", cause),
            _ if row.has_failed_delivery() => ("Not delivered", "bad", ""),
            _ if row.is_deferred() => ("Delayed", "watch", "the recipient's server deferred it"),
            (Some(_), _) | (_, Phase::Sent) => ("Sent", "info", "delivery is not confirmed"),
            _ if row.is_refused_in_log() => (
                "Probably not sent",
                "bad",
                describe_reason(code).unwrap_or_default(),
            ),
            _ if absence.is_some() => (
                "Probably not sent",
                "bad",
                absence.as_deref().unwrap_or_default(),
            ),
            _ if row.in_doubt_since().is_some() => ("May have been sent", "watch", doubt),
            (_, Phase::Parked | Phase::Unconfirmed) => ("May have been sent", "watch", doubt),
            (_, Phase::Sending) => ("Being sent", "plain", "its request may be in flight"),
            (_, Phase::Queued) if !row.expired() => ("Not sent yet", "plain", ""),
            (_, Phase::Queued | Phase::Expired) => ("Not sent", "bad", "it expired"),
            (_, Phase::Failed) => (
                "Not sent",
                "bad",
                describe_reason(code).unwrap_or("sending failed"),
            ),
            (_, Phase::Suppressed) => ("Not sent", "watch", ""),
            (_, Phase::Superseded) => ("Not sent", "plain", "a newer message replaced it"),
            (_, Phase::Cancelled) => ("Not sent", "plain", "it was cancelled"),
        };
        let mut parts = vec![reason.to_owned()];
        // A claim keeps the text of the attempt before it, and `describe_wait` covers planned waits.
        let is_outdated =
            row.phase == Phase::Sending || row.phase == Phase::Queued && row.wait_reason.is_some();
        let mut is_verbatim = row.error_code.as_ref().is_some_and(|it| it.contains('`'));
        if row.in_doubt_since().is_none() && !is_outdated {
            let cause = describe_cause(row);
            is_verbatim |= cause.contains('`');
            parts.push(describe_reason(&cause).unwrap_or(&cause).to_owned());
            parts.dedup();
        }
        let code = row
            .error_code
            .as_deref()
            .filter(|code| !parts.concat().contains(code));
        parts.extend(code.map(|code| format!("error {}", format::name(code))));
        if row.delivery.is_some() && row.phase.certainly_not_sent() {
            parts.insert(1, format!("the ledger had recorded it as {}", row.phase));
        }
        let wait = describe_wait(row, requests);
        let timing = describe_timing(row);
        parts.extend(wait.map(str::to_owned));
        parts.retain(|part| !part.is_empty());
        let shared_reason = parts.join("; ");
        parts.extend(timing.clone());
        Self {
            label,
            tone,
            reason: parts.join("; "),
            shared_reason,
            timing,
            is_verbatim,
        }
    }

    /// "Not sent: it expired."
    pub(crate) fn sentence(&self) -> RichText {
        let reason = self.shared_reason.trim_end_matches('.');
        let separator = if reason.is_empty() { "" } else { ": " };
        let sentence = format!("{}{separator}{reason}.", self.label);
        if self.is_verbatim {
            RichText::verbatim(sentence)
        } else {
            sentence.into()
        }
    }
}

/// The cause, if the send gate has postponed the row for its hours or for `per_stream`.
pub fn planned_wait(row: &Row) -> Option<NotSent> {
    let is_postponed = row.phase == Phase::Queued && row.due_at.is_some_and(|due| due > row.now);
    row.wait_reason.filter(|_| is_postponed)
}

/// A stored reason, which is all that remains once `keep_content` has erased the provider's or the gate's message.
fn describe_reason(code: &str) -> Option<&'static str> {
    Some(match (code, NotSent::from_name(code)) {
        ("refused", _) => "the provider refused it",
        ("opted_out", _) => "the recipient opted out at the provider",
        (ATTEMPTS_EXHAUSTED, _) => "every attempt failed",
        (_, Some(NotSent::OverRecipientLimit)) => {
            "the recipient had reached the limit `per_recipient`"
        }
        (_, Some(NotSent::OutsideRegions)) => "the number is outside the allowed regions",
        (_, Some(NotSent::RangeBlocked)) => "the number is in a blocked range",
        (_, Some(NotSent::NotInOnlyTo)) => "the recipient is not in `only_to`",
        (_, Some(NotSent::SameText)) => "it repeated an earlier text",
        (_, _) => return None,
    })
}

/// What it is waiting for, other than its time, or that its doubt waits for nothing any more.
fn describe_wait(row: &Row, requests: &RequestList) -> Option<&'static str> {
    if row.delivery == Some(Delivery::Delivered) {
        None
    } else if requests.has_pending() {
        Some("a resend is waiting")
    } else if row.phase == Phase::Parked {
        Some("parked")
    } else if row.phase == Phase::Unconfirmed && row.delivery.is_none() && !row.is_refused_in_log()
    {
        Some("then cancelled or closed")
    } else if planned_wait(row) == Some(NotSent::OverStreamLimit) {
        Some("it is waiting for `per_stream`, unless a newer message supersedes it")
    } else if planned_wait(row).is_some() {
        Some("it is waiting for its `hours` or the channel's `send_window` to open")
    } else {
        row.waits_since
            .map(|_| "an earlier message of its stream must go first")
    }
}

/// When it is due, or how late it arrived.
fn describe_timing(row: &Row) -> Option<String> {
    if row.delivery == Some(Delivery::Delivered) {
        let delay = row.delivery_at? - row.accepted_at.max(row.send_at.unwrap_or_default());
        (delay >= LATE_AFTER).then(|| format!("after {}", format::span(delay)))
    } else {
        let due = row.due_at.filter(|_| {
            row.phase == Phase::Queued && !row.expired() && row.waits_since.is_none()
        })?;
        let relation = if due > row.now { "in" } else { "for" };
        Some(format!(
            "due {relation} {}",
            format::span(row.since(due).abs())
        ))
    }
}
