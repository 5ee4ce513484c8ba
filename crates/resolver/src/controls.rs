//! Looks up [controls](nuncio_domain::evidence::controls) around the lookup of a row, and shares the results among the rows of a
//! queue.
//!
//! The rows pass in rounds. A round's opening controls are looked up once. Rows that are absent then wait for the end
//! of the round, so that one lookup of each closing control follows all of theirs.

use std::collections::HashMap;
use std::sync::Arc;
use std::time::{Duration, Instant};

use chrono::{DateTime, Utc};
use tokio_util::sync::CancellationToken;
use uuid::Uuid;

use super::SCAN_SHARE;
use super::lookup::{Interrupted, LogSession, Priority};
use nuncio_config::Channel;
use nuncio_domain::evidence::controls::{Control, ControlGroups, ControlResult};
use nuncio_domain::evidence::resolve::Case;
use nuncio_domain::send::outcome::LookupResult;
use nuncio_ledger::doubt::backlog::ResolverStep;
use nuncio_ledger::doubt::log_controls::{ControlCandidates, ControlQuery};
use nuncio_ledger::transition::takeover::StaleRow;
use nuncio_provider::LookupQuery;
use nuncio_provider::log::{failed, hiding_header, reads_content};
use nuncio_runtime::lock::Mutex;

/// Lookups of rows per round. A round takes up to nine lookups of controls, which is 7 %.
const ROUND_SIZE: usize = 128;

/// How often a missing control is looked up again while no row needs it, unless the settle time is shorter.
const RECHECK_INTERVAL: Duration = Duration::from_mins(5);

/// The state that the rows of one queue share.
#[derive(Default)]
pub(super) struct SharedControls {
    round: Mutex<Round>,
    /// Each row that waits for the end of the round holds a clone, which a cancelled lookup drops.
    waiting: Arc<()>,
    /// Locked during a query or lookup, so that each is made once.
    cache: tokio::sync::Mutex<Cache>,
}

struct Round {
    started: Instant,
    lookups: usize,
    ended: CancellationToken,
}

impl Default for Round {
    fn default() -> Self {
        Self {
            started: Instant::now(),
            lookups: 0,
            ended: CancellationToken::new(),
        }
    }
}

#[derive(Default)]
struct Cache {
    /// With the moment from which a new round queries them again.
    candidates: Option<(ControlCandidates, Instant)>,
    readings: HashMap<Uuid, Reading>,
    /// What this round has written to the ledger: whether a control is missing.
    reported: Option<(bool, Instant)>,
}

/// One lookup of a control.
struct Reading {
    started: Instant,
    ended: Instant,
    result: Checked,
}

/// What a control or a group of them says, or else the lookup that failed.
type Checked = Result<ControlResult, LookupResult>;

impl SharedControls {
    pub(super) fn waiting(&self) -> usize {
        Arc::strong_count(&self.waiting) - 1
    }

    /// Starts the next round if this one is full, or if `is_idle` says that no more rows will join it soon.
    pub(super) fn advance(&self, is_idle: bool) {
        let mut round = self.round.lock();
        if round.lookups >= ROUND_SIZE || (is_idle && round.lookups > 0) {
            std::mem::take(&mut *round).ended.cancel();
        }
    }

    /// Lets no row wait any more.
    pub(super) fn close(&self) {
        self.round.lock().ended.cancel();
    }

    /// Counts a row's lookup. Returns the signal for the end of its round.
    fn count_lookup(&self) -> CancellationToken {
        let mut round = self.round.lock();
        round.lookups += 1;
        round.ended.clone()
    }

    fn round_started(&self) -> Instant {
        self.round.lock().started
    }
}

