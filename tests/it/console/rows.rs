//! Fixtures: parked notifications, inserted directly into the ledger.

use nuncio::domain::message::identity::notification_id;
use uuid::Uuid;

use crate::harness::World;

/// A parked notification that has been in doubt for a minute.
#[derive(Clone, Debug)]
pub struct Parked {
    pub key: String,
    pub to: String,
    pub text: String,
}

impl Parked {
    pub fn new(key: impl Into<String>) -> Self {
        Self {
            key: key.into(),
            to: "+442079460018".into(),
            text: "Your code is 918273".into(),
        }
    }
}

/// Inserts the rows on channel `sms`, in doubt for `cause`.
pub async fn park(world: &World, cause: &str, rows: &[Parked]) -> Vec<Uuid> {
    let column = |field: fn(&Parked) -> &str| -> Vec<String> {
        rows.iter().map(|row| field(row).to_owned()).collect()
    };
    let ids: Vec<Uuid> = rows
        .iter()
        .map(|row| notification_id("sms", &row.key))
        .collect();
    let content = rows
        .iter()
        .map(|row| serde_json::json!({ "text": row.text }));
    let content: Vec<Vec<u8>> = content
        .map(|content| content.to_string().into_bytes())
        .collect();
    sqlx::query(
        "insert into entry (id, channel, key, recipient, content, accepted_at, phase, attempt, sends, provider,
            request_hash, token, first_request_at, last_request_at, doubt_since, doubt_cause, doubt_generation, checks,
            parked_at, last_text)
         select id, 'sms', key, recipient, content, now() - interval '2 minutes', 'parked', 2, 1, 'sms',
            sha256(content), gen_random_uuid(), now() - interval '2 minutes', now() - interval '1 minute',
            now() - interval '1 minute', $5, 1, 3, now(), 'no answer'
         from unnest($1::uuid[], $2::text[], $3::text[], $4::bytea[]) as u(id, key, recipient, content)",
    )
    .bind(&ids)
    .bind(column(|row| &row.key))
    .bind(column(|row| &row.to))
    .bind(content)
    .bind(cause)
    .execute(&world.database.pool)
    .await
    .expect("the rows are inserted");
    ids
}
