//! The actions of a case. Each journals its intent first, and nuncio's acknowledgement afterwards.

use std::sync::Arc;
use std::sync::atomic::Ordering;

use fastrand::Rng;
use futures_util::future::join_all;
use nuncio::domain::phase::Phase::{Cancelled, Suppressed, Unconfirmed};
use reqwest::Method;
use serde_json::{Value, json};

use super::journal::{Fact, Millis};
use super::judge::GRACE;
use super::provider::Provider;
use super::stage::Stage;
use super::workload::{LATE_STREAMS, Workload};

/// The length of a pause or a provider outage: twice the time in which a pause must take effect.
const INTERRUPTION: Millis = 6000;

/// Levels that are single commands, and how often each runs.
const COMMANDS: [(&str, usize); 8] = [
    ("cancel", 3),
    ("delete", 6),
    ("bulk-cancel", 1),
    ("bulk-resend", 2),
    ("bulk-close", 1),
    ("opt-out", 2),
    ("category-opt-out", 2),
    ("forget", 2),
];

pub struct Operator<'a> {
    pub stage: &'a Stage<'a>,
    pub workload: &'a Workload,
    pub first_provider: &'a Arc<Provider>,
}

impl Operator<'_> {
    /// Runs all actions of the case, at random times and on random messages.
    pub async fn run(self, mut rng: Rng) {
        let Workload {
            case,
            journal,
            messages,
            ..
        } = self.workload;
        let mut commands = Vec::new();
        for (level, times) in COMMANDS.into_iter().filter(|(level, _)| case.has(level)) {
            commands.extend(
                (0..times).map(|_| (rng.i64(1000..11_000), level, rng.usize(..messages.len()))),
            );
        }
        let commands = commands.into_iter().map(async |(at, level, index)| {
            journal.sleep_until(at).await;
            let _ledger = self.stage.ledger_lock.read().await;
            self.run_command(level, index).await;
        });
        let (pause_at, outage_at) = (rng.i64(500..4000), rng.i64(500..4000));
        let scheduled = self
            .workload
            .select(|message| case.has("reschedule") && message.send_at.is_some());
        let reschedules = scheduled.into_iter().map(|index| {
            let delay = if rng.bool() {
                1000
            } else {
                rng.i64(1000..9000)
            };
            self.reschedule(index, messages[index].submit_at + delay)
        });
        tokio::join!(
            join_all(commands),
            join_all(reschedules),
            self.pause(pause_at),
            self.outage(outage_at)
        );
    }

    async fn run_command(&self, level: &str, index: usize) {
        let message = &self.workload.messages[index];
        match level {
            "cancel" | "delete" => self.cancel(index).await,
            "bulk-cancel" => self.cancel_campaign(message.campaign()).await,
            "bulk-resend" => self.decide("--resend", &Fact::Resending).await,
            "bulk-close" => self.decide("--close", &Fact::MayEnd(Unconfirmed)).await,
            "opt-out" | "category-opt-out" => self.opt_out(message.recipient).await,
            "forget" => self.forget(message.recipient % LATE_STREAMS).await,
            _ => unreachable!("{level} is not a command"),
        }
    }

    async fn cancel(&self, index: usize) {
        let Workload {
            channel,
            case,
            journal,
            messages,
        } = self.workload;
        let key = &messages[index].key;
        journal.record(index, Fact::MayEnd(Cancelled));
        if case.has("delete") {
            let query = format!("?channel={channel}&key={key}");
            let listeners = &self.stage.application.listeners;
            if let Some(phase) = listeners
                .call_api(Method::DELETE, &query, String::new())
                .await
            {
                journal.record(index, Fact::Reported(phase));
                journal.record(index, Fact::Stopped);
            }
        } else if self
            .change(&format!("cancel {key} --channel {channel} --yes"))
            .await
            .0
        {
            journal.record(index, Fact::Stopped);
        }
    }

    async fn cancel_campaign(&self, campaign: usize) {
        let Workload {
            channel, journal, ..
        } = self.workload;
        let mut members = self
            .workload
            .select(|message| message.campaign() == campaign);
        journal.record_each(&members, &Fact::MayEnd(Cancelled));
        // A cancel does not look into outboxes, so their rows need time to reach the ledger.
        let delay = if self.workload.case.has("outbox") {
            GRACE
        } else {
            0
        };
        members.retain(|index| {
            let timeline = journal.timeline(*index);
            timeline
                .first(&Fact::Submitted)
                .is_some_and(|at| timeline.running_time(at..journal.now()) >= delay)
        });
        let command = format!("cancel --channel {channel} --metadata campaign={campaign}");
        let Some(result) = self.change_many(&command).await else {
            return;
        };
        let remaining = &result["remaining"];
        let mut left = vec![
            &result["moved_meanwhile"],
            &remaining["in_ledger"],
            &remaining["in_queue"],
        ];
        if self.workload.case.has("queue") {
            left.extend([&remaining["unpaused"], &remaining["still_consumed"]]);
        }
        if left
            .into_iter()
            .all(|list| [json!(null), json!([]), json!({})].contains(list))
        {
            journal.record_each(&members, &Fact::CampaignStopped);
        }
    }

    /// Decides about everything that is parked.
    async fn decide(&self, flag: &str, intent: &Fact) {
        let Workload {
            channel, journal, ..
        } = self.workload;
        let keys = self
            .stage
            .list(&format!("--channel {channel} --phase parked"), "key")
            .await;
        if keys.is_empty() {
            return;
        }
        journal.record_each(
            &self.workload.select(|message| keys.contains(&message.key)),
            intent,
        );
        let file = self
            .stage
            .world
            .file(self.stage.config)
            .with_extension("keys");
        std::fs::write(&file, keys.join("\n")).expect("the test's folder is writable");
        self.change_many(&format!(
            "resolve --channel {channel} {flag} --keys={}",
            file.display()
        ))
        .await;
    }

    /// By a complaint if the provider can report one, else by `suppress add`.
    async fn opt_out(&self, recipient: usize) {
        let Workload { case, journal, .. } = self.workload;
        let address = self.workload.address(recipient);
        let messages = self
            .workload
            .select(|message| message.recipient == recipient);
        journal.record_each(&messages, &Fact::MayEnd(Suppressed));
        let received = self.first_provider.records(&address).pop();
        let acknowledged = match received.filter(|_| case.has("receipts")) {
            Some(record) => {
                self.first_provider
                    .post_receipt("SpamComplaint", record)
                    .await
            }
            None if case.has("category-opt-out") => {
                self.change(&format!("suppress add {address} --category news"))
                    .await
                    .0
            }
            None => self.change(&format!("suppress add {address}")).await.0,
        };
        if acknowledged {
            journal.record_each(&messages, &Fact::OptedOut);
        }
    }

    async fn forget(&self, recipient: usize) {
        let messages = self
            .workload
            .select(|message| message.recipient == recipient);
        self.workload
            .journal
            .record_each(&messages, &Fact::MayEnd(Cancelled));
        let address = self.workload.address(recipient);
        self.change(&format!("forget {address} --open cancel --yes"))
            .await;
    }

    async fn reschedule(&self, index: usize, at: Millis) {
        let journal = &self.workload.journal;
        journal.sleep_until(at).await;
        let to = 15_000;
        let mut body = self.workload.body(index);
        body["reschedule"] = json!(true);
        body["occurred_at"] = json!(journal.time(at));
        body["send_at"] = json!(journal.time(to));
        self.stage
            .application
            .submit(self.workload, index, &body)
            .await;
        journal.record(index, Fact::Rescheduled { to });
    }

    async fn pause(&self, at: Millis) {
        let Workload {
            channel,
            case,
            journal,
            ..
        } = self.workload;
        let (target, provider) = if case.has("pause-channel") {
            ("--channel", None)
        } else if case.has("pause-provider") {
            ("--provider", Some(0))
        } else {
            return;
        };
        journal.sleep_until(at).await;
        {
            let _ledger = self.stage.ledger_lock.read().await;
            let (paused, output) = self
                .change(&format!("pause {target} {channel} --yes"))
                .await;
            assert!(paused, "{output}");
            journal.record(None, Fact::Paused { provider });
        }
        journal.sleep_until(journal.now() + INTERRUPTION).await;
        journal.record(None, Fact::Resuming);
        {
            let _ledger = self.stage.ledger_lock.read().await;
            self.change(&format!("resume {target} {channel}")).await;
        }
        // A restore can bring the pause back.
        self.stage.fault_over.cancelled().await;
        self.change(&format!("resume {target} {channel}")).await;
    }

    async fn outage(&self, at: Millis) {
        if self.workload.case.has("provider-outage") {
            for (at, is_down) in [(at, true), (at + INTERRUPTION, false)] {
                self.workload.journal.sleep_until(at).await;
                self.first_provider
                    .is_down
                    .store(is_down, Ordering::Relaxed);
            }
        }
    }

    async fn change(&self, command: &str) -> (bool, Value) {
        self.stage
            .nuncio(&format!("{command} --by ann --reason test"))
            .await
    }

    /// Previews and confirms a bulk command, again if the count has changed in between.
    async fn change_many(&self, command: &str) -> Option<Value> {
        for _ in 0..4 {
            let (_, plan) = self.change(&format!("{command} --dry-run")).await;
            let count = plan["fit"]
                .as_u64()
                .unwrap_or_else(|| panic!("{command}: {plan}"));
            let (_, result) = self
                .change(&format!("{command} --yes --expect {count}"))
                .await;
            if result.is_object() {
                return Some(result);
            }
        }
        None
    }
}
