//! Chooses the index for a filter, so that listing stays fast on a large ledger. `super::notifications` reads the rows.

use std::cmp::Reverse;

use chrono::TimeDelta;
use uuid::Uuid;

use super::filter::{Filter, Moment, SortKey, Subset, moment_params};
use super::row::Row;
use super::stuck::MAX_DETAIL_MATCHES;
use super::time_ranges::{TimeRange, TimeRangeCursor};
use crate::claim::content::metadata_probes;
use crate::schema::indexes::{BY_END, BY_KEY, BY_METADATA, BY_RECIPIENT, BY_STREAM};
use crate::{Ledger, LedgerError};
use nuncio_domain::evidence::receipt::Delivery;
use nuncio_domain::phase::Phase;
use nuncio_domain::send::outcome::Doubt;

/// With more index matches than this, scanning the newest rows is faster than fetching each match.
const MAX_INDEX_MATCHES: u32 = 50_000;

/// The same limit for metadata, whose matches are spread over the whole table.
const MAX_METADATA_MATCHES: u32 = 10_000;

/// A receipt can precede the time at which statistics count its notification as sent, by up to a lease.
const MAX_RECEIPT_LEAD: TimeDelta = TimeDelta::hours(1);

const MAY_BE_IN_DOUBT: [Phase; 4] = [
    Phase::Queued,
    Phase::Sending,
    Phase::Parked,
    Phase::Unconfirmed,
];

/// The conditions of a filter that have an optional index.
#[derive(Clone, Copy, Debug, Default)]
pub(crate) struct IndexedConditions<'f> {
    /// To this recipient, in canonical form.
    pub to: Option<&'f str>,
    pub stream: Option<&'f str>,
    pub key_prefix: Option<&'f str>,
}

impl Filter {
    /// Splits the filter into parts that each have an index. Nearly all final rows are sent, and most open rows are
    /// scheduled.
    fn parts(&self) -> Vec<Self> {
        let is_any = self.phases.is_empty();
        let with_sent = self.cause.is_none() && (is_any || self.phases.contains(&Phase::Sent));
        if self.stuck || self.ids.is_some() || with_sent {
            return vec![self.clone()];
        }
        let phases = Phase::ALL.into_iter().filter(|phase| {
            (is_any || self.phases.contains(phase))
                && (self.cause.is_none() || MAY_BE_IN_DOUBT.contains(phase))
        });
        let (tried, others): (Vec<Phase>, Vec<Phase>) =
            phases.partition(|phase| self.is_tried(*phase));
        let others = others.into_iter().map(|phase| vec![phase]);
        let parts = Some(tried).filter(|tried| !tried.is_empty());
        let parts = parts.into_iter().chain(others).map(|phases| Self {
            phases,
            ..self.clone()
        });
        parts.collect()
    }

    /// Whether every match in this phase has been attempted.
    fn is_tried(&self, phase: Phase) -> bool {
        [Phase::Sending, Phase::Parked].contains(&phase)
            || (phase == Phase::Queued && self.has_only_attempted())
    }

    /// The optional indexes that can serve one of its conditions.
    pub fn optional_indexes(&self) -> Vec<&'static str> {
        let indexes = [
            (BY_RECIPIENT, self.to.is_some()),
            (BY_STREAM, self.stream.is_some()),
            (BY_KEY, self.key_prefix.is_some()),
            (BY_METADATA, !self.metadata.is_empty()),
        ];
        let applicable = indexes.into_iter().filter(|(_, applies)| *applies);
        applicable.map(|(name, _)| name).collect()
    }

    /// Only a gap puts a row in doubt before its first attempt.
    pub(super) fn has_only_attempted(&self) -> bool {
        self.cause.is_some_and(|it| it != Doubt::LedgerRestored)
            || self.subset == Some(Subset::Retrying)
    }
}

/// What a search reads of each notification.
trait Projection: Sized + Send {
    fn read(
        ledger: &Ledger,
        filter: &Filter,
        limit: u32,
    ) -> impl Future<Output = Result<Vec<Self>, LedgerError>> + Send;

