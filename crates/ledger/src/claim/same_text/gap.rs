//! `same_text_within` across a gap, which loses the reservations of the texts that were sent in it.
//!
//! A notification that may have been sent in a gap is an original without a reservation, so its repeats search for it.
//! If the gap has lost its row too, it is unknown until its producer publishes it again:
//!
//! | the first to arrive | result |
//! |---|---|
//! | the original | the repeat treats it like any other original |
//! | the repeat | the repeat is sent, and counted as a possible duplicate when the original arrives |
//!
//! Each of the two writes before it searches for the other, so at least one finds the other. To make the second case
//! rarer, a channel that allows no duplicates delays the new messages of the first `lease` after a gap.

use std::time::Instant;

use uuid::Uuid;

use super::{AWAITED_FOR, RepeatAction, SameText};
use crate::claim::NewClaim;
use crate::claim::content::{hash, read_content};
use crate::named_query::named_query;
use crate::retention::tombstone::Tombstone;
use crate::{Ledger, LedgerError, seconds};
use nuncio_domain::gate::same_text::repeats_across_gap;
use nuncio_domain::message::notification::Notification;
use nuncio_settings::channel::ChannelSettings;

/// How many of a recipient's messages are searched on each side of a gap's end.
const MAX_SEARCHED: i64 = 1000;

/// Which notifications with the same text and recipient to search for.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Wanted {
    /// Those that may have been sent in a gap.
    Originals,
    /// Those that were claimed after the gap in which this one may have been sent.
    Repeats,
}

/// The result of that search, for a notification that was due before `same_text_within` had passed since a gap.
struct NearGap {
    /// It has not been sent, and is not in doubt.
    is_unsent: bool,
    /// It arrived within a lease of the first message after the gap, and can wait for a lease without expiring.
    is_early: bool,
    /// Each id, and whether that notification is sent or in doubt.
    others: Vec<(Uuid, bool)>,
}

/// What the originals of a gap require of a notification.
pub(super) struct GapDecision {
    pub decision: SameText,
    is_unsent: bool,
}

impl Ledger {
    /// `None` unless the notification can repeat a text of a gap.
    pub(super) async fn check_gap_originals(
        &self,
        own: &Notification,
        channel: &ChannelSettings,
    ) -> Result<Option<GapDecision>, LedgerError> {
        let Some(near) = self.search_gap(own, channel, Wanted::Originals).await? else {
            return Ok(None);
        };
        let ids = Vec::from_iter(near.others.iter().map(|(id, _)| *id));
        let mut decision = SameText::Reserved;
        if !ids.is_empty() {
            let (hashes, _) = self.same_text_hashes(own).await?;
            let mut found = self.read_reservations(own, &hashes, channel, &ids).await?;
            found.originals.retain(|(_, id, _)| ids.contains(id));
            decision = found.decide();
        }
        if decision == SameText::Reserved && near.is_early && !channel.allows_duplicates() {
            decision = SameText::AwaitsOriginals(channel.lease);
        }
        Ok(Some(GapDecision {
            decision,
            is_unsent: near.is_unsent,
        }))
    }

    /// [`Ledger::reserve_text`] for a notification for which [`Ledger::check_gap_originals`] has `found` this.
    pub(super) async fn reserve_near_gap(
        &self,
        own: &Notification,
        channel: &ChannelSettings,
        mut found: GapDecision,
    ) -> Result<SameText, LedgerError> {
        if !found.decision.is_blocked() {
            let reserved = self.reserve_hashes(own, channel).await?;
            if reserved.is_blocked() {
                return Ok(reserved);
            }
            // An original that has arrived meanwhile has not seen the reservation.
            let again = self.check_gap_originals(own, channel).await?;
            match again.filter(|it| it.decision != SameText::Reserved) {
                Some(again) => found = again,
                None => return Ok(reserved),
            }
        }
        if found.decision == SameText::Pending && found.is_unsent {
            self.release_text(own).await?;
        }
        Ok(found.decision)
    }

