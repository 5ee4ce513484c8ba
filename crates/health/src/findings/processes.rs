//! Findings about processes: those that keep crashing, and those that cannot use a rotated database login.

use std::collections::BTreeSet;
use std::fmt;

use chrono::{DateTime, TimeDelta, Utc};
use serde::Serialize;

use crate::findings::definition::define;
use crate::findings::urgency::Urgency;
use crate::findings::{HealthFinding, Subject};
use crate::status::StatusSnapshot;
use crate::step::Step;
use crate::workers::starts_on_host;
use nuncio_config::ConfiguredNames;
use nuncio_domain::health::FindingCode;
use nuncio_ledger::process::processes::ProcessRecord;
use nuncio_output::format;

/// This many crashes on one host within [`CRASH_WINDOW`] are a crash loop.
const CRASH_THRESHOLD: usize = 3;
const CRASH_WINDOW: TimeDelta = TimeDelta::minutes(10);

/// So are this many within an hour, if one is that recent: Kubernetes backs off to five minutes between starts.
const SLOW_CRASH_THRESHOLD: usize = 4;

pub(super) const SUBJECT: Subject = Subject {
    definitions: &[
        define(
            FindingCode::CrashLoop,
            Urgency::Critical,
            "A worker is crash-looping",
            "runbook.md#task-a-worker-is-crash-looping",
        )
        .remedy("Stop the worker on that host, and fix what kills it: see its log, its memory limit and its liveness probe."),
        define(
            FindingCode::LoginFailing,
            Urgency::Warning,
            "A new database login keeps failing",
            "runbook.md#task-rotate-a-key",
        )
        .alert("NuncioLoginFailing", 0)
        .remedy("Correct the new database user, or the login in the URL's file, before the previous user is deleted."),
    ],
    evaluate,
};

fn evaluate(status: &StatusSnapshot, _: &ConfiguredNames) -> Vec<HealthFinding> {
    let mut all = Vec::from_iter(failing_login(&status.processes));
    for host in crash_loops(&status.processes) {
        let headline = "A worker is crash-looping";
        let details = host.to_string();
        all.push(HealthFinding::new(
            FindingCode::CrashLoop,
            headline,
            details,
            Step::Workers,
        ));
    }
    all
}

fn failing_login(processes: &[ProcessRecord]) -> Option<HealthFinding> {
    let (mut keys, mut hosts) = (BTreeSet::new(), BTreeSet::new());
    for process in processes.iter().filter(|it| it.is_running()) {
        for section in &process.failing_logins {
            keys.insert(format!("`{}.url`", format::name(section)));
            hosts.insert(format::name(&process.host));
        }
    }
    let host = hosts.first()?;
    let keys = Vec::from_iter(keys).join(", ");
    let headline = "A new database login keeps failing";
    let details = format!(
        "nuncio cannot use the login in the file of {keys}, and still uses the previous one, so do not delete that user yet. For the cause, search the log on {host} for \"the new login is refused\"."
    );
    Some(HealthFinding::new(
        FindingCode::LoginFailing,
        headline,
        details,
        Step::Check,
    ))
}

/// A host whose processes keep crashing.
#[derive(Serialize)]
pub struct CrashLoop<'a> {
    host: &'a str,
    /// Crashes within [`CRASH_WINDOW`].
    died: usize,
    starts: usize,
    lost_claims: i64,
    last_pid: i64,
    last_seen: DateTime<Utc>,
    #[serde(skip)]
    last_uptime: TimeDelta,
}

