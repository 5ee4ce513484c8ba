//! Upgrades from the releases in `tests/releases`: every ledger opens whole, no older program runs on a migrated ledger, and the
//! previous release's documented interfaces still work.

mod busy_ledger;
mod codes;
mod duplicates;
mod event_queue;
mod fence;
mod gate;
mod ledger;
mod leftovers;
mod previous_program;
mod removed_findings;
mod resume;
mod schema;
mod side_tables;
mod stored_text;
mod surface;
mod upgrade_0d731e0;
mod upgrade_2188bc3;
mod upgrade_25dd1e2;
mod upgrade_26689f6;
mod upgrade_3d2f146;
mod upgrade_4d73411;
mod upgrade_5bacbaa;
mod upgrade_60142e7;
mod upgrade_66ec446;
mod upgrade_c8bc0fb;
mod upgraded;
