//! Claim batches. Until their outcomes are written, first claims are found through their batch and are in no index,
//! so settling them updates none: see `migrations/schema/01_notifications.sql`.

use std::collections::{BTreeSet, HashSet};
use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};

use sqlx::PgConnection;
use uuid::Uuid;

use crate::restore::detection::VerifiedLedger;
use crate::transition::Move;
use crate::{Ledger, LedgerError};
use nuncio_domain::send::route::Resend;
use nuncio_runtime::lock::Mutex;

/// How many finished batches are deleted per statement, to amortize its cost.
const DELETE_BATCH_SIZE: usize = 50;

/// A claim held by this process.
#[derive(Debug)]
pub struct OwnClaim {
    pub id: Uuid,
    /// The fence.
    pub attempt: u32,
    /// The send key of its request.
    pub send_key: Uuid,
    /// Requests made, this one included.
    pub sends: u32,
    /// An earlier attempt is in doubt.
    pub in_doubt: bool,
    /// Where it may go, if it is in doubt.
    pub resend: Resend,
    /// The index of another provider that can take that resend.
    pub fallback: Option<usize>,
    /// No earlier claim can have used its send key, so the dedupe window counts from this one.
    pub starts_window: bool,
    /// The batch of a first claim.
    pub record: Option<Arc<ClaimBatch>>,
}

/// The claims made by one statement.
#[derive(Debug)]
pub struct ClaimBatch {
    pub token: Uuid,
    /// Claims whose outcome is not committed yet.
    open: AtomicUsize,
}

impl OwnClaim {
    /// The first claims made by the statement with this token.
    pub fn first_claims(
        token: Uuid,
        ids: impl ExactSizeIterator<Item = Uuid>,
    ) -> impl Iterator<Item = Self> {
        let record = Arc::new(ClaimBatch {
            token,
            open: AtomicUsize::new(ids.len()),
        });
        ids.map(move |id| Self {
            id,
            attempt: 1,
            send_key: id,
            sends: 1,
            in_doubt: false,
            resend: Resend::default(),
            fallback: None,
            starts_window: true,
            record: Some(record.clone()),
        })
    }
}

/// Batches whose outcomes are all committed. A batch that is missed here is deleted when its lease expires.
#[derive(Debug, Default)]
pub(crate) struct FinishedBatches(Mutex<Vec<Uuid>>);

impl FinishedBatches {
    /// The outcome of one more claim is committed.
    pub fn record_outcome(&self, record: &ClaimBatch) {
        if record.open.fetch_sub(1, Ordering::Relaxed) == 1 {
            self.0.lock().push(record.token);
        }
    }

    /// Call after a restore, which may have lost these outcomes: their batches are needed again.
    pub fn forget(&self) {
        self.0.lock().clear();
    }
}

impl Ledger {
    /// Deletes finished batches once enough have accumulated, or now if `all`. Call it off the critical path.
    pub async fn delete_finished_batches(&self, all: bool) {
        // Read first: the batches belong to the ledger that is known now.
        let Some(known) = self.cached_verification() else {
            return;
        };
        let done = {
            let mut done = self.finished_batches.0.lock();
            let is_time = done.len() >= DELETE_BATCH_SIZE || (all && !done.is_empty());
            if !is_time {
                return;
            }
            std::mem::take(&mut *done)
        };
        if let Err(error) = self.end_batches(&done, &known).await {
            tracing::warn!(%error, "could not delete finished claim batches; they are removed when their lease expires");
        }
    }

    /// Deletes finished batches. After an error, [`Ledger::take_over`] removes them when their lease expires.
    pub(crate) async fn end_batches(
        &self,
        tokens: &[Uuid],
        known: &VerifiedLedger,
    ) -> Result<(), LedgerError> {
        let query = sqlx::query!(
            "delete from claim_batch where token = any($1) and (select require_ledger($2))",
            tokens,
            known.heartbeat.identity,
        );
        self.execute(query).await?;
        Ok(())
    }

