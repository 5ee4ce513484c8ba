//! Describes a notification's status.

use super::requests::RequestList;
use crate::outcome::OutcomeSummary;
use nuncio_domain::phase::Phase;
use nuncio_domain::send::outcome::{Doubt, NotSent, describe_doubt};
use nuncio_ledger::query::row::Row;
use nuncio_output::format;
use nuncio_output::rich_text::{RichText, text};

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
pub fn is_blocked_by_setting(row: &Row) -> bool {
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
