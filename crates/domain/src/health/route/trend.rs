//! Detects a rise in the share of bad results, at any volume, with a cumulative sum (CUSUM) test.
//!
//! A bad result opens an [`Episode`], whose score each result raises or lowers. The episode becomes an incident at a
//! threshold, and ends at zero. Its results are added to the usual ones only if it never was an incident, so an
//! incident cannot make itself look normal.
//!
//! In effect, the share must rise by about 12 percentage points: from a usual 8 % to about 20 %. A complete outage is
//! reported after 3 messages on a new route, and after 6 on a busy one. If 30 % of the messages are affected, it takes
//! about 15 to 35. An incident ends after 20 to 40 good results.

use std::collections::{BTreeMap, VecDeque};
use std::time::Duration;

use chrono::{DateTime, TimeDelta, Utc};
use serde::{Deserialize, Serialize};

use super::MIN_HISTORY;
use super::sample::Observation;

/// The share of bad results that is expected of any route: some phones are always off.
const MIN_USUAL_SHARE: f64 = 0.05;

/// The rise to detect, which is about one carrier's share of a country. The score grows from about half of it.
const RISE: f64 = 0.25;

/// Added to the threshold, and again for the score's ceiling. One more makes false alarms three times rarer, and needs
/// half a bad result more.
const MARGIN: f64 = 1.5;

/// The usual results are halved beyond this many, so that they follow slow changes.
const MAX_HISTORY: u32 = 10_000;

/// The results that remain of a lasting change. Few, so that a recovery is learned soon.
const RELEARNED_HISTORY: u32 = 100;

/// An incident is a lasting change once it is older than the route's history before it, within these limits.
const LASTING: (TimeDelta, TimeDelta) = (TimeDelta::days(1), TimeDelta::days(7));

/// An incident is reported for this long after its last bad result, if too few good ones follow to end it.
const REPORTED_FOR: TimeDelta = TimeDelta::days(1);

/// An episode ignores repeated bad results for this many recipients: who gets no code asks again.
const REMEMBERED_RECIPIENTS: usize = 8;

/// A route's usual results, and the recent ones that may differ.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
#[serde(default)]
pub(super) struct Trend {
    pub usual: Tally,
    first_at: Option<DateTime<Utc>>,
    episode: Option<Episode>,
}

/// The results since a bad one that good ones have not yet outweighed. Its times are those of sending.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
#[serde(default)]
pub struct Episode {
    pub results: Tally,
    pub since: DateTime<Utc>,
    pub last_bad_at: DateTime<Utc>,
    /// The log-likelihood ratio of a rise against the usual share.
    score: f64,
    is_incident: bool,
    recipients: VecDeque<u16>,
}

impl Trend {
    /// Adds a result. Without a `usual_share` to judge it by, it counts as usual.
    pub(super) fn record(&mut self, result: &Tally, of: &Observation, usual_share: Option<f64>) {
        self.first_at.get_or_insert(of.accepted_at);
        self.usual.shrink_to(MAX_HISTORY);
        let Some(share) = usual_share.map(|share| share.max(MIN_USUAL_SHARE)) else {
            self.episode = None;
            return self.usual.add(result);
        };
        let episode = self.episode.get_or_insert_with(|| Episode {
            since: of.accepted_at,
            ..Episode::default()
        });
        let ratio = if result.bad == 0 {
            (1.0 - share - RISE) / (1.0 - share)
        } else if episode.recipients.contains(&of.recipient) {
            return;
        } else {
            episode.recipients.push_front(of.recipient);
            episode.recipients.truncate(REMEMBERED_RECIPIENTS);
            episode.last_bad_at = episode.last_bad_at.max(of.accepted_at);
            (share + RISE) / share
        };
        // A busy route has more chances of a false alarm, and gathers evidence faster.
        let threshold = f64::from(self.usual.total.max(MIN_HISTORY)).ln() + MARGIN;
        episode.results.add(result);
        episode.score = (episode.score + ratio.ln()).min(threshold + MARGIN);
        episode.is_incident |= episode.score >= threshold;
        if let Some(ended) = self.episode.take_if(|it| it.score <= 0.0)
            && !ended.is_incident
        {
            self.usual.add(&ended.results);
        }
    }

    /// Takes a long incident as the new normal, as when a carrier stops reporting deliveries for good.
    pub(super) fn accept_lasting_change(&mut self) {
        let is_lasting = |it: &mut Episode| {
            let history = it.since - self.first_at.unwrap_or_default();
            it.is_incident
                && it.results.bad >= MIN_HISTORY
                && it.last_bad_at - it.since > history.clamp(LASTING.0, LASTING.1)
        };
        if let Some(episode) = self.episode.take_if(is_lasting) {
            self.usual = episode.results;
            self.usual.shrink_to(RELEARNED_HISTORY);
        }
    }

    pub(super) fn incident(&self, now: DateTime<Utc>) -> Option<&Episode> {
        self.episode
            .as_ref()
            .filter(|it| it.is_incident && now - it.last_bad_at < REPORTED_FOR)
    }
}

/// Counts of results.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct Tally {
    pub total: u32,
    pub bad: u32,
    /// The prompt deliveries, by their latency in seconds, rounded up.
    latencies: BTreeMap<u64, u32>,
}

impl Tally {
    pub(super) fn one(is_bad: bool) -> Self {
        Self {
            total: 1,
            bad: is_bad.into(),
            ..Self::default()
        }
    }

    pub(super) fn timed(latency: Duration) -> Self {
        let seconds = latency.as_secs() + u64::from(latency.subsec_nanos() > 0);
        Self {
            latencies: [(seconds, 1)].into(),
            ..Self::one(false)
        }
    }

    /// A result that was counted as good is bad after all.
    pub(super) fn correction() -> Self {
        Self {
            bad: 1,
            ..Self::default()
        }
    }

    pub(super) fn add(&mut self, other: &Self) {
        self.bad = self.bad.saturating_add(other.bad);
        self.total = self.total.saturating_add(other.total).max(self.bad);
        for (seconds, count) in &other.latencies {
            *self.latencies.entry(*seconds).or_default() += count;
        }
    }

    /// With one bad result fewer, which in a short history would otherwise hide an incident.
    pub(super) fn bad_share(&self) -> f64 {
        f64::from(self.bad.saturating_sub(1)) / f64::from(self.total.max(1))
    }

    pub(super) const fn is_mostly_good(&self) -> bool {
        self.bad * 2 < self.total
    }

    pub(super) fn slower_than(&self, wait: Duration) -> u32 {
        let slower = self.latencies.range(wait.as_secs().saturating_add(1)..);
        self.bad + slower.map(|(_, count)| count).sum::<u32>()
    }

    fn shrink_to(&mut self, limit: u32) {
        while self.total > limit {
            for count in self
                .latencies
                .values_mut()
                .chain([&mut self.total, &mut self.bad])
            {
                *count /= 2;
            }
        }
    }
}
