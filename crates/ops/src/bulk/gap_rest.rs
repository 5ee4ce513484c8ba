//! Sends the rest after a gap: one decision about everything that gaps hold, on all channels.
//!
//! [`HeldRows::compare`] reads the logs once. Several plans can follow from that comparison, as the operator vouches for a
//! log or does without one. Every resend counts as a possible duplicate.

use std::collections::{BTreeMap, BTreeSet, HashMap, HashSet};
use std::sync::Arc;
use std::time::Duration;

use chrono::{DateTime, Utc};
use serde::Serialize;
use uuid::Uuid;

use super::gap::Obstacle;
use super::{BulkAction, BulkPlan, BulkRequest, MAX_NOTIFICATIONS, PlannedChange, ProviderLogs};
use crate::OpsError;
use crate::decision::{Decision, Remedy};
use crate::restored::require_recorded;
use nuncio_config::ConfiguredNames;
use nuncio_domain::evidence::absent_resend::settle_time;
use nuncio_domain::phase::Phase;
use nuncio_domain::send::outcome::Doubt;
use nuncio_import::field::Field;
use nuncio_ledger::Ledger;
use nuncio_ledger::operator::decisions::Action;
use nuncio_ledger::query::filter::Filter;
use nuncio_ledger::query::row::Row;
use nuncio_output::format::{self, number};
use nuncio_output::rich_text::text;
use nuncio_output::{agree, plural};

/// The open rows that are searched for undecided ones. A decided row stays queued until it is due.
const MAX_SEARCHED: u32 = 1_000_000;

/// Rows per statement.
const PAGE_SIZE: usize = 5000;

const EXPIRED: &str = "They have expired, so they cannot be sent. Close any that are parked.";

const IN_STREAM: &str =
    "They wait for their turn in a `strict` stream. Try again when it has come.";

/// The rows that may have been sent in a gap, and whose resend nobody has decided.
pub struct HeldRows {
    rows: Vec<Row>,
    /// There are more than one decision can take.
    has_more: bool,
    /// The last moment at which a gap can have made a request.
    sends_end: Option<DateTime<Utc>>,
    /// The database's clock.
    pub now: DateTime<Utc>,
}

/// What the logs say about [`HeldRows`].
pub struct GapComparison {
    /// The rows that no log has. Every log lacks those without an obstacle.
    rows: Vec<(Row, Vec<Obstacle>)>,
    found: usize,
    settles_at: Option<DateTime<Utc>>,
    has_more: bool,
    now: DateTime<Utc>,
}

/// What an operator accepts in place of proof.
#[derive(Clone, Debug, Default)]
pub struct GapWaivers {
    /// The logs that were read are current.
    pub is_complete: bool,
    /// These providers' logs are not needed where they cannot be read.
    pub without_logs: Vec<String>,
}

pub struct GapRequest {
    comparison: Arc<GapComparison>,
    waivers: GapWaivers,
}

/// What the logs prove, and what they leave open.
#[derive(Debug, Default, Serialize)]
pub struct GapReport {
    /// The notifications that a log has.
    pub found: usize,
    /// Those that only a missing log holds back, or would without a waiver, by provider.
    pub unchecked: BTreeMap<String, usize>,
    /// The same for a log that may be behind.
    pub unproven: BTreeMap<String, usize>,
    /// When the logs will have settled, if they have not yet.
    pub settles_at: Option<DateTime<Utc>>,
    /// Further notifications need another decision.
    pub has_more: bool,
    #[serde(skip)]
    unchecked_ids: HashSet<Uuid>,
    #[serde(skip)]
    unproven_ids: HashSet<Uuid>,
}

