//! The messages that have failed or waited since their channel last sent one, wherever they stopped.
//!
//! A message counts if it:
//!
//! - was refused over HTTP or SMTP, or is in quarantine;
//! - reuses a message key for another recipient;
//! - was refused by the provider, or has expired;
//! - is due, throttled, retrying or in doubt;
//! - was superseded after its request had failed;
//! - waits in RabbitMQ while the channel's providers are unavailable or throttle every request.
//!
//! A message does not count if it:
//!
//! - is scheduled for later, or waits for the send window or its turn in a stream;
//! - reuses a message key for the same recipient;
//! - waits while the channel or one of its providers is paused;
//! - is excluded by `regions`, or was stopped on purpose in any other way;
//! - names no channel, or has no valid token.
//!
//! One person counts once, however often they ask. Each message whose recipient nuncio cannot read counts as another
//! person. In a flood, the count can be too low.

use chrono::{DateTime, TimeDelta, Utc};

use crate::named_query::named_query;
use crate::{Ledger, LedgerError};
use nuncio_domain::health::balance::{FinalClass, classify_suppressed};
use nuncio_domain::health::failing_channel::{Reason, Stage};
use nuncio_domain::phase::Phase;
use nuncio_domain::send::outcome::NotSent;
use nuncio_domain::stored_text::response_code;
use nuncio_settings::channel::ChannelSettings;

/// Each source yields at most this many messages for a period, so a flood costs little and hides no period.
const MAX_PER_PERIOD: i64 = 100;

/// The times by which setbacks are read.
#[derive(Clone, Copy, Debug)]
pub struct SetbackPeriods {
    /// Older setbacks are not read.
    pub window: TimeDelta,
    /// A channel is idle once it has sent nothing for this long.
    pub min_idle: TimeDelta,
    /// A message that waits for longer has a setback.
    pub max_wait: TimeDelta,
    /// Each period of this length is sampled separately.
    pub period_seconds: i32,
}

/// A message that has failed, or has waited for longer than [`SetbackPeriods::max_wait`].
#[derive(Clone, Debug)]
pub struct Setback {
    /// A hash of its recipient.
    pub person: i64,
    /// When it first failed, or began to wait.
    pub at: DateTime<Utc>,
    pub reason: Reason,
    /// The key of its notification, if it has one.
    pub key: Option<String>,
}

/// A channel that has sent nothing for long enough to be failing.
#[derive(Clone, Debug, Default)]
pub struct IdleChannel {
    pub channel: String,
    /// Nothing earlier counts. It is the latest of an hour ago, an acknowledgement, the end of a pause, and the start
    /// of the minute of the last send.
    pub since: DateTime<Utc>,
    /// How far the statistics reach, which would show a send.
    pub until: DateTime<Utc>,
    pub setbacks: Vec<Setback>,
}

/// A message that may have a setback.
#[derive(Clone, Debug, Default)]
struct SetbackCandidate {
    channel: String,
    person: i64,
    at: DateTime<Utc>,
    /// Its phase, or else `refused_at_intake` or `quarantined`.
    state: String,
    key: Option<String>,
    provider: Option<String>,
    /// Why it ended, with the provider's code.
    reason: Option<String>,
    error_code: Option<String>,
    doubt_cause: Option<String>,
    /// Why its latest request failed. Throttling is not recorded here.
    failure: Option<String>,
    /// The start of its latest text, which has the status and code if it is a provider's response.
    last_text: Option<String>,
}

