//! Describes a notification's status and the actions available to an operator.

use serde::Serialize;

use super::Explanation;
use super::requests::RequestList;
use crate::outcome::OutcomeSummary;
use crate::{lookup, operator};
use nuncio_domain::phase::Phase;
use nuncio_domain::send::outcome::{Doubt, NotSent, describe_doubt};
use nuncio_domain::stored_text::CANCEL_EVENT;
use nuncio_ledger::query::row::Row;
use nuncio_output::format;
use nuncio_output::rich_text::{RichText, text};
use nuncio_output::terminal::shell_quote;

/// The outcome with its reason, and then the details, as lines of one or two sentences.
pub fn status_lines(row: &Row, requests: &RequestList) -> Vec<RichText> {
    let headline = OutcomeSummary::of(row, requests).sentence();
    let doubt = describe_doubt_start(row, &headline.to_string());
    let mut lines = vec![headline];
    lines.extend(doubt);
    let at = row
        .settled_at
        .map(|at| RichText::ago(at, row.now))
        .unwrap_or_default();
    let ended = text!["It ended at ", at.clone(), "."];
    lines.extend(match row.phase {
        Phase::Queued => queued(row),
        Phase::Sending => sending(row),
        Phase::Parked => parked(row),
        Phase::Sent => {
            let proof = row.settled_by.as_deref().map_or("", format::proof);
            vec![
                text!["The provider accepted it, as confirmed at ", at, "."],
                text!["Proof: ", proof, "."],
            ]
        }
        Phase::Superseded if row.behind => vec![ended, overtaken(row).into()],
        Phase::Superseded if row.stream.is_none() => vec![
            ended,
            "The recipient has a newer message on this channel (`latest_only`).".into(),
        ],
        // The stream may have been pruned.
        Phase::Superseded => vec![
            ended,
            "A newer notification of its stream came first.".into(),
        ],
        Phase::Cancelled if row.may_be_marker() => {
            vec![ended, "Nothing that arrives under this key is sent.".into()]
        }
        Phase::Unconfirmed if row.is_refused_in_log() => vec![
            ended,
            "The provider's log shows that it was refused, so it will not be sent again.".into(),
        ],
        Phase::Unconfirmed => vec![text![ended, " It will not be sent again."]],
        Phase::Failed | Phase::Expired | Phase::Suppressed | Phase::Cancelled => vec![ended],
    });
    lines.extend(requests.describe_pending().map(RichText::from));
    if let Some(delivery) = row.delivery.filter(|_| row.phase.certainly_not_sent()) {
        lines.push(text![format!(
            "However, the provider reports it as {delivery}, so it was sent after all: see the history."
        )]);
    }
    if row.was_resent && row.phase != Phase::Sent {
        lines.push(text![
            "This is the status of a resend. The provider accepted an earlier send, and reported that it did not arrive."
        ]);
    }
    lines
}

/// Whether something other than the suppression list made it `suppressed`.
fn is_blocked_by_setting(row: &Row) -> bool {
    let settings = [
        NotSent::NotInOnlyTo,
        NotSent::SameText,
        NotSent::OutsideRegions,
        NotSent::RangeBlocked,
        NotSent::OverRecipientLimit,
    ];
    (settings.iter()).any(|cause| row.reason.as_deref() == Some(cause.as_str()))
}

fn queued(row: &Row) -> Vec<RichText> {
    let mut lines: Vec<RichText> = match row.in_doubt_since() {
        Some(_) if row.sends == 0 && row.possible_duplicates == 0 => vec!["The providers' logs decide whether it is sent.".into()],
        Some(_) => vec!["It is queued to be sent again. It may arrive twice, and is counted as a possible duplicate.".into()],
        None => Vec::new(),
    };
    lines.push(match (row.waits_since, row.due_at) {
        (Some(since), _) => text![
            "It has been waiting for its turn since ",
            RichText::since(since, row.now),
            format!(
                ". It is number {} in its stream. ",
                row.seq.unwrap_or_default()
            ),
            RichText::verbatim(predecessor(row)),
        ],
        _ if row.expired() => "It has expired and will not be sent.".into(),
        (_, Some(_)) if row.behind => text![overtaken(row), " It will not be sent."],
        (_, Some(due)) if due > row.now => text!["It is due at ", RichText::ago(due, row.now), "."],
        (_, Some(due)) => format!("It has been due for {}.", format::span(row.since(due))).into(),
        (None, None) => RichText::default(), // A ledger constraint rules this out.
    });
    lines
}

fn sending(row: &Row) -> Vec<RichText> {
    let mut lines: Vec<RichText> = Vec::new();
    let Some(due) = row.due_at else { return lines };
    let span = format::span((due - row.now).abs());
    lines.push(text![if row.is_claimed_by_worker() {
        format!("The worker's lease ends in {span}.")
    } else if due > row.now {
        format!("The resolver checks it again in {span}.")
    } else {
        format!("It has been due for {span} and is waiting for the resolver.")
    }]);
    let times = match row.checks {
        0 => return lines,
        1 => "once".to_owned(),
        checks => format!("{checks} times"),
    };
    lines.push(
        format!("It has been checked {times} without finding out whether it was sent.").into(),
    );
    lines
}

fn parked(row: &Row) -> Vec<RichText> {
    let mut lines: Vec<RichText> = Vec::new();
    if !row.expired() && !row.behind {
        lines.push(
            "It may still be resent, so close it before you publish it under another key.".into(),
        );
    }
    if row.cause() == Some(Doubt::Unclassified) {
        lines.push(text![
            "If you add a rule that matches the stored part of the provider's response, the next `nuncio reconcile` \
             settles it."
        ]);
    }
    if let Some(end) = row.expires_at.filter(|_| row.expired()) {
        let end = RichText::ago(end, row.now);
        lines.push(text![
            "It expired at ",
            end,
            ", so it cannot be sent again."
        ]);
    }
    if row.behind {
        lines.push(text![overtaken(row), " It cannot be sent again."]);
    }
    lines
}

/// Names the notification that a row waits behind in its stream.
fn predecessor(row: &Row) -> String {
    match (&row.turn_of, row.newest) {
        (Some((key, phase)), Some(newest)) => {
            let key = format::key(key);
            format!("The last one that had its turn is number {newest} ({key}), which is {phase}.")
        }
        (None, Some(newest)) => {
            format!("The last one that had its turn was number {newest}, which has been pruned.")
        }
        (_, None) => "Nothing in the stream has had its turn yet.".to_owned(),
    }
}

/// Explains why a row's position in its stream prevents sending it.
fn overtaken(row: &Row) -> String {
    let (seq, newest) = (row.seq.unwrap_or_default(), row.newest.unwrap_or_default());
    if seq == newest {
        format!("Another notification with the same number in its stream, {seq}, came first.")
    } else {
        format!("It is number {seq} in its stream, which has already reached {newest}.")
    }
}

/// "Doubt began at 04:12:03, 12 min ago", with its cause unless the `headline` has it.
fn describe_doubt_start(row: &Row, headline: &str) -> Option<RichText> {
    let is_unsettled = !row.phase.is_final() || row.phase == Phase::Unconfirmed;
    let at = RichText::ago(row.in_doubt_since().filter(|_| is_unsettled)?, row.now);
    let cause = row
        .cause()
        .map(describe_doubt)
        .filter(|cause| !headline.contains(*cause));
    Some(text![
        "Doubt began at ",
        at,
        cause.map(|cause| format!(": {cause}")).unwrap_or_default(),
        "."
    ])
}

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