impl HeldRows {
    /// At most [`MAX_NOTIFICATIONS`], with those that are due first.
    #[nuncio_runtime::boxed]
    pub async fn read(ledger: &Ledger) -> Result<Self, OpsError> {
        require_recorded(ledger).await?;
        let gaps = ledger.gaps().await?;
        let lossy = gaps.iter().filter(|it| !it.nothing_lost);
        let sends_end = lossy.map(|it| it.gap.sends_end).max();
        let mut held = Self {
            rows: Vec::new(),
            has_more: false,
            sends_end,
            now: ledger.now().await?,
        };
        if sends_end.is_none() {
            return Ok(held);
        }
        // A row that was in doubt before the gap keeps its cause.
        for (phases, cause) in [
            (vec![Phase::Sending, Phase::Parked], None),
            (vec![Phase::Queued], Some(Doubt::LedgerRestored)),
        ] {
            let filter = Filter {
                phases,
                cause,
                ..Filter::default()
            };
            let ids = ledger.row_ids(&filter, MAX_SEARCHED).await?;
            held.has_more |= ids.len() == MAX_SEARCHED as usize;
            for page in ids.chunks(PAGE_SIZE) {
                let in_gap = Vec::from_iter(ledger.in_gap(page).await?);
                let rows = ledger.rows_by_id(in_gap).await?;
                let undecided = rows.into_iter().filter(|row| is_undecided(row, sends_end));
                held.rows.extend(undecided);
                if held.rows.len() > MAX_NOTIFICATIONS as usize {
                    held.rows.truncate(MAX_NOTIFICATIONS as usize);
                    held.has_more = true;
                    return Ok(held);
                }
            }
        }
        Ok(held)
    }

    pub const fn len(&self) -> usize {
        self.rows.len()
    }

    pub const fn is_empty(&self) -> bool {
        self.rows.is_empty()
    }

    /// When the logs will have settled for all of them, if they have not yet.
    pub fn settles_at(&self, names: &ConfiguredNames) -> Option<DateTime<Utc>> {
        let times = self.rows.iter().filter_map(|row| settles_at(names, row));
        times.max()
    }

    /// Lists the logs for the rows for which they have settled, and marks what they have as sent.
    #[nuncio_runtime::boxed]
    pub async fn compare(
        self,
        ledger: &Ledger,
        names: &ConfiguredNames,
        logs: &ProviderLogs,
    ) -> Result<Arc<GapComparison>, OpsError> {
        let mut comparison = GapComparison {
            rows: Vec::new(),
            found: 0,
            settles_at: self.settles_at(names),
            has_more: self.has_more,
            now: self.now,
        };
        let mut ready = Vec::new();
        for row in self.rows {
            let why = if row.expired() {
                EXPIRED.to_owned()
            } else if let Some(at) = settles_at(names, &row).and(comparison.settles_at) {
                let at = format::ago(at, self.now);
                format!("Their providers' logs will have settled at {at}. Try again then.")
            } else if row.phase == Phase::Queued && row.due_at.is_none() {
                IN_STREAM.to_owned()
            } else {
                ready.push(row);
                continue;
            };
            comparison.rows.push((row, vec![Obstacle::Blocked(why)]));
        }
        let rows = Vec::from_iter(&ready);
        let mut obstacles = logs.compare_gap(ledger, None, &rows, false).await?;
        // Workers, and the listing for another channel, may have settled some meanwhile.
        for page in ready.chunks(PAGE_SIZE) {
            let requests = page.iter().map(|row| (row.id, row.last_request_at));
            let requests = HashMap::<_, _>::from_iter(requests);
            let ids = Vec::from_iter(page.iter().map(|row| row.id));
            for row in ledger.rows_by_id(ids).await? {
                let own = obstacles.remove(&row.id).unwrap_or_default();
                if row.phase == Phase::Sent && row.possible_duplicates == 0
                    || own.iter().any(|it| matches!(it, Obstacle::Sent(_)))
                {
                    comparison.found += 1;
                } else if is_undecided(&row, self.sends_end)
                    && requests.get(&row.id) == Some(&row.last_request_at)
                {
                    comparison.rows.push((row, own));
                }
            }
        }
        Ok(Arc::new(comparison))
    }
}

