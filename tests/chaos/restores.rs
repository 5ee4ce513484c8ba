//! Rounds that restore the ledger in the middle of a backlog, and expect one copy for everybody. The seed decides how much
//! is sent before the backup and in the gap.

use std::collections::HashMap;

use chrono::Utc;
use nuncio::domain::message::identity::notification_of;
use nuncio::domain::phase::Phase;
use nuncio::domain::policy::Policy::{self, AtLeastOnce, AtMostOnce};
use nuncio::simulation::sandbox::{Fault, Settings};
use serde_json::{Value, json};

use crate::harness::{Backup, Channel, Config, Row, Sandbox, Supports, World, body, wait_until};
use crate::long::first_seed;
use crate::servers::SERVERS;

const MESSAGES: usize = 120;

/// A paced channel, and the messages that its producer has published.
struct RestoreRound {
    world: World,
    spare: Sandbox,
    config: Config,
    messages: Vec<Value>,
    random: fastrand::Rng,
}

impl RestoreRound {
    async fn new(policy: Policy, has_spare: bool) -> Self {
        let world = World::new().await;
        let spare = Sandbox::serve(Settings::default()).await;
        let mut channel = Channel::new("sms", policy, Supports::Lookup)
            .timeouts("4s", "10s")
            .setting("rate = \"10/s\"");
        channel.provider_extra += "resend_absent = true";
        if has_spare {
            channel = channel.fallback("spare", spare.address);
        }
        let message = |index| {
            let mut message = body("sms", &format!("m{index}"));
            message["occurred_at"] = json!(Utc::now());
            message
        };
        Self {
            config: world.config().channel(channel).pool(4),
            world,
            spare,
            messages: (0..MESSAGES).map(message).collect(),
            random: fastrand::Rng::with_seed(first_seed()),
        }
    }

    async fn publish(&self, messages: &[Value]) {
        let publisher = self.world.publisher(&self.config).await;
        for message in messages {
            publisher.json("sms", message).await;
        }
    }

    /// The copies of each notification at both providers, by its id.
    async fn copies(&self) -> HashMap<uuid::Uuid, u64> {
        let mut copies = HashMap::new();
        for sandbox in [&self.world.sandbox, &self.spare] {
            for (key, count) in sandbox.counts().await {
                let id = notification_of(key.parse().expect("a send key"));
                *copies.entry(id).or_default() += count;
            }
        }
        copies
    }

    async fn await_further_sends(&mut self) {
        let wanted = MESSAGES.min(self.copies().await.len() + self.random.usize(5..20));
        wait_until("more messages are sent", async || {
            (self.copies().await.len() >= wanted).then_some(())
        })
        .await;
    }

    /// Takes a backup during the campaign, lets it continue, and kills the worker.
    async fn lose_part_of_campaign(&mut self) -> Backup {
        let mut worker = self.world.start(&self.config).await;
        self.publish(&self.messages).await;
        self.await_further_sends().await;
        let backup = self.world.database.dump().await;
        self.await_further_sends().await;
        worker.kill().await;
        backup
    }

    /// Waits until the campaign is sent or parked, and runs the command that `status` prints. Vouches for the logs only
    /// if the command leaves messages without that.
    async fn follow_status(&self) -> String {
        self.publish(&self.messages).await;
        wait_until("the campaign is sent or parked", async || {
            let rows = self.campaign().await;
            let is_open = |row: &Row| matches!(row.phase, Phase::Queued | Phase::Sending);
            (rows.len() == MESSAGES && !rows.iter().any(is_open)).then_some(())
        })
        .await;
        let status = self.world.nuncio(&self.config, &["status"]).await.stdout;
        let step = status
            .lines()
            .find_map(|line| line.trim().strip_prefix("nuncio restored "));
        let step = step.unwrap_or_else(|| panic!("status names no decision: {status}"));
        let run = async |command: &str| {
            let arguments = Vec::from_iter(command.split(' '));
            self.world.nuncio(&self.config, &arguments).await
        };
        let mut command = format!("restored {step} --by ann --yes");
        let mut exit = run(&command).await;
        if exit.code == Some(3) && status.contains("--proof-complete") {
            command += " --proof-complete";
            exit = run(&command).await;
        }
        assert_eq!(exit.code, Some(0), "{command}: {exit:?}");
        command
    }

    async fn campaign(&self) -> Vec<Row> {
        let mut rows = self.world.rows().await;
        rows.retain(|row| row.key.starts_with('m'));
        rows
    }

