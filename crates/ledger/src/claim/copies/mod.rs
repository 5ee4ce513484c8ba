//! Inserts the copies of messages, all or none: see `migrations/schema/03_content.sql`.

mod plan;

use std::collections::HashMap;
use std::sync::atomic::{AtomicBool, Ordering};

use chrono::{DateTime, Utc};
use sqlx::{Connection as _, PgConnection};
use uuid::Uuid;

use self::plan::{StoredCopy, StoredRow};
use super::deferred::Deferral;
use super::insert::ClaimColumns;
use super::latest_only::RecipientColumns;
use super::{Claim, ClaimTerms, NewClaim, recovered_result};
use crate::copies::shown_hash;
use crate::statement::Rows as _;
use crate::stream::latest::gaps;
use crate::suppression::key::ListKey;
use crate::{Ledger, LedgerError, seconds};
use nuncio_domain::ordering::stream::Gaps;
use nuncio_domain::phase::{Phase, transition};

/// A message and its copies.
pub struct NewMessage {
    /// The id that the message's key yields.
    pub id: Uuid,
    pub key: String,
    /// A keyed hash of all recipients, which a repeat must match. `None` if each is independent.
    pub recipients_hash: Option<Vec<u8>>,
    /// At least one, with distinct ids.
    pub copies: Vec<NewClaim>,
}

/// The result for a copy. For a duplicate, the id and the key are those of the existing row.
pub struct CopyClaim {
    pub id: Uuid,
    pub key: String,
    pub claim: Claim,
}

/// What the ledger has of each message, by the message's id.
type StoredCopies = HashMap<Uuid, Vec<StoredCopy>>;

/// The new copies of a batch, and the columns of their records.
#[derive(Default)]
struct NewCopies {
    claims: Vec<NewClaim>,
    /// The ids of `claims`, and of the markers that become the first copy of a list.
    ids: Vec<Uuid>,
    message_ids: Vec<Uuid>,
    message_keys: Vec<String>,
    positions: Vec<i32>,
    recipients_hashes: Vec<Option<Vec<u8>>>,
    /// Hashes, separated by spaces.
    shown: Vec<Option<String>>,
    /// The messages whose own id had no row, and which can therefore still be cancelled ahead.
    cancellable: Vec<Uuid>,
    /// The copies of cancelled messages, and whether a gap may have lost a row of each that was sent.
    cancelled: Vec<(Uuid, bool)>,
}

impl NewCopies {
    fn push(&mut self, message: &NewMessage, position: usize, key: &ListKey) {
        let copy = &message.copies[position];
        let extended = copy.notification.content.extended.as_ref();
        let shown = extended.and_then(|extended| extended.shown.as_ref());
        let shown = shown.map(|shown| {
            let hashes: Vec<String> = shown.addresses().map(|to| shown_hash(key, to)).collect();
            hashes.join(" ")
        });
        self.claims.push(copy.clone());
        self.push_record(message, position, shown);
    }

    fn push_record(&mut self, message: &NewMessage, position: usize, shown: Option<String>) {
        self.ids.push(message.copies[position].notification.id);
        self.shown.push(shown);
        self.message_ids.push(message.id);
        self.message_keys.push(message.key.clone());
        self.positions
            .push(i32::try_from(position).unwrap_or(i32::MAX));
        self.recipients_hashes.push(message.recipients_hash.clone());
    }
}