    fn sort_key(&self) -> SortKey;
}

impl Projection for Row {
    async fn read(ledger: &Ledger, filter: &Filter, limit: u32) -> Result<Vec<Self>, LedgerError> {
        ledger.rows_in(filter, limit).await
    }

    fn sort_key(&self) -> SortKey {
        (Reverse(self.accepted_at), self.id)
    }
}

impl Projection for SortKey {
    async fn read(ledger: &Ledger, filter: &Filter, limit: u32) -> Result<Vec<Self>, LedgerError> {
        ledger.keys_in(filter, limit).await
    }

    fn sort_key(&self) -> SortKey {
        *self
    }
}

impl Ledger {
    /// Up to `limit` matching rows, newest first. With `stuck`, the oldest doubt comes first.
    pub async fn rows(&self, filter: &Filter, limit: u32) -> Result<Vec<Row>, LedgerError> {
        self.search(filter, limit).await
    }

    /// How many [rows](Ledger::rows) match, up to `limit`.
    pub async fn count_rows(&self, filter: &Filter, limit: u32) -> Result<usize, LedgerError> {
        Ok(self.search::<SortKey>(filter, limit).await?.len())
    }

    /// The ids of the matching [rows](Ledger::rows), up to `limit`.
    pub async fn row_ids(&self, filter: &Filter, limit: u32) -> Result<Vec<Uuid>, LedgerError> {
        let keys = self.search::<SortKey>(filter, limit).await?;
        Ok(keys.into_iter().map(|(_, id)| id).collect())
    }

    async fn search<T: Projection>(
        &self,
        filter: &Filter,
        limit: u32,
    ) -> Result<Vec<T>, LedgerError> {
        let resolved = Box::pin(self.resolve_to_ids(filter)).await?;
        let mut indexes = resolved.optional_indexes();
        indexes.retain(|_| resolved.ids.is_none() && !resolved.stuck);
        let mut valid = Vec::new();
        if !indexes.is_empty() {
            valid = self.valid_indexes(&indexes).await?;
            indexes.retain(|name| !valid.iter().any(|index| index == name));
        }
        match self.search_with(&resolved, &valid, limit).await {
            Err(error) if error.is_timeout() && !indexes.is_empty() => {
                Err(LedgerError::SearchTimeout {
                    error: error.into(),
                    indexes,
                })
            }
            result => result,
        }
    }

    /// `valid` has those of the filter's optional indexes that exist.
    async fn search_with<T: Projection>(
        &self,
        filter: &Filter,
        valid: &[String],
        limit: u32,
    ) -> Result<Vec<T>, LedgerError> {
        if filter.ids.is_none()
            && !filter.stuck
            && let Some(ids) = self.by_details(filter, valid).await?
        {
            let selection = Filter {
                ids: Some(ids),
                ..filter.clone()
            };
            return T::read(self, &selection, limit).await;
        }
        let parts = filter.parts();
        let mut rows: Vec<T> = Vec::new();
        for part in &parts {
            rows.extend(self.rows_of::<T>(part, limit).await?);
        }
        if parts.len() > 1 {
            rows.sort_by_key(T::sort_key);
            // A row may have moved from one part to another between the queries.
            rows.dedup_by_key(|row| row.sort_key());
            rows.truncate(usize::try_from(limit).unwrap_or(usize::MAX));
        }
        Ok(rows)
    }

