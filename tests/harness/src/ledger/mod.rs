//! Direct access to a test's ledger, and rows that would be slow to produce through a worker.

pub mod backlog;
pub mod fresh;
pub mod health;
pub mod prune;
pub mod stats;

use nuncio::ledger::claim::batch::OwnClaim;
use nuncio::ledger::{Ledger, LedgerSettings};
use serde_json::{Value, json};
use uuid::Uuid;

use crate::World;
use crate::ledger::fresh::Harness;

/// Opens a ledger with a separate connection pool.
pub fn open(world: &World, pool: u32) -> Ledger {
    Ledger::open(LedgerSettings::with_pool(world.database.url.as_str(), pool))
        .expect("the URL can be read")
}

/// The first claim of `id` under `token`.
pub fn first(token: Uuid, id: Uuid) -> OwnClaim {
    let mut claims = OwnClaim::first_claims(token, [id].into_iter());
    claims.next().expect("one element")
}

pub fn harness(world: &World) -> Harness {
    Harness {
        ledger: open(world, 1),
        pool: world.database.pool.clone(),
        url: world.database.url.to_string(),
    }
}

/// The kind, actor and count of each audit entry of the ledger at `url`, newest first.
pub async fn audit_entries(url: &impl ToString) -> Vec<Value> {
    let ledger = Ledger::open(url.to_string().as_str()).unwrap();
    let log = ledger.audit_log(None, None, 1000).await.unwrap();
    ledger.close().await;
    let entries = log.into_iter();
    entries
        .map(|entry| json!([entry.kind, entry.actor, entry.count]))
        .collect()
}
