//! Finds [controls](nuncio_domain::evidence::controls), and records the providers whose log lacks one.

use std::collections::HashSet;
use std::ops::Range;
use std::sync::Arc;
use std::time::Duration;

use chrono::{DateTime, Utc};
use uuid::Uuid;

use crate::claim::content::read_content;
use crate::{Ledger, LedgerError, age, count, seconds};
use nuncio_domain::evidence::controls::{Control, GROUP_SIZE};
use nuncio_domain::message::notification::{Content, Notification};

/// How many entries one search for controls passes, of any provider. It reads them all only if the provider has no
/// such traffic among them, which takes about 20 ms.
const MAX_SCANNED: i64 = 50_000;

/// How many candidates a search returns if headers hide some of the nearest. Their content must be read to tell.
const MAX_CANDIDATES: usize = 100;

/// How long a missing control is reported if nothing is found meanwhile.
const REPORTED_FOR: Duration = Duration::from_hours(24);

/// Whose controls to find.
pub struct ControlQuery<'a> {
    pub provider: &'a str,
    /// Each configured channel, with the scope in which its lookups search.
    pub scopes: &'a [(&'a str, String)],
    pub settle: Duration,
    pub retention: Duration,
    /// A notification in doubt that the period must include.
    pub including: Uuid,
    /// Whether lookups may miss an email with this content.
    pub is_hidden: &'a (dyn Fn(&Content) -> bool + Sync),
}

/// The candidates around a provider's notifications in doubt.
pub struct ControlCandidates {
    /// It spans the requests that are due to be in the log.
    pub period: Range<DateTime<Utc>>,
    /// In no order, and possibly repeated.
    pub controls: Vec<Control>,
    /// The database's clock.
    pub now: DateTime<Utc>,
}

/// What the lookup of a control needs.
pub struct ControlRow {
    /// After `keep_content`, its content has only metadata.
    pub notification: Notification,
    /// The send key that was accepted.
    pub generation: u32,
    pub provider_id: Option<String>,
    /// When its request can have been made.
    pub requested: Range<DateTime<Utc>>,
    /// The age of the start of that period.
    pub key_age: Duration,
    /// The age of its end.
    pub age: Duration,
}

/// A provider whose log does not show a control.
#[derive(Clone, Debug)]
pub struct MissingControl {
    pub provider: String,
    /// When the first one was missing.
    pub since: DateTime<Utc>,
}

impl Ledger {
    /// Finds candidates near both ends of the period in doubt.
    pub async fn control_candidates(
        &self,
        of: &ControlQuery<'_>,
    ) -> Result<ControlCandidates, LedgerError> {
        let mut found = self.search_controls(of, GROUP_SIZE).await?;
        if self.remove_hidden(of, &mut found.controls).await? {
            found = self.search_controls(of, MAX_CANDIDATES).await?;
            self.remove_hidden(of, &mut found.controls).await?;
        }
        Ok(found)
    }

    /// Returns whether any were removed.
    async fn remove_hidden(
        &self,
        of: &ControlQuery<'_>,
        controls: &mut Vec<Control>,
    ) -> Result<bool, LedgerError> {
        let ids: Vec<Uuid> = controls.iter().map(|one| one.id).collect();
        let hidden = self.emails_with(&ids, of.is_hidden).await?;
        controls.retain(|one| !hidden.contains(&one.id));
        Ok(!hidden.is_empty())
    }

    /// The emails among `ids` whose content matches.
    pub async fn emails_with(
        &self,
        ids: &[Uuid],
        matches: &(dyn Fn(&Content) -> bool + Sync),
    ) -> Result<HashSet<Uuid>, LedgerError> {
        if ids.is_empty() {
            return Ok(HashSet::new());
        }
        let query = sqlx::query!(
            "select id, content from entry where id = any($1) and not is_sms_recipient(recipient)",
            ids,
        );
        // Mapped row by row, so that only one content is in memory.
        let query = query
            .map(|row| matches(&read_content(&row.content).unwrap_or_default()).then_some(row.id));
        let found = self.run(async |connection| query.fetch_all(connection).await);
        Ok(found.await?.into_iter().flatten().collect())
    }

