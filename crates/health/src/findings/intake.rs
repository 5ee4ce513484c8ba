//! Findings about messages that did not become notifications.
//!
//! Failures at a channel's intake are critical in either of two cases:
//!
//! - At least five different messages failed within the last hour, and they outnumber the accepted messages.
//! - The last five messages all failed, within the last day.
//!
//! Quarantined and refused messages count together, and the latest failure determines whether the finding's code is
//! `quarantined` or `intake_refused`. Invalid recipients, conflicting message keys, and messages that were moved with
//! `nuncio quarantine take` do not count. If a client retries a refused message, it counts only once. The rule reads
//! the statistics, and is delayed if they are behind. It stops being critical once a message was accepted after the
//! last failure, and the statistics cover the minute after that failure.
//!
//! If all quarantined messages have an invalid recipient, a chat gets a post only once they are at least 5, and 10 % of
//! a channel's messages of the last day.
//!
//! The warning `intake_refused` appears when a channel's refusals of the last day reach both a share of its messages
//! and a minimum: 10 % and 5 for invalid recipients, and 1 % and 3 for any other reason. One entry that a rule dropped
//! from a list is enough. A refusal counts only if it is permanent, and the caller was allowed to use the channel.

use super::urgency::MIN_FAILURES;
use crate::findings::definition::define;
use crate::findings::losses::{INVALID_RECIPIENTS, LOSSES};
use crate::findings::urgency::Urgency;
use crate::findings::{HealthFinding, Subject};
use crate::status::StatusSnapshot;
use crate::step::Step;
use nuncio_config::ConfiguredNames;
use nuncio_domain::health::{FindingCode, Level};
use nuncio_engine::intake::refusals::template_location;
use nuncio_ledger::quarantine::review::HeldMessages;
use nuncio_ledger::traffic::intake_failures::IntakeFailures;
use nuncio_ledger::traffic::intake_refusals::{
    ABANDONED_RECIPIENTS, ChannelRefusals, DROPPED_RECIPIENTS,
};
use nuncio_output::format::{self, number};
use nuncio_output::rich_text::{RichText, text};

pub(super) const SUBJECT: Subject = Subject {
    definitions: &[
        define(
            FindingCode::Quarantined,
            Urgency::ByRule,
            "Messages are quarantined",
            "runbook.md#task-messages-in-quarantine",
        )
        .acknowledgeable()
        .critical_alert("NuncioMostQuarantined", 2)
        .remedy("Correct the cause that the quarantine names, in your application, a template or nuncio's configuration, and then release the messages or publish them again."),
        define(
            FindingCode::IntakeRefused,
            Urgency::ByRule,
            "Messages were refused at intake",
            "runbook.md#task-messages-are-refused-at-intake",
        )
        .acknowledgeable()
        .alert("NuncioIntakeRefused", 0)
        .remedy("Fix what nuncio's log reports as `refused at intake` or `dropped recipients`, and send again only to those who were left out."),
    ],
    evaluate,
};

fn evaluate(status: &StatusSnapshot, names: &ConfiguredNames) -> Vec<HealthFinding> {
    // A channel's critical finding replaces its warning with the same code.
    let mut all = Vec::from_iter(status.health.intake_failures.iter().filter_map(failing));
    let is_reported = |code, channel: Option<&String>| {
        all.iter()
            .any(|one| one.code == code && one.channel.as_ref() == channel)
    };
    let mut held = Vec::from_iter(&status.quarantined);
    held.retain(|one| !is_reported(FindingCode::Quarantined, names.reader_of(&one.queue)));
    let mut refusals = Vec::from_iter(&status.health.unacknowledged_refusals);
    refusals.retain(|one| !is_reported(FindingCode::IntakeRefused, Some(&one.channel)));
    all.extend(quarantined(&held, status.quarantined_on.as_deref()));
    all.extend(refusals.into_iter().filter_map(refused));
    all
}

