//! `resend_absent` at a Twilio mock, whose listing omits its queue, and at a log with references.

mod holds;

use chrono::TimeDelta;
use nuncio::domain::change::Change;
use nuncio::domain::evidence::resolve::Verdict;
use nuncio::domain::phase::Phase::{self, Parked, Queued, Sending, Sent, Unconfirmed};
use nuncio::domain::policy::Policy::AtMostOnce;
use nuncio::domain::send::outcome::Doubt;
use nuncio::ledger::transition::Move;
use nuncio::simulation::sandbox::Fault::Fail500;
use serde_json::{Value, json};

use crate::harness::fake::{FakeRequest, Fault, Reply};
use crate::harness::ledger::harness;
use crate::harness::ledger::health::age;
use crate::harness::twilio::{Twilio, TwilioAccount, TwilioMessage};
use crate::harness::{Channel, Config, Supports, World, execute, recipient, wait_until};

const FROM: &str = "+442079460000";
const ENABLED: &str = "account_sid = 'AC1'\nresend_absent = true";

/// An at-most-once channel. Each key is its message's text, and has its own recipient up to a slash.
struct Campaign {
    world: World,
    twilio: Twilio,
    settings: String,
    channel_settings: String,
}

fn serve(account: &mut TwilioAccount, request: &FakeRequest) -> Reply {
    if request.query_param("To") == recipient("lookup-fails") {
        return Reply::text(400, "");
    }
    account.respond(request)
}

impl Campaign {
    /// Each of these messages has got a 502, and was not sent.
    async fn with_lost(keys: &[&str]) -> Self {
        Self::at(TwilioAccount::untidy(FROM), keys).await
    }

    async fn at(account: TwilioAccount, keys: &[&str]) -> Self {
        let campaign = Self {
            world: World::new().await,
            twilio: Twilio::serve_with(account, serve).await,
            settings: ENABLED.into(),
            channel_settings: String::new(),
        };
        keys.iter().for_each(|_| campaign.fail_next(502));
        campaign.send(keys).await;
        campaign
    }

    fn config(&self) -> Config {
        let mut channel = Channel::new("sms", AtMostOnce, Supports::Nothing)
            .setting(&format!("from = '{FROM}'\n{}", self.channel_settings));
        let (url, settings) = (&self.twilio.fake.url, &self.settings);
        channel.service = Some(format!(
            "kind = 'twilio'\nsecret = 'token'\ntest_url = '{url}'\n{settings}"
        ));
        self.world.config().channel(channel).pool(1)
    }

    fn fail_next(&self, status: u16) {
        self.twilio
            .inject(Fault::Refuse(Reply::text(status, "<html>")));
    }

    async fn send(&self, keys: &[&str]) {
        send(&self.world, &self.config(), keys).await;
    }

    /// Adds a record that no response has named.
    fn log(&self, key: &str, from: &str, text: &str, status: &'static str, code: Option<u32>) {
        let message = TwilioMessage::new(&recipient(key), from, text);
        self.twilio.account().log(message.with_status(status, code));
    }

    /// Moves the ledger and the log into the past.
    async fn advance(&self, minutes: i64) {
        self.twilio.account().advance(TimeDelta::minutes(minutes));
        age_ledger(&self.world, minutes).await;
    }

    /// Sends a later message, and lets the log settle.
    async fn settle(&self, control: &str) {
        self.send(&[control]).await;
        self.advance(16).await;
    }

    /// Runs the resolver once, and returns the keys that are queued.
    async fn resolve(&self) -> Vec<String> {
        let ended = self.world.reconcile(&self.config(), &[]).await;
        assert!(matches!(ended.code, Some(0 | 1)), "{ended:?}");
        let rows = self.world.rows().await.into_iter();
        let mut keys = Vec::from_iter(rows.filter(|it| it.phase == Queued).map(|it| it.key));
        keys.sort();
        keys
    }

    async fn operate(&self, line: &str) {
        let arguments = Vec::from_iter(
            line.split(' ')
                .chain(["--reason", "test", "--by", "ann", "--yes"]),
        );
        let ended = self.world.nuncio(&self.config(), &arguments).await;
        assert_eq!(ended.code, Some(0), "{ended:?}");
    }

