//! Findings and incidents: records that cause them, and the list that reports them.

use std::time::Duration;

use chrono::{TimeDelta, Utc};
use nuncio::domain::health::Level;
use nuncio::domain::health::history::FindingKey;
use nuncio::domain::health::incident::ChannelState;
use nuncio::health::findings::repeats;
use nuncio::health::lifecycle::ProviderState;
use nuncio::health::lifecycle::{Evaluation, Observation};
use serde_json::{Value, json};
use uuid::Uuid;

use crate::ledger::fresh::Harness;
use crate::ledger::stats::{collect, insert};

/// The findings in the output of `list --stuck --json`, as "level code country count".
pub fn findings(list: &str) -> Vec<String> {
    let list: Value = serde_json::from_str(list).expect("JSON");
    let all = list["health"].as_array().expect("findings").iter();
    // On a very busy machine, connecting to the broker can take longer than a command waits.
    let all = all.filter(|one| one["code"] != "broker_unreachable");
    all.map(|one| {
        let [level, code, country] =
            ["level", "code", "country"].map(|field| one[field].as_str().unwrap_or("-"));
        format!("{level} {code} {country} {}", one["count"])
    })
    .collect()
}

/// Stores the result of a continuous reconciliation.
pub async fn record_reconciliation(
    ledger: &Harness,
    provider: &str,
    minutes_ago: i64,
    counts: Value,
) {
    let at = Utc::now() - TimeDelta::minutes(minutes_ago);
    let report = json!({
        "provider": provider, "since": at - TimeDelta::hours(1), "until": at, "finished_at": at,
        "every_seconds": 600, "counts": counts,
    });
    let insert = sqlx::query(
        "insert into reconciliation (id, provider, is_continuous, finished_at, report)
         values (gen_random_uuid(), $1, true, $2, $3::json)",
    );
    let insert = insert.bind(provider).bind(at).bind(report.to_string());
    insert
        .execute(&ledger.pool)
        .await
        .expect("the result is stored");
}

/// Records an outage that began an hour ago, and has stopped `sms` and `codes`. RabbitMQ held one message of `codes`.
pub async fn record_outage(h: &Harness) -> Uuid {
    let (mut evaluation, since) = (Evaluation::default(), Utc::now() - TimeDelta::hours(1));
    let key = FindingKey {
        code: "provider_unavailable".into(),
        provider: Some("sms".into()),
        ..FindingKey::default()
    };
    evaluation.add(
        key,
        Observation {
            level: Level::Critical,
            count: 0,
            total: 0,
            since: None,
            sources: [].into(),
        },
    );
    let channel = |in_queue| ChannelState {
        is_stopped: false,
        in_queue,
    };
    let channels = [
        ("sms".into(), channel(None)),
        ("codes".into(), channel(Some((1, since)))),
    ]
    .into();
    let state = ProviderState {
        channels,
        failing_since: Some(since),
        ..ProviderState::default()
    };
    evaluation.providers.insert("sms".into(), state);
    for _ in 0..2 {
        sqlx::query("update finding set began_at = began_at - interval '1 min'")
            .execute(&h.pool)
            .await
            .unwrap();
        evaluation.record(&h.ledger).await.unwrap();
    }
    h.ledger.open_incidents().await.unwrap()[0].id
}

/// One person was sent 148 copies on `sms`, and a worker has noticed.
pub async fn record_loop(h: &Harness) {
    let channels = ["sms".to_owned()];
    h.ledger
        .record_monitored_channels(&channels, Duration::from_hours(24))
        .await
        .unwrap();
    insert(h, 148, "'+442079460018'", 1).await;
    collect(h).await;
    h.ledger
        .detect_repeated_messages(repeats::RULE)
        .await
        .unwrap();
}

/// Moves the records into the past, under the lock that their writers take.
pub async fn age(h: &Harness, minutes: i32) {
    let mut transaction = h.pool.begin().await.unwrap();
    sqlx::query("select pg_advisory_xact_lock(4850197)")
        .execute(&mut *transaction)
        .await
        .unwrap();
    let update = "with incidents as (
        update incident set ended_at = ended_at - t, record = record || jsonb_build_object(
            'began_at', (record->>'began_at')::timestamptz - t, 'recovered_at', (record->>'recovered_at')::timestamptz - t,
            'absent_since', (record->>'absent_since')::timestamptz - t)
        from make_interval(mins => $1) t)
        update finding set began_at = began_at - t, checked_at = checked_at - t, milder_since = milder_since - t,
        absent_since = absent_since - t, ended_at = ended_at - t from make_interval(mins => $1) t";
    sqlx::query(update)
        .bind(minutes)
        .execute(&mut *transaction)
        .await
        .unwrap();
    transaction.commit().await.unwrap();
}
