//! Converts a verdict to a ledger move and a history message.

use std::sync::Arc;

use nuncio_domain::change::Change;
use nuncio_domain::duration::{format_duration, rounded};
use nuncio_domain::evidence::controls::{AbsenceTrust, ControlResult};
use nuncio_domain::evidence::log_record::LogRecord;
use nuncio_domain::evidence::resolve::{Case, Evidence, Verdict};
use nuncio_domain::gate::{CANCELLED, OVERTAKEN};
use nuncio_domain::history::HistoryCode;
use nuncio_domain::phase::{IllegalTransition, Phase};
use nuncio_domain::policy::Policy;
use nuncio_domain::send::outcome::{
    Doubt, LookupResult, NotSent, Outcome, describe as describe_outcome, describe_doubt,
};
use nuncio_domain::send::resends::ResendReason;
use nuncio_domain::send::settle::Source;
use nuncio_domain::stored_text;
use nuncio_ledger::reconcile::pages::StagedRecord;
use nuncio_ledger::transition::Move;
use nuncio_ledger::transition::takeover::StaleRow;

/// The result of checking one row.
pub(super) struct CheckResult {
    pub key: String,
    pub channel: Arc<str>,
    pub description: String,
    pub name: &'static str,
    pub applied: bool,
    /// It would have been sent again, but for `resolver.max_resends`.
    pub held_back: bool,
    /// The row's id, if it was returned to the backlog unchecked.
    pub deferred: Option<uuid::Uuid>,
}

impl CheckResult {
    pub(super) fn nothing(row: &StaleRow) -> Self {
        Self {
            key: row.notification.key.clone(),
            channel: row.notification.channel.clone(),
            description: String::new(),
            name: "waits",
            applied: false,
            held_back: false,
            deferred: None,
        }
    }
}

/// Every name that `name` returns.
pub const VERDICTS: [&str; 13] = [
    "replays",
    "looks up",
    "sent",
    "failed",
    "expired",
    "superseded",
    "suppressed",
    "cancelled",
    "absent, sent again",
    "in doubt, sent again",
    "waits",
    "parked",
    "unconfirmed",
];

/// The verdict's name in metrics and reports.
pub(super) fn name(verdict: &Verdict) -> &'static str {
    match verdict {
        Verdict::Replay => "replays",
        Verdict::LookUp => "looks up",
        Verdict::Sent { .. } => "sent",
        Verdict::Failed => "failed",
        Verdict::Expired => "expired",
        Verdict::Superseded => "superseded",
        Verdict::Suppressed => "suppressed",
        Verdict::Cancelled => "cancelled",
        Verdict::Requeue { .. } => "absent, sent again",
        Verdict::SendAgain { .. } => "in doubt, sent again",
        Verdict::Wait { .. } => "waits",
        Verdict::Park => "parked",
        Verdict::Unconfirmed => "unconfirmed",
    }
}