impl StatusSnapshot {
    /// Whether the quarantine has only invalid recipients, and so few that the HTTP API would not report them.
    pub(crate) fn is_quarantine_tolerated(&self, names: &ConfiguredNames) -> bool {
        self.quarantined.iter().all(|held| {
            let channel = names.reader_of(&held.queue);
            let outcomes = self
                .health
                .outcomes
                .iter()
                .filter(|it| Some(&it.channel) == channel);
            let accepted = outcomes.flat_map(|it| &it.groups).map(|it| it.count).sum();
            let recent = [(
                "bad_recipient".to_owned(),
                held.recent_invalid.unsigned_abs(),
            )];
            held.invalid == held.count && !has_too_many_refusals(&recent, accepted)
        })
    }
}

/// Most of a channel's messages fail, as after a broken template.
fn failing(failures: &IntakeFailures) -> Option<HealthFinding> {
    let [recent, accepted, in_a_row] =
        [failures.recent, failures.accepted, failures.in_a_row].map(i64::unsigned_abs);
    if failures.is_repaired || !is_intake_failing(recent, accepted, in_a_row) {
        return None;
    }
    let (channel, count) = (&failures.channel, recent.max(in_a_row));
    let (code, verb, advice, command) = if failures.is_quarantined {
        let command = Step::ListQuarantine {
            channel: Some(channel.clone()),
        };
        (
            FindingCode::Quarantined,
            "quarantined",
            "Fix the template or the producer, and release them.",
            command,
        )
    } else {
        let advice = "They were not stored. Search the log for \"refused at intake\", fix the template or the producer, and send them again.";
        (
            FindingCode::IntakeRefused,
            "refused at intake",
            advice,
            Step::Workers,
        )
    };
    let location = failures.detail.as_deref().and_then(template_location);
    let run = if in_a_row > 1 {
        format!(
            " None was accepted since the last {} failed.",
            number(in_a_row)
        )
    } else {
        String::new()
    };
    let headline = format!("{} {verb} on {channel}", number(count));
    let details = format!(
        "Within the last hour, {} different messages failed and {} were accepted.{run} The latest reason is {}{}. {advice}",
        number(recent),
        number(accepted),
        format::name(&failures.reason),
        location.map(|at| format!(", at {at}")).unwrap_or_default(),
    );
    Some(HealthFinding {
        cause: Some(failures.reason.clone()),
        location: location.map(str::to_owned),
        since: Some(failures.since),
        total: count + accepted,
        ..HealthFinding::new(code, headline, details, command)
            .rated(Level::Critical)
            .on_channel(channel, count)
    })
}

fn quarantined(held: &[&HeldMessages], channel: Option<&str>) -> Option<HealthFinding> {
    let (most, last_at) = (held.first()?, held.iter().map(|one| one.last_at).max()?);
    let count: u64 = held.iter().map(|one| one.count.unsigned_abs()).sum();
    let headline = match count {
        1 => "1 message quarantined".to_owned(),
        many => format!("{} messages quarantined", number(many)),
    };
    let details = text![
        format!(
            "The main reason is {}. The latest arrived at ",
            format::name(&most.reason)
        ),
        RichText::since(last_at, most.now),
        if held.iter().any(|one| one.reason == "key_conflict") {
            ". The original of a key conflict may have been sent: read its detail before you publish it again."
        } else {
            ". They stay unsent until you release or drop them."
        },
    ];
    let command = Step::ListQuarantine {
        channel: channel.map(str::to_owned),
    };
    Some(HealthFinding {
        channel: channel.map(str::to_owned),
        cause: Some(most.reason.clone()),
        count,
        total: count,
        ..HealthFinding::new(FindingCode::Quarantined, headline, details, command)
    })
}

/// Whether a channel's intake is broken. It takes the different messages that failed within the last hour, the
/// notifications accepted in that time, and the messages that have failed since the last was accepted.
const fn is_intake_failing(failed: u64, accepted: u64, in_a_row: u64) -> bool {
    failed >= MIN_FAILURES && failed > accepted || in_a_row >= MIN_FAILURES
}

