//! The [send gate](nuncio_domain::gate)'s statement, which reads the facts of many requests and applies their limits.
//!
//! Queries that arrive during a statement or shortly after it share the next one, so a single message waits for nothing.
//!
//! # `per_recipient` with `latest_only`
//!
//! During an outage, people ask for one code after another, and could use up their limit without receiving any. So with
//! a limit of 15 an hour:
//!
//! - A message does not count at all if the receipts for all of its requests blame the account.
//! - Messages in doubt count only towards a doubled limit, here 30. So do undelivered messages, if every failure had
//!   the cause *route* or *unclear*.
//! - After 30 codes of which the provider has confirmed none, a 31st is allowed. If that ends in doubt too, one last
//!   code is allowed. It is held until the provider has accepted a message for somebody else, which shows that the
//!   outage is over.

use std::collections::{HashMap, HashSet};
use std::sync::Arc;
use std::time::{Duration, Instant};

use chrono::{DateTime, Utc};
use tokio::sync::{Notify, oneshot};

use super::gate::{BudgetState, Snapshot};
use super::quota::{BudgetCharge, RecipientQuota, RequestId, period_seconds};
use crate::named_query::named_query;
use crate::{Ledger, LedgerError, seconds};
use nuncio_domain::gate::quota::Quota;
use nuncio_domain::message::notification::{Kind, Notification};

/// Queries per statement, which bounds how long it holds the budget's row.
const MAX_BATCH: usize = 256;

/// The shortest time between the starts of two statements with a small batch. A statement costs Postgres as much as
/// several more queries in it, so at a steady rate this trades a few milliseconds of delay for fewer commits.
const SMALL_BATCH_INTERVAL: Duration = Duration::from_millis(20);

/// This many queries end that wait, so that it does not lower the rate of a backlog.
const LARGE_BATCH: usize = 4;

/// What all queries of a statement share.
#[derive(Clone, Debug, Default, PartialEq, Eq, Hash)]
pub struct GateTerms {
    pub channel: Arc<str>,
    pub provider: Option<Arc<str>>,
    /// The suppression list that applies, if any.
    pub suppression: Option<Kind>,
    /// The category whose opt-outs apply too.
    pub category: Option<String>,
    /// Search for a newer message, and count failed ones only towards twice `per_recipient`.
    pub latest_only: bool,
    /// A repeat does not overtake a message in doubt.
    pub doubt_stops_repeats: bool,
    pub per_recipient: Option<Quota>,
    pub budget: Option<Quota>,
    /// How long a charge is remembered.
    pub keep_charge: Duration,
}

/// One request at the gate. Nothing is reserved or charged for a request that a fact blocks, and nothing is charged
/// for one that `per_recipient` blocks.
#[derive(Clone)]
pub struct GateQuery {
    pub request: RequestId,
    pub to: String,
    /// Its stream and seq, on a channel with `ordering`.
    pub position: Option<(String, i64)>,
    /// Count it against the recipient's quota. A notification counts once, from its latest reservation, and only while
    /// it is in flight, in doubt or sent.
    pub reserves: bool,
    /// Take these units from the budget, unless the request is already charged. After an error they may have been
    /// taken, and cover the request's next try.
    pub units: Option<u32>,
}

impl GateQuery {
    /// A query that only reads.
    #[must_use]
    pub fn facts_of(notification: &Notification) -> Self {
        Self {
            request: RequestId {
                notification: notification.id,
                sends: 0,
                attempt: 0,
            },
            to: notification.to.clone(),
            position: None,
            reserves: false,
            units: None,
        }
    }
}

/// The queries that wait for a statement.
#[derive(Default)]
pub(crate) struct GateQueues {
    /// Terms have an entry while a task runs their statements.
    waiting: HashMap<GateTerms, Vec<WaitingQuery>>,
    /// Notified when a queue has a [`LARGE_BATCH`].
    filled: Arc<Notify>,
    /// The database's clock as of the latest statement.
    clock: Option<(DateTime<Utc>, Instant)>,
}

type WaitingQuery = (
    GateQuery,
    oneshot::Sender<Result<Snapshot, Arc<LedgerError>>>,
);

impl std::fmt::Debug for GateQueues {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("GateQueues").finish_non_exhaustive()
    }
}

impl Ledger {
    /// Runs a query together with others of the same terms. The snapshot has only what this query read or decided.
    pub async fn query_gate(
        &self,
        terms: GateTerms,
        query: GateQuery,
    ) -> Result<Snapshot, LedgerError> {
        let (reply, result) = oneshot::channel();
        let start = |terms: &GateTerms| {
            tokio::spawn(self.clone().run_gate_queue(terms.clone()));
            Vec::new()
        };
        {
            let queues = &mut *self.gate_queues.lock();
            let waiting = queues.waiting.entry(terms).or_insert_with_key(start);
            waiting.push((query, reply));
            if waiting.len() == LARGE_BATCH {
                queues.filled.notify_waiters();
            }
        }
        // The task ends without a reply only when the runtime shuts down.
        let result = result.await.map_err(|_| sqlx::Error::WorkerCrashed)?;
        result.map_err(LedgerError::Batch)
    }

