//! Writes the delivery status of receipts to rows and to their requests.

use std::collections::{BTreeSet, HashMap, HashSet};

use chrono::{DateTime, Utc};
use sqlx::{Connection, PgConnection};
use uuid::Uuid;

use super::IncomingReceipt;
use crate::named_query::named_query;
use crate::request::LockedRequests;
use crate::{Ledger, LedgerError, count};
use nuncio_domain::evidence::receipt::{Delivery, ReceiptScope};
use nuncio_domain::message::identity::generation_of;
use nuncio_domain::phase::Phase;
use nuncio_domain::request::{ReceiptMatch, ReportSource, RequestOutcome};

/// A receipt's update to one row.
#[derive(Clone, Debug)]
pub struct DeliveryUpdate<'r> {
    pub id: Uuid,
    /// The reporting provider.
    pub provider: &'r str,
    /// The generation of the send key that it names, if it names one.
    pub generation: Option<u32>,
    /// The provider's message id, stored if the row has none.
    pub provider_id: Option<&'r str>,
    /// Stored only if it outranks the current status.
    pub delivery: Delivery,
    /// The provider's timestamp. Defaults to now.
    pub at: Option<DateTime<Utc>>,
    /// The provider's error code. Stored with a failure or deferral that outranks the current status.
    pub error_code: Option<&'r str>,
    /// The provider's message, stored likewise.
    pub text: &'r str,
}

impl<'r> DeliveryUpdate<'r> {
    /// The text of a failure or deferral.
    fn failure_text(&self) -> Option<&'r str> {
        let is_deferral = self.delivery == Delivery::Forwarded && self.error_code.is_some();
        (self.delivery.is_failure() || is_deferral).then_some(self.text)
    }
}

/// A row's state after a receipt was recorded.
#[derive(Clone, Debug)]
pub struct ReceiptTarget {
    pub channel: String,
    pub recipient: String,
    /// The fencing token for a resulting transition.
    pub attempt: u32,
    pub phase: Phase,
    /// The receipt was not recorded, because it reports that an earlier provider did not deliver its copy.
    pub is_ignored: bool,
    /// An attempt's outcome is unknown.
    pub in_doubt: bool,
    /// A worker holds the claim, and its request may be in flight.
    pub held: bool,
    /// The provider of the last attempt.
    pub provider: String,
    /// That provider's message id.
    pub provider_id: Option<String>,
    /// The destinations at which the reporting provider has a run of failures on this channel. `None` if that was not
    /// read, or if receipts have blamed its account.
    pub failing_destinations: Option<Vec<String>>,
}

/// The result of [`Ledger::record_receipts`].
pub struct RecordedReceipts {
    /// One for each receipt.
    pub matches: Vec<ReceiptMatch>,
    /// The rows that a receipt applies to.
    pub rows: HashMap<Uuid, ReceiptTarget>,
}

