//! The running system of a feature round, shared by the fault and the operators.

use std::collections::HashMap;
use std::net::SocketAddr;
use std::sync::{Arc, Mutex};
use std::time::Duration;

use chrono::{DateTime, Utc};
use nuncio::domain::health::FindingCode;
use nuncio::domain::phase::Phase;
use nuncio::domain::recipient::destination;
use nuncio::ledger::Ledger;
use serde_json::Value;
use tokio::sync::RwLock;
use tokio_util::sync::CancellationToken;
use uuid::Uuid;

use super::application::Application;
use super::journal::{Fact, Journal, Millis};
use super::keyless;
use super::log::LATE_LAG;
use super::outcome::is_cancelled_ahead;
use super::traces;
use super::workload::{LIST_KEY, Workload};
use crate::fleet::Fleet;
use crate::harness::{Config, Deadline, Proxy, World};
use crate::tally::Tally;
use nuncio::health::findings::definition;

/// After this long without progress, the remaining rows wait for a lease or a receipt.
const IDLE: Millis = 7000;

/// Longer than any lease, and than the wait for a receipt.
const TIME_SKIP: Duration = Duration::from_mins(16);

/// The interval of the probes, and the delay that counts as a stall.
const PROBE: Millis = 250;

/// The judge's grace period covers faster statements.
const SLOW_STATEMENT: Millis = 1000;

pub struct Stage<'a> {
    pub world: &'a World,
    /// For commands, which bypass the proxies.
    pub config: &'a Config,
    pub database: &'a Proxy,
    pub broker: &'a Proxy,
    pub workloads: &'a [Arc<Workload>],
    pub application: Application,
    /// Commands share it; a restore takes it exclusively.
    pub ledger_lock: RwLock<()>,
    pub fault_over: CancellationToken,
    /// Where the workers export their spans.
    pub collector: SocketAddr,
    /// What the operators count.
    pub tally: Mutex<Tally>,
}

