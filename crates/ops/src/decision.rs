//! Turns an operator's decision about a row into a transition, or rejects it with a reason. Pure.

use std::time::Duration;

use crate::orphans::replacement_provider;
use nuncio_config::ConfiguredNames;
use nuncio_domain::history::HistoryCode;
use nuncio_domain::phase::{IllegalTransition, Phase};
use nuncio_domain::send::outcome::Doubt;
use nuncio_domain::send::settle::Source;
use nuncio_ledger::operator::decisions::Action;
use nuncio_ledger::query::row::Row;
use nuncio_ledger::transition::{DoubtAfter, Move};
use nuncio_output::format;

/// Shown wherever a failed or suppressed notification can be resent.
pub const FAILED_RESEND_WARNING: &str = "The application may have resent the message already, under another key. The recipient then gets both.";

/// An [`Action`] with its arguments.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Decision {
    Sent {
        proof: String,
        provider_id: Option<String>,
    },
    Resend,
    Close,
    Cancel,
    /// Changes the suppression list and no phase, so [`decide`] declines it.
    LiftBounces,
}

impl Decision {
    pub fn new(action: Action, proof: Option<String>, provider_id: Option<String>) -> Self {
        match action {
            Action::Sent => Self::Sent {
                proof: proof.unwrap_or_default(),
                provider_id,
            },
            Action::Resend => Self::Resend,
            Action::Close => Self::Close,
            Action::Cancel => Self::Cancel,
            Action::LiftBounces => Self::LiftBounces,
        }
    }

    pub const fn action(&self) -> Action {
        match self {
            Self::Sent { .. } => Action::Sent,
            Self::Resend => Action::Resend,
            Self::Close => Action::Close,
            Self::Cancel => Action::Cancel,
            Self::LiftBounces => Action::LiftBounces,
        }
    }
}

/// Why an operator's request was not applied, and what to do instead.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct Declined {
    pub(crate) cause: String,
    remedies: &'static [Remedy],
    /// The phase stays, but the request had another effect, which `cause` describes.
    pub has_effect: bool,
}

/// An alternative that is a flag on the command line and a button or checkbox in the console.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Remedy {
    MarkSent,
    Close,
    Cancel,
    Again,
    OtherProviders,
    AsNew,
    LiftBounces,
    SuppressedBy,
    ApplyExport,
    ReadLogs,
    TrustLog,
    SendRest,
    WithoutLog,
}

impl Remedy {
    pub const fn flag(self) -> &'static str {
        match self {
            Self::MarkSent => "--sent",
            Self::Close => "--close",
            Self::Cancel => "--cancel",
            Self::Again => "--again",
            Self::OtherProviders => "--other-providers",
            Self::AsNew => "--as-new",
            Self::LiftBounces => "--lift-bounces",
            Self::SuppressedBy => "--suppressed-by",
            Self::ApplyExport => "`nuncio reconcile --full --provider NAME --file FILE`",
            Self::ReadLogs => "`nuncio resolve --proof-listing`",
            Self::TrustLog => "--proof-complete",
            Self::SendRest => "`nuncio restored --send-rest`",
            Self::WithoutLog => "--without-log",
        }
    }
}

impl Declined {
    pub fn new(cause: impl Into<String>, remedies: &'static [Remedy]) -> Self {
        let cause = cause.into();
        Self {
            cause,
            remedies,
            has_effect: false,
        }
    }

    pub(super) fn with_effect(cause: impl Into<String>) -> Self {
        Self {
            has_effect: true,
            ..Self::new(cause, &[])
        }
    }

    /// The message, with each remedy named by `label`.
    pub fn render(&self, label: fn(Remedy) -> &'static str) -> String {
        self.remedies
            .iter()
            .fold(self.cause.clone(), |text, remedy| {
                let purpose = match remedy {
                    Remedy::MarkSent => "If you have proof that it was sent",
                    Remedy::Close => "To close it",
                    Remedy::Cancel => "To stop it",
                    Remedy::Again | Remedy::OtherProviders => "To include them",
                    Remedy::AsNew => "If you know that it was not",
                    Remedy::LiftBounces => "If the bounces were false",
                    Remedy::SuppressedBy => "To select that cause",
                    Remedy::ApplyExport => "To apply an export first",
                    Remedy::ReadLogs => "To read every provider's log instead",
                    Remedy::TrustLog => "If it is complete by now",
                    Remedy::SendRest => "To send them without that log",
                    Remedy::WithoutLog => "To name that provider and send them as counted copies",
                };
                format!("{text} {purpose}, use {}.", label(*remedy))
            })
    }
}

