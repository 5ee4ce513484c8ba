//! What the chat is told when a worker is killed, when a response is lost, and when a worker loses the database or the broker.

use std::time::Duration;

use chrono::Utc;
use nuncio::domain::phase::Phase;
use nuncio::domain::policy::Policy::{self, AtLeastOnce, AtMostOnce};
use nuncio::simulation::sandbox::Fault;

use super::shop::{stable, wait_for};
use crate::harness::ledger::harness;
use crate::harness::ledger::health::age;
use crate::harness::{
    Channel, Config, Flow, Proxy, Supports, World, body, execute, reqwest_client, wait_until,
};
use crate::ops::alerts::Chat;

struct Site {
    world: World,
    chat: Chat,
    config: Config,
}

impl Site {
    async fn new() -> Self {
        Self::with(Supports::Nothing).await
    }

    async fn with(supports: Supports) -> Self {
        Self::with_policy(AtMostOnce, supports).await
    }

    async fn with_policy(policy: Policy, supports: Supports) -> Self {
        let (world, chat) = tokio::join!(World::new(), Chat::serve());
        let mut channel = Channel::new("sms", policy, supports)
            .timeouts("200s", "300s")
            .with_punctual_log();
        (channel.settle, channel.retention) = ("30m".into(), "24h".into());
        let mut config = world.config().channel(channel).grace("210s");
        config.end = format!("[alerts]\nurl = '{}'\nformat = 'slack'\n", chat.url);
        Self {
            world,
            chat,
            config,
        }
    }

    /// Ages the findings until a post has this text, and returns that post.
    async fn post_with(&self, text: &str) -> String {
        let h = harness(&self.world);
        wait_until(text, async || {
            age(&h, 1).await;
            self.posts().into_iter().find(|post| post.contains(text))
        })
        .await
    }

    /// The webhook has refused the first.
    fn posts(&self) -> Vec<String> {
        let posts = self.chat.posts.lock().unwrap();
        posts
            .iter()
            .skip(1)
            .map(|post| stable(&[post["text"].clone()]))
            .collect()
    }

    async fn received(&self) -> u64 {
        self.world.sandbox.counts().await.values().sum()
    }

    /// Kills a worker once the provider has these requests, and before it responds.
    async fn crash_with(&self, keys: &[&str], fault: Fault) {
        let (world, publisher) = (&self.world, self.world.publisher(&self.config).await);
        // A process that is killed while it posts would delay that post.
        let mut config = self.config.clone();
        config.end.clear();
        let mut worker = world.start_with_roles(&config, "worker").await;
        for key in keys {
            let reference = World::reference("sms", key);
            world.sandbox.script([(reference, vec![fault])]).await;
            publisher.send("sms", key).await;
            world.sandbox.wait_for_requests(reference, 1).await;
        }
        worker.kill().await;
        world.advance_time(Duration::from_mins(6)).await;
    }

    /// Crashes with two messages that the log lacks, and waits until the finding `in_doubt` is recorded.
    async fn crash_into_doubt(&self) {
        self.crash_with(&["a", "b"], Fault::HangBefore).await;
        wait_for(&self.world, "select count(*) = 2 from lost_claim").await;
        execute(
            &self.world,
            "update entry set doubt_since = doubt_since - interval '6 min'",
        )
        .await;
        self.wait_for_doubt("began").await;
    }

    /// Ages the findings until `in_doubt` has this event.
    async fn wait_for_doubt(&self, event: &str) {
        let h = harness(&self.world);
        let query = "select from incident_change join finding on id = subject_id where code = 'in_doubt' and event = $1";
        wait_until(event, async || {
            age(&h, 1).await;
            sqlx::query(query)
                .bind(event)
                .fetch_optional(&h.pool)
                .await
                .unwrap()
        })
        .await;
    }

    /// Lets 35 minutes pass, once the resolver waits for the log.
    async fn pass_settle_time(&self) {
        wait_for(
            &self.world,
            "select count(*) = 2 from entry where due_at > now() + interval '10 min'",
        )
        .await;
        self.world.advance_time(Duration::from_mins(35)).await;
    }

    /// Waits until both messages have this phase, and `in_doubt` has ended.
    async fn wait_until_settled(&self, phase: Phase) {
        for key in ["a", "b"] {
            self.world
                .wait_for_row("is settled", "sms", key, |row| row.phase == phase)
                .await;
        }
        self.wait_for_doubt("ended").await;
    }

