//! The actions of a case. Each journals its intent first, and nuncio's acknowledgement afterwards.

use std::sync::Arc;

use chrono::Utc;
use fastrand::Rng;
use futures_util::future::join_all;
use nuncio::domain::phase::Phase::{self, Cancelled, Suppressed, Unconfirmed};
use reqwest::Method;
use serde_json::{Value, json};

use super::application::Listeners;
use super::case::INBOUND;
use super::journal::{Fact, Millis};
use super::provider::{Behavior, Provider};
use super::stage::Stage;
use super::workload::{LATE_STREAMS, Message, Workload};
use crate::harness::wait_until;

/// The length of a pause, an opt-out or a provider outage: twice the time in which a pause must take effect.
const INTERRUPTION: Millis = 6000;

/// Levels that are single commands, and how often each runs.
const COMMANDS: [(&str, usize); 10] = [
    ("cancel", 3),
    ("delete", 6),
    ("bulk-cancel", 1),
    ("bulk-resend", 2),
    ("bulk-close", 1),
    ("opt-out", 2),
    ("category-opt-out", 2),
    ("forget", 2),
    ("reconcile", 2),
    ("resend-failures", 2),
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
        let [pause_at, outage_at, stop_at, avoid_at] = [(); 4].map(|()| rng.i64(500..4000));
        // One of them has a message that is submitted after START.
        let stops = [0, LATE_STREAMS].map(|recipient| self.stop_and_start(recipient, stop_at));
        let scheduled = self.workload.select(|message| {
            case.has("reschedule")
                && message.position == 0
                && message.send_at.is_some()
                && !message.is_for_tomorrow()
        });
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
            join_all(stops),
            self.pause(pause_at),
            self.outage(outage_at),
            self.avoid_route(avoid_at)
        );
    }

    async fn run_command(&self, level: &str, index: usize) {
        let message = &self.workload.messages[index];
        match level {
            "cancel" | "delete" => self.cancel(index).await,
            "bulk-cancel" => self.cancel_campaign(message).await,
            "bulk-resend" => {
                self.decide_from_log().await;
                self.decide("--resend", &Fact::Resending).await;
            }
            "bulk-close" => self.decide("--close", &Fact::MayEnd(Unconfirmed)).await,
            "opt-out" | "category-opt-out" => self.opt_out(message.recipient).await,
            "forget" => self.forget(message.recipient % LATE_STREAMS).await,
            "reconcile" => self.stage.reconcile(self.workload).await,
            "resend-failures" => self.resend_failures().await,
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
        let (key, copies) = (&messages[index].submitted_key, self.workload.copies(index));
        journal.record_each(&copies, &Fact::MayEnd(Cancelled));
        let listeners = &self.stage.application.listeners;
        let is_acknowledged = if case.has("rules") && !case.has("smtp") && !index.is_multiple_of(3)
        {
            let (query, event) = (format!("?channel={channel}"), json!({ "cancel": key }));
            let response = listeners
                .call_api(Method::POST, &query, event.to_string())
                .await;
            if response.is_some() {
                journal.record_each(&copies, &Fact::CampaignStopped);
            }
            response.is_some()
        } else if case.has("delete") {
            let query = format!("?channel={channel}&key={key}");
            let body = listeners.fetch(Method::DELETE, &query, String::new()).await;
            if let Some(phases) = body.as_ref().and_then(Listeners::read_phases) {
                self.workload.record_phases(&phases);
                journal.record_each(&copies, &Fact::Stopped);
            }
            body.is_some()
        } else {
            let (is_done, report) = self
                .change(&format!("cancel {key} --channel {channel} --yes"))
                .await;
            if is_done {
                journal.record_each(&copies, &Fact::Stopped);
            } else if report["phase"] == "sent" && copies.len() == 1 {
                journal.record(index, Fact::Concluded);
            }
            report["phase"].is_string()
        };
        self.journal_cancel_records(&copies, is_acknowledged).await;
    }

    /// Journals which messages have the record of a cancel. With `is_required`, each that has a row must have it.
    async fn journal_cancel_records(&self, messages: &[usize], is_required: bool) {
        for &index in messages {
            let row: Option<(Phase, bool)> = sqlx::query_as(
                "select phase, exists (select from history where notification_id = n.id and event = 'cancel')
                 from notification n where id = $1 and recipient <> ''",
            )
            .bind(self.workload.id(index))
            .fetch_optional(&self.stage.world.database.pool)
            .await
            .expect("the ledger can be read");
            match row {
                Some((phase, true)) => {
                    self.workload
                        .journal
                        .record(index, Fact::CancelRecorded(phase));
                    let mut tally = self.stage.tally.lock().expect("not poisoned");
                    tally.count(&format!("recorded cancels: {phase}"), 1);
                }
                Some(_) if is_required => {
                    self.workload.journal.record(index, Fact::CancelUnrecorded)
                }
                Some(_) | None => {}
            }
        }
    }

    /// Cancels all that share a message's campaign. Email from SMTP has no metadata, and is selected by recipient.
    async fn cancel_campaign(&self, sample: &Message) {
        let Workload {
            channel, journal, ..
        } = self.workload;
        let (filter, mut members) = if self.workload.case.has("smtp") {
            let members = self
                .workload
                .select(|message| message.recipient == sample.recipient);
            (
                format!("--to {}", self.workload.address(sample.recipient)),
                members,
            )
        } else {
            let members = self
                .workload
                .select(|message| message.campaign == sample.campaign);
            (format!("--metadata campaign={}", sample.campaign), members)
        };
        journal.record_each(&members, &Fact::MayEnd(Cancelled));
        members.retain(|index| journal.timeline(*index).first(&Fact::Submitted).is_some());
        let command = format!("cancel --channel {channel} {filter}");
        let sent = format!("--channel {channel} --phase sent {filter}");
        let sent = self.stage.list(&sent, "id").await;
        let Ok(result) = self.stage.change_many(&command).await else {
            return;
        };
        if !result["decision"].is_null() {
            self.journal_cancel_records(&members, false).await;
            let mut stopped = members.clone();
            stopped.retain(|index| sent.contains(&self.workload.id(*index).to_string()));
            journal.record_each(&stopped, &Fact::Concluded);
        }
        let remaining = &result["remaining"];
        let mut left = vec![
            &result["moved_meanwhile"],
            &remaining["in_ledger"],
            &remaining["in_queue"],
            &remaining["queue_errors"],
            &remaining["broker_error"],
            &remaining["in_outbox"],
            &remaining["outbox_errors"],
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

    /// Decides about everything that is parked, even if it has moved on by then.
    async fn decide(&self, flag: &str, intent: &Fact) {
        self.resolve("--phase parked", flag, intent).await;
    }

    /// Competes with the resolver for what is in doubt.
    async fn decide_from_log(&self) {
        let case = &self.workload.case;
        if !case.has("reconcile") || !case.has_complete_log() {
            return;
        }
        for provider in self.workload.providers() {
            let decision = format!("--provider {provider} --proof-listing --rest resend");
            self.resolve("--phase sending,parked", &decision, &Fact::Resending)
                .await;
        }
    }

    async fn resend_failures(&self) {
        if !self.workload.case.has("receipts") {
            // Only the log has the delivery states.
            self.stage.reconcile(self.workload).await;
        }
        let mut selections = vec![
            ("--phase failed", ""),
            ("--delivery undelivered", ""),
            (
                "--phase suppressed --error over_recipient_limit",
                " --suppressed-by over_recipient_limit",
            ),
        ];
        if self.workload.case.has("stop-start") {
            selections.push((
                "--phase suppressed --error suppressed",
                " --suppressed-by opted_out",
            ));
        }
        for (filter, cause) in selections {
            let decision = format!("{filter} --resend{cause}");
            let messages = self.resolve(filter, &decision, &Fact::Reopening).await;
            self.workload
                .journal
                .record_each(&messages, &Fact::Reopened);
        }
    }

    /// Lists the messages that match a filter, journals the intent, and decides about them by key.
    async fn resolve(&self, filter: &str, decision: &str, intent: &Fact) -> Vec<usize> {
        let Workload {
            channel, journal, ..
        } = self.workload;
        let keys = self
            .stage
            .list(&format!("--channel {channel} {filter}"), "key")
            .await;
        let messages = self.workload.select(|message| keys.contains(&message.key));
        if keys.is_empty() {
            return messages;
        }
        // A resend of ended messages must skip the one that is cancelled just before it.
        if let (Fact::Reopening, Some(&first)) = (intent, messages.first())
            && (self.workload.case.has("cancel") || self.workload.case.has("delete"))
        {
            self.cancel(first).await;
        }
        journal.record_each(&messages, intent);
        let file = self
            .stage
            .world
            .file(self.stage.config)
            .with_extension("keys");
        std::fs::write(&file, keys.join("\n")).expect("the test's folder is writable");
        let command = format!(
            "resolve --channel {channel} {decision} --keys={}",
            file.display()
        );
        let result = self.stage.change_many(&command).await;
        if decision.contains("--proof-listing") {
            let outcome = match result {
                Ok(result) if result["changed"] == 0 => "without effect",
                Ok(_) => "applied",
                Err(_) => "refused",
            };
            let mut tally = self.stage.tally.lock().expect("not poisoned");
            tally.count(&format!("log decisions: {outcome}"), 1);
        }
        messages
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

    async fn stop_and_start(&self, recipient: usize, at: Millis) {
        let Workload { case, journal, .. } = self.workload;
        if !case.has("stop-start") {
            return;
        }
        let messages = self
            .workload
            .select(|message| message.recipient == recipient);
        for (at, keyword, intent, acknowledged) in [
            (at, "STOP", Fact::MayEnd(Suppressed), Fact::OptedOut),
            (at + INTERRUPTION, "START", Fact::OptingIn, Fact::OptedIn),
        ] {
            journal.sleep_until(at).await;
            let _ledger = self.stage.ledger_lock.read().await;
            journal.record_each(&messages, &intent);
            if self.send_keyword(recipient, keyword).await {
                journal.record_each(&messages, &acknowledged);
            }
        }
    }

    /// As an inbound text, which its provider repeats until it is acknowledged. For email, as a command.
    async fn send_keyword(&self, recipient: usize, keyword: &str) -> bool {
        let Workload { case, journal, .. } = self.workload;
        let address = self.workload.address(recipient);
        if !case.is_sms() {
            let verb = if keyword == "STOP" { "add" } else { "remove" };
            return self.change(&format!("suppress {verb} {address}")).await.0;
        }
        let report = json!({ "results": [{
            "messageId": uuid::Uuid::new_v4(), "from": address, "text": keyword, "receivedAt": Utc::now(),
        }] });
        let listeners = &self.stage.application.listeners;
        wait_until("an inbound text is acknowledged", async || {
            if listeners.post_receipt(INBOUND, &report).await {
                return Some(true);
            }
            journal.sleep_until(journal.now() + 300).await;
            None
        })
        .await
    }

    async fn forget(&self, recipient: usize) {
        let journal = &self.workload.journal;
        let mut messages = self
            .workload
            .select(|message| message.recipient == recipient);
        journal.record_each(&messages, &Fact::MayEnd(Cancelled));
        journal.record_each(&messages, &Fact::Forgetting);
        let is_final = |fact: &Fact| matches!(fact, Fact::Reported(phase) if !matches!(phase, Phase::Queued | Phase::Sending | Phase::Parked));
        let was_final = |index: &usize| !journal.timeline(*index).times(is_final).is_empty();
        let copies = messages
            .iter()
            .flat_map(|index| self.workload.copies(*index));
        let others: Vec<_> = copies
            .filter(|index| !messages.contains(index))
            .filter(was_final)
            .collect();
        messages.retain(was_final);
        let address = self.workload.address(recipient);
        let forget = format!("forget {address} --open cancel --yes");
        let (is_done, report) = self.change(&forget).await;
        // Open copies for others also make it exit with 3, and the final ones are still erased.
        if is_done || report["not_cancelled"] == 0 {
            journal.record_each(&messages, &Fact::Forgotten);
            journal.record_each(&others, &Fact::OtherForgotten { recipient });
        }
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
        journal.record_each(&self.workload.copies(index), &Fact::Rescheduled { to });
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
        if self.workload.case.has("api-outage") {
            return self.stage.end_api_outage(self.first_provider).await;
        }
        if self.workload.case.has("incident") {
            return self
                .first_provider
                .run_incident(at..at + INTERRUPTION)
                .await;
        }
        let outages = [
            ("provider-outage", Behavior::Reject),
            ("no-credit", Behavior::LackCredit),
            ("blamed-account", Behavior::FailDelivery),
        ];
        let outage = outages
            .into_iter()
            .find(|(level, _)| self.workload.case.has(level));
        for (at, outage) in [(at, outage), (at + INTERRUPTION, None)] {
            self.workload.journal.sleep_until(at).await;
            *self.first_provider.outage.lock().expect("not poisoned") = outage.map(|found| found.1);
        }
        if self.workload.case.has("blamed-account") && self.workload.case.has("http") {
            let _ledger = self.stage.ledger_lock.read().await;
            self.stage.release_probe(self.workload).await;
        }
    }

    /// Stores what a run of receipts that blame the route leaves. The SMS provider of these rounds has no receipts.
    async fn avoid_route(&self, at: Millis) {
        if !self.workload.case.has("avoided-route") {
            return;
        }
        self.workload.journal.sleep_until(at).await;
        let _ledger = self.stage.ledger_lock.read().await;
        sqlx::query(
            "insert into failing_route (channel, provider, country, recipients, avoided_until)
             select $1, $1, unnest('{DE,GB}'::text[]), '{}', now() + $2 * interval '1 ms'",
        )
        .bind(&self.workload.channel)
        .bind(INTERRUPTION)
        .execute(&self.stage.world.database.pool)
        .await
        .expect("the ledger can be written");
    }

    async fn change(&self, command: &str) -> (bool, Value) {
        self.stage
            .nuncio(&format!("{command} --by ann --reason test"))
            .await
    }
}
