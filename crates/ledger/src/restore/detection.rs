//! Restore detection.
//!
//! Every process writes a heartbeat about once a second and compares it with its last one. If [the
//! comparison](nuncio_domain::evidence::gap::detect) shows that the ledger went back in time, one process records the gap.
//! Nothing is claimed before that, because every claim statement checks the ledger identity that its process knows.
//!
//! The rows that may have been sent in the gap are then [marked as in doubt](super::gaps), which can take minutes. A new
//! key does not depend on them, so there are two views of the ledger:
//!
//! | view | waits until the gap is | used for |
//! |---|---|---|
//! | `identified` | recorded | heartbeats, inserts, and claims of rows that were inserted since |
//! | `verified` | marked | everything else |

use std::sync::Arc;
use std::time::{Duration, Instant};

use chrono::{DateTime, Utc};

use super::heartbeat::{Witness, detect_gap};
use crate::claim::NewClaim;
use crate::pool::PoolShare;
use crate::{Ledger, LedgerError, seconds};
use nuncio_domain::evidence::gap::{Gap, Heartbeat};
use nuncio_runtime::lock::Mutex;

/// How long the disk counts as full after a write failed for lack of space. Heartbeats overwrite a row, so their
/// success proves nothing. Longer than the pause between claim retries.
const FULL_FOR: Duration = Duration::from_secs(10);

/// A process's verified view of the ledger: its identity and gaps.
#[derive(Debug)]
pub(crate) struct VerifiedLedger {
    pub heartbeat: Heartbeat,
    pub gaps: Vec<Gap>,
    /// Every row that may have been sent in them is in doubt.
    pub is_marked: bool,
    /// Until when a redelivery or a `reschedule` may follow a message that was lost in a gap.
    pub redelivery_until: Option<Instant>,
    /// When the last of the gaps was noticed.
    pub noticed_at: Option<DateTime<Utc>>,
    /// Until when new messages, and the rows of a gap that are parked or scheduled, are compared with the providers' logs.
    pub recent_until: Option<Instant>,
    /// The gaps, the migrations and the suppression key's fingerprints as one string, to detect changes. A restore of
    /// data alone brings the fingerprints later than the heartbeat.
    pub digest: Option<String>,
}

/// Detection state shared by all handles of a process.
#[derive(Debug, Default)]
pub(crate) struct RestoreDetector {
    seen: Mutex<DetectorState>,
    /// Serializes verification.
    turn: tokio::sync::Mutex<()>,
    /// Held by the task that marks a gap's rows.
    marking: tokio::sync::Mutex<()>,
    /// `database.synchronous_replication`.
    synchronous: bool,
}

#[derive(Debug, Default)]
struct DetectorState {
    known: Option<Arc<VerifiedLedger>>,
    /// What was known before a connection was lost.
    previous: Option<Arc<VerifiedLedger>>,
    /// This process's last heartbeat, even if the ledger has since been replaced.
    last: Option<Heartbeat>,
    /// When a write last failed because the disk was full.
    full_at: Option<Instant>,
    /// The session marker of the last heartbeat, and when its statement began.
    marker: Option<(String, Instant)>,
}

/// The result of writing a heartbeat.
struct Beat {
    /// `None` if the ledger was replaced.
    at: Option<DateTime<Utc>>,
    digest: Option<String>,
    marker: Option<String>,
    now: DateTime<Utc>,
}

impl RestoreDetector {
    pub fn new(synchronous: bool) -> Self {
        Self {
            synchronous,
            ..Self::default()
        }
    }

    /// Forces the ledger to be verified again before the next claim.
    pub fn forget(&self) {
        self.seen.lock().known = None;
    }

    /// Records what a failed statement reveals about the server.
    pub fn record_error(&self, error: &LedgerError) {
        let mut seen = self.seen.lock();
        // disk_full
        if error.sqlstate().as_deref() == Some("53100") {
            seen.full_at = Some(Instant::now());
        }
        if error.may_be_another_ledger() && seen.known.is_some() {
            seen.previous = seen.known.take();
        }
    }

    fn witness(&self, shutdown_at: Option<Instant>) -> Witness {
        let seen = self.seen.lock();
        let marker = seen.marker.clone();
        Witness {
            last: seen.last.clone(),
            shut_down: marker.and_then(|(name, at)| (shutdown_at > Some(at)).then_some(name)),
            synchronous: self.synchronous,
        }
    }

