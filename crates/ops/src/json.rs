//! The JSON representation of notifications, with recipients masked.

use chrono::{DateTime, Utc};
use serde::Serialize;
use uuid::Uuid;

use nuncio_domain::evidence::receipt::Delivery;
use nuncio_domain::send::outcome::Doubt;
use nuncio_ledger::query::row::{HistoryEntry, Row};
use nuncio_output::format;

/// A [`Row`] with its recipient masked.
#[derive(Serialize)]
pub struct RowJson<'a> {
    pub id: Uuid,
    channel: &'a str,
    pub key: &'a str,
    #[serde(skip_serializing_if = "Option::is_none")]
    message_key: Option<&'a str>,
    pub to: String,
    stream: Option<&'a str>,
    seq: Option<i64>,
    stream_newest: Option<i64>,
    behind: bool,
    waits_since: Option<DateTime<Utc>>,
    send_at: Option<DateTime<Utc>>,
    expires_at: Option<DateTime<Utc>>,
    expired: bool,
    accepted_at: DateTime<Utc>,
    pub phase: &'static str,
    past_lease: bool,
    attempt: u32,
    sends: u32,
    generation: u32,
    provider: &'a str,
    due_at: Option<DateTime<Utc>>,
    in_doubt_since: Option<DateTime<Utc>>,
    pub cause: Option<&'static str>,
    checks: u32,
    possible_duplicates: u32,
    provider_id: Option<&'a str>,
    settled_by: Option<&'a str>,
    settled_at: Option<DateTime<Utc>>,
    last_text: Option<String>,
    delivery: Option<&'static str>,
    delivery_at: Option<DateTime<Utc>>,
    reason: Option<&'a str>,
    error_code: Option<&'a str>,
    reason_text: Option<String>,
    content_erased: bool,
    now: DateTime<Utc>,
}

impl<'a> From<&'a Row> for RowJson<'a> {
    fn from(row: &'a Row) -> Self {
        Self {
            id: row.id,
            channel: &row.channel,
            key: &row.key,
            message_key: row.message_key.as_deref(),
            to: format::mask(&row.recipient),
            stream: row.stream.as_deref(),
            seq: row.seq,
            stream_newest: row.newest,
            behind: row.behind,
            waits_since: row.waits_since,
            send_at: row.send_at,
            expires_at: row.expires_at,
            expired: row.expired(),
            accepted_at: row.accepted_at,
            phase: row.phase.as_str(),
            past_lease: row.past_lease(),
            attempt: row.attempt,
            sends: row.sends,
            generation: row.generation,
            provider: &row.provider,
            due_at: row.due_at,
            in_doubt_since: row.in_doubt_since(),
            cause: row.cause().map(Doubt::as_str),
            checks: row.checks,
            possible_duplicates: row.possible_duplicates,
            provider_id: row.provider_id.as_deref(),
            settled_by: row.settled_by.as_deref(),
            settled_at: row.settled_at,
            last_text: (row.last_text.as_ref()).map(|text| format::text(text, &row.recipient)),
            delivery: row.delivery.map(Delivery::as_str),
            delivery_at: row.delivery_at,
            reason: row.reason.as_deref(),
            error_code: row.error_code.as_deref(),
            reason_text: (row.reason_text.as_ref()).map(|text| format::text(text, &row.recipient)),
            content_erased: row.content_erased,
            now: row.now,
        }
    }
}

/// A history entry with the recipient redacted.
#[derive(Serialize)]
pub struct HistoryJson {
    at: DateTime<Utc>,
    attempt: u32,
    actor: String,
    event: String,
    detail: String,
    times: u32,
    last_at: Option<DateTime<Utc>>,
}

impl HistoryJson {
    pub fn new(line: &HistoryEntry, row: &Row) -> Self {
        Self {
            at: line.at,
            attempt: line.attempt,
            actor: format::name(&line.actor),
            event: format::name(&line.event),
            detail: format::text(&line.detail, &row.recipient),
            times: line.times,
            last_at: line.last_at,
        }
    }
}
