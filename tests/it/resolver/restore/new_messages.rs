//! For a day after a gap, new messages are compared with the listing of the providers' logs.

use chrono::{DateTime, TimeDelta, Utc};
use nuncio::domain::phase::Phase::{Queued, Sent, Unconfirmed};
use nuncio::domain::policy::Policy::AtLeastOnce;
use nuncio::simulation::sandbox::FaultPlan;
use serde_json::{Value, json};

use super::{dated, sends};
use crate::harness::twilio::{Twilio, TwilioAccount};
use crate::harness::{Channel, Config, Row, Supports, World, body, execute, recipient, wait_until};

/// A ledger that has lost some messages, which its provider has sent.
struct Lost {
    world: World,
    config: Config,
    twilio: Twilio,
}

/// What the provider's log shows of a message.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Log {
    SendKeys,
    /// Twilio's, which takes minutes to settle.
    Texts,
}

fn channel() -> Channel {
    Channel::new("sms", AtLeastOnce, Supports::Lookup)
}

impl Lost {
    async fn new(log: Log, mut channel: Channel, messages: &[Value]) -> Self {
        let (world, twilio) = (
            World::new().await,
            Twilio::serve(TwilioAccount::tidy()).await,
        );
        if log == Log::Texts {
            channel = channel.setting("from = \"+442079460000\"");
            channel.service = Some(twilio.settings());
        } else {
            channel = channel.timeouts("2s", "8s");
        }
        let config = world.config().channel(channel);
        let this = Self {
            world,
            config,
            twilio,
        };
        let worker = this.world.start(&this.config).await;
        let backup = this.world.database.dump().await;
        for message in messages {
            this.publish(message).await;
        }
        this.world.wait_until_terminal(messages.len()).await;
        worker.stop().await;
        this.world.database.restore(&backup).await;
        this
    }

    async fn publish(&self, message: &Value) {
        let publisher = self.world.publisher(&self.config).await;
        publisher.json("sms", message).await;
    }

    async fn wait_for(&self, key: &str, condition: impl Fn(&Row) -> bool) -> Row {
        self.world
            .wait_for_row("it is processed", "sms", key, condition)
            .await
    }

    async fn count(&self, query: &'static str) -> i64 {
        let count = sqlx::query_scalar(query).fetch_one(&self.world.database.pool);
        count.await.unwrap()
    }

    async fn wait_for_listing(&self) {
        wait_until("the log is listed", async || {
            (self.count("select count(listed_at) from gap_listing").await == 1).then_some(())
        })
        .await;
    }

    async fn wait_for_deletion(&self) {
        wait_until("the listing is deleted", async || {
            let query =
                "select (select count(*) from gap_listing) + (select count(*) from gap_record)
            + (select count(*) from reconcile_record)";
            (self.count(query).await == 0).then_some(())
        })
        .await;
    }

    async fn run(&self, line: &str) {
        let arguments = Vec::from_iter(line.split(' '));
        let exit = self.world.nuncio(&self.config, &arguments).await;
        assert_eq!(exit.code, Some(0), "{exit:?}");
    }

    async fn copies(&self) -> u64 {
        let summary = self.world.sandbox.counts().await;
        summary.values().sum::<u64>() + self.twilio.account().messages.len() as u64
    }
}

/// A message under another key, with the recipient and text of `original`.
fn repeat(original: &str, key: &str) -> Value {
    let mut message = body("sms", original);
    message["key"] = json!(key);
    message
}