    fn is_full(&self) -> bool {
        let full_at = self.seen.lock().full_at;
        full_at.is_some_and(|at| at.elapsed() < FULL_FOR)
    }

    fn remember(&self, known: VerifiedLedger) -> Arc<VerifiedLedger> {
        let mut seen = self.seen.lock();
        seen.last = Some(known.heartbeat.clone());
        (seen.marker, seen.previous) = (None, None);
        seen.known.insert(Arc::new(known)).clone()
    }
}

impl Ledger {
    /// Writes a heartbeat and verifies that the ledger is unchanged, admits this program, is writable and not full, and
    /// has a readable suppression list. Call it about once a second. While it fails, nothing can be claimed. It records a
    /// gap, but leaves its rows to [`Ledger::finish_marks`].
    pub async fn beat(&self) -> Result<(), LedgerError> {
        // Set first, because a heartbeat may wait behind every claim that is being retried.
        (self.outages.state().failing_since).get_or_insert_with(Instant::now);
        let result = self.heartbeat_or_verify().await;
        if result.as_ref().is_err_and(LedgerError::is_schema_missing) {
            // Whatever excludes this program may also have changed the heartbeat's tables.
            self.check_admitted().await?;
        }
        result?;
        self.outages.state().failing_since = None;
        match self.detector.is_full() {
            true => Err(LedgerError::DiskFull),
            false => Ok(()),
        }
    }

    async fn heartbeat_or_verify(&self) -> Result<(), LedgerError> {
        let known = self.detector.seen.lock().known.clone();
        if let Some(known) = known {
            let began = Instant::now();
            let Beat {
                at, digest, marker, ..
            } = self.write_heartbeat(&known.heartbeat, true).await?;
            if let Some(at) = at
                && digest == known.digest
            {
                let heartbeat = Heartbeat {
                    at,
                    ..known.heartbeat.clone()
                };
                let mut seen = self.detector.seen.lock();
                seen.last = Some(heartbeat);
                seen.marker = marker.map(|name| (name, began));
                return Ok(());
            }
            self.detector.forget();
        }
        self.verify().await?;
        Ok(())
    }

    /// Returns once every gap is recorded, and its rows are marked. Usually needs no statement.
    pub async fn finish_marks(&self) -> Result<(), LedgerError> {
        self.verified().await.map(drop)
    }

    /// Whether this handle knows of a gap whose rows are not all marked yet.
    #[must_use]
    pub fn is_marking(&self) -> bool {
        self.cached_verification().is_some_and(|it| !it.is_marked)
    }

    /// A handle pinned to the ledger's current identity and gaps, whose rows [may not be marked yet](Ledger::is_marking).
    /// Its claims fail if the ledger is replaced.
    pub async fn pin(&self) -> Result<Self, LedgerError> {
        let known = self.identified().await?;
        Ok(Self {
            pinned: Some(known),
            ..self.clone()
        })
    }

    /// Like [`Ledger::pin`], but waits for the marks.
    pub async fn pin_marked(&self) -> Result<Self, LedgerError> {
        let known = self.verified().await?;
        Ok(Self {
            pinned: Some(known),
            ..self.clone()
        })
    }

    /// Whether a message without a row may have been sent in a gap. Needs a [pinned](Ledger::pin) handle.
    #[must_use]
    pub fn may_have_lost(&self, claim: &NewClaim) -> bool {
        let Some(known) = self.pinned.as_ref().filter(|known| !known.gaps.is_empty()) else {
            return false;
        };
        let is_recent = known
            .redelivery_until
            .is_some_and(|until| Instant::now() < until);
        let (mut gaps, arrivals) = (known.gaps.iter(), self.arrivals.as_ref());
        gaps.any(|gap| claim.may_be_lost_in(gap, is_recent))
            || arrivals.is_some_and(|it| it.listed.contains_key(&claim.notification.id))
    }

    /// Whether the ledger has a gap that may have lost writes. Unless `of_any_age`, one that was noticed within a day.
    /// Usually needs no statement.
    pub async fn has_gap(&self, of_any_age: bool) -> Result<bool, LedgerError> {
        let known = self.verified().await?;
        let is_recent = known.recent_until.is_some_and(|it| Instant::now() < it);
        Ok(!known.gaps.is_empty() && (of_any_age || is_recent))
    }

    /// The verified view of the ledger, if there is one.
    pub(crate) fn cached_verification(&self) -> Option<Arc<VerifiedLedger>> {
        self.pinned
            .clone()
            .or_else(|| self.detector.seen.lock().known.clone())
    }