impl Ledger {
    /// Queues the new copies of messages that share no copy, in one transaction. Those that may have been sent in a gap
    /// are in doubt. Call it on a [pinned](Ledger::pin) ledger. Returns the claims of each message, as `plan::decide`
    /// makes them, and the sequence gaps of their streams.
    ///
    /// After an error, retry with the same `token`, by which the rows of an unconfirmed commit are recognized. Sets
    /// `may_have_committed` before it sends a COMMIT.
    pub async fn claim_copies(
        &self,
        terms: &ClaimTerms,
        messages: &[NewMessage],
        key: &ListKey,
        token: Uuid,
        may_have_committed: &AtomicBool,
    ) -> Result<(Vec<Vec<CopyClaim>>, Gaps), LedgerError> {
        // A pass fails only if another process has committed a row, which the next pass reads.
        loop {
            let (stored, horizon) = self.stored_copies(terms, messages, key, token).await?;
            let (mut results, mut new) = (Vec::new(), NewCopies::default());
            for message in messages {
                let stored = stored.get(&message.id).map_or(&[][..], Vec::as_slice);
                let mut claims = plan::decide(message, stored, key, horizon);
                let marker = plan::marker_phase(message, stored);
                let may_be_lost = match marker {
                    Some(phase) => phase != Phase::Cancelled || self.may_lack_rows().await?,
                    None => false,
                };
                for (position, copy) in claims.iter_mut().enumerate() {
                    if copy.claim == Claim::Queued {
                        new.push(message, position, key);
                        if marker.is_some() {
                            new.cancelled.push((copy.id, may_be_lost));
                            copy.claim = Claim::Cancelled;
                        } else if self.may_have_lost(&message.copies[position]) {
                            copy.claim = Claim::InDoubt;
                        }
                    }
                }
                let is_cancelled = claims.iter().any(|copy| copy.claim == Claim::Cancelled);
                if is_cancelled && message.recipients_hash.is_some() {
                    // The marker is the list's first copy from now on.
                    new.push_record(message, 0, None);
                }
                let has_row = |one: &StoredCopy| one.id == message.id && one.row.is_some();
                if message.recipients_hash.is_none() && !stored.iter().any(has_row) {
                    new.cancellable.push(message.id);
                }
                results.push(claims);
            }
            let inserted = if new.claims.is_empty() {
                Some(Gaps::default())
            } else {
                self.insert_copies(terms, &new, key, token, may_have_committed)
                    .await?
            };
            if inserted.is_none() {
                if terms.deadline.is_none() || terms.deadline > Some(self.now().await?) {
                    continue;
                }
                for copy in results.iter_mut().flatten() {
                    if matches!(
                        copy.claim,
                        Claim::Queued | Claim::Cancelled | Claim::InDoubt
                    ) {
                        copy.claim = Claim::TooLate;
                    }
                }
            }
            let stored = stored.into_values().flatten();
            let mut recovered: HashMap<Uuid, Claim> = stored
                .filter_map(|one| Some((one.id, one.recovered?)))
                .collect();
            for copy in results.iter_mut().flatten() {
                if matches!(copy.claim, Claim::Duplicate(_))
                    && let Some(claim) = recovered.remove(&copy.id)
                {
                    copy.claim = claim;
                }
            }
            return Ok((results, inserted.unwrap_or_default()));
        }
    }

    /// Also returns the time up to which messages may have been pruned, from the same snapshot.
    async fn stored_copies(
        &self,
        terms: &ClaimTerms,
        messages: &[NewMessage],
        key: &ListKey,
        token: Uuid,
    ) -> Result<(StoredCopies, DateTime<Utc>), LedgerError> {
        let (mut message_ids, mut ids) = (Vec::new(), Vec::new());
        let (mut lists, mut independent) = (Vec::new(), Vec::new());
        for message in messages {
            ids.push(message.id);
            ids.extend(message.copies.iter().map(|copy| copy.notification.id));
            message_ids.resize(ids.len(), message.id);
            match message.recipients_hash {
                Some(_) => lists.push(message.id),
                None => independent.push(message.id),
            }
        }
        let query = sqlx::query!(
            r#"
            with wanted as (
                select * from unnest((select $1::uuid[]), (select $2::uuid[])) as u(message_id, id)
                union select message_id, notification_id from message_copy
                    where message_id = any((select $3::uuid[])::uuid[]) and recipients is not null
                -- One key may have any number of independent copies. Only those under another list key have other ids.
                union select message_id, notification_id from message_copy
                    where message_id = any((select $4::uuid[])::uuid[]) and list_key < $5
                union select message_id, notification_id from message_copy
                    where message_id = any((select $4::uuid[])::uuid[]) and list_key > $5
            ), stored as (
                select w.message_id, w.id, n.key, n.recipient, n.content, n.phase, c.recipients, c.list_key,
                    n.doubt_since, (select intake_token from entry where id = n.id)
                from wanted w
                left join lateral (select * from notification where id = w.id offset 0) n on true
                left join lateral (select * from message_copy where notification_id = w.id limit 1) c on true
                where n.id is not null or c.recipients is not null
            )
            select h.horizon as "horizon!", s.message_id as "message_id?", s.id as "id?", s.key as "key?",
                s.recipient as "recipient?", s.content as "content?", s.phase as "phase?: Phase",
                s.recipients as "recipients?", (s.list_key <> $5) is true as "has_other_key!",
                (s.intake_token = $7) is true as "is_ours!", s.doubt_since is not null as "is_in_doubt!"
            from (select greatest(now() - make_interval(secs => $6), (select before from forgotten where one_row))
                as horizon) h
            left join stored s on true"#,
            &message_ids,
            &ids,
            &lists,
            &independent,
            key.fingerprint(),
            seconds(terms.retention),
            token,
        );
        let (mut stored, mut horizon) = (StoredCopies::new(), DateTime::<Utc>::MIN_UTC);
        for found in self.fetch_all(query).await? {
            horizon = found.horizon;
            let (Some(message_id), Some(id)) = (found.message_id, found.id) else {
                continue;
            };
            let own_phase = found.phase.filter(|_| found.is_ours);
            let row = (found.key.zip(found.recipient)).zip(found.content.zip(found.phase));
            stored.entry(message_id).or_default().push(StoredCopy {
                id,
                row: row.map(|((key, recipient), (content, phase))| StoredRow {
                    key,
                    recipient,
                    content,
                    phase,
                }),
                recipients_hash: found.recipients,
                has_other_key: found.has_other_key,
                recovered: own_phase.map(|phase| recovered_result(phase, found.is_in_doubt)),
            });
        }
        Ok((stored, horizon))
    }

