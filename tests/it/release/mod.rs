//! Compatibility with each release in `tests/releases`: its ledger, its program and its interface.

mod ledger;
mod old_program;
mod resume;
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
