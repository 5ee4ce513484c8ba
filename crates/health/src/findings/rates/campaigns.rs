//! When to pause a campaign that is going out.

use super::RATES;
use crate::findings::HealthFinding;
use crate::status::StatusSnapshot;
use crate::step::Step;
use nuncio_config::ConfiguredNames;
use nuncio_config::purpose::Purpose;
use nuncio_ledger::traffic::channel_stats::ChannelCounts;

impl StatusSnapshot {
    /// Makes a pause the command of a finding about failed deliveries, refusals or complaints, if most of those at its
    /// provider come from a campaign that has more to send. The campaign can be what makes other channels fail, as when
    /// it reaches a carrier's daily cap.
    pub(super) fn advise_pause(&self, names: &ConfiguredNames, finding: &mut HealthFinding) {
        let rate = RATES.into_iter().find(|it| it.code == finding.code);
        let Some(failures) = rate.and_then(|it| it.campaign_failures) else {
            return;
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
            finding.command = Step::Pause {
                channel: channel.clone(),
                reason: finding.code,
            };
        }
    }
}

pub(crate) fn is_marketing(names: &ConfiguredNames, channel: &str) -> bool {
    names
        .channels
        .get(channel)
        .is_some_and(|it| it.purpose == Some(Purpose::Marketing))
}

#[cfg(test)]
mod tests {
    use super::*;
    use nuncio_domain::health::FindingCode;
    use nuncio_domain::health::cohort::Cohort;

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
                ..HealthFinding::new(FindingCode::Undelivered, "", "", Step::Check)
                    .on_channel("codes", 20)
            };
            status.advise_pause(&names, &mut finding);
            let is_advised =
                finding.command.to_string() == "nuncio pause --channel news --reason undelivered";
            assert_eq!(is_advised, expected, "{undelivered:?} {country} {waiting}");
        }
    }
}
