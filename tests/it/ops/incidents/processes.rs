//! What the chat is told when a worker is killed, and when it loses the database or the broker.

use std::time::Duration;

use chrono::Utc;
use nuncio::domain::phase::Phase;
use nuncio::domain::policy::Policy::AtMostOnce;
use nuncio::simulation::sandbox::Fault;

use super::shop::{stable, wait_for};
use crate::harness::{Channel, Config, Flow, Proxy, Supports, World, body, wait_until};
use crate::ops::alerts::{Chat, age};
use crate::ops::health::harness;

struct Site {
    world: World,
    chat: Chat,
    config: Config,
}

impl Site {
    async fn new() -> Self {
        let (world, chat) = tokio::join!(World::with_short_intervals(), Chat::serve());
        let channel = Channel::new("sms", AtMostOnce, Supports::Nothing).timeouts("200s", "300s");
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

    /// Kills a worker once the provider has these messages, and before it responds.
    async fn crash_with(&self, keys: &[&str]) {
        let (world, publisher) = (&self.world, self.world.publisher(&self.config).await);
        // A process that is killed while it posts would delay that post.
        let mut config = self.config.clone();
        config.end.clear();
        let mut worker = world.start_with_roles(&config, "worker").await;
        for key in keys {
            let reference = World::reference("sms", key);
            world.sandbox.script([(reference, vec![Fault::Hang])]).await;
            publisher.send("sms", key).await;
            world.sandbox.wait_for_sends(reference, 1).await;
        }
        worker.kill().await;
        world.advance_time(Duration::from_secs(3600)).await;
    }

    /// Cuts a worker off while three messages and one that expires are published. Returns the post about the end.
    async fn outage(&self, proxy: &Proxy, config: &Config, title: &str) -> String {
        let (world, publisher) = (&self.world, self.world.publisher(&self.config).await);
        let _worker = world.start(config).await;
        publisher.send("sms", "before").await;
        world.wait_until_terminal(1).await;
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
        site.crash_with(keys).await;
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
    "nuncio WARNING: a worker died with 3 messages in flight at TIME UTC. 3 messages are parked. Next: `nuncio list --stuck`"
    "nuncio WARNING: a worker died with 1 message in flight at TIME UTC. 1 message is parked. Next: `nuncio list --stuck`"
    "nuncio RESOLVED: a worker died with 3 messages in flight, and none is left to settle. 3 messages ended in doubt. Still open: Notifications are parked. Next: `nuncio findings`"
    "#);
}

const COST: &str = "3 messages were sent late, and 1 expired.";

#[tokio::test(flavor = "multi_thread")]
async fn the_end_of_a_database_outage_has_its_counts() {
    let site = Site::new().await;
    let proxy = Proxy::for_postgres(&site.world.database.url).await;
    let config = site.config.clone().database_via(proxy.address);
    let post = site
        .outage(&proxy, &config, "cannot write to the database")
        .await;
    assert!(
        post.contains("the database is back") && post.contains(COST),
        "{post}"
    );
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
