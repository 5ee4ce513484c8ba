//! The faults that hit all channels of a feature round.

use std::collections::HashMap;
use std::fmt;

use fastrand::Rng;
use futures_util::future::join_all;
use rustix::process::Signal;
use uuid::Uuid;

use super::journal::Fact;
use super::stage::Stage;
use crate::fleet::Fleet;
use crate::harness::{Flow, wait_until};

/// The worker that is killed or frozen. The other one starts first and so delivers the events,
/// which would otherwise wait a minute for a takeover.
pub const VICTIM: usize = 1;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Fault {
    Kill,
    Stop,
    Rolling,
    Disconnect,
    Restore,
    RestoreAlone,
}

impl fmt::Display for Fault {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(match self {
            Self::Kill => "kill",
            Self::Stop => "stop",
            Self::Rolling => "rolling",
            Self::Disconnect => "disconnect",
            Self::Restore => "restore",
            Self::RestoreAlone => "restore-alone",
        })
    }
}

impl Fault {
    pub const ALL: [Self; 6] = [
        Self::Kill,
        Self::Stop,
        Self::Rolling,
        Self::Disconnect,
        Self::Restore,
        Self::RestoreAlone,
    ];

    pub(super) async fn inject(self, stage: &Stage<'_>, fleet: &mut Fleet<'_>, mut rng: Rng) {
        let clock = stage.clock();
        let listeners = &stage.application.listeners;
        clock.sleep_until(rng.i64(1500..3000)).await;
        match self {
            Self::Kill | Self::Rolling => {
                for turn in 0..3 {
                    if self == Self::Rolling {
                        fleet.restart(turn % fleet.size(), Signal::TERM);
                    } else {
                        fleet.kill(VICTIM).await;
                    }
                    listeners.discover(fleet).await;
                    clock.sleep_until(clock.now() + rng.i64(500..2500)).await;
                }
            }
            Self::Stop => {
                let since = clock.now();
                fleet.suspend(VICTIM);
                // Longer than a lease and its grace period.
                clock.sleep_until(since + 26_000).await;
                fleet.resume(VICTIM);
                stage.record(&Fact::Stalled { since });
            }
            Self::Disconnect => {
                for proxy in [stage.database, stage.broker, stage.database] {
                    let since = clock.now();
                    proxy.set_flow(Flow::HoldResponses);
                    clock.sleep_until(since + 500).await;
                    proxy.cut();
                    proxy.set_flow(Flow::Pass);
                    fleet.ready().await;
                    stage.record(&Fact::Stalled { since });
                    clock.sleep_until(clock.now() + rng.i64(500..2500)).await;
                }
            }
            Self::Restore | Self::RestoreAlone => {
                self.restore(stage, fleet, &mut rng).await;
                // Commands get a moment to meet lost rows before the application submits them again.
                let reconciled = stage.workloads.iter().filter(|of| of.case.has("reconcile"));
                tokio::join!(
                    clock.sleep_until(clock.now() + 1500),
                    join_all(reconciled.map(|workload| stage.reconcile(workload)))
                );
                stage.fault_over.cancel();
                join_all(
                    stage
                        .workloads
                        .iter()
                        .map(|workload| stage.application.submit_all(workload)),
                )
                .await;
            }
        }
        stage.fault_over.cancel();
    }

    async fn restore(self, stage: &Stage<'_>, fleet: &mut Fleet<'_>, rng: &mut Rng) {
        let clock = stage.clock();
        let backup = clock.now();
        let dump = stage.world.database.dump().await;
        fleet.restart(VICTIM, Signal::TERM);
        stage.application.listeners.discover(fleet).await;
        clock.sleep_until(backup + rng.i64(3000..5000)).await;

        let _ledger = stage.ledger_lock.write().await;
        let (since, workers) = (clock.now(), fleet.size());
        if self == Self::RestoreAlone {
            fleet.stop().await;
        }
        stage.database.set_flow(Flow::Refuse);
        stage.database.cut();
        stage.world.database.terminate_program_sessions().await;
        let before = possible_duplicates(stage).await;
        stage.world.database.restore(&dump).await;
        let after = possible_duplicates(stage).await;
        for workload in stage.workloads {
            for index in 0..workload.messages.len() {
                let id = workload.id(index);
                // A message that was cancelled before it arrived has one row for all its copies.
                let has_own_row = before.contains_key(&id) || workload.case.has("smtp");
                let row = if has_own_row {
                    id
                } else {
                    workload.id(workload.copies(index)[0])
                };
                if before.contains_key(&row) && !after.contains_key(&row) {
                    workload.journal.record(index, Fact::RowLost);
                }
                let [before, after] = [&before, &after].map(|counts| counts.get(&id).unwrap_or(&0));
                if before > after {
                    workload
                        .journal
                        .record(index, Fact::LostCount(before - after));
                }
            }
        }
        stage.record(&Fact::Restored { backup });
        stage.database.set_flow(Flow::Pass);
        if self == Self::RestoreAlone {
            fleet.start(workers);
        }
        stage.application.listeners.discover(fleet).await;
        fleet.ready().await;
        // Until then, commands refuse the ledger.
        wait_until("the gap's rows are marked", async || {
            let is_done = sqlx::query_scalar("select bool_and(done) is true from gap");
            let is_done = is_done
                .fetch_one(&mut stage.world.database.session().await)
                .await;
            is_done.ok().filter(|it: &bool| *it)
        })
        .await;
        stage.record(&Fact::Stalled { since });
    }
}

async fn possible_duplicates(stage: &Stage<'_>) -> HashMap<Uuid, i32> {
    let counts = sqlx::query_as("select id, possible_duplicates from notification");
    let counts = counts
        .fetch_all(&mut stage.world.database.session().await)
        .await;
    counts
        .expect("the ledger can be read")
        .into_iter()
        .collect()
}