/// [`decide`], with the checks against the configuration and receipts. A resend moves to a provider that the channel
/// still has, and one that was certainly not sent starts again with the first.
pub(super) fn decide_checked(
    names: &ConfiguredNames,
    row: &Row,
    decision: &Decision,
    by: &str,
    reason: &str,
) -> Result<Move, Declined> {
    let is_resend = *decision == Decision::Resend;
    let change = decide(row, decision, by, reason)?;
    if is_resend && !names.channels.contains_key(&row.channel) {
        let channel = format::name(&row.channel);
        let cause = format!(
            "Channel {channel} is not configured here, so it cannot be sent again. Use a configuration that has this channel."
        );
        return Err(Declined::new(cause, instead_of_resend(row)));
    }
    let contradicts_receipt = decision.action() != Action::Sent && row.phase != Phase::Sent;
    if let Some(delivery) = row.delivery.filter(|_| contradicts_receipt) {
        let cause = format!("The provider reports it as {delivery}, so it was sent");
        return Err(match row.phase.certainly_not_sent() {
            true => Declined::new(cause + " after all.", &[]),
            false => Declined::new(
                cause + ". The resolver will mark it as sent.",
                &[Remedy::MarkSent],
            ),
        });
    }
    let provider = if row.phase.certainly_not_sent() {
        // The worker skips those that are unavailable or avoided.
        names.providers_of(&row.channel).first().map(String::as_str)
    } else {
        replacement_provider(row, names)
    };
    Ok(match provider.filter(|_| is_resend) {
        Some(provider) => change.with(provider.into()),
        None => change,
    })
}

/// The transition for a decision about the row that was shown.
///
/// An operator can decide about a notification in doubt at any time, unless a request is in flight. For a resend, see also
/// [`require_parked`]. A resend ignores `max_sends`, which limits what nuncio does
/// on its own: the one request ends as sent, in doubt again, or parked again.
pub fn decide(row: &Row, decision: &Decision, by: &str, reason: &str) -> Result<Move, Declined> {
    if !applies(row, decision) {
        return Err(wrong_phase(row, decision));
    }
    if *decision == Decision::Resend && row.content_erased {
        let cause = "`keep_content` has erased its content, so it cannot be sent again. Publish it under a new key.";
        return Err(Declined::new(cause, &[]));
    }
    if *decision == Decision::Resend && row.expired() {
        return Err(expired(row));
    }
    if *decision == Decision::Resend && row.behind {
        let newest = row.newest.unwrap_or_default();
        let cause = format!("Its stream has already reached {newest}, so it cannot be sent again.");
        return Err(Declined::new(cause, instead_of_resend(row)));
    }
    transition(row, decision, by, reason).map_err(|illegal| Declined::new(illegal.to_string(), &[]))
}

/// Without the provider's log or export, a resend waits until the row is parked, when nothing else can settle it.
pub fn require_parked(row: &Row, decision: &Decision) -> Result<(), Declined> {
    if *decision == Decision::Resend
        && row.phase == Phase::Sending
        && row.in_doubt_since().is_some()
    {
        let cause = "The resolver is still working on it. It can be sent again once it is parked.";
        return Err(Declined::new(cause, instead_of_resend(row)));
    }
    Ok(())
}

/// Whether a worker or a request holds the row, so that no decision can change its phase.
fn is_in_flight(row: &Row) -> bool {
    row.phase == Phase::Sending && (row.in_doubt_since().is_none() || row.request_in_flight())
}

/// Whether its only request is one that a gap assumes. No worker awaits a response, so a cancel can end it before the gap's
/// lease does.
pub(super) fn has_only_assumed_request(row: &Row) -> bool {
    row.cause() == Some(Doubt::LedgerRestored) && row.possible_duplicates == 0
}

/// Whether a cancel cannot end an open row, because a request is in flight or a receipt is about to settle it.
pub(super) fn is_too_late_to_cancel(row: &Row) -> bool {
    is_in_flight(row) && !has_only_assumed_request(row)
        || row.delivery.is_some() && !row.phase.is_final()
}

/// The result of a cancel that was recorded for a row in flight.
pub(super) fn cancelled_in_flight() -> Declined {
    Declined::with_effect(
        "It is too late to stop its request, but it will not be retried or resent.",
    )
}

fn applies(row: &Row, decision: &Decision) -> bool {
    match (row.phase, decision) {
        (_, Decision::LiftBounces) => false,
        (Phase::Sending, Decision::Cancel) if has_only_assumed_request(row) => true,
        (Phase::Sending, _) => !is_in_flight(row),
        // An attempt that was recorded as not sent may have been sent after all.
        (Phase::Queued, Decision::Sent { .. }) => row.attempt > 0 || row.doubt_since.is_some(),
        (Phase::Sent, Decision::Resend) => row.has_failed_delivery(),
        (Phase::Failed | Phase::Suppressed, Decision::Resend) => {
            !row.has_no_recipient() && !row.is_same_text_copy()
        }
        (Phase::Queued, Decision::Cancel)
        | (Phase::Parked, _)
        | (Phase::Unconfirmed, Decision::Sent { .. }) => true,
        (
            Phase::Queued
            | Phase::Sent
            | Phase::Failed
            | Phase::Expired
            | Phase::Superseded
            | Phase::Suppressed
            | Phase::Cancelled
            | Phase::Unconfirmed,
            _,
        ) => false,
    }
}

