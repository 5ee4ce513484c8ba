//! What an upgrade of the ledger needs.

use nuncio_ledger::LedgerError;
use nuncio_ledger::schema::gate::Upgrade;

pub(super) fn warning(upgrade: &Upgrade) -> Option<String> {
    let running = match upgrade {
        Upgrade::Done => return None,
        Upgrade::Online => return Some(LedgerError::NO_SCHEMA.to_owned()),
        Upgrade::NeedsStop(running) if running.is_empty() => "none".to_owned(),
        Upgrade::NeedsStop(running) => running.join(", "),
    };
    Some(format!(
        "this upgrade needs a stop: stop every process of the older release, take a backup, and run `nuncio migrate`. \
         Still running: {running}. See docs/operations/upgrading.md"
    ))
}
