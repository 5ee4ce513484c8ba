//! What the ledger and the provider recorded for one channel, and the totals.

use std::collections::{BTreeMap, HashMap};

use serde::Serialize;
use sqlx::PgPool;

use super::channels::{DemoChannel, DemoProviders};
use super::setup::Setup;
use nuncio_domain::evidence::reconciliation::ReconciliationCounts;
use nuncio_domain::message::identity::send_key;
use nuncio_domain::phase::Phase;

#[derive(Clone, Debug)]
pub(super) struct LedgerRow {
    pub(super) key: String,
    pub(super) phase: Phase,
    /// Send keys used for it, 1 or more.
    pub(super) generations: u32,
    /// Times that it was sent again while in doubt.
    pub(super) possible_duplicates: u32,
    /// It is in doubt because its worker was lost.
    pub(super) worker_lost: bool,
    /// What proved that it was sent.
    pub(super) settled_by: Option<String>,
}

/// A row, and how often its notification physically went out.
#[derive(Clone, Debug)]
pub(super) struct Compared {
    pub(super) row: LedgerRow,
    pub(super) sends: u32,
}

/// What was seen on one channel.
#[derive(Clone, Debug, Default)]
pub(super) struct ChannelObservation {
    pub(super) published: u64,
    pub(super) rows: Vec<Compared>,
    /// References that the provider was sent and no row has.
    pub(super) unknown: u64,
    pub(super) quarantined: u64,
    /// Requests that the provider admitted.
    pub(super) requests: u64,
    /// Requests that it rejected with 429.
    pub(super) throttled: u64,
    /// What nuncio found in the provider's log.
    pub(super) reconciled: Option<ReconciliationCounts>,
}

/// The sums.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize)]
pub(super) struct Counts {
    /// Rows in the ledger.
    pub(super) rows: u64,
    /// Notifications that went out, once or more often.
    pub(super) physically_sent: u64,
    /// Notifications that were published and never went out.
    pub(super) lost: u64,
    /// Physical sends beyond the first of each notification.
    pub(super) duplicates: u64,
    /// Rows left for an operator.
    pub(super) parked: u64,
    /// The part of them that in fact went out.
    pub(super) parked_but_sent: u64,
    /// The part of them that a killed worker left.
    pub(super) parked_by_kills: u64,
    /// Notifications that went out more than once.
    pub(super) twice: u64,
    /// Rows given up as certainly not sent.
    pub(super) failed: u64,
    /// Rows neither final nor parked.
    pub(super) open: u64,
    /// Rows `sent` that never went out.
    pub(super) false_sent: u64,
    /// Rows that went out more often than their possible duplicates explain.
    pub(super) unexplained: u64,
    /// Rows that never went out and are not parked.
    pub(super) lost_silently: u64,
    /// Rows `sent`, by what proved it.
    pub(super) proofs: BTreeMap<String, u64>,
}

impl ChannelObservation {
    /// Queries the ledger and the provider.
    pub(super) async fn of(
        channel: &DemoChannel,
        published: u32,
        setup: &Setup,
        providers: &DemoProviders,
    ) -> anyhow::Result<Self> {
        let counted = providers.count(channel).await?;
        let rows = rows(&setup.pool, channel.name).await?;
        let mut configured = setup.config.channels.iter();
        let quarantined = match configured.find(|c| *c.name == *channel.name) {
            Some(configured) => quarantined(&setup.pool, &configured.queue).await?,
            None => 0,
        };
        Ok(Self {
            quarantined,
            requests: counted.requests,
            throttled: counted.throttled,
            ..Self::compare(channel.name, published.into(), rows, counted.sends)
        })
    }

    /// Joins a channel's rows with the provider's send counts, by reference.
    pub(super) fn compare(
        channel: &str,
        published: u64,
        rows: Vec<LedgerRow>,
        mut sends: HashMap<String, u32>,
    ) -> Self {
        let rows = rows
            .into_iter()
            .map(|row| {
                let of_generation = |generation| {
                    let key = send_key(channel, &row.key, generation);
                    sends.remove(&key.to_string()).unwrap_or(0)
                };
                let sends = (1..=row.generations).map(of_generation).sum();
                Compared { row, sends }
            })
            .collect();
        Self {
            published,
            rows,
            unknown: sends.len() as u64,
            ..Self::default()
        }
    }

    pub(super) fn counts(&self) -> Counts {
        let mut counts = Counts::default();
        for row in &self.rows {
            counts.add(row);
        }
        counts.lost = self.published.saturating_sub(counts.physically_sent);
        counts
    }

    /// The first parked key, as an example.
    pub(super) fn first_parked_key(&self) -> Option<&str> {
        let mut rows = self.rows.iter().map(|compared| &compared.row);
        let parked = rows.find(|row| row.phase == Phase::Parked);
        parked.map(|row| &*row.key)
    }
}

impl Counts {
    fn add(&mut self, Compared { row, sends }: &Compared) {
        let is = |phase| row.phase == phase;
        let count = |condition: bool| u64::from(condition);
        let out = *sends > 0;
        self.rows += 1;
        self.physically_sent += count(out);
        self.duplicates += u64::from(sends.saturating_sub(1));
        self.twice += count(*sends > 1);
        self.parked += count(is(Phase::Parked));
        self.parked_but_sent += count(is(Phase::Parked) && out);
        self.parked_by_kills += count(is(Phase::Parked) && row.worker_lost);
        self.failed += count(is(Phase::Failed));
        self.open += count(is(Phase::Queued) || is(Phase::Sending));
        self.false_sent += count(is(Phase::Sent) && !out);
        self.unexplained += count(*sends > 1 + row.possible_duplicates);
        self.lost_silently += count(!out && !is(Phase::Parked));
        if let Some(proof) = &row.settled_by {
            *self.proofs.entry(proof.clone()).or_default() += 1;
        }
    }
}

/// The rows of a channel, by key.
async fn rows(pool: &PgPool, channel: &str) -> sqlx::Result<Vec<LedgerRow>> {
    let rows = sqlx::query!(
        r#"select key as "key!", phase as "phase!: Phase", generation as "generation!",
                  possible_duplicates as "possible_duplicates!", settled_by,
                  coalesce(doubt_cause = 'worker_lost', false) as "worker_lost!"
           from notification where channel = $1 order by key"#,
        channel,
    )
    .fetch_all(pool)
    .await?;
    Ok(rows
        .into_iter()
        .map(|row| LedgerRow {
            key: row.key,
            phase: row.phase,
            generations: u32::try_from(row.generation).unwrap_or(1),
            possible_duplicates: u32::try_from(row.possible_duplicates).unwrap_or(0),
            worker_lost: row.worker_lost,
            settled_by: row.settled_by,
        })
        .collect())
}

/// Messages of a queue that could not become a row.
async fn quarantined(pool: &PgPool, queue: &str) -> sqlx::Result<u64> {
    let seen = sqlx::query_scalar!(
        r#"select coalesce(sum(seen), 0)::bigint as "seen!" from quarantine where queue = $1"#,
        queue,
    )
    .fetch_one(pool)
    .await?;
    Ok(u64::try_from(seen).unwrap_or(0))
}
