//! The reservations of [`same_text_within`](nuncio_domain::gate::same_text), in the table `recent_text`.
//!
//! A text's *current* reservation is under its plain hash. Each request takes that row by compare-and-set, so workers
//! decide one at a time. Its further reservations are under hashes that begin with its keyed hash: those that were
//! erased, those that a later message has displaced, and those that a repeat waits for.
//!
//! An expired reservation can still apply to a repeat from a backlog, so [`Ledger::prune_quotas`] keeps it for that long.
//!
//! An email with Content-IDs also reserves its `hash_with_ids`, under which releases up to 0.8.0 stored their reservations.
//!
//! An original is remembered for `same_text_within` plus the channel's `lease`, counted from its last attempt. If both
//! due times are known, it is remembered until the channel has finished the messages that were in the ledger and due by
//! the end of that period.

mod gap;

use std::collections::HashMap;
use std::time::Duration;

use chrono::{DateTime, Utc};
use uuid::Uuid;

use super::content::{hash, hash_with_ids};
use crate::named_query::named_query;
use crate::{Ledger, LedgerError, seconds};
use nuncio_domain::gate::same_text::{Original, RepeatAction, reservation_applies};
use nuncio_domain::message::notification::Notification;
use nuncio_domain::phase::Phase;
use nuncio_domain::stored_text::REPLACE_EVENT;
use nuncio_settings::channel::ChannelSettings;

/// How long a waiting repeat remembers its original. After a longer pause it is sent like a new message.
const AWAITED_FOR: Duration = Duration::from_hours(30 * 24);

/// A notification that loses the compare-and-set this often waits for its retry.
const MAX_RACES: usize = 3;

/// Whether a notification may send its text.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum SameText {
    /// Not decided yet.
    Unreserved,
    Reserved,
    /// Reserved, but [`Ledger::count_replacement`] must precede the request.
    Replacing,
    /// The notification with this key has sent it, or may have.
    Sent {
        key: String,
        in_doubt: bool,
    },
    /// Another notification may still send it.
    Pending,
    /// A gap has just ended, and may have lost an original. It waits this long for one to be published again.
    AwaitsOriginals(Duration),
}

impl SameText {
    const fn is_blocked(&self) -> bool {
        matches!(
            self,
            Self::Pending | Self::AwaitsOriginals(_) | Self::Sent { .. }
        )
    }
}

/// The hashes of a notification's text and recipient.
struct TextHashes {
    plain: [u8; 32],
    /// As `scrub_erased` writes it.
    keyed: Vec<u8>,
    /// Greater than every hash that begins with `keyed`.
    keyed_end: Vec<u8>,
    recipient: Vec<u8>,
}

/// The reservations of a text, as one notification finds them.
struct Reservations {
    /// The end of the current one, which changes with every write.
    version: Option<DateTime<Utc>>,
    /// The id and key of each original, by what it requires.
    originals: Vec<(RepeatAction, Uuid, String)>,
}

impl Reservations {
    fn decide(&self) -> SameText {
        match self.originals.iter().max() {
            None | Some((RepeatAction::Send, ..)) => SameText::Reserved,
            Some((RepeatAction::Replace, ..)) => SameText::Replacing,
            Some((RepeatAction::AwaitRequest | RepeatAction::AwaitResult, ..)) => SameText::Pending,
            Some((action @ (RepeatAction::SuppressInDoubt | RepeatAction::Suppress), _, key)) => {
                SameText::Sent {
                    key: key.clone(),
                    in_doubt: *action == RepeatAction::SuppressInDoubt,
                }
            }
        }
    }

    fn ids_with(&self, action: RepeatAction) -> Vec<Uuid> {
        self.originals
            .iter()
            .filter_map(|(it, id, _)| (*it == action).then_some(*id))
            .collect()
    }
}

impl Ledger {
    /// Reserves a text for this notification, unless an original stops it. A text without other reservations costs one
    /// statement, except after a gap.
    pub async fn reserve_text(
        &self,
        own: &Notification,
        channel: &ChannelSettings,
    ) -> Result<SameText, LedgerError> {
        // Pinned, so that its gaps stay known if a connection is lost meanwhile.
        let ledger = self.pin_marked().await?;
        match ledger.check_gap_originals(own, channel).await? {
            Some(found) => ledger.reserve_near_gap(own, channel, found).await,
            None => self.reserve_hashes(own, channel).await,
        }
    }

