//! What became of a notification, in words that support can pass on to its recipient.

use chrono::TimeDelta;
use serde::Serialize;

use crate::domain::evidence::receipt::{Delivery, FailureCause};
use crate::domain::phase::Phase;
use crate::domain::send::outcome::describe_doubt;
use crate::ledger::query::row::Row;
use crate::ops::explain::requests::RequestList;
use crate::ops::list::describe_cause;
use crate::output::format;

/// A slower delivery is mentioned: by then, someone who waits for a code thinks that it is lost.
const LATE_AFTER: TimeDelta = TimeDelta::minutes(1);

#[derive(Serialize)]
pub(crate) struct OutcomeSummary {
    pub(crate) label: &'static str,
    /// The CSS class of the label.
    tone: &'static str,
    /// Empty if the label says everything.
    pub(crate) reason: String,
}

impl OutcomeSummary {
    pub(super) fn of(row: &Row, requests: &RequestList) -> Self {
        let doubt = row.cause().map_or("", describe_doubt);
        let cause = requests
            .failure_cause(row)
            .map_or("the provider gave up", FailureCause::describe);
        // A final receipt outranks the phase, which it may contradict.
        let (label, tone, reason) = match (row.delivery, row.phase) {
            (Some(Delivery::Delivered), _) => ("Delivered", "good", ""),
            (Some(Delivery::Complained), _) => ("Delivered", "watch", "reported as spam"),
            (Some(Delivery::Bounced), _) => ("Not delivered", "bad", "the address bounced"),
            (Some(Delivery::Undelivered), _) => ("Not delivered", "bad", cause),
            _ if row.is_deferred() => ("Delayed", "watch", "the recipient's server deferred it"),
            (Some(_), _) | (_, Phase::Sent) => ("Sent", "info", "delivery is not confirmed"),
            _ if row.in_doubt_since().is_some() => ("May have been sent", "watch", doubt),
            (_, Phase::Parked | Phase::Unconfirmed) => ("May have been sent", "watch", doubt),
            (_, Phase::Sending) => ("Being sent", "plain", ""),
            (_, Phase::Queued) if !row.expired() => ("Not sent yet", "plain", ""),
            (_, Phase::Queued | Phase::Expired) => ("Not sent", "bad", "it expired"),
            (_, Phase::Failed) => ("Not sent", "bad", "sending failed"),
            (_, Phase::Suppressed) => ("Not sent", "watch", ""),
            (_, Phase::Superseded) => ("Not sent", "plain", "a newer message replaced it"),
            (_, Phase::Cancelled) => ("Not sent", "plain", "it was cancelled"),
        };
        let mut parts = vec![reason.to_owned()];
        if row.in_doubt_since().is_none() {
            parts.push(describe_cause(row));
        }
        let code = row
            .error_code
            .as_deref()
            .filter(|code| !parts.concat().contains(code));
        parts.extend(code.map(|code| format!("error {}", format::name(code))));
        parts.extend(describe_wait(row, requests));
        parts.retain(|part| !part.is_empty());
        Self {
            label,
            tone,
            reason: parts.join("; "),
        }
    }
}

/// What it is waiting for, or how late it arrived.
fn describe_wait(row: &Row, requests: &RequestList) -> Option<String> {
    if row.delivery == Some(Delivery::Delivered) {
        let delay = row.delivery_at? - row.accepted_at.max(row.send_at.unwrap_or_default());
        (delay >= LATE_AFTER).then(|| format!("after {}", format::span(delay)))
    } else if requests.has_pending() {
        Some("a resend is waiting".into())
    } else if row.phase == Phase::Parked {
        Some("an operator must decide".into())
    } else if row.waits_since.is_some() {
        Some("an earlier message of its stream must go first".into())
    } else {
        let due = row
            .due_at
            .filter(|_| row.phase == Phase::Queued && !row.expired())?;
        let relation = if due > row.now { "in" } else { "for" };
        Some(format!(
            "due {relation} {}",
            format::span(row.since(due).abs())
        ))
    }
}