    /// Its phase, its possible duplicates, and the copies that were delivered.
    async fn outcome(&self, key: &str) -> (Phase, i32, usize) {
        let row = self.world.row("sms", key).await;
        let copies = self.twilio.account().copies(key);
        (row.phase, row.possible_duplicates, copies)
    }

    /// The next step of `nuncio status`, as if a resolver were running and had just checked everything.
    async fn next_step(&self) -> Value {
        execute(
            &self.world,
            "update entry set due_at = now() + interval '1 hour' where doubt_since is not null and phase = 'sending';
            insert into process (id, host, pid, version, roles, started_at, seen_at)
            values ('resolver', 'web-1', 1, '0.7.0', 'resolver', now(), now() + interval '1 hour') on conflict do nothing",
        )
        .await;
        let ended = self
            .world
            .nuncio(&self.config(), &["status", "--json"])
            .await;
        let status: Value = serde_json::from_str(&ended.stdout).unwrap();
        let mut incidents = status["incidents"].as_array().unwrap().iter();
        incidents
            .find(|it| it["code"] == "in_doubt")
            .expect(&ended.stdout)["next_step"]
            .clone()
    }

    async fn absent_keys(&self) -> Vec<String> {
        let sql = "select key from entry join provider_request on notification_id = id where absent_at is not null order by key";
        sqlx::query_scalar(sql)
            .fetch_all(&self.world.database.pool)
            .await
            .unwrap()
    }
}

/// Runs a worker until these messages, and all that are queued, have an outcome.
async fn send(world: &World, config: &Config, keys: &[&str]) {
    let worker = world.start_with_roles(config, "worker").await;
    let publisher = world.publisher(config).await;
    for key in keys {
        let to = recipient(key.split('/').next().unwrap());
        publisher
            .json("sms", &json!({ "key": key, "to": to, "text": key }))
            .await;
        world
            .wait_for_row("an outcome", "sms", key, |row| {
                row.phase.is_final() || row.doubt_cause.is_some()
            })
            .await;
    }
    wait_until(
        "nothing is queued or in flight, and acceptances are recorded",
        async || {
            let sql = "select from notification where phase = 'queued'
            or phase = 'sending' and is_request_lease(due_at, last_request_at) and due_at > now()
            or phase = 'sent' and first_request_at > all(select requested_at from last_acceptance)";
            let open = sqlx::query(sql).fetch_all(&world.database.pool).await;
            open.unwrap().is_empty().then_some(())
        },
    )
    .await;
    worker.stop().await;
}

async fn age_ledger(world: &World, minutes: i64) {
    let sql = "update entry set accepted_at = accepted_at - T, due_at = due_at - T, doubt_since = doubt_since - T,
            first_request_at = first_request_at - T, last_request_at = last_request_at - T, settled_at = settled_at - T;
        update provider_request set requested_at = requested_at - T, ended_at = ended_at - T, recorded_at = recorded_at - T;
        update acceptance set at = at - T;
        update last_acceptance set requested_at = requested_at - T;
        update request_scope set last_request_at = last_request_at - T, absence_checked_at = absence_checked_at - T,
            absence_waits_until = absence_waits_until - T, replacement_search_from = replacement_search_from - T";
    execute(
        world,
        &sql.replace('T', &format!("interval '{minutes} min'")),
    )
    .await;
}

const NONE: [&str; 0] = [];

#[tokio::test(flavor = "multi_thread")]
async fn the_next_step_says_who_decides_from_the_log_and_its_command_works() {
    let mut campaign = Campaign::with_lost(&["lost"]).await;
    campaign.advance(6).await;
    assert_eq!(campaign.next_step().await["kind"], "wait");
    campaign.advance(10).await;
    let unproven = campaign.next_step().await.to_string();
    assert!(
        unproven.contains("cannot be proved current") && !unproven.contains("--proof-complete"),
        "{unproven}"
    );
    campaign.send(&["control"]).await;
    assert_eq!(campaign.next_step().await["needs_operator"], false);

    campaign.settings = "account_sid = 'AC1'".into();
    let step = campaign.next_step().await;
    let command = step["command"]
        .as_str()
        .unwrap()
        .replace("--reason TEXT", "--expect 1");
    campaign
        .operate(command.strip_prefix("nuncio ").unwrap())
        .await;
    campaign.send(&[]).await;
    assert_eq!(campaign.outcome("lost").await, (Sent, 1, 1));
}

