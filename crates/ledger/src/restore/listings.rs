//! What the listings of the providers' logs have shown about a gap, apart from the rows that the ledger has.
//!
//! A listing stores the records that no row accounts for. For a day, [new messages](super::arrivals) are compared with them.

use chrono::{DateTime, Utc};
use uuid::Uuid;

use crate::named_query::named_query;
use crate::suppression::key::ListKey;
use crate::{Ledger, LedgerError, seconds};
use nuncio_domain::evidence::absent_resend::MAX_DOUBT_AGE;
use nuncio_domain::evidence::matching::{exact_text, stable_recipient};
use nuncio_domain::message::identity::notification_of;

/// Rows per statement.
pub(super) const PAGE: usize = 5000;

/// The gaps of the last day for which a provider's log is listed: the latest, and earlier ones without a final listing.
#[derive(Clone, Copy, Debug)]
pub struct RecentGaps {
    pub since: DateTime<Utc>,
    /// The later of their last possible request and their detection, because an operator may have ended a gap too early.
    pub until: DateTime<Utc>,
    /// When the latest was noticed.
    pub noticed_at: DateTime<Utc>,
    /// The start of the last listing for it, and of the last that did not fail.
    pub tried_at: Option<DateTime<Utc>>,
    pub listed_at: Option<DateTime<Utc>>,
    pub now: DateTime<Utc>,
}

/// A listing that has ended.
#[derive(Clone, Copy, Debug)]
pub struct EndedListing {
    pub started_at: DateTime<Utc>,
    pub has_failed: bool,
    /// The log had settled when it started.
    pub is_settled: bool,
}

/// A message that a provider has sent in a gap, and that no request in the ledger accounts for.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct LostRecord<'a> {
    /// Unique in its listing.
    pub identity: &'a str,
    pub reference: Option<Uuid>,
    pub recipient: Option<&'a str>,
    pub text: Option<&'a str>,
    /// Its send key names a notification that has arrived since.
    pub has_row: bool,
}

/// The keyed hash of the part of a recipient that providers do not rewrite.
pub(super) fn recipient_hash(key: &ListKey, to: &str) -> Vec<u8> {
    key.hash(stable_recipient(to).as_deref().unwrap_or(to))
}

/// The keyed hash of a recipient and a text or subject. `None` if the text is redacted.
pub(super) fn fingerprint(key: &ListKey, to: &str, text: &str) -> Option<Vec<u8>> {
    let both = format!("{}\n{}", to.to_ascii_lowercase(), exact_text(text)?);
    Some(key.hash_bytes(both.as_bytes()))
}

