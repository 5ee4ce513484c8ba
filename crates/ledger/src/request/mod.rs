//! The table of [requests](nuncio_domain::request).
//!
//! The statement that queues a resend inserts the earlier request's record. Every other change is made by
//! [`Ledger::edit_requests`], under the lock of the notification's row.

pub mod delivery_resend;
pub mod waiting;

use std::collections::{BTreeMap, HashMap};

use chrono::{DateTime, Utc};
use serde_json::json;
use sqlx::{Connection, PgConnection};
use uuid::Uuid;

use super::claim::quota::refund_requests;
use super::receipt::{DeliveryUpdate, write_deliveries};
use super::{Ledger, LedgerError, count};
use nuncio_domain::evidence::receipt::{Delivery, FailureCause};
use nuncio_domain::message::identity::of_generation;
use nuncio_domain::phase::Phase;
use nuncio_domain::request::resend_wait::ResendWait;
use nuncio_domain::request::{
    ProviderRequest, RequestOutcome, RequestOwner, Requests, ResendReason,
};
use nuncio_domain::send::settle::Source;

impl Ledger {
    /// The requests of these notifications, oldest first.
    pub async fn requests(
        &self,
        ids: &[Uuid],
    ) -> Result<HashMap<Uuid, Vec<ProviderRequest>>, LedgerError> {
        self.run(async |connection| read(connection, ids).await)
            .await
    }

    /// Calls `edit` for each of these notifications that exists, and stores the changes in one transaction.
    pub async fn edit_requests(
        &self,
        ids: &[Uuid],
        edit: &mut (dyn FnMut(&mut Requests) + Send),
    ) -> Result<(), LedgerError> {
        self.run(async |connection| {
            let mut transaction = connection.begin().await?;
            let mut locked = LockedRequests::lock(&mut transaction, ids).await?;
            locked.edited.values_mut().for_each(edit);
            locked.store(&mut transaction).await?;
            transaction.commit().await
        })
        .await
    }
}

/// The requests of rows that a transaction has locked.
pub(super) struct LockedRequests {
    stored: BTreeMap<Uuid, Requests>,
    pub edited: BTreeMap<Uuid, Requests>,
}

impl LockedRequests {
    pub async fn lock(connection: &mut PgConnection, ids: &[Uuid]) -> sqlx::Result<Self> {
        Self::lock_proved(connection, ids, &HashMap::new()).await
    }

    /// Like [`Self::lock`], for rows that have just become `sent`. `proved_keys` has the send key of each row's proof.
    pub async fn lock_proved(
        connection: &mut PgConnection,
        ids: &[Uuid],
        proved_keys: &HashMap<Uuid, Uuid>,
    ) -> sqlx::Result<Self> {
        let ids = lock_rows(connection, ids).await?;
        let mut lists = read(connection, &ids).await?;
        let rows = sqlx::query!(
            r#"select n.id as "id!", phase as "phase!: Phase", sends as "sends!", generation as "generation!",
                provider as "provider!", provider_id, settled_by, delivery as "delivery: Delivery", expires_at,
                counted_resends(n.id, possible_duplicates) as "possible_duplicates!", now() as "now!",
                recipient = no_recipient() or is_erased(content) as "is_erased!",
                is_pinned is true as "is_pinned!", resent_generation,
                (select true from history where notification_id = n.id
                    and code = 'resent_by_operator' limit 1) is true as "follows_operator!",
                array(select r.provider from refusal r where notification_id = n.id
                    and (not names_account or strikes > 0)) as "refused_by!",
                (select max(noticed_at) from gap) as gap_noticed_at, undelivered_since, late_since,
                has_spare is not false as "has_spare!",
                (select probe is distinct from n.id from account_refusal a where a.provider = n.provider) is true
                    as "awaits_credit!"
             from notification n cross join lateral (
                select is_pinned, resent_generation from entry where id = n.id offset 0) flags cross join lateral (
                select max(undelivered_since) as undelivered_since, max(late_since) as late_since,
                    bool_or(has_spare) as has_spare
                from resending_channel where channel = n.channel) settings
             where n.id = any((select $1::uuid[])::uuid[])"#,
            &ids,
        )
        .fetch_all(connection)
        .await?;
        let mut stored = BTreeMap::new();
        for row in rows {
            let owner = RequestOwner {
                id: row.id,
                phase: row.phase,
                sends: count(row.sends),
                send_key: of_generation(row.id, count(row.generation)),
                provider: row.provider,
                provider_id: row.provider_id,
                settled_by: row.settled_by.as_deref().and_then(Source::from_name),
                delivery: row.delivery,
                possible_duplicates: count(row.possible_duplicates),
                expires_at: row.expires_at,
                is_erased: row.is_erased,
                is_pinned: row.is_pinned,
                resent_generation: row.resent_generation.map(count),
                is_resent_by_operator: row.follows_operator || row.resent_generation.is_some(),
                refused_by: row.refused_by,
                gap_noticed_at: row.gap_noticed_at,
                undelivered_since: row.undelivered_since,
                late_since: row.late_since,
                has_spare: row.has_spare,
                awaits_credit: row.awaits_credit,
            };
            let requests = Requests {
                row: owner,
                list: lists.remove(&row.id).unwrap_or_default(),
                now: row.now,
                notes: Vec::new(),
                released: None,
            };
            stored.insert(row.id, requests);
        }
        let mut edited = stored.clone();
        for (id, requests) in &mut edited {
            requests.record_acceptance(proved_keys.get(id).copied());
        }
        Ok(Self { stored, edited })
    }

