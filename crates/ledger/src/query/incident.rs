//! The messages that an incident affected. Its counts, its lists and its resend all come from this one query.
//!
//! An outage of the database or the broker has the messages on all channels that were due before the recovery, or were
//! in RabbitMQ when a worker subscribed again. Messages that waited in the application or its outbox count only if they
//! expired meanwhile. An incident of `channel_failing` without a known fault counts that channel's messages that were
//! due before it ended.
//!
//! Among the messages that can be resent, an incident has only those that it [owns](Incident::owns). A fault is recognized
//! after its first failures, so those with its error code count from 15 minutes before it began, and from a day before if
//! their channel offers them. Refusals also count until the incident closes, 5 minutes after its recovery. What an operator
//! has dismissed or an earlier incident has stays out.

use std::borrow::Cow;
use std::collections::HashSet;

use uuid::Uuid;

use super::filter::{Filter, Subset};
use super::offers::{OFFER_CODE, RecordedFailure};
use crate::named_query::named_query;
use crate::{Ledger, LedgerError};
use nuncio_domain::evidence::receipt::{Delivery, FailureCause};
use nuncio_domain::health::FindingCode;
use nuncio_domain::health::incident::Incident;
use nuncio_domain::health::incident::effect::{AffectedMessage, Effect};
use nuncio_domain::health::incident::fault::Fault;
use nuncio_domain::health::incident::ownership::{FailureKind, MessageFailure};
use nuncio_domain::phase::Phase;
use nuncio_domain::recipient::destination;
use nuncio_domain::send::failure::ATTEMPTS_EXHAUSTED;
use nuncio_domain::stored_text::response_code;

/// Each index yields at most this many candidates, which is also the limit of a bulk decision. For a route, the
/// provider's messages to other destinations use it up too.
pub const MAX_AFFECTED: usize = 100_000;

/// No index has the messages that were sent late, so this many of the incident's latest are read. None was accepted
/// more than an hour before the incident, so a campaign that was scheduled the day before can be missed. Messages with
/// a failed request are all examined.
const MAX_SCANNED: i64 = 500_000;

/// This many of the latest refusals outside an incident's period are examined, which is as many as a channel offers.
const MAX_NEARBY: i64 = 10_000;

/// Which of an incident's messages to look for.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Search {
    All,
    Failures,
    One(Uuid),
}

impl Ledger {
    /// The messages of an incident's channels that were due before it ended, and did not simply go out. A route's are
    /// limited to its provider and destination, and those of a crash are what the worker had in flight. A channel's doubt
    /// has the messages that it has recorded and, while it is open, all that are in doubt or parked outside a crash.
    pub async fn affected_messages(
        &self,
        incident: &Incident,
    ) -> Result<Vec<AffectedMessage>, LedgerError> {
        self.read_affected(incident, Search::All).await
    }

    /// Those of its messages that failed or were not delivered, and have not expired. This reads far less.
    pub async fn failed_messages(&self, incident: &Incident) -> Result<Vec<Uuid>, LedgerError> {
        let found = self.read_affected(incident, Search::Failures).await?;
        Ok(found
            .iter()
            .filter(|it| it.effect().is_some_and(Effect::is_resendable))
            .map(|it| it.id)
            .collect())
    }

    /// Whether an incident counts a message that was open after it began. This skips the search for the others.
    pub async fn is_affected(&self, incident: &Incident, id: Uuid) -> Result<bool, LedgerError> {
        let found = self.read_affected(incident, Search::One(id)).await?;
        Ok(found
            .iter()
            .any(|it| it.effect().is_some() || it.has(Effect::Duplicate)))
    }