impl Ledger {
    /// Records each receipt on the row with its id, and on its request. Idempotent.
    ///
    /// A row with one request that has not failed, the usual case, takes one statement and gets no record.
    pub async fn record_receipts(
        &self,
        batch: &[IncomingReceipt],
        ids: &[Option<Uuid>],
        source: ReportSource,
    ) -> Result<RecordedReceipts, LedgerError> {
        let unmatched = |incoming: &IncomingReceipt| ReceiptMatch {
            delivery: Some(incoming.receipt.delivery),
            send_key: None,
        };
        let mut matches: Vec<ReceiptMatch> = batch.iter().map(unmatched).collect();
        // A failure without a cause is included, because a resend may be queued at this moment.
        let failed: HashSet<Uuid> = batch
            .iter()
            .zip(ids)
            .filter_map(|(of, id)| {
                id.filter(|_| of.receipt.delivery.is_failure() || of.receipt.opted_out)
            })
            .collect();
        let mut usual = updates(batch, ids, &matches);
        usual.retain(|update| !failed.contains(&update.id));
        let mut rows = self.record_deliveries(&usual).await?;
        let ids: Vec<Option<Uuid>> = ids
            .iter()
            .map(|id| id.filter(|id| !rows.contains_key(id)))
            .collect();
        let others: Vec<Uuid> = ids.iter().flatten().copied().collect();
        if !others.is_empty() {
            let matched = self.run(async |connection| {
                let mut transaction = connection.begin().await?;
                let mut locked = LockedRequests::lock(&mut transaction, &others).await?;
                let mut blamed = BTreeSet::new();
                for ((incoming, id), found) in batch.iter().zip(&ids).zip(&mut matches) {
                    if let Some(requests) = id.and_then(|id| locked.edited.get_mut(&id)) {
                        let source = self.source_at(&incoming.provider, source);
                        *found =
                            requests.record_receipt(&incoming.provider, &incoming.receipt, source);
                        if source == ReportSource::BeforeWebhook
                            && incoming.receipt.beyond == ReceiptScope::Account
                            && requests
                                .resend()
                                .is_some_and(|it| it.outcome == RequestOutcome::Pending)
                        {
                            blamed.insert(&*incoming.provider);
                        }
                    }
                }
                for provider in blamed {
                    hold_resends(&mut transaction, provider).await?;
                }
                let rows =
                    write_deliveries(&mut transaction, &updates(batch, &ids, &matches), true)
                        .await?;
                locked.store(&mut transaction).await?;
                transaction.commit().await?;
                Ok(rows)
            });
            rows.extend(matched.await?);
        }
        Ok(RecordedReceipts { matches, rows })
    }

    fn source_at(&self, provider: &str, source: ReportSource) -> ReportSource {
        let mut providers = self.receipt_rules.iter().flat_map(|it| &it.providers);
        if source == ReportSource::Evidence
            && providers.any(|it| *it.name == *provider && it.has_receipts)
        {
            ReportSource::BeforeWebhook
        } else {
            source
        }
    }

    /// Applies the updates of the rows that have one request and no record, and returns their state.
    pub async fn record_deliveries(
        &self,
        updates: &[DeliveryUpdate<'_>],
    ) -> Result<HashMap<Uuid, ReceiptTarget>, LedgerError> {
        if updates.is_empty() {
            return Ok(HashMap::new());
        }
        if updates.iter().all(|it| it.failure_text().is_none()) {
            return self.record_successes(updates).await;
        }
        self.run(async |connection| write_deliveries(connection, updates, false).await)
            .await
    }
}

/// Keeps delivery resends away from a provider whose log blames its account, until it delivers a later message. Unlike a
/// receipt, the log may be hours old, so the provider stays available for other messages.
async fn hold_resends(connection: &mut PgConnection, provider: &str) -> sqlx::Result<()> {
    let query = sqlx::query!(
        "insert into account_refusal (provider) values ($1) on conflict do nothing",
        provider
    );
    query.execute(connection).await?;
    Ok(())
}

/// One update per row: the receipt with the highest delivery status, preferably with an error code.
fn updates<'r>(
    batch: &'r [IncomingReceipt],
    ids: &[Option<Uuid>],
    matches: &[ReceiptMatch],
) -> Vec<DeliveryUpdate<'r>> {
    let mut updates: HashMap<Uuid, DeliveryUpdate<'r>> = HashMap::new();
    for ((IncomingReceipt { provider, receipt }, id), found) in batch.iter().zip(ids).zip(matches) {
        let Some((id, delivery)) = id.zip(found.delivery) else {
            continue;
        };
        let this = DeliveryUpdate {
            id,
            provider,
            generation: found.send_key.or(receipt.reference).map(generation_of),
            provider_id: receipt.provider_id.as_deref(),
            delivery,
            at: receipt.at,
            error_code: receipt.error_code.as_deref(),
            text: &receipt.text,
        };
        let best = updates.entry(id).or_insert_with(|| this.clone());
        let rank = |one: &DeliveryUpdate<'r>, other: &DeliveryUpdate<'r>| {
            // The ledger ignores an earlier provider's `undelivered`, which therefore must not displace another receipt.
            let key = |it: &DeliveryUpdate<'_>| it.generation.unwrap_or(u32::MAX);
            let is_earlier = one.provider != other.provider && key(one) < key(other);
            (
                !is_earlier || one.delivery != Delivery::Undelivered,
                one.delivery,
                one.error_code,
            )
        };
        if rank(best, &this) < rank(&this, best) {
            *best = this;
        }
    }
    updates.into_values().collect()
}

