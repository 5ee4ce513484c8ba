//! Findings about notifications that ended without being sent.
//!
//! The finding `dropped` appears when a channel's dropped messages of the last day reach both a share and a minimum:
//!
//! - `regions`, under either policy: 10 % and 5.
//! - A blocked range, or `per_recipient` where that counts as lost: any message.
//! - `per_recipient` on a channel for codes, which has `latest_only`, or `expires_after` and `resend.within`: 1 % of an
//!   average hour's messages, and 3 people within an hour. A channel that sends 12,000 login codes a day averages 500
//!   an hour, so it gets the warning when 5 people reach their limit within an hour.
//!
//! For `unsent`, a provider's refusals count as invalid recipients, except those with the cause *route*, such as an
//! unverified sender.

use chrono::{DateTime, Utc};

use crate::findings::definition::{Input, define};
use crate::findings::finding::percent;
use crate::findings::urgency::Urgency;
use crate::findings::{HealthFinding, Subject};
use crate::status::StatusSnapshot;
use crate::status::health::HealthData;
use crate::step::{Condition, PhaseFilter, Step};
use nuncio_config::ConfiguredNames;
use nuncio_domain::health::FindingCode::{Dropped, Unsent};
use nuncio_domain::health::balance::{ChannelOutcomes, FinalClass, FinalGroup};
use nuncio_domain::phase::Phase;
use nuncio_domain::policy::Policy;
use nuncio_domain::send::failure::ATTEMPTS_EXHAUSTED;
use nuncio_domain::send::outcome::NotSent;
use nuncio_output::format::{self, number};

/// The causes that a finding names.
const MAX_CAUSES: usize = 3;

/// A healthy day has a few losses.
pub(super) const LOSSES: Tolerance = Tolerance {
    count: 3,
    percent: 1,
};

/// Every list has invalid recipients, whether the provider, the intake or `regions` detects them.
pub(super) const INVALID_RECIPIENTS: Tolerance = Tolerance {
    count: 5,
    percent: 10,
};

/// On an at-least-once channel, this many losses within an hour are reported at any share.
const MANY_LOST: u64 = 10;

/// A healthy day stays below this count, or below this share of the channel's messages.
pub(super) struct Tolerance {
    count: u64,
    percent: u64,
}

impl Tolerance {
    pub(super) const fn is_reached(&self, count: u64, total: u64) -> bool {
        count >= self.count && count * 100 >= total * self.percent
    }
}

pub(super) const SUBJECT: Subject = Subject {
    definitions: &[
        define(
            Dropped,
            Urgency::Warning,
            "A limit or block dropped messages",
            "runbook.md#task-a-limit-drops-messages",
        )
        .reads(&[Input::Statistics])
        .acknowledgeable()
        .alert("NuncioDropped", 0)
        .remedy("Relax the limit or block on {channel} if the messages were wanted, and then resend them."),
        define(
            Unsent,
            Urgency::Warning,
            "Messages ended unsent",
            "runbook.md#task-messages-are-retried-or-end-unsent",
        )
        .reads(&[Input::Statistics])
        .acknowledgeable()
        .alert("NuncioUnsent", 15)
        .remedy("Fix what lost the messages on {channel}, then resend the failed ones, and publish the expired ones under new keys."),
    ],
    evaluate,
};

fn evaluate(status: &StatusSnapshot, _: &ConfiguredNames) -> Vec<HealthFinding> {
    status
        .health
        .outcomes
        .iter()
        .flat_map(|it| findings(&status.health, it))
        .collect()
}

pub(crate) fn findings(health: &HealthData, day: &ChannelOutcomes) -> Vec<HealthFinding> {
    let counted_by = |code| {
        let mut newer = health.newer_outcomes.iter();
        match newer.find(|(of, one, _)| *of == code && one.channel == day.channel) {
            Some((_, outcomes, since)) => (outcomes, *since, "since the last acknowledgement"),
            None => (day, health.day_start, "within the last day"),
        }
    };
    let (outcomes, since, period) = counted_by(Dropped);
    let groups = outcomes
        .groups
        .iter()
        .filter(|group| is_dropped(outcomes, group));
    let dropped = groups.map(|group| dropped(outcomes, group, since, period));
    let (outcomes, since, period) = counted_by(Unsent);
    dropped.chain(unsent(outcomes, since, period)).collect()
}

fn dropped(
    outcomes: &ChannelOutcomes,
    group: &FinalGroup,
    since: DateTime<Utc>,
    period: &str,
) -> HealthFinding {
    let (channel, cause, count) = (&outcomes.channel, &group.cause, number(group.count));
    let (headline, details) = if cause == NotSent::RangeBlocked.as_str() {
        (
            format!("{count} dropped by a block on {channel}"),
            format!(
                "Their numbers were in a blocked range {period}. If a block is too wide or no longer needed, find it with `nuncio block list`."
            ),
        )
    } else {
        let details = if cause == NotSent::OutsideRegions.as_str() {
            format!(
                "`regions` or the channel's `purpose` excluded their numbers {period}: too many to be stray foreign numbers."
            )
        } else if outcomes.locked_out > 1 {
            format!(
                "`per_recipient` suppressed them {period}. {} people reached it within an hour, and may be locked out. Check whether codes arrive late.",
                number(outcomes.locked_out)
            )
        } else {
            format!(
                "`per_recipient` suppressed them {period}, although the channel is at-least-once."
            )
        };
        (format!("{count} dropped by a limit on {channel}"), details)
    };
    let command = Step::List(vec![
        Condition::Channel(channel.clone()),
        Condition::Phase(PhaseFilter::Suppressed),
        Condition::Error(cause.clone()),
        Condition::EndedSince(since),
    ]);
    let finding = HealthFinding::new(Dropped, headline, details, command);
    HealthFinding {
        cause: Some(cause.clone()),
        since: Some(since),
        ..finding.on_channel(channel, group.count)
    }
}

