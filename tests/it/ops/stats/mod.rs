//! Delivery statistics, error codes, and the filters by country and error.

mod command;
pub mod destinations;
mod errors;
mod recovery;
mod rollups;

use std::time::Duration;

use nuncio::domain::evidence::receipt::{Delivery, Receipt, ReceiptScope};
use nuncio::domain::stats::Dimension;
use nuncio::ledger::Ledger;
use nuncio::ledger::receipt::IncomingReceipt;
use nuncio::ledger::stats::{StatsQuery, StatsReport};
use nuncio::receipts::record::ReceiptRecorder;
use sqlx::PgPool;
use uuid::Uuid;

use crate::harness::execute;
use crate::harness::ledger::fresh::{Harness, args, names, non_interactive};

const DAY: Duration = Duration::from_hours(24);

/// Inserts sent notifications, one per `interval` back from `newest` ago. Every seventh has two segments.
async fn insert_sent(pool: &PgPool, name: &str, rows: u32, newest: &str, interval: &str) {
    let insert = format!(
        "insert into entry (id, channel, key, recipient, content, accepted_at, phase, attempt, sends, provider, token,
            settled_by, settled_at)
         select md5('{name}' || i)::uuid, (array['sms', 'otp'])[i % 2 + 1], '{name}-' || i,
            (array['+33612345678', '+447400123456', '+447797712345'])[i % 3 + 1],
            convert_to('{{\"text\":\"' || repeat('a', case when i % 7 = 0 then 250 else 100 end) || '\"}}', 'UTF8'),
            at, 'sent', 1, 1, 'gateway', gen_random_uuid(), 'answer', at + interval '200 ms'
         from generate_series(1, {rows}) i,
            lateral (select now() - interval '{newest}' - i * interval '{interval}' as at) t"
    );
    execute(pool, &insert).await;
}

fn receipt(id: Uuid, delivery: Delivery, code: Option<&str>) -> IncomingReceipt {
    IncomingReceipt {
        provider: "gateway".into(),
        receipt: Receipt {
            reference: Some(id),
            provider_id: None,
            delivery,
            opted_out: false,
            at: None,
            text: code.map(|code| format!("error {code}")).unwrap_or_default(),
            error_code: code.map(str::to_owned),
            cause: None,
            beyond: ReceiptScope::Nothing,
        },
    }
}

fn recorder(ledger: &Ledger) -> ReceiptRecorder {
    ReceiptRecorder {
        ledger: ledger.clone(),
        metrics: nuncio::telemetry::metrics::Metrics::new().into(),
    }
}

async fn forget(h: &Harness, recipient: &str) {
    let line = args(&[recipient, "--by", "anna", "--reason", "asked", "--yes"]);
    let (names, mut out) = (names(), Vec::new());
    let code = nuncio::cli::forget::run(
        &h.ledger,
        &names,
        &crate::harness::ledger::fresh::no_broker,
        &line,
        &mut non_interactive(&mut out),
    )
    .await;
    assert_eq!(code.unwrap(), 0);
}

async fn report(ledger: &Ledger, days: u32, by: &[Dimension]) -> StatsReport {
    let query = StatsQuery::last(DAY * days, by);
    ledger.stats(&query).await.expect("statistics can be read")
}

