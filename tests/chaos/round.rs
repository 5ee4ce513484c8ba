//! One round: executes a schedule in an isolated world, clears all faults, lets the resolver finish, and checks the
//! guarantees.

use std::panic::AssertUnwindSafe;
use std::time::Duration;

use chrono::Utc;
use fastrand::Rng;
use futures_util::FutureExt as _;
use nuncio::domain::policy::Policy::{AtLeastOnce, AtMostOnce};
use nuncio::simulation::sandbox::{ApiLimit, FaultPlan, Settings};
use rustix::process::Signal;
use tokio::time::Instant;

use crate::action::Action;
use crate::fleet::Fleet;
use crate::guarantees::ScheduleHistory;
use crate::harness::{
    Audit, Backup, Channel, Config, Deadline, Flow, Proxy, Supports, World, wait_until,
};
use crate::load::{CHANNELS, Message, Producer, Republisher, messages};
use crate::resume;
use crate::saved::History;
use crate::schedule::{Schedule, When};
use crate::servers::{Servers, WATERMARK};
use crate::tally::Tally;
use crate::witness::Witness;
use crate::{findings, guarantees};

/// Outlasts any lease of a killed process. A resolver's is the longest: 356 s with a request timeout of 24 s.
const MAX_LEASE: Duration = Duration::from_secs(400);

/// The lease minus the request timeout. The provider responds or disconnects within a second, so a request times out
/// only on a very busy or suspended machine.
const LEASE_MARGIN: Duration = Duration::from_secs(6);

/// The timeout for a trigger that depends on the provider and may never fire.
const TRIGGER_TIMEOUT: Duration = Duration::from_secs(10);

/// Executes a schedule and asserts the guarantees. A failed round is saved.
pub async fn run(schedule: &Schedule) -> Tally {
    let name = format!("{}-seed-{}", schedule.name, schedule.seed);
    resume::unless_passed(&name, Box::pin(run_and_save(&name, schedule))).await
}

async fn run_and_save(name: &str, schedule: &Schedule) -> Tally {
    let world = World::with_sandbox(provider(schedule))
        .await
        .with_real_intervals();
    let mut journal = schedule.to_string();
    let mut history = History::new(format!(
        "scripts/chaos --schedule '{}'",
        journal.trim().replace('\n', "; ")
    ));
    let played = AssertUnwindSafe(play(schedule, &world, &mut history, &mut journal))
        .catch_unwind()
        .await;
    let tally = played
        .map_err(|panic| history.record_panic(&*panic))
        .unwrap_or_default();
    if let Some(directory) = history.save_if_failed(name, &world, &journal).await {
        panic!("the round failed, and is saved in {}", directory.display());
    }
    tally
}

async fn play(
    schedule: &Schedule,
    world: &World,
    history: &mut History,
    journal: &mut String,
) -> Tally {
    let mut rng = Rng::with_seed(schedule.seed);
    let load = messages(&schedule.setup, &mut rng);
    let database = Proxy::for_postgres(&world.database.url).await;
    let broker = Proxy::for_url(&world.broker.url).await;
    let witness = Witness::before_sandbox(world, &load).await;
    let config = config(world, schedule, &database, &broker, &witness);
    let mut runner = Runner {
        world,
        config: &config,
        database: &database,
        broker: &broker,
        fleet: Fleet::new(world, &config, schedule.setup.clocks),
        servers: None,
        backup: None,
        journal,
        tally: Tally::default(),
    };
    // Declares the queues, so that the first message finds one.
    drop(world.publisher(&config).await);
    let confirmed = runner.execute(schedule, &load).await;
    runner.heal().await;
    runner.drain(&load).await;

    let seen = witness.seen();
    let mut audit = Audit::default();
    // Only a suspended process may make a request after its lease.
    let was_suspended = schedule.does(|action| matches!(action, Action::Stop(_)));
    // After a restore, requests may be in flight for claims that the ledger has lost.
    if !schedule.does(Action::loses_writes) {
        audit.unclaimed_requests.clone_from(&seen.without);
        for (id, description) in seen.late.clone() {
            if was_suspended {
                *audit.late_requests.entry(id).or_default() += 1;
            } else {
                audit.unclaimed_requests.push(description);
            }
        }
    }
    let judged = ScheduleHistory::read(world, schedule, &audit).await;
    audit.listed_late = judged.listed_late();
    history.schedule = Some(judged);
    findings::assert_none_remain(world, &config, schedule).await;
    world.audit_with(&config, &audit).await;
    guarantees::assert_all_consumed(world, &config, load.len()).await;
    guarantees::assert_bounded_resources(world, runner.fleet.largest());
    runner.fleet.stop().await;
    let mut tally = runner.tally;
    tally.count("messages", load.len() as u64);
    tally.count("published", confirmed);
    tally.count("cuts around a statement", database.traps_fired());
    tally.observe(world, &seen).await;
    tally
}