impl LogSession<'_> {
    /// Looks a row up between its controls. If it is absent, adds to `case` what they say.
    pub(super) async fn look_up_with_controls(
        &self,
        row: &StaleRow,
        channel: &Channel,
        case: &mut Case,
    ) -> Result<LookupResult, Interrupted> {
        let shared = &self.lease.controls;
        let groups = self.select_controls(row).await?;
        let mut checked = Ok(ControlResult::None);
        for group in &groups.opening {
            let since = shared.round_started();
            checked = self
                .check(checked, group, since, row.last_request_at)
                .await?;
        }
        let result = self.read_row(row, channel).await?;
        let (looked_up, round_ended) = (Instant::now(), shared.count_lookup());
        if result != LookupResult::Absent {
            return Ok(result);
        }
        // Only the lookup queue has enough lookups to share.
        if checked.as_ref().is_ok_and(|it| it.is_found())
            && self.lease.step == Some(ResolverStep::Lookup)
        {
            let _waiting = shared.waiting.clone();
            let ended = round_ended.cancelled();
            let ended = self.lease.stop.run_until_cancelled(ended).await;
            ended.ok_or(Interrupted::NoPermit)?;
        }
        if checked.as_ref().is_ok_and(|it| !it.is_lacking()) {
            // The log may have caught up only after the row's lookup, so none of these counts as later.
            let never = DateTime::<Utc>::MAX_UTC;
            checked = self
                .check(checked, &groups.closing, looked_up, never)
                .await?;
        }
        case.controls = match checked {
            Ok(controls) => controls,
            Err(failure) => return Ok(failure),
        };
        if case.controls.is_found() {
            self.report(&mut *shared.cache.lock().await, None).await?;
        }
        Ok(result)
    }

    /// Looks up the control that is reported as missing, and ends the report if it is found.
    pub(super) async fn recheck_missing_control(&self, is_forced: bool) -> Result<(), Interrupted> {
        let (ledger, provider) = (&self.resolver.ledger, &self.log.provider.name);
        let (settle, _) = self.log.times();
        let interval = match is_forced {
            true => Duration::ZERO,
            false => RECHECK_INTERVAL.min(settle),
        };
        if let Some(id) = ledger.claim_missing_control(provider, interval).await?
            && self.read_control(id).await? == Ok(ControlResult::Found)
        {
            ledger.clear_missing_control(provider).await?;
        }
        Ok(())
    }

    async fn select_controls(&self, row: &StaleRow) -> Result<ControlGroups, Interrupted> {
        let shared = &self.lease.controls;
        let mut cache = shared.cache.lock().await;
        let round_started = shared.round_started();
        let known = cache.candidates.take().filter(|(known, expires)| {
            let period = &known.period;
            let covers = period.start <= row.first_request_at && row.last_request_at <= period.end;
            covers && round_started <= *expires
        });
        let known = match known {
            Some(known) => known,
            None => {
                cache.readings.retain(|_, one| one.ended >= round_started);
                self.find_candidates(row).await?
            }
        };
        let (known, _) = cache.candidates.insert(known);
        let (settle, _) = self.log.times();
        let groups = ControlGroups::select(
            &known.controls,
            &known.period,
            row.last_request_at,
            known.now - settle,
        );
        Ok(groups)
    }

    async fn find_candidates(
        &self,
        row: &StaleRow,
    ) -> Result<(ControlCandidates, Instant), Interrupted> {
        let (provider, started) = (&self.log.provider, Instant::now());
        let channels = self.resolver.channels.values();
        let scopes = channels.map(|one| (&*one.name, one.log_scope(provider)));
        let (settle, retention) = self.log.times();
        let query = ControlQuery {
            provider: &provider.name,
            scopes: &scopes.collect::<Vec<_>>(),
            settle,
            retention,
            including: row.notification.id,
            is_hidden: &|content| hiding_header(provider, content).is_some(),
        };
        let candidates = self.resolver.ledger.control_candidates(&query).await?;
        Ok((candidates, started + started.elapsed() * SCAN_SHARE))
    }

    /// Adds a group to the result `so_far`, unless that has failed already. Each control must have been found by a
    /// lookup that began after `since`. Those requested from `later_from` on show that the log has caught up.
    async fn check(
        &self,
        so_far: Checked,
        group: &[Control],
        since: Instant,
        later_from: DateTime<Utc>,
    ) -> Result<Checked, Interrupted> {
        let so_far = match so_far {
            Ok(ControlResult::Missing) | Err(_) => return Ok(so_far),
            Ok(so_far) => so_far,
        };
        let (shared, asked) = (&self.lease.controls, Instant::now());
        let mut cache = shared.cache.lock().await;
        let is_current = |reading: &Reading| match reading.result {
            Ok(ControlResult::Found) => reading.started >= since,
            Ok(_) => reading.ended >= shared.round_started().min(asked),
            Err(_) => reading.ended >= asked,
        };
        let (mut results, mut missing, mut failure) = (Vec::new(), None, None);
        for &Control {
            id, requested_at, ..
        } in group
        {
            let reading = match cache.readings.remove(&id).filter(is_current) {
                Some(reading) => reading,
                None => Reading {
                    started: Instant::now(),
                    result: self.read_control(id).await?,
                    ended: Instant::now(),
                },
            };
            match cache.readings.entry(id).or_insert(reading).result.clone() {
                Ok(ControlResult::Found) if requested_at < later_from => {
                    results.push(ControlResult::FoundEarlier);
                }
                Ok(result) => {
                    missing = missing.or((result == ControlResult::Missing).then_some(id));
                    results.push(result);
                }
                Err(failed) => failure = Some(failed),
            }
        }
        let result = ControlResult::of_group(&results);
        if result == ControlResult::Missing {
            self.report(&mut cache, missing).await?;
        } else if let Some(failure) = failure {
            let responds = results.iter().any(|one| one.is_found());
            return Ok(responds.then_some(ControlResult::Incomplete).ok_or(failure));
        }
        Ok(Ok(so_far.max(result)))
    }

    /// Yields [`ControlResult::None`] for a notification that is no longer a control.
    async fn read_control(&self, id: Uuid) -> Result<Checked, Interrupted> {
        let started = Instant::now();
        let control = self.resolver.ledger.control(id).await?;
        let channels = &self.resolver.channels;
        let control = control.and_then(|one| Some((channels.get(&one.notification.channel)?, one)));
        let Some((channel, control)) = control else {
            return Ok(Ok(ControlResult::None));
        };
        let query = LookupQuery {
            message: channel.message(&control.notification, control.generation),
            from: control.requested.start,
            until: control.requested.end,
        };
        let (settle, retention) = self.log.times();
        let content = &control.notification.content;
        let is_erased = !content.has_body();
        Ok(match self.read(&query, Priority::Control).await? {
            // A message may fail after its acceptance. Any other failed record belongs to an earlier request.
            Ok(records)
                if records
                    .iter()
                    .any(|it| !it.rejected || it.provider_id == control.provider_id) =>
            {
                self.log.health().open_window(self.resolver.batch as usize);
                Ok(ControlResult::Found)
            }
            Ok(_) if control.key_age + started.elapsed() >= retention => Ok(ControlResult::None),
            Ok(_) if is_erased && reads_content(&self.log.provider) => Err(failed(
                "the lookup needs content that keep_content has erased from the controls",
            )),
            Ok(_) => Ok(ControlResult::not_found(control.age, settle)),
            Err(failure) => Err(failure.into()),
        })
    }

    /// Raises or ends the provider's finding, once per round.
    async fn report(&self, cache: &mut Cache, missing: Option<Uuid>) -> Result<(), Interrupted> {
        let (ledger, provider) = (&self.resolver.ledger, &*self.log.provider.name);
        let report = Some((missing.is_some(), self.lease.controls.round_started()));
        if self.lease.dry_run || cache.reported == report {
            return Ok(());
        }
        match missing {
            Some(id) => {
                tracing::error!(provider, %id, "the provider's log does not show a message that it accepted");
                ledger.record_missing_control(provider, id).await?;
            }
            None => ledger.clear_missing_control(provider).await?,
        }
        cache.reported = report;
        Ok(())
    }
}
