//! Counts of the messages that were refused over HTTP and SMTP, and of dropped recipients. Neither has a row.

use std::collections::{BTreeMap, HashMap};
use std::sync::Arc;
use std::time::Instant;

use chrono::{DateTime, Utc};
use serde_json::json;
use uuid::Uuid;

use crate::advisory_locks::{self, begin_locked};
use crate::{Ledger, LedgerError};
use nuncio_domain::message::copies::DroppedRecipient;

/// The reason for recipients that got a 452 in the last transaction of an SMTP connection.
pub const ABANDONED_RECIPIENTS: &str = "abandoned_recipients";

/// The reason for the invalid entries of a rule's `each`.
pub const DROPPED_RECIPIENTS: &str = "dropped_recipients";

/// The reason for requests without a valid token. Anyone can cause them, so they are counted apart from the others.
const UNAUTHORIZED: &str = "unauthorized";

/// The event of dropped recipients' lines in the history of the message's first copy.
pub const DROPPED_EVENT: &str = "dropped";

/// Refused messages by channel and reason.
pub type RefusalCounts = BTreeMap<(Arc<str>, &'static str), RefusalTally>;

/// The different messages or people that one write names for a channel and reason. This bounds the size of a row.
/// In a flood that exceeds it, a client's retry of a refused message may be counted again.
const MAX_FINGERPRINTS: usize = 32;

/// Refusals that have not been written yet.
#[derive(Clone, Debug, Default)]
pub struct RefusalTally {
    pub count: i64,
    /// The fingerprints of the latest different messages, and when they were refused.
    pub messages: Vec<(u16, Instant)>,
    /// The messages that newer ones have displaced. Their retries count again.
    pub overflow: i64,
    /// The fingerprints of the first different recipients, and when they were first refused.
    pub people: BTreeMap<u16, Instant>,
    /// The file and line of the template or rule that failed last.
    pub location: Option<String>,
}

impl RefusalTally {
    /// Adds later refusals.
    pub fn merge(&mut self, later: Self) {
        for (fingerprint, at) in later.messages {
            self.messages.retain(|(known, _)| *known != fingerprint);
            self.messages.push((fingerprint, at));
        }
        for (person, at) in later.people {
            if self.people.len() < MAX_FINGERPRINTS {
                self.people.entry(person).or_insert(at);
            }
        }
        let excess = self.messages.len().saturating_sub(MAX_FINGERPRINTS);
        self.messages.drain(..excess);
        self.count += later.count;
        self.overflow += later.overflow + excess as i64;
        self.location = later.location.or(self.location.take());
    }
}

/// The permanent refusals of one channel, in the last 25 hours.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ChannelRefusals {
    pub channel: String,
    /// Each reason with its count, the most frequent first.
    pub reasons: Vec<(String, u64)>,
    /// The notifications that the channel accepted in the same time.
    pub accepted: u64,
    /// The start of the earliest minute that has any.
    pub since: DateTime<Utc>,
}

impl ChannelRefusals {
    /// The count for all reasons.
    #[must_use]
    pub fn refused(&self) -> u64 {
        self.reasons.iter().map(|(_, count)| count).sum()
    }
}

/// The requests without a valid token that have named a channel since it last accepted a message, within a day.
#[derive(Clone, Debug, Default)]
pub struct RejectedRequests {
    pub channel: String,
    pub count: i64,
    /// The starts of the first and the last minute that have any.
    pub first_minute: DateTime<Utc>,
    pub last_minute: DateTime<Utc>,
}