#[tokio::test(flavor = "multi_thread")]
async fn a_send_key_in_the_listing_means_sent_whatever_the_timestamp() {
    let keys = ["undated", "redated", "reused"];
    let lost = Lost::new(Log::SendKeys, channel(), &keys.map(|key| body("sms", key))).await;
    let _worker = lost.world.start(&lost.config).await;
    lost.wait_for_listing().await;

    let mut redated = body("sms", "redated");
    redated["occurred_at"] = json!(Utc::now() + TimeDelta::seconds(10));
    let mut reused = body("sms", "reused");
    reused["to"] = json!(recipient("someone else"));
    for message in [body("sms", "undated"), redated, reused, body("sms", "new")] {
        lost.publish(&message).await;
    }
    for (key, requests) in [("undated", 1), ("redated", 1), ("reused", 2), ("new", 1)] {
        lost.wait_for(key, |it| it.phase == Sent).await;
        assert_eq!(sends(&lost.world, "sms", key).await, requests, "{key}");
    }
    assert_eq!(lost.world.sandbox.summary().await["lookups"], 0);
}

#[tokio::test(flavor = "multi_thread")]
async fn a_record_without_a_send_key_proves_a_dated_message_and_puts_one_undated_message_in_doubt()
{
    let channel = channel().setting("resend.within = \"1s\"");
    let in_gap = dated("sms", "dated");
    let lost = Lost::new(
        Log::Texts,
        channel,
        &[in_gap.clone(), body("sms", "undated"), body("sms", "old")],
    )
    .await;
    let _worker = lost.world.start(&lost.config).await;
    lost.wait_for_listing().await;

    let mut later = repeat("old", "later");
    later["occurred_at"] = json!(Utc::now() + TimeDelta::seconds(10));
    for (key, message, counted, copies) in [
        ("dated", in_gap, 0, 3),
        ("undated", body("sms", "undated"), 1, 4),
        ("second", repeat("undated", "second"), 0, 5),
        ("later", later, 0, 6),
    ] {
        lost.publish(&message).await;
        let row = lost.wait_for(key, |it| it.phase == Sent).await;
        assert_eq!(
            (row.possible_duplicates, lost.copies().await),
            (counted, copies),
            "{key}"
        );
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn an_undated_message_waits_for_the_first_listing_and_a_later_one_does_not() {
    let lost = Lost::new(
        Log::SendKeys,
        channel(),
        &[body("sms", "lost"), body("sms", "reused")],
    )
    .await;
    // Without a resolver, nothing is listed.
    let _worker = lost.world.start_with_roles(&lost.config, "worker").await;
    let mut later = body("sms", "later");
    later["occurred_at"] = json!(Utc::now() + TimeDelta::seconds(10));
    let mut reused = body("sms", "reused");
    reused["to"] = json!(recipient("someone else"));
    for message in [body("sms", "lost"), body("sms", "new"), reused, later] {
        lost.publish(&message).await;
    }
    lost.wait_for("later", |it| it.phase == Sent).await;
    for key in ["lost", "new", "reused"] {
        let row = lost.wait_for(key, |_| true).await;
        assert_eq!((row.phase, row.doubt_since), (Queued, None), "{key}");
        assert!(
            row.due_at < Some(Utc::now() + TimeDelta::minutes(1)),
            "{row:?}"
        );
    }
    // Only the listing can now end the wait.
    let extend = "update gap_arrival set waits_until = now() + interval '1 hour';
        update entry set due_at = now() + interval '1 hour' where phase = 'queued'";
    execute(&lost.world, extend).await;

    let _resolver = lost.world.start_with_roles(&lost.config, "resolver").await;
    for (key, expected) in [("lost", 1), ("new", 1), ("reused", 2)] {
        let row = lost.wait_for(key, |it| it.phase == Sent).await;
        let requests = sends(&lost.world, "sms", key).await;
        assert_eq!((requests, row.possible_duplicates), (expected, 0), "{key}");
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn a_strict_stream_waits_for_the_first_listing_and_a_cancel_meanwhile_is_unconfirmed() {
    let in_stream = |key: &str, seq: u32| {
        let mut message = body("sms", key);
        (message["stream"], message["seq"]) = (json!("order 7"), json!(seq));
        message
    };
    let channel = channel().setting("ordering = \"strict\"");
    let messages = [
        in_stream("lost", 1),
        body("sms", "cancelled"),
        body("sms", "bulk"),
    ];
    let lost = Lost::new(Log::SendKeys, channel, &messages).await;
    let _worker = lost.world.start_with_roles(&lost.config, "worker").await;
    for message in messages.iter().chain([&in_stream("new", 2)]) {
        lost.publish(message).await;
    }
    lost.wait_for("lost", |it| it.due_at.is_some()).await;
    for key in ["cancelled", "bulk", "new"] {
        lost.wait_for(key, |_| true).await;
    }
    // Only the listing can now end the wait.
    let extend = "update gap_arrival set waits_until = now() + interval '1 hour';
        update entry set due_at = now() + interval '1 hour' where phase = 'queued' and due_at > now()";
    execute(&lost.world, extend).await;
    lost.run("cancel cancelled --channel=sms --by=ann --reason=test --yes")
        .await;
    let bulk = "cancel --key-prefix=bulk --channel=sms --by=ann --reason=test --yes --expect=1";
    let arguments = Vec::from_iter(bulk.split(' '));
    let exit = lost.world.nuncio(&lost.config, &arguments).await;
    for key in ["cancelled", "bulk"] {
        let row = lost.world.row("sms", key).await;
        assert_eq!(row.phase, Unconfirmed, "{key}: {exit:?}");
    }

    let _resolver = lost.world.start_with_roles(&lost.config, "resolver").await;
    for key in ["lost", "new"] {
        let row = lost.wait_for(key, |it| it.phase == Sent).await;
        let requests = sends(&lost.world, "sms", key).await;
        assert_eq!((requests, row.possible_duplicates), (1, 0), "{key}");
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn a_later_gap_does_not_hide_the_records_of_an_earlier_one() {
    let lost = Lost::new(Log::SendKeys, channel(), &[body("sms", "lost")]).await;
    let worker = lost.world.start(&lost.config).await;
    lost.wait_for_listing().await;
    worker.stop().await;
    let since = "select (extract(epoch from min(since)) * 1000)::bigint from gap";
    let first = lost.count(since).await;
    execute(&lost.world, "update gap_listing set is_final = true").await;
    lost.run("restored --since 1s --yes --by ann").await;

    let _worker = lost.world.start_with_roles(&lost.config, "worker").await;
    lost.publish(&body("sms", "lost")).await;
    lost.wait_for("lost", |it| it.doubt_since.is_some()).await;
    let since = "select (extract(epoch from since) * 1000)::bigint from gap_row";
    assert_eq!(lost.count(since).await, first);
}

#[tokio::test(flavor = "multi_thread")]
async fn a_login_code_does_not_wait_and_a_later_listing_counts_its_second_copy() {
    for log in [Log::SendKeys, Log::Texts] {
        let mut channel = channel().setting("ignores_suppression = true");
        channel.purpose = Some("codes");
        let lost = Lost::new(log, channel, &[body("sms", "lost")]).await;
        let _worker = lost.world.start_with_roles(&lost.config, "worker").await;
        for key in ["lost", "new"] {
            lost.publish(&body("sms", key)).await;
            lost.wait_for(key, |it| it.phase == Sent).await;
        }
        assert_eq!(lost.copies().await, 3);

        let _resolver = lost.world.start_with_roles(&lost.config, "resolver").await;
        lost.wait_for("lost", |it| it.possible_duplicates > 0).await;
        wait_until("the sandbox's log is listed again", async || {
            let query = "select count(*) from gap_listing where is_final";
            (log == Log::Texts || lost.count(query).await == 1).then_some(())
        })
        .await;
        let counted = lost
            .count("select sum(possible_duplicates) from entry")
            .await;
        assert_eq!(counted, 1, "{log:?}");
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn a_log_that_cannot_be_listed_does_not_keep_new_messages_waiting() {
    let lost = Lost::new(Log::SendKeys, channel(), &[]).await;
    let plan = json!({ "log": { "fail": "401" } });
    let plan: FaultPlan = serde_json::from_value(plan).unwrap();
    lost.world.sandbox.plan(plan).await;
    let _worker = lost.world.start(&lost.config).await;
    wait_until("the listing has failed", async || {
        let query = "select count(*) from gap_listing where listed_at is null";
        (lost.count(query).await == 1).then_some(())
    })
    .await;
    lost.publish(&body("sms", "new")).await;
    lost.wait_for("new", |it| it.phase == Sent).await;
    assert_eq!(
        lost.count("select count(waits_until) from gap_arrival")
            .await,
        0
    );
}

#[tokio::test(flavor = "multi_thread")]
async fn forget_erases_a_recipient_from_the_listing_and_the_rest_is_deleted_after_a_day() {
    let lost = Lost::new(
        Log::Texts,
        channel(),
        &[body("sms", "ann"), body("sms", "bob")],
    )
    .await;
    let worker = lost.world.start(&lost.config).await;
    lost.wait_for_listing().await;
    worker.stop().await;
    let hashes = "select count(recipient) + count(fingerprint) from gap_record";
    assert_eq!(lost.count(hashes).await, 4);
    let forget = [
        "forget",
        &recipient("ann"),
        "--by",
        "ann",
        "--reason",
        "test",
        "--yes",
    ];
    let exit = lost.world.nuncio(&lost.config, &forget).await;
    assert_eq!(lost.count(hashes).await, 2, "{exit:?}");

    let a_day_passes = "update gap set noticed_at = noticed_at - interval '1 day';
        update gap_listing set noticed_at = noticed_at - interval '1 day';
        update gap_record set noticed_at = noticed_at - interval '1 day'";
    execute(&lost.world, a_day_passes).await;
    let _worker = lost.world.start(&lost.config).await;
    lost.wait_for_deletion().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_listing_keeps_no_text_of_a_channel_with_keep_content() {
    for log in [Log::SendKeys, Log::Texts] {
        let channel = channel().setting("keep_content = \"1h\"");
        let lost = Lost::new(log, channel, &[body("sms", "code")]).await;
        let _worker = lost.world.start(&lost.config).await;
        lost.wait_for_listing().await;
        assert_eq!(lost.count("select count(*) from gap_record").await, 1);
        let texts = lost
            .count("select count(content) from reconcile_record")
            .await;
        assert_eq!(texts, 0, "{log:?}");
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn a_text_does_not_prove_a_message_that_is_dated_between_the_gap_and_its_detection() {
    let channel = channel().setting("resend.within = \"1s\"");
    let lost = Lost::new(Log::Texts, channel, &[body("sms", "door")]).await;
    lost.run("restored --yes --by ann").await;
    let query = sqlx::query_scalar("update gap set until = since returning noticed_at");
    let noticed_at: DateTime<Utc> = query.fetch_one(&lost.world.database.pool).await.unwrap();
    let _worker = lost.world.start(&lost.config).await;
    lost.wait_for_listing().await;

    let mut again = repeat("door", "again");
    again["occurred_at"] = json!(noticed_at);
    lost.publish(&again).await;
    let row = lost.wait_for("again", |it| it.phase == Sent).await;
    assert_eq!((row.possible_duplicates, lost.copies().await), (1, 2));
}

#[tokio::test(flavor = "multi_thread")]
async fn the_listing_is_deleted_once_the_gap_is_declared_to_have_lost_nothing() {
    let lost = Lost::new(Log::SendKeys, channel(), &[body("sms", "ann")]).await;
    let _worker = lost.world.start(&lost.config).await;
    wait_until("the settled log is listed", async || {
        let query = "select count(*) from gap_listing where is_final";
        (lost.count(query).await == 1).then_some(())
    })
    .await;
    assert_eq!(lost.count("select count(*) from gap_record").await, 1);
    lost.run("restored --nothing-lost --yes --by ann").await;
    lost.wait_for_deletion().await;
}
