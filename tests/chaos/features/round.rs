//! One feature round: several cases as channels of the same two workers, under one fault.

use std::fmt;
use std::net::SocketAddr;
use std::panic::AssertUnwindSafe;
use std::sync::Arc;

use axum::Router;
use fastrand::Rng;
use futures_util::FutureExt as _;
use futures_util::future::join_all;
use tokio::net::TcpListener;
use tokio::sync::{Mutex, MutexGuard, RwLock};
use tokio::task::JoinSet;
use tokio_util::sync::CancellationToken;

use super::application::{Application, Listeners, event_receiver};
use super::case::{
    ALERTS, CODES_WITH_SPARE, Case, DELIVERY_RESEND, Deployment, EVIDENCE_REGRESSIONS,
    FAILED_DELIVERIES, INBOUND, LOGIN_CODES, OUTAGES, RECEIPTS_LOGIN, REGRESSIONS, RESEND_WAITS,
    RESEND_WITHOUT_SPARE, STUCK, covering_array,
};
use super::fault::Fault;
use super::housekeeping;
use super::incidents::{self, Pagers};
use super::operator::Operator;
use super::outcome::LedgerDump;
use super::provider::Provider;
use super::stage::Stage;
use super::traces::Collector;
use super::workload::Workload;
use super::{keyless, log_decision};
use crate::harness::{Config, Database, Proxy, World};
use crate::resume;
use crate::saved::History;
use crate::smtp_client;
use crate::tally::Tally;

/// The rounds that share one covering array. More channels at once overload two cores.
const PARTS: usize = 3;

/// The part that also has the channel with `key_optional`.
const KEYLESS_PART: usize = 4;

/// Only one round at a time is under load. Others may wait for their last rows meanwhile.
static LOAD: Mutex<()> = Mutex::const_new(());

pub struct Round {
    fault: Fault,
    seed: u64,
    part: usize,
    cases: Vec<Case>,
    rng: Rng,
}

impl fmt::Display for Round {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(
            f,
            "scripts/chaos --pairs --seed {} --only {}",
            self.seed,
            self.name()
        )
    }
}

impl Round {
    /// The rounds of a fault: parts 0 and 4 to 10 have fixed cases, and the others together cover all pairs.
    pub fn covering(fault: Fault, seed: u64) -> Vec<Self> {
        let mut rng = Rng::with_seed(seed << 8 | fault as u64);
        let cases = covering_array(&mut rng);
        let regressions = REGRESSIONS.map(Case::with);
        let evidence_regressions = EVIDENCE_REGRESSIONS.map(Case::with);
        let outages = OUTAGES.map(Case::with);
        let deliveries =
            FAILED_DELIVERIES.map(|levels| Case::with(&[levels, &DELIVERY_RESEND].concat()));
        let codes = LOGIN_CODES.map(|levels| Case::with(&[levels, &CODES_WITH_SPARE].concat()));
        let waits =
            RESEND_WAITS.map(|levels| Case::with(&[levels, &RESEND_WITHOUT_SPARE].concat()));
        let stuck = STUCK.map(Case::with);
        let alerts = ALERTS.map(Case::with);
        let parts = std::iter::once(&regressions[..])
            .chain(cases.chunks(cases.len().div_ceil(PARTS)))
            .chain([
                &evidence_regressions[..],
                &outages,
                &deliveries,
                &codes,
                &waits,
                &stuck,
                &alerts,
            ])
            .enumerate();
        parts
            .map(|(part, cases)| Self {
                fault,
                seed,
                part,
                cases: cases.to_vec(),
                rng: rng.fork(),
            })
            .collect()
    }

    pub fn name(&self) -> String {
        format!("{}/{}", self.fault, self.part)
    }

    /// Runs the round. If it has violations, prints them, counts them as `violations`, and saves the round.
    pub async fn run(&self) -> Tally {
        let name = format!("{}-{}-seed-{}", self.fault, self.part, self.seed);
        resume::unless_passed(&name, Box::pin(self.run_and_save(&name))).await
    }