    async fn reserve_hashes(
        &self,
        own: &Notification,
        channel: &ChannelSettings,
    ) -> Result<SameText, LedgerError> {
        let (hashes, with_ids) = self.same_text_hashes(own).await?;
        let Some(with_ids) = with_ids else {
            return self.reserve_hash(own, hashes, channel).await;
        };
        // A repeat that waits must hold neither hash, or its original's resend would wait for it in turn.
        let mut decision = SameText::Pending;
        if !self
            .read_reservations(own, &with_ids, channel, &[])
            .await?
            .decide()
            .is_blocked()
        {
            decision = self.reserve_hash(own, hashes, channel).await?;
            if decision.is_blocked() {
                return Ok(decision);
            }
        }
        let second = self.reserve_hash(own, with_ids, channel).await?;
        Ok(if second == SameText::Reserved {
            decision
        } else {
            second
        })
    }

    async fn reserve_hash(
        &self,
        own: &Notification,
        hashes: TextHashes,
        channel: &ChannelSettings,
    ) -> Result<SameText, LedgerError> {
        // The request may wait for the limiter for as long as the lease lasts.
        let duration = channel.same_text_within.unwrap_or_default() + channel.lease;
        if self.take_reservation(own, &hashes, duration, None).await? {
            return Ok(SameText::Reserved);
        }
        for _ in 0..MAX_RACES {
            let found = self.read_reservations(own, &hashes, channel, &[]).await?;
            let decision = found.decide();
            if decision == SameText::Pending {
                self.record_awaited(own, &hashes, &found.ids_with(RepeatAction::AwaitResult))
                    .await?;
            }
            if decision.is_blocked()
                || self
                    .take_reservation(own, &hashes, duration, Some(&found))
                    .await?
            {
                return Ok(decision);
            }
        }
        Ok(SameText::Pending)
    }

    /// The [`SameText::Sent`] that [`Ledger::reserve_text`] would return, if any. Writes nothing.
    pub async fn find_same_text(
        &self,
        own: &Notification,
        channel: &ChannelSettings,
    ) -> Result<Option<SameText>, LedgerError> {
        let (hashes, with_ids) = self.same_text_hashes(own).await?;
        for hashes in std::iter::once(hashes).chain(with_ids) {
            let decision = self
                .read_reservations(own, &hashes, channel, &[])
                .await?
                .decide();
            if matches!(decision, SameText::Sent { .. }) {
                return Ok(Some(decision));
            }
        }
        let found = self.check_gap_originals(own, channel).await?;
        Ok(found
            .map(|it| it.decision)
            .filter(|it| matches!(it, SameText::Sent { .. })))
    }

    /// Counts a repeat as a possible duplicate of its originals. Returns `false` if it was already counted.
    pub async fn count_replacement(&self, id: Uuid) -> Result<bool, LedgerError> {
        let detail = "another key with the same text may not have arrived, so this one goes out as a possible duplicate";
        Ok(self.count_repeat(id, detail).await? > 0)
    }

