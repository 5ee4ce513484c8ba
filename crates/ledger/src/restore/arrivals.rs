//! Compares the new messages of the day after a gap with [the records](super::listings) whose rows the gap has lost.
//!
//! A record matches by its send key and recipient. A record without a send key matches by its recipient and text, but
//! only one message, which must be undated or dated before the gap was noticed.
//!
//! | the record is stored | the message |
//! |---|---|
//! | before the message arrives | is inserted in doubt, like one that is dated in the gap |
//! | before the message is claimed | is put in doubt |
//! | later | is counted as a possible duplicate |
//!
//! The resolver then settles the doubt from the log. To make the last case rare, messages wait for the first listing.
//! An arrival and a listing each write before they search for the other, so at least one finds the other.
//!
//! A message takes its record before it is inserted. If that insert fails, the application may retry under another key,
//! so another message can take over the record until the first has a row. If two inserts overlap, both are then in doubt.

use std::collections::{HashMap, HashSet};
use std::sync::Arc;
use std::time::{Duration, Instant};

use chrono::{DateTime, Utc};
use uuid::Uuid;

use super::listings::{PAGE, fingerprint, recipient_hash};
use crate::claim::NewClaim;
use crate::named_query::named_query;
use crate::suppression::key::ListKey;
use crate::{Ledger, LedgerError, seconds};
use nuncio_domain::evidence::gap::may_precede;

/// The longest wait of a message for the first listing. One that expires within twice this time does not wait.
const MAX_WAIT: Duration = Duration::from_mins(1);

/// What a channel's new messages wait for.
pub struct ArrivalTerms<'a> {
    /// Its providers whose logs are listed at once.
    pub providers: Vec<&'a str>,
    /// Login codes do not wait.
    pub may_wait: bool,
}

/// What the listings say about a batch of new messages.
#[derive(Debug, Default)]
pub(crate) struct Arrivals {
    /// Those that a record may be, each with the start of that record's gap.
    pub listed: HashMap<Uuid, DateTime<Utc>>,
    /// They wait for the first listing, at most until `waits_until`.
    pub waiting: HashSet<Uuid>,
    pub waits_until: Option<DateTime<Utc>>,
}

/// What identifies a message in a log.
struct Arrival {
    id: Uuid,
    recipient: Vec<u8>,
    /// `None` if only its send key can.
    fingerprint: Option<Vec<u8>>,
}

impl Arrival {
    fn of(claim: &NewClaim, key: &ListKey, noticed_at: DateTime<Utc>) -> Self {
        let (to, content) = (&claim.notification.to, &claim.notification.content);
        let text = if to.contains('@') {
            content.subject.as_deref()
        } else {
            content.text.as_deref()
        };
        Self {
            id: claim.notification.id,
            recipient: recipient_hash(key, to),
            fingerprint: text
                .filter(|_| may_precede(&claim.notification, noticed_at))
                .and_then(|text| fingerprint(key, to, text)),
        }
    }
}

impl Ledger {
    /// Compares new messages with the listings of a recent gap. Call it on a [pinned](Ledger::pin) handle, and insert the
    /// messages through the handle that it returns. Needs no statement without such a gap.
    pub async fn compare_arrivals(
        self,
        claims: &[NewClaim],
        terms: &ArrivalTerms<'_>,
    ) -> Result<Self, LedgerError> {
        let known = self.pinned.as_ref();
        let recent = known.filter(|it| it.recent_until > Some(Instant::now()));
        let Some(noticed_at) = recent.and_then(|it| it.noticed_at) else {
            return Ok(self);
        };
        let key = self.list_key().await?;
        let arrivals = Vec::from_iter(claims.iter().map(|it| Arrival::of(it, &key, noticed_at)));
        let mut unsure = Vec::from_iter(claims.iter().zip(&arrivals));
        unsure.retain(|(claim, _)| !self.may_have_lost(claim));
        let mut found = self.store_arrivals(&unsure, terms, noticed_at).await?;
        found.listed = self.take_records(&arrivals, false).await?;
        found.waiting.retain(|id| !found.listed.contains_key(id));
        Ok(Self {
            arrivals: Some(Arc::new(found)),
            ..self
        })
    }