    /// The database's clock, and a moment before it was read. It may be old.
    #[must_use]
    pub fn last_gate_clock(&self) -> Option<(DateTime<Utc>, Instant)> {
        self.gate_queues.lock().clock
    }

    async fn run_gate_queue(self, terms: GateTerms) {
        let filled = self.gate_queues.lock().filled.clone();
        loop {
            // The other send tasks of a claim are about to arrive.
            tokio::task::yield_now().await;
            let (queries, replies): (Vec<_>, Vec<_>) = {
                let queues = &mut self.gate_queues.lock().waiting;
                let batch = queues.get_mut(&terms).map(take_batch).unwrap_or_default();
                if batch.is_empty() {
                    queues.remove(&terms);
                    return;
                }
                batch.into_iter().unzip()
            };
            let next_start = tokio::time::Instant::now() + SMALL_BATCH_INTERVAL;
            match self.query_gate_batch(&terms, &queries).await {
                Ok(snapshots) => {
                    for (reply, snapshot) in replies.into_iter().zip(snapshots) {
                        let _ = reply.send(Ok(snapshot));
                    }
                }
                // Those that wait fail too, instead of each waiting for a timeout of its own.
                Err(error) => {
                    let error = Arc::new(error);
                    let waiting = self.gate_queues.lock().waiting.remove(&terms);
                    let waiting = waiting.into_iter().flatten().map(|(_, reply)| reply);
                    for reply in replies.into_iter().chain(waiting) {
                        let _ = reply.send(Err(error.clone()));
                    }
                    return;
                }
            }
            let is_filled = filled.notified();
            let waiting = self.gate_queues.lock().waiting.get(&terms).map(Vec::len);
            if queries.len().max(waiting.unwrap_or_default()) < LARGE_BATCH {
                let _ = tokio::time::timeout_at(next_start, is_filled).await;
            }
        }
    }

