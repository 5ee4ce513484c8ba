//! One feature round: several cases as channels of the same two workers, under one fault.

use std::fmt::{self, Write as _};
use std::net::SocketAddr;
use std::sync::Arc;

use axum::Router;
use fastrand::Rng;
use futures_util::future::join_all;
use nuncio::domain::phase::Phase;
use tokio::net::TcpListener;
use tokio::sync::{Mutex, RwLock};
use tokio::task::JoinSet;
use tokio_util::sync::CancellationToken;

use super::application::{Application, Listeners, event_receiver};
use super::case::{
    CODES_WITH_SPARE, Case, DELIVERY_RESEND, Deployment, EVIDENCE_REGRESSIONS, FAILED_DELIVERIES,
    INBOUND, LOGIN_CODES, OUTAGES, RECEIPTS_LOGIN, REGRESSIONS, RESEND_WAITS, RESEND_WITHOUT_SPARE,
    covering_array,
};
use super::fault::Fault;
use super::housekeeping;
use super::incidents::{self, Pagers};
use super::journal::Fact;
use super::judge::Judge;
use super::operator::Operator;
use super::outcome::{LedgerDump, Outcome};
use super::provider::Provider;
use super::stage::Stage;
use super::workload::Workload;
use super::{keyless, log_decision};
use crate::harness::{Database, Proxy, World};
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
    /// The rounds of a fault: parts 0 and 4 to 8 have fixed cases, and the others together cover all pairs.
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
        let parts = std::iter::once(&regressions[..])
            .chain(cases.chunks(cases.len().div_ceil(PARTS)))
            .chain([
                &evidence_regressions[..],
                &outages,
                &deliveries,
                &codes,
                &waits,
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

    /// Runs the round. Prints each violation with its evidence, and counts it as `violations`.
    pub async fn run(&self) -> Tally {
        let load = LOAD.lock().await;
        let mut rng = self.rng.clone();
        let world = World::new().await;
        let draw = |(index, case)| Arc::new(Workload::draw(format!("c{index}"), case, &mut rng));
        let workloads: Vec<_> = self.cases.iter().cloned().enumerate().map(draw).collect();
        let listeners = Arc::<Listeners>::default();
        let outbox = Database::create(&format!("{}_app", &world.database.url.path()[1..])).await;

        let mut servers = JoinSet::new();
        let webhook = serve(&mut servers, event_receiver(workloads.clone())).await;
        let mut config = world.config();
        config.resolve_every = "1s".into();
        config.end = format!(
            "[intake]\nlisten = \"127.0.0.1:0\"\n\
             [receipts]\nlisten = \"127.0.0.1:0\"\nurl = \"https://hooks.example.com\"\n\
             [outbox.shop]\nurl = \"{}\"\n\
             [events.webhook]\nurl = \"http://{webhook}/\"\nsecret = \"whsec_{}\"\n\
             [providers.{INBOUND}]\nkind = \"infobip\"\nhost = \"inbound.example.com\"\n\
             api_key = \"key\"\ntest_url = \"http://{webhook}\"\n\
             receipts = {{ user = \"{RECEIPTS_LOGIN}\", password = \"{RECEIPTS_LOGIN}\" }}\n",
            outbox.url,
            "abcd".repeat(11),
        );
        config.end += &smtp_client::intake_sections();
        config.end += housekeeping::SECTION;
        let mut previous = config.clone();
        let pagers = Arc::<Pagers>::default();
        config.end += &incidents::sections(serve(&mut servers, pagers.router()).await);
        if self.part == KEYLESS_PART {
            previous = previous.channel(keyless::channel(Deployment::PreviousRelease));
            config = config.channel(keyless::channel(Deployment::First));
        }
        let [mut redeployed, mut funded] = [(); 2].map(|()| config.clone());
        housekeeping::prepare(&world).await;
        let mut first_providers = Vec::new();
        for workload in &workloads {
            let [first, second] = [0, 1].map(|index| Provider::new(index, workload, &listeners));
            let addresses = [
                serve(&mut servers, first.router()).await,
                serve(&mut servers, second.router()).await,
            ];
            let channel = |deployment| {
                workload
                    .case
                    .channel(&workload.channel, addresses, deployment)
            };
            previous = previous.channel(channel(Deployment::PreviousRelease));
            config = config.channel(channel(Deployment::First));
            redeployed = redeployed.channel(channel(Deployment::Changed));
            funded = funded.channel(channel(Deployment::Funded));
            first_providers.push(first);
        }
        let stage = Stage {
            world: &world,
            config: &config,
            database: &Proxy::for_url(&world.database.url).await,
            broker: &Proxy::for_url(&world.broker.url).await,
            workloads: &workloads,
            application: Application {
                publisher: world.publisher(&config).await,
                listeners,
                database: outbox,
            },
            ledger_lock: RwLock::new(()),
            fault_over: CancellationToken::new(),
            tally: Tally::default().into(),
        };
        let previous = (self.fault == Fault::Upgrade).then_some(&previous);
        let mut fleet = stage.start(previous, &redeployed).await;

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
            stage.rest_timers(&mut fleet, &first_providers).await;
            stage.record_findings().await;
            stage.drain(&mut fleet, &funded).await;
            stage.end_resend_waits().await;
            pagers.await_posts(&stage).await;
            stage.record_findings().await;
        };
        tokio::select! {
            () = play => {}
            () = stage.record_stalls() => {}
            () = stage.record_arrivals() => {}
        }
        fleet.stop().await;
        assert_eq!(world.count_log_lines("panicked"), 0, "a worker panicked");
        let mut tally = self.judge(&stage).await;
        tally.count("posts with key_optional", posts.len() as u64);
        self.report(
            &mut tally,
            "key_optional",
            &keyless::violations(&stage, &posts).await,
        );
        let found = pagers
            .violations(&stage, self.may_lose_claims(), &mut tally)
            .await;
        self.report(&mut tally, "incidents", &found);
        // Last, because it changes the ledger.
        for workload in workloads.iter().filter(|it| it.case.has("log-decision")) {
            let found = log_decision::violations(&stage, workload, &mut tally).await;
            self.report(&mut tally, "log decision", &found);
        }
        tally
    }

    /// A lost connection or a restore can leave a claim without a result, as a crash does. `lost-receipts` has a kill.
    fn may_lose_claims(&self) -> bool {
        self.fault != Fault::Rolling || self.cases.iter().any(|case| case.has("lost-receipts"))
    }

    fn report(&self, tally: &mut Tally, rule: &str, violations: &[String]) {
        for evidence in violations {
            tally.count("violations", 1);
            tally.count(&format!("violations: {rule}"), 1);
            eprintln!("VIOLATION {rule}: {} {evidence}", self.name());
        }
    }

    async fn judge(&self, stage: &Stage<'_>) -> Tally {
        let mut tally = stage.tally.lock().expect("not poisoned").clone();
        let ledger = LedgerDump::read(stage).await;
        self.report(&mut tally, "wrong balance", &stage.wrong_balances().await);
        self.report(
            &mut tally,
            "housekeeping",
            &housekeeping::violations(stage.world).await,
        );
        for workload in stage.workloads {
            let (case, all) = (&workload.case, &ledger.outcomes(workload));
            let start = workload.journal.time(0).timestamp_millis();
            tally.count("cases", 1);
            for own in all {
                tally.count(
                    &format!("rows: {}", own.row.phase.map_or("missing", Phase::as_str)),
                    1,
                );
                tally.count("rows: diverted", own.row.is_diverted.into());
                tally.count("rows: erased", own.row.is_erased.into());
                for (_, fact) in &own.timeline.0 {
                    let name: String = format!("{fact:?}")
                        .chars()
                        .take_while(char::is_ascii_alphabetic)
                        .collect();
                    tally.count(&format!("journal: {name}"), 1);
                }
                let judge = Judge {
                    case,
                    start,
                    all,
                    own,
                };
                tally.count("moves in doubt", judge.moves_in_doubt().count as u64);
                tally.count("delivery resends", judge.delivery_resends().len() as u64);
                if own.timeline.first(&Fact::AccountBlamed).is_some() {
                    tally.count(
                        "resends after credit",
                        judge.delivery_resends().len() as u64,
                    );
                }
                let rules = judge.violations().join(", ");
                if !rules.is_empty() {
                    tally.count("violations", 1);
                    tally.count(&format!("violations: {rules}"), 1);
                    let evidence = evidence(stage.world, workload, all, own).await;
                    eprintln!(
                        "VIOLATION {rules}: {} {} [{case}]\n{evidence}",
                        self.name(),
                        own.message.key
                    );
                }
            }
        }
        tally
    }
}

