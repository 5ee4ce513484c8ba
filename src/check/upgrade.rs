//! What an upgrade of the ledger needs.

use nuncio_ledger::schema::gate::Upgrade;

const NOT_SET_UP: &str = "the ledger is not set up for this version of nuncio yet: `nuncio run` or `nuncio migrate` does that";

const NEEDS_STOP: &str = "this upgrade needs a stop: stop every process of the older release, take a backup, and run \
                          `nuncio migrate`, as in docs/operations/upgrading.md";

pub(super) fn warning(upgrade: &Upgrade) -> Option<String> {
    Some(match upgrade {
        Upgrade::Done => return None,
        Upgrade::Online => NOT_SET_UP.to_owned(),
        Upgrade::NeedsStop(running) if running.is_empty() => NEEDS_STOP.to_owned(),
        Upgrade::NeedsStop(running) => {
            format!("{NEEDS_STOP}. Still running: {}", running.join(", "))
        }
    })
}
