//! Reconciliation after an outage that left many rows in doubt.

use std::path::Path;
use std::time::{Duration, Instant};

use axum::http::Method;
use futures_util::{StreamExt as _, stream};
use nuncio::simulation::sandbox::{Fault, FaultPlan, Settings};
use serde_json::json;
use uuid::Uuid;

use crate::harness::twilio::{Twilio, TwilioAccount};
use crate::harness::{HttpClient, Sandbox, World, recipient, wait_until};
use crate::scenarios::Measurement;
use crate::setup::{
    JITTER, MIN_LATENCY, MIN_UTILIZATION, Setup, messages, plan, sandbox_provider, seconds_until,
    totals,
};

/// The defaults of `resolver.every`, in seconds, and `resolver.max_resends`.
const EVERY: f64 = 5.0;
const MAX_RESENDS: f64 = 100.0;

const LOST: u32 = 3000;
/// Two empty reads, and one more for a row that had to wait for its resend.
const MAX_LOOKUPS_PER_ROW: f64 = 3.0;

pub async fn limited_log(nuncio: &Path) -> Measurement {
    prove_sent(nuncio, 2000, "10/s", 10.0, MIN_UTILIZATION).await
}

pub async fn large_backlog(nuncio: &Path) -> Measurement {
    prove_sent(nuncio, 20_000, "none", 280.0, 1.0).await
}

async fn prove_sent(
    nuncio: &Path,
    rows: u32,
    log_limit: &str,
    allowed: f64,
    min_share: f64,
) -> Measurement {
    let mut setup = Setup::new().await;
    let sandbox = add_sent_backlog(&mut setup, "sms", rows, plan("none", log_limit)).await;
    let _workers = setup.start(nuncio, 1).await;
    let seconds = seconds_until_settled(&setup, "sms", 300).await;
    let proved = count_proved(&setup, "sms").await;
    let [sent, lookups, throttled] =
        totals(&sandbox, ["sent", "lookups", "lookups_throttled"]).await;
    let (achieved, duplicates) = (proved / seconds, sent - f64::from(rows));
    Measurement {
        achieved,
        allowed,
        unit: "rows/s",
        holds: proved == f64::from(rows) && duplicates == 0.0 && achieved >= min_share * allowed,
        detail: format!(
            "{proved} of {rows} proved sent, {duplicates} duplicates, {throttled} of {lookups} look-ups rejected"
        ),
    }
}

pub async fn lost_requests(nuncio: &Path) -> Measurement {
    let mut setup = Setup::new().await;
    let twilio = add_lost_backlog(&mut setup).await;
    let _workers = setup.start(nuncio, 1).await;
    let seconds = seconds_until_settled(&setup, "twilio", 400).await;
    let account = twilio.account();
    let (sends, lookups) = (&account.messages, account.traffic.lookups);
    let span = sends.first().zip(sends.last());
    let span = span.map_or(0.0, |(first, last)| {
        (last.created_at - first.created_at).as_seconds_f64()
    });
    let (resent, lost) = (sends.len() as f64, f64::from(LOST));
    // The span may begin at the end of one interval and end at the start of another.
    let within_budget = resent <= MAX_RESENDS * (span / EVERY + 2.0);
    Measurement {
        achieved: resent / seconds,
        allowed: MAX_RESENDS / EVERY,
        unit: "resends/s",
        holds: resent == lost
            && within_budget
            && (2.0..=MAX_LOOKUPS_PER_ROW).contains(&(lookups as f64 / lost)),
        detail: format!("{resent} of {lost} resent in {seconds:.0} s, {lookups} look-ups"),
    }
}

/// The leases of a killed worker expire while another process works through the Twilio backlog.
pub async fn killed_worker(nuncio: &Path) -> Measurement {
    const CLAIMS: u32 = 20;
    let mut setup = Setup::new().await;
    let mut hanging = plan("none", "none");
    hanging.rates.insert(Fault::Hang, 1.0);
    let sandbox = add_sent_backlog(&mut setup, "sms", 0, hanging).await;
    let victim = setup.start(nuncio, 1).await;
    setup
        .publisher()
        .await
        .send_all(messages("sms", CLAIMS))
        .await;
    wait_until("every request hangs", async || {
        (sandbox.summary().await["holding"] == CLAIMS).then_some(())
    })
    .await;
    drop(victim);
    let killed = Instant::now();
    add_lost_backlog(&mut setup).await;
    let _workers = setup.start(nuncio, 1).await;
    seconds_until_settled(&setup, "sms", 100).await;
    // The lease and its grace period, each noticed up to one interval late, and a second for the look-up.
    let allowed = 30.0 + 10.0 + 2.0 * EVERY + 1.0;
    proved_within(&setup, CLAIMS, killed.elapsed().as_secs_f64(), allowed).await
}

