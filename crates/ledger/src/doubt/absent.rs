//! The notifications that `resend_absent` may resend, the schedule of its listings, and the resend itself.

use std::time::Duration;

use chrono::{DateTime, Utc};
use sqlx::Connection as _;
use uuid::Uuid;

use crate::claim::content::{read_content, read_for_sending};
use crate::named_query::named_query;
use crate::transition::Move;
use crate::{Ledger, LedgerError, age, count, seconds};
use nuncio_domain::evidence::absent_resend::DoubtHistory;
use nuncio_domain::evidence::matching::Period;
use nuncio_domain::gate::hours::{AllowedTimes, Hours};
use nuncio_domain::gate::send_window::SendWindow;
use nuncio_domain::message::notification::Notification;
use nuncio_domain::send::outcome::Doubt;
use nuncio_domain::time_zone::TimeZone;

/// A notification in doubt that has no request in flight.
#[derive(Clone, Debug)]
pub struct AbsenceCandidate {
    pub id: Uuid,
    pub channel: String,
    pub attempt: u32,
    pub generation: u32,
    /// From its first request to its last.
    pub requests: Period,
    pub history: DoubtHistory,
    /// The log scope of all its requests. `None` if one is unknown or went elsewhere.
    pub scope: Option<String>,
    /// The provider has accepted a later request, with which its log can be tested.
    pub has_later_acceptance: bool,
    /// The recipient's, if the message gives it.
    pub time_zone: Option<TimeZone>,
    pub hours: Option<Box<Hours>>,
    pub now: DateTime<Utc>,
}

impl AbsenceCandidate {
    /// Its history, in which the doubt has aged only while the channel's `window` and its own hours were open.
    #[must_use]
    pub fn history_within(&self, window: Option<&SendWindow>) -> DoubtHistory {
        let age = self.history.doubt_age;
        DoubtHistory {
            doubt_age: self
                .allowed_times(window)
                .open_time(self.now - age..self.now),
            ..self.history
        }
    }

    #[must_use]
    pub fn allowed_times<'a>(&'a self, window: Option<&'a SendWindow>) -> AllowedTimes<'a> {
        AllowedTimes {
            window,
            zone: self.time_zone,
            hours: self.hours.as_deref(),
        }
    }
}

/// When the resolvers list a provider's log for `resend_absent`.
#[derive(Clone, Copy, Debug)]
pub struct AbsenceSchedule {
    pub is_paused: bool,
    pub now: DateTime<Utc>,
}