impl Ledger {
    /// Those of these channels that are idle, with their setbacks. A channel that keeps sending costs one index scan.
    pub async fn idle_channels(
        &self,
        channels: &[&ChannelSettings],
        periods: SetbackPeriods,
    ) -> Result<Vec<IdleChannel>, LedgerError> {
        let names = Vec::from_iter(channels.iter().map(|it| &*it.name));
        let routes = channels.iter().flat_map(|it| {
            it.provider_names
                .iter()
                .map(|provider| (&*it.name, provider.as_str()))
        });
        let (routed_channels, routed_providers): (Vec<_>, Vec<_>) = routes.unzip();
        let query = named_query!(
            "find idle channels",
            {
                "channels": "text[]" = &names as &[&str],
                "routed_channels": "text[]" = &routed_channels as &[&str],
                "routed_providers": "text[]" = &routed_providers as &[&str],
                "window_seconds": "float8" = periods.window.as_seconds_f64(),
                "min_seconds": "float8" = periods.min_idle.as_seconds_f64(),
            },
            r#"select c.name as "channel!", since as "since!", until as "until!"
             from arg, unnest(arg.channels) c(name),
                (select max(counted_until) as until from stats_state) statistics,
                lateral (select now() - make_interval(secs => arg.window_seconds) as earliest) period,
                lateral (select greatest(earliest,
                    (select max(at) from stats_rollup
                        where seconds = 60 and detail = 0 and at >= earliest - interval '1 minute' and channel = c.name
                            and count > 0
                            and status in ('sent', 'forwarded', 'delivered', 'undelivered', 'bounced', 'complained')),
                    (select max(at) from acknowledgement where code = 'channel_failing' and channel = c.name),
                    -- What a pause has held seems to have waited, until the first of it is sent.
                    (select max(least(p.ended_at, p.until)) from pause p
                        where least(p.ended_at, p.until) <= now() and case p.part when 'channel' then p.name = c.name
                            else (c.name, p.name) in (select * from unnest(arg.routed_channels, arg.routed_providers)) end)
                ) as since offset 0) latest
             where since <= until - make_interval(secs => arg.min_seconds)"#
        );
        let rows = self.fetch_all(query).await?.into_iter();
        let mut idle = Vec::from_iter(rows.map(|row| IdleChannel {
            channel: row.channel,
            since: row.since,
            until: row.until,
            setbacks: Vec::new(),
        }));
        let settings = |name: &str| channels.iter().find(|it| *it.name == *name);
        let queues = idle
            .iter()
            .filter_map(|it| Some(&*settings(&it.channel)?.queue));
        let candidates = self
            .setback_candidates(&idle, &Vec::from_iter(queues), periods)
            .await?;
        for candidate in candidates {
            let channel = idle.iter_mut().find(|it| it.channel == candidate.channel);
            if let Some((channel, settings)) = channel.zip(settings(&candidate.channel)) {
                let setback = candidate
                    .into_setback(settings.has_lossy_limits(), settings.ignores_suppression);
                channel.setbacks.extend(setback);
            }
        }
        Ok(idle)
    }

