//! The table `recipient_message`, for channels with `latest_only`: see `migrations/schema/06_ordering.sql`.
//! Channels with `same_text_within` use it only for the time at which each message was due.
//!
//! The statement that inserts a notification also inserts its record, and the gate's statement searches for a newer one.
//! A message whose recipient is still waiting for the last one is inserted as queued, so that the due-row poller can
//! [divert](nuncio_domain::send::diversion) it. No other message costs a further statement.

use std::collections::HashMap;
use std::time::Duration;

use chrono::{DateTime, Utc};
use uuid::Uuid;

use super::insert::{ClaimColumns, ClaimTerms};
use crate::retention::prune::delete_in_order;
use crate::suppression::key::ListKey;
use crate::transition::Move;
use crate::transition::due::RequestRecord;
use crate::{Ledger, LedgerError, count, seconds};
use nuncio_domain::change::DoubtAfter;
use nuncio_domain::gate::OVERTAKEN;
use nuncio_domain::message::notification::Notification;
use nuncio_domain::phase::Phase;
use nuncio_domain::send::diversion::{EarlierMessage, RecipientHistory};
use nuncio_settings::channel::ChannelSettings;

/// Parked notifications that one statement closes.
const PAGE: i64 = 500;

/// The arguments of `record_recipient_messages` and `waiting_recipients`. All are null on other channels.
#[derive(Default)]
pub(super) struct RecipientColumns {
    pub hashes: Option<Vec<Vec<u8>>>,
    pub timestamps: Option<Vec<Option<DateTime<Utc>>>>,
    /// In seconds.
    pub look_back: Option<f64>,
}

impl RecipientColumns {
    pub fn of(terms: &ClaimTerms, new: &ClaimColumns<'_>, key: &ListKey) -> Self {
        if !terms.records_recipients {
            return Self::default();
        }
        let mut timestamps = new.occurrence_times.clone();
        if terms.is_from_caller {
            // The ledger caps each at the arrival.
            timestamps.resize(new.ids.len(), None);
            for time in &mut timestamps {
                time.get_or_insert(DateTime::<Utc>::MAX_UTC);
            }
        }
        Self {
            hashes: Some(new.recipients.iter().map(|to| key.hash(to)).collect()),
            timestamps: Some(timestamps),
            look_back: terms.diversion_look_back.map(seconds),
        }
    }
}

/// Why a first request goes to another provider than usual.
#[derive(Clone, Debug)]
pub struct Diversion {
    pub recipient: String,
    /// The notification whose request has not arrived.
    pub after: Uuid,
    /// Its delivery counts towards avoiding that request's route.
    pub counts_as_rescue: bool,
}

impl Ledger {
    /// Whether `latest_only` stops any further request for a notification.
    pub async fn has_newer_message(
        &self,
        channel: &str,
        recipient: &str,
        id: Uuid,
        doubt_stops_repeats: bool,
    ) -> Result<bool, LedgerError> {
        let query = sqlx::query_scalar!(
            r#"select is_overtaken($1, $2, $3, $4) as "found!""#,
            channel,
            self.list_key().await?.hash(recipient),
            id,
            doubt_stops_repeats,
        );
        self.fetch_one(query).await
    }

    /// The history of each notification's recipient. Those without another message in that time are left out.
    pub async fn recipient_histories(
        &self,
        channel: &str,
        notifications: &[&Notification],
        look_back: Duration,
    ) -> Result<HashMap<Uuid, RecipientHistory>, LedgerError> {
        let key = self.list_key().await?;
        let query = sqlx::query!(
            r#"select own.id as "own!", other.id as "id!", now() as "now!",
                exists (select from gap where noticed_at > now() - make_interval(secs => $4)) as "has_gap!",
                -- The gate's own guards suppress without a send.
                (phase = 'failed' or phase = 'suppressed' and sends > 0
                    -- A cancellation pins too.
                    or is_pinned and (
                        exists (select from history where notification_id = other.id and code = 'pinned')
                        or exists (select from provider_request
                            where notification_id = other.id and outcome = 'not_sent' and provider is not null))
                ) is true as "is_refused!"
             from unnest((select $2::uuid[]), (select $3::bytea[])) own(id, hash), lateral (
                select notification_id from recipient_message
                where recipient = own.hash and asked_at > now() - make_interval(secs => $4)
                    and channel = $1 and notification_id <> own.id
                offset 0) record, lateral (
                select id, phase, sends, is_pinned from entry where id = record.notification_id offset 0) other"#,
            channel,
            &Vec::from_iter(notifications.iter().map(|it| it.id)),
            &Vec::from_iter(notifications.iter().map(|it| key.hash(&it.to))),
            seconds(look_back),
        );
        let rows = self.fetch_all(query).await?;
        let mut histories = HashMap::<Uuid, RecipientHistory>::new();
        if rows.is_empty() {
            return Ok(histories);
        }
        let ids = Vec::from_iter(rows.iter().map(|row| row.id));
        let requests = self.requests(&ids).await?;
        for row in rows {
            let history = histories.entry(row.own).or_default();
            (history.now, history.has_gap) = (row.now, row.has_gap);
            history.messages.push(EarlierMessage {
                id: row.id,
                is_refused: row.is_refused,
                requests: requests.get(&row.id).cloned().unwrap_or_default(),
            });
        }
        Ok(histories)
    }