    async fn count_repeat(&self, id: Uuid, detail: &str) -> Result<u64, LedgerError> {
        let query = sqlx::query!(
            "with counted as (
                update entry set possible_duplicates = possible_duplicates + 1
                where id = $1 and replaced_texts(id) = 0 returning id, attempt
             )
             insert into history (notification_id, attempt, actor, event, detail)
             select id, attempt, 'worker', $2, $3 from counted",
            id,
            REPLACE_EVENT,
            detail,
        );
        self.execute(query).await
    }

    /// The `unreserved` notifications count as if they had a reservation that does not expire.
    async fn read_reservations(
        &self,
        own: &Notification,
        hashes: &TextHashes,
        channel: &ChannelSettings,
        unreserved: &[Uuid],
    ) -> Result<Reservations, LedgerError> {
        let query = sqlx::query!(
            r#"select r.notification_id as "id!", case when r.hash = $3 then r.until end as version,
                r.until <= now() as "has_expired!",
                n.key as "key?", n.phase as "phase?: Phase", n.doubt_since is not null as "in_doubt!",
                (select known_due_time($6, $2)) as own_due_at, coalesce(r.due_at, known_due_time($6, n.id)) as due_at,
                (r.is_replaced or n.expires_at <= now() or $7 and is_overtaken($1, $6, n.id, false)
                    -- A repeat waits for a retry only until the reservation expires.
                    or r.until <= now() and n.phase = 'queued' and n.doubt_since is null
                    or $8 and (select is_behind_stream(n.seq, n.id, s.seq, s.taken_by) from stream s
                        where s.channel = $1 and s.name = n.stream)) is true as "is_outdated!",
                (select true from provider_request where notification_id = n.id limit 1) is true as "has_records!"
             from (
                select hash, notification_id, until, due_at, is_replaced, awaited_by from (
                    select * from recent_text where channel = $1 and hash = $3
                    union all select * from recent_text where channel = $1 and hash between $4 and $5) stored
                union all select null, unnest($9::uuid[]), 'infinity', null, null, null
                offset 0) r
             left join lateral (select * from notification where id = r.notification_id offset 0) n on true
             where r.notification_id <> $2 and (r.awaited_by is null or r.awaited_by = $2 and n.id is not null)"#,
            &*own.channel,              // $1
            own.id,                     // $2
            &hashes.plain[..],          // $3
            hashes.keyed,               // $4
            hashes.keyed_end,           // $5
            hashes.recipient,           // $6
            channel.latest_only,        // $7
            channel.ordering.is_some(), // $8
            unreserved,                 // $9
        );
        let mut rows = self.fetch_all(query).await?;
        let version = rows.iter().find_map(|row| row.version);
        let window = channel.same_text_within.unwrap_or_default();
        rows.retain(|row| {
            reservation_applies([row.own_due_at, row.due_at], window, row.has_expired)
                && (row.phase.is_some() || !row.has_expired)
        });
        let recorded = Vec::from_iter(rows.iter().filter(|row| row.has_records).map(|row| row.id));
        let requests = if recorded.is_empty() {
            HashMap::new()
        } else {
            self.requests(&recorded).await?
        };
        let originals = rows.into_iter().map(|row| {
            let original = Original {
                // A pruned one holds the text until its reservation ends.
                phase: row.phase.unwrap_or(Phase::Sending),
                in_doubt: row.in_doubt,
                is_outdated: row.is_outdated,
                requests: requests.get(&row.id).map_or(&[], Vec::as_slice),
            };
            (
                original.action(channel.allows_duplicates()),
                row.id,
                row.key.unwrap_or_default(),
            )
        });
        Ok(Reservations {
            version,
            originals: originals.collect(),
        })
    }

    /// Takes the current reservation if it is still as it was `found`, or without that, if there is no other.
    async fn take_reservation(
        &self,
        own: &Notification,
        hashes: &TextHashes,
        duration: Duration,
        found: Option<&Reservations>,
    ) -> Result<bool, LedgerError> {
        let ids_with = |action| found.map(|it| it.ids_with(action)).unwrap_or_default();
        let query = named_query!(
            "reserve a text",
            {
                "own_channel": "text" = &*own.channel,
                "own_id": "uuid" = own.id,
                "plain_hash": "bytea" = &hashes.plain[..],
                "keyed_hash": "bytea" = hashes.keyed,
                "keyed_end": "bytea" = hashes.keyed_end,
                "recipient_hash": "bytea" = hashes.recipient,
                "duration": "float8" = seconds(duration),
                "was_read": "bool" = found.is_some(),
                "version": "timestamptz" = found.and_then(|it| it.version),
                "released_ids": "uuid[]" = &ids_with(RepeatAction::Send),
                "replaced_ids": "uuid[]" = &ids_with(RepeatAction::Replace),
                "awaited_for": "float8" = seconds(AWAITED_FOR),
            },
            r#",
            -- Read the text's further reservations.
            further as materialized (
                select hash, notification_id, awaited_by from arg, recent_text
                where channel = arg.own_channel and hash between arg.keyed_hash and arg.keyed_end
            ),
            -- Take the current reservation by compare-and-set. Every later step runs only if this succeeds.
            taken as (
                insert into recent_text as r (channel, hash, notification_id, until)
                select arg.own_channel, arg.plain_hash, arg.own_id, now() + make_interval(secs => arg.duration) from arg
                where arg.was_read or not exists (select from arg, further
                    where notification_id <> arg.own_id and coalesce(awaited_by, arg.own_id) = arg.own_id)
                on conflict (channel, hash) do update set notification_id = excluded.notification_id, until = excluded.until
                where r.notification_id = excluded.notification_id or r.until = (select version from arg)
                returning true
            ),
            -- Keep the previous holder as a further reservation, unless it is released.
            displaced as (
                insert into recent_text (channel, hash, notification_id, until, due_at, is_replaced)
                select arg.own_channel, arg.keyed_hash || uuid_send(gen_random_uuid()), notification_id, until,
                    known_due_time(arg.recipient_hash, notification_id), notification_id = any(arg.replaced_ids)
                from arg, recent_text, taken
                where channel = arg.own_channel and hash = arg.plain_hash and (until = arg.version) is true
                    and notification_id <> all(arg.released_ids)
            ),
            -- Other repeats that waited for the same originals now wait for this notification.
            inherited as (
                insert into recent_text (channel, hash, notification_id, until, awaited_by)
                select arg.own_channel, arg.keyed_hash || uuid_send(awaited_by) || uuid_send(arg.own_id), arg.own_id,
                    now() + make_interval(secs => arg.awaited_for), awaited_by
                from arg, further, taken
                where awaited_by <> arg.own_id
                    and (notification_id = any(arg.released_ids) or notification_id = any(arg.replaced_ids))
                on conflict do nothing
            ),
            -- Delete the further reservations of released originals, and this notification's own.
            released as (
                delete from recent_text using arg where channel = arg.own_channel and hash = any(array(
                    select hash from arg, further, taken
                    where notification_id = any(arg.released_ids) or notification_id = arg.own_id and awaited_by is null))
            ),
            -- Mark the originals that this notification replaces.
            replaced as (
                update recent_text set is_replaced = true from arg where channel = arg.own_channel and hash = any(array(
                    select hash from arg, further, taken where notification_id = any(arg.replaced_ids)))
            )
            select exists (select from taken) as "is_taken!""#
        );
        Ok(self.fetch_one(query).await?.is_taken)
    }

    /// Doubt can outlast a reservation, and the repeat that has waited for it would then be an uncounted duplicate.
    async fn record_awaited(
        &self,
        own: &Notification,
        hashes: &TextHashes,
        originals: &[Uuid],
    ) -> Result<(), LedgerError> {
        if originals.is_empty() {
            return Ok(());
        }
        let query = sqlx::query!(
            "insert into recent_text (channel, hash, notification_id, until, awaited_by)
             select $1, $3::bytea || uuid_send($2) || uuid_send(id), id, now() + make_interval(secs => $5), $2
             from unnest($4::uuid[]) id on conflict do nothing",
            &*own.channel,
            own.id,
            hashes.keyed,
            originals,
            seconds(AWAITED_FOR),
        );
        self.execute(query).await?;
        Ok(())
    }

    /// Those that derive from [`hash`], and from [`hash_with_ids`].
    async fn same_text_hashes(
        &self,
        of: &Notification,
    ) -> Result<(TextHashes, Option<TextHashes>), LedgerError> {
        let key = self.list_key().await?;
        let derive = |plain: [u8; 32]| {
            let keyed = [b"k", &key.hash_bytes(&plain)[..]].concat();
            TextHashes {
                plain,
                keyed_end: [&keyed[..], &[0xff; 32]].concat(),
                keyed,
                recipient: key.hash(&of.to),
            }
        };
        Ok((
            derive(hash(&of.to, &of.content)),
            hash_with_ids(&of.to, &of.content).map(derive),
        ))
    }
}