/// A provider with a lagging log and either every request fault, or only overload, which causes no doubt.
fn provider(schedule: &Schedule) -> Settings {
    let rates: &[(&str, f64)] = if schedule.setup.unclassified {
        &[
            ("html_200", 0.05),
            ("error_in_200", 0.05),
            ("cut_after_accept", 0.04),
            ("refuse_503", 0.04),
        ]
    } else if schedule.setup.storm {
        &[
            ("drop", 0.04),
            ("cut_after_accept", 0.04),
            ("accept_then_504", 0.04),
            ("refuse_503", 0.04),
            ("throttle", 0.02),
            ("slow:400ms", 0.1),
        ]
    } else {
        &[
            ("refuse_503", 0.08),
            ("throttle", 0.04),
            ("slow:400ms", 0.1),
        ]
    };
    let rates = rates
        .iter()
        .map(|(name, rate)| (name.parse().expect("a fault's name"), *rate));
    let is_limited = schedule.setup.send_limit != ApiLimit::default();
    let delays_ms = if is_limited {
        [100, 100, 200]
    } else {
        [5, 0, 0]
    };
    let [latency, log_latency, jitter] = delays_ms.map(Duration::from_millis);
    Settings {
        plan: FaultPlan {
            seed: schedule.seed,
            rates: rates.collect(),
            ..FaultPlan::default()
        },
        log_lag: Duration::from_millis(300),
        latency,
        log_latency,
        jitter,
        send_limit: schedule.setup.send_limit,
        log_limit: schedule.setup.log_limit,
        ..Settings::default()
    }
}

fn config(
    world: &World,
    schedule: &Schedule,
    database: &Proxy,
    broker: &Proxy,
    witness: &Witness,
) -> Config {
    let lease = schedule.setup.lease;
    let ms = |time: Duration| format!("{}ms", time.as_millis());
    let (request, lease) = (ms(lease.saturating_sub(LEASE_MARGIN)), ms(lease));
    let channel = |name, policy, supports| {
        Channel::new(name, policy, supports)
            .timeouts(&request, &lease)
            .max_sends(50)
            .with_punctual_log()
            .provider_at(witness.address)
    };
    world
        .config()
        .channel(channel("amo", AtMostOnce, Supports::Nothing))
        .channel(channel("alo", AtLeastOnce, Supports::Nothing))
        .channel(channel("amo-full", AtMostOnce, Supports::ReplayAndLookup))
        .channel(channel("alo-log", AtLeastOnce, Supports::Lookup))
        .database_via(database.address)
        .pool(schedule.setup.pool)
        .broker_via(broker.address)
}

struct Runner<'w> {
    world: &'w World,
    config: &'w Config,
    database: &'w Proxy,
    broker: &'w Proxy,
    fleet: Fleet<'w>,
    /// Initialised lazily, because not every schedule disrupts a server.
    servers: Option<Servers>,
    backup: Option<Backup>,
    /// Gets a line with the time of each step.
    journal: &'w mut String,
    tally: Tally,
}