/// The verdict as a phase transition with its history entry. `requested`: a replay was made.
pub(super) fn as_move(
    row: &StaleRow,
    case: &Case,
    verdict: &Verdict,
    requested: bool,
    description: &str,
) -> Result<Move, IllegalTransition> {
    let change = Change::resolved(verdict, case.cause, requested);
    let change = Move::of(row.notification.id, row.attempt, Phase::Sending, change)?;
    let change = change.caused_by(match &case.evidence {
        Evidence::Replay(refusal @ Outcome::Refused { .. }) => Some(refusal),
        Evidence::Replay(outcome) if outcome.is_failed_request() => Some(outcome),
        Evidence::Replay(_) | Evidence::LookUp(_) | Evidence::Receipt(_) | Evidence::None => None,
    });
    let change = match verdict {
        Verdict::Sent {
            provider_ids,
            source,
        } => change
            .proof(*source, provider_ids.first().cloned())
            // A receipt, or a record that was found by recipient, may be about any request.
            .under_key(
                matches!(source, Source::Replay | Source::LookUp)
                    .then(|| row.notification.send_key(row.generation)),
            )
            .with(row.provider.as_str().into()),
        // Replaces the provider's earlier message, which is not the reason.
        Verdict::Suppressed => change.text(&describe_decision(row, case, verdict)),
        Verdict::Failed
        | Verdict::Expired
        | Verdict::Superseded
        | Verdict::Cancelled
        | Verdict::Requeue { .. }
        | Verdict::SendAgain { .. }
        | Verdict::Wait { .. }
        | Verdict::Park
        | Verdict::Unconfirmed
        | Verdict::Replay
        | Verdict::LookUp => change,
    };
    let code = matches!(verdict, Verdict::Requeue { .. }).then_some(HistoryCode::ResentOnAbsence);
    if let Evidence::LookUp(LookupResult::Refused(record)) = &case.evidence {
        let change = change.refused_in_log(&(**record).clone().into());
        return Ok(change
            .note("resolver", "decision", description.to_owned())
            .with_code(code));
    }
    // Findings count what the ledger closes as closed on purpose, as after a producer's cancellation.
    let is_closed = (case.cancelled || case.overtaken) && *verdict == Verdict::Unconfirmed;
    let actor = if is_closed { "ledger" } else { "resolver" };
    Ok(change
        .note(actor, "decision", description.to_owned())
        .with_code(code))
}

/// The history message: the evidence and the decision.
pub(super) fn describe(row: &StaleRow, case: &Case, verdict: &Verdict) -> String {
    let replayed = match case.evidence {
        // A replay before this lookup changed the cause of doubt.
        Evidence::LookUp(_) if case.cause != row.cause => format!(
            "repeated the request to {} under the same key: in doubt, {}; ",
            row.provider,
            describe_doubt(case.cause)
        ),
        Evidence::LookUp(_) | Evidence::Replay(_) | Evidence::Receipt(_) | Evidence::None => {
            String::new()
        }
    };
    if let (Some(error), Verdict::Park) = (row.undecodable, verdict) {
        return format!("{}: parked, since {error}", describe_evidence(row, case));
    }
    format!(
        "{replayed}{}: {}",
        describe_evidence(row, case),
        describe_decision(row, case, verdict)
    )
}

pub(super) fn describe_evidence(row: &StaleRow, case: &Case) -> String {
    let provider = &row.provider;
    let key = row.notification.send_key(row.generation);
    let age = rounded(case.last_request_age);
    let attempt_end = if case.cause == Doubt::WorkerLost {
        "the worker's lease ended"
    } else {
        "the last attempt"
    };
    let settle = case
        .capability
        .look_up
        .times()
        .map_or_else(String::new, |(settle, _)| {
            format!(" (settle time {})", format_duration(settle))
        });
    match &case.evidence {
        Evidence::None => format!("in doubt, {}", describe_doubt(case.cause)),
        Evidence::Replay(Outcome::NotSent {
            cause: NotSent::Unavailable,
            ..
        }) => format!("{provider} is unavailable, so the request cannot be repeated now"),
        Evidence::Replay(outcome @ Outcome::NotSent { cause, .. }) if !cause.reached_provider() => {
            format!(
                "cannot repeat the request to {provider} now: {}",
                describe_outcome(outcome).1
            )
        }
        Evidence::Replay(outcome) => format!(
            "repeated the request to {provider} under the same key {key}: {}",
            describe_outcome(outcome).1
        ),
        Evidence::LookUp(LookupResult::Found(records)) => format!(
            "asked {provider} for {key}: {} ({})",
            if records.len() == 1 {
                "1 message".to_owned()
            } else {
                format!("{} messages, more than nuncio sent", records.len())
            },
            Vec::from_iter(records.iter().map(LogRecord::id)).join(", "),
        ),
        Evidence::LookUp(LookupResult::Refused(record)) => format!(
            "asked {provider} for {key}: {} ({})",
            StagedRecord::from((**record).clone()).describe_refusal(),
            record.id()
        ),
        Evidence::LookUp(LookupResult::Absent) if case.capability.look_up.is_by_recipient() => {
            format!(
                "asked {provider} for {key}: no accepted message that only this notification explains, {age} after {attempt_end}{settle}"
            )
        }
        Evidence::LookUp(LookupResult::Absent) => {
            let controls = describe_controls(case);
            let circumstances = format!("{age} after {attempt_end}{settle}{controls}");
            stored_text::empty_lookup(provider, key, &circumstances)
        }
        Evidence::LookUp(LookupResult::Failed { text, .. }) => {
            format!("asked {provider} for {key} without a usable response: {text}")
        }
        Evidence::Receipt(delivery) => {
            format!("a receipt had arrived ({delivery})")
        }
    }
}

