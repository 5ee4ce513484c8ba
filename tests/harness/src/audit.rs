//! The five invariants that must hold after every test.

use std::collections::{BTreeMap, BTreeSet};

use nuncio::domain::message::identity::send_key;
use nuncio::domain::phase::Phase;
use nuncio::domain::policy::Policy;
use sha2::{Digest, Sha256};
use uuid::Uuid;

use super::config::Config;
use super::rows::Row;
use super::wait::wait_until;
use super::world::World;

/// Exceptions to the invariants. The default has none.
#[derive(Clone, Debug, Default)]
pub struct Audit {
    /// Keys of at-most-once notifications that an operator resent.
    pub resent_by_operator: BTreeSet<String>,
    /// Keys whose first copy, from a gap, appeared in the log only after the second was sent. It must still be counted.
    pub listed_late: BTreeSet<String>,
    /// Additional strings that must not appear in any log.
    pub secrets: Vec<String>,
    /// Actual sends counted by providers other than the world's sandbox, by send key.
    pub sent_elsewhere: BTreeMap<String, u64>,
    /// Late requests per notification, from a process that was suspended between its lease check and the first byte. No
    /// worker can prevent these.
    pub late_requests: BTreeMap<Uuid, u64>,
    /// Descriptions of requests that had no committed claim, from a provider that checks the ledger on each request.
    pub unclaimed_requests: Vec<String>,
}

impl Audit {
    /// The number of sends, excluding the unpreventable ones.
    pub fn preventable(&self, id: Uuid, sent: u64) -> u64 {
        let late = self.late_requests.get(&id).copied().unwrap_or(0);
        sent.saturating_sub(late).max(sent.min(1))
    }
}

impl World {
    /// Asserts the invariants. Workers must be stopped or idle.
    pub async fn audit(&self, config: &Config) {
        self.audit_with(config, &Audit::default()).await;
    }

    /// Like [`World::audit`], with exceptions.
    pub async fn audit_with(&self, config: &Config, audit: &Audit) {
        self.assert_sends_follow_policy(config, audit).await;
        self.assert_nothing_lost().await;
        assert!(
            audit.unclaimed_requests.is_empty(),
            "requests without a committed claim: {:#?}",
            audit.unclaimed_requests
        );
        self.assert_nothing_held().await;
        self.assert_logs_clean(&audit.secrets);
    }

    /// 1: the sends of each notification, and their send keys, comply with the policy.
    async fn assert_sends_follow_policy(&self, config: &Config, audit: &Audit) {
        let mut counts = self.sandbox.counts().await;
        for (key, sent) in &audit.sent_elsewhere {
            *counts.entry(key.clone()).or_default() += sent;
        }
        for row in self.rows().await {
            let of_channel = config.channels.iter().find(|c| c.name == row.channel);
            let policy = of_channel.expect("the channel is configured").policy;
            let mut sent = 0;
            for generation in 1..=row.generation.unsigned_abs() {
                let key = send_key(&row.channel, &row.key, generation).to_string();
                sent += counts.remove(&key).unwrap_or(0);
            }
            let sent = audit.preventable(row.id, sent);
            let forced =
                audit.resent_by_operator.contains(&row.key) || audit.listed_late.contains(&row.key);
            assert!(
                policy == Policy::AtLeastOnce || sent <= 1 || forced,
                "at-most-once, and sent {sent} times: {row:?}"
            );
            self.check_certainty(policy, sent, &row).await;
        }
        counts.retain(|_, sent| *sent > 0);
        let unknown_keys: BTreeMap<String, u64> = counts;
        assert!(
            unknown_keys.is_empty(),
            "sent without a row in the ledger: {unknown_keys:?}"
        );
    }

    async fn check_certainty(&self, policy: Policy, sent: u64, row: &Row) {
        match row.phase {
            Phase::Sent => assert!(sent >= 1, "recorded as sent, but never sent: {row:?}"),
            Phase::Failed
            | Phase::Expired
            | Phase::Superseded
            | Phase::Suppressed
            | Phase::Cancelled => {
                assert_eq!(sent, 0, "recorded as certainly not sent, but sent: {row:?}")
            }
            Phase::Parked | Phase::Unconfirmed => {}
            Phase::Queued | Phase::Sending => {
                panic!("still open ({policy}): {row:?}")
            }
        }
        let known = 1 + u64::from(row.possible_duplicates.unsigned_abs());
        assert!(sent <= known, "sent {sent} times, {known} known: {row:?}");
        if row.generation > 1 {
            let leaked = self.history(&row.channel, &row.key).await;
            assert!(
                leaked
                    .iter()
                    .any(|line| line.event == "decision" || line.event == "person"),
                "a new send key without a recorded decision: {row:?}"
            );
        }
    }