pub async fn slow_log(nuncio: &Path) -> Measurement {
    const ROWS: u32 = 100;
    let mut setup = Setup::new().await;
    let mut slow = plan("none", "none");
    slow.log_latency = Some(Duration::from_secs(5));
    let _slow = add_sent_backlog(&mut setup, "slow", 1000, slow).await;
    let _fast = add_sent_backlog(&mut setup, "sms", ROWS, plan("none", "none")).await;
    let _workers = setup.start(nuncio, 1).await;
    let seconds = seconds_until_settled(&setup, "sms", 100).await;
    // Waiting for even one slow look-up would take longer.
    proved_within(&setup, ROWS, seconds, 5.0).await
}

async fn proved_within(setup: &Setup, rows: u32, achieved: f64, allowed: f64) -> Measurement {
    let proved = count_proved(setup, "sms").await;
    Measurement {
        achieved,
        allowed,
        unit: "s",
        holds: proved == f64::from(rows) && achieved < allowed,
        detail: format!("{proved} of {rows} proved sent"),
    }
}

/// Adds a channel with rows in doubt, and a provider whose log has all of them.
async fn add_sent_backlog(setup: &mut Setup, name: &str, rows: u32, plan: FaultPlan) -> Sandbox {
    let sandbox = Sandbox::serve(Settings::default()).await;
    setup.add_provider(name, &sandbox_provider(&sandbox));
    setup.add_channel(name, "sms", name, "");
    let (http, url) = (
        HttpClient::new(),
        format!("http://{}/send", sandbox.address),
    );
    let send = async |(_, key): (String, String)| {
        let body = json!({"to": recipient(&key), "reference": World::reference(name, &key)});
        http.request(Method::POST, &url, body.to_string()).await;
    };
    stream::iter(messages(name, rows))
        .for_each_concurrent(16, &send)
        .await;
    sandbox.plan(plan).await;
    insert_in_doubt(setup, name, rows).await;
    sandbox
}

/// Adds a channel with rows in doubt, and a mock of Twilio whose log has none of them.
async fn add_lost_backlog(setup: &mut Setup) -> Twilio {
    let twilio = Twilio::serve_with(TwilioAccount::tidy(), |account, request| {
        let latency = MIN_LATENCY + JITTER.mul_f64(fastrand::f64());
        (account.send_latency, account.read_latency) = (latency, latency);
        account.respond(request)
    })
    .await;
    // With the default `settle`, the two empty reads of a row would be 15 minutes apart.
    let provider = twilio.settings() + "settle = \"5s\"";
    setup.add_provider("twilio", &provider);
    setup.add_channel("twilio", "sms", "twilio", "from = \"+447700900000\"");
    insert_in_doubt(setup, "twilio", LOST).await;
    twilio
}

/// Inserts rows whose only request timed out two hours ago.
async fn insert_in_doubt(setup: &Setup, channel: &str, rows: u32) {
    let keys: Vec<String> = messages(channel, rows).map(|(_, key)| key).collect();
    let ids: Vec<Uuid> = keys
        .iter()
        .map(|key| World::reference(channel, key))
        .collect();
    let recipients: Vec<String> = keys.iter().map(|key| recipient(key)).collect();
    sqlx::query(
        r#"insert into entry (id, channel, provider, key, recipient, content, phase, attempt, sends, request_hash, token,
               accepted_at, first_request_at, last_request_at, doubt_since, due_at, doubt_cause, doubt_generation)
           select id, $1, $1, key, recipient, '{"text":"Hello"}', 'sending', 1, 1, sha256(''), id,
               at, at, at, at, at + interval '1 second', 'timeout', 1
           from unnest($2, $3, $4) seeded (id, key, recipient), (select now() - interval '2 hours') outage (at)"#,
    )
    .bind(channel)
    .bind(ids)
    .bind(keys)
    .bind(recipients)
    .execute(&setup.world.database.pool)
    .await
    .expect("the ledger is writable");
}

async fn seconds_until_settled(setup: &Setup, channel: &str, timeout_seconds: u64) -> f64 {
    const SETTLED: &str = "select not exists (select from notification where channel = $1 and phase in ('queued', 'sending'))";
    seconds_until(timeout_seconds, async || {
        let query = sqlx::query_scalar(SETTLED).bind(channel);
        let settled = query.fetch_one(&setup.world.database.pool).await;
        settled.expect("the ledger is readable")
    })
    .await
}

async fn count_proved(setup: &Setup, channel: &str) -> f64 {
    sqlx::query_scalar("select count(*)::float8 from notification where channel = $1 and phase = 'sent' and settled_by = 'look_up'")
        .bind(channel)
        .fetch_one(&setup.world.database.pool)
        .await
        .expect("the ledger is readable")
}