    async fn setback_candidates(
        &self,
        idle: &[IdleChannel],
        queues: &[&str],
        periods: SetbackPeriods,
    ) -> Result<Vec<SetbackCandidate>, LedgerError> {
        let Some(until) = idle.first().map(|it| it.until) else {
            return Ok(Vec::new());
        };
        let query = named_query!(
            "read the setbacks of idle channels" as SetbackCandidate,
            {
                "channels": "text[]" = &Vec::from_iter(idle.iter().map(|it| it.channel.clone())),
                "queues": "text[]" = queues as &[&str],
                "starts": "timestamptz[]" = &Vec::from_iter(idle.iter().map(|it| it.since)),
                "until": "timestamptz" = until,
                "waited_since": "timestamptz" = until - periods.max_wait,
                "period_seconds": "int" = periods.period_seconds,
                "max_per_period": "bigint" = MAX_PER_PERIOD,
            },
            r#", scope as materialized (
                select name, queue, since, make_interval(secs => arg.period_seconds) as period
                from arg, unnest(arg.channels, arg.queues, arg.starts) c(name, queue, since)
             ),

             -- The notifications that have ended unsent, are due, or were attempted and are still open.
             sampled as (
                select e.id from arg, (
                    -- All channels share this index, so the statistics first show whether it is worth reading.
                    select * from scope where (select true from stats_rollup s
                        where seconds = 60 and detail = 0 and at >= since - interval '1 minute' and s.channel = name
                            and count > 0 and status not in ('accepted', 'cancelled', 'sent', 'forwarded', 'delivered',
                                'undelivered', 'bounced', 'complained') limit 1) offset 0) c,
                    generate_series(since, arg.until, period) start,
                    unnest('{failed,expired,superseded,suppressed,unconfirmed}'::phase[]) ended(phase),
                    lateral (select id from entry
                        where phase = ended.phase and phase <> 'sent' and settled_at >= start and settled_at < start + period
                            and channel = name
                        order by settled_at limit arg.max_per_period) e
                union
                select e.id from arg, (
                    select * from scope where (select true from entry
                        where channel = name and due_at between since and now() order by due_at limit 1) offset 0) c,
                    generate_series(since, arg.waited_since, period) start,
                    lateral (select id from entry where channel = name and due_at >= start and due_at < start + period
                        order by due_at limit arg.max_per_period) e
                union
                select id from arg, scope, lateral (
                    select id, row_number() over (
                        partition by date_bin(period, greatest(accepted_at, send_at), since)) as position
                    from (
                        select id, accepted_at, send_at from entry
                        where channel = name and due_at is not null and attempt > 0
                            and (wait_reason is null or last_text is null)
                        union all
                        select id, accepted_at, send_at from open_notification
                        where channel = name and due_at is null and attempt > 0) attempted
                    where coalesce(send_at <= now(), true)) e
                where position <= arg.max_per_period
             ),

             candidate as (
                select n.channel, hashtext(n.recipient)::bigint as person, began.at, n.phase::text as state, n.key, n.provider,
                    error.reason, error.code as error_code, n.doubt_cause, f.reason as failure, left(n.last_text, 40) as last_text
                from arg, sampled
                cross join lateral (select * from notification where id = sampled.id offset 0) n
                left join lateral (select reason from failed_request where notification_id = n.id limit 1) f on true
                left join lateral notification_error(
                    n.id, n.attempt, n.phase::text, n.settled_at, n.delivery::text, n.delivery_at) error on true,
                lateral (
                    select min(at) filter (where event = 'outcome'
                            and (code in ('window_closed', 'over_stream_limit')) is not true) as failed_at,
                        bool_or(event = 'cancel' or event = 'person' and at >= n.settled_at) as is_closed
                    from history where notification_id = n.id) h,
                -- The history's time is a moment after `settled_at`, and an incident must not begin after its first failure.
                lateral (select coalesce(least(h.failed_at, n.doubt_since, n.settled_at), n.due_at) as at) began
                where n.phase <> 'sent' and n.recipient <> no_recipient() and h.is_closed is not true
                    and (n.due_at > now() and n.last_text is not null
                        and (select wait_reason is not null from entry where id = n.id)) is not true
                    -- A throttled channel makes a message wait before its first request too.
                    and (n.settled_at is not null or began.at <= arg.waited_since
                        or h.failed_at is not null and greatest(n.accepted_at, n.send_at) <= arg.waited_since)
                union all
                select channel, key::bigint, value::timestamptz, 'refused_at_intake', null, null, reason, null, null, null, null
                from scope join intake_refusal on channel = name and hour >= since - interval '1 minute', jsonb_each_text(people)
                union all
                select name, person, last_at, 'quarantined', null, null, reason, null, null, null, null
                from arg, (
                    select name, person, last_at, reason,
                        row_number() over (partition by name, date_bin(period, last_at, since)) as position
                    from scope join quarantine using (queue)
                    where state = 'held' and person is not null and last_at >= since) q
                where position <= arg.max_per_period
             ),

             -- The exact time of the last send is costly, so it is read only for channels that have candidates.
             last_send as materialized (
                select name, greatest(since, last_send_at(name)) as since from scope
                where name in (select channel from candidate)
             )

             select channel as "channel!", person as "person!", at as "at!", state as "state!", key as "key?",
                provider as "provider?", reason as "reason?", error_code as "error_code?", doubt_cause as "doubt_cause?",
                failure as "failure?", last_text as "last_text?"
             from arg, candidate join last_send on name = channel
             where at > since and at <= arg.until"#
        );
        self.fetch_all(query).await
    }
}