    /// 2: every published message has a row or is quarantined, and every stuck row is listed.
    async fn assert_nothing_lost(&self) {
        let rows: BTreeSet<(String, String)> = self
            .rows()
            .await
            .into_iter()
            .map(|row| (row.channel, row.key))
            .collect();
        let quarantined: BTreeSet<Vec<u8>> = self
            .quarantine()
            .await
            .into_iter()
            .map(|message| message.body_sha256)
            .collect();
        let published = self
            .published
            .lock()
            .expect("the lock is not poisoned")
            .clone();
        for message in published {
            let key = message.key();
            let kept = quarantined.contains(&Sha256::digest(&message.body).to_vec());
            let row = key.is_some_and(|key| rows.contains(&(message.channel.clone(), key)));
            assert!(
                row || kept,
                "published, but neither in the ledger nor quarantined: {} on {}",
                String::from_utf8_lossy(&message.body),
                message.channel
            );
        }
        let past: i64 = sqlx::query_scalar(
            "select count(*) from notification where phase = 'sending'
                and coalesce(due_at, last_request_at) <= now()",
        )
        .fetch_one(&self.database.pool)
        .await
        .expect("the ledger can be read");
        let ledger =
            nuncio::ledger::Ledger::open(self.database.url.as_str()).expect("the URL is valid");
        let listed = ledger.open_rows().await.expect("the ledger can be read");
        ledger.close().await;
        assert_eq!(
            past, listed.stale,
            "rows with an expired lease are missing from the stuck list"
        );
        let lost: i64 = sqlx::query_scalar(
            "select count(*) from notification n where phase = 'sending' and due_at is null
             and not exists (select from claim_batch where n.id = any(ids))",
        )
        .fetch_one(&self.database.pool)
        .await
        .expect("the ledger can be read");
        assert_eq!(lost, 0, "claims that no resolver would find");
    }

    /// 4: no message is ready or unacked, and no transaction is left open.
    async fn assert_nothing_held(&self) {
        let mut read = false;
        for (queue, (ready, consumers)) in self.broker.queues().await {
            assert_eq!(ready, 0, "messages remain in {queue}");
            read |= consumers > 0;
        }
        // A queue without a consumer has no unacked messages.
        if read {
            wait_until("no message is unacked", async || {
                matches!(self.broker.unacked().await, None | Some(0)).then_some(())
            })
            .await;
        }
        let sessions = async |condition: &str| -> Vec<i32> {
            let sql = format!(
                "select pid from pg_stat_activity where datname = current_database() and {condition}"
            );
            let found = sqlx::query_scalar(sqlx::AssertSqlSafe(sql)).fetch_all(&self.database.pool);
            found.await.expect("the query succeeds")
        };
        // A running worker may be between two statements. A leaked transaction ends only with its session.
        for pid in sessions("state like 'idle in transaction%'").await {
            wait_until(
                "a session that was idle in a transaction has ended it",
                async || {
                    sessions("state = 'idle'")
                        .await
                        .contains(&pid)
                        .then_some(())
                },
            )
            .await;
        }
    }

    /// 5: no log contains a panic or published content.
    fn assert_logs_clean(&self, more: &[String]) {
        let published = self.published.lock().expect("the lock is not poisoned");
        let secrets: BTreeSet<String> = published
            .iter()
            .flat_map(super::publisher::Message::secrets)
            .chain(more.iter().cloned())
            .collect();
        for (program, log) in self.outputs.all() {
            assert!(!log.contains("panicked at"), "{program} panicked:\n{log}");
            let leaked = secrets.iter().find(|secret| log.contains(secret.as_str()));
            assert_eq!(
                leaked, None,
                "content or a recipient in the log of {program}"
            );
        }
    }
}