impl Ledger {
    /// The candidates at a provider, oldest first: those with these `ids`, and all on these `channels`, except those that
    /// have been parked for longer than `max_age`.
    pub async fn absence_candidates(
        &self,
        provider: &str,
        channels: &[&str],
        max_age: Duration,
        ids: &[Uuid],
    ) -> Result<Vec<AbsenceCandidate>, LedgerError> {
        let query = named_query!(
            "find candidates for resend_absent",
            {
                "provider": "text" = provider,
                "channels": "text[]" = channels as &[&str],
                "ids": "uuid[]" = ids,
                "max_age": "float8" = seconds(max_age),
            },
            r#", found as (
                select id from arg, entry
                where channel = any(arg.channels) and due_at is not null and attempt > 0 and doubt_since is not null
                union
                select id from arg, entry
                where cardinality(arg.channels) > 0 and (channel = any(arg.channels)) is true
                    and parked_at > now() - make_interval(secs => arg.max_age)
                union
                select unnest(ids) from arg
            )
            select n.id as "id!", n.channel as "channel!", n.attempt as "attempt!", n.generation as "generation!",
                n.sends as "sends!", n.doubt_cause as "cause!", n.phase = 'parked' as "is_parked!",
                coalesce(case when n.generation = 1 then n.first_request_at end, n.accepted_at) as "first_request_at!",
                n.last_request_at as "last_request_at!", now() as "now!",
                case when position('time_zone":"'::bytea in n.content) > 0 then n.content end as "content_with_zone?",
                extract(epoch from now() - n.last_request_at)::float8 as "last_request_age!",
                extract(epoch from now() - n.doubt_since)::float8 as "doubt_age!",
                counted_resends(n.id, n.possible_duplicates) as "possible_duplicates!",
                n.doubt_generation = gap_generation() or exists (
                    select from gap where noticed_at >= n.doubt_since and released is distinct from 'all'
                ) as "was_restored!",
                (select true from unread_answer where notification_id = n.id limit 1) is true as "was_unclassified!",
                (select true from provider_request where notification_id = n.id and resent_absent_at is not null
                    limit 1) is true as "was_resent!",
                (n.expires_at <= now() or (select is_behind_stream(n.seq, n.id, s.seq, s.taken_by) from stream s
                    where s.channel = n.channel and s.name = n.stream)) is true as "is_outdated!",
                (select requested_at > n.last_request_at from last_acceptance a where a.provider = n.provider) is true
                    as "has_later_acceptance!",
                -- Each request has a record, and either sent nothing or is in doubt at this provider.
                (select count(*) > counted_resends(n.id, n.possible_duplicates)
                    and bool_and(r.outcome = 'not_sent' or r.outcome = 'unknown' and r.provider = n.provider)
                    from notification_requests(n.id) r) is true as "has_one_provider!",
                (select case when count(distinct scope) = 1 and count(scope) = count(*) then min(scope) end from (
                    select scope from request_scope where notification_id = n.id and generation <> gap_generation()
                    union all
                    -- Until a takeover records the scope of the last request, the row's owner is its sender.
                    select (select scope from process_scope p
                        where (p.process, p.channel, p.provider) = (token_process(n.token), n.channel, n.provider))
                    where not exists (select from request_scope s
                        where s.notification_id = n.id and s.last_request_at = n.last_request_at)
                ) scopes) as "scope?"
            from arg, found cross join lateral (select * from entry where id = found.id offset 0) n
            where n.provider = arg.provider and n.phase in ('sending', 'parked') and n.doubt_since is not null
                and n.delivery is null and n.last_request_at <= now()
            order by n.last_request_at"#
        );
        let candidates = query.map(|row| {
            let content = row
                .content_with_zone
                .and_then(|it| read_content(&it).ok())
                .unwrap_or_default();
            AbsenceCandidate {
                id: row.id,
                channel: row.channel,
                attempt: count(row.attempt),
                generation: count(row.generation),
                requests: (row.first_request_at, row.last_request_at),
                history: DoubtHistory {
                    is_parked: row.is_parked,
                    cause: Doubt::from_name(&row.cause),
                    doubt_age: age(row.doubt_age),
                    last_request_age: age(row.last_request_age),
                    sends: count(row.sends),
                    possible_duplicates: count(row.possible_duplicates),
                    was_restored: row.was_restored,
                    was_unclassified: row.was_unclassified,
                    was_resent: row.was_resent,
                    is_outdated: row.is_outdated,
                },
                scope: row.scope.filter(|_| row.has_one_provider),
                has_later_acceptance: row.has_later_acceptance,
                time_zone: content.time_zone,
                hours: content.hours,
                now: row.now,
            }
        });
        self.fetch_all(candidates).await
    }

    /// A notification with its content. `None` if this release cannot send it.
    pub async fn sendable_notification(
        &self,
        id: Uuid,
    ) -> Result<Option<Notification>, LedgerError> {
        let query = sqlx::query!(
            "select channel, key, recipient, content, send_at, expires_at, stream, seq from entry where id = $1",
            id,
        );
        Ok(self.fetch_optional(query).await?.and_then(|row| {
            let (content, undecodable) = read_for_sending(&row.content);
            undecodable.is_none().then(|| Notification {
                id,
                channel: row.channel.into(),
                key: row.key,
                to: row.recipient,
                content,
                send_at: row.send_at,
                expires_at: row.expires_at,
                occurred_at: None,
                stream: row.stream,
                seq: row.seq,
            })
        }))
    }

    /// Applies a resend, and in the same transaction marks the requests that the log lacked at `listed_at`.
    /// Returns `false` if the row has changed.
    pub async fn resend_absent(
        &self,
        resend: &Move,
        last_request_at: DateTime<Utc>,
        listed_at: DateTime<Utc>,
    ) -> Result<bool, LedgerError> {
        let moves = serde_json::json!([resend.row()]).to_string();
        self.run(async |connection| {
            let mut transaction = connection.begin().await?;
            // A late worker records its outcome under the same attempt, so the move's own fence misses it.
            let unchanged = sqlx::query_scalar!(
                "select id from entry where id = $1 and last_request_at = $2 for no key update",
                resend.id(),
                last_request_at,
            );
            if unchanged.fetch_optional(&mut *transaction).await?.is_none() {
                transaction.rollback().await?;
                return Ok(false);
            }
            let moved = sqlx::query_file!("src/transition/apply.sql", moves, None::<String>, false);
            let is_moved = moved.fetch_optional(&mut *transaction).await?.is_some();
            if is_moved {
                sqlx::query!(
                    "update provider_request set resent_absent_at = now(), absent_at = $2 where notification_id = $1",
                    resend.id(),
                    listed_at,
                )
                .execute(&mut *transaction)
                .await?;
            }
            transaction.commit().await?;
            Ok(is_moved)
        })
        .await
    }

    pub async fn absence_schedule(&self, provider: &str) -> Result<AbsenceSchedule, LedgerError> {
        let query = sqlx::query_as!(
            AbsenceSchedule,
            r#"select (max(absence_paused_until) > now()) is true as "is_paused!",
                now() as "now!"
             from resolver_progress where provider = $1"#,
            provider,
        );
        self.fetch_one(query).await
    }

    /// Records a listing, and keeps all resolvers from starting another for the length of `pause`.
    pub async fn record_absence_listing(
        &self,
        provider: &str,
        listed_at: DateTime<Utc>,
        pause: Duration,
    ) -> Result<(), LedgerError> {
        let query = sqlx::query!(
            "insert into resolver_progress (provider, checked, seconds, absence_listed_at, absence_paused_until)
             values ($1, 0, 0, $2, now() + make_interval(secs => $3))
             on conflict (provider) do update set
                absence_listed_at = excluded.absence_listed_at, absence_paused_until = excluded.absence_paused_until",
            provider,
            listed_at,
            seconds(pause),
        );
        self.execute(query).await?;
        Ok(())
    }
}
