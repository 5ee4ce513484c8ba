//! Campaigns that are going out: their progress, and when to pause them.
//!
//! Counting stops at 50,000 due or 10,000 scheduled messages. The time left is estimated from the segments of the next
//! 100, and uses the send window's own time zone.

use serde::Serialize;

use super::findings::HealthFinding;
use super::{OVERDUE_AFTER, StatusSnapshot};
use nuncio_config::ConfiguredNames;
use nuncio_config::purpose::Purpose;
use nuncio_domain::health::FindingCode;
use nuncio_domain::health::backlog::Progress;
use nuncio_domain::health::paced::{Completion, PacedBacklog};
use nuncio_domain::health::rates::Cohort;
use nuncio_ledger::traffic::channel_stats::{ChannelCounts, MAX_COUNTED};
use nuncio_output::format::{self, number};

/// The start of the command that [`StatusSnapshot::advise_pause`] gives a finding.
pub(crate) const PAUSE_COMMAND: &str = "nuncio pause";

/// The messages that wait on a channel with a rate of its own.
#[derive(Serialize)]
pub struct PacedChannel {
    channel: String,
    /// Those that are due, and while the send window is closed, also those that are scheduled.
    waiting: u64,
    waiting_is_partial: bool,
    /// `None` unless the channel keeps pace, and they all fit the send window and the budget.
    seconds_left: Option<i64>,
    pub text: String,
}

impl StatusSnapshot {
    /// The backlog of a channel that sends as fast as its own rate allows.
    pub(super) fn at_own_rate(
        &self,
        names: &ConfiguredNames,
        channel: &str,
    ) -> Option<&PacedBacklog> {
        let now = self.health.now?;
        let backlog = self.health.paced.iter().find(|it| it.channel == channel)?;
        let per_minute = match self.progress(names, channel, now) {
            Some(Progress::Stopped { .. }) => return None,
            Some(Progress::Sending(per_minute)) => Some(per_minute),
            None => None,
        };
        let has_sends = self
            .health
            .cohorts
            .iter()
            .any(|it| it.channel == channel && it.sent > 0 && now - it.start < OVERDUE_AFTER);
        backlog.keeps_pace(per_minute, has_sends).then_some(backlog)
    }

    /// `None` if the channel has no rate of its own, or nothing waits.
    pub fn paced_channel(&self, names: &ConfiguredNames, channel: &str) -> Option<PacedChannel> {
        let backlog = self.health.paced.iter().find(|it| it.channel == channel)?;
        let counts = self.channels.iter().find(|it| it.channel == channel)?;
        let window = names.channels.get(channel)?.limits.send_window.as_ref();
        let opening = window.and_then(|it| it.next_opening(counts.now, None));
        let open_for = window
            .and_then(|it| it.next_closing(counts.now))
            .map(|at| at - counts.now);
        let budget = self.health.budgets.iter().find(|it| it.0 == channel);
        let budget_left = budget.map(|(_, quota, usage)| i64::from(quota.limit) - usage.used);
        let completion = self
            .at_own_rate(names, channel)
            .filter(|_| self.processes.iter().any(|it| it.is_running_worker()))
            .map(|it| it.completion(open_for, budget_left));
        let (mut waiting, mut is_partial, mut seconds_left) =
            (backlog.waiting, backlog.is_partial, None);
        let outlook = match (opening, completion) {
            (Some(at), _) => {
                waiting += counts.later.unsigned_abs();
                is_partial |= counts.later > MAX_COUNTED;
                format!(" Its send window opens in {}.", format::span(at - counts.now))
            }
            (None, Some(Completion::After(time))) => {
                seconds_left = (!is_partial).then_some(time.num_seconds());
                let bound = if is_partial { "at least" } else { "about" };
                format!(" At its rate, that takes {bound} {}.", format::span(time))
            }
            (None, Some(Completion::WindowCloses)) => " Its send window closes before all are sent, and the rest wait until it opens again.".into(),
            (None, Some(Completion::BudgetRunsOut)) => " That is more than its budget has left, so the rest wait until the budget resets.".into(),
            (None, None) => String::new(),
        };
        let more = if is_partial { "+" } else { "" };
        (waiting > 0).then(|| PacedChannel {
            channel: channel.to_owned(),
            waiting,
            waiting_is_partial: is_partial,
            seconds_left,
            text: format!("{}{more} waiting on {channel}.{outlook}", number(waiting)),
        })
    }

