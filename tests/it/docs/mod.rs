//! The manual, the runbook, the examples and the deployment files, run as written.

mod deploy;
mod examples;
mod generated;
mod ledger_page;
mod openapi;
mod queries;
mod references;
mod runbook;
