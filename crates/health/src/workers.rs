//! The running processes, as `nuncio workers` and the console list them.

use chrono::{DateTime, TimeDelta, Utc};
use serde::Serialize;

use crate::findings::processes::{CrashLoop, crash_loops};
use nuncio_ledger::process::processes::ProcessRecord;

/// The processes of the last hour.
#[derive(Serialize)]
pub struct WorkerReport<'a> {
    processes: Vec<ProcessJson<'a>>,
    pub restarting: Vec<CrashLoop<'a>>,
}

impl<'a> WorkerReport<'a> {
    pub fn new(all: &'a [ProcessRecord]) -> Self {
        Self {
            processes: all.iter().map(|one| ProcessJson::new(one, all)).collect(),
            restarting: crash_loops(all),
        }
    }
}

#[derive(Serialize)]
pub struct ProcessJson<'a> {
    host: &'a str,
    pid: i64,
    version: &'a str,
    roles: Vec<&'a str>,
    started_at: DateTime<Utc>,
    seen_at: DateTime<Utc>,
    state: &'static str,
    starts_on_host: usize,
    lost_claims: i64,
}

impl<'a> ProcessJson<'a> {
    pub fn new(one: &'a ProcessRecord, all: &[ProcessRecord]) -> Self {
        Self {
            host: &one.host,
            pid: one.pid,
            version: &one.version,
            roles: one.roles.split(',').collect(),
            started_at: one.started_at,
            seen_at: one.seen_at,
            state: match (one.stopped, one.died) {
                (true, _) => "stopped",
                (false, true) => "died",
                (false, false) => "running",
            },
            starts_on_host: starts_on_host(&one.host, all),
            lost_claims: one.lost_claims,
        }
    }
}

/// The running processes, and each host's most recent crashed one.
pub fn current(processes: &[ProcessRecord]) -> Vec<&ProcessRecord> {
    let mut hosts = std::collections::HashSet::new();
    let current = processes.iter();
    let current =
        current.filter(|one| one.is_running() || (one.died && hosts.insert(one.host.clone())));
    current.collect()
}

/// The number of process starts on a host within the last hour.
pub fn starts_on_host(host: &str, processes: &[ProcessRecord]) -> usize {
    let is_recent = |one: &&ProcessRecord| one.now - one.started_at < TimeDelta::hours(1);
    let on_host = processes.iter().filter(|one| one.host == host);
    on_host.filter(is_recent).count()
}