    /// Returns `None`, and writes nothing, if one of the ids was taken or a message was cancelled in the meantime.
    async fn insert_copies(
        &self,
        terms: &ClaimTerms,
        new: &NewCopies,
        key: &ListKey,
        token: Uuid,
        may_have_committed: &AtomicBool,
    ) -> Result<Option<Gaps>, LedgerError> {
        let known = self.identified().await?;
        let mut columns = ClaimColumns::of(&new.claims);
        let recipients = RecipientColumns::of(terms, &columns, key);
        // A copy is rendered when it is due. The plan has checked the age.
        columns.hashes.clear();
        columns.occurrence_times.clear();
        let insert = self.deferred_insert(
            &known,
            terms,
            &new.claims,
            &columns,
            &recipients,
            Deferral::Copies {
                messages: &new.message_ids,
            },
            token,
        );
        let streams = Vec::from_iter(
            columns
                .streams
                .iter()
                .flatten()
                .map(|name| (*name).to_owned()),
        );
        drop(columns);
        let record = sqlx::query_scalar!(
            r#"
            with u as (
                select * from unnest($1::uuid[], $2::uuid[], $3::text[], $4::int[], $5::bytea[], $6::text[])
                    as u(id, message_id, message_key, position, recipients, shown)
            ), stale as (
                delete from message_copy where notification_id = any($1 || array(
                    select notification_id from message_copy where recipients is not null
                        and message_id = any(array(select message_id from u where recipients is not null))))
            ), recorded as (
                insert into message_copy (notification_id, message_id, message_key, position, recipients, shown, list_key)
                select id, message_id, message_key, position, recipients, string_to_array(nullif(shown, ''), ' '), $7
                from u
            )
            select exists (select from entry where id = any($8) and recipient = no_recipient()) as "is_cancelled!""#,
            &new.ids,
            &new.message_ids,
            &new.message_keys,
            &new.positions,
            &new.recipients_hashes as &[Option<Vec<u8>>],
            &new.shown as &[Option<String>],
            key.fingerprint(),
            &new.cancellable,
        );
        let positions = sqlx::query!(
            "select name, before from stream where name = any($1) and channel = $2",
            &streams,
            &*terms.channel,
        );
        let expected = new.claims.len();
        self.run(async |connection| {
            let mut transaction = connection.begin().await?;
            let mut inserted = Vec::new();
            insert.fetch_into(&mut transaction, &mut inserted).await?;
            let is_whole =
                inserted.len() == expected && !record.fetch_one(&mut *transaction).await?;
            if is_whole && !new.cancelled.is_empty() {
                cancel_inserted(&mut transaction, &new.cancelled).await?;
            }
            let mut before = Vec::new();
            if !streams.is_empty() {
                let rows = positions.fetch_all(&mut *transaction).await?;
                before.extend(rows.into_iter().map(|row| (row.name, row.before)));
            }
            may_have_committed.fetch_or(is_whole, Ordering::Relaxed);
            match is_whole {
                true => transaction.commit().await?,
                false => transaction.rollback().await?,
            }
            // Otherwise every connection of the pool keeps a buffer for the largest message.
            connection.shrink_buffers();
            Ok(is_whole.then(|| gaps(before, &new.claims, &vec![Claim::Queued; expected])))
        })
        .await
    }
}

/// Ends [`NewCopies::cancelled`] in the transaction that inserts them, so that no worker sees them open.
async fn cancel_inserted(
    connection: &mut PgConnection,
    copies: &[(Uuid, bool)],
) -> Result<(), sqlx::Error> {
    let (ids, may_be_lost): (Vec<Uuid>, Vec<bool>) = copies.iter().copied().unzip();
    let query = sqlx::query!(
        "with cancelled as (
            update entry e set due_at = null, settled_at = now(),
                phase = case when may_be_lost or doubt_since is not null then $3::phase else $4::phase end,
                doubt_since = case when may_be_lost then now() else doubt_since end,
                doubt_cause = case when may_be_lost then 'ledger_restored' else doubt_cause end,
                doubt_generation = case when may_be_lost then gap_generation() else doubt_generation end
            from unnest($1::uuid[], $2::bool[]) as u(id, may_be_lost)
            where e.id = any($1) and e.id = u.id and (e.phase = 'queued' or e.phase = 'sending')
            returning e.id, attempt
         )
         insert into history (notification_id, attempt, actor, event, detail)
         select id, attempt, 'ledger', 'cancel', 'its message was cancelled before this recipient arrived'
         from cancelled",
        &ids,
        &may_be_lost,
        transition!(Queued | Sending => Unconfirmed) as Phase,
        transition!(Queued => Cancelled) as Phase,
    );
    query.execute(connection).await.map(drop)
}
