//! The finding `ledger_gap`, for the whole ledger. The [lifecycle](crate::lifecycle) says when it is reported.
//!
//! A count of 10,000 or more may be too low.

use chrono::{DateTime, Utc};

use super::definition;
use crate::findings::definition::define;
use crate::findings::urgency::Urgency;
use crate::findings::{HealthFinding, Subject};
use crate::status::StatusSnapshot;
use crate::status::gaps::GapStatus;
use crate::step::Step;
use nuncio_config::ConfiguredNames;
use nuncio_domain::health::FindingCode;
use nuncio_domain::health::gap::GapPeriod;
use nuncio_ledger::traffic::channel_stats::MAX_COUNTED;
use nuncio_output::format::{self, number};
use nuncio_output::rich_text::{RichText, text};

/// The finding's cause while a gap awaits an acknowledgement. After that, only its messages keep the finding open.
pub(crate) const UNACKNOWLEDGED: &str = "unacknowledged";

/// What a gap may have cost. It follows a sentence with the gap's times.
pub const POSSIBLE_LOSSES: &str = "Messages, cancellations and opt-outs from that time may be lost, so a new campaign can \
    reach someone who has opted out.";

const HOW_TO_DECIDE: &str = "Workers mark as sent what a provider's log has. An at-least-once channel sends the rest as \
    possible duplicates, and an at-most-once channel waits for you. Once you have repeated the gap's cancellations and \
    opt-outs, send the rest";

pub(super) const SUBJECT: Subject = Subject {
    definitions: &[
        define(
            FindingCode::LedgerGap,
            Urgency::Warning,
            "The ledger has a gap",
            "runbook.md#task-the-ledger-was-restored",
        )
        .acknowledgeable()
        .alert("NuncioHeldByGap", 5)
        .remedy("Repeat the gap's opt-outs and cancellations, publish its messages again, send the rest, and then acknowledge it."),
    ],
    evaluate,
};

fn evaluate(status: &StatusSnapshot, _: &ConfiguredNames) -> Vec<HealthFinding> {
    Vec::from_iter(
        status
            .health
            .now
            .and_then(|now| gap_finding(&status.health.gaps, now)),
    )
}

/// The next step if the finding is about acknowledged gaps.
pub(crate) fn remedy(finding: &HealthFinding) -> Option<String> {
    (finding.code == FindingCode::LedgerGap && !finding.is_acknowledgeable())
        .then(|| "Send the rest of the messages that the gap holds.".to_owned())
}

fn gap_finding(gaps: &GapStatus, now: DateTime<Utc>) -> Option<HealthFinding> {
    let latest = gaps.unacknowledged.last();
    let count: usize = gaps.held.values().sum();
    let headline = match (count, latest) {
        (0, None) => return None,
        (0, Some(_)) => definition(FindingCode::LedgerGap).title.to_owned(),
        (_, _) => format!("{} held by a gap in the ledger", format_count(count)),
    };
    let details = text![
        describe_periods(gaps, now),
        describe_held(gaps),
        describe_unlisted(gaps),
        " If no write was lost at all, ",
        RichText::by_interface(
            "use `nuncio restored --nothing-lost`.",
            "the runbook shows how to release everything instead."
        ),
    ];
    let command = if count > 0 {
        Step::SendRest
    } else {
        Step::PreviewGap
    };
    Some(HealthFinding {
        cause: latest.map(|_| UNACKNOWLEDGED.to_owned()),
        count: count as u64,
        total: count as u64,
        since: latest.map(|it| it.since),
        ..HealthFinding::new(FindingCode::LedgerGap, headline, details, command)
    })
}

fn describe_periods(gaps: &GapStatus, now: DateTime<Utc>) -> RichText {
    let cause = "The database was restored, moved or failed over";
    if gaps.unacknowledged.is_empty() {
        return format!("{cause}. This finding ends once the gap's messages are decided.").into();
    }
    let mut sentence = RichText::from(format!("{cause}, which left a gap"));
    for (index, period) in gaps.unacknowledged.iter().enumerate() {
        sentence = sentence
            .then(if index == 0 { " from " } else { ", and from " })
            .then(RichText::time(period.since, now))
            .then(" to ")
            .then(RichText::time(period.until, now));
    }
    sentence.then(format!(". {POSSIBLE_LOSSES}"))
}

