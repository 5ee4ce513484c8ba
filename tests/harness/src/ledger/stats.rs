//! Final notifications, and the statistics that count them.

use uuid::Uuid;

use crate::ledger::fresh::Harness;

/// Final notifications on channel `sms`, written directly to the ledger.
pub struct Sent {
    pub count: i32,
    pub delivery: Option<&'static str>,
    pub phase: &'static str,
    pub provider: &'static str,
    /// All but the last four digits of their numbers.
    pub to: &'static str,
    pub minutes_ago: i32,
    pub lifetime_minutes: Option<i32>,
}

impl Sent {
    pub fn new(count: i32, delivery: Option<&'static str>) -> Self {
        Self {
            count,
            delivery,
            phase: "sent",
            provider: "gateway",
            to: "+3361234",
            minutes_ago: 1,
            lifetime_minutes: None,
        }
    }

    pub fn ago(self, minutes_ago: i32) -> Self {
        Self {
            minutes_ago,
            ..self
        }
    }

    pub async fn insert(&self, ledger: &Harness) {
        let statement = "
            insert into entry (id, channel, key, recipient, content, phase, attempt, sends, provider, token, accepted_at,
                expires_at, first_request_at, last_request_at, settled_at, settled_by, delivery, delivery_at)
            select id, 'sms', id::text, $5 || lpad(n::text, 4, '0'), '{\"text\":\"hello\"}', $3::phase, 1, 1, $4, id, at,
                at + make_interval(mins => $7), at, at, at, case when $3 = 'sent' then 'answer' end,
                $2::delivery, case when $2 is not null then at end
            from (select n, gen_random_uuid() as id, now() - make_interval(mins => $6) as at
                from generate_series(1, $1) n) rows";
        let insert = sqlx::query(statement)
            .bind(self.count)
            .bind(self.delivery)
            .bind(self.phase)
            .bind(self.provider)
            .bind(self.to)
            .bind(self.minutes_ago)
            .bind(self.lifetime_minutes);
        insert
            .execute(&ledger.pool)
            .await
            .expect("rows are inserted");
    }
}

/// Inserts notifications that were sent `minutes` ago. `to` is an SQL expression of `n`, which counts from 0.
pub async fn insert(h: &Harness, count: u32, to: &str, minutes: u32) -> Vec<Uuid> {
    let insert = format!(
        "insert into entry (id, channel, key, recipient, content, accepted_at, phase, attempt, sends, provider, token,
            settled_by, settled_at)
         select id, 'sms', id::text, {to}, '{{\"text\":\"hello\"}}', at, 'sent', 1, 1, 'gateway', id, 'answer', at
         from (select n, (left(md5(random()::text), 28) || '0001')::uuid as id, now() - interval '{minutes} min' as at
            from generate_series(0, {count} - 1) n) rows
         returning id"
    );
    let ids = sqlx::query_scalar(sqlx::AssertSqlSafe(insert)).fetch_all(&h.pool);
    ids.await.expect("rows are inserted")
}

/// Counts everything again, including backdated rows.
pub async fn collect(ledger: &Harness) {
    let reset = sqlx::query("delete from stats_state").execute(&ledger.pool);
    reset.await.expect("the state is deleted");
    ledger
        .ledger
        .catch_up_stats()
        .await
        .expect("statistics are collected");
}