/// Why an empty lookup does or does not count.
fn describe_controls(case: &Case) -> String {
    if let Some(header) = case.hidden_by {
        let remedy = header.remedy();
        return format!(", but its header {header} may hide it from lookups ({remedy})");
    }
    match case.controls {
        ControlResult::None if case.other_scope => {
            ", but the request was made with another account, stream, domain or lookup setting"
        }
        ControlResult::None | ControlResult::FoundEarlier | ControlResult::Found
            if case.trust_absence == AbsenceTrust::Never =>
        {
            ", which proves nothing with trust_absence = \"never\""
        }
        ControlResult::None if !case.needs_controls() => "",
        ControlResult::None | ControlResult::FoundEarlier if !case.is_absence_proof() => {
            ", but the log may be lagging, and no message was accepted later to test it with"
        }
        ControlResult::None => ", and there is no accepted message to test the log with",
        ControlResult::FoundEarlier => {
            ", while the log shows earlier messages, with no later one to test it for lag"
        }
        ControlResult::Found => ", while the log shows messages that were accepted later",
        ControlResult::Young(_) => {
            ", but the log does not show a newer accepted message yet either"
        }
        ControlResult::Incomplete => {
            ", but the log shows only some of the messages accepted around it"
        }
        ControlResult::Missing => ", but the log also lacks messages that the provider accepted",
    }
    .to_owned()
}