    /// The rows of one of the filter's [parts](Filter::parts).
    async fn rows_of<T: Projection>(
        &self,
        part: &Filter,
        limit: u32,
    ) -> Result<Vec<T>, LedgerError> {
        let mut phases = part.phases.iter();
        let has_phases = !part.phases.is_empty();
        let is_tried = part.stuck || (has_phases && phases.all(|phase| part.is_tried(*phase)));
        if part.ids.is_none() && is_tried {
            // `open_ids` ignores these conditions, so the limit cannot apply yet.
            let max = if part.deliveries.is_empty() && part.subset.is_none() {
                limit
            } else {
                MAX_DETAIL_MATCHES
            };
            let open = Filter {
                ids: Some(self.open_ids(part, max).await?),
                ..part.clone()
            };
            return T::read(self, &open, limit).await;
        }
        if part.ids.is_some() {
            return T::read(self, part, limit).await;
        }
        if has_phases && !part.phases.contains(&Phase::Sent) {
            let ids = self.ended_ids(part, limit.max(MAX_INDEX_MATCHES)).await?;
            return T::read(
                self,
                &Filter {
                    ids,
                    ..part.clone()
                },
                limit,
            )
            .await;
        }
        let mut rows = Vec::new();
        let mut pages = TimeRangeCursor::of(part.since, part.until);
        while let Some((since, until)) = self.next_page(&mut pages).await? {
            let page = Filter {
                since,
                until,
                ..part.clone()
            };
            let found = u32::try_from(rows.len()).unwrap_or(u32::MAX);
            rows.extend(T::read(self, &page, limit.saturating_sub(found)).await?);
            if rows.len() >= limit as usize {
                break;
            }
            // Too few matches among the newest rows: they may be rare enough for the receipt index.
            if let Some(ids) = self.with_bad_receipts(part).await? {
                let selection = Filter {
                    ids: Some(ids),
                    ..part.clone()
                };
                return T::read(self, &selection, limit).await;
            }
        }
        Ok(rows)
    }

    /// Candidates from an index for one condition. `None` if no index applies, or there are too many.
    async fn by_details(
        &self,
        filter: &Filter,
        valid: &[String],
    ) -> Result<Option<Vec<Uuid>>, LedgerError> {
        if let (Some(Subset::Due), Some(channel)) = (filter.subset, &filter.channel) {
            return self.due_ids(channel).await;
        }
        if filter.subset == Some(Subset::ResendWaiting) {
            return self.pending_resends(None).await.map(Some);
        }
        let has = |name: &str| valid.iter().any(|index| index == name);
        let time = (filter.since, filter.until);
        let details = IndexedConditions {
            to: filter.to.as_deref().filter(|_| has(BY_RECIPIENT)),
            stream: filter.stream.as_deref().filter(|_| has(BY_STREAM)),
            key_prefix: filter.key_prefix.as_deref().filter(|_| has(BY_KEY)),
        };
        let (ids, max) = if valid.iter().any(|index| index != BY_METADATA) {
            (
                self.newest_with(details, time, MAX_INDEX_MATCHES).await?,
                MAX_INDEX_MATCHES,
            )
        } else if has(BY_METADATA) {
            let found = self.with_metadata(&filter.metadata, time, MAX_METADATA_MATCHES);
            (found.await?, MAX_METADATA_MATCHES)
        } else {
            return Ok(None);
        };
        Ok(Some(ids).filter(|ids| ids.len() < max as usize))
    }

    /// A channel's due notifications, which may be few among millions of scheduled ones. `None` if there are many.
    async fn due_ids(&self, channel: &str) -> Result<Option<Vec<Uuid>>, LedgerError> {
        let query = sqlx::query_scalar!(
            "select id from entry where channel = $1 and due_at <= now() order by due_at limit $2",
            channel,
            i64::from(MAX_INDEX_MATCHES),
        );
        let ids = self.fetch_all(query).await?;
        Ok(Some(ids).filter(|ids| ids.len() < MAX_INDEX_MATCHES as usize))
    }

    /// Candidates for `ended_since` in phases other than `sent`. `None` without it, or if there are `max` or more.
    async fn ended_ids(&self, part: &Filter, max: u32) -> Result<Option<Vec<Uuid>>, LedgerError> {
        if part.ended_since.is_none() || self.valid_indexes(&[BY_END]).await?.is_empty() {
            return Ok(None);
        }
        let (since, since_ago) = moment_params(part.ended_since);
        let query = sqlx::query_scalar!(
            // The subquery hides the phases from the planner, which rules out `entry_phase`.
            "select id from entry where phase = any((select $1::phase[])::phase[]) and phase <> 'sent'
                and in_period(settled_at, $2, $3, null, null) and ($4::text is null or channel = $4) limit $5",
            &part.phases as &[Phase],
            since,
            since_ago,
            part.channel,
            i64::from(max),
        );
        let ids = self.fetch_all(query).await?;
        Ok(Some(ids).filter(|ids| ids.len() < max as usize))
    }