    /// Of each incident about messages in doubt or parked: its findings, and what is posted.
    async fn doubt_incidents(&self) -> Vec<String> {
        let query = "select concat(jsonb_path_query_array(record, '$.findings.key.code'), jsonb_path_query_array(with_changes(id, record), '$.changes.event'))
            from incident where record#>>'{key,code}' in ('in_doubt', 'parked')";
        sqlx::query_scalar(query)
            .fetch_all(&self.world.database.pool)
            .await
            .unwrap()
    }

    /// Cuts a worker off while three messages and one that expires are published. Returns the post about the end.
    async fn outage(&self, proxy: &Proxy, config: &Config, title: &str) -> String {
        let (world, publisher) = (&self.world, self.world.publisher(&self.config).await);
        let _worker = world.start(config).await;
        publisher.send("sms", "before").await;
        world.wait_until_terminal(1).await;
        // Waiting for a post moves the outage's start back, and this message must stay before it.
        execute(
            &self.world,
            "update entry set accepted_at = accepted_at - interval '7 days'",
        )
        .await;
        proxy.set_flow(Flow::Refuse);
        proxy.cut();
        self.post_with(title).await;
        for key in ["a", "b", "c"] {
            publisher.send("sms", key).await;
        }
        let mut code = body("sms", "code");
        code["expires_at"] = Utc::now().to_rfc3339().into();
        publisher.json("sms", &code).await;
        proxy.set_flow(Flow::Pass);
        world.wait_until_terminal(5).await;
        assert_eq!(self.received().await, 1 + 3);
        publisher.send("sms", "after").await;
        world.wait_until_terminal(6).await;
        wait_for(
            world,
            "exists (select from incident where record->>'recovered_at' is not null
            and record#>>'{channels,sms,in_queue}' is not null)",
        )
        .await;
        self.post_with("is back").await
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn each_crash_is_one_incident_that_ends_when_none_of_its_messages_is_left() {
    let site = Site::new().await;
    let _resolver = site.world.start_with_roles(&site.config, "resolver").await;
    for (keys, text) in [
        (&["first/1", "first/2", "first/3"][..], "with 3"),
        (&["second"], "with 1"),
    ] {
        site.crash_with(keys, Fault::Hang).await;
        for key in keys {
            site.world
                .wait_for_row("is parked", "sms", key, |row| row.phase == Phase::Parked)
                .await;
        }
        site.post_with(text).await;
    }
    assert_eq!(site.received().await, 3 + 1);

    let ledger = harness(&site.world).ledger;
    let first = ledger.open_incidents().await.unwrap().remove(0).id;
    let close = format!(
        "resolve --incident {first}:parked --close --reason test --by ann --yes --expect 3"
    );
    let exit = site
        .world
        .nuncio(&site.config, &Vec::from_iter(close.split(' ')))
        .await;
    assert_eq!(exit.code, Some(0), "{exit:?}");
    site.post_with("none is left").await;
    let mut posts = site.posts();
    // On a busy machine, other findings can last for two evaluations.
    posts.retain(|post| post.contains("parked") || post.contains("doubt"));
    insta::assert_snapshot!(posts.join("\n"), @r#"
    "nuncio WARNING: a worker died with 3 messages in flight at TIME UTC. 3 messages are parked. Next: Decide from sms's log when it has settled, at TIME, in TIME. `nuncio resolve --incident ID --provider sms --proof-listing --rest resend --reason TEXT` (details: `nuncio status`)"
    "nuncio WARNING: a worker died with 1 message in flight at TIME UTC. 1 message is parked. Next: Decide from sms's log when it has settled, at TIME, in TIME. `nuncio resolve --incident ID --provider sms --proof-listing --rest resend --reason TEXT` (details: `nuncio status`)"
    "nuncio RESOLVED: a worker died with 3 messages in flight, and none is left to settle. 3 messages may have been sent. Still open: Notifications are parked. Next: `nuncio findings`"
    "#);
}

#[tokio::test(flavor = "multi_thread")]
async fn what_a_crash_leaves_in_doubt_and_then_parked_is_one_incident() {
    let site = Site::with(Supports::FuzzyLookup).await;
    let _resolver = site.world.start_with_roles(&site.config, "resolver").await;
    site.crash_into_doubt().await;
    assert_eq!(site.doubt_incidents().await, [r#"["in_doubt"][]"#]);
    // A log by recipient is read twice, a settle time apart.
    for _ in 0..2 {
        site.pass_settle_time().await;
    }
    site.wait_until_settled(Phase::Parked).await;
    site.post_with("died with 2 messages in flight").await;
    assert_eq!(
        site.doubt_incidents().await,
        [r#"["in_doubt", "parked"]["began"]"#]
    );
    assert_eq!(site.received().await, 0);
}

#[tokio::test(flavor = "multi_thread")]
async fn a_crash_that_the_resolver_settles_is_recorded_but_not_posted() {
    let site = Site::with(Supports::Lookup).await;
    let _resolver = site.world.start_with_roles(&site.config, "resolver").await;
    site.crash_into_doubt().await;
    let _worker = site.world.start_with_roles(&site.config, "worker").await;
    site.pass_settle_time().await;
    site.wait_until_settled(Phase::Sent).await;
    assert_eq!(site.doubt_incidents().await, [r#"["in_doubt"][]"#]);
    assert_eq!(site.received().await, 2);
}

#[tokio::test(flavor = "multi_thread")]
async fn a_crash_that_leaves_no_finding_is_posted_with_its_possible_duplicates() {
    let site = Site::with_policy(AtLeastOnce, Supports::Nothing).await;
    site.crash_with(&["a", "b"], Fault::Hang).await;
    let _worker = site.world.start(&site.config).await;
    site.world.wait_until_terminal(2).await;
    execute(&site.world,
        "update lost_claim set at = at - interval '1 min';
        update process set seen_at = seen_at - interval '1 min' where id in (select process from lost_claim)",
    ).await;
    let post = site.post_with("died with 2 messages in flight").await;
    assert!(post.contains("may have arrived twice"), "{post}");
    site.post_with("none is left").await;
    assert_eq!(site.doubt_incidents().await, [r#"[]["began", "ended"]"#]);
    assert_eq!(site.received().await, 4);
}

#[tokio::test(flavor = "multi_thread")]
async fn a_channels_incident_has_only_the_parked_messages_that_belong_to_no_crash() {
    let site = Site::new().await;
    let world = &site.world;
    site.crash_with(&["crashed"], Fault::Hang).await;
    let _worker = world.start(&site.config).await;
    site.post_with("a worker died").await;
    let script = [(World::reference("sms", "offer"), vec![Fault::AcceptThen502])];
    world.sandbox.script(script).await;
    world
        .publisher(&site.config)
        .await
        .send("sms", "offer")
        .await;
    let post = site.post_with("messages on sms have been in doubt").await;
    assert!(post.contains("1 message is parked"), "{post}");

    let open = harness(world).ledger.open_incidents().await.unwrap();
    let id = open.iter().find(|it| !it.messages.is_empty()).unwrap().id;
    let close =
        format!("resolve --incident {id}:parked --close --reason test --by ann --yes --expect 1");
    let exit = world
        .nuncio(&site.config, &Vec::from_iter(close.split(' ')))
        .await;
    assert_eq!(exit.code, Some(0), "{exit:?}");
    let post = site.post_with("RESOLVED: messages on sms").await;
    assert!(post.contains("left to settle. 1 message"), "{post}");
    assert_eq!(site.doubt_incidents().await.len(), 2);
}

#[tokio::test(flavor = "multi_thread")]
async fn the_end_of_a_database_outage_counts_the_refused_requests_to_send() {
    let site = Site::new().await;
    let proxy = Proxy::for_postgres(&site.world.database.url).await;
    let mut config = site.config.clone().database_via(proxy.address);
    config.end += "[intake]\nlisten = '127.0.0.1:0'\n";
    let mut worker = site.world.start_with_roles(&config, "worker,intake").await;
    let line = worker.wait_for_log("listening for notifications").await;
    let address = line.split_once("address=").unwrap().1.trim();
    let (client, url) = (
        reqwest_client(),
        format!("http://{address}/v1/notifications"),
    );
    proxy.set_flow(Flow::Refuse);
    proxy.cut();
    site.post_with("cannot write to the database").await;
    let post = |key: &str| {
        let request = client.post(&url).header("Content-Type", "application/json");
        request.body(body("sms", key).to_string()).send()
    };
    let query = client.get(format!("{url}?channel=sms&key=a")).send();
    let (first, second, query) = tokio::join!(post("a"), post("b"), query);
    assert_eq!(
        [first, second, query].map(|it| it.unwrap().status().as_u16()),
        [503; 3]
    );
    proxy.set_flow(Flow::Pass);
    let post = site.post_with("the database is back").await;
    assert!(post.contains(" 2 requests were refused"), "{post}");
}

#[tokio::test(flavor = "multi_thread")]
async fn status_shows_a_crash_before_its_doubts_make_a_finding() {
    let site = Site::with(Supports::FuzzyLookup).await;
    let _resolver = site.world.start_with_roles(&site.config, "resolver").await;
    site.crash_with(&["a"], Fault::HangBefore).await;
    wait_for(
        &site.world,
        "exists (select from incident where record#>>'{cause,kind}' = 'crash')",
    )
    .await;
    let status = site.world.nuncio(&site.config, &["status"]).await.stdout;
    assert!(
        status.contains("a worker died with 1 message in flight\n  Next: Nothing: nuncio looks"),
        "{status}"
    );
}

const COST: &str = "3 messages were sent late, and 1 was lost (expired).";

#[tokio::test(flavor = "multi_thread")]
async fn the_end_of_a_database_outage_has_its_counts() {
    let site = Site::new().await;
    let proxy = Proxy::for_postgres(&site.world.database.url).await;
    let config = site.config.clone().database_via(proxy.address);
    let post = site
        .outage(&proxy, &config, "cannot write to the database")
        .await;
    site.post_with("Reported by `").await;
    assert!(
        post.contains("the database is back") && post.contains(COST),
        "{post}"
    );
}

#[tokio::test(flavor = "multi_thread")]
async fn a_database_outage_outlasts_the_worker_that_saw_it_begin() {
    let site = Site::new().await;
    let (world, publisher) = (&site.world, site.world.publisher(&site.config).await);
    let proxy = Proxy::for_postgres(&world.database.url).await;
    proxy.set_flow(Flow::Refuse);
    execute(&site.world, LOST_WORKER).await;
    publisher.send("sms", "a").await;
    let mut worker = world.spawn(&site.config.clone().database_via(proxy.address), &[]);
    worker.wait_for_log("waiting for the database").await;
    proxy.set_flow(Flow::Pass);
    wait_for(
        world,
        "exists (select from incident, process p where p.id = 'lost' and (record->>'began_at')::timestamptz = seen_at)",
    )
    .await;
    site.post_with("the database is back").await;
}

const LOST_WORKER: &str = "insert into process (id, host, pid, version, roles, started_at, seen_at)
    values ('lost', 'web-1', 1, '0.7.0', 'worker', now() - interval '1 day', now() - interval '10 min')";

#[tokio::test(flavor = "multi_thread")]
async fn only_a_recent_and_lasting_loss_of_all_heartbeats_dates_an_outage() {
    let site = Site::new().await;
    let ledger = harness(&site.world).ledger;
    #[rustfmt::skip]
    let table = [
        ("update process set stopped_at = seen_at", false),
        ("update process set seen_at = now()", false),
        ("update process set seen_at = now() - interval '2 h'", false),
        ("insert into process select 'survivor', host, pid, version, roles, started_at, now() from process", false),
        ("insert into process select 'successor', host, pid, version, roles, now(), now() from process", true),
        ("insert into gap values (now() - interval '10 min', now(), now(), 'test')", false),
    ];
    for (change, expected) in table {
        for statement in ["delete from process", LOST_WORKER, change] {
            execute(&site.world, statement).await;
        }
        let at = ledger.heartbeats_lost_at(Duration::from_mins(1)).await;
        assert_eq!(at.unwrap().is_some(), expected, "{change}");
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn the_end_of_a_broker_outage_has_its_counts() {
    let site = Site::new().await;
    let proxy = Proxy::for_url(&site.world.broker.url).await;
    let config = site.config.clone().broker_via(proxy.address);
    let post = site
        .outage(&proxy, &config, "RabbitMQ is unreachable")
        .await;
    assert!(
        post.contains("RabbitMQ is back") && post.contains(COST),
        "{post}"
    );
}