/// Finds the crash-looping hosts. `processes` must be sorted by host, newest first.
pub fn crash_loops(processes: &[ProcessRecord]) -> Vec<CrashLoop<'_>> {
    let by_host = processes.chunk_by(|a, b| a.host == b.host);
    let loops = by_host.filter_map(|of_host| {
        let last = of_host.iter().find(|one| one.died)?;
        let is_recent_crash =
            |one: &&ProcessRecord| one.died && one.now - one.seen_at < CRASH_WINDOW;
        let died = of_host.iter().filter(is_recent_crash).count();
        let is_slow_loop =
            died > 0 && of_host.iter().filter(|one| one.died).count() >= SLOW_CRASH_THRESHOLD;
        (died >= CRASH_THRESHOLD || is_slow_loop).then(|| CrashLoop {
            host: &last.host,
            died,
            starts: starts_on_host(&last.host, of_host),
            lost_claims: of_host.iter().map(|one| one.lost_claims).sum(),
            last_pid: last.pid,
            last_seen: last.seen_at,
            last_uptime: last.seen_at - last.started_at,
        })
    });
    loops.collect()
}

impl fmt::Display for CrashLoop<'_> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let (host, uptime) = (format::name(self.host), format::span(self.last_uptime));
        let crashes = if self.died == 1 { "crash" } else { "crashes" };
        write!(
            f,
            "A worker on {host} is crash-looping: {} {crashes} in the last 10 minutes, {} starts in the last hour. The \
             last one, process {}, ran for {uptime}.",
            self.died, self.starts, self.last_pid
        )?;
        if let lost @ 1.. = self.lost_claims {
            write!(
                f,
                " {lost} lost claims are in doubt until the resolver settles them."
            )?;
        }
        f.write_str(" Check its log and its service manager for the cause.")
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::workers::current;

    #[test]
    fn only_a_running_process_with_a_failing_login_is_reported() {
        for (sections, stopped, expected) in [
            (&[][..], false, false),
            (&["database"], false, true),
            (&["database"], true, false),
        ] {
            let process = ProcessRecord {
                stopped,
                failing_logins: sections.iter().map(|&it: &&str| it.to_owned()).collect(),
                ..ProcessRecord::default()
            };
            assert_eq!(
                failing_login(&[process]).is_some(),
                expected,
                "{sections:?}"
            );
        }
    }

    fn process(host: &str, age: i64, seen: i64) -> ProcessRecord {
        let now = DateTime::UNIX_EPOCH + TimeDelta::days(1);
        ProcessRecord {
            host: host.to_owned(),
            pid: age,
            version: "1".into(),
            roles: "worker".into(),
            started_at: now - TimeDelta::seconds(age),
            seen_at: now - TimeDelta::seconds(seen),
            stopped: false,
            died: seen > 15,
            lost_claims: 2,
            failing_logins: Vec::new(),
            now,
        }
    }

    #[test]
    fn slow_crashes_are_a_loop_from_the_fourth_until_they_stop() {
        for (minutes_ago, loops) in [
            (&[1, 13, 25][..], 0),
            (&[1, 13, 25, 37], 1),
            (&[11, 13, 25, 37], 0),
        ] {
            let crashes = minutes_ago
                .iter()
                .map(|ago| process("web-2", ago * 60 + 5, ago * 60));
            assert_eq!(
                crash_loops(&Vec::from_iter(crashes)).len(),
                loops,
                "{minutes_ago:?}"
            );
        }
    }

    #[test]
    fn a_crash_loop_is_reported_and_a_deployment_is_not() {
        let stopped = |age| ProcessRecord {
            stopped: true,
            died: false,
            ..process("calm", age, age)
        };
        let processes = [
            process("calm", 5, 1),
            stopped(60),
            stopped(120),
            stopped(180),
            process("web-2", 20, 1),
            process("web-2", 80, 25),
            process("web-2", 140, 85),
            process("web-2", 200, 145),
            process("web-2", 4000, 3500),
        ];
        let found = crash_loops(&processes);
        assert_eq!(found.len(), 1);
        let found = &found[0];
        assert_eq!((found.host, found.died, found.starts), ("web-2", 3, 4));
        assert_eq!((found.last_pid, found.lost_claims), (80, 10));
        let pids: Vec<i64> = current(&processes).iter().map(|one| one.pid).collect();
        assert_eq!(pids, [5, 20, 80]);
    }
}