    /// Makes a pause the command of a finding about failed deliveries, refusals or complaints, if most of those at its
    /// provider come from a campaign that has more to send. The campaign can be what makes other channels fail, as when
    /// it reaches a carrier's daily cap.
    pub(super) fn advise_pause(&self, names: &ConfiguredNames, finding: &mut HealthFinding) {
        #[expect(clippy::wildcard_enum_match_arm, reason = "cohorts count only these")]
        let failures: fn(&Cohort) -> u64 = match finding.code {
            FindingCode::Bounces => |it| it.bounced,
            FindingCode::Complaints => |it| it.complained,
            FindingCode::Undelivered => |it| it.undelivered,
            FindingCode::Refusals => |it| it.refused,
            _ => return,
        };
        let caused_by = |counts: &&ChannelCounts| -> u64 {
            let own = self.health.cohorts.iter().filter(|it| {
                it.channel == counts.channel
                    && Some(&it.provider) == finding.provider.as_ref()
                    && Some(it.start) >= finding.since
                    && (finding.country.is_none() || it.country == finding.country)
                    && (finding.domain.is_none() || it.domain == finding.domain)
            });
            own.map(failures).sum()
        };
        let most = self.channels.iter().max_by_key(caused_by);
        let Some(counts) = most.filter(|it| caused_by(it) > 0) else {
            return;
        };
        let channel = &counts.channel;
        let has_more = counts.waiting + counts.later > 0 || self.queues.waiting(channel) > Some(0);
        let is_paused = self
            .outages
            .stop_of(names, channel)
            .is_some_and(|it| it.pause.is_some());
        if is_marketing(names, channel) && has_more && !is_paused {
            finding.command = format!(
                "{PAUSE_COMMAND} --channel {channel} --reason {}",
                finding.code
            );
        }
    }
}

pub(super) fn is_marketing(names: &ConfiguredNames, channel: &str) -> bool {
    names
        .channels
        .get(channel)
        .is_some_and(|it| it.purpose == Some(Purpose::Marketing))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_campaign_with_most_failures_and_more_to_send_is_to_be_paused() {
        let mut names = ConfiguredNames::of_sms(&[("codes", &["a"], ""), ("news", &["a"], "")]);
        names.channels.get_mut("news").unwrap().purpose = Some(Purpose::Marketing);
        // The undelivered texts of the two channels, the campaign's country, and its waiting texts.
        for (undelivered, country, waiting, expected) in [
            ([20, 300], "US", 600, true),
            ([20, 300], "US", 0, false),
            ([20, 300], "FR", 600, false),
            ([20, 3], "US", 600, false),
            ([0, 0], "US", 600, false),
        ] {
            let mut status = StatusSnapshot::default();
            for (index, (channel, to)) in [("codes", "US"), ("news", country)].iter().enumerate() {
                status.channels.push(ChannelCounts {
                    channel: (*channel).into(),
                    waiting,
                    ..ChannelCounts::default()
                });
                status.health.cohorts.push(Cohort {
                    channel: (*channel).into(),
                    provider: "a".into(),
                    country: Some((*to).into()),
                    undelivered: undelivered[index],
                    ..Cohort::default()
                });
            }
            let mut finding = HealthFinding {
                provider: Some("a".into()),
                country: Some("US".into()),
                ..HealthFinding::new(FindingCode::Undelivered, Default::default())
                    .on_channel("codes", 20)
            };
            status.advise_pause(&names, &mut finding);
            let is_advised = finding.command == "nuncio pause --channel news --reason undelivered";
            assert_eq!(is_advised, expected, "{undelivered:?} {country} {waiting}");
        }
    }
}