impl SetbackCandidate {
    /// `None` if it was stopped on purpose. [`classify_suppressed`] takes the two settings.
    fn into_setback(self, has_lossy_limits: bool, ignores_suppression: bool) -> Option<Setback> {
        let name = self.reason.as_deref().unwrap_or(&self.state);
        let reason = match Phase::from_name(&self.state) {
            None if self.state == "quarantined" => {
                Reason::without_request(Stage::Quarantined, name)
            }
            None => Reason::without_request(Stage::RefusedAtIntake, name),
            Some(Phase::Suppressed) => {
                let is_lost = classify_suppressed(name, has_lossy_limits, ignores_suppression)
                    == FinalClass::Lost;
                (is_lost && name != NotSent::OutsideRegions.as_str())
                    .then(|| Reason::without_request(Stage::Suppressed, name))?
            }
            Some(_) if name == "refused" => {
                self.after_request(Stage::Refused, name, self.error_code.clone())
            }
            Some(Phase::Superseded) => self.failed_request()?,
            Some(Phase::Expired) => self
                .failed_request()
                .unwrap_or_else(|| Reason::without_request(Stage::Expired, name)),
            Some(Phase::Failed) => self
                .failed_request()
                .unwrap_or_else(|| self.after_request(Stage::RequestFailed, name, None)),
            Some(_) => self
                .failed_request()
                .unwrap_or_else(|| Reason::without_request(Stage::Waiting, "waiting")),
        };
        Some(Setback {
            person: self.person,
            at: self.at,
            reason,
            key: self.key,
        })
    }

    fn failed_request(&self) -> Option<Reason> {
        let code = self.last_text.as_deref().and_then(response_code);
        let (stage, name) = match (&self.doubt_cause, &self.failure) {
            (Some(cause), _) => (Stage::InDoubt, cause.as_str()),
            (None, Some(failure)) => (Stage::RequestFailed, failure.as_str()),
            // No other response leaves a notification open without one of those records.
            (None, None) => (
                Stage::RequestFailed,
                code.as_ref().map(|_| NotSent::Throttled.as_str())?,
            ),
        };
        Some(self.after_request(stage, name, code))
    }

    fn after_request(&self, stage: Stage, name: &str, error_code: Option<String>) -> Reason {
        Reason {
            provider: self.provider.clone(),
            error_code,
            ..Reason::without_request(stage, name)
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_message_has_a_setback_unless_it_was_stopped_on_purpose() {
        use Stage::*;
        let throttled = "HTTP 429: 20429 Too many requests";
        // The state, its reason, the cause of doubt, the latest failure, and the latest text.
        for (fields, expected) in [
            (
                ["refused_at_intake", "bad_recipient", "", "", ""],
                Some((RefusedAtIntake, "bad_recipient")),
            ),
            (
                ["quarantined", "key_conflict", "", "", ""],
                Some((Quarantined, "key_conflict")),
            ),
            (
                ["failed", "refused", "", "unreachable", ""],
                Some((Refused, "refused")),
            ),
            (
                ["failed", "attempts_exhausted", "", "not_processed", ""],
                Some((RequestFailed, "not_processed")),
            ),
            (
                ["expired", "expired", "", "", ""],
                Some((Expired, "expired")),
            ),
            (
                ["expired", "expired", "", "", throttled],
                Some((RequestFailed, "throttled")),
            ),
            (["queued", "", "", "", ""], Some((Waiting, "waiting"))),
            (
                ["queued", "", "", "", "`budget` is exhausted"],
                Some((Waiting, "waiting")),
            ),
            (
                ["sending", "", "timeout", "timeout", ""],
                Some((InDoubt, "timeout")),
            ),
            (
                ["superseded", "", "", "unreachable", ""],
                Some((RequestFailed, "unreachable")),
            ),
            (["superseded", "", "", "", ""], None),
            (
                ["suppressed", "over_recipient_limit", "", "", ""],
                Some((Suppressed, "over_recipient_limit")),
            ),
            (["suppressed", "outside_regions", "", "", ""], None),
            (["suppressed", "same_text", "", "", ""], None),
            (["suppressed", "opted_out", "", "", "HTTP 400: 21610"], None),
        ] {
            let [state, reason, doubt_cause, failure, last_text] =
                fields.map(|it| (!it.is_empty()).then(|| it.to_owned()));
            let candidate = SetbackCandidate {
                state: state.unwrap(),
                reason,
                doubt_cause,
                failure,
                last_text,
                ..SetbackCandidate::default()
            };
            let reason = candidate.into_setback(true, false).map(|it| it.reason);
            assert_eq!(
                reason.as_ref().map(|it| (it.stage, &*it.name)),
                expected,
                "{fields:?}"
            );
        }
    }
}