    async fn run_and_save(&self, name: &str) -> Tally {
        let load = LOAD.lock().await;
        let mut rng = self.rng.clone();
        let world = World::new().await.with_real_intervals();
        let draw = |(index, case)| Arc::new(Workload::draw(format!("c{index}"), case, &mut rng));
        let workloads: Vec<_> = self.cases.iter().cloned().enumerate().map(draw).collect();
        let mut history = History::new(self.to_string());
        let played = AssertUnwindSafe(self.play(&world, &workloads, rng, load, &mut history))
            .catch_unwind()
            .await;
        let mut tally = played
            .map_err(|panic| history.record_panic(&*panic))
            .unwrap_or_default();
        for case in &history.cases {
            case.count(&mut tally);
        }
        for violation in history.violations() {
            tally.count("violations", 1);
            tally.count(&format!("violations: {}", violation.rule), 1);
        }
        let journal: String = workloads.iter().map(|it| it.render_journal()).collect();
        history.save_if_failed(name, &world, &journal).await;
        tally
    }

    /// The configuration without the channels of the cases.
    fn shared_config(
        &self,
        world: &World,
        outbox: &str,
        webhook: SocketAddr,
        pager: SocketAddr,
    ) -> Config {
        let mut config = world.config().pool(4);
        config.resolve_every = "1s".into();
        config.end = format!(
            "[intake]\nlisten = \"127.0.0.1:0\"\n\
             [receipts]\nlisten = \"127.0.0.1:0\"\nurl = \"https://hooks.example.com\"\n\
             [outbox.shop]\nurl = \"{outbox}\"\n\
             [events.webhook]\nurl = \"http://{webhook}/\"\nsecret = \"whsec_{}\"\n\
             [providers.{INBOUND}]\nkind = \"infobip\"\nhost = \"inbound.example.com\"\n\
             api_key = \"key\"\ntest_url = \"http://{webhook}\"\n\
             receipts = {{ user = \"{RECEIPTS_LOGIN}\", password = \"{RECEIPTS_LOGIN}\" }}\n",
            "abcd".repeat(11),
        );
        config.end += &smtp_client::intake_sections();
        config.end += housekeeping::SECTION;
        config.end += &incidents::sections(pager);
        if self.part == KEYLESS_PART {
            config = config.channel(keyless::channel());
        }
        config
    }

    /// Runs the workloads under the fault, and adds the results to `history`.
    async fn play(
        &self,
        world: &World,
        workloads: &[Arc<Workload>],
        mut rng: Rng,
        load: MutexGuard<'_, ()>,
        history: &mut History,
    ) -> Tally {
        let listeners = Arc::<Listeners>::default();
        let outbox = Database::create(&format!("{}_app", &world.database.url.path()[1..])).await;

        let mut servers = JoinSet::new();
        let webhook = serve(&mut servers, event_receiver(workloads.to_vec())).await;
        let pagers = Arc::<Pagers>::default();
        let pager = serve(&mut servers, pagers.router()).await;
        let mut config = self.shared_config(world, outbox.url.as_str(), webhook, pager);
        let [mut redeployed, mut funded] = [(); 2].map(|()| config.clone());
        housekeeping::prepare(world).await;
        let mut first_providers = Vec::new();
        for workload in workloads {
            let [first, second] = [0, 1].map(|index| Provider::new(index, workload, &listeners));
            let addresses = [
                serve_provider(&mut servers, &first, workload.case.has("twilio")).await,
                serve_provider(&mut servers, &second, workload.case.has_limited_spare()).await,
            ];
            let channel = |deployment| {
                workload
                    .case
                    .channel(&workload.channel, addresses, deployment)
            };
            config = config.channel(channel(Deployment::First));
            redeployed = redeployed.channel(channel(Deployment::Changed));
            funded = funded.channel(channel(Deployment::Funded));
            first_providers.push(first);
        }
        let collector = Arc::<Collector>::default();
        let stage = Stage {
            world,
            config: &config,
            database: &Proxy::for_url(&world.database.url).await,
            broker: &Proxy::for_url(&world.broker.url).await,
            workloads,
            application: Application {
                publisher: world.publisher(&config).await,
                listeners,
                database: outbox,
            },
            ledger_lock: RwLock::new(()),
            fault_over: CancellationToken::new(),
            collector: serve(&mut servers, collector.router()).await,
            tally: Tally::default().into(),
        };
        let mut fleet = stage.start(&redeployed).await;

        let producers = join_all(
            workloads
                .iter()
                .map(|workload| stage.application.submit_all(workload)),
        );
        let operators = join_all(workloads.iter().zip(&first_providers).map(
            |(workload, first_provider)| {
                Operator {
                    stage: &stage,
                    workload,
                    first_provider,
                }
                .run(rng.fork())
            },
        ));
        let mut posts = Vec::new();
        let keyless_producer = async {
            if self.part == KEYLESS_PART {
                posts = keyless::post_all(&stage).await;
            }
        };
        let play = async {
            tokio::join!(
                producers,
                keyless_producer,
                operators,
                incidents::add_ended(&stage),
                self.fault.inject(&stage, &mut fleet, rng)
            );
            drop(load);
            stage.lose_texts().await;
            stage.rest_timers(&mut fleet, &first_providers).await;
            stage.record_findings().await;
            stage.drain(&mut fleet, &funded).await;
            stage.end_resend_waits().await;
            pagers.await_posts(&stage).await;
            stage.resend_absent(&mut fleet, &funded).await;
            stage.record_findings().await;
        };
        tokio::select! {
            () = play => {}
            () = stage.record_stalls() => {}
            () = stage.record_arrivals() => {}
        }
        fleet.stop().await;
        let mut tally = stage.tally.lock().expect("not poisoned").clone();
        history.record("traces", collector.violations(workloads, &mut tally));
        self.inspect(&stage, &pagers, &posts, tally, history).await
    }