#[tokio::test(flavor = "multi_thread")]
async fn the_next_step_says_when_a_resend_is_held_for_the_api() {
    let campaign = Campaign::with_lost(&["lost"]).await;
    campaign.advance(6).await;
    let wait = "update entry set possible_duplicates = 1;
        insert into recovery_wait (notification_id, attempt, checks, spares, delay, deadline, has_resend)
        select id, attempt, 0, '{}', '1 min', now() + interval '1 hour', true from entry";
    let outage = "delete from credentials_test;
        insert into credentials_test (provider, api_passes_needed, api_known_until) values ('sms', 3, now() + interval '1 hour')";
    for (sql, expected) in [
        (wait, "unless evidence comes first"),
        (outage, "the resend is held"),
        (
            "update recovery_wait set can_be_held = false",
            "unless evidence comes first",
        ),
    ] {
        execute(&campaign.world, sql).await;
        let step = campaign.next_step().await.to_string();
        assert!(step.contains(expected), "{step}");
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn the_resend_on_absence_comes_before_or_after_all_listed_resends() {
    for position in [0, 2] {
        let campaign = Campaign::with_lost(&["lost"]).await;
        let mut config = campaign.config();
        config.whole = Some(
            config
                .toml()
                .replace("at-most-once", "at-least-once")
                .replace("max_possible_duplicates = 100", "")
                .replace(
                    "resend = {",
                    "resend = { within = '20m', again_at = ['40m'],",
                ),
        );
        for index in 0..3 {
            if index == position {
                campaign.settle("control").await;
            } else {
                campaign.advance(21).await;
            }
            campaign.world.reconcile(&config, &[]).await;
            assert_eq!(
                campaign.outcome("lost").await,
                (Queued, index + 1, 0),
                "{position}"
            );
            campaign.fail_next(502);
            send(&campaign.world, &config, &[]).await;
        }
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn trust_is_offered_only_for_a_settled_log_with_no_later_acceptance() {
    let campaign = Campaign::at(TwilioAccount::tidy(), &["lost"]).await;
    let preview = async |flag: &str| {
        let line = format!(
            "resolve --channel sms --proof-listing --rest resend --reason test --by ann --dry-run {flag}"
        );
        campaign
            .world
            .nuncio(&campaign.config(), &Vec::from_iter(line.split_whitespace()))
            .await
            .stdout
    };
    let early = preview("").await;
    assert!(
        early.contains("once it has settled") && !early.contains("--proof-complete"),
        "{early}"
    );
    campaign.advance(16).await;
    let settled = preview("").await;
    assert!(
        settled.contains("cannot be proved current") && settled.contains("add --proof-complete"),
        "{settled}"
    );
    let trusted = preview("--proof-complete").await;
    assert!(
        trusted.contains("1 to resend") && trusted.contains("if it is behind"),
        "{trusted}"
    );

    campaign.send(&["control"]).await;
    campaign.operate("pause --channel sms").await;
    let paused = preview("").await;
    assert!(paused.contains("The channel is paused"), "{paused}");
    campaign.twilio.account().log_lag = usize::MAX;
    let behind = preview("").await;
    assert!(
        behind.contains("It may be behind") && !behind.contains("--proof-complete"),
        "{behind}"
    );
}

#[tokio::test(flavor = "multi_thread")]
async fn running_workers_resend_a_lost_text_once_the_log_has_settled() {
    let campaign = Campaign::with_lost(&["lost"]).await;
    campaign.send(&["control"]).await;
    assert_eq!(campaign.resolve().await, NONE);
    campaign.advance(16).await;
    let (world, config) = (&campaign.world, campaign.config());
    let workers = tokio::join!(world.start(&config), world.start(&config));
    world
        .wait_for_row("sent", "sms", "lost", |row| row.phase == Sent)
        .await;
    tokio::join!(workers.0.stop(), workers.1.stop());
    assert_eq!(campaign.outcome("lost").await, (Sent, 1, 1));
    assert_eq!(campaign.absent_keys().await, ["lost"]);
}

#[tokio::test(flavor = "multi_thread")]
async fn a_parked_text_waits_for_a_later_message_and_is_resent_only_once() {
    let campaign = Campaign::with_lost(&["lost"]).await;
    for _ in 0..2 {
        campaign.advance(16).await;
        assert_eq!(campaign.resolve().await, NONE);
    }
    assert_eq!(campaign.outcome("lost").await, (Parked, 0, 0));
    let explained = campaign
        .world
        .nuncio(&campaign.config(), &["explain", "lost"])
        .await;
    assert!(
        explained.stdout.contains("may still be resent")
            && explained.stdout.contains("--proof-listing"),
        "{explained:?}"
    );
    let step = explained
        .stdout
        .lines()
        .find(|line| line.starts_with("Next: "))
        .unwrap();
    let found = campaign
        .world
        .nuncio(&campaign.config(), &["find", &recipient("lost")])
        .await;
    assert!(found.stdout.contains(step), "{found:?}");
    campaign.send(&["control"]).await;
    campaign.twilio.account().log_lag = 1;
    assert_eq!(campaign.resolve().await, NONE, "the log is behind");
    campaign.twilio.account().log_lag = 0;
    assert_eq!(campaign.resolve().await, ["lost"]);

    campaign.fail_next(502);
    campaign.send(&[]).await;
    campaign.settle("second control").await;
    assert_eq!(campaign.resolve().await, NONE);
    assert_eq!(campaign.outcome("lost").await, (Sending, 1, 0));
}

#[tokio::test(flavor = "multi_thread")]
async fn the_lookup_after_the_listing_must_explain_every_record_to_the_recipient() {
    let campaign = Campaign::with_lost(&["queued", "retryable", "filtered", "regular"]).await;
    campaign.log(
        "queued",
        "Rewritten",
        "https://short.example",
        "queued",
        None,
    );
    campaign.log("retryable", FROM, "retryable", "failed", Some(20500));
    campaign.log(
        "filtered",
        FROM,
        "https://short.example",
        "failed",
        Some(30007),
    );
    campaign.settle("regular/2").await;
    // On the same channel, it would be a replacement.
    execute(
        &campaign.world,
        "update entry set channel = 'orders' where key = 'regular/2'",
    )
    .await;
    assert_eq!(campaign.resolve().await, ["regular", "retryable"]);
}

#[tokio::test(flavor = "multi_thread")]
async fn our_own_refusals_block_nothing_in_a_log_of_several_pages() {
    let mut campaign = Campaign::with_lost(&["offer"]).await;
    campaign.settings += "\nother_senders = 'Billing'";
    let refused = ["offer a", "offer b", "offer c", "offer d"];
    let refusals = refused.map(|key| (recipient(key), 21610));
    campaign.twilio.account().refusals.extend(refusals);
    campaign.send(&refused).await;
    for n in 0..10_000 {
        let invoice = TwilioMessage::new(&format!("+3361234{n:04}"), "Billing", "Invoice");
        campaign.twilio.account().log(invoice);
    }
    campaign.settle("control").await;
    let age_refusals = "update history set at = at - interval '16 min'";
    execute(&campaign.world, age_refusals).await;
    assert_eq!(campaign.resolve().await, ["offer"]);
}

#[tokio::test(flavor = "multi_thread")]
async fn a_failed_lookup_confirms_no_absence() {
    let campaign = Campaign::with_lost(&["lost", "lookup-fails"]).await;
    campaign.settle("control").await;
    assert_eq!(campaign.resolve().await, ["lost"]);
}

#[tokio::test(flavor = "multi_thread")]
async fn a_resend_needs_the_setting_the_same_account_and_an_explanation_for_foreign_records() {
    let mut campaign = Campaign::with_lost(&["lost"]).await;
    campaign.log("somebody", "Billing", "lost", "delivered", None);
    campaign.settle("control").await;
    let explained = format!("{ENABLED}\nother_senders = 'Billing'");
    for settings in [
        explained.replace("resend_absent = true", ""),
        explained.replace("AC1", "AC2"),
        explained.replace("other_senders", "shared_senders"),
        format!("{explained}\ntrust_absence = 'never'"),
    ] {
        campaign.settings = settings;
        assert_eq!(campaign.resolve().await, NONE, "{}", campaign.settings);
    }
    campaign.settings = explained;
    assert_eq!(campaign.resolve().await, ["lost"]);
}

#[tokio::test(flavor = "multi_thread")]
async fn the_history_of_a_text_can_leave_it_to_an_operator() {
    let keys = [
        "lost",
        "old",
        "in-gap",
        "restored",
        "moved",
        "unrecorded",
        "exhausted",
        "no-scope",
    ];
    let campaign = Campaign::with_lost(&keys).await;
    campaign.fail_next(200);
    campaign.send(&["unclassified"]).await;
    campaign.settle("control").await;
    let changes = "update entry set phase = 'parked', parked_at = now(), due_at = null, doubt_cause = 'timeout'
            where doubt_since is not null;
        update entry set doubt_since = now() - interval '25 hours' where key = 'old';
        update entry set doubt_generation = gap_generation() where key = 'in-gap';
        update entry set doubt_since = now() - interval '3 hours' where key = 'restored';
        insert into gap (since, until, sends_end, noticed_at, sign, done)
            select at, at, at, at, 'declared', true from (select now() - interval '2 hours' as at) earlier;
        update entry set sends = 2, possible_duplicates = 1 where key in ('moved', 'unrecorded');
        insert into provider_request (notification_id, sends, provider, send_key, requested_at, ended_at, recorded_at, outcome)
            select id, 1, 'spare', id, accepted_at, accepted_at, accepted_at, 'unknown' from entry where key = 'moved';
        update entry set sends = 20 where key = 'exhausted';
        update entry set token = gen_random_uuid() where key = 'no-scope'";
    execute(&campaign.world, changes).await;
    assert_eq!(campaign.resolve().await, ["lost"]);
    execute(&campaign.world, "delete from gap").await;
    assert_eq!(campaign.resolve().await, ["lost", "restored"]);
}

#[tokio::test(flavor = "multi_thread")]
async fn a_pause_a_cancel_and_an_opt_out_stop_the_resend() {
    let campaign = Campaign::with_lost(&["lost", "cancelled", "opted-out"]).await;
    campaign.settle("control").await;
    for target in ["--channel sms", "--provider sms"] {
        campaign.operate(&format!("pause {target}")).await;
        assert_eq!(campaign.resolve().await, NONE, "{target}");
        campaign.operate(&format!("resume {target}")).await;
    }
    campaign
        .operate("resolve cancelled --channel sms --cancel")
        .await;
    campaign
        .operate(&format!("suppress add {}", recipient("opted-out")))
        .await;
    assert_eq!(campaign.resolve().await, ["lost"]);
    campaign.send(&[]).await;
    assert_eq!(campaign.outcome("lost").await, (Sent, 1, 1));
    for key in ["cancelled", "opted-out"] {
        assert_eq!(campaign.outcome(key).await, (Unconfirmed, 0, 0), "{key}");
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn a_cancel_during_a_request_in_flight_stops_the_resend() {
    let campaign = Campaign::with_lost(&["lost", "bad/1", "single"]).await;
    let (world, config) = (&campaign.world, campaign.config());
    // The requests count as in flight until this is reversed.
    let prolong = "update entry set last_request_at = last_request_at + interval '1 hour', due_at = due_at + interval '1 hour'";
    execute(world, prolong).await;
    campaign.operate("pause --channel sms").await;
    for (selection, code) in [
        ("--key-prefix bad/ --yes --expect 0", 3),
        ("single --yes", 3),
        ("--key-prefix lost --dry-run", 0),
        ("lost --dry-run", 3),
    ] {
        let line = format!("cancel {selection} --channel sms --reason wrong --by ann");
        let arguments: Vec<&str> = line.split(' ').collect();
        let ended = world.nuncio(&config, &arguments).await;
        assert_eq!(ended.code, Some(code), "{ended:?}");
    }
    campaign.operate("resume --channel sms").await;
    execute(world, &prolong.replace('+', "-")).await;

    campaign.settle("control").await;
    assert_eq!(campaign.resolve().await, ["lost"]);
    campaign.send(&[]).await;
    assert_eq!(campaign.outcome("lost").await, (Sent, 1, 1));
    for key in ["bad/1", "single"] {
        let (_, possible_duplicates, copies) = campaign.outcome(key).await;
        assert_eq!((possible_duplicates, copies), (0, 0), "{key}");
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn a_log_with_references_decides_a_parked_message_once_a_later_one_is_listed() {
    let world = World::new().await;
    let mut channel =
        Channel::new("sms", AtMostOnce, Supports::Lookup).setting("resolve_within = '1m'");
    channel.provider_extra = "resend_absent = true".into();
    let (config, lost) = (
        world.config().channel(channel),
        World::reference("sms", "lost"),
    );
    world.sandbox.script([(lost, vec![Fail500])]).await;
    send(&world, &config, &["lost"]).await;
    age_ledger(&world, 30).await;
    let worker = world.start(&config).await;
    world
        .wait_for_row("parked", "sms", "lost", |row| row.phase == Parked)
        .await;
    world.publisher(&config).await.send("sms", "control").await;
    let row = world
        .wait_for_row("sent", "sms", "lost", |row| row.phase == Sent)
        .await;
    assert_eq!((row.sends, row.possible_duplicates), (2, 1));
    worker.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn an_operators_listing_records_the_absence_of_open_and_of_resent_texts() {
    let campaign = Campaign::with_lost(&["open", "resent"]).await;
    let park =
        "update entry set phase = 'parked', parked_at = now(), due_at = null where key = 'resent'";
    execute(&campaign.world, park).await;
    campaign
        .operate("resolve resent --channel sms --resend")
        .await;
    campaign.settle("control").await;
    let decide = "resolve --channel sms --proof-listing --rest resend --expect 1";
    campaign.operate(&format!("{decide} --dry-run")).await;
    assert_eq!(campaign.absent_keys().await, NONE);
    campaign.operate(decide).await;
    assert_eq!(campaign.absent_keys().await, ["open", "resent"]);
}

#[tokio::test(flavor = "multi_thread")]
async fn continuous_runs_begin_at_the_first_request_and_accept_a_shared_sender() {
    let mut campaign = Campaign::at(TwilioAccount::tidy(), &[]).await;
    campaign.log("before", "Replaced", "Hello", "delivered", None);
    campaign.advance(5).await;
    campaign.settle("first").await;
    campaign.log("after", FROM, "Hello", "delivered", None);
    campaign.advance(16).await;
    campaign.settings += &format!("\nreconcile_every = '1h'\nshared_senders = '{FROM}'");
    let worker = campaign.world.start(&campaign.config()).await;
    let report: String = wait_until("a result", async || {
        let query = sqlx::query_scalar("select report::text from reconciliation");
        query
            .fetch_optional(&campaign.world.database.pool)
            .await
            .unwrap()
    })
    .await;
    let report: Value = serde_json::from_str(&report).unwrap();
    let counts = ["matched", "other_senders", "only_in_log"].map(|name| &report["counts"][name]);
    assert_eq!(counts, [1, 1, 0], "{report}");
    worker.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn an_outcome_that_a_late_worker_records_after_the_proof_prevents_the_resend() {
    let campaign = Campaign::with_lost(&["lost"]).await;
    let ledger = crate::harness::ledger::open(&campaign.world, 1);
    let row = ledger
        .absence_candidates("sms", &["sms"], std::time::Duration::ZERO, &[])
        .await
        .unwrap()
        .remove(0);
    let change = Change::resolved(
        &Verdict::SendAgain { new_key: false },
        Doubt::ServerError,
        false,
    );
    let resend = Move::of(row.id, row.attempt, Sending, change).unwrap();
    let ended = row.requests.1;
    for (seen, applies) in [(ended - TimeDelta::seconds(1), false), (ended, true)] {
        assert_eq!(
            ledger.resend_absent(&resend, seen, ended).await.unwrap(),
            applies
        );
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn a_502_in_a_campaign_is_an_incident_that_ends_without_a_post() {
    let campaign = Campaign::with_lost(&["lost"]).await;
    campaign.send(&["later"]).await;
    campaign.advance(6).await;
    let (world, h) = (&campaign.world, harness(&campaign.world));
    // Returns the number of changes to post.
    let wait_for_incident = async |has_ended: bool| -> i32 {
        let sql = "select jsonb_array_length(with_changes(id, record)->'changes') from incident
            where record#>>'{fault,kind}' = 'doubt' and (ended_at is not null) = $1";
        wait_until("the incident is recorded", async || {
            age(&h, 1).await;
            let query = sqlx::query_scalar(sql).bind(has_ended);
            query.fetch_optional(&h.pool).await.unwrap()
        })
        .await
    };
    let worker = world.start(&campaign.config()).await;
    assert_eq!(wait_for_incident(false).await, 0);
    worker.stop().await;

    campaign.advance(10).await;
    let _worker = world.start(&campaign.config()).await;
    assert_eq!(wait_for_incident(true).await, 0);
    world.wait_until_terminal(2).await;
    assert_eq!(campaign.outcome("lost").await, (Sent, 1, 1));
}