/// The journal and the ledger's history of a notification, and the results in its stream.
async fn evidence(world: &World, workload: &Workload, all: &[Outcome], own: &Outcome) -> String {
    let mut text = format!("  {:?}\n  {:?}\n", own.message, own.row);
    for (at, fact) in &own.timeline.0 {
        let _ = writeln!(text, "  {at:>6} ms {fact:?}");
    }
    for line in world.history(&workload.channel, &own.message.key).await {
        let _ = writeln!(
            text,
            "  ledger: attempt {} {}: {}",
            line.attempt, line.event, line.detail
        );
    }
    for Outcome {
        message,
        timeline,
        row,
    } in all
        .iter()
        .filter(|other| other.message.recipient == own.message.recipient)
    {
        let (requests, copies) = (timeline.requests(None), timeline.copies());
        let _ = writeln!(
            text,
            "  stream: {} {:?}, requests {requests:?}, copies {copies:?}",
            message.key, row.phase
        );
    }
    text
}

async fn serve(servers: &mut JoinSet<std::io::Result<()>>, router: Router) -> SocketAddr {
    let listener = TcpListener::bind("127.0.0.1:0").await.expect("a free port");
    let address = listener
        .local_addr()
        .expect("a bound socket has an address");
    servers.spawn(axum::serve(listener, router).into_future());
    address
}