    /// One statement. No two queries may reserve for the same recipient.
    async fn query_gate_batch(
        &self,
        terms: &GateTerms,
        queries: &[GateQuery],
    ) -> Result<Vec<Snapshot>, LedgerError> {
        fn column<'q, T>(queries: &'q [GateQuery], value: impl Fn(&'q GateQuery) -> T) -> Vec<T> {
            queries.iter().map(value).collect()
        }
        let key = self.list_key().await?;
        let query = named_query!(
            "send gate",
            {
                "channel": "text" = &*terms.channel,
                "provider": "text" = terms.provider.as_deref(),
                "list_kind": "text" = terms.suppression.map(Kind::as_str),
                "category": "text" = terms.category.as_deref(),
                "ids": "uuid[]" = &column(queries, |it| it.request.notification),
                "recipient_hashes": "bytea[]" = &column(queries, |it| key.hash(&it.to)),
                "phone_numbers": "text[]" = &column(queries, |it| Some(&*it.to).filter(|to| !to.contains('@'))) as _,
                "streams": "text[]" = &column(queries, |it| it.position.as_ref().map(|it| &*it.0)) as _,
                "seqs": "bigint[]" = &column(queries, |it| it.position.as_ref().map(|it| it.1)) as _,
                "reserves": "bool[]" = &column(queries, |it| it.reserves),
                "units": "bigint[]" = &column(queries, |it| it.units.map(i64::from)) as _,
                "sends": "bigint[]" = &column(queries, |it| i64::from(it.request.sends)),
                "attempts": "bigint[]" = &column(queries, |it| i64::from(it.request.attempt)),
                "quota_limit": "bigint" = terms.per_recipient.map(|it| i64::from(it.limit)),
                "quota_period": "float8" = terms.per_recipient.map(|it| seconds(it.period)),
                "budget_limit": "bigint" = terms.budget.map(|it| i64::from(it.limit)),
                "budget_period": "bigint" = terms.budget.map(period_seconds),
                "keep_charge": "float8" = seconds(terms.keep_charge),
                "latest_only": "bool" = terms.latest_only,
                "doubt_stops_repeats": "bool" = terms.doubt_stops_repeats,
            },
            r#",
            -- Read the active pauses and blocked ranges.
            paused as (
                select part, name from pause where ended_at is null and coalesce(until > now(), true)
            ),
            -- Read the facts that can stop each request. `n` is the request's position in the batch.
            facts as materialized (
                select r.n, r.hash, r.reserves, r.units,
                    -- Subqueries keep the plan cached where a null would simplify it: see `schema::session`.
                    (select true from suppression_under(list.kind, r.hash)) is true
                        or list.category is not null and (select true from category_suppression
                            where recipient = r.hash and kind = list.kind and category = list.category limit 1) is true
                        as suppressed,
                    r.stream is not null and exists (select from stream where channel = arg.channel and name = r.stream
                        and is_behind_stream(r.seq, r.id, seq, taken_by)) as superseded,
                    (select true from history where notification_id = r.id and event = 'cancel' limit 1) is true as cancelled,
                    (select arg.latest_only) and is_overtaken(arg.channel, r.hash, r.id, arg.doubt_stops_repeats) as has_newer,
                    exists (select from paused where part = 'channel' and name = arg.channel) as channel_paused,
                    exists (select from paused where part = 'provider' and name = arg.provider) as provider_paused,
                    exists (select from paused where part = 'prefix' and starts_with(r.number, name)) as range_blocked
                from arg, unnest((select arg.ids), (select arg.recipient_hashes), (select arg.phone_numbers),
                        (select arg.streams), (select arg.seqs), (select arg.reserves), (select arg.units))
                    with ordinality r(id, hash, number, stream, seq, reserves, units, n),
                    (select arg.list_kind as kind, arg.category from arg offset 0) list
            ),
            -- Only a request that no fact stops counts against the limits.
            request as (
                select *,
                    not (cancelled or suppressed or superseded or has_newer or channel_paused or provider_paused
                        or range_blocked) as passes
                from facts
            ),
            -- Reserve each recipient's quota. A null in the array skips that request.
            quota as materialized (
                select reserve_quotas(arg.channel, arg.ids,
                    array(select case when passes and reserves then hash end from request order by n),
                    arg.quota_limit, arg.quota_period, arg.latest_only) as states
                from arg
            ),
            -- Charge the budget for the requests that are within their quota.
            limits as materialized (
                select quota.states as quota_states, budget.* from arg, quota, charge_requests(
                    arg.channel, arg.ids, arg.sends::int[], arg.attempts::int[],
                    array(select case when passes and coalesce(quota.states[n] = 'reserved', true) then units::int end
                        from request order by n),
                    arg.budget_limit, arg.budget_period, arg.keep_charge) budget
            )
            -- Return one row for each request, in the batch's order.
            select suppressed as "suppressed!", superseded as "superseded!", channel_paused as "channel_paused!",
                provider_paused as "provider_paused!", range_blocked as "range_blocked!", now() as "now!",
                has_newer as "has_newer!", cancelled as "cancelled!",
                quota_states[n] as quota, states[n] as budget, charged_period
            from facts, limits order by n"#
        );
        let read = self.run(async |connection| {
            let read_at = Instant::now();
            Ok((read_at, query.fetch_all(connection).await?))
        });
        let (read_at, rows) = read.await?;
        self.gate_queues.lock().clock = rows.first().map(|row| (row.now, read_at));
        let snapshots = rows.into_iter().zip(queries).map(|(row, query)| {
            let quota = row.quota.map(|state| match &*state {
                "reserved" => RecipientQuota::Reserved,
                "exhausted" => RecipientQuota::Exhausted,
                _ => RecipientQuota::Pending,
            });
            let charge = query.units.zip(row.charged_period);
            Snapshot {
                cancelled: row.cancelled,
                suppressed: row.suppressed,
                superseded: row.superseded,
                has_newer: row.has_newer,
                pauses_read_at: Some(read_at),
                channel_paused: row.channel_paused,
                provider_paused: row.provider_paused,
                range_blocked: row.range_blocked,
                recipient_quota: quota.map(|quota| (quota, read_at)),
                budget: match (row.budget.as_deref(), charge) {
                    (None, _) => BudgetState::Uncharged,
                    (Some("spent"), _) => BudgetState::Spent,
                    (Some("charged"), Some((units, period_start))) => {
                        BudgetState::Charged(BudgetCharge {
                            units,
                            period_start,
                        })
                    }
                    (Some(_), _) => BudgetState::Exhausted,
                },
                clock: Some((row.now, read_at)),
                ..Snapshot::of_claim(read_at)
            }
        });
        Ok(snapshots.collect())
    }
}

/// Removes the queries of the next statement. Reservations for one recipient take turns, because a statement can
/// update the recipient's row only once.
fn take_batch(waiting: &mut Vec<WaitingQuery>) -> Vec<WaitingQuery> {
    let mut recipients = HashSet::new();
    let is_next = |(query, _): &mut WaitingQuery| {
        !query.reserves || recipients.insert(query.to.to_ascii_lowercase())
    };
    waiting.extract_if(.., is_next).take(MAX_BATCH).collect()
}
