//! The workers of a round. Each has an index, which its replacement inherits.

use rustix::process::Signal;

use crate::harness::{Config, Exit, Worker, World};

/// Debian's path of the library that skews a worker's clock.
const FAKETIME: &str = "/usr/lib/x86_64-linux-gnu/faketime/libfaketime.so.1";

pub struct Fleet<'w> {
    world: &'w World,
    config: Config,
    /// Clock skew in minutes.
    clocks: u32,
    /// More variables for the workers.
    pub environment: Vec<(&'static str, String)>,
    running: Vec<Worker>,
    /// Signalled to stop, but not yet seen to exit.
    stopping: Vec<Worker>,
    /// The exits of the workers that were stopped.
    ended: Vec<Exit>,
}

impl<'w> Fleet<'w> {
    pub fn new(world: &'w World, config: &Config, clocks: u32) -> Self {
        assert!(
            clocks == 0 || std::path::Path::new(FAKETIME).exists(),
            "clock skew needs the package libfaketime: {FAKETIME} is missing"
        );
        Self {
            world,
            config: config.clone(),
            clocks,
            environment: Vec::new(),
            running: Vec::new(),
            stopping: Vec::new(),
            ended: Vec::new(),
        }
    }

    pub fn start(&mut self, workers: usize) {
        for index in 0..workers {
            let worker = self.spawn(index);
            self.running.push(worker);
        }
    }

    /// Sets the configuration of workers that start from now on.
    pub fn reconfigure(&mut self, config: Config) {
        self.config = config;
    }

    /// The address at which each worker listens for `notifications`, `receipts` or `SMTP`.
    pub async fn listeners(&mut self, name: &str) -> Vec<String> {
        let mut addresses = Vec::new();
        for worker in &mut self.running {
            let line = worker.wait_for_log(&format!("listening for {name}")).await;
            let (_, address) = line
                .split_once("address=")
                .expect("the log has the address");
            addresses.push(address.trim().to_owned());
        }
        addresses
    }

    pub fn size(&self) -> usize {
        self.running.len()
    }

    /// Waits until all are ready.
    pub async fn ready(&mut self) {
        for worker in &mut self.running {
            worker.ready().await;
        }
    }

    /// Sends SIGKILL and starts a replacement.
    pub async fn kill(&mut self, index: usize) {
        self.running[index].kill().await;
        self.running[index] = self.spawn(index);
    }

    /// SIGSTOP.
    pub fn suspend(&self, index: usize) {
        self.running[index].suspend();
    }

    /// SIGCONT.
    pub fn resume(&self, index: usize) {
        self.running[index].resume();
    }

    /// Sends SIGCONT to every worker.
    pub fn resume_all(&self) {
        for worker in self.running.iter().chain(&self.stopping) {
            worker.resume();
        }
    }

    /// Starts a replacement and signals the old worker to stop.
    pub fn restart(&mut self, index: usize, signal: Signal) {
        let next = self.spawn(index);
        let old = std::mem::replace(&mut self.running[index], next);
        old.terminate_with(signal);
        self.stopping.push(old);
    }

    /// Fails if any worker has exited unexpectedly.
    pub fn assert_all_running(&mut self) {
        for worker in &mut self.running {
            if let Some(ended) = worker.try_wait() {
                panic!("a worker exited unexpectedly ({:?})", ended.code);
            }
        }
    }

    /// Sends SIGTERM to every worker and asserts that each exits with code 0.
    pub async fn stop(&mut self) {
        for worker in self.running.drain(..) {
            worker.terminate();
            self.stopping.push(worker);
        }
        for mut worker in self.stopping.drain(..) {
            self.ended.push(worker.ended().await);
        }
        for ended in &self.ended {
            assert_eq!(ended.code, Some(0), "exit code of a stopped worker");
        }
    }

    /// The largest resident set size, in bytes.
    pub fn largest(&self) -> u64 {
        let sizes = self.running.iter().map(Worker::resident);
        sizes.max().unwrap_or_default()
    }

    fn spawn(&self, index: usize) -> Worker {
        let sign = if index.is_multiple_of(2) { '-' } else { '+' };
        let skewed = [
            ("LD_PRELOAD", FAKETIME.to_owned()),
            ("FAKETIME", format!("{sign}{}m", self.clocks)),
            // Timers measure durations, so only the wall clock is skewed.
            ("FAKETIME_DONT_FAKE_MONOTONIC", "1".to_owned()),
            ("DONT_FAKE_MONOTONIC", "1".to_owned()),
        ];
        let clock = if self.clocks == 0 { &[] } else { &skewed[..] };
        let environment = [&self.environment, clock].concat();
        self.world.spawn_with(&self.config, &[], &environment)
    }
}