/// Whether a row of a gap still needs a decision. [`Ledger::count_held_by_gaps`] has the same rule.
fn is_undecided(row: &Row, sends_end: Option<DateTime<Utc>>) -> bool {
    let is_decided = if row.phase == Phase::Queued {
        // Workers hand only a row without a send to the resolver.
        row.sends > 0 || row.possible_duplicates > 0
    } else {
        // A resend from before the gap has decided nothing about it.
        row.possible_duplicates > 0 && row.last_request_at > sends_end
    };
    !row.phase.is_final() && row.doubt_since.is_some() && !is_decided
}

/// When the evidence of every provider of its channel is complete. `None` if it is by now, or no longer matters.
fn settles_at(names: &ConfiguredNames, row: &Row) -> Option<DateTime<Utc>> {
    let providers = names.providers_of(&row.channel).iter();
    let waits = providers
        .filter_map(|name| names.providers.get(name))
        .map(|it| match it.capability {
            Some(capability) if !it.is_listable => settle_time(&capability, Duration::ZERO),
            Some(_) | None => it.listing_settle,
        });
    let at = row.last_request_at? + waits.max()?;
    (at >= row.now && !row.expired()).then_some(at)
}

impl GapWaivers {
    /// Fails if it names a provider that is not configured.
    pub fn validate(&self, names: &ConfiguredNames) -> Result<(), OpsError> {
        let mut named = self.without_logs.iter();
        let Some(unknown) = named.find(|it| !names.providers.contains_key(*it)) else {
            return Ok(());
        };
        let known = Vec::from_iter(names.providers.keys().map(|it| format::name(it)));
        Err(OpsError::Options(text![
            Field::WithoutLog,
            format!(
                " names {}, which is not one of the providers: {}",
                format::name(unknown),
                known.join(", ")
            )
        ]))
    }

    /// The most decisive of a row's obstacles that the operator has not waived.
    fn remaining<'o>(&self, obstacles: &'o [Obstacle]) -> Option<&'o Obstacle> {
        let remaining = obstacles.iter().filter(|it| match it {
            Obstacle::Sent(_) | Obstacle::Blocked(_) => true,
            Obstacle::Unchecked { provider, .. } => !self.without_logs.contains(provider),
            Obstacle::Unproven(_) => !self.is_complete,
        });
        remaining.min()
    }
}

impl BulkAction {
    pub fn after_gap(comparison: Arc<GapComparison>, waivers: GapWaivers) -> Self {
        Self::AfterGap(Box::new(GapRequest {
            comparison,
            waivers,
        }))
    }
}

impl GapRequest {
    /// For the record of the decision.
    pub(super) fn describe(&self) -> String {
        let mut text = "held by a gap: send what every log lacks".to_owned();
        if self.waivers.is_complete {
            text += ", trusting the logs to be complete";
        }
        for provider in BTreeSet::from_iter(&self.waivers.without_logs) {
            text += &format!(", without the log of {}", format::name(provider));
        }
        text
    }
}

impl BulkPlan {
    pub(super) fn add_gap(
        &mut self,
        names: &ConfiguredNames,
        request: &BulkRequest,
        gap: &GapRequest,
    ) -> Result<(), OpsError> {
        let (comparison, waivers) = (&gap.comparison, &gap.waivers);
        waivers.validate(names)?;
        let mut report = GapReport {
            found: comparison.found,
            settles_at: comparison.settles_at,
            has_more: comparison.has_more,
            ..GapReport::default()
        };
        self.now = comparison.now;
        for (row, obstacles) in &comparison.rows {
            report.count(row.id, obstacles);
            match waivers.remaining(obstacles) {
                Some(obstacle) => {
                    let why = obstacle.decline(&[Remedy::ApplyExport, Remedy::WithoutLog]);
                    *self.refused.entry(why).or_default() += 1;
                }
                // It stays queued, and leaves when it is due.
                None if row.phase == Phase::Queued => self.changes.push(PlannedChange {
                    row: row.clone(),
                    action: Action::Resend,
                    proof: None,
                    provider_id: None,
                }),
                None => self.add(names, request, row.clone(), Decision::Resend),
            }
        }
        self.gap = Some(report);
        Ok(())
    }

