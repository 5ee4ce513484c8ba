//! Promotions of a real standby under running workers.

use nuncio::domain::phase::Phase::{self, Parked, Sent};
use nuncio::domain::policy::Policy::AtMostOnce;

use super::{make_due, schedule, sends, wait_for_gap};
use crate::harness::{Channel, Config, Server, Supports, Worker, World, wait_until};

const BACKLOG: usize = 50;

/// A worker with an at-most-once backlog, which the standby has replayed.
struct Pair {
    worker: Worker,
    world: World,
    config: Config,
    primary: Server,
    standby: Server,
    route_to: Box<dyn Fn(&Server)>,
}

impl Pair {
    async fn start(synchronous: bool) -> Self {
        let mut world = World::new().await;
        let primary = Server::primary().await;
        let route_to = Box::new(primary.host(&mut world).await);
        let mut config = world
            .config()
            .channel(Channel::new("amo", AtMostOnce, Supports::Nothing).without_listing());
        if synchronous {
            config.whole = Some(
                config
                    .toml()
                    .replace("[database]", "[database]\nsynchronous_replication = true"),
            );
        }
        let worker = world.start(&config).await;
        schedule(&world, &config, "amo", (0..BACKLOG).map(|n| n.to_string())).await;
        let standby = primary.standby().await;
        wait_for_heartbeats(&world).await;
        standby.catch_up(&primary).await;
        Self {
            worker,
            world,
            config,
            primary,
            standby,
            route_to,
        }
    }

    async fn switch_over(&self) {
        self.primary.stop("fast").await;
        self.standby.promote().await;
        (self.route_to)(&self.standby);
        wait_for_heartbeats(&self.world).await;
    }

    /// The standby has the worker's last heartbeat, but not the end of the primary.
    async fn fail_over(&self, mode: &str) {
        self.worker.suspend();
        self.standby.catch_up(&self.primary).await;
        self.standby.promote().await;
        self.primary.stop(mode).await;
        (self.route_to)(&self.standby);
        self.worker.resume();
        wait_for_heartbeats(&self.world).await;
    }

    async fn expect_backlog(&self, phase: Phase, copies: u64) {
        make_due(&self.world).await;
        for row in self.world.wait_until_terminal(BACKLOG).await {
            assert_eq!(
                (row.phase, sends(&self.world, "amo", &row.key).await),
                (phase, copies),
                "{row:?}"
            );
        }
    }
}

/// Waits for two more heartbeats, so that a worker has received the result of the first.
pub(super) async fn wait_for_heartbeats(world: &World) {
    let mut seen = std::collections::HashSet::<String>::new();
    wait_until("workers write heartbeats", async || {
        let at =
            sqlx::query_scalar("select at::text from heartbeat").fetch_one(&world.database.pool);
        seen.insert(at.await.ok()?);
        (seen.len() > 2).then_some(())
    })
    .await;
}

#[tokio::test(flavor = "multi_thread")]
async fn clean_switchovers_park_nothing_and_need_no_setting() {
    let mut pair = Pair::start(false).await;
    pair.switch_over().await;
    let _second = pair.world.start(&pair.config).await;
    let next = pair.standby.standby().await;
    pair.primary = std::mem::replace(&mut pair.standby, next);
    wait_for_heartbeats(&pair.world).await;
    pair.standby.catch_up(&pair.primary).await;
    pair.switch_over().await;
    pair.expect_backlog(Sent, 1).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_standby_with_the_last_heartbeat_but_no_clean_shutdown_has_a_gap() {
    let pair = Pair::start(false).await;
    pair.fail_over("fast").await;
    pair.expect_backlog(Parked, 0).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn with_synchronous_replication_a_crash_of_the_primary_parks_nothing() {
    let pair = Pair::start(true).await;
    pair.fail_over("immediate").await;
    pair.expect_backlog(Sent, 1).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn synchronous_replication_does_not_apply_when_the_last_heartbeat_is_lost() {
    let pair = Pair::start(true).await;
    pair.standby.promote().await;
    pair.expect_backlog(Sent, 1).await;
    wait_for_heartbeats(&pair.world).await;
    pair.primary.stop("fast").await;
    (pair.route_to)(&pair.standby);
    wait_for_gap(&pair.world).await;
    pair.expect_backlog(Parked, 1).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn synchronous_replication_does_not_apply_without_a_surviving_worker() {
    let mut pair = Pair::start(true).await;
    pair.worker.kill().await;
    pair.standby.promote().await;
    pair.primary.stop("fast").await;
    (pair.route_to)(&pair.standby);
    pair.worker = pair.world.start(&pair.config).await;
    pair.expect_backlog(Parked, 0).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn an_older_timeline_is_detected_even_if_a_new_worker_connects_first() {
    for has_newcomer in [false, true] {
        let pair = Pair::start(false).await;
        let snapshot = pair.primary.snapshot().await;
        pair.switch_over().await;
        pair.expect_backlog(Sent, 1).await;
        pair.worker.suspend();
        pair.standby.stop("fast").await;
        (pair.route_to)(&snapshot);
        if has_newcomer {
            let _newcomer = pair.world.start(&pair.config).await;
            wait_for_heartbeats(&pair.world).await;
        }
        pair.worker.resume();
        wait_for_gap(&pair.world).await;
        pair.expect_backlog(Parked, 1).await;
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn explain_reads_a_standby_and_reports_no_gap() {
    let pair = Pair::start(false).await;
    (pair.route_to)(&pair.standby);
    let output = pair.world.nuncio(&pair.config, &["explain", "0"]).await;
    assert_eq!(output.code, Some(0), "{output:?}");
    assert!(!output.stdout.contains("has a gap"), "{output:?}");
}