impl Runner<'_> {
    /// Runs the load and the steps concurrently. Returns the number of confirmed messages.
    async fn execute(&mut self, schedule: &Schedule, load: &[Message]) -> u64 {
        let setup = &schedule.setup;
        let mut producer = Producer::new(self.world, self.config);
        producer.occurred_at = schedule.does(Action::loses_writes).then(Utc::now);
        let before_the_workers = setup.over.is_zero();
        if before_the_workers {
            producer.publish_all(load, setup).await;
            self.assert_unsent_are_reported().await;
        }
        self.fleet.start(setup.workers);
        if !before_the_workers {
            self.fleet.ready().await;
        }
        let (republisher, inbox) = Republisher::new(load);
        let publishing = async {
            if !before_the_workers {
                producer.publish_all(load, setup).await;
            }
            producer.republish_on_request(inbox).await;
        };
        tokio::join!(publishing, self.run_steps(schedule, republisher));
        producer.confirmed
    }

    async fn run_steps(&mut self, schedule: &Schedule, republisher: Republisher) {
        let began = Instant::now();
        for step in &schedule.steps {
            self.until(step.when, began).await;
            *self.journal += &format!("{:?} {}\n", Utc::now(), step.action);
            self.tally.act(&step.action);
            self.act(&step.action, &republisher).await;
        }
        self.fleet.assert_all_running();
    }

    /// Sleeps deliberately: a fault must strike at an arbitrary moment, not at a signal. The sandbox's count can only
    /// be polled.
    async fn until(&self, when: When, began: Instant) {
        match when {
            When::At(time) => tokio::time::sleep_until(began + time).await,
            When::After(time) => tokio::time::sleep(time).await,
            When::Sent(count, after) => {
                let waits = Instant::now();
                while self.sent().await < count && waits.elapsed() < TRIGGER_TIMEOUT {
                    tokio::time::sleep(Duration::from_millis(5)).await;
                }
                tokio::time::sleep(after).await;
            }
        }
    }

    async fn sent(&self) -> u64 {
        let summary = self.world.sandbox.summary().await;
        summary["sent"].as_u64().expect("a count")
    }

    async fn act(&mut self, action: &Action, republisher: &Republisher) {
        match action {
            Action::Kill(index) => self.fleet.kill(*index).await,
            Action::Stop(index) => self.fleet.suspend(*index),
            Action::Continue(index) => self.fleet.resume(*index),
            Action::Restart(index) => self.fleet.restart(*index, Signal::TERM),
            Action::HangUp(index) => self.fleet.restart(*index, Signal::HUP),
            Action::Database(flow) => self.database.set_flow(*flow),
            Action::DatabaseCut => self.database.cut(),
            Action::DatabaseCutAround(cut, statement) => {
                self.database.cut_around(*cut, statement.text());
            }
            Action::Broker(flow) => self.broker.set_flow(*flow),
            Action::BrokerCut => self.broker.cut(),
            Action::LedgerBackup => self.backup = Some(self.world.database.dump().await),
            Action::LedgerRestore => {
                self.restore().await;
                republisher.replay();
            }
            Action::LedgerRestoreAlone => {
                let workers = self.fleet.size();
                self.fleet.stop().await;
                self.restore().await;
                self.fleet.start(workers);
                republisher.replay();
            }
            Action::StandbyMade => self.servers().make_standby().await,
            Action::StandbyPromoted => {
                self.servers().promote_standby().await;
                republisher.replay();
            }
            Action::PostgresReadOnly => Servers::read_only(self.world, true).await,
            Action::PostgresWritable => Servers::read_only(self.world, false).await,
            Action::Replay => republisher.replay(),
            Action::RabbitDelete(channel) => {
                let queue = self.config.queue(channel);
                self.world.broker.delete_queue(&queue).await;
                republisher.replay();
            }
            Action::PostgresRestart => self.servers().restart_postgres("fast").await,
            Action::PostgresCrash => self.servers().restart_postgres("immediate").await,
            Action::RabbitRestart => self.servers().restart_rabbitmq().await,
            Action::RabbitClose => {
                let vhost = self.world.broker.vhost().to_owned();
                self.servers().close_connections(&vhost).await;
            }
            Action::RabbitAlarm => self.servers().watermark("0.0000001").await,
            Action::RabbitCalm => self.servers().watermark(WATERMARK).await,
            Action::RabbitAckTimeout(time) => self.servers().ack_timeout(time.as_millis()).await,
        }
    }

    async fn restore(&self) {
        let backup = self
            .backup
            .as_ref()
            .expect("the schedule took a backup first");
        self.world.database.restore(backup).await;
    }

    fn servers(&mut self) -> &mut Servers {
        self.servers.get_or_insert_with(Servers::private)
    }

    /// Clears any fault that the schedule left active.
    async fn heal(&mut self) {
        self.database.set_flow(Flow::Pass);
        self.broker.set_flow(Flow::Pass);
        self.fleet.resume_all();
        if let Some(servers) = &mut self.servers {
            servers.reset().await;
        }
        Servers::read_only(self.world, false).await;
    }

    /// Waits until every message has a row, stops the workers, expires every lease, and lets one new worker drain
    /// the ledger.
    async fn drain(&mut self, load: &[Message]) {
        let all = i64::try_from(load.len()).expect("a few hundred");
        self.progress("every message is a row, and no queue holds one", |at| {
            at.rows == all && at.ready == 0
        })
        .await;
        self.fleet.stop().await;
        self.world.age_leases(MAX_LEASE).await;
        self.assert_unsent_are_reported().await;
        self.fleet.start(1);
        self.fleet.ready().await;
        self.progress("every row is final or parked", |at| {
            at.terminal == all && at.ready == 0
        })
        .await;
        // A later listing may still count a second copy.
        wait_until("the settled logs are listed for every gap", async || {
            let query = sqlx::query(
                "select from gap g where (select count(*) from gap_listing where noticed_at = g.noticed_at and is_final) < $1
                 union all select from gap_record where taken_by is not null and not is_applied",
            );
            let query = query.bind(CHANNELS.len() as i64);
            let pending = query.fetch_optional(&self.world.database.pool).await;
            pending.ok()?.is_none().then_some(())
        })
        .await;
    }

    async fn assert_unsent_are_reported(&mut self) {
        let channels = ["amo", "alo", "amo-full", "alo-log"];
        let reported =
            findings::assert_unsent_are_reported(self.world, self.config, &channels).await;
        self.tally.count("channels with a finding", reported);
    }

    /// Waits for a condition, and times out only if progress stops.
    async fn progress(&mut self, what: &str, is_done: impl Fn(&Progress) -> bool) {
        let mut last = (Progress::default(), Deadline::new());
        loop {
            self.fleet.assert_all_running();
            let at = Progress::read(self.world).await.unwrap_or_default();
            if is_done(&at) {
                return;
            }
            if at != last.0 {
                last = (at, Deadline::new());
            }
            assert!(
                !last.1.has_expired(),
                "no progress while waiting until: {what}"
            );
            tokio::time::sleep(Duration::from_millis(50)).await;
        }
    }
}

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
struct Progress {
    rows: i64,
    terminal: i64,
    ready: u32,
}

impl Progress {
    /// `None` while the database is restarting.
    async fn read(world: &World) -> Option<Self> {
        let counts = sqlx::query_as(
            "select count(*), count(*) filter (where phase not in ('queued', 'sending'))
             from notification",
        );
        let (rows, terminal) = counts.fetch_one(&world.database.pool).await.ok()?;
        let queues = world.broker.queues().await;
        Some(Self {
            rows,
            terminal,
            ready: queues.values().map(|(ready, _)| ready).sum(),
        })
    }
}