    /// Reads the judge's input, and runs the checks that need the ledger itself. No worker may be running.
    async fn inspect(
        &self,
        stage: &Stage<'_>,
        pagers: &Pagers,
        posts: &[keyless::Post],
        mut tally: Tally,
        history: &mut History,
    ) -> Tally {
        let ledger = LedgerDump::read(stage).await;
        history.cases = stage
            .workloads
            .iter()
            .map(|it| ledger.case_history(it))
            .collect();
        assert_eq!(
            stage.world.count_log_lines("panicked"),
            0,
            "a worker panicked"
        );
        tally.count("posts with key_optional", posts.len() as u64);
        history.record("wrong balance", stage.wrong_balances().await);
        history.record("housekeeping", housekeeping::violations(stage.world).await);
        history.record("key_optional", keyless::violations(stage, posts).await);
        history.record(
            "incidents",
            pagers
                .violations(stage, self.may_lose_claims(), &mut tally)
                .await,
        );
        // The decision changes rows, and a failed round must be saved as it was judged.
        if history.violations().is_empty() {
            for workload in stage
                .workloads
                .iter()
                .filter(|it| it.case.has("log-decision"))
            {
                history.record(
                    "log decision",
                    log_decision::violations(stage, workload, &mut tally).await,
                );
            }
        }
        tally
    }

    /// A lost connection or a restore can leave a claim without a result, as a crash does. `lost-receipts` has a kill.
    fn may_lose_claims(&self) -> bool {
        self.fault != Fault::Rolling || self.cases.iter().any(|case| case.has("lost-receipts"))
    }
}

async fn serve_provider(
    servers: &mut JoinSet<std::io::Result<()>>,
    provider: &Arc<Provider>,
    is_twilio: bool,
) -> SocketAddr {
    if !is_twilio {
        return serve(servers, provider.router()).await;
    }
    let url = provider.clone().serve_twilio().await.fake.url;
    url.authority().parse().expect("an IP address and a port")
}

async fn serve(servers: &mut JoinSet<std::io::Result<()>>, router: Router) -> SocketAddr {
    let listener = TcpListener::bind("127.0.0.1:0").await.expect("a free port");
    let address = listener
        .local_addr()
        .expect("a bound socket has an address");
    servers.spawn(axum::serve(listener, router).into_future());
    address
}

/// The rounds themselves run only before a release, and so would reveal a new validation rule late.
#[tokio::test(flavor = "multi_thread")]
async fn every_round_of_the_main_seed_starts_with_a_valid_configuration() {
    /// As in `seeds.txt`.
    const SEED: u64 = 213_819_955;
    let world = World::new().await;
    let address = world.sandbox.address;
    let rounds = Fault::ALL.map(|fault| Round::covering(fault, SEED));
    for round in rounds.iter().flatten() {
        let mut config = round.shared_config(&world, world.database.url.as_str(), address, address);
        for (index, case) in round.cases.iter().enumerate() {
            config =
                config.channel(case.channel(&format!("c{index}"), [address; 2], Deployment::First));
        }
        if let Err(errors) = nuncio::config::load(&world.file(&config), &|_| None) {
            panic!("{round}: {errors}");
        }
    }
}