    /// Records accepted first claims, one row per batch token. Returns the tokens of the batches that were still
    /// open; claims of other batches are not accepted. Safe to retry.
    pub(crate) async fn accept(
        &self,
        mut accepted: Vec<(Uuid, &Move)>,
    ) -> Result<HashSet<Uuid>, LedgerError> {
        accepted.sort_by_key(|(token, _)| *token);
        let each = || accepted.iter().map(|(_, accepted)| accepted);
        let ids: Vec<Uuid> = each().map(|one| one.id).collect();
        let provider_ids: Vec<Option<&str>> = each().map(|m| m.provider_id.as_deref()).collect();
        let findable = each().filter(|one| !one.has_send_key_reference);
        let findable: BTreeSet<_> = findable
            .filter_map(|one| Some((one.id, one.provider_id.as_deref()?)))
            .collect();
        let (named, names): (Vec<Uuid>, Vec<&str>) = findable.into_iter().unzip();
        let (mut tokens, mut firsts, mut lasts) = (Vec::new(), Vec::new(), Vec::new());
        let mut last = 0;
        for group in accepted.chunk_by(|a, b| a.0 == b.0) {
            tokens.push(group[0].0);
            firsts.push(last + 1);
            last += i32::try_from(group.len()).unwrap_or(i32::MAX);
            lasts.push(last);
        }
        let query = sqlx::query_scalar!(
            // The lock keeps the batch from being ended. `isfinite`, because a comparison would make Postgres
            // scan by lease instead of by token.
            r#"
            with open_batch as (
                select token from claim_batch
                where token = any($1) and isfinite(lease_ends)
                order by token for share
            ), named as (
                -- True whatever else was decided.
                insert into provider_message (provider_id, notification_id, at)
                select u.name, u.id, now() from unnest($6::uuid[], $7::text[]) as u(id, name)
            )
            insert into acceptance (token, at, ids, provider_ids)
            select u.token, now(), ($4::uuid[])[u.first:u.last], ($5::text[])[u.first:u.last]
            from unnest($1::uuid[], $2::int[], $3::int[]) as u(token, first, last)
            join open_batch on open_batch.token = u.token
            returning token
            "#,
            &tokens,
            &firsts,
            &lasts,
            &ids,
            &provider_ids as &[Option<&str>],
            &named,
            &names as &[&str],
        );
        match self.fetch_all(query).await {
            // unique_violation: a receipt has indexed one of these notifications in the same microsecond. That is too rare
            // to pay for `on conflict` in every batch, so these outcomes are written to their rows instead.
            Err(error) if error.sqlstate().as_deref() == Some("23505") => Ok(HashSet::new()),
            tokens => Ok(tokens?.into_iter().collect()),
        }
    }
}

/// Ends batches whose lease has expired. Claims without an outcome get the lease's end as `due_at`, by which they are
/// then found.
///
/// The first statement blocks further acceptances, so the second sees all of them. If the second never runs, the next
/// resolver runs it.
pub(crate) async fn end_overdue(connection: &mut PgConnection) -> Result<(), sqlx::Error> {
    sqlx::query!(
        "update claim_batch set lease_ends = closed_batch_lease() where token in (
            select token from claim_batch
            where lease_ends <= now() and lease_ends > closed_batch_lease() for update skip locked)"
    )
    .execute(&mut *connection)
    .await?;
    // Locks rows in the same order as settling does.
    sqlx::query!(
        "with ended as (
            delete from claim_batch where token in (
                select token from claim_batch where lease_ends = closed_batch_lease() for update skip locked)
            returning ids
         ), late as (
            select e.id from entry e
            where e.id = any(array(select unnest(ids) from ended))
                and is_batch_claim(e.phase, e.due_at)
                and not exists (
                    select from acceptance a where a.token = e.token and e.id = any(a.ids))
            order by e.id for update
         )
         update entry e set due_at = e.last_request_at from late where e.id = late.id"
    )
    .execute(connection)
    .await?;
    Ok(())
}
