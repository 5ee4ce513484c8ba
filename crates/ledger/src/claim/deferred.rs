//! Inserts rows without claiming them: they wait for their turn in a stream or for a listing, may have been sent in a gap,
//! or are copies.

use std::collections::HashSet;

use uuid::Uuid;

use super::insert::{ClaimColumns, Inserted, InsertedBatch, insert_query};
use super::latest_only::RecipientColumns;
use super::{Claim, ClaimTerms, NewClaim};
use crate::restore::detection::VerifiedLedger;
use crate::statement::Rows;
use crate::{Ledger, LedgerError, seconds};
use nuncio_domain::evidence::gap::FENCE;
use nuncio_domain::phase::Phase;

/// Why rows are inserted without a claim.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum Deferral<'a> {
    /// Rows are queued, and those with a stream wait in line.
    Strict,
    /// Rows that are due go to the resolver, and with `latest` advance their streams.
    InDoubt { latest: bool },
    /// Rows are queued, unless they may have been sent in a gap. Those that are due advance their streams.
    ///
    /// The statement first locks the `messages` against a cancellation. Only a later statement of its transaction sees
    /// one for which it has waited.
    Copies { messages: &'a [Uuid] },
}

impl Ledger {
    /// Like [`Ledger::claim`], but rows with a stream wait in line, and the others are queued. A row that may have
    /// been sent in a gap goes to the resolver when its turn comes.
    pub async fn enqueue_strict(
        &self,
        terms: &ClaimTerms,
        batch: &[NewClaim],
        token: Uuid,
    ) -> Result<Vec<Claim>, LedgerError> {
        let new = ClaimColumns::of(batch);
        let inserted = self.insert_deferred(terms, batch, &new, Deferral::Strict, token);
        let queued = Inserted {
            phase: Phase::Queued,
            expires: None,
        };
        let written = InsertedBatch {
            exceptions: inserted.await?.into_iter().map(|id| (id, queued)).collect(),
            ..InsertedBatch::default()
        };
        self.claim_results(terms, batch, &new, &written, token)
            .await
    }

    /// Like [`Ledger::claim`], but new rows are in doubt, for the resolver. With `latest` they advance their streams,
    /// so that no older message is sent after them. Rows that [await a listing](Ledger::awaits_listing) are only queued.
    pub async fn claim_in_doubt(
        &self,
        terms: &ClaimTerms,
        batch: &[NewClaim],
        token: Uuid,
        latest: bool,
    ) -> Result<Vec<Claim>, LedgerError> {
        let new = ClaimColumns::of(batch);
        let inserted =
            self.insert_deferred(terms, batch, &new, Deferral::InDoubt { latest }, token);
        let mut inserted: HashSet<Uuid> = inserted.await?.into_iter().collect();
        let none = InsertedBatch::default();
        let mut results = self.claim_results(terms, batch, &new, &none, token).await?;
        for (claim, result) in batch.iter().zip(&mut results) {
            if inserted.remove(&claim.notification.id) {
                *result = if self.awaits_listing(claim) {
                    Claim::Queued
                } else {
                    Claim::InDoubt
                };
            }
        }
        Ok(results)
    }

    /// Returns the ids of the rows that are new.
    async fn insert_deferred(
        &self,
        terms: &ClaimTerms,
        batch: &[NewClaim],
        new: &ClaimColumns<'_>,
        deferral: Deferral<'_>,
        token: Uuid,
    ) -> Result<Vec<Uuid>, LedgerError> {
        let known = self.identified().await?;
        let recipients = RecipientColumns::of(terms, new, &*self.list_key().await?);
        let insert = self.deferred_insert(&known, terms, batch, new, &recipients, deferral, token);
        self.fetch_all(insert).await
    }

