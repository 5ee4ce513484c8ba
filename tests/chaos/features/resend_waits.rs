//! The steps of the cases in which delivery resends wait or rest. Each step waits for the one before it.

use std::collections::BTreeSet;
use std::sync::Arc;

use futures_util::future::join_all;
use nuncio::ledger::Ledger;

use super::fault::VICTIM;
use super::journal::{Fact, Millis};
use super::provider::Provider;
use super::stage::Stage;
use super::workload::Workload;
use crate::fleet::Fleet;
use crate::harness::wait_until;

/// The interval at which conditions are polled.
const POLL: Millis = 500;

/// Long enough for a resend that is due to be made.
const RESEND_TIME: Millis = 4000;

impl Stage<'_> {
    /// Without any receipt, the timer resends the second message of each stream and then rests. It must skip the third,
    /// also after a kill, and resend the fourth, which follows a receipt.
    pub async fn rest_timers(&self, fleet: &mut Fleet<'_>, providers: &[Arc<Provider>]) {
        let silent = providers
            .iter()
            .filter(|it| it.workload.case.has("lost-receipts"));
        let silent: Vec<_> = silent.collect();
        if silent.is_empty() {
            return;
        }
        let ledger = Ledger::open(self.world.database.url.as_str()).expect("the URL is valid");
        let is_resting = async |workload: &Workload| {
            let rests = ledger.timer_rests().await.expect("the ledger can be read");
            rests.iter().any(|it| it.provider == workload.channel)
        };
        join_all(silent.iter().map(async |provider| {
            let workload = &*provider.workload;
            // A new worker's first report interrupts the receipts.
            self.await_uptime_reports(workload, 2).await;
            self.application.submit_held(workload, 2).await;
            self.poll("the timer rests", async || is_resting(workload).await)
                .await;
            workload.journal.record(None, Fact::TimerResting);
        }))
        .await;

        fleet.kill(VICTIM).await;
        self.application.listeners.discover(fleet).await;
        join_all(silent.iter().map(async |provider| {
            let workload = &*provider.workload;
            self.await_uptime_reports(workload, 2).await;
            self.application.submit_held(workload, 3).await;
            self.await_uptime_reports(workload, 4).await;

            workload.journal.record(None, Fact::ReceiptsResuming);
            let record = provider.log.lock().expect("not poisoned")[0].clone();
            self.poll("a receipt wakes the timer", async || {
                provider.post_receipt("Delivery", record.clone()).await
                    && !is_resting(workload).await
            })
            .await;
            self.await_uptime_reports(workload, 2).await;
            self.application.submit_held(workload, 4).await;
            let last = workload.select(|message| message.seq == 4);
            self.poll("the timer resends again", async || {
                let copies = |index: &usize| workload.journal.timeline(*index).copies().len();
                last.iter().any(|index| copies(index) > 1)
            })
            .await;
        }))
        .await;
        ledger.close().await;
    }

    /// Ends the waits for a spare and for credit, and waits for the events of the rows that end as undelivered. The
    /// spare then recovers, which must not revive a dropped resend.
    pub async fn end_resend_waits(&self) {
        let workloads = self
            .workloads
            .iter()
            .filter(|it| it.case.has_waiting_resends());
        join_all(workloads.map(async |workload| {
            let mut probe_at = self.clock().now() + 3 * RESEND_TIME;
            self.poll("no resend waits, and failures are reported", async || {
                self.age_waits(workload).await;
                // A kill may have lost the receipts of all later messages.
                if workload.case.has("blamed-account") && self.clock().now() > probe_at {
                    self.release_probe(workload).await;
                    probe_at = self.clock().now() + 3 * RESEND_TIME;
                }
                self.has_no_waiting_resend(workload).await
            })
            .await;
            workload.journal.record(None, Fact::SpareRecovered);
            self.age_waits(workload).await;
            let end = self.clock().now() + RESEND_TIME;
            self.clock().sleep_until(end).await;
        }))
        .await;
    }

    /// Runs `providers try`, which lets one waiting resend test the account.
    pub async fn release_probe(&self, workload: &Workload) {
        workload.journal.record(None, Fact::Probing);
        self.nuncio(&format!("providers try {}", workload.channel))
            .await;
    }

    async fn age_waits(&self, workload: &Workload) {
        sqlx::query(
            "with reopened as (update closed_provider set opens_at = least(opens_at, now()) where provider = any($2))
             update provider_request set waiting_since = now() - interval '1 min'
             where (notification_id, resend_reason) in (select notification_id, resend_reason from provider_request
                where channel = $1 and outcome = 'pending' and wait = 'spare' for update skip locked)",
        )
        .bind(&workload.channel)
        .bind(workload.providers())
        .execute(&self.world.database.pool)
        .await
        .expect("the ledger can be written");
    }

    async fn has_no_waiting_resend(&self, workload: &Workload) -> bool {
        let query = sqlx::query_as::<_, (bool, Vec<String>)>(
            "select exists (select from provider_request where channel = $1 and outcome = 'pending' and due_at is not null),
                array(select key from entry where channel = $1 and delivery = 'undelivered')",
        );
        let found = query
            .bind(&workload.channel)
            .fetch_one(&self.world.database.pool);
        let (is_waiting, undelivered) = found.await.expect("the ledger can be read");
        let is_reported = |index: usize| {
            let timeline = workload.journal.timeline(index);
            timeline.first(&Fact::ReportedUndelivered).is_some()
        };
        let undelivered = workload.select(|message| undelivered.contains(&message.key));
        !is_waiting && undelivered.into_iter().all(is_reported)
    }

    /// Waits for this many reports of the receipt listeners. Each of the two reports every 5 s.
    async fn await_uptime_reports(&self, workload: &Workload, count: usize) {
        let mut seen = BTreeSet::new();
        self.poll("the listeners report", async || {
            let query = sqlx::query_scalar::<_, String>(
                "select max(until)::text from receipt_uptime where provider = $1 group by provider",
            );
            let until = query
                .bind(&workload.channel)
                .fetch_optional(&self.world.database.pool);
            seen.extend(until.await.expect("the ledger can be read"));
            seen.len() > count
        })
        .await;
    }

    async fn poll(&self, what: &str, mut condition: impl AsyncFnMut() -> bool) {
        wait_until(what, async || {
            self.clock().sleep_until(self.clock().now() + POLL).await;
            condition().await.then_some(())
        })
        .await;
    }
}