/// Messages were refused over HTTP or SMTP, or recipients were dropped from a list.
fn refused(refusals: &ChannelRefusals) -> Option<HealthFinding> {
    let (channel, count) = (&refusals.channel, refusals.refused());
    let total = count + refusals.accepted;
    // Their message was accepted, so nothing else tells the producer of a queue.
    let has_dropped = refusals
        .reasons
        .iter()
        .any(|(reason, _)| reason == DROPPED_RECIPIENTS);
    if !has_dropped && !has_too_many_refusals(&refusals.reasons, refusals.accepted) {
        return None;
    }
    let reasons = refusals.reasons.iter();
    let reasons = Vec::from_iter(reasons.map(|(reason, n)| format!("{} {reason}", number(*n))));
    let caveat = if refusals
        .reasons
        .iter()
        .any(|(reason, _)| reason == ABANDONED_RECIPIENTS)
    {
        " Abandoned recipients exceeded the limit of one SMTP transaction; the client may have retried them on another connection."
    } else {
        ""
    };
    let (how, log_line) = match (has_dropped, reasons.len()) {
        (false, _) => ("refused over HTTP or SMTP", "\"refused at intake\""),
        (true, 1) => ("dropped from a list as invalid", "\"dropped recipients\""),
        (true, _) => (
            "refused or dropped from a list,",
            "\"refused at intake\" and \"dropped recipients\"",
        ),
    };
    let headline = format!("{} refused at intake on {channel}", number(count));
    let details = format!(
        "Of {} recent messages, these were {how} and not stored: {}.{caveat} Search the log of the intake processes for {log_line}.",
        number(total),
        reasons.join(", ")
    );
    let finding = HealthFinding::new(FindingCode::IntakeRefused, headline, details, Step::Workers);
    Some(HealthFinding {
        cause: refusals.reasons.first().map(|(reason, _)| reason.clone()),
        since: Some(refusals.since),
        total,
        ..finding.on_channel(channel, count)
    })
}

/// Whether the finding `intake_refused` applies to these counts by reason.
pub(super) fn has_too_many_refusals(reasons: &[(String, u64)], accepted: u64) -> bool {
    let refused: u64 = reasons.iter().map(|(_, count)| count).sum();
    let invalid = reasons.iter().find(|(reason, _)| reason == "bad_recipient");
    let (invalid, total) = (invalid.map_or(0, |(_, count)| *count), accepted + refused);
    INVALID_RECIPIENTS.is_reached(invalid, total) || LOSSES.is_reached(refused - invalid, total)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn invalid_recipients_are_reported_from_five_and_ten_percent() {
        for (invalid, accepted, is_reported) in [(4, 0, false), (5, 43, true), (5, 44, false)] {
            let reasons = [("bad_recipient".into(), invalid), ("bad_key".into(), 2)];
            assert_eq!(has_too_many_refusals(&reasons, accepted), is_reported);
        }
    }

    #[test]
    fn refusals_are_reported_from_three_and_one_percent() {
        for (too_large, accepted, is_reported) in [
            (1, 0, false),
            (2, 0, true),
            (2, 297, true),
            (2, 298, false),
            (9_999, 990_000, true),
            (9_998, 990_000, false),
        ] {
            let refusals = ChannelRefusals {
                channel: "mail".to_owned(),
                reasons: vec![("too_large".into(), too_large), ("bad_key".into(), 1)],
                accepted,
                since: chrono::DateTime::UNIX_EPOCH,
            };
            assert_eq!(refused(&refusals).is_some(), is_reported, "{refusals:?}");
        }
    }

    #[test]
    fn an_intake_fails_from_five_messages_that_outnumber_or_follow_the_accepted_ones() {
        for (failed, accepted, in_a_row, expected) in [
            (4, 0, 4, false),
            (5, 4, 0, true),
            (5, 5, 4, false),
            (5, 9000, 5, true),
            (0, 0, 5, true),
            (200, 200, 0, false),
        ] {
            assert_eq!(
                is_intake_failing(failed, accepted, in_a_row),
                expected,
                "{failed} {accepted} {in_a_row}"
            );
        }
    }
}