/// Each notification's contributions, computed from the view `notification` and the requests of resends that were stopped.
const DIRECT: &str = "
    with n as (
        select n.*, case when settled_at is not null then coalesce(f.code, f.reason) end as error,
            case left(recipient, 7) when '+336123' then 'FR' when '+447400' then 'GB' when '+447797' then 'JE'
                when '+491712' then 'DE' end as country
        from notification n left join lateral
            notification_error(id, attempt, phase::text, settled_at, delivery::text, delivery_at) f on true
    ), counted as (
        select *, accepted_at as at, 'accepted' as name from n
        union all
        select *, case when phase = 'sent' then least(settled_at, last_request_at) else settled_at end, phase::text
        from n where settled_at is not null
        union all
        select *, least(settled_at, last_request_at), coalesce(delivery::text, 'without_receipt')
        from n where phase = 'sent' and coalesce(delivery not in ('accepted', 'forwarded'), true)
    ), resent as (
        select * from n where settled_at is not null and id in (select id from entry where resent_generation is not null)
    ), with_requests as (
        select at, channel, provider, country, error, name from counted
        union all
        select settled_at, channel, provider, country, error, 'resent' from resent
        union all
        select settled_at, n.channel, r.provider, country,
            case when r.delivery = 'undelivered' then coalesce(r.error_code, r.delivery) end, name
        from resent n join provider_request r on r.notification_id = n.id, unnest(array['sent', r.delivery]) name
    )
    select concat_ws(' ', floor(extract(epoch from at) / $1)::bigint * $1, channel, provider,
        coalesce(country, '-'), coalesce(error, '-'), name, count(*))
    from with_requests where at >= $2 group by floor(extract(epoch from at) / $1), channel, provider, country, error, name";

/// Collects, and compares the rollups of every resolution with a direct count.
async fn assert_matches_direct_count(ledger: &Ledger, pool: &PgPool) {
    ledger.catch_up_stats().await.expect("collected");
    let by = [
        Dimension::Channel,
        Dimension::Provider,
        Dimension::Country,
        Dimension::Error,
    ];
    for (step, period) in [(60, DAY / 8), (3600, DAY * 10), (86_400, DAY * 10)] {
        let query = StatsQuery::last(period, &by);
        let series = ledger.stats_series(&query, Duration::from_secs(step));
        let series = series.await.expect("statistics can be read");
        let mut counted = Vec::new();
        for line in &series.lines {
            let key = by.map(|one| line.key.get(one).unwrap_or("-"));
            for (start, point) in series.starts.iter().zip(&line.points) {
                let Some(totals) = point.as_ref().filter(|it| **it != Default::default()) else {
                    continue;
                };
                let totals = serde_json::to_value(totals).unwrap();
                for (name, count) in totals.as_object().unwrap() {
                    if count.as_u64() > Some(0) && !["segments", "refused"].contains(&&**name) {
                        let (start, key) = (start.timestamp(), key.join(" "));
                        counted.push(format!("{start} {key} {name} {count}"));
                    }
                }
            }
        }
        let direct = sqlx::query_scalar(DIRECT).bind(i64::try_from(step).unwrap());
        let direct = direct.bind(series.coverage.since).fetch_all(pool);
        let mut direct: Vec<String> = direct.await.expect("the ledger can be read");
        // The newest step has no figures until the collector has reached it.
        let as_of = series.coverage.as_of.unwrap().timestamp();
        direct.retain(|line| line.split(' ').next().unwrap().parse::<i64>().unwrap() <= as_of);
        counted.sort();
        direct.sort();
        let only = |these: &[String], not: &[String]| -> Vec<String> {
            let missing = these.iter().filter(|line| not.binary_search(line).is_err());
            missing.take(10).cloned().collect()
        };
        let differences = (only(&counted, &direct), only(&direct, &counted));
        assert_eq!(differences, (vec![], vec![]), "steps of {step} s");
    }
    let negative = "select count(*) from stats_rollup where count < 0";
    let negative: i64 = sqlx::query_scalar(negative).fetch_one(pool).await.unwrap();
    assert_eq!(negative, 0);
    let detailed = report(ledger, 10, &Dimension::ALL).await.total();
    let notifications = report(ledger, 10, &[]).await.total();
    assert_eq!(notifications.segments, detailed.segments);
    for by in Dimension::ALL {
        let expected = if by == Dimension::Provider {
            &detailed
        } else {
            &notifications
        };
        assert_eq!(report(ledger, 10, &[by]).await.total(), *expected);
    }
}