impl<'a> Stage<'a> {
    /// Starts two workers, then the clocks. Later workers use the `redeployed` configuration.
    pub async fn start(&self, redeployed: &Config) -> Fleet<'a> {
        sqlx::query("insert into suppression_key (key) values ($1) on conflict (one) do update set key = $1")
            .bind(&LIST_KEY[..])
            .execute(&self.world.database.pool)
            .await
            .expect("the ledger can be written");
        // A history of prompt deliveries, without which a missing receipt causes no resend.
        let failing = self
            .workloads
            .iter()
            .filter(|it| it.case.has_failing_route());
        // An inherited history lasts for only ten results, after which a route without receipts would get no timer.
        let destinations = failing.clone().map(|it| {
            if it.case.has("lost-receipts") {
                destination::of_route(&it.address(0))
            } else {
                "gmail.com"
            }
        });
        sqlx::query(
            r#"insert into route_profile (provider, destination, record)
               select unnest($1::text[]), unnest($2::text[]), '{"lateness": {"usual": {"total": 1000}}}'"#,
        )
        .bind(Vec::from_iter(failing.map(|it| &it.channel)))
        .bind(Vec::from_iter(destinations))
        .execute(&self.world.database.pool)
        .await
        .expect("the ledger can be written");
        let installed = self
            .world
            .nuncio(self.config, &["outbox", "install", "--apply", "shop"])
            .await;
        assert_eq!(installed.code, Some(0), "{installed:?}");
        let mut fleet = Fleet::new(self.world, &self.proxied(self.config), 0);
        fleet.environment = traces::environment(self.collector);
        while fleet.size() < 2 {
            fleet.start(1);
            fleet.ready().await;
        }
        fleet.reconfigure(self.proxied(redeployed));
        self.application.listeners.discover(&mut fleet).await;
        for workload in self.workloads {
            workload.journal.now();
        }
        fleet
    }

    pub fn proxied(&self, config: &Config) -> Config {
        config
            .clone()
            .database_via(self.database.address)
            .broker_via(self.broker.address)
    }

    pub fn clock(&self) -> &Journal {
        &self.workloads[0].journal
    }

    /// Records a fact for all channels.
    pub fn record(&self, fact: &Fact) {
        for workload in self.workloads {
            workload.journal.record(None, fact.clone());
        }
    }

    /// Runs a command. Returns whether it succeeded, and its JSON or else its error message.
    pub async fn nuncio(&self, command: &str) -> (bool, Value) {
        let arguments: Vec<&str> = command.split(' ').chain(["--json"]).collect();
        let ended = self.world.nuncio(self.config, &arguments).await;
        assert!(!ended.stderr.contains("Usage:"), "{command}: {ended:?}");
        (
            ended.code == Some(0),
            serde_json::from_str(&ended.stdout).unwrap_or(Value::String(ended.stderr)),
        )
    }

    /// Previews and confirms a bulk command, again if the count has changed in between. Fails with the last error.
    pub async fn change_many(&self, command: &str) -> Result<Value, Value> {
        let command = format!("{command} --by ann --reason test");
        let mut output = Value::Null;
        for _ in 0..4 {
            (_, output) = self.nuncio(&format!("{command} --dry-run")).await;
            // No fault reaches a command or a listing, and a preview reports an incomplete log in its JSON.
            let count = output["fit"]
                .as_u64()
                .unwrap_or_else(|| panic!("{command}: {output}"));
            (_, output) = self
                .nuncio(&format!("{command} --yes --expect {count}"))
                .await;
            if output.is_object() {
                return Ok(output);
            }
        }
        Err(output)
    }

    /// One field of each row that `nuncio list` prints.
    pub async fn list(&self, filter: &str, field: &str) -> Vec<String> {
        let (_, output) = self.nuncio(&format!("list {filter} --limit 1000")).await;
        let rows = output["rows"]
            .as_array()
            .unwrap_or_else(|| panic!("{output}"));
        rows.iter()
            .map(|row| row[field].as_str().expect("a string").to_owned())
            .collect()
    }

    /// Compares the logs of a channel's providers with the ledger, and journals the discrepancies.
    pub async fn reconcile(&self, workload: &Workload) {
        for provider in workload.providers() {
            let command = format!("reconcile --full --since 1h --provider {provider}");
            let (_, report) = self.nuncio(&command).await;
            if report
                .as_str()
                .is_some_and(|error| error.contains("another process took the run over"))
            {
                continue;
            }
            let findings = report["providers"][0]["findings"].as_array();
            for finding in findings.unwrap_or_else(|| panic!("{command}: {report}")) {
                let kind = finding["kind"].as_str().expect("a string");
                if ["contradicted", "uncounted_copies", "missing"].contains(&kind) {
                    let messages = workload.select(|message| finding["key"] == message.key);
                    workload
                        .journal
                        .record_each(&messages, &Fact::Discrepancy(kind.to_owned()));
                }
            }
        }
    }

    /// Journals which logs nuncio now reports as unreliable.
    pub async fn record_findings(&self) {
        let (_, output) = self.nuncio("list --stuck").await;
        let findings = output["health"]
            .as_array()
            .unwrap_or_else(|| panic!("{output}"));
        for finding in findings
            .iter()
            .filter(|one| one["code"] == "log_unreliable")
        {
            for workload in self.workloads {
                if workload
                    .providers()
                    .iter()
                    .any(|name| finding["provider"] == *name)
                {
                    workload.journal.record(None, Fact::LogDistrusted);
                }
            }
        }
    }

    /// Acknowledges every finding about the past, which must end it. Returns the stuck list after that.
    async fn acknowledge_findings(&self) -> Value {
        let commands = |list: &Value| {
            let findings = list["health"]
                .as_array()
                .unwrap_or_else(|| panic!("{list}"));
            let commands = findings.iter().filter_map(|one| {
                // These describe only held messages, which no acknowledgement ends.
                if one["code"] == "quarantined" && one["level"] == "warning"
                    || one["code"] == "ledger_gap" && one["cause"] != "unacknowledged"
                {
                    return None;
                }
                let code = FindingCode::from_name(one["code"].as_str()?)
                    .filter(|code| definition(*code).is_acknowledgeable)?;
                let flags = ["channel", "provider"]
                    .map(|flag| Some(format!(" --{flag} {}", one[flag].as_str()?)));
                let flags = String::from_iter(flags.into_iter().flatten());
                Some(format!("ack {code}{flags} --by ann --reason test"))
            });
            std::collections::BTreeSet::from_iter(commands)
        };
        let handled = commands(&self.nuncio("list --stuck").await.1);
        for command in &handled {
            self.nuncio(command).await;
        }
        let (_, list) = self.nuncio("list --stuck").await;
        assert!(commands(&list).is_disjoint(&handled), "{}", list["health"]);
        list
    }

    async fn catch_up_stats(&self) {
        let ledger = Ledger::open(self.world.database.url.as_str()).expect("the URL is valid");
        ledger
            .catch_up_stats()
            .await
            .expect("statistics are collected");
        ledger.close().await;
    }

    /// Describes each channel whose balance disagrees with its rows. No worker may be running.
    pub async fn wrong_balances(&self) -> Vec<String> {
        self.catch_up_stats().await;
        let (rows, output) = (self.world.rows().await, self.acknowledge_findings().await);
        let balances = output["balance"]
            .as_array()
            .unwrap_or_else(|| panic!("{output}"));
        let mut wrong = Vec::new();
        for workload in self.workloads {
            let Workload { channel, case, .. } = &**workload;
            let ids = Vec::from_iter((0..workload.messages.len()).map(|index| workload.id(index)));
            let balance = balances.iter().find(|one| one["channel"] == *channel);
            let balance = balance.expect("each channel has a balance");
            let class = |name: &str| balance[name].as_u64().expect("a count");
            let lost = self
                .list(
                    &format!("--channel {channel} --phase lost --ended-since 1d"),
                    "id",
                )
                .await;
            let (mut expected, mut markers) = ([0, 0, lost.len() as u64, 0], 0);
            for row in rows.iter().filter(|row| row.channel == *channel) {
                if row.phase == Phase::Sent {
                    expected[0] += 1;
                } else if matches!(row.phase, Phase::Queued | Phase::Sending | Phase::Parked) {
                    expected[3] += 1;
                } else if row.phase == Phase::Cancelled && !ids.contains(&row.id) {
                    markers += 1;
                } else if !lost.contains(&row.id.to_string()) {
                    expected[1] += 1;
                }
            }
            // The marker that stops further SMTP copies is backdated, so the statistics count it only if it is early.
            expected[1] = class("stopped").clamp(expected[1], expected[1] + markers);
            let waiting = class("waiting_on_time") + class("waiting_too_long");
            if [class("sent"), class("stopped"), class("lost"), waiting] != expected {
                wrong.push(format!(
                    "[{case}] {balance}, but the rows give {expected:?}"
                ));
            }
        }
        wrong
    }

    /// Journals when a timer and a commit run late: an overloaded machine freezes workers too. Also journals the
    /// oldest running statement, because one can be slow while the machine is not.
    pub async fn record_stalls(&self) {
        let mut session = self.application.database.session().await;
        loop {
            let since = self.clock().now() + PROBE;
            self.clock().sleep_until(since).await;
            let probe = sqlx::query_scalar::<_, Option<DateTime<Utc>>>(
                "select min(query_start), pg_logical_emit_message(true, 'probe', '')::text from pg_stat_activity
                 where datname = $1 and application_name = 'nuncio' and state = 'active'",
            );
            let oldest = probe
                .bind(&self.world.database.url.path()[1..])
                .fetch_one(&mut session)
                .await;
            let began = oldest
                .expect("the database responds")
                .map(|at| self.clock().offset(at));
            if let Some(began) = began.filter(|began| since - began > SLOW_STATEMENT) {
                self.record(&Fact::SlowStatement { since: began });
            }
            if self.clock().now() - since > PROBE {
                self.record(&Fact::Stalled { since });
            }
        }
    }

    /// Journals when messages and their reschedules appear in the ledger.
    pub async fn record_arrivals(&self) {
        let mut expected = HashMap::new();
        for workload in self.workloads {
            for index in 0..workload.messages.len() {
                for (is_repeat, fact) in [(false, Fact::Stored), (true, Fact::RescheduleStored)] {
                    expected.insert((workload.id(index), is_repeat), (workload, index, fact));
                }
            }
        }
        loop {
            self.clock().sleep_until(self.clock().now() + PROBE).await;
            let _ledger = self.ledger_lock.read().await;
            let stored = sqlx::query_as::<_, (Uuid, bool)>(
                "select id, false from entry union all select notification_id, true from history where event = 'repeat'",
            );
            let stored = stored.fetch_all(&self.world.database.pool).await;
            for key in stored.expect("the ledger can be read") {
                if let Some((workload, index, fact)) = expected.remove(&key) {
                    workload.journal.record(index, fact);
                }
            }
        }
    }

    /// Waits until every notification is final or parked, and was reported so. Gives up when nothing
    /// moves any more; the judge then names what is left. What waits for a daily budget gets the `funded`
    /// configuration, after the rows in doubt have had a chance to exceed that budget.
    pub async fn drain(&self, fleet: &mut Fleet<'_>, funded: &Config) {
        let mut has_skipped = false;
        let clock = self.clock();
        let (mut last, mut idle_since, mut patience) = ((0, 0), clock.now(), Deadline::new());
        while !patience.has_expired() {
            fleet.assert_all_running();
            let pending = self.pending().await;
            if pending == (0, 0) {
                return;
            }
            if pending != last {
                (last, idle_since, patience) = (pending, clock.now(), Deadline::new());
            } else if pending.0 > 0
                && clock.now() - idle_since > IDLE
                && !self.is_comparing_gap().await
            {
                fleet.stop().await;
                // The skip does not age the providers' logs.
                let logged = self.workloads.iter().flat_map(|workload| {
                    let copies = (0..workload.messages.len())
                        .flat_map(|index| workload.journal.timeline(index).copies());
                    let lag = match workload.case.has("late-log") {
                        true => LATE_LAG,
                        false => workload.case.settle(),
                    };
                    copies.map(move |at| at + lag)
                });
                clock.sleep_until(logged.max().unwrap_or(0)).await;
                self.record_long_waits().await;
                self.skip_time().await;
                let rows = self.world.rows().await;
                if has_skipped || rows.iter().all(|row| row.phase != Phase::Sending) {
                    self.record(&Fact::BudgetRaised);
                    fleet.reconfigure(self.proxied(funded));
                }
                has_skipped = true;
                fleet.start(1);
                self.application.listeners.discover(fleet).await;
                fleet.ready().await;
                idle_since = clock.now();
            }
            clock.sleep_until(clock.now() + 500).await;
        }
    }

    /// Whether a gap is being compared with a log. That changes no row until it ends, and on a busy machine it takes
    /// longer than [`IDLE`], so restarting the workers then would interrupt it every time.
    async fn is_comparing_gap(&self) -> bool {
        sqlx::query_scalar("select exists (select from reconcile_run where name like 'gap %' and lease_ends > now())")
            .fetch_one(&self.world.database.pool)
            .await
            .expect("the ledger can be read")
    }

    /// Journals the rows in doubt that were never resent or whose provider has recovered, and that wait for longer than
    /// a lease or a pause explains.
    async fn record_long_waits(&self) {
        let waiting = sqlx::query_scalar::<_, Uuid>(
            "select id from notification left join last_acceptance using (provider)
             where phase = 'sending' and due_at > now() + interval '2 minutes'
                and (possible_duplicates = 0 or requested_at > last_request_at)",
        );
        let waiting = waiting.fetch_all(&self.world.database.pool).await;
        let waiting = waiting.expect("the ledger can be read");
        for workload in self.workloads {
            for index in 0..workload.messages.len() {
                if waiting.contains(&workload.id(index)) {
                    workload.journal.record(index, Fact::AwaitsEvidence);
                }
            }
        }
    }

    /// Ages leases and the circuit breakers' pauses, and ends the waits for trials. Those reach minutes, so two requests
    /// that meet scripted faults would otherwise outlast the wait for progress. An avoided provider stays avoided.
    async fn skip_time(&self) {
        // The skip moves `accepted_at`, after which the collector would discard a pending change as that of a pruned row.
        self.catch_up_stats().await;
        self.world.advance_time(TIME_SKIP).await;
        self.record(&Fact::TimeSkipped);
        self.catch_up_stats().await;
        sqlx::query("with on_trial as (
                update failing_provider set record = jsonb_set(record, '{avoidance,trials_from}', to_jsonb(now()))
                where (record #>> '{avoidance,trials_from}')::timestamptz > now()),
             hastened as (update recovery_wait set deadline = deadline - $1::interval),
             -- An interrupted reconciliation would look only for newer rows, and give a backdated row's record to another.
             rescanned as (
                update reconcile_run
                set checkpoint = jsonb_set(checkpoint::jsonb, '{scan}', to_jsonb('epoch'::timestamptz))::json)
             update closed_provider set opens_at = opens_at - $1")
            .bind(TIME_SKIP)
            .execute(&self.world.database.pool)
            .await
            .expect("the ledger can be written");
    }

    /// How many notifications are open, and how many others await their event.
    async fn pending(&self) -> (usize, usize) {
        let rows = self.world.rows().await;
        let mut open = rows
            .iter()
            .filter(|row| {
                row.channel == keyless::CHANNEL
                    && matches!(row.phase, Phase::Queued | Phase::Sending)
            })
            .count();
        let mut unreported = 0;
        for workload in self.workloads {
            for index in workload.select(|message| !message.is_for_tomorrow()) {
                let row = |id| rows.iter().find(|row| row.id == id);
                let is_stopped = row(workload.message_id(index))
                    .is_some_and(|row| is_cancelled_ahead(row.phase, row.recipient.is_empty()));
                match row(workload.id(index)).map(|row| row.phase) {
                    None if is_stopped => {}
                    None | Some(Phase::Queued | Phase::Sending) => open += 1,
                    Some(phase) => {
                        let reported = workload
                            .journal
                            .timeline(index)
                            .first(&Fact::Reported(phase));
                        unreported += usize::from(reported.is_none());
                    }
                }
            }
        }
        (open, unreported)
    }
}