    /// The view of the ledger once its gaps are marked. Whoever asks first marks them.
    pub(crate) async fn verified(&self) -> Result<Arc<VerifiedLedger>, LedgerError> {
        if let Some(known) = self.cached_verification().filter(|it| it.is_marked) {
            return Ok(known);
        }
        let ledger = Self {
            pinned: None,
            ..self.with_share(PoolShare::Whole)
        };
        let _alone = self.detector.marking.lock().await;
        loop {
            let known = ledger.identified().await?;
            if known.is_marked {
                return Ok(known);
            }
            ledger.mark_gaps().await?;
            self.detector.forget();
        }
    }

    /// The view of the ledger once its gaps are recorded.
    pub(crate) async fn identified(&self) -> Result<Arc<VerifiedLedger>, LedgerError> {
        match self.cached_verification() {
            Some(known) => Ok(known),
            // Claims wait for the result, whoever asks first.
            None => self.with_share(PoolShare::Whole).verify().await,
        }
    }

    /// Unless it `advances`, the heartbeat keeps its time, by which another process may still detect a gap.
    async fn write_heartbeat(
        &self,
        known: &Heartbeat,
        advances: bool,
    ) -> Result<Beat, LedgerError> {
        let last = self.detector.seen.lock().last.clone();
        let at = last.map_or(known.at, |last| last.at);
        let query = sqlx::query_as!(
            Beat,
            r#"with beat as (
                update heartbeat set
                    at = greatest(at, case when $4 then now() end),
                    written_by = default,
                    longest_lease = greatest(longest_lease, make_interval(secs => $3))
                where identity = $1 and ledger_identity() = $1 and at >= $2 and xmin::text = written_by
                    and (select count(*) from heartbeat) = 1
                returning at
             )
             select (select at from beat) as at, now() as "now!",
                (select relname::text from pg_class
                    where relname ^@ 'nuncio_session_' and relnamespace = pg_my_temp_schema()) as marker,
                concat((select string_agg(concat_ws(' ', since, until, sends_end, done, released), ','
                        order by noticed_at, until) from gap),
                    (select array_agg(version order by version) from nuncio_migration),
                    (select array_agg(hash order by hash) from suppression_fit)) as digest"#,
            known.identity,
            at,
            seconds(self.longest_lease),
            advances,
        );
        let beat =
            self.run(async |connection| Ok((Instant::now(), query.fetch_one(connection).await?)));
        let (began, beat) = beat.await?;
        self.record_clock(began, beat.now);
        Ok(beat)
    }

    /// What was known before an outage, if the test of every heartbeat shows that it still holds.
    async fn confirm_previous(&self) -> Result<Option<VerifiedLedger>, LedgerError> {
        let Some(previous) = self.detector.seen.lock().previous.clone() else {
            return Ok(None);
        };
        let beat = self.write_heartbeat(&previous.heartbeat, false).await?;
        let at = beat.at.filter(|_| beat.digest == previous.digest);
        Ok(at.map(|at| VerifiedLedger {
            heartbeat: Heartbeat {
                at,
                ..previous.heartbeat.clone()
            },
            gaps: previous.gaps.clone(),
            is_marked: previous.is_marked,
            redelivery_until: previous.redelivery_until,
            noticed_at: previous.noticed_at,
            recent_until: previous.recent_until,
            digest: beat.digest,
        }))
    }

    /// Verifies the ledger, and records any gap.
    async fn verify(&self) -> Result<Arc<VerifiedLedger>, LedgerError> {
        let _alone = self.detector.turn.lock().await;
        let known = self.detector.seen.lock().known.clone();
        if let Some(known) = known {
            return Ok(known);
        }
        self.finished_batches.forget();
        if let Some(known) = self.confirm_previous().await? {
            self.key_ring.clear();
            return Ok(self.detector.remember(known));
        }
        self.check_admitted().await?;
        let witness = self.detector.witness(self.outages.state().shutdown_at);
        let lease = self.longest_lease;
        self.run(async |connection| detect_gap(connection, &witness, lease).await)
            .await?;
        let known = self.read_gaps().await?;
        // Again, because the digest may include a migration that was committed since.
        self.check_admitted().await?;
        // A restored ledger may have a different suppression key. A later change alters the digest.
        self.key_ring.clear();
        self.open_suppression_list().await?;
        if known.is_marked {
            // This process may have added rows in doubt after an operator released their gap.
            self.release_rows(|_| ()).await?;
        }
        Ok(self.detector.remember(known))
    }
}