    async fn read_affected(
        &self,
        incident: &Incident,
        search: Search,
    ) -> Result<Vec<AffectedMessage>, LedgerError> {
        let only = match search {
            Search::One(id) => Some(id),
            Search::All | Search::Failures => None,
        };
        let queues = || {
            incident
                .channels
                .values()
                .map(|channel| channel.in_queue.unwrap_or_default())
        };
        let (provider, to) = incident.route().unzip();
        let (code_provider, code) = incident.error_code().unzip();
        // An incident is dated back, and until it was recorded its messages were part of their channel's offer.
        let recorded_at = incident
            .changes
            .first()
            .map_or(incident.began_at, |it| it.at);
        let process = match &incident.fault {
            Some(Fault::Crash { process }) => Some(process),
            Some(_) | None => None,
        };
        let doubtful = matches!(incident.fault, Some(Fault::Doubt { .. }))
            .then(|| Vec::from_iter(incident.messages.iter().copied()));
        let has_deferrals = incident
            .findings
            .iter()
            .any(|it| it.key.code == FindingCode::Deferred.as_str());
        let query = named_query!(
            "find an incident's messages",
            {
                "channels": "text[]" = &Vec::from_iter(incident.channels.keys().cloned()),
                "queue_lengths": "bigint[]" = &Vec::from_iter(queues().map(|(held, _)| held.cast_signed())),
                "queue_times": "timestamptz[]" = &Vec::from_iter(queues().map(|(_, at)| at)),
                "began": "timestamptz" = incident.began_at,
                "ended": "timestamptz" = incident.ended_at.or(incident.recovered_at),
                "has_deferrals": "bool" = has_deferrals,
                "crashed_process": "text" = process,
                "route_provider": "text" = provider,
                "code_provider": "text" = code_provider,
                "cause_code": "text" = code,
                "offer_code": "text" = OFFER_CODE,
                "offering_channels": "text[]" = &self.offers.channels,
                "recorded": "timestamptz" = recorded_at,
                "doubtful_ids": "uuid[]" = doubtful.as_deref(),
                "only_id": "uuid" = only,
                "only_failures": "bool" = search == Search::Failures,
                "max_rows": "bigint" = MAX_AFFECTED as i64,
                "max_scanned": "bigint" = MAX_SCANNED,
                "max_nearby": "bigint" = MAX_NEARBY,
            },
            r#",
            -- The messages that waited in RabbitMQ are those that each channel accepted next.
            queued as materialized (
                select id from arg, unnest(arg.channels, arg.queue_lengths, arg.queue_times) c(name, held, at)
                cross join lateral (select id from entry
                    where channel = name and accepted_at between at and at + interval '1 day'
                    order by accepted_at limit least(held, arg.max_rows)) e
            ),
            -- The candidates of an ordinary incident. Each branch reads one index.
            of_channels as (
                select id from arg, lateral (
                    table queued
                    -- Still open: due, retrying, in a stream's line, or parked.
                    union (select id from entry where channel = any(arg.channels) and due_at <= now() limit arg.max_rows)
                    union (select id from entry where channel = any(arg.channels) and due_at is not null and attempt > 0
                        limit arg.max_rows)
                    union (select id from entry where channel = any(arg.channels) and waits_since is not null limit arg.max_rows)
                    union (select id from entry where channel = any(arg.channels) and parked_at >= arg.began limit arg.max_rows)
                    -- Ended without being sent or delivered.
                    union (select id from entry
                        where channel = any(arg.channels) and phase in ('failed', 'expired', 'unconfirmed', 'cancelled', 'superseded')
                            and phase <> 'sent' and settled_at between arg.began and coalesce(arg.ended, now()) + interval '1 day'
                        limit arg.max_rows)
                    union (select notification_id from receipt_code
                        where delivery = 'undelivered' and at between arg.began and coalesce(arg.ended, now()) + interval '1 day'
                        limit arg.max_rows)
                    -- With a pending resend, or a request that failed.
                    union (select notification_id from provider_request
                        where channel = any(arg.channels) and due_at is not null and outcome = 'pending' limit arg.max_rows)
                    union (select notification_id from failed_request
                        where channel = any(arg.channels) and first_at between arg.began and coalesce(arg.ended, now())
                        limit arg.max_rows)
                    -- Sent late or twice, or deferred by the recipient's server.
                    union (select id from (
                            select * from entry where accepted_at between arg.began - interval '1 hour' and coalesce(arg.ended, now())
                            order by accepted_at desc limit arg.max_scanned) latest
                        where channel = any(arg.channels) and (phase = 'sent' and settled_at >= arg.began
                                and (possible_duplicates > 0 or settled_at > greatest(accepted_at, send_at) + interval '1 minute')
                            or arg.has_deferrals and delivery_at >= arg.began
                                and (delivery = 'forwarded' or delivery_at > greatest(accepted_at, send_at) + interval '1 minute'))
                        limit arg.max_rows)) candidate
            ),
            -- The candidates of a search for failures.
            failures as (
                select id from arg, lateral (
                    (select id from entry where channel = any(arg.channels) and phase = 'failed' and phase <> 'sent'
                        and settled_at between arg.began and coalesce(arg.ended, now()) + interval '1 day' limit arg.max_rows)
                    union (select notification_id from receipt_code
                        where delivery = 'undelivered' and at between arg.began and coalesce(arg.ended, now()) + interval '1 day'
                        limit arg.max_rows)) candidate
            ),
            -- The candidates of an incident of doubt: those that it has recorded and, while it is open, those that are in
            -- doubt or parked. An open crash keeps its own messages.
            of_doubt as (
                select unnest(arg.doubtful_ids) as id from arg
                union select id from arg, lateral (
                    (select id, doubt_cause from entry where channel = any(arg.channels) and due_at is not null and attempt > 0
                        and phase = 'sending' and doubt_since is not null limit arg.max_rows)
                    union all (select id, doubt_cause from entry where channel = any(arg.channels) and parked_at is not null
                        limit arg.max_rows)) e
                where arg.ended is null and not (doubt_cause = 'worker_lost' and id in (
                    select notification_id from lost_claim join incident on process = record->'fault'->>'process'
                    where ended_at is null))
            ),
            -- When the last incident closed that had the same code, or whose resend was declined.
            earlier as materialized (
                select max(i.ended_at) + interval '5 minutes' as closed_at from arg, incident i
                where arg.cause_code is not null and i.ended_at > arg.began - interval '2 days' and i.ended_at < arg.began
                    and i.record->'channels' ?| arg.channels
                    and (i.acknowledged_at is not null
                        or arg.cause_code in (i.record->'cause'->>'code', i.record->'failure_reason'->>'error_code'))
            ),
            -- The failures around the period, which count if they have the incident's error code.
            nearby as (
                select id from arg, earlier, lateral (
                    (select id from entry e
                        where channel = any(arg.channels) and phase = 'failed' and phase <> 'sent' and provider = arg.code_provider
                            and settled_at between greatest(arg.began - interval '1 day', closed_at)
                                and coalesce(arg.ended, now()) + interval '5 minutes'
                            and (settled_at < arg.began or greatest(accepted_at, send_at) > arg.ended)
                            and (channel = any(arg.offering_channels) or settled_at >= arg.began - interval '15 minutes')
                            and not exists (select from acknowledgement a where a.code = arg.offer_code
                                and a.channel = e.channel and a.at between e.settled_at and arg.recorded)
                        order by settled_at desc limit arg.max_nearby)
                    union (select notification_id from receipt_code
                        where delivery = 'undelivered' and provider = arg.code_provider
                            and at between greatest(arg.began - interval '15 minutes', closed_at) and arg.began
                        limit arg.max_nearby)) candidate
                where arg.cause_code is not null and id = coalesce(arg.only_id, id)
            ),
            -- Choose the candidates for this kind of incident and search. Postgres does not run the other branches.
            found as (
                select id from arg, of_channels
                where arg.crashed_process is null and arg.only_id is null and arg.doubtful_ids is null and not arg.only_failures
                union select id from arg, failures
                where arg.crashed_process is null and arg.doubtful_ids is null and arg.only_failures
                union select id from arg, of_doubt where arg.doubtful_ids is not null and id = coalesce(arg.only_id, id)
                union select id from arg, entry where id = arg.only_id and arg.crashed_process is null and arg.doubtful_ids is null
                    and (parked_at < arg.began or settled_at < arg.began and delivery = 'delivered' and not arg.has_deferrals)
                        is not true
                union select notification_id from arg, lost_claim
                where process = arg.crashed_process and notification_id = coalesce(arg.only_id, notification_id)
            )
            -- Read what happened to each candidate.
            select n.id as "id!", channel as "channel!", phase as "phase!: Phase", delivery as "delivery: Delivery",
                case when arg.route_provider is not null then recipient end as recipient,
                array(select cause from provider_request where notification_id = n.id and cause is not null) as "causes!",
                provider as "provider!", failure_reason as "failure_reason?", failure_code, failure_cause,
                case when phase = 'failed' then last_text end as failure_text,
                (queued.id is not null or was_deferred
                    or least(settled_at, last_request_at) > greatest(accepted_at, send_at) + interval '1 minute')
                    is true as "is_late!",
                was_deferred and (delivery = 'forwarded') is true or exists (select from provider_request
                    where notification_id = n.id and outcome = 'pending') as "is_resend_waiting!",
                possible_duplicates > 0 and possible_duplicates > (select count(*) from provider_request
                    where notification_id = n.id and outcome = 'unknown' and absent_at > ended_at) as "has_possible_duplicates!",
                array(select error_code from provider_request
                    where notification_id = n.id and delivery = 'undelivered' and error_code is not null) as "receipt_codes!",
                is_in_period as "is_in_period!"
            from arg, (select id, bool_or(is_found) as is_found, bool_or(not is_found) as is_nearby
                from (select id, true as is_found from found union all select id, false from nearby) both_kinds
                group by id) chosen
            left join queued using (id)
            cross join lateral (select * from notification where id = chosen.id offset 0) n
            cross join lateral (select (is_found and (queued.id is not null
                or greatest(accepted_at, send_at) <= coalesce(arg.ended, now())
                or phase = 'expired' and expires_at between arg.began and arg.ended
                or arg.crashed_process is not null or arg.doubtful_ids is not null)) is true as is_in_period) timing
            cross join lateral (select arg.has_deferrals and exists (select from error_detail
                where notification_id = n.id and reason = 'deferred') as was_deferred) deferral
            left join lateral (
                select reason as failure_reason, code as failure_code, cause as failure_cause from error_detail
                where n.phase = 'failed' and notification_id = n.id and status = 'failed' and at = n.settled_at
                limit 1) failure on true
            where channel = any(arg.channels) and (is_in_period or is_nearby)
                and (arg.route_provider is null or provider = arg.route_provider
                    or exists (select from arg, provider_request where notification_id = n.id and provider = arg.route_provider))
                and (arg.only_failures and expires_at <= now()) is not true
                -- Neither a first request in flight nor a planned wait is an incident's effect.
                and (phase <> 'sending' or doubt_since is not null or attempt > 1)
                and (phase = 'queued' and last_text is not null
                    and (select wait_reason is not null from entry e where e.id = n.id)) is not true"#
        );
        let messages = self
            .fetch_all(query)
            .await?
            .into_iter()
            .filter(|row| {
                to.flatten().is_none_or(|to| {
                    row.recipient.as_deref().map(destination::of_route) == Some(to)
                })
            })
            .filter_map(|row| {
                let kind = match (row.phase, row.failure_reason.as_deref()) {
                    (Phase::Failed, Some(ATTEMPTS_EXHAUSTED)) => FailureKind::AttemptsExhausted,
                    (Phase::Failed, _) => FailureKind::Refused,
                    (_, _) => FailureKind::Undelivered,
                };
                // A provider's cause is taken from the text, which may have another code than the adapter records.
                let mut codes = row.receipt_codes;
                codes.extend(row.failure_code.clone());
                codes.extend(row.failure_text.as_deref().and_then(response_code));
                let is_own = incident.owns(&MessageFailure {
                    kind,
                    provider: &row.provider,
                    codes,
                    is_in_period: row.is_in_period,
                    has_channel_offer: row.delivery.is_none()
                        && self.offers.channels.contains(&row.channel),
                });
                let message = AffectedMessage {
                    id: row.id,
                    is_curable: self.allows_resend(&RecordedFailure {
                        channel: &row.channel,
                        provider: &row.provider,
                        reason: row.failure_reason.as_deref(),
                        code: row.failure_code.as_deref(),
                        cause: row.failure_cause.as_deref(),
                        text: row.failure_text.as_deref(),
                    }),
                    channel: row.channel,
                    phase: row.phase,
                    delivery: row.delivery,
                    // A cause of a later release forbids a resend.
                    causes: row
                        .causes
                        .iter()
                        .map(|name| FailureCause::from_name(name).unwrap_or(FailureCause::Refused))
                        .collect(),
                    is_late: row.is_late,
                    is_resend_waiting: row.is_resend_waiting,
                    has_possible_duplicates: row.has_possible_duplicates,
                };
                let is_counted = match message.effect() {
                    Some(Effect::Failed | Effect::Undelivered) => is_own,
                    Some(Effect::Refused) => is_own || row.is_in_period,
                    Some(_) | None => row.is_in_period,
                };
                is_counted.then_some(message)
            });
        Ok(messages.collect())
    }

