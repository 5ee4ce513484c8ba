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

use super::findings::HealthFinding;
use super::{StatusSnapshot, intake_refusals};
use nuncio_config::ConfiguredNames;
use nuncio_domain::health::balance::has_too_many_refusals;
use nuncio_domain::health::urgency::is_intake_failing;
use nuncio_domain::health::{FindingCode, Level};
use nuncio_engine::intake::refusals::template_location;
use nuncio_ledger::quarantine::review::HeldMessages;
use nuncio_ledger::traffic::intake_failures::IntakeFailures;
use nuncio_output::format::{self, number};
use nuncio_output::rich_text::{RichText, text};

impl StatusSnapshot {
    /// A channel's critical finding replaces its warning with the same code.
    pub(super) fn intake_findings(&self, names: &ConfiguredNames) -> Vec<HealthFinding> {
        let mut all = Vec::from_iter(self.health.intake_failures.iter().filter_map(failing));
        let is_reported = |code, channel: Option<&String>| {
            all.iter()
                .any(|one| one.code == code && one.channel.as_ref() == channel)
        };
        let mut held = Vec::from_iter(&self.quarantined);
        held.retain(|one| !is_reported(FindingCode::Quarantined, names.reader_of(&one.queue)));
        let mut refusals = Vec::from_iter(&self.health.unacknowledged_refusals);
        refusals.retain(|one| !is_reported(FindingCode::IntakeRefused, Some(&one.channel)));
        all.extend(quarantined(&held, self.quarantined_on.as_deref()));
        all.extend(refusals.into_iter().filter_map(intake_refusals::finding));
        all
    }

    /// Whether the quarantine has only invalid recipients, and so few that the HTTP API would not report them.
    pub(super) fn is_quarantine_tolerated(&self, names: &ConfiguredNames) -> bool {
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
        let command = format!("nuncio quarantine list --channel {channel}");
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
            "nuncio workers".to_owned(),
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
    let text = [
        format!("{} {verb} on {channel}", number(count)),
        format!(
            "Within the last hour, {} different messages failed and {} were accepted.{run} The latest reason is {}{}. {advice}",
            number(recent),
            number(accepted),
            format::name(&failures.reason),
            location.map(|at| format!(", at {at}")).unwrap_or_default(),
        ),
        command,
    ];
    Some(HealthFinding {
        cause: Some(failures.reason.clone()),
        location: location.map(str::to_owned),
        since: Some(failures.since),
        total: count + accepted,
        ..HealthFinding::new(code, text)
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
    let filter = channel.map_or_else(String::new, |name| format!(" --channel {name}"));
    let command = format!("nuncio quarantine list{filter}");
    Some(HealthFinding {
        channel: channel.map(str::to_owned),
        cause: Some(most.reason.clone()),
        count,
        total: count,
        ..HealthFinding::with_times(FindingCode::Quarantined, headline, details, command)
    })
}