    /// Whether a new message is stored without a claim, to wait for the first listing of a gap.
    #[must_use]
    pub fn awaits_listing(&self, claim: &NewClaim) -> bool {
        let arrivals = self.arrivals.as_ref();
        arrivals.is_some_and(|it| it.waiting.contains(&claim.notification.id))
    }

    /// Stores the messages without a row, unless the final listings have already shown that none is a lost one. One that
    /// is dated after the detection does not wait, but a listing may have its send key, and cannot see its row yet.
    async fn store_arrivals(
        &self,
        unsure: &[(&NewClaim, &Arrival)],
        terms: &ArrivalTerms<'_>,
        noticed_at: DateTime<Utc>,
    ) -> Result<Arrivals, LedgerError> {
        if unsure.is_empty() {
            return Ok(Arrivals::default());
        }
        let messages = || unsure.iter().map(|it| &it.0.notification);
        let precedes = Vec::from_iter(messages().map(|it| may_precede(it, noticed_at)));
        let query = named_query!(
            "store the arrivals after a gap",
            {
                "noticed_at": "timestamptz" = noticed_at,
                "providers": "text[]" = &terms.providers as &[&str],
                "max_wait": "float8" = terms.may_wait.then_some(seconds(MAX_WAIT)),
                "ids": "uuid[]" = &Vec::from_iter(messages().map(|it| it.id)),
                "recipients": "bytea[]" = &Vec::from_iter(unsure.iter().map(|it| &it.1.recipient[..])) as _,
                "fingerprints": "bytea[]" = &Vec::from_iter(unsure.iter().map(|it| it.1.fingerprint.as_deref())) as _,
                "expiry_times": "timestamptz[]" = &Vec::from_iter(messages().map(|it| it.expires_at)) as _,
                "precedes": "bool[]" = &precedes,
            },
            ", listings as materialized (
                select count(*) as tried, count(*) filter (where is_final) as final
                from arg, gap_listing l where l.noticed_at = arg.noticed_at and l.provider = any(arg.providers)
             )
             insert into gap_arrival (notification_id, noticed_at, recipient, fingerprint, waits_until)
             select distinct on (u.id) u.id, arg.noticed_at, u.recipient, u.fingerprint,
                case when may_precede and tried < cardinality(arg.providers)
                        and coalesce(expires_at > now() + make_interval(secs => 2 * max_wait), true)
                    then now() + make_interval(secs => max_wait) end
             from arg, listings, unnest(arg.ids, arg.recipients, arg.fingerprints, arg.expiry_times, arg.precedes)
                as u(id, recipient, fingerprint, expires_at, may_precede)
             where (select true from entry where id = u.id) is null and (final < cardinality(arg.providers)
                or (select true from gap_record where fingerprint = u.fingerprint limit 1))
             order by u.id
             on conflict (notification_id) do update set waits_until = excluded.waits_until
             returning notification_id, waits_until"
        );
        let mut waiting = self.fetch_all(query).await?;
        waiting.retain(|it| it.waits_until.is_some());
        Ok(Arrivals {
            listed: HashMap::new(),
            waits_until: waiting.first().and_then(|it| it.waits_until),
            waiting: waiting.iter().map(|it| it.notification_id).collect(),
        })
    }

    /// Gives each of these messages a record that matches it, and returns those that have one. Unless they `are_stored`,
    /// only messages without a row get one, and the caller inserts those in doubt.
    async fn take_records(
        &self,
        arrivals: &[Arrival],
        are_stored: bool,
    ) -> Result<HashMap<Uuid, DateTime<Utc>>, LedgerError> {
        let query = named_query!(
            "take the records of a gap",
            {
                "ids": "uuid[]" = &Vec::from_iter(arrivals.iter().map(|it| it.id)),
                "recipients": "bytea[]" = &Vec::from_iter(arrivals.iter().map(|it| &it.recipient[..])) as _,
                "fingerprints": "bytea[]" = &Vec::from_iter(arrivals.iter().map(|it| it.fingerprint.as_deref())) as _,
                "are_stored": "bool" = are_stored,
            },
            r#", wanted as materialized (
                select distinct u.id, u.fingerprint, has_row, (select identity from gap_record r
                    where notification_id = u.id and coalesce(r.recipient = u.recipient, true) and taken_by is null limit 1)
                from arg, unnest(arg.ids, arg.recipients, arg.fingerprints) as u(id, recipient, fingerprint),
                    lateral (select (select true from entry where id = u.id) is true as has_row) stored
                where (select true from gap_record where taken_by = u.id limit 1) is null and (arg.are_stored or not has_row)
            ), matched as materialized (
                select id, identity from wanted where identity is not null
                union all
                -- One search for each text: a second would not see the rows that this statement has updated.
                select m.* from arg, (
                    select fingerprint, array_agg(id order by not has_row, id) as ids from wanted
                    where identity is null and fingerprint is not null group by 1
                ) w, unnest(w.ids, array(
                    select identity from gap_record r where r.fingerprint = w.fingerprint and (taken_by is null
                        -- Its taker was never stored, and is not about to be stored with these messages.
                        or (arg.are_stored or taken_by <> all(arg.ids)) and (select true from entry where id = taken_by) is null)
                    order by taken_by is not null, identity limit cardinality(w.ids) for update skip locked)) m(id, identity)
            ), taken as (
                update gap_record r set taken_by = m.id, is_applied = not arg.are_stored
                from arg, matched m where r.identity = m.identity and (r.taken_by is null or r.notification_id is null)
                returning r.taken_by, r.since
            )
            select taken_by as "id!", since as "since!" from taken
            union select taken_by, since from arg, gap_record where taken_by = any(arg.ids)"#
        );
        let taken = self.fetch_all(query.map(|row| (row.id, row.since))).await?;
        Ok(HashMap::from_iter(taken))
    }

    /// Gives the records of a new listing to the messages that have arrived before it.
    pub async fn match_arrivals(&self) -> Result<(), LedgerError> {
        let mut after = Uuid::nil();
        loop {
            let query = sqlx::query_as!(
                Arrival,
                "select notification_id as id, recipient, fingerprint from gap_arrival
                 where notification_id > $1 and exists (select from gap_record where not is_applied)
                 order by 1 limit $2",
                after,
                PAGE as i64,
            );
            let page = self.fetch_all(query).await?;
            let Some(last) = page.last() else {
                return Ok(());
            };
            after = last.id;
            self.take_records(&page, true).await?;
        }
    }

    /// Acts on the records that a channel's stored messages have taken. A message that is being sent is left for a later
    /// call. Returns the number of possible duplicates that it has counted.
    pub async fn apply_lost_records(&self, channel: &str) -> Result<u64, LedgerError> {
        let mut counted = 0;
        loop {
            let query = sqlx::query!(
                r#"with latest as (
                    select sends_end from gap where released is distinct from 'all'
                    order by noticed_at desc limit 1
                ), taken as materialized (
                    select identity, r.since, n.id, is_unclaimed,
                        not is_in_gap and (phase = 'sent' or doubt_since is not null) as is_copy
                    from gap_record r
                    cross join lateral (select * from notification where id = r.taken_by offset 0) n
                    cross join lateral (select (n.doubt_generation = gap_generation()) is true as is_in_gap,
                        n.phase = 'queued' and n.sends = 0 and n.doubt_since is null as is_unclaimed) state
                    where taken_by is not null and not is_applied and n.channel = $1 and exists (select from latest)
                        and (is_in_gap or is_unclaimed or n.phase not in ('queued', 'sending'))
                    limit $2 for update of r skip locked
                ), locked as materialized (
                    select id from entry where id = any(array(select id from taken)) order by id for update
                ), doubted as (
                    update entry e set first_request_at = t.since, last_request_at = g.sends_end, doubt_since = now(),
                        doubt_cause = 'ledger_restored', doubt_generation = gap_generation(),
                        due_at = case when e.due_at is not null then greatest(e.send_at, now()) end
                    from latest g, taken t
                    where e.id = any(array(select id from locked)) and e.id = t.id and t.is_unclaimed
                        and (e.phase = 'queued' and e.sends = 0 and e.doubt_since is null) is true
                    returning e.id, e.attempt, t.since, g.sends_end
                ), releasable as (
                    insert into gap_row (notification_id, since, scheduled, last_request_at)
                    select id, since, false, sends_end from doubted on conflict do nothing
                ), counted as (
                    update entry set possible_duplicates = possible_duplicates + 1
                    where id = any(array(select id from locked join taken using (id) where is_copy))
                    returning id, attempt
                ), logged as (
                    insert into history (notification_id, attempt, actor, event, detail)
                    select id, attempt, 'ledger', 'decision',
                        'a provider''s log has a message like it from a gap in the ledger: ' || result
                    from (select id, attempt, 'in doubt' as result from doubted
                        union all select id, attempt, 'a possible duplicate' from counted) changed
                ), applied as (
                    update gap_record set is_applied = true where identity = any(array(
                        select identity from taken where not is_unclaimed or id in (select id from doubted)))
                )
                select (select count(*) from counted) as "counted!", (select count(*) from taken) = $2 as "has_more!""#,
                channel,
                PAGE as i64,
            );
            let page = self.fetch_one(query).await?;
            counted += page.counted.unsigned_abs();
            if !page.has_more {
                return Ok(counted);
            }
        }
    }

    /// Puts those of these rows in doubt that still wait for the first listing, which may show that they were sent.
    pub(crate) async fn doubt_waiting_arrivals(&self, ids: &[Uuid]) -> Result<(), LedgerError> {
        let query = sqlx::query!(
            "with waiting as (
                select e.id, g.since, g.sends_end
                from gap_arrival a join gap g using (noticed_at) join entry e on e.id = a.notification_id
                where a.notification_id = any($1) and a.waits_until > now() and g.released is distinct from 'all'
                    and (e.phase = 'queued' and e.sends = 0 and e.doubt_since is null) is true
                order by e.id for update of e
             )
             update entry e set first_request_at = w.since, last_request_at = w.sends_end, doubt_since = now(),
                doubt_cause = 'ledger_restored', doubt_generation = gap_generation()
             from waiting w where e.id = w.id",
            ids,
        );
        self.execute(query).await.map(drop)
    }

    /// Ends the wait of a channel's messages, once the log of each of these providers has been listed or has failed.
    pub async fn end_listing_waits(
        &self,
        channel: &str,
        providers: &[&str],
    ) -> Result<(), LedgerError> {
        loop {
            let query = sqlx::query!(
                "with ended as materialized (
                    select e.id, e.phase = 'queued' and e.due_at = a.waits_until as is_delayed
                    from gap_arrival a join entry e on e.id = a.notification_id
                    where a.waits_until > now() and (e.channel = $1) is true
                        and (select count(*) from gap_listing where noticed_at = a.noticed_at and provider = any($2))
                            = cardinality($2)
                        and (select true from gap_record where taken_by = e.id limit 1) is null
                    limit $3 for update of e skip locked
                 ), due as (
                    update entry set due_at = greatest(send_at, now())
                    where id = any(array(select id from ended where is_delayed))
                 )
                 update gap_arrival set waits_until = null where notification_id = any(array(select id from ended))",
                channel,
                providers as &[&str],
                PAGE as i64,
            );
            if self.execute(query).await? < PAGE as u64 {
                return Ok(());
            }
        }
    }
}
