//! The logs of a real Postfix, from the fuzz corpus, as evidence for `reconcile --full` and `resolve --proof-file`.

use std::collections::BTreeSet;
use std::io::Write as _;

use chrono::{DateTime, NaiveTime, TimeDelta, Utc};
use flate2::Compression;
use flate2::write::GzEncoder;
use nuncio::domain::evidence::receipt::Delivery::{self, Bounced, Delivered, Undelivered};
use nuncio::domain::message::identity::notification_id;
use nuncio::domain::phase::Phase::{Parked, Queued, Sent};
use nuncio::domain::policy::Policy::AtMostOnce;
use nuncio::import::postfix::read_all;
use serde_json::{Value, json};
use uuid::Uuid;

use crate::harness::{Channel, Config, Supports, World};

const ANN: &str = "ann@example.org";
const GONE: &str = "gone@example.org";

/// The emails that Postfix accepted: the case, its recipient, and its result.
const ACCEPTED: [(&str, &str, Delivery); 24] = [
    ("sent", ANN, Delivered),
    ("bounced", GONE, Bounced),
    ("spam", "spam@example.org", Undelivered),
    ("full", "full@example.org", Undelivered),
    ("sender-unknown", "verify@example.org", Undelivered),
    ("sender-refused", ANN, Undelivered),
    ("retried", "grey@example.org", Delivered),
    ("expired", "slow@example.org", Undelivered),
    ("deleted", "slow@example.org", Undelivered),
    ("second-recipient-refused", ANN, Delivered),
    ("alias-list", "team@example.org", Delivered),
    ("alias", "old@example.org", Undelivered),
    ("local-alias", "staff@relay.example.com", Delivered),
    ("redirected", ANN, Undelivered),
    ("added-recipient", ANN, Delivered),
    ("filtered", ANN, Delivered),
    ("filtered-bounced", GONE, Bounced),
    ("filtered-quiet", "quiet@example.org", Delivered),
    ("filtered-alias", "old@example.org", Undelivered),
    ("filtered-retried", "grey@example.net", Delivered),
    ("application-id", ANN, Delivered),
    ("quoted", "\"a>, status=sent b\"@example.org", Delivered),
    ("subject-logged", ANN, Delivered),
    ("held-released", ANN, Delivered),
];

/// The log has their Message-IDs, and does not show that they cannot go out.
const UNDECIDED: [&str; 4] = ["aborted", "held", "held-early", "too-large"];

const REJECTED: [&str; 3] = ["rejected", "discarded", "held-deleted"];

/// What `keep_content` leaves of an email.
const ERASED: &[u8] =
    br#"{"content_erased":{"erased":"","kind":"email","content":"","key":""},"segments":0}"#;

/// The log of one case, moved to the day before yesterday.
fn case(name: &str) -> String {
    let path = format!("{}/fuzz/corpus/postfix/{name}", env!("CARGO_MANIFEST_DIR"));
    let log = std::fs::read_to_string(path).expect("the case exists");
    let redate = |line: &str| format!("{}T{}+00:00{}\n", day(), &line[7..15], &line[15..]);
    log.lines().map(redate).collect()
}

fn day() -> chrono::NaiveDate {
    static NOW: std::sync::LazyLock<DateTime<Utc>> = std::sync::LazyLock::new(Utc::now);
    (*NOW - TimeDelta::days(2)).date_naive()
}

fn at(hour: u32) -> String {
    let time = NaiveTime::from_hms_opt(hour, 0, 0).unwrap();
    day().and_time(time).and_utc().to_rfc3339()
}

struct Relay {
    world: World,
    config: Config,
    lines: Vec<String>,
}

impl Relay {
    /// A ledger with a parked notification for each case, whose key is the case's name, and one whose request was lost.
    async fn with_all_cases() -> Self {
        let world = World::new().await;
        let mut channel = Channel::new("c", AtMostOnce, Supports::Nothing);
        channel.kind = "email";
        channel.service = Some("kind = \"smtp\"\nurl = \"smtp://127.0.0.1:1\"".into());
        let channel = channel.setting("from = \"shop@example.com\"");
        let config = world.config().channel(channel);
        let migrated = world.nuncio(&config, &["migrate"]).await;
        assert_eq!(migrated.code, Some(0), "{}", migrated.stderr);
        let cron = |hour| format!("{} relay CRON[9]: (root) CMD (true)", at(hour));
        let mut relay = Self {
            world,
            config,
            lines: vec![cron(7), cron(12)],
        };
        let others = UNDECIDED.iter().chain(&REJECTED).map(|name| (*name, ANN));
        for (name, to) in ACCEPTED.iter().map(|it| (it.0, it.1)).chain(others) {
            relay.add(name, to, &case(name)).await;
        }
        let when = relay.lines[2][..25].parse().unwrap();
        relay
            .park(notification_id("c", "lost"), "lost", ANN, None, when)
            .await;
        relay
    }