    async fn assert_one_copy_each(&self) -> Vec<Row> {
        let rows = wait_until("every message is sent", async || {
            let rows = self.campaign().await;
            (rows.iter().filter(|it| it.phase == Phase::Sent).count() == MESSAGES).then_some(rows)
        })
        .await;
        let copies = self.copies().await;
        for row in &rows {
            assert_eq!(copies.get(&row.id), Some(&1), "{row:?}");
        }
        rows
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn what_a_spare_sent_in_the_gap_is_recorded_under_it_and_not_sent_again() {
    let _shared = SERVERS.read().await;
    let mut round = RestoreRound::new(AtLeastOnce, true).await;
    let refusals = [("*", vec![Fault::Unauthorized; 1000])];
    round.world.sandbox.script(refusals).await;
    let backup = round.lose_part_of_campaign().await;
    let at_spare = round.copies().await;
    round.world.sandbox.script([("*", Vec::new())]).await;
    round.world.database.restore(&backup).await;
    let _worker = round.world.start(&round.config).await;
    round.publish(&round.messages).await;
    for row in round.assert_one_copy_each().await {
        assert!(
            row.provider == "spare" || !at_spare.contains_key(&row.id),
            "{row:?}"
        );
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_kept_listing_of_each_log_serves_a_producer_that_publishes_again() {
    let _shared = SERVERS.read().await;
    let mut round = RestoreRound::new(AtLeastOnce, true).await;
    round.world.start(&round.config).await.stop().await;
    let backup = round.world.database.dump().await;
    let refusals = [("*", vec![Fault::Unauthorized; 1000])];
    round.world.sandbox.script(refusals).await;
    let worker = round.world.start(&round.config).await;
    round.publish(&round.messages).await;
    round.world.wait_until_terminal(MESSAGES).await;
    worker.stop().await;
    round.world.sandbox.script([("*", Vec::new())]).await;
    round.world.database.restore(&backup).await;

    let first = round.random.usize(1..MESSAGES);
    let mut worker = round.world.start(&round.config).await;
    round.publish(&round.messages[..first]).await;
    round.world.wait_until_terminal(first).await;
    worker
        .wait_for_log("compared the notifications of a gap")
        .await;
    worker.kill().await;
    let _worker = round.world.start(&round.config).await;
    round.publish(&round.messages).await;
    for row in round.assert_one_copy_each().await {
        assert_eq!(
            (&*row.provider, row.possible_duplicates),
            ("spare", 0),
            "{row:?}"
        );
    }
    // At once, and when the log has settled. The channel has no `resend.within`.
    let summary = round.spare.summary().await;
    assert!(
        matches!(summary["listings"].as_u64(), Some(1 | 2)),
        "{summary}"
    );
    assert_eq!(summary["lookups"], 0);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn the_step_in_status_finishes_a_paced_campaign_without_other_traffic() {
    let _shared = SERVERS.read().await;
    let mut round = RestoreRound::new(AtMostOnce, false).await;
    let backup = round.lose_part_of_campaign().await;
    round.world.database.restore(&backup).await;
    let _worker = round.world.start(&round.config).await;
    assert!(round.follow_status().await.contains("--proof-complete"));
    round.assert_one_copy_each().await;
}

/// Publishes a new message every second, for ever. The sleep only paces the traffic: no assertion waits for it.
async fn other_traffic(round: &RestoreRound) {
    let publisher = round.world.publisher(&round.config).await;
    for index in 0..=u64::MAX {
        publisher.send("sms", &format!("other{index}")).await;
        tokio::time::sleep(std::time::Duration::from_secs(1)).await;
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn an_idle_spare_leaves_the_campaign_to_the_step_in_status() {
    let _shared = SERVERS.read().await;
    let mut round = RestoreRound::new(AtMostOnce, true).await;
    let backup = round.lose_part_of_campaign().await;
    round.world.database.restore(&backup).await;
    let _worker = round.world.start(&round.config).await;
    tokio::select! {
        command = round.follow_status() => assert!(command.contains("--proof-complete")),
        () = other_traffic(&round) => {}
    }
    round.assert_one_copy_each().await;
    assert!(round.spare.counts().await.is_empty());
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_campaign_waits_for_the_operator_after_a_gap_that_a_worker_survived() {
    let _shared = SERVERS.read().await;
    let mut round = RestoreRound::new(AtMostOnce, false).await;
    let _worker = round.world.start(&round.config).await;
    round.publish(&round.messages).await;
    round.await_further_sends().await;
    let backup = round.world.database.dump().await;
    round.await_further_sends().await;
    round.world.database.restore(&backup).await;
    tokio::select! {
        _ = round.follow_status() => {}
        () = other_traffic(&round) => {}
    }
    round.assert_one_copy_each().await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_campaign_that_is_published_again_without_timestamps_arrives_once() {
    let _shared = SERVERS.read().await;
    let mut round = RestoreRound::new(AtLeastOnce, true).await;
    for message in &mut round.messages {
        message.as_object_mut().unwrap().remove("occurred_at");
    }
    round.world.start(&round.config).await.stop().await;
    let backup = round.world.database.dump().await;
    let mut worker = round.world.start(&round.config).await;
    round.publish(&round.messages).await;
    round.await_further_sends().await;
    worker.kill().await;
    round.world.database.restore(&backup).await;
    round.publish(&round.messages).await;
    let _worker = round.world.start(&round.config).await;
    round.assert_one_copy_each().await;
}