/// Applies at most one update per row in one idempotent statement, without changing phases. Returns the state of
/// the rows that exist.
///
/// A resend may have moved a row. The first receipt from an earlier provider then makes that the row's provider, if
/// the row is in doubt. Its `undelivered` counts only if no other copy is sent or on its way. A gap may have lost such a move,
/// so the first receipt for a row of a gap also names its provider.
///
/// Unless the updates were `matched` to requests, it skips the rows that may have several.
pub(crate) async fn write_deliveries(
    connection: &mut PgConnection,
    updates: &[DeliveryUpdate<'_>],
    matched: bool,
) -> sqlx::Result<HashMap<Uuid, ReceiptTarget>> {
    if updates.is_empty() {
        return Ok(HashMap::new());
    }
    // Every batch locks rows in id order.
    let mut sorted: Vec<&DeliveryUpdate<'_>> = updates.iter().collect();
    sorted.sort_by_key(|update| update.id);
    let each = || sorted.iter();
    let ids: Vec<Uuid> = each().map(|t| t.id).collect();
    let providers: Vec<&str> = each().map(|t| t.provider).collect();
    let provider_ids: Vec<Option<&str>> = each().map(|t| t.provider_id).collect();
    let generations: Vec<_> = each().map(|t| t.generation.map(i64::from)).collect();
    let deliveries: Vec<Delivery> = each().map(|t| t.delivery).collect();
    let timestamps: Vec<Option<DateTime<Utc>>> = each().map(|t| t.at).collect();
    let codes: Vec<Option<&str>> = each().map(|t| t.error_code).collect();
    let failures: Vec<Option<&str>> = each().map(|t| t.failure_text()).collect();
    let query = named_query!(
        "write deliveries",
        {
            "ids": "uuid[]" = &ids,
            "providers": "text[]" = &providers as &[&str],
            "provider_ids": "text[]" = &provider_ids as &[Option<&str>],
            "deliveries": "delivery[]" = &deliveries as &[Delivery],
            "timestamps": "timestamptz[]" = &timestamps as &[Option<DateTime<Utc>>],
            "precedence": "delivery[]" = &Delivery::ALL as &[Delivery],
            "codes": "text[]" = &codes as &[Option<&str>],
            "failures": "text[]" = &failures as &[Option<&str>],
            "generations": "bigint[]" = &generations as &[Option<i64>],
            "are_matched": "bool" = matched,
        },
        r#",
        -- The updates. Unless they are matched to requests, omit those of rows with several requests.
        u as (
            -- Subqueries keep the plan cached: see `schema::session`.
            select u.* from arg, unnest(
                (select ids from arg), (select providers from arg), (select provider_ids from arg),
                (select deliveries from arg), (select timestamps from arg), (select codes from arg),
                (select failures from arg), (select generations from arg))
                as u(id, provider, provider_id, delivery, at, code, failure, generation)
            where arg.are_matched or (select true from provider_request where notification_id = u.id limit 1) is null
                and (select resent_generation from entry where id = u.id) is null
        ),
        -- Claim the record in the provider's log, in case no response names it.
        named as (
            insert into provider_message (provider_id, notification_id, at)
            -- Not `now()`, which is part of the key: one transaction may find several ids for a notification.
            select u.provider_id, u.id, clock_timestamp() from arg, u join notification n on n.id = u.id
            where u.provider_id is not null
                and n.provider_id is null and (n.provider = u.provider or n.doubt_generation = gap_generation())
                and (arg.are_matched or n.possible_duplicates = 0)
            on conflict do nothing
        ),
        -- Write each delivery state that is new, with its time, text, provider and the provider's id.
        updated as (
            update entry n set
                (delivery, delivery_at, last_text, provider, provider_id) = (
                    select case when is_new then u.delivery else n.delivery end,
                        case when is_new then coalesce(u.at, now()) else n.delivery_at end,
                        case when not is_new or n.recipient = no_recipient() then n.last_text
                            when f.failure is not null or n.delivery = 'undelivered'
                                or n.delivery = 'forwarded' and f.can_defer then nullif(f.failure, '')
                            else n.last_text end,
                        sender,
                        coalesce(o.provider_id, n.provider_id, case when sender = u.provider then u.provider_id end)
                    -- Whether the receipt is about a request before the latest resend.
                    from (select (n.possible_duplicates > 0 and u.generation < n.generation
                            -- Its first receipt has put it on the row, and the spare has yet to respond.
                            and (n.provider <> u.provider or n.phase = 'sending' and n.delivery is not null)
                        ) is true as is_earlier) a,
                        -- Whether it outranks the stored state. The enum's own order is not the precedence.
                        lateral (select (array_position(arg.precedence, u.delivery)
                                <= array_position(arg.precedence, n.delivery)) is not true
                            and not (is_earlier and u.delivery = 'undelivered'
                                and n.phase not in ('parked', 'unconfirmed')) as is_new) b,
                        lateral (select case when (is_earlier or n.doubt_generation = gap_generation())
                            and is_new and n.delivery is null
                            and n.doubt_since is not null then u.provider else n.provider end as sender) c)
            from arg, u join notification o on o.id = u.id
            -- Only an email can be deferred.
            cross join lateral (
                select can_defer, case when u.delivery <> 'forwarded' or can_defer then u.failure end as failure
                from (select strpos(o.recipient, '@') > 0
                    and o.phase not in ('failed', 'suppressed') as can_defer) kind) f
            -- Unlike the conditions above, this one sees a resend that commits meanwhile.
            where n.id = u.id and (arg.are_matched or n.possible_duplicates = 0)
            returning n.id, n.channel, n.recipient, n.attempt, n.provider, n.provider_id, n.delivery, n.delivery_at, u.code,
                f.failure is not null and n.delivery = u.delivery and n.delivery_at = coalesce(u.at, now())
                    and o.delivery is distinct from u.delivery as has_failed,
                case when is_batch_claim(n.phase, n.due_at) and exists (
                        select from acceptance a where a.token = n.token and n.id = any(a.ids))
                    then 'sent' else n.phase end as phase,
                n.doubt_since is not null as in_doubt,
                coalesce(n.phase = 'sending' and n.last_request_at > now()
                    and is_request_lease(n.due_at, n.last_request_at), false) as held
        ),
        -- Record the reason and code of each new failure or deferral.
        explained as (
            insert into error_detail (notification_id, attempt, status, at, reason, code)
            select id, attempt, delivery, delivery_at,
                case when delivery = 'forwarded' then 'deferred' else delivery::text end,
                case when delivery <> 'forwarded' or code <> 'deferred' then code end
            from updated where has_failed
        )
        select id as "id!", channel as "channel!", recipient as "recipient!",
            attempt as "attempt!", provider as "provider!", provider_id, delivery is null as "is_ignored!",
            phase as "phase!: Phase", in_doubt as "in_doubt!", held as "held!"
        from updated"#
    );
    let rows = query.fetch_all(connection).await?;
    let targets = rows.into_iter().map(|row| {
        let target = ReceiptTarget {
            channel: row.channel,
            recipient: row.recipient,
            attempt: count(row.attempt),
            phase: row.phase,
            is_ignored: row.is_ignored,
            in_doubt: row.in_doubt,
            held: row.held,
            provider: row.provider,
            provider_id: row.provider_id,
            failing_destinations: None,
        };
        (row.id, target)
    });
    Ok(targets.collect())
}
