//! What an operator can do with one notification.

use serde::Serialize;

use super::Explanation;
use nuncio_domain::phase::Phase;
use nuncio_domain::stored_text::CANCEL_EVENT;
use nuncio_ledger::query::row::Row;
use nuncio_ops::status_lines::is_blocked_by_setting;
use nuncio_ops::{lookup, operator};
use nuncio_output::terminal::shell_quote;

/// A decision that an operator can make, or advice if there is none.
#[derive(Clone, Copy, Serialize)]
pub struct OperatorAction {
    #[serde(rename = "words")]
    pub description: &'static str,
    /// The flag of `nuncio resolve`, without dashes.
    decision: Option<&'static str>,
}

impl OperatorAction {
    /// The command line. It includes the row's [`fence`], so it does nothing if the row has changed since. No fence tells
    /// a queued row from the one before its resend, so marking it as sent asks for confirmation instead.
    pub fn command(&self, row: &Row) -> Option<String> {
        let decision = self.decision?;
        let proof = if decision == "sent" {
            " --proof TEXT"
        } else {
            ""
        };
        let (handle, channel) = (lookup::handle(row), shell_quote(&row.channel));
        let ((name, seen), by) = (fence(row), operator::by_flag_hint());
        let fence = if decision == "sent" && row.phase == Phase::Queued {
            String::new()
        } else {
            format!(" --{name} {seen}")
        };
        Some(format!(
            "nuncio resolve {handle} --channel {channel}{fence} --{decision}{proof} --reason TEXT{by}"
        ))
    }
}

/// The name and value of the counter that a decision is conditional on. In `sending` each of the resolver's checks is a
/// new attempt, so the number of requests is used there.
pub fn fence(row: &Row) -> (&'static str, u32) {
    match row.phase == Phase::Sending {
        true => ("sends", row.sends),
        false => ("attempt", row.attempt),
    }
}

/// What an operator can do. If the channel is not configured, the row can be closed but not sent again.
pub fn actions(explanation: &Explanation) -> Vec<OperatorAction> {
    let mut actions = actions_in_phase(explanation);
    // The console's form and a fenced command ask for no confirmation, so the description is their preview.
    for action in &mut actions {
        if explanation.precedes_gap && action.decision == Some("resend") {
            action.description = "A gap in the ledger may have lost an earlier resend, and the application may have resent it \
                under another key. To send it again, which counts as a possible duplicate:";
        }
    }
    actions
}

