//! `nuncio prune`, run in process.

use nuncio::config::Retention;
use nuncio::jobs::prune::PruneArgs;
use nuncio::ops::prune::PruneReport;

use crate::ledger::fresh::{Harness, args};

pub async fn run(h: &Harness, line: &[&str]) -> PruneReport {
    let keep = std::time::Duration::from_hours(90 * 24);
    let args = args::<PruneArgs>(line).request();
    let done = nuncio::ops::prune::run(
        &h.ledger,
        Retention {
            keep,
            quarantine: None,
            prune_every: None,
        },
        &args,
    );
    done.await.expect("the ledger can be pruned")
}