    /// The statement of [`Ledger::insert_deferred`].
    #[expect(
        clippy::too_many_arguments,
        reason = "they are the parameters of one statement"
    )]
    pub(super) fn deferred_insert(
        &self,
        known: &VerifiedLedger,
        terms: &ClaimTerms,
        batch: &[NewClaim],
        new: &ClaimColumns<'_>,
        recipients: &RecipientColumns,
        deferral: Deferral<'_>,
        token: Uuid,
    ) -> impl Rows<Uuid> + use<> {
        let (since, sends_end) = known.when_sent(batch);
        let listed = self
            .arrivals
            .iter()
            .flat_map(|it| it.listed.values().copied());
        let since = listed.chain(since).min();
        let is_strict = deferral == Deferral::Strict;
        let is_in_doubt = matches!(deferral, Deferral::InDoubt { .. });
        let messages = match deferral {
            Deferral::Copies { messages } => Some(messages),
            Deferral::Strict | Deferral::InDoubt { .. } => None,
        };
        let in_gap = batch
            .iter()
            .filter(|c| is_in_doubt && !self.awaits_listing(c) || self.may_have_lost(c));
        let in_gap: Vec<Uuid> = in_gap.map(|claim| claim.notification.id).collect();
        let waiting = batch.iter().filter(|claim| self.awaits_listing(claim));
        let waiting: Vec<Uuid> = waiting.map(|claim| claim.notification.id).collect();
        let query = insert_query!(
            "claim later",
            (new, terms, recipients),
            {
                "token": "uuid" = token,
                "ledger": "text" = known.heartbeat.identity,
                "occurrence_times": "timestamptz[]" = &new.occurrence_times as _,
                "is_strict": "bool" = is_strict,
                "advances_streams": "bool" = deferral == Deferral::InDoubt { latest: true },
                // Null unless the rows are copies.
                "message_ids": "uuid[]" = messages as _,
                "ids_in_gap": "uuid[]" = &in_gap,
                "sends_start": "timestamptz" = since,
                "sends_end": "timestamptz" = sends_end,
                "fence": "int" = FENCE,
                "ids_awaiting_listing": "uuid[]" = &waiting,
                "listing_deadline": "timestamptz" = self.arrivals.as_ref().and_then(|it| it.waits_until),
            },
            r#"
            -- Insert the rows whose keys are new: queued, in line, or in doubt for the resolver.
            inserted as (
                insert into entry (
                    id, channel, key, recipient, content, stream, seq, send_at, expires_at, provider, request_hash,
                    phase, attempt, sends, token, intake_token, due_at, waits_since,
                    first_request_at, last_request_at, doubt_since, doubt_cause, doubt_generation)
                select u.id, arg.channel, u.key, u.recipient, u.content, u.stream, u.seq, u.send_at,
                    u.expires_at, arg.provider, u.request_hash,
                    case when to_resolver then 'sending' else 'queued' end::phase,
                    case when to_resolver then arg.fence + 1 else 0 end, to_resolver::int,
                    case when to_resolver then gen_random_uuid() end, arg.token,
                    case when not waits then greatest(u.send_at, now(),
                        case when u.id = any(arg.ids_awaiting_listing) then arg.listing_deadline end) end,
                    case when waits then now() end,
                    case when in_gap then arg.sends_start end,
                    case when in_gap then arg.sends_end end,
                    case when in_gap then now() end,
                    case when in_gap then 'ledger_restored' end,
                    case when in_gap then gap_generation() end
                from arg, unnest(arg.ids, arg.keys, arg.recipients, arg.contents, arg.streams, arg.seqs,
                        arg.send_times, arg.expiry_times, arg.request_hashes, arg.occurrence_times)
                    as u(id, key, recipient, content, stream, seq, send_at, expires_at, request_hash, occurred_at),
                    lateral (select u.id = any(arg.ids_in_gap) as in_gap, arg.is_strict and u.stream is not null as waits,
                        not arg.is_strict and u.id = any(arg.ids_in_gap) and coalesce(u.send_at <= now(), true)
                            as to_resolver) state
                where (u.occurred_at is null or u.occurred_at > greatest(
                        now() - make_interval(secs => arg.retention), (select before from forgotten where one_row)))
                    -- Runs once, before the first row. The deadline applies after any wait for the locks.
                    and (select case when arg.message_ids is null or lock_messages(arg.message_ids, false)::text = ''
                        then coalesce(clock_timestamp() < arg.deadline, true) end from arg)
                    and (select require_ledger(arg.ledger))
                on conflict (id) do nothing
                returning id, stream, seq, attempt, send_at, waits_since, doubt_since
            ),
            -- Record the rows that only the gap puts in doubt, so that they can be released.
            releasable as (
                insert into gap_row (notification_id, since, scheduled, last_request_at)
                select id, arg.sends_start, (send_at > (select max(until) from gap)) is true, arg.sends_end
                from arg, inserted where doubt_since is not null
                on conflict do nothing
            ),
            -- Have workers poll the streams that gained a waiting row.
            polled as (
                insert into stream as s (channel, name, look_at)
                select distinct arg.channel, stream, now() from arg, inserted where waits_since is not null order by 2
                on conflict (channel, name) do update set look_at = now()
            ),
            -- Advance each stream to its newest row that may have been sent, or is a copy that is due.
            advanced as (
                insert into stream as s (channel, name, seq, taken_by)
                select distinct on (stream) arg.channel, stream, seq, id
                from arg, inserted
                where stream is not null
                    and (arg.advances_streams and attempt > 0
                        or arg.message_ids is not null and coalesce(send_at <= now(), true))
                order by stream, seq desc, id
                on conflict (name, channel) do update set
                    seq = greatest(s.seq, excluded.seq),
                    taken_by = case when s.seq >= excluded.seq then s.taken_by else excluded.taken_by end,
                    taken_at = now(),
                    before = s.seq
            ),
            -- Explain the doubt in the history.
            logged as (
                insert into history (notification_id, attempt, actor, event, detail)
                select id, attempt, 'ledger', 'decision',
                    'the message may have been sent in a gap in the ledger: in doubt'
                from arg, inserted where not arg.is_strict and doubt_since is not null
            )
            select id from inserted
            -- A write, which runs once and is always true: with `latest_only`, record when each new row was asked for.
            where (select arg.recipient_hashes is null or record_recipient_messages(
                arg.channel, arg.ids, arg.recipient_hashes, arg.asked_times, array(select id from inserted)) from arg)"#
        );
        query.map(|row| row.id)
    }
}