    /// Counts the repeats that were sent before these messages arrived from a gap. Call it on a [pinned](Ledger::pin)
    /// handle, after their insert and before their ack. Returns how many it has newly counted.
    pub async fn count_repeats_of_lost(
        &self,
        claims: &[NewClaim],
        channel: &ChannelSettings,
    ) -> Result<u64, LedgerError> {
        let mut counted = 0;
        let is_lost = |it: &&NewClaim| channel.same_text_within.is_some() && self.may_have_lost(it);
        for original in claims.iter().filter(is_lost).map(|it| &it.notification) {
            let near = self.search_gap(original, channel, Wanted::Repeats).await?;
            let Some(NearGap { others, .. }) = near.filter(|it| !it.others.is_empty()) else {
                continue;
            };
            // The reservation of a sent repeat may have expired. A claimed one without a reservation will find the original.
            let sent = Vec::from_iter(others.iter().filter(|it| it.1).map(|it| it.0));
            let (hashes, _) = self.same_text_hashes(original).await?;
            let found = self.read_reservations(original, &hashes, channel, &sent);
            for (action, id, _) in found.await?.originals {
                if action != RepeatAction::Send && others.iter().any(|it| it.0 == id) {
                    let detail = "another key with the same text may have been sent in a gap in the ledger, so this one is a possible duplicate";
                    counted += self.count_repeat(id, detail).await?;
                }
            }
        }
        Ok(counted)
    }