impl Ledger {
    /// Those of these channels that have any. Omits requests that are newer than the statistics, which may yet show an
    /// accepted message.
    pub async fn rejected_requests(
        &self,
        channels: &[String],
    ) -> Result<Vec<RejectedRequests>, LedgerError> {
        let query = sqlx::query_as!(
            RejectedRequests,
            r#"with rejected as materialized (
                select channel, hour as minute, count from intake_refusal
                where channel = any($1) and reason = $2
                    and hour between now() - interval '1 day' and (select max(counted_until) from stats_state)
             ), accepted as materialized (
                select channel, (select max(at) from stats_rollup s
                    where seconds = 60 and detail = 0 and at > min(minute) - interval '1 minute'
                        and s.channel = rejected.channel and status = 'accepted' and s.count > 0) as last_accepted
                from rejected group by channel
             )
             select channel as "channel!", sum(count)::bigint as "count!",
                min(minute) as "first_minute!", max(minute) as "last_minute!"
             from rejected join accepted using (channel)
             where (minute < last_accepted + interval '1 minute') is not true
             group by channel order by channel"#,
            channels,
            UNAUTHORIZED,
        );
        self.fetch_all(query).await
    }

    /// Adds to the counts of the current minute, and deletes those that are no longer read. An acknowledgement
    /// also starts a new row.
    pub async fn record_intake_refusals(&self, counts: &RefusalCounts) -> Result<(), LedgerError> {
        let batch = counts.iter().map(|((channel, reason), tally)| {
            // Ages, because the times are compared with the database's clock.
            let ages = tally.messages.iter().map(|(fingerprint, at)| (fingerprint, at.elapsed().as_secs_f64()));
            let people = tally.people.iter().map(|(fingerprint, at)| (fingerprint, at.elapsed().as_secs_f64()));
            json!({
                "channel": &**channel, "reason": reason, "count": tally.count, "ages": BTreeMap::from_iter(ages),
                "overflow": tally.overflow, "location": tally.location, "people_ages": BTreeMap::from_iter(people),
            })
        });
        let query = sqlx::query!(
            "with pruned as (
                delete from intake_refusal where (channel, reason, hour) in (
                    select channel, reason, hour from intake_refusal where hour <= now() - interval '25 hours'
                    for update skip locked)
             )
             insert into intake_refusal as r (channel, reason, hour, count, overflow, location, messages, people)
             select channel, reason, start, count, overflow, location,
                (select jsonb_object_agg(key, now() - make_interval(secs => value::float8)) from jsonb_each_text(ages)),
                (select jsonb_object_agg(key, now() - make_interval(secs => value::float8)) from jsonb_each_text(people_ages))
             from jsonb_to_recordset($1::text::jsonb)
                b(channel text, reason text, count bigint, ages jsonb, overflow bigint, location text, people_ages jsonb), lateral (
                select greatest(date_trunc('minute', now()), max(at)) as start from acknowledgement
                where code = 'intake_refused' and channel = b.channel) period
             -- Every process locks the rows in this order.
             order by channel, reason
             on conflict (channel, reason, hour) do update set
                count = r.count + excluded.count, overflow = coalesce(r.overflow, 0) + excluded.overflow,
                location = coalesce(excluded.location, r.location),
                messages = coalesce(excluded.messages || r.messages, excluded.messages, r.messages),
                people = coalesce(excluded.people || r.people, excluded.people, r.people)",
            serde_json::Value::from_iter(batch).to_string(),
        );
        self.execute(query).await?;
        Ok(())
    }

    /// Adds dropped recipients to the histories of these notifications, and counts them. A repeat adds nothing.
    pub async fn record_dropped_recipients(
        &self,
        channel: &Arc<str>,
        dropped: &HashMap<Uuid, Vec<DroppedRecipient>>,
    ) -> Result<(), LedgerError> {
        let lines = dropped
            .iter()
            .flat_map(|(id, all)| all.iter().map(move |it| (*id, it.detail.as_str())));
        let (ids, details): (Vec<Uuid>, Vec<&str>) = lines.unzip();
        let query = sqlx::query_scalar!(
            r#"with added as (
                insert into history (notification_id, attempt, actor, event, detail)
                select u.id, 0, 'intake', $3, u.detail from unnest($1::uuid[], $2::text[]) u(id, detail)
                where (select true from entry where id = u.id)
                    and (select true from history where notification_id = u.id and event = $3 limit 1) is null
                returning 1
             )
             select count(*) as "count!" from added"#,
            &ids,
            &details as &[&str],
            DROPPED_EVENT,
        );
        let lock = advisory_locks::per_channel(advisory_locks::DROPPED_RECIPIENTS, channel);
        let added = self.run(async |connection| {
            let (mut transaction, _) = begin_locked(connection, lock).await?;
            let count = query.fetch_one(&mut *transaction).await?;
            transaction.commit().await?;
            Ok(count)
        });
        let count = added.await?;
        if count == 0 {
            return Ok(());
        }
        let tally = RefusalTally {
            count,
            ..RefusalTally::default()
        };
        self.record_intake_refusals(&[((channel.clone(), DROPPED_RECIPIENTS), tally)].into())
            .await
    }

    /// The refusals of those of these channels that have any, optionally only those after an acknowledgement.
    pub async fn intake_refusals(
        &self,
        channels: &[String],
        acknowledged_at: Option<DateTime<Utc>>,
    ) -> Result<Vec<ChannelRefusals>, LedgerError> {
        let query = sqlx::query!(
            r#"select channel as "channel!", min(since) as "since!",
                array_agg(reason order by count desc, reason) as "reasons!",
                array_agg(count order by count desc, reason) as "counts!",
                (select coalesce(sum(s.count), 0)::bigint from stats_rollup s
                 where seconds = case when $2::timestamptz is null then 3600 else 60 end and detail = 0
                    and at > greatest(now() - interval '25 hours', $2 - interval '1 minute')
                    and s.channel = r.channel and status = 'accepted') as "accepted!"
             from (
                select channel, reason, sum(count)::bigint as count, min(hour) as since from intake_refusal
                where channel = any($1) and hour > now() - interval '25 hours' and ($2::timestamptz is null or hour >= $2)
                    and reason <> $3
                group by channel, reason
             ) r group by channel order by channel"#,
            channels,
            acknowledged_at,
            UNAUTHORIZED,
        );
        let rows = self.fetch_all(query).await?.into_iter().map(|row| {
            let counts = row.counts.into_iter().map(i64::unsigned_abs);
            ChannelRefusals {
                channel: row.channel,
                reasons: row.reasons.into_iter().zip(counts).collect(),
                accepted: row.accepted.unsigned_abs(),
                since: row.since,
            }
        });
        Ok(rows.collect())
    }
}