    /// Marks the diverted ones among these requests. A mark without its request has no effect.
    pub(crate) async fn record_diversions(
        &self,
        requests: &[RequestRecord],
    ) -> Result<(), LedgerError> {
        let each = || {
            requests
                .iter()
                .filter_map(|request| Some((request, request.diversion.as_ref()?)))
        };
        if each().next().is_none() {
            return Ok(());
        }
        let key = self.list_key().await?;
        let query = sqlx::query!(
            "update recipient_message set diverted_to = u.provider, diverted_after = u.after, counts_as_rescue = u.counts
             from unnest((select $1::uuid[]), (select $2::text[]), (select $3::bytea[]), (select $4::uuid[]),
                (select $5::bool[])) u(id, provider, hash, after, counts)
             where recipient = u.hash and notification_id = u.id",
            &Vec::from_iter(each().map(|(request, _)| request.id)),
            &Vec::from_iter(each().map(|(request, _)| &*request.provider)) as &[&str],
            &Vec::from_iter(each().map(|(_, it)| key.hash(&it.recipient))),
            &Vec::from_iter(each().map(|(_, it)| it.after)),
            &Vec::from_iter(each().map(|(_, it)| it.counts_as_rescue)),
        );
        self.execute(query).await?;
        Ok(())
    }

    /// Closes a page of these channels' parked notifications that are overtaken: no operator could resend them. Returns
    /// whether there may be more.
    pub async fn close_overtaken_parked(
        &self,
        channels: &[ChannelSettings],
    ) -> Result<bool, LedgerError> {
        let key = self.list_key().await?;
        let query = sqlx::query!(
            r#"select id as "id!", attempt as "attempt!" from (
                select id, attempt, channel, recipient from entry
                -- One with a receipt is about to be marked as sent.
                where parked_at is not null and channel = any($1) and delivery is null
                order by parked_at offset 0) parked
             where is_overtaken(channel, suppression_hash(recipient, $2, $3), id, ($5::bool[])[array_position($1, channel)])
             limit $4"#,
            &Vec::from_iter(channels.iter().map(|it| &*it.name)) as &[&str],
            key.inner(),
            key.outer(),
            PAGE,
            &Vec::from_iter(channels.iter().map(ChannelSettings::doubt_stops_repeats)),
        );
        let rows = self.fetch_all(query).await?.into_iter();
        let moves: Vec<Move> = rows
            .flat_map(|row| {
                Move::new(
                    row.id,
                    count(row.attempt),
                    Phase::Parked,
                    Phase::Unconfirmed,
                )
            })
            .map(|close| close.doubt(DoubtAfter::Kept))
            .map(|close| close.note("ledger", "decision", format!("closed, since {OVERTAKEN}")))
            .collect();
        Ok(!self.apply(&moves).await?.is_empty())
    }

    /// Deletes the records of pruned notifications, up to `limit` per statement.
    pub async fn prune_recipient_messages(
        &self,
        age: Duration,
        limit: u32,
    ) -> Result<(), LedgerError> {
        let cutoff = self.prune_cutoff(age).await?;
        delete_in_order(|from| {
            let query = sqlx::query_scalar!(
                "with deleted as (
                    delete from recipient_message where ctid = any(array(
                        select ctid from recipient_message r
                        where asked_at >= $1 and asked_at < $2
                            and not exists (select from entry where id = r.notification_id offset 0)
                        order by asked_at limit $3))
                    returning asked_at
                 )
                 select max(asked_at) from deleted",
                from,
                cutoff,
                i64::from(limit),
            );
            self.fetch_one(query)
        })
        .await
    }
}