impl Ledger {
    /// `None` if no gap of the last day may have lost writes.
    pub async fn recent_gaps(&self, provider: &str) -> Result<Option<RecentGaps>, LedgerError> {
        let query = sqlx::query_as!(
            RecentGaps,
            r#"with recent as (
                select * from gap where released is distinct from 'all' and noticed_at > now() - make_interval(secs => $2)
             ), listed as (
                select min(since) as since, max(greatest(sends_end, noticed_at)) as until, max(noticed_at) as noticed_at
                from recent g
                where noticed_at = (select max(noticed_at) from recent) or not exists (
                    select from gap_listing where noticed_at = g.noticed_at and provider = $1 and is_final)
                having count(*) > 0
             )
             select since as "since!", until as "until!", g.noticed_at as "noticed_at!", tried_at as "tried_at?",
                listed_at as "listed_at?", now() as "now!"
             from listed g left join gap_listing l on l.noticed_at = g.noticed_at and l.provider = $1"#,
            provider,
            seconds(MAX_DOUBT_AGE),
        );
        Ok(self.fetch_all(query).await?.pop())
    }

    /// Records a listing for each of these gaps.
    pub async fn record_gap_listing(
        &self,
        provider: &str,
        gaps: &RecentGaps,
        listing: EndedListing,
    ) -> Result<(), LedgerError> {
        let query = named_query!(
            "record a gap's listing",
            {
                "provider": "text" = provider,
                "since": "timestamptz" = gaps.since,
                "latest": "timestamptz" = gaps.noticed_at,
                "started_at": "timestamptz" = listing.started_at,
                "has_failed": "bool" = listing.has_failed,
                "is_settled": "bool" = listing.is_settled,
            },
            "insert into gap_listing as l (noticed_at, provider, tried_at, listed_at, is_final)
             select distinct g.noticed_at, arg.provider, started_at, case when not has_failed then started_at end,
                is_settled and not has_failed
             from arg, gap g where g.since >= arg.since and g.noticed_at <= arg.latest order by 1
             on conflict (noticed_at, provider) do update set tried_at = greatest(l.tried_at, excluded.tried_at),
                listed_at = greatest(l.listed_at, excluded.listed_at), is_final = l.is_final or excluded.is_final"
        );
        self.execute(query).await.map(drop)
    }

    /// Stores records, unless an earlier listing has. Of a recipient whom `forget` has erased, it stores only the send key.
    pub async fn store_lost_records(
        &self,
        gaps: &RecentGaps,
        records: &[LostRecord<'_>],
    ) -> Result<(), LedgerError> {
        for records in records.chunks(PAGE) {
            let key = self.list_key().await?;
            let column = |value: &dyn Fn(&LostRecord<'_>) -> Option<Vec<u8>>| {
                Vec::from_iter(records.iter().map(value))
            };
            let identities = column(&|it| {
                let own = format!("{}\n{}", it.identity, it.recipient.unwrap_or_default());
                Some(key.hash(&it.reference.map_or(own, |key| key.to_string())))
            });
            let addresses = column(&|it| Some(key.hash(it.recipient?)));
            let recipients = column(&|it| Some(recipient_hash(&key, it.recipient?)));
            let fingerprints = column(&|it| {
                fingerprint(&key, it.recipient?, it.text?).filter(|_| it.reference.is_none())
            });
            let named = Vec::from_iter(records.iter().map(|it| it.reference.map(notification_of)));
            let has_rows = Vec::from_iter(records.iter().map(|it| it.has_row));
            let query = named_query!(
                "store a gap's lost records",
                {
                    "noticed_at": "timestamptz" = gaps.noticed_at,
                    "since": "timestamptz" = gaps.since,
                    "identities": "bytea[]" = &identities as _,
                    "named": "uuid[]" = &named as _,
                    "addresses": "bytea[]" = &addresses as _,
                    "recipients": "bytea[]" = &recipients as _,
                    "fingerprints": "bytea[]" = &fingerprints as _,
                    "has_rows": "bool[]" = &has_rows,
                },
                ", found as materialized (
                    select u.* from arg,
                        unnest(arg.identities, arg.named, arg.addresses, arg.recipients, arg.fingerprints, arg.has_rows)
                            as u(identity, id, address, recipient, fingerprint, has_row)
                 ), taken as (
                    update gap_record set taken_by = notification_id
                    where identity = any(array(select identity from found where has_row)) and (taken_by is null) is true
                 )
                 insert into gap_record (identity, since, noticed_at, notification_id, recipient, fingerprint, taken_by)
                 select u.identity, arg.since, arg.noticed_at, u.id,
                    case when not is_erased then u.recipient end, case when not is_erased then u.fingerprint end,
                    case when has_row then u.id end
                 from arg, found u,
                    lateral (select exists (select from erasure e where e.recipient = u.address and e.at >= arg.since)
                        as is_erased) erased
                 where u.id is not null or u.fingerprint is not null and not is_erased
                 order by u.identity
                 -- `do update` would lock the stored records, and an arrival skips a locked one.
                 on conflict do nothing"
            );
            self.execute(query).await?;
        }
        Ok(())
    }

    /// Erases the hashes of a recipient and their texts.
    pub async fn forget_in_gap_listings(&self, recipient: &str) -> Result<(), LedgerError> {
        let query = sqlx::query!(
            "with records as (update gap_record set recipient = null, fingerprint = null where recipient = $1)
             delete from gap_arrival where recipient = $1",
            recipient_hash(&*self.list_key().await?, recipient),
        );
        self.execute(query).await.map(drop)
    }

    /// Deletes what was listed for the gaps that were noticed more than a day ago, and everything if the others lost nothing.
    pub async fn prune_gap_listings(&self) -> Result<(), LedgerError> {
        loop {
            let query = named_query!(
                "prune the listings of old gaps",
                { "max_age": "float8" = seconds(MAX_DOUBT_AGE), "page_size": "bigint" = PAGE as i64, },
                r#", recent as (
                    select min(noticed_at) as noticed_at from arg, gap
                    where released is distinct from 'all' and noticed_at > now() - make_interval(secs => arg.max_age)
                ), old as (select coalesce(noticed_at, 'infinity') as before from recent),
                listings as (
                    delete from gap_listing where noticed_at < (select before from old)
                ), runs as (
                    update reconcile_run set name = ''
                    where starts_with(name, 'gap ') and lease_ends <= now() and (select noticed_at from recent) is null
                ), records as (
                    delete from gap_record where ctid = any(array(
                        select ctid from gap_record where noticed_at < (select before from old)
                        limit (select page_size from arg)))
                    returning 1
                ), arrivals as (
                    delete from gap_arrival where ctid = any(array(
                        select ctid from gap_arrival where noticed_at < (select before from old)
                        limit (select page_size from arg)))
                    returning 1
                )
                select exists (select from records) or exists (select from arrivals) as "may_have_more!""#
            );
            if !self.fetch_one(query).await?.may_have_more {
                break;
            }
        }
        while self.prune_runs().await? {}
        Ok(())
    }
}
