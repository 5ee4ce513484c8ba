//! Starts and kills the demo's worker processes.

use std::collections::VecDeque;
use std::fs::File;
use std::path::{Path, PathBuf};
use std::process::Stdio;
use std::time::{Duration, Instant};

use anyhow::{Context as _, bail};
use tokio::process::{Child, Command};

use super::channels::{CHANNELS, DemoChannel};
use super::config_file::Folder;

/// Lines of a dead worker's log that are shown.
const LOG_LINES: usize = 5;

/// How long after a worker subscribes its slots are full, if there is anything to send.
const IN_MID_FLIGHT: Duration = Duration::from_millis(200);

/// The workers, oldest first, and a resolver. Each has its own process group, so that Ctrl-C reaches only the demo,
/// which then stops them. They are also killed on drop.
///
/// Only workers are killed. Killing the resolver would only delay its rows by half a minute.
pub(super) struct Workers<'a> {
    folder: &'a Folder,
    program: PathBuf,
    workers: VecDeque<ChildProcess>,
    resolver: Option<ChildProcess>,
    started: u32,
}

struct ChildProcess {
    name: String,
    child: Child,
    log: PathBuf,
    /// When all its queues were first seen to be read.
    reads_since: Option<Instant>,
}

/// A worker that was killed, and the one that took its place.
pub(super) struct Replaced {
    pub(super) killed: String,
    pub(super) started: String,
}

impl<'a> Workers<'a> {
    pub(super) fn start(folder: &'a Folder, count: u32) -> anyhow::Result<Self> {
        let program =
            std::env::current_exe().context("cannot determine the path of this program")?;
        let mut workers = Self {
            folder,
            program,
            workers: VecDeque::new(),
            resolver: None,
            started: 0,
        };
        workers.resolver = Some(workers.start_as("resolver", "resolver")?);
        for _ in 0..count {
            workers.start_one()?;
        }
        Ok(workers)
    }

    /// Whether the oldest worker is sending, so that killing it leaves claims behind.
    pub(super) fn in_mid_flight(&mut self) -> bool {
        self.workers.front_mut().is_some_and(|worker| {
            let since = worker.reads_since();
            since.is_some_and(|since| since.elapsed() >= IN_MID_FLIGHT)
        })
    }

    /// Kills the worker that has run longest with SIGKILL, and starts another.
    pub(super) async fn replace_one(&mut self) -> anyhow::Result<Replaced> {
        let Some(mut worker) = self.workers.pop_front() else {
            bail!("no worker runs");
        };
        let killed = worker.name();
        worker.child.start_kill()?;
        worker.child.wait().await?;
        let started = self.start_one()?;
        Ok(Replaced { killed, started })
    }

    /// Fails if a process exited unexpectedly.
    pub(super) fn check(&mut self) -> anyhow::Result<()> {
        for worker in self.workers.iter_mut().chain(&mut self.resolver) {
            if let Some(status) = worker.child.try_wait()? {
                bail!(
                    "{} exited unexpectedly ({status}). The end of its log:\n{}",
                    worker.name(),
                    end_of_log(&worker.log)
                );
            }
        }
        Ok(())
    }

    /// Ends all of them.
    pub(super) async fn stop(mut self) -> anyhow::Result<()> {
        let mut all: Vec<ChildProcess> = self.workers.drain(..).chain(self.resolver).collect();
        for process in &mut all {
            process.child.start_kill()?;
        }
        for process in &mut all {
            process.child.wait().await?;
        }
        Ok(())
    }

    fn start_one(&mut self) -> anyhow::Result<String> {
        self.started += 1;
        let worker = self.start_as(&format!("worker {}", self.started), "worker")?;
        let name = worker.name();
        self.workers.push_back(worker);
        Ok(name)
    }

    fn start_as(&self, name: &str, role: &str) -> anyhow::Result<ChildProcess> {
        let log = format!("{}.log", name.replace(' ', "-"));
        let log = self.folder.path().join(log);
        let output = File::create(&log)?;
        let child = Command::new(&self.program)
            .args(["run", "--role", role, "--config"])
            .arg(self.folder.config())
            .env("RUST_LOG", "info")
            .stdin(Stdio::null())
            .stdout(output.try_clone()?)
            .stderr(output)
            .process_group(0)
            .kill_on_drop(true)
            .spawn()
            .with_context(|| format!("cannot start {}", self.program.display()))?;
        Ok(ChildProcess {
            name: name.to_owned(),
            child,
            log,
            reads_since: None,
        })
    }
}

impl ChildProcess {
    fn name(&self) -> String {
        let pid = self.child.id().unwrap_or_default();
        format!("{} (pid {pid})", self.name)
    }

    fn reads_since(&mut self) -> Option<Instant> {
        if self.reads_since.is_none() {
            let log = std::fs::read_to_string(&self.log).unwrap_or_default();
            // A subscription is logged with these two fields.
            let subscribed =
                |channel: &DemoChannel| log.contains(&format!("channel={} queue=", channel.name));
            let reads = CHANNELS.iter().all(subscribed);
            self.reads_since = reads.then(Instant::now);
        }
        self.reads_since
    }
}

fn end_of_log(log: &Path) -> String {
    let text = std::fs::read_to_string(log).unwrap_or_default();
    let lines: Vec<&str> = text.lines().collect();
    lines[lines.len().saturating_sub(LOG_LINES)..].join("\n")
}

/// Kills happen between these shares of the first requests: all workers have started, none is done, and most of what
/// the last kill leaves in doubt is settled while the others still send.
const FROM: f64 = 0.05;
/// See [`FROM`].
const TO: f64 = 0.5;

/// After how many requests each kill comes: seeded, ascending, spread over the run.
pub(super) fn kills(seed: u64, kills: u32, published: u64) -> Vec<u64> {
    let mut random = fastrand::Rng::with_seed(seed);
    (0..kills)
        .map(|kill| {
            let share = (f64::from(kill) + random.f64()) / f64::from(kills);
            // Far below 2^52, so nothing is lost on the way.
            (published as f64 * (FROM + share * (TO - FROM))) as u64
        })
        .collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn kills_are_seeded_ascending_and_within_the_run() {
        let points = kills(34, 6, 3000);
        assert_eq!(points, kills(34, 6, 3000));
        assert_ne!(points, kills(35, 6, 3000));
        assert!(points.is_sorted());
        assert!(points.iter().all(|point| (150..=2700).contains(point)));
        assert!(kills(34, 0, 3000).is_empty());
    }
}