    /// Replaces a filter's incident and [`Subset::Offered`] by the ids of their messages.
    pub(super) async fn resolve_to_ids<'f>(
        &self,
        filter: &'f Filter,
    ) -> Result<Cow<'f, Filter>, LedgerError> {
        let filter = self.resolve_incident(filter).await?;
        if filter.subset != Some(Subset::Offered) {
            return Ok(filter);
        }
        let offered = Box::pin(self.offered_messages(filter.channel.as_deref())).await?;
        Ok(Cow::Owned(Filter {
            subset: None,
            ..filter.among(offered.iter().map(|it| it.id))
        }))
    }

    async fn resolve_incident<'f>(
        &self,
        filter: &'f Filter,
    ) -> Result<Cow<'f, Filter>, LedgerError> {
        let Some((id, effect)) = filter.incident else {
            return Ok(Cow::Borrowed(filter));
        };
        let messages = match self.incident(id).await? {
            Some(incident) => self.affected_messages(&incident).await?,
            None => Vec::new(),
        };
        let matches = |message: &AffectedMessage| match effect {
            Some(effect) => message.has(effect),
            None => message.effect().is_some() || message.has(Effect::Duplicate),
        };
        Ok(Cow::Owned(filter.among(
            messages.iter().filter(|it| matches(it)).map(|it| it.id),
        )))
    }
}

impl Filter {
    /// The filter with these messages in place of its incident.
    pub fn among(&self, ids: impl Iterator<Item = Uuid>) -> Self {
        let named: Option<HashSet<&Uuid>> = self.ids.as_ref().map(|ids| ids.iter().collect());
        Self {
            ids: Some(
                ids.filter(|id| named.as_ref().is_none_or(|named| named.contains(id)))
                    .collect(),
            ),
            incident: None,
            ..self.clone()
        }
    }
}