    pub async fn store(&self, connection: &mut PgConnection) -> sqlx::Result<()> {
        let (mut records, mut notes, mut counted, mut released) =
            (Vec::new(), Vec::new(), Vec::new(), Vec::new());
        for (old, new) in self.stored.values().zip(self.edited.values()) {
            let id = new.row.id;
            let changed = new
                .list
                .iter()
                .filter(|it| it.recorded_at.is_some() && !old.list.contains(it));
            records.extend(changed.map(|request| to_json(id, request)));
            notes.extend(new.notes.iter().map(|note| (id, note.as_str())));
            counted
                .extend((new.row.possible_duplicates > old.row.possible_duplicates).then_some(id));
            released.extend(new.released.as_ref().map(|request| DeliveryUpdate {
                id,
                provider: &new.row.provider,
                generation: None,
                provider_id: None,
                delivery: Delivery::Undelivered,
                at: request.delivery_at,
                error_code: request.error_code.as_deref(),
                // The provider's own text is only in the history.
                text: request.error_code.as_deref().unwrap_or_default(),
            }));
        }
        if records.is_empty() {
            return Ok(());
        }
        let (noted, notes): (Vec<Uuid>, Vec<&str>) = notes.into_iter().unzip();
        sqlx::query!(
            "with stored as (
                insert into provider_request (notification_id, sends, provider, send_key, requested_at, ended_at, outcome,
                    provider_id, delivery, delivery_at, error_code, cause, resend_reason, attempt, due_at,
                    blames_account, expects_receipt, wait, waiting_since, absent_at, channel)
                select notification_id, sends, provider, send_key, requested_at, ended_at, outcome,
                    provider_id, delivery, delivery_at, error_code, cause, resend_reason, attempt, due_at,
                    blames_account, expects_receipt, wait, waiting_since, absent_at,
                    (select channel from entry where id = notification_id and resend_reason is not null)
                from json_populate_recordset(null::provider_request, $1::text::json)
                on conflict (notification_id, sends) do update set
                    provider = excluded.provider, send_key = excluded.send_key, requested_at = excluded.requested_at,
                    ended_at = excluded.ended_at, outcome = excluded.outcome, provider_id = excluded.provider_id,
                    delivery = excluded.delivery, delivery_at = excluded.delivery_at, error_code = excluded.error_code,
                    cause = excluded.cause, attempt = excluded.attempt, due_at = excluded.due_at,
                    blames_account = excluded.blames_account, expects_receipt = excluded.expects_receipt,
                    wait = excluded.wait, waiting_since = excluded.waiting_since, absent_at = excluded.absent_at
                returning notification_id
             ), counted as (
                -- The statistics follow updates of the row, so one that was resent is updated in any case.
                update entry set possible_duplicates = possible_duplicates + (id = any($2))::int
                where id = any(array(select notification_id from stored))
                    and (possible_duplicates > 0 or generation > 1 or id = any($2))
             )
             insert into history (notification_id, attempt, actor, event, detail)
             select e.id, e.attempt, 'worker', 'decision',
                case when is_erased(e.content) then without_provider_text('decision', u.detail) else u.detail end
             from unnest($3::uuid[], $4::text[]) with ordinality u(id, detail, number) join entry e on e.id = u.id
             order by u.number",
            json!(records).to_string(), // $1
            &counted,                   // $2
            &noted,                     // $3
            &notes as &[&str],          // $4
        )
        .execute(&mut *connection)
        .await?;
        write_deliveries(connection, &released, true).await?;
        refund_requests(connection, &self.newly_blaming_account()).await
    }

    /// The notification and start of each request whose receipt has just blamed the account.
    fn newly_blaming_account(&self) -> Vec<(Uuid, DateTime<Utc>)> {
        let mut found = Vec::new();
        for (old, new) in self.stored.values().zip(self.edited.values()) {
            for request in new.list.iter().filter(|it| it.blames_account) {
                if !old
                    .list
                    .iter()
                    .any(|it| it.sends == request.sends && it.blames_account)
                {
                    found.extend(request.requested_at.map(|at| (new.row.id, at)));
                }
            }
        }
        found
    }
}

