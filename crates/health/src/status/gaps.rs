//! Reads what the ledger's gaps still need from an operator.

use nuncio_domain::health::gap::GapPeriod;
use nuncio_ledger::restore::gaps::ByChannel;
use nuncio_ledger::{Ledger, LedgerError};

/// What the ledger's gaps still need from an operator.
#[derive(Default)]
pub(crate) struct GapStatus {
    /// Oldest first, and without overlaps.
    pub unacknowledged: Vec<GapPeriod>,
    /// The undecided messages of all gaps.
    pub held: ByChannel,
    /// The last gap, even if it is acknowledged.
    pub latest: Option<GapPeriod>,
    /// The providers whose last listing for a gap has failed.
    pub unlisted: Vec<String>,
}

impl GapStatus {
    pub(super) async fn read(
        ledger: &Ledger,
        channels: &[String],
        providers: &[String],
    ) -> Result<Self, LedgerError> {
        let mut gaps = ledger.gaps().await?;
        gaps.retain(|it| !it.nothing_lost);
        if gaps.is_empty() {
            return Ok(Self::default());
        }
        let [unacknowledged, mut all] = [false, true].map(|with_acknowledged| {
            let periods = gaps
                .iter()
                .filter(|it| with_acknowledged || !it.is_acknowledged)
                .map(|it| GapPeriod {
                    since: it.gap.since,
                    until: it.gap.until,
                });
            GapPeriod::merge(periods.collect())
        });
        let mut status = Self {
            unacknowledged,
            held: ledger.count_held_by_gaps(channels).await?,
            latest: all.pop(),
            unlisted: Vec::new(),
        };
        if status.unacknowledged.is_empty() && status.held.is_empty() {
            return Ok(status);
        }
        for provider in providers {
            let recent = ledger.recent_gaps(provider).await?;
            if recent.is_some_and(|it| it.tried_at > it.listed_at) {
                status.unlisted.push(provider.clone());
            }
        }
        Ok(status)
    }
}
