//! Parked rows for the tests of proof files, here and in the crates above.

#![expect(clippy::expect_used, reason = "only tests call these functions")]

use chrono::{DateTime, TimeDelta, Utc};

use nuncio_domain::evidence::matching::DueTimes;
use nuncio_domain::message::identity::notification_id;
use nuncio_domain::phase::Phase;
use nuncio_ledger::query::row::Row;
use nuncio_ledger::reconcile::pages::ComparedRow;

pub(super) fn utc(text: &str) -> DateTime<Utc> {
    text.parse().expect("a time")
}

/// In doubt since a request at 04:10 and so many seconds.
#[must_use]
pub fn row(n: u32) -> Row {
    let at = utc("2026-12-24T04:10:00Z") + TimeDelta::seconds(i64::from(n));
    let key = format!("order/{n}");
    Row {
        id: notification_id("sms", &key),
        channel: "sms".into(),
        key,
        message_key: None,
        recipient: format!("+44770090{n:04}"),
        stream: None,
        seq: None,
        newest: None,
        behind: false,
        waits_since: None,
        turn_of: None,
        send_at: None,
        expires_at: None,
        accepted_at: at,
        phase: Phase::Parked,
        attempt: 2,
        sends: 1,
        generation: 1,
        was_resent: false,
        resend: Default::default(),
        provider: "gateway".into(),
        due_at: None,
        first_request_at: Some(at),
        last_request_at: Some(at + TimeDelta::seconds(1)),
        doubt_since: Some(at + TimeDelta::seconds(1)),
        doubt_cause: Some("timeout".into()),
        checks: 1,
        possible_duplicates: 0,
        provider_id: None,
        settled_by: None,
        settled_at: None,
        last_text: None,
        wait_reason: None,
        delivery: None,
        delivery_at: None,
        reason: None,
        error_code: None,
        reason_text: None,
        content_erased: false,
        now: utc("2026-12-24T05:00:00Z"),
    }
}

#[must_use]
pub fn rows(count: u32) -> Vec<Row> {
    (0..count).map(row).collect()
}

/// The row as the judge of a log reads it. An operator has resent its earlier generations.
#[must_use]
pub fn compared(row: &Row) -> ComparedRow {
    ComparedRow {
        id: row.id,
        channel: row.channel.clone(),
        key: row.key.clone(),
        recipient: row.recipient.clone(),
        sender: String::new(),
        text: None,
        segments: 1,
        content_erased: row.content_erased,
        phase: row.phase,
        attempt: row.attempt,
        sends: row.sends,
        generation: row.generation,
        first_generation: row.generation,
        possible_duplicates: row.possible_duplicates,
        resent_on_absence: false,
        provider: row.provider.clone(),
        provider_id: row.provider_id.clone(),
        earlier_ids: Vec::new(),
        requests: Vec::new(),
        delivery: row.delivery,
        is_in_doubt: row.phase != Phase::Sent,
        gap_providers: Vec::new(),
        is_held: false,
        is_answered: row.phase == Phase::Sent,
        accepted_at: row.accepted_at,
        due: DueTimes::default(),
        first_request_at: row.first_request_at,
        last_request_at: row.last_request_at,
    }
}
