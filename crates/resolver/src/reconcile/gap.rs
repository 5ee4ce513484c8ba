//! Lists a provider's log for the rows of a gap, and keeps the listing for rows that arrive later.
//!
//! A kept listing is a run that is never finished. The next comparison resumes it, and so stages only the ledger's new
//! rows. Like any interrupted run it is deleted after six idle hours, and is then made again if a row needs it. A
//! listing without send keys needs its texts, so it is not kept if one of the provider's channels has `keep_content`.

use std::collections::{HashMap, HashSet};
use std::ops::Range;
use std::time::Duration;

use chrono::{DateTime, Utc};
use uuid::Uuid;

use super::absence::Absences;
use super::checkpoint::Checkpoint;
use super::collect::related_channels;
use super::{Purpose, ReconcileError, ReconcileRequest, Reconciler, RecordSource};
use nuncio_domain::evidence::absence_hold::{AbsenceHold, HoldReason};
use nuncio_domain::evidence::matching::Period;
use nuncio_ledger::restore::doubts::GapDoubt;
use nuncio_ledger::restore::listings::RecentGaps;
use nuncio_provider::Provider;

/// What to list, and for which rows.
#[derive(Clone, Debug)]
pub(crate) struct GapListing {
    pub(crate) period: Range<DateTime<Utc>>,
    pub(super) rows: HashSet<Uuid>,
    /// The gaps whose lost records it stores.
    pub(super) recent: Option<RecentGaps>,
    /// A listing that began at this time or later is reused. `None` for an operator's.
    pub(crate) keep_from: Option<DateTime<Utc>>,
    pub(crate) is_kept: bool,
    /// The listing fails if a page takes longer.
    pub(crate) page_time: Duration,
    is_dry_run: bool,
}

/// What one provider's log says about the rows of a gap, for an operator's decision. It lacks the rows that are in neither
/// field.
pub struct GapEvidence {
    /// They are marked as sent, except in a dry run.
    pub found: HashSet<Uuid>,
    pub holds: HashMap<Uuid, AbsenceHold>,
}

impl GapListing {
    /// For a `period` of each row, and the `recent` gaps. `None` if there are neither.
    pub(crate) fn of(
        doubts: &[GapDoubt],
        period: fn(&GapDoubt) -> Period,
        recent: Option<RecentGaps>,
    ) -> Option<Self> {
        let periods = || {
            doubts
                .iter()
                .map(period)
                .chain(recent.map(|it| (it.since, it.until)))
        };
        Some(Self {
            period: periods().map(|it| it.0).min()?..periods().map(|it| it.1).max()?,
            rows: doubts.iter().map(|it| it.row.id).collect(),
            recent,
            keep_from: None,
            is_kept: false,
            page_time: Duration::MAX,
            is_dry_run: false,
        })
    }

    /// Whether an earlier listing can take the place of this one.
    pub(super) fn can_reuse(&self, earlier: &Checkpoint) -> bool {
        earlier.failure.is_none()
            && self.keep_from.is_some_and(|at| at <= earlier.started_at)
            && earlier.period.start <= self.period.start
            && self.period.end <= earlier.period.end
    }
}

impl Reconciler {
    /// Settles the rows that the log has, and returns what it lacks. `None` if another process is doing that.
    pub(crate) async fn list_gap(
        &self,
        provider: &Provider,
        listing: &GapListing,
    ) -> Result<Option<Absences>, ReconcileError> {
        // A listing has staged only the rows of the channels that its process knows.
        let name = match listing.keep_from {
            Some(_) => format!("gap {}", related_channels(self, provider).join(" ")),
            None => format!("operator {}", Uuid::new_v4()),
        };
        let (period, is_dry_run) = (listing.period.clone(), listing.is_dry_run);
        let request = ReconcileRequest {
            scan_from: self.scan_start_for_controls(provider, period.start).await?,
            gap: Some(listing.clone()),
            ..ReconcileRequest::new(&name, period, Purpose::Gap { is_dry_run })
        };
        let result =
            Box::pin(self.execute(provider, request, RecordSource::Listing, &|_| {})).await?;
        Ok(result.map(|it| it.absences))
    }

    /// Lists the log anew for all requests of these rows. If the operator says that it `is_complete`, it needs no later
    /// control.
    #[nuncio_runtime::boxed]
    pub async fn gap_evidence(
        &self,
        provider: &Provider,
        doubts: &[GapDoubt],
        is_complete: bool,
        is_dry_run: bool,
    ) -> Result<GapEvidence, ReconcileError> {
        let (mut found, mut holds) = (HashSet::new(), HashMap::new());
        let Some(mut listing) = GapListing::of(doubts, |it| it.row.requests, None) else {
            return Ok(GapEvidence { found, holds });
        };
        listing.is_dry_run = is_dry_run;
        for end in [listing.period.end, doubts[0].row.now] {
            listing.period.end = end.max(listing.period.end);
            let log = self.list_gap(provider, &listing).await?;
            let log = log.ok_or(ReconcileError::TakenOver)?;
            found.extend(&log.found);
            holds = doubts
                .iter()
                .filter(|it| !found.contains(&it.row.id))
                .filter_map(|it| {
                    let hold = log.covered_requests(it.row.id, it.row.requests.1).err()?;
                    let is_waived = is_complete && hold.reason == HoldReason::NoLaterControl;
                    (!is_waived).then_some((it.row.id, hold))
                })
                .collect();
            if holds.values().all(|it| !it.reason.needs_later_control()) {
                break;
            }
        }
        Ok(GapEvidence { found, holds })
    }
}