    /// Entries are indexed by intake time, so it also searches near the intake of those in doubt, which for scheduled
    /// or queued messages is long before their request.
    async fn search_controls(
        &self,
        of: &ControlQuery<'_>,
        per_search: usize,
    ) -> Result<ControlCandidates, LedgerError> {
        let (channels, scopes): (Vec<&str>, Vec<&str>) =
            (of.scopes.iter().map(|(name, scope)| (*name, &**scope))).unzip();
        let query = sqlx::query!(
            r#"
            with doubt as materialized (
                select coalesce(min(coalesce(first_request_at, accepted_at)), now()) as since,
                    coalesce(max(last_request_at), now()) as until,
                    min(accepted_at) as oldest, max(accepted_at) as newest
                from (
                    select first_request_at, last_request_at, accepted_at from entry
                    where channel = any($2) and due_at is not null and attempt > 0
                        and (phase = 'sending' and provider = $1 and doubt_since is not null
                            and last_request_at <= now() - make_interval(secs => $4)
                            and first_request_at > now() - make_interval(secs => $5)) is true
                    union all
                    select first_request_at, last_request_at, accepted_at from entry where id = $6) in_doubt
            )
            select since as "since!", until as "until!", now() as "now!",
                c.id as "id?", c.requested_at as "requested_at?", c.accepted_at as "accepted_at?"
            from doubt cross join lateral (values
                (since, false, null, since), (oldest, false, null, null), (oldest, true, null, null),
                (until, false, null, null), (until, true, null, null),
                (newest, false, until, null), (newest, true, until, null)
            ) as search(origin, is_forward, requested_from, accepted_by)
            left join lateral (
                select n.id, n.first_request_at as requested_at, n.settled_at as accepted_at
                from (
                    (select id, channel, provider, token, phase, due_at, first_request_at from entry
                     where is_forward and accepted_at >= origin order by accepted_at limit $7)
                    union all
                    (select id, channel, provider, token, phase, due_at, first_request_at from entry
                     where not is_forward and accepted_at < origin order by accepted_at desc limit $7)
                ) e cross join lateral (
                    -- The offset keeps this a nested loop, which ends with the last control needed.
                    select * from notification where id = e.id offset 0
                ) n
                where e.provider = $1 and e.channel = any($2) and e.due_at is null and e.phase in ('sending', 'sent')
                    and e.first_request_at > now() - make_interval(secs => $5)
                    and coalesce(e.first_request_at >= requested_from, true)
                    and coalesce(e.first_request_at <= accepted_by, true)
                    and coalesce(n.settled_at <= accepted_by, true)
                    and n.settled_by = 'answer' and n.recipient <> no_recipient()
                    and coalesce(n.delivery not in ('undelivered', 'bounced'), true)
                    -- Earlier releases recorded no scope, so their notifications qualify.
                    and coalesce((
                        select s.scope = ($3::text[])[array_position($2, e.channel)] from process_scope s
                        where (s.process, s.channel, s.provider) = (token_process(e.token), e.channel, $1)), true)
                limit $8
            ) c on true"#,
            of.provider,
            &channels as &[&str],
            &scopes as &[&str],
            seconds(of.settle),
            seconds(of.retention),
            of.including,
            MAX_SCANNED,
            i64::try_from(per_search).unwrap_or(i64::MAX),
        );
        let rows = self.fetch_all(query).await?;
        // Every search yields at least one row.
        let first = rows.first().ok_or(sqlx::Error::RowNotFound)?;
        let controls = rows.iter().filter_map(|row| {
            Some(Control {
                id: row.id?,
                requested_at: row.requested_at?,
                accepted_at: row.accepted_at?,
            })
        });
        Ok(ControlCandidates {
            period: first.since..first.until,
            controls: controls.collect(),
            now: first.now,
        })
    }

    /// Reads a control, unless it has ceased to be one.
    pub async fn control(&self, id: Uuid) -> Result<Option<ControlRow>, LedgerError> {
        let query = sqlx::query!(
            r#"select channel as "channel!", key as "key!", recipient as "recipient!", content as "content!",
                provider_id, expires_at, generation as "generation!", first_request_at as "first!", settled_at as "last!",
                extract(epoch from now() - first_request_at)::float8 as "key_age!",
                extract(epoch from now() - settled_at)::float8 as "age!"
               from notification
               where id = $1 and settled_by = 'answer' and recipient <> no_recipient() and first_request_at is not null
                and coalesce(delivery not in ('undelivered', 'bounced'), true)"#,
            id,
        );
        Ok(self.fetch_optional(query).await?.map(|row| ControlRow {
            notification: Notification {
                id,
                channel: Arc::from(row.channel),
                key: row.key,
                to: row.recipient,
                content: read_content(&row.content).unwrap_or_default(),
                send_at: None,
                expires_at: row.expires_at,
                occurred_at: None,
                stream: None,
                seq: None,
            },
            generation: count(row.generation),
            provider_id: row.provider_id,
            requested: row.first..row.last,
            key_age: age(row.key_age),
            age: age(row.age),
        }))
    }

    /// Records that a provider's log lacks this control.
    pub async fn record_missing_control(
        &self,
        provider: &str,
        id: Uuid,
    ) -> Result<(), LedgerError> {
        let query = sqlx::query!(
            "insert into missing_control as m (provider, notification_id) values ($1, $2)
             on conflict (provider) do update set notification_id = $2, missed_at = now(), checked_at = now(),
                since = case when m.missed_at > now() - make_interval(secs => $3) then m.since else now() end",
            provider,
            id,
            seconds(REPORTED_FOR),
        );
        self.execute(query).await?;
        Ok(())
    }

    /// Ends the report of a missing control.
    pub async fn clear_missing_control(&self, provider: &str) -> Result<(), LedgerError> {
        let query = sqlx::query!("delete from missing_control where provider = $1", provider);
        self.execute(query).await?;
        Ok(())
    }

    /// The missing controls of these providers.
    pub async fn missing_controls(
        &self,
        providers: &[String],
    ) -> Result<Vec<MissingControl>, LedgerError> {
        let query = sqlx::query_as!(
            MissingControl,
            "select provider, since from missing_control
             where provider = any($1) and missed_at > now() - make_interval(secs => $2) order by provider",
            providers,
            seconds(REPORTED_FOR),
        );
        self.fetch_all(query).await
    }

    /// Returns a provider's missing control, if no process has looked it up for `interval`.
    pub async fn claim_missing_control(
        &self,
        provider: &str,
        interval: Duration,
    ) -> Result<Option<Uuid>, LedgerError> {
        let query = sqlx::query_scalar!(
            "update missing_control set checked_at = now()
             where provider = $1 and checked_at <= now() - make_interval(secs => $2) returning notification_id",
            provider,
            seconds(interval),
        );
        self.fetch_optional(query).await
    }
}