fn describe_unlisted(gaps: &GapStatus) -> String {
    let sentences = gaps.unlisted.iter().map(|provider| {
        format!(
            " Listing the log of {} has failed, so what it sent in the gap is unknown: let its credentials read the log.",
            format::name(provider)
        )
    });
    Vec::from_iter(sentences).concat()
}

fn describe_held(gaps: &GapStatus) -> RichText {
    if gaps.held.is_empty() {
        return RichText::default();
    }
    let counts = gaps
        .held
        .iter()
        .map(|(channel, count)| format!("{} on {channel}", format_count(*count)));
    let counts = Vec::from_iter(counts).join(", ");
    text![
        format!(" Held because they may have been sent: {counts}. {HOW_TO_DECIDE}"),
        RichText::by_interface(format!(" with `{}`", Step::SendRest), ""),
        ". If no producer uses `reschedule` in the gap or the hour after it, first release the scheduled messages",
        RichText::by_interface(
            " with `nuncio restored --nothing-rescheduled`.",
            ", as the runbook describes."
        ),
    ]
}

/// A gap's times and its possible losses, for a post.
pub(crate) fn describe(gap: GapPeriod) -> String {
    let [since, until] = [gap.since, gap.until].map(|at| at.format("%F %T").to_string());
    format!("The gap lasted from {since} to {until} UTC. {POSSIBLE_LOSSES}")
}

fn format_count(count: usize) -> String {
    if count as i64 >= MAX_COUNTED {
        format!("{} or more", number(count))
    } else {
        number(count)
    }
}

#[cfg(test)]
mod tests {
    use chrono::TimeDelta;

    use super::*;

    const NOW: DateTime<Utc> = DateTime::UNIX_EPOCH;

    /// Each unacknowledged gap begins in one of these `minutes`, and lasts five seconds.
    fn finding(minutes: &[i64], held: &[(&str, usize)]) -> Option<HealthFinding> {
        let periods = minutes.iter().map(|minute| GapPeriod {
            since: NOW + TimeDelta::minutes(*minute),
            until: NOW + TimeDelta::seconds(minute * 60 + 5),
        });
        let held = held.iter().map(|&(name, count)| (name.to_owned(), count));
        let status = GapStatus {
            unacknowledged: periods.collect(),
            held: held.collect(),
            ..GapStatus::default()
        };
        gap_finding(&status, NOW)
    }

    #[test]
    fn a_gap_is_a_finding_until_it_is_acknowledged_and_holds_nothing() {
        for (minutes, held, expected) in [
            (vec![1], vec![], Some((0, true))),
            (vec![1], vec![("mail", 3), ("sms", 2)], Some((5, true))),
            (vec![], vec![("sms", 2)], Some((2, false))),
            (vec![], vec![], None),
        ] {
            let found = finding(&minutes, &held).map(|it| (it.count, it.is_acknowledgeable()));
            assert_eq!(found, expected, "{minutes:?} {held:?}");
        }
    }

    #[test]
    fn the_finding_gives_the_times_the_possible_losses_and_the_counts_by_channel() {
        let found = finding(&[1, 9], &[("mail", 3), ("sms", 2)]).unwrap();
        assert_eq!(found.headline, "5 held by a gap in the ledger");
        let details = found.details.to_string();
        for part in [
            "from 00:01:00 to 00:01:05, and from 00:09:00 to 00:09:05.",
            POSSIBLE_LOSSES,
            "3 on mail, 2 on sms.",
        ] {
            assert!(details.contains(part), "{part:?}: {details}");
        }
    }

    #[test]
    fn only_the_command_line_names_the_flags_that_release_a_gap() {
        let details = finding(&[1], &[("sms", 2)]).unwrap().details;
        for flag in ["--send-rest", "--nothing-rescheduled", "--nothing-lost"] {
            assert!(details.to_string().contains(flag), "{flag}: {details}");
        }
        let in_console = details.for_console();
        assert!(!in_console.contains("--"), "{in_console}");
    }
}