fn actions_in_phase(explanation: &Explanation) -> Vec<OperatorAction> {
    let (row, has_channel) = (&explanation.row, explanation.has_channel);
    let action = |decision, description| OperatorAction {
        description,
        decision: Some(decision),
    };
    let advice = |description| OperatorAction {
        description,
        decision: None,
    };
    let sent = action(
        "sent",
        "If you have proof that it was sent (from the provider's log or the recipient):",
    );
    let close = action(
        "close",
        "To close it without sending it again, whether or not it was sent:",
    );
    let is_overtaken = explanation.circumstances.overtaken;
    let can_resend =
        !row.content_erased && has_channel && !row.expired() && !row.behind && !is_overtaken;
    let is_cancelled = explanation
        .history
        .iter()
        .any(|line| line.event == CANCEL_EVENT);
    let cancel_resend = action("cancel", "To cancel it, so that it cannot be resent:");
    match row.phase {
        Phase::Sent | Phase::Failed | Phase::Suppressed
            if is_cancelled && (row.phase != Phase::Sent || row.not_delivered()) =>
        {
            vec![advice(
                "It was cancelled, so it cannot be resent. To send it after all, publish it under a new key.",
            )]
        }
        Phase::Parked if can_resend && !is_cancelled => {
            let resend = "To send it again, even if that makes a duplicate:";
            vec![sent, action("resend", resend), close]
        }
        Phase::Parked => vec![sent, close],
        Phase::Queued if row.doubt_since.is_some() => {
            let cancel = "To stop it from being sent again (it becomes unconfirmed):";
            vec![action("cancel", cancel), sent]
        }
        Phase::Queued => vec![action("cancel", "To stop it from being sent:")],
        Phase::Sending if row.in_doubt_since().is_none() => {
            vec![action(
                "cancel",
                "A worker is sending it. To stop any retry or resend:",
            )]
        }
        Phase::Sending if row.request_in_flight() => {
            vec![action(
                "cancel",
                "A request that may settle it is in flight. To stop any retry or resend:",
            )]
        }
        Phase::Sending if !has_channel => vec![sent, close],
        Phase::Sending if is_overtaken => {
            let wait = "You can wait: the resolver closes it without sending it again.";
            vec![advice(wait), sent, close]
        }
        Phase::Sending if row.expired() => {
            let expired = "It has expired, so it is not sent again. If it is still needed, publish it under a new key.";
            vec![advice(expired), sent, close]
        }
        Phase::Sending => vec![sent, close],
        Phase::Unconfirmed if row.is_refused_in_log() => vec![
            action("sent", "If you now have proof that it was sent:"),
            advice(
                "Publish it under a new key only if the reason for the refusal no longer applies.",
            ),
        ],
        Phase::Unconfirmed => vec![
            action("sent", "If you now have proof that it was sent:"),
            advice("To send it after all, publish it under a new key."),
        ],
        Phase::Sent if explanation.requests.has_pending() => {
            let waiting = "It is not reported as delivered, and its resend is waiting.";
            let replace = (can_resend && row.has_failed_delivery())
                .then(|| action("resend", "To replace that resend with your own:"));
            [advice(waiting), cancel_resend]
                .into_iter()
                .chain(replace)
                .collect()
        }
        Phase::Sent if can_resend && row.not_delivered() => vec![
            action(
                "resend",
                "The provider accepted it, and reports that it did not arrive. To send it again:",
            ),
            cancel_resend,
        ],
        Phase::Failed if can_resend && !row.has_no_recipient() && row.delivery.is_none() => {
            vec![
                action(
                    "resend",
                    "It was not sent, but the application may have resent it under another key. To send it again:",
                ),
                cancel_resend,
            ]
        }
        Phase::Suppressed
            if can_resend
                && !row.has_no_recipient()
                && !row.is_same_text_copy()
                && row.delivery.is_none() =>
        {
            vec![
                action(
                    "resend",
                    "It was not sent, but the application may have resent it under another key. To send it once the cause \
                 no longer applies:",
                ),
                cancel_resend,
            ]
        }
        Phase::Sent if row.content_erased && row.not_delivered() => vec![advice(
            "It did not arrive, and its content is erased. To send it again, publish it under a new key.",
        )],
        Phase::Sent if row.not_delivered() => vec![advice(
            "It did not arrive, and cannot be sent again. If it is still needed, publish it under a new key.",
        )],
        Phase::Sent => vec![advice("Nothing: it was sent.")],
        Phase::Suppressed if is_blocked_by_setting(row) => vec![advice(
            "It is closed because a setting of its channel blocked it: see its reason. To send it after all, publish it \
             under a new key once that no longer applies.",
        )],
        Phase::Suppressed => vec![advice(
            "It is closed because its recipient must not be contacted: `nuncio suppress show RECIPIENT` says why. If \
             that has changed (`nuncio suppress remove`), publish it under a new key.",
        )],
        Phase::Cancelled if row.may_be_marker() => vec![advice(
            "It is closed, and has no recipient. Nothing that arrives under this key is sent. If email \
             arrived under it over SMTP before the cancel, that may have been sent, and `nuncio explain KEY` lists it.",
        )],
        Phase::Failed | Phase::Expired | Phase::Superseded | Phase::Cancelled => {
            vec![advice(
                "It is closed. To send it after all, publish it under a new key.",
            )]
        }
    }
}