fn describe_decision(row: &StaleRow, case: &Case, verdict: &Verdict) -> String {
    let reason = case.next_resend().map(|next| next.reason);
    match verdict {
        Verdict::Replay => "the request can be repeated safely under the same key".into(),
        Verdict::LookUp => "the provider's log can be searched".into(),
        Verdict::Sent { .. } => "sent".into(),
        Verdict::Failed if matches!(case.evidence, Evidence::Replay(_)) => {
            "the provider never accepted it, failed".into()
        }
        Verdict::Failed => "proved not sent, and no attempts are left: failed".into(),
        Verdict::Expired => "proved not sent, and expired by now".into(),
        Verdict::Superseded if case.overtaken => format!("proved not sent, and superseded, since {OVERTAKEN}"),
        Verdict::Superseded => "proved not sent, and superseded by a newer notification in its stream".into(),
        Verdict::Suppressed if matches!(case.evidence, Evidence::Replay(_)) => {
            "the provider never accepted it, suppressed".into()
        }
        Verdict::Suppressed => {
            "proved not sent, and the suppression list or a setting of the channel blocks it".into()
        }
        Verdict::Cancelled => format!("proved not sent, and {CANCELLED}"),
        Verdict::Requeue { new_key: false } => "proved not sent, sent again".into(),
        Verdict::Requeue { new_key: true } => "proved not sent, sent again under a new key".into(),
        Verdict::SendAgain { .. } if reason == Some(ResendReason::Released) => format!(
            "not settled, and the provider's API responds again, so {} sends it again: a possible duplicate",
            case.policy
        ),
        Verdict::SendAgain { .. } if reason == Some(ResendReason::Recovered) => format!(
            "not settled, and a provider accepts messages again, so {} sends it again: a possible duplicate",
            case.policy
        ),
        Verdict::SendAgain { .. } if case.is_overdue() && case.cause == Doubt::WorkerLost && case.possible_duplicates == 0 => format!(
            "not settled {} after the worker's claim, which is past its deadline, so {} sends it again: a possible duplicate",
            rounded(case.doubt_age + case.lost_lease),
            case.policy
        ),
        Verdict::SendAgain { .. } if case.is_overdue() => format!(
            "not settled within its deadline of {}{}, so {} sends it again: a possible duplicate",
            rounded(case.deadline().unwrap_or_default()),
            describe_deadline(case, reason),
            case.policy
        ),
        Verdict::SendAgain { .. } => format!(
            "cannot be settled, so {} sends it again: a possible duplicate",
            case.policy
        ),
        Verdict::Wait { pause, .. } if case.overtaken => {
            format!("not sent again, since {OVERTAKEN}; next check in {}", rounded(*pause))
        }
        Verdict::Wait { pause, .. } if case.awaits_logs.is_some() && !case.is_overdue() || case.awaits_listing => format!(
            "the logs of the channel's providers are yet to be listed for the gap, next check in {}",
            rounded(*pause)
        ),
        Verdict::Wait { pause, .. } if case.paused && !case.lookup_failed() => format!(
            "nothing is sent while the channel is paused or its send window is closed, next check in {}",
            rounded(*pause)
        ),
        Verdict::Wait { pause, .. }
            if case.evidence == Evidence::LookUp(LookupResult::Absent) && case.is_absence_proof() =>
        {
            format!("a receipt may still arrive, next check in {}", rounded(*pause))
        }
        Verdict::Wait { pause, .. } if reason == Some(ResendReason::Held) => format!(
            "the next resend is held while the provider's API is down; next check in {}",
            rounded(*pause)
        ),
        Verdict::Wait { pause, .. } => format!("next check in {}", rounded(*pause)),
        Verdict::Park if case.cause == Doubt::Unclassified => {
            "no configured rule matches the response, and a resend would get the same one: parked \
             until a rule matches or an operator decides"
                .into()
        }
        Verdict::Park if !case.sends_left => {
            "cannot be settled, and no attempts are left: parked for an operator".into()
        }
        Verdict::Park
            if case.policy == Policy::AtLeastOnce
                && case.scheduled_resends() >= case.resends.max =>
        {
            format!(
                "cannot be settled, and it was sent again {} times (max_possible_duplicates = {}): parked for an \
                 operator",
                case.possible_duplicates, case.resends.max
            )
        }
        Verdict::Park if case.in_gap && row.notification.stream.is_some() => {
            "it, or a newer notification in its stream, may have been sent in the gap through any provider: parked".into()
        }
        Verdict::Park if case.in_gap => "it may have been sent in the gap through any provider: parked".into(),
        Verdict::Park => format!(
            "cannot be settled, so {} parks it for an operator",
            case.policy
        ),
        Verdict::Unconfirmed if matches!(case.evidence, Evidence::LookUp(LookupResult::Refused(_))) => {
            "not sent again, through any provider".into()
        }
        Verdict::Unconfirmed if case.cancelled => {
            format!("not sent again, since {CANCELLED}; the first request may have sent it")
        }
        Verdict::Unconfirmed if case.overtaken => {
            format!("not sent again, since {OVERTAKEN}; the first request may have sent it")
        }
        Verdict::Unconfirmed if case.superseded && !case.expired => {
            "not sent again, since its stream has a newer notification; the first request may have sent it"
                .into()
        }
        Verdict::Unconfirmed if case.suppressed && !case.expired => {
            "not sent again, since the suppression list or a setting of the channel blocks it; the first request may have sent it"
                .into()
        }
        Verdict::Unconfirmed => {
            "not sent again, since it has expired; the first request may have sent it".into()
        }
    }
}

/// Where the deadline comes from, unless that is the usual schedule.
fn describe_deadline(case: &Case, reason: Option<ResendReason>) -> &'static str {
    let without_expiry = Case {
        lifetime: None,
        ..case.clone()
    };
    if reason == Some(ResendReason::Quick) {
        " (resend.after_error)"
    } else if reason == Some(ResendReason::Held) {
        ", and the provider's API is still down"
    } else if without_expiry.deadline() == case.deadline() {
        ""
    } else {
        ", which follows from its expiry"
    }
}