    /// Needs no statement unless a gap is recent enough for a repeat to be still waiting.
    async fn search_gap(
        &self,
        own: &Notification,
        channel: &ChannelSettings,
        wanted: Wanted,
    ) -> Result<Option<NearGap>, LedgerError> {
        let window = channel.same_text_within.unwrap_or_default();
        let known = self.cached_verification();
        let Some(end) = known.and_then(|it| it.gaps.iter().map(|gap| gap.sends_end).max()) else {
            return Ok(None);
        };
        let age = self.clock().await?.at(Instant::now()) - end;
        if age.to_std().is_ok_and(|age| age > window + AWAITED_FOR) {
            return Ok(None);
        }
        let key = self.list_key().await?;
        let query = named_query!(
            "search a gap for a text",
            {
                "own_id": "uuid" = own.id,
                "recipient_hash": "bytea" = key.hash(&own.to),
                "wants_repeats": "bool" = wanted == Wanted::Repeats,
                "period": "float8" = seconds(window),
                "lease": "float8" = seconds(channel.lease),
                "max_searched": "bigint" = MAX_SEARCHED,
            },
            r#", own as materialized (
                select channel, stream, accepted_at, expires_at, first_request_at,
                    phase <> 'sent' and doubt_since is null as is_unsent,
                    known_due_time(arg.recipient_hash, id) as due_at, greatest(accepted_at, send_at) as ready_at
                from arg, notification
                where id = arg.own_id and (not arg.wants_repeats or doubt_generation = gap_generation())
            ), near as materialized (
                select min(since) as since, min(until) as until, max(sends_end) as sends_end, max(noticed_at) as noticed_at
                from arg, own, gap
                where released is distinct from 'all' and case when arg.wants_repeats then sends_end >= own.first_request_at
                    else coalesce(own.due_at, own.ready_at) <= sends_end + make_interval(secs => arg.period) end
                having count(*) > 0
            ), early as materialized (
                -- No message has arrived between the gap and a lease ago.
                select own.is_unsent and own.accepted_at > near.noticed_at
                    and coalesce(own.expires_at > now() + 2 * make_interval(secs => arg.lease), true)
                    and (select id from entry
                        where accepted_at > near.noticed_at and accepted_at <= now() - make_interval(secs => arg.lease)
                            and recipient <> no_recipient()
                        order by accepted_at desc limit 1) is null as is_early
                from arg, own, near
            ), other as (
                select n.id, n.content, n.phase = 'sent' or n.doubt_since is not null as may_be_sent,
                    known_due_time(arg.recipient_hash, n.id) as due_at, greatest(n.accepted_at, n.send_at) as ready_at
                from arg, own, near, lateral (
                    (select notification_id from recipient_message
                     where recipient = arg.recipient_hash and channel = own.channel and asked_at <= near.sends_end
                     order by asked_at desc limit arg.max_searched)
                    union all
                    -- A redelivery without a timestamp is in doubt for an hour after the gap.
                    (select notification_id from recipient_message
                     where recipient = arg.recipient_hash and channel = own.channel and asked_at > near.sends_end
                        and asked_at <= near.sends_end + make_interval(secs => greatest(arg.period, 3600))
                     order by asked_at limit arg.max_searched)) m,
                    lateral (select * from notification where id = m.notification_id and id <> arg.own_id offset 0) n
                where case when arg.wants_repeats
                    then n.first_request_at > near.until and (n.phase in ('sending', 'sent') or n.doubt_since is not null)
                    else n.first_request_at <= near.sends_end and n.last_request_at >= near.since
                        -- Two notifications must not wait for each other, nor a repeat for one that is not due.
                        and (n.phase = 'sent' or own.is_unsent and n.doubt_generation = gap_generation()
                            and (n.send_at > now() or n.waits_since is not null and n.stream = own.stream) is not true) end
            )
            select own.is_unsent as "is_unsent!", early.is_early as "is_early!", near.since as "since!",
                near.sends_end as "sends_end!", own.due_at as "own_due_at?", own.ready_at as "own_ready_at!",
                other.id as "id?", other.content as "content?", other.may_be_sent is true as "may_be_sent!",
                other.due_at as "due_at?", coalesce(other.ready_at, now()) as "ready_at!"
            from own, near, early left join other on true"#
        );
        let (to, text) = (own.to.clone(), hash(&own.to, &own.content));
        let erased = Tombstone::of(&key, &own.to, &own.content).fingerprint();
        let is_same = move |stored: &Vec<u8>| match Tombstone::read(stored) {
            Some(tombstone) => tombstone.fingerprint() == erased,
            None => read_content(stored).is_ok_and(|it| hash(&to, &it) == text),
        };
        // Compared row by row, so that only one content is in memory.
        let query = query.map(move |row| {
            let (due_times, ready_at) = match wanted {
                Wanted::Originals => ([row.due_at, row.own_due_at], row.own_ready_at),
                Wanted::Repeats => ([row.own_due_at, row.due_at], row.ready_at),
            };
            let is_match =
                repeats_across_gap(due_times, ready_at, (row.since, row.sends_end), window)
                    && row.content.as_ref().is_some_and(&is_same);
            NearGap {
                is_unsent: row.is_unsent,
                is_early: row.is_early,
                others: Vec::from_iter(row.id.filter(|_| is_match).map(|id| (id, row.may_be_sent))),
            }
        });
        let rows = self.fetch_all(query).await?;
        Ok(rows.into_iter().reduce(|mut all, row| {
            all.others.extend(row.others);
            all
        }))
    }

    /// A repeat that waits must hold no reservation, or its original's resend would wait for it in turn.
    async fn release_text(&self, own: &Notification) -> Result<(), LedgerError> {
        let (hashes, with_ids) = self.same_text_hashes(own).await?;
        for hashes in std::iter::once(hashes).chain(with_ids) {
            let query = sqlx::query!(
                "delete from recent_text
                 where channel = $1 and (hash = $3 or hash between $4 and $5) and notification_id = $2 and awaited_by is null",
                &*own.channel,
                own.id,
                &hashes.plain[..],
                hashes.keyed,
                hashes.keyed_end,
            );
            self.execute(query).await?;
        }
        Ok(())
    }
}