fn unsent(outcomes: &ChannelOutcomes, since: DateTime<Utc>, period: &str) -> Option<HealthFinding> {
    let (channel, losses) = (&outcomes.channel, outcomes.losses());
    let main = losses.first().filter(|_| has_too_many_losses(outcomes))?;
    let (count, total) = (outcomes.count(FinalClass::Lost), outcomes.intended());
    let (named, others) = losses.split_at(losses.len().min(MAX_CAUSES));
    let mut causes: Vec<_> = named.iter().copied().map(describe).collect();
    if let others @ 1.. = others.iter().map(|group| group.count).sum::<u64>() {
        causes.push(format!("{} had other causes", number(others)));
    }
    let headline = format!("{} lost on {channel}", number(count));
    let details = format!(
        "That is {} of {} messages {period}: {}.",
        percent(count, total),
        number(total),
        causes.join(", ")
    );
    let command = Step::List(vec![
        Condition::Channel(channel.clone()),
        Condition::Phase(PhaseFilter::Lost),
        Condition::EndedSince(since),
    ]);
    Some(HealthFinding {
        cause: Some(main.cause.clone()),
        since: Some(since),
        total,
        ..HealthFinding::new(Unsent, headline, details, command).on_channel(channel, count)
    })
}

/// "12 expired", "3 refused with 21211".
pub(crate) fn describe(group: &FinalGroup) -> String {
    let (count, cause) = (number(group.count), format::name(&group.cause));
    match (group.phase, group.cause.as_str()) {
        (Phase::Failed, ATTEMPTS_EXHAUSTED) => format!("{count} ran out of attempts"),
        (_, "refused" | "failed") => format!("{count} refused"),
        _ if group.is_refusal() => format!("{count} refused with {cause}"),
        (Phase::Suppressed, _) => format!("{count} suppressed as {cause}"),
        (Phase::Unconfirmed, _) => format!("{count} ended in doubt"),
        (phase, _) => format!("{count} {phase}"),
    }
}

/// Whether the finding `dropped` reports this group.
pub(crate) fn is_dropped(outcomes: &ChannelOutcomes, group: &FinalGroup) -> bool {
    if group.is_suppressed_by(NotSent::OutsideRegions) {
        let stopped = if outcomes.has_lossy_limits {
            0
        } else {
            group.count
        };
        return INVALID_RECIPIENTS.is_reached(group.count, outcomes.intended() + stopped);
    }
    let is_over_limit = group.is_suppressed_by(NotSent::OverRecipientLimit);
    // One person may be an abuser. Several at once suggest that codes do not arrive.
    let is_lockout = LOSSES.is_reached(outcomes.locked_out, outcomes.intended() / 24);
    group.is_suppressed_by(NotSent::RangeBlocked)
        || (is_over_limit && (outcomes.has_lossy_limits || is_lockout))
}

/// Whether [`ChannelOutcomes::locked_out`] can be high enough to matter.
pub(crate) fn may_have_lockout(outcomes: &ChannelOutcomes) -> bool {
    outcomes
        .groups
        .iter()
        .any(|it| it.is_suppressed_by(NotSent::OverRecipientLimit) && it.count >= LOSSES.count)
}

/// Whether the finding `unsent` applies.
pub(crate) fn has_too_many_losses(outcomes: &ChannelOutcomes) -> bool {
    exceeds_daily_share(outcomes) || (depends_on_peak(outcomes) && outcomes.peak_hour >= MANY_LOST)
}

/// Whether only the timing of the losses can decide [`has_too_many_losses`].
pub(crate) fn depends_on_peak(outcomes: &ChannelOutcomes) -> bool {
    outcomes.policy == Policy::AtLeastOnce
        && unreported(outcomes, false) >= MANY_LOST
        && !exceeds_daily_share(outcomes)
}

/// Whether [`ChannelOutcomes::route_refusals`] can decide [`has_too_many_losses`].
pub(crate) fn depends_on_causes(outcomes: &ChannelOutcomes) -> bool {
    let losses = unreported(outcomes, false) + unreported(outcomes, true);
    LOSSES.is_reached(losses, outcomes.intended()) && !exceeds_daily_share(outcomes)
}

fn exceeds_daily_share(outcomes: &ChannelOutcomes) -> bool {
    let refusals = unreported(outcomes, true);
    // The statistics may lack the latest refusals.
    let losses = unreported(outcomes, false) + outcomes.route_refusals.min(refusals);
    LOSSES.is_reached(losses, outcomes.intended())
        || INVALID_RECIPIENTS.is_reached(refusals, outcomes.intended())
}

/// The refusals, or else the other losses, that `dropped` does not judge.
fn unreported(outcomes: &ChannelOutcomes, refusals: bool) -> u64 {
    outcomes
        .of_class(FinalClass::Lost)
        .filter(|one| !one.is_suppressed_by(NotSent::OutsideRegions) && !is_dropped(outcomes, one))
        .filter(|one| one.is_refusal() == refusals)
        .map(|group| group.count)
        .sum()
}