    /// What the logs have shown, and the effect of the plan on recipients.
    pub(super) fn describe_gap(&self, report: &GapReport) -> String {
        let resends = self.changes.iter().filter(|it| it.action == Action::Resend);
        let resends = Vec::from_iter(resends.map(|it| &it.row));
        let among = |ids: &HashSet<Uuid>| resends.iter().filter(|it| ids.contains(&it.id)).count();
        let mut parts = Vec::new();
        if report.found > 0 {
            let found = plural(report.found, "notification");
            parts.push(format!("The logs show {found} as sent in the gap."));
        }
        if !resends.is_empty() {
            let mut channels = BTreeMap::<&str, usize>::new();
            for row in &resends {
                *channels.entry(&row.channel).or_default() += 1;
            }
            let channels = channels
                .iter()
                .map(|(name, count)| format!("{} on {}", number(*count), format::name(name)));
            parts.push(format!(
                "To send, each as a possible duplicate: {}. Repeat the gap's cancellations and opt-outs before you confirm.",
                Vec::from_iter(channels).join(", ")
            ));
        }
        if let count @ 1.. = among(&report.unchecked_ids) {
            parts.push(format!(
                "{} cannot be checked against a log, so any that went out in the gap will arrive twice.",
                number(count)
            ));
        }
        if let count @ 1.. = among(&report.unproven_ids) {
            parts.push(format!(
                "For {}, you are trusting a log without proof that it is current.",
                number(count)
            ));
        }
        if let count @ 1.. = self.count(Action::Cancel) {
            parts.push(format!(
                "{} {} closed instead, because of a cancellation or an opt-out.",
                number(count),
                agree(count, "is", "are")
            ));
        }
        if report.has_more {
            parts.push(
                "The gap holds more than one decision can take, so repeat this one.".to_owned(),
            );
        }
        parts.join(" ")
    }
}

impl GapReport {
    /// Counts the waivers that would let a row be sent.
    fn count(&mut self, id: Uuid, obstacles: &[Obstacle]) {
        if obstacles.iter().any(Obstacle::is_final) {
            return;
        }
        for obstacle in obstacles {
            let (provider, counts, ids) = match obstacle {
                Obstacle::Sent(_) | Obstacle::Blocked(_) => continue,
                Obstacle::Unchecked { provider, .. } => {
                    (provider, &mut self.unchecked, &mut self.unchecked_ids)
                }
                Obstacle::Unproven(provider) => {
                    (provider, &mut self.unproven, &mut self.unproven_ids)
                }
            };
            *counts.entry(provider.clone()).or_default() += 1;
            ids.insert(id);
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_row_is_sent_only_if_the_operator_has_waived_each_of_its_obstacles() {
        let unchecked = |provider: &str| Obstacle::Unchecked {
            provider: provider.to_owned(),
            why: String::new(),
        };
        let idle = || Obstacle::Unproven("spare".to_owned());
        let blocked = || Obstacle::Blocked("similar".to_owned());
        #[rustfmt::skip]
        let table = [
            (vec![], false, "", None),
            (vec![idle()], false, "spare", Some(idle())),
            (vec![idle()], true, "", None),
            (vec![unchecked("ses")], true, "", Some(unchecked("ses"))),
            (vec![unchecked("ses")], false, "ses", None),
            (vec![unchecked("ses"), unchecked("smtp")], true, "ses", Some(unchecked("smtp"))),
            (vec![unchecked("ses"), idle()], false, "ses", Some(idle())),
            (vec![unchecked("ses"), blocked()], false, "", Some(blocked())),
            (vec![unchecked("ses"), idle(), blocked()], true, "ses", Some(blocked())),
        ];
        for (obstacles, is_complete, without, expected) in table {
            let waivers = GapWaivers {
                is_complete,
                without_logs: vec![without.to_owned()],
            };
            let remaining = waivers.remaining(&obstacles);
            assert_eq!(remaining, expected.as_ref(), "{obstacles:?} {waivers:?}");
        }
    }
}