fn transition(
    row: &Row,
    decision: &Decision,
    by: &str,
    reason: &str,
) -> Result<Move, IllegalTransition> {
    let to = |to| Move::new(row.id, row.attempt, row.phase, to);
    let note = |event: &str| format!("{event}. Reason: {reason}");
    Ok(match decision {
        Decision::Sent { proof, provider_id } => to(Phase::Sent)?
            .proof(Source::Operator, provider_id.clone())
            .note(
                by,
                "person",
                note(&format!("marked as sent. Proof: {proof}")),
            )
            .with_code(Some(HistoryCode::MarkedSent)),
        Decision::Resend if row.phase == Phase::Sent => to(Phase::Queued)?.new_key(true).note(
            by,
            "person",
            note("sent again under a new send key, since it was not delivered"),
        ),
        Decision::Resend if row.phase.certainly_not_sent() => to(Phase::Queued)?
            .wait(Duration::ZERO)
            .new_key(true)
            .unless_expired()
            .note(
                by,
                "person",
                note(if row.phase == Phase::Failed {
                    "resent under a new send key after it had failed"
                } else {
                    "resent under a new send key after it had been suppressed"
                }),
            )
            .with_code(Some(HistoryCode::ResentByOperator)),
        Decision::Resend => {
            // With the old key the provider would only repeat its response.
            let new_key = matches!(
                row.cause(),
                Some(Doubt::ReplayedFailure | Doubt::KeyMismatch)
            );
            let event = if new_key {
                "sent again while in doubt, under a new send key: a possible duplicate"
            } else {
                "sent again while in doubt: a possible duplicate"
            };
            to(Phase::Queued)?
                .wait(Duration::ZERO)
                .doubt(DoubtAfter::Kept)
                .new_key(new_key)
                .possible_duplicate()
                .unless_expired()
                .note(by, "person", note(event))
                .with_code(Some(HistoryCode::ResentByOperator))
        }
        Decision::Close => to(Phase::Unconfirmed)?
            .doubt(DoubtAfter::Kept)
            .note(
                by,
                "person",
                note("closed while in doubt, will not be sent again"),
            )
            .with_code(Some(HistoryCode::ClosedByOperator)),
        Decision::Cancel if row.in_doubt_since().is_some() => to(Phase::Unconfirmed)?
            .doubt(DoubtAfter::Kept)
            .note(
                by,
                "person",
                note("stopped before it was sent again, closed while in doubt"),
            )
            .with_code(Some(HistoryCode::CancelledByOperator)),
        // There is no doubt to keep. If there were, the ledger's constraint would reject the transition.
        Decision::Cancel => to(Phase::Cancelled)?
            .doubt(DoubtAfter::Kept)
            .note(by, "person", note("cancelled before it was sent"))
            .with_code(Some(HistoryCode::CancelledByOperator)),
        Decision::LiftBounces => to(row.phase)?, // Unreachable: it applies to no phase.
    })
}

fn expired(row: &Row) -> Declined {
    let end = row.expires_at.map(|end| format::ago(end, row.now));
    let cause = format!(
        "It expired at {}, so it cannot be sent again.",
        end.unwrap_or_default()
    );
    Declined::new(cause, instead_of_resend(row))
}

pub(super) fn instead_of_resend(row: &Row) -> &'static [Remedy] {
    match row.phase.is_final() {
        true => &[],
        false => &[Remedy::Close, Remedy::MarkSent],
    }
}

/// Explains why a decision does not apply in the row's phase.
fn wrong_phase(row: &Row, decision: &Decision) -> Declined {
    match (row.phase, decision.action()) {
        (_, Action::LiftBounces) => Declined::new("Bounces are lifted by a bulk decision.", &[]),
        (_, Action::Resend) if row.is_same_text_copy() => Declined::new(
            "It repeats a text that the recipient was sent under another key, so it cannot be resent.",
            &[],
        ),
        (Phase::Sending, _) if row.in_doubt_since().is_none() => Declined::new(
            "A worker is sending it right now. `nuncio explain` will show the result.",
            &[],
        ),
        (Phase::Sending, _) => {
            let wait = row.last_request_at.map(|end| format::span(end - row.now));
            let wait = wait.unwrap_or_default();
            Declined::new(
                format!(
                    "A request may be in flight, and may settle it. If not, you can decide in {wait}."
                ),
                &[],
            )
        }
        (Phase::Queued, Action::Sent) => Declined::new(
            "It is queued, and no request was ever made for it.",
            &[Remedy::Cancel],
        ),
        (Phase::Queued, _) => Declined::new("It is queued and will be sent.", &[Remedy::Cancel]),
        (Phase::Failed | Phase::Suppressed, Action::Resend) => {
            Declined::new("Its recipient was erased, so it cannot be sent again.", &[])
        }
        (Phase::Unconfirmed, _) => Declined::new(
            "It is closed as unconfirmed. To send it after all, publish it under a new key.",
            &[Remedy::MarkSent],
        ),
        (phase, _) => Declined::new(format!("It is already {phase}."), &[]),
    }
}