    async fn add(&mut self, key: &str, to: &str, log: &str) {
        self.lines.extend(log.lines().map(str::to_owned));
        let (records, _) = read_all(log.as_bytes(), Utc::now()).unwrap();
        let first = &records[0].record;
        let own_id = first.text.as_deref().filter(|_| first.reference.is_none());
        let id = first.reference.unwrap_or_else(|| notification_id("c", key));
        self.park(id, key, to, own_id, first.at).await;
    }

    async fn park(&self, id: Uuid, key: &str, to: &str, own_id: Option<&str>, at: DateTime<Utc>) {
        let mut content = json!({"text": "Hi"});
        if let Some(id) = own_id {
            content["extended"] = json!({"message_id": id});
        }
        sqlx::query(
            "insert into entry (id, channel, key, recipient, content, phase, attempt, sends, provider, token, accepted_at,
                first_request_at, last_request_at, doubt_since, doubt_cause, doubt_generation, parked_at)
             values ($1, 'c', $2, $3, $4, 'parked', 1, 1, 'c', gen_random_uuid(), $5, $5, $5, $5, 'timeout', 1, $5)",
        )
        .bind(id)
        .bind(key)
        .bind(to)
        .bind(content.to_string().into_bytes())
        .bind(at)
        .execute(&self.world.database.pool)
        .await
        .unwrap();
    }

    /// Runs a command that ends with the files of the log: the current one, and the previous one, gzipped.
    async fn run(&self, command: &str) -> (Option<i32>, Value, String) {
        let mut lines: Vec<_> = self.lines.iter().map(|it| format!("{it}\n")).collect();
        lines.sort_by_key(|line| line[..25].to_owned());
        let rotation = lines.iter().position(|it| it.contains("status=deferred"));
        let (old, new) = lines.split_at(rotation.unwrap());
        let mut gzipped = GzEncoder::new(Vec::new(), Compression::fast());
        gzipped.write_all(old.concat().as_bytes()).unwrap();
        let paths = ["log", "gz"].map(|it| self.world.file(&self.config).with_extension(it));
        std::fs::write(&paths[0], new.concat()).unwrap();
        std::fs::write(&paths[1], gzipped.finish().unwrap()).unwrap();
        let files = paths.iter().map(|path| path.to_str().unwrap());
        let line: Vec<&str> = command.split(' ').chain(files).collect();
        let ended = self.world.nuncio(&self.config, &line).await;
        let output = serde_json::from_str(&ended.stdout).unwrap_or_default();
        (ended.code, output, ended.stderr)
    }

    async fn erase_sent(&self) {
        let query = sqlx::query("update entry set content = $1 where phase = 'sent'").bind(ERASED);
        query.execute(&self.world.database.pool).await.unwrap();
    }

    async fn reconcile(&self) -> Value {
        let (since, until) = (at(8), at(11));
        let command = format!("reconcile --full --json --since {since} --until {until} --file");
        let (_, output, stderr) = self.run(&command).await;
        assert!(output.is_object(), "{stderr}");
        output["providers"][0].clone()
    }

    async fn resolve(&self, options: &str) -> (Option<i32>, Value, String) {
        let command = format!("resolve --channel c --reason log --json {options} --proof-file");
        self.run(&command).await
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn reconciliation_settles_what_postfix_accepted_and_suppresses_only_unknown_mailboxes() {
    let mut relay = Relay::with_all_cases().await;
    for run in 0..2 {
        let report = relay.reconcile().await;
        assert_eq!(report["status"], "matches", "{report:#}");
        let counts = &report["counts"];
        let settled = if run == 0 { ACCEPTED.len() } else { 0 };
        assert_eq!(counts["settled"], settled, "{counts:#}");
        assert_eq!(counts["suppressions"], 1 - run, "{counts:#}");
        assert_eq!(counts["matched"], ACCEPTED.len(), "{counts:#}");
        assert_eq!(counts["extra_copies"], 0, "{counts:#}");
        assert_eq!(counts["in_doubt"], UNDECIDED.len() + REJECTED.len() + 1);
        // Postfix's own bounces.
        assert_eq!(counts["other_senders"], 12, "{counts:#}");
    }
    for (key, _, delivery) in ACCEPTED {
        let row = relay.world.row("c", key).await;
        assert_eq!((row.phase, row.delivery), (Sent, Some(delivery)), "{key}");
    }
    for to in ACCEPTED.iter().map(|it| it.1).collect::<BTreeSet<_>>() {
        let line = ["suppress", "show", to, "--json"];
        let shown = relay.world.nuncio(&relay.config, &line).await.stdout;
        assert_eq!(shown.contains("bounced"), to == GONE, "{to}: {shown}");
    }

    relay.add("twice", ANN, &case("twice")).await;
    let delayed = case("retried").replace("-8000-0000", "-8000-1111");
    let delayed = delayed.replace(" relay ", " backup ");
    let (delayed, _) = delayed.split_once("command))\n").unwrap();
    (relay.add(
        "delayed",
        "grey@example.org",
        &format!("{delayed}command))"),
    ))
    .await;
    assert_eq!(relay.reconcile().await["counts"]["uncounted_copies"], 1);
    let delayed = relay.world.row("c", "delayed").await;
    assert_eq!(delayed.delivery, Some(Delivery::Forwarded));
    assert!(delayed.last_text.is_some(), "it is a deferral");
    let stuck = relay
        .world
        .nuncio(&relay.config, &["list", "--stuck", "--json"])
        .await
        .stdout;
    assert!(stuck.contains("--provider c --file FILE"), "{stuck}");
}

#[tokio::test(flavor = "multi_thread")]
async fn a_forwarded_email_is_no_copy_and_a_later_delivery_prevents_a_suppression() {
    let mut relay = Relay::with_all_cases().await;
    let id = relay.world.row("c", "sent").await.id;
    // The second is after the period.
    for (hour, to) in [(10, "bob@example.org"), (12, GONE)] {
        let line =
            |daemon, text| format!("{} relay postfix/{daemon}[7]: ABCD{hour}: {text}", at(hour));
        relay.lines.extend([
            line("cleanup", format!("message-id=<{id}@example.com>")),
            line(
                "smtp",
                format!("to=<{to}>, relay=mx, delay=0, dsn=2.0.0, status=sent (Ok)"),
            ),
        ]);
    }
    let (_, plan, stderr) = relay.resolve("--dry-run").await;
    assert_eq!(plan["file"]["sent_twice"], json!([]), "{plan:#}{stderr}");
    let report = relay.reconcile().await;
    assert_eq!(report["status"], "matches", "{report:#}");
    assert_eq!(report["counts"]["suppressions"], 0, "{report:#}");
    assert_eq!(
        relay.world.row("c", "bounced").await.delivery,
        Some(Undelivered)
    );
}

#[tokio::test(flavor = "multi_thread")]
async fn only_what_a_complete_log_lacks_or_has_rejected_is_resent() {
    let relay = Relay::with_all_cases().await;
    let (code, _, stderr) = relay.resolve("--rest resend --yes --expect 28").await;
    assert_ne!(code, Some(0));
    assert!(stderr.contains("--proof-complete"), "{stderr}");

    let options = "--rest resend --proof-complete --yes --expect 28";
    let (code, _, stderr) = relay.resolve(options).await;
    assert_eq!(code, Some(0), "{stderr}");
    for row in relay.world.rows().await {
        let expected = match &*row.key {
            key if UNDECIDED.contains(&key) => Parked,
            key if REJECTED.contains(&key) || key == "lost" => Queued,
            _ => Sent,
        };
        assert_eq!(row.phase, expected, "{}", row.key);
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn a_log_that_lacks_a_confirmed_email_or_may_have_lost_lines_resends_nothing() {
    let mut relay = Relay::with_all_cases().await;
    relay.reconcile().await;
    let whole = relay.lines.clone();
    let dry_run = "--rest resend --proof-complete --dry-run";
    let (_, plan, stderr) = relay.resolve(dry_run).await;
    assert_eq!(plan["file"]["controls"], ACCEPTED.len(), "{plan:#}{stderr}");
    assert_eq!(plan["again"], REJECTED.len() + 1, "{plan:#}");

    let spam = relay.world.row("c", "spam").await.provider_id.unwrap();
    let without_control = whole.iter().filter(|line| !line.contains(&spam));
    let loss = format!(
        "{} relay rsyslogd: 9 messages lost due to rate-limiting",
        at(10)
    );
    let spam_id = case("spam");
    let spam_id = spam_id.split("message-id=").nth(1).unwrap().lines().next();
    let spam_id = spam_id.unwrap().to_owned();
    let replacing = |id: &str| -> Vec<String> {
        let lines = whole.iter();
        lines
            .map(|line| line.replace(id, "<1@relay.example>"))
            .collect()
    };
    for (lines, expected) in [
        (without_control.cloned().collect(), "it lacks 1 of"),
        ([whole.clone(), vec![loss]].concat(), "reports a loss"),
        (replacing("<order-1@shop.example>"), "replaces Message-IDs"),
        (replacing(&spam_id), "replaces Message-IDs"),
    ] {
        relay.lines = lines;
        let (_, plan, _) = relay.resolve(dry_run).await;
        let why = plan["file"]["rest_refused"].as_str().unwrap_or_default();
        assert!(why.contains(expected) && plan["again"] == 0, "{plan:#}");
    }
    relay.erase_sent().await;
    let (_, plan, _) = relay.resolve(dry_run).await;
    let why = plan["file"]["rest_refused"].as_str().unwrap_or_default();
    assert!(
        why.contains("keep_content") && plan["again"] == 0,
        "{plan:#}"
    );
}

#[tokio::test(flavor = "multi_thread")]
async fn nothing_is_resent_from_a_time_that_a_second_relay_has_not_logged() {
    let mut relay = Relay::with_all_cases().await;
    let alone = relay.reconcile().await;
    let first = relay.lines.clone();
    for (hours, resent, is_refused) in [
        ([6, 13], REJECTED.len() + 1, false),
        ([6, 7], 0, false),
        ([12, 13], 0, false),
        ([5, 6], 0, true),
    ] {
        let second = hours.map(|hour| format!("{} second postfix/master[1]: reload", at(hour)));
        relay.lines = [&first[..], &second].concat();
        assert_eq!(
            relay.reconcile().await["not_compared"],
            alone["not_compared"]
        );
        let (_, plan, stderr) = relay
            .resolve("--rest resend --proof-complete --dry-run")
            .await;
        assert_eq!(plan["again"], resent, "{hours:?} {plan:#}{stderr}");
        assert_eq!(
            plan["file"]["rest_refused"].is_string(),
            is_refused,
            "{plan:#}"
        );
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn an_email_whose_message_id_is_logged_at_another_time_is_not_resent() {
    let relay = Relay::with_all_cases().await;
    // An erased email to the same recipient could have had any Message-ID.
    let logged_at = relay.world.row("c", "application-id").await.last_request_at;
    let erased = notification_id("c", "erased");
    relay
        .park(erased, "erased", ANN, None, logged_at.unwrap())
        .await;
    let close = "update entry set phase = 'unconfirmed', settled_at = now(), parked_at = null, content = $2 where id = $1";
    let close = sqlx::query(close).bind(erased).bind(ERASED);
    close.execute(&relay.world.database.pool).await.unwrap();
    let skewed = "update entry set (accepted_at, first_request_at, last_request_at) =
        (select at, at, at from (select accepted_at + interval '1 hour' as at) later) where key = 'application-id'";
    let skewed = sqlx::query(skewed)
        .execute(&relay.world.database.pool)
        .await;
    assert_eq!(skewed.unwrap().rows_affected(), 1);
    let (_, plan, stderr) = relay
        .resolve("--rest resend --proof-complete --dry-run")
        .await;
    assert_eq!(plan["again"], REJECTED.len() + 1, "{plan:#}{stderr}");
    let id = json!(notification_id("c", "application-id"));
    let unclear = plan["file"]["unclear"].as_array().unwrap();
    assert!(unclear.contains(&id), "{plan:#}");
}

#[tokio::test(flavor = "multi_thread")]
async fn the_log_stops_the_resend_of_an_email_that_postfix_had_accepted() {
    let relay = Relay::with_all_cases().await;
    let id = relay.world.row("c", "spam").await.id;
    let line = format!("resolve {id} --channel c --resend --reason mistake --yes");
    let line: Vec<&str> = line.split(' ').collect();
    let resent = relay.world.nuncio(&relay.config, &line).await;
    assert_eq!(resent.code, Some(0), "{}", resent.stderr);
    let (code, _, stderr) = relay.resolve("--yes --expect 24").await;
    assert_eq!(code, Some(0), "{stderr}");
    assert_eq!(relay.world.row("c", "spam").await.phase, Sent);
}

#[tokio::test(flavor = "multi_thread")]
async fn a_postfix_log_is_refused_for_a_provider_that_is_no_relay() {
    let mut relay = Relay::with_all_cases().await;
    let gateway = Channel::new("c", AtMostOnce, Supports::Nothing);
    relay.config = relay.world.config().channel(gateway);
    let reconciled = relay.run("reconcile --full --file").await;
    for (_, _, stderr) in [reconciled, relay.resolve("--dry-run").await] {
        assert!(stderr.contains("provider of kind smtp"), "{stderr}");
    }
}
