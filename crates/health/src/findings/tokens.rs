//! The finding about an application whose API token is wrong.
//!
//! It warns once five requests over about two minutes have got 401, and have named a channel that has accepted nothing
//! since. A request must name its channel with `?channel=NAME` to count, because nuncio does not read the body without
//! a valid token.

use chrono::{DateTime, TimeDelta, Utc};

use crate::findings::definition::{Input, define};
use crate::findings::failing_channels::MIN_DURATION;
use crate::findings::urgency::Urgency;
use crate::findings::{HealthFinding, Subject};
use crate::status::StatusSnapshot;
use crate::step::Step;
use nuncio_config::ConfiguredNames;
use nuncio_domain::health::FindingCode;
use nuncio_ledger::traffic::intake_refusals::RejectedRequests;
use nuncio_output::format::number;
use nuncio_output::rich_text::{RichText, text};

/// Fewer requests may be somebody's experiment.
const MIN_REQUESTS: i64 = 5;

/// The finding ends 15 minutes after the end of the last minute that had a request.
const LASTS: TimeDelta = TimeDelta::minutes(16);

pub(super) const SUBJECT: Subject = Subject {
    definitions: &[
        define(
            FindingCode::TokenRejected,
            Urgency::Warning,
            "An application's token is rejected",
            "runbook.md#task-messages-are-refused-at-intake",
        )
        .reads(&[Input::Statistics])
        .alert("NuncioTokenRejected", 0)
        .remedy("Give the application that posts to {channel} a token that nuncio's configuration has, unless the requests come from a stranger."),
    ],
    evaluate,
};

fn evaluate(status: &StatusSnapshot, _: &ConfiguredNames) -> Vec<HealthFinding> {
    let Some(now) = status.health.now else {
        return Vec::new();
    };
    status
        .health
        .rejected_requests
        .iter()
        .filter_map(|it| finding(it, now))
        .collect()
}

fn finding(requests: &RejectedRequests, now: DateTime<Utc>) -> Option<HealthFinding> {
    if requests.count < MIN_REQUESTS
        || requests.last_minute - requests.first_minute < MIN_DURATION
        || now - requests.last_minute >= LASTS
    {
        return None;
    }
    let (channel, count) = (&requests.channel, requests.count.unsigned_abs());
    let headline = format!(
        "{} requests for {channel} had no valid token",
        number(count)
    );
    let details = text![
        "They got 401, and the channel has accepted nothing since they began at ",
        RichText::since(requests.first_minute, now),
        ". Their messages were not stored.",
    ];
    let (code, command) = (FindingCode::TokenRejected, Step::Workers);
    Some(HealthFinding {
        since: Some(requests.first_minute),
        ..HealthFinding::new(code, headline, details, command).on_channel(channel, count)
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn five_requests_over_two_minutes_are_reported_until_15_minutes_after_the_last() {
        let at = |minute| DateTime::UNIX_EPOCH + TimeDelta::minutes(minute);
        for (count, last, now, is_reported) in [
            (5, 2, 2, true),
            (4, 2, 2, false),
            (900, 1, 9, false),
            (5, 2, 17, true),
            (5, 2, 18, false),
        ] {
            let requests = RejectedRequests {
                count,
                last_minute: at(last),
                ..RejectedRequests::default()
            };
            let finding = finding(&requests, at(now));
            assert_eq!(finding.is_some(), is_reported, "{count} {last} {now}");
        }
    }
}
