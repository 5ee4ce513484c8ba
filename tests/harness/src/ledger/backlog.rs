//! A backlog of rows in doubt.

use uuid::Uuid;

use crate::World;

/// Adds rows with the keys 1 to `rows` that have been in doubt for two hours.
pub async fn seed(world: &World, channel: &str, rows: usize) -> Vec<Uuid> {
    let ids: Vec<Uuid> = (1..=rows)
        .map(|key| World::reference(channel, &key.to_string()))
        .collect();
    sqlx::query(
        r#"insert into entry (id, channel, key, recipient, content, accepted_at, phase, attempt, sends, provider,
            request_hash, token, first_request_at, last_request_at, due_at, doubt_since, doubt_cause, doubt_generation)
         select id, $1, n, '+' || 447900100000 + n, '{"text":"hello"}', t, 'sending', 1, 1, $1,
            '', gen_random_uuid(), t, t, t + n * interval '1 ms', t, 'timeout', 1
         from unnest($2::uuid[]) with ordinality u(id, n), (select now() - interval '2 hours') past(t)"#,
    )
    .bind(channel)
    .bind(&ids)
    .execute(&world.database.pool)
    .await
    .unwrap();
    ids
}