    /// Up to `limit` notifications with these details, newest first.
    pub(crate) async fn newest_with(
        &self,
        details: IndexedConditions<'_>,
        (since, until): TimeRange,
        limit: u32,
    ) -> Result<Vec<Uuid>, LedgerError> {
        let (since, since_ago) = moment_params(since);
        let (until, until_ago) = moment_params(until);
        let query = sqlx::query_scalar!(
            r#"
            -- Materialized, or Postgres scans the time index until it has found enough.
            with found as materialized (
                select id, accepted_at from entry
                where ($1::text is null or lower(recipient) = lower($1))
                    and ($7::text is null or stream = $7)
                    and ($8::text is null or starts_with(key, $8))
                    and in_period(accepted_at, $2, $3, $4, $5)
                union all
                -- Copies whose message has such a key. The caller checks their other details.
                select notification_id, stored_at from message_copy
                where $8::text is not null and starts_with(message_key, $8) and notification_id <> message_id
            )
            select id as "id!" from found order by accepted_at desc, id limit $6
            "#,
            details.to,
            since,
            since_ago,
            until,
            until_ago,
            i64::from(limit),
            details.stream,
            details.key_prefix,
        );
        self.fetch_all(query).await
    }

    /// Up to `limit` candidates for this metadata. They are unordered, to avoid sorting a million rows only to find
    /// that they are too many. A separate statement, because `metadata_hashes` was added together with the index.
    async fn with_metadata(
        &self,
        metadata: &[(String, String)],
        (since, until): TimeRange,
        limit: u32,
    ) -> Result<Vec<Uuid>, LedgerError> {
        let (since, since_ago) = moment_params(since);
        let (until, until_ago) = moment_params(until);
        let query = sqlx::query_scalar!(
            r#"
            select id as "id!" from entry
            where metadata_hashes(content) @> array(
                    select unnest(metadata_hashes(note)) from unnest($1::bytea[]) note)
                -- Keeps Postgres from scanning the time index instead.
                and in_period(accepted_at + interval '0', $2, $3, $4, $5)
            limit $6
            "#,
            &metadata_probes(metadata),
            since,
            since_ago,
            until,
            until_ago,
            i64::from(limit),
        );
        self.fetch_all(query).await
    }

    /// Candidates from the receipt index, if the filter asks only for failed deliveries and there are few.
    async fn with_bad_receipts(&self, filter: &Filter) -> Result<Option<Vec<Uuid>>, LedgerError> {
        if !filter.has_only_bad_deliveries() {
            return Ok(None);
        }
        let since = match filter.ended_since {
            Some(sent) => Some(Moment::At(sent.at(self.now().await?) - MAX_RECEIPT_LEAD)),
            None => filter.since,
        };
        let (since, since_ago) = moment_params(since);
        // The codes only narrow the candidates, because reading each notification takes ten times as long:
        // `entry.delivery` decides.
        let query = sqlx::query!(
            r#"with coded as (
                select notification_id from receipt_code
                where delivery = any($4::delivery[]::text[]) and in_period(at, $1, $2, null, null) limit $3
             )
             select (select count(*) from coded) as "receipts!",
                array_agg(distinct e.id) filter (where e.delivery = any($4)) as ids
             from coded join entry e on e.id = coded.notification_id"#,
            since,
            since_ago,
            i64::from(MAX_INDEX_MATCHES),
            &filter.deliveries as &[Delivery],
        );
        let found = self.fetch_one(query).await?;
        let are_all = found.receipts < i64::from(MAX_INDEX_MATCHES);
        Ok(are_all.then(|| found.ids.unwrap_or_default()))
    }
}