/// Returns the rows that exist. A statement of its own, so that the next ones see all that the previous holder of the
/// lock wrote.
pub(super) async fn lock_rows(
    connection: &mut PgConnection,
    ids: &[Uuid],
) -> sqlx::Result<Vec<Uuid>> {
    sqlx::query_scalar!(
        "select id from entry where id = any((select $1::uuid[])::uuid[]) order by id for update",
        ids,
    )
    .fetch_all(connection)
    .await
}

async fn read(
    connection: &mut PgConnection,
    ids: &[Uuid],
) -> sqlx::Result<HashMap<Uuid, Vec<ProviderRequest>>> {
    let rows = sqlx::query!(
        r#"select id as "id!", sends as "sends!", provider, send_key, requested_at, ended_at, outcome as "outcome!",
            provider_id, delivery::delivery as "delivery: Delivery", delivery_at, error_code, cause, recorded_at, resend_reason,
            attempt as "attempt!", due_at, blames_account is true as "blames_account!",
            expects_receipt is not false as "expects_receipt!", wait as "wait?", waiting_since as "waiting_since?",
            absent_at as "absent_at?"
         from (select distinct id from unnest((select $1::uuid[])) id) listed
            cross join lateral (select * from notification_requests(id) offset 0) request
            -- The columns that the function does not return.
            left join lateral (
                select blames_account, expects_receipt, wait, waiting_since, absent_at from provider_request r
                where r.notification_id = id and r.sends = request.sends and request.recorded_at is not null
                offset 0) record on true
         order by coalesce(requested_at, recorded_at), sends = 0, sends"#,
        ids,
    );
    let mut requests: HashMap<Uuid, Vec<ProviderRequest>> = HashMap::new();
    for row in rows.fetch_all(connection).await? {
        requests.entry(row.id).or_default().push(ProviderRequest {
            sends: count(row.sends),
            provider: row.provider,
            send_key: row.send_key,
            requested_at: row.requested_at,
            ended_at: row.ended_at,
            outcome: RequestOutcome::from_name(&row.outcome).unwrap_or(RequestOutcome::Unknown),
            provider_id: row.provider_id,
            delivery: row.delivery,
            delivery_at: row.delivery_at,
            error_code: row.error_code,
            cause: row.cause.as_deref().and_then(FailureCause::from_name),
            blames_account: row.blames_account,
            recorded_at: row.recorded_at,
            resend_reason: row
                .resend_reason
                .as_deref()
                .and_then(ResendReason::from_name),
            attempt: count(row.attempt),
            due_at: row.due_at,
            wait: row
                .wait
                .as_deref()
                .and_then(ResendWait::from_name)
                .zip(row.waiting_since),
            expects_receipt: row.expects_receipt,
            absent_at: row.absent_at,
        });
    }
    Ok(requests)
}

fn to_json(id: Uuid, request: &ProviderRequest) -> serde_json::Value {
    json!({
        "notification_id": id,
        "sends": request.sends,
        "provider": request.provider,
        "send_key": request.send_key,
        "requested_at": request.requested_at,
        "ended_at": request.ended_at,
        "outcome": request.outcome.as_str(),
        "provider_id": request.provider_id,
        "delivery": request.delivery.map(Delivery::as_str),
        "delivery_at": request.delivery_at,
        "error_code": request.error_code,
        "cause": request.cause.map(FailureCause::as_str),
        "resend_reason": request.resend_reason.map(ResendReason::as_str),
        "attempt": request.attempt,
        "due_at": request.due_at,
        "blames_account": request.blames_account,
        "expects_receipt": request.resend_reason.and(Some(request.expects_receipt)),
        "wait": request.wait.map(|(wait, _)| wait.as_str()),
        "waiting_since": request.wait.map(|(_, since)| since),
        "absent_at": request.absent_at,
    })
}
