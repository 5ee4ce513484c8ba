//! The real programs, as processes.

use std::collections::BTreeMap;
use std::net::SocketAddr;
use std::path::{Path, PathBuf};
use std::process::{ExitStatus, Stdio};
use std::time::Duration;

use reqwest::Method;
use rustix::process::{Pid, Signal, kill_process};
use tokio::process::{Child, Command};

use super::http::{HttpClient, HttpResponse};
use super::output::{self, Outputs};
use super::wait::{Deadline, WAIT_TIMEOUT, block_on_thread, wait_until};
use super::{group, paths};

/// The timeout for scraping a worker's metrics after a test failure.
const FINAL_SCRAPE_TIMEOUT: Duration = Duration::from_secs(5);

/// The file of trusted certificates in a world's folder.
pub(super) const TRUST_STORE: &str = "trust-store.pem";

/// A program's exit code and output.
#[derive(Clone, Debug)]
pub struct Exit {
    /// Exit code; `None` when a signal ended it.
    pub code: Option<i32>,
    /// What it printed to stdout.
    pub stdout: String,
    /// What it printed to stderr.
    pub stderr: String,
}

/// A running `nuncio run`. Killed when it is dropped.
pub struct Worker {
    child: Child,
    log: PathBuf,
    http: HttpClient,
    address: Option<SocketAddr>,
}

/// The parsed response of `/metrics`.
#[derive(Clone, Debug)]
pub struct ScrapedMetrics(pub BTreeMap<String, f64>);

impl ScrapedMetrics {
    /// The value of one metric with all its labels, if it is there.
    pub fn value(&self, line: &str) -> Option<f64> {
        self.0.get(line).copied()
    }

    /// Whether a metric is there, whatever its labels and its value.
    pub fn has(&self, name: &str) -> bool {
        let of_name = |line: &String| line.split('{').next() == Some(name);
        self.0.keys().any(of_name)
    }

    /// The sum over all label sets of a metric that contain `label`, such as `channel="sms"`. An empty `label` matches
    /// all. A counter's name ends with `_total`.
    pub fn sum(&self, name: &str, label: &str) -> f64 {
        let of_name = |line: &str| {
            line.strip_prefix(name)
                .is_some_and(|rest| rest.is_empty() || rest.starts_with('{'))
        };
        let lines = self.0.iter();
        lines
            .filter(|(line, _)| of_name(line) && line.contains(label))
            .map(|(_, value)| value)
            .sum()
    }
}

impl Worker {
    /// Spawns with extra environment variables.
    pub(super) fn spawn_with(
        outputs: &Outputs,
        config: &Path,
        arguments: &[&str],
        environment: &[(&str, String)],
    ) -> Self {
        Self::spawn_command(
            outputs,
            config,
            &[&["run"], arguments].concat(),
            environment,
        )
    }

    /// Spawns a command other than `run`, so that a test can kill it midway.
    pub(super) fn spawn_command(
        outputs: &Outputs,
        config: &Path,
        arguments: &[&str],
        environment: &[(&str, String)],
    ) -> Self {
        let program = Command::new(paths::program("nuncio"));
        Self::spawn_program(program, outputs, config, arguments, environment)
    }

    /// Spawns `nuncio run` through a launcher that execs it, such as `env` or `nohup`.
    pub(super) fn spawn_by(launcher: &[&str], outputs: &Outputs, config: &Path) -> Self {
        let mut program = Command::new(launcher[0]);
        program.args(&launcher[1..]).arg(paths::program("nuncio"));
        Self::spawn_program(program, outputs, config, &["run"], &[])
    }

    pub(super) fn spawn_program(
        mut program: Command,
        outputs: &Outputs,
        config: &Path,
        arguments: &[&str],
        environment: &[(&str, String)],
    ) -> Self {
        let (log, stderr) = outputs.file("nuncio-run");
        let child = program
            .arg("--config")
            .arg(config)
            .args(arguments)
            .envs(minimal_trust_store(outputs))
            .envs(environment.iter().map(|(name, value)| (name, value)))
            .stdin(Stdio::null())
            .stdout(Stdio::null())
            .stderr(stderr)
            .process_group(group::of_workers())
            .kill_on_drop(true)
            .spawn()
            .expect("the program can be started");
        Self {
            child,
            log,
            http: HttpClient::new(),
            address: None,
        }
    }

    pub fn id(&self) -> u32 {
        self.child.id().expect("the process is running")
    }

    /// What it has printed so far.
    pub fn log(&self) -> String {
        output::read(&self.log)
    }

    /// Waits until its log has a line with this text.
    pub async fn wait_for_log(&mut self, text: &str) -> String {
        wait_until(&format!("nuncio logs {text:?}"), async || {
            let log = self.log();
            let line = log.lines().find(|line| line.contains(text));
            if line.is_none() {
                self.assert_running();
            }
            line.map(str::to_owned)
        })
        .await
    }

    /// Where it listens.
    pub async fn address(&mut self) -> SocketAddr {
        if let Some(known) = self.address {
            return known;
        }
        let line = self.wait_for_log("started address=").await;
        let address = address_in(&line).unwrap_or_else(|| panic!("no address in {line:?}"));
        *self.address.insert(address)
    }

    /// The address of its SMTP listener, or of the one for implicit TLS.
    pub async fn smtp_address(&mut self, implicit_tls: bool) -> SocketAddr {
        let text = format!("listening for SMTP implicit_tls={implicit_tls} address=");
        let line = self.wait_for_log(&text).await;
        let (_, address) = line.split_once(&text).expect("the line has the text");
        address.trim().parse().expect("an address")
    }

    /// Waits until `/readyz` reports ready.
    pub async fn ready(&mut self) {
        let url = format!("http://{}/readyz", self.address().await);
        wait_until("nuncio is ready", async || {
            self.assert_running();
            let answer = self
                .http
                .try_request(Method::GET, &url, String::new())
                .await;
            answer.filter(|answer| answer.status == 200).map(|_| ())
        })
        .await;
    }

    /// The current response of `/readyz`.
    pub async fn readiness(&mut self) -> HttpResponse {
        let address = self.address().await;
        self.http.get(&format!("http://{address}/readyz")).await
    }

    /// Scrapes `/metrics`.
    pub async fn metrics(&mut self) -> ScrapedMetrics {
        let address = self.address().await;
        let text = self
            .http
            .get(&format!("http://{address}/metrics"))
            .await
            .text;
        let sample = |line: &str| {
            let (name, value) = line.rsplit_once(' ')?;
            (!line.starts_with('#')).then_some((name.to_owned(), value.parse().ok()?))
        };
        ScrapedMetrics(text.lines().filter_map(sample).collect())
    }

    /// The peak resident set size, in KiB.
    pub fn peak_kib(&self) -> u64 {
        let id = self.child.id().expect("the process is running");
        let status = std::fs::read_to_string(format!("/proc/{id}/status"))
            .expect("/proc has the process's status");
        let peak = status.lines().find_map(|line| line.strip_prefix("VmHWM:"));
        let kib = peak.and_then(|peak| peak.trim().trim_end_matches(" kB").parse().ok());
        kib.expect("the status includes peak memory")
    }

    /// SIGKILL, and waits until it is gone.
    pub async fn kill(&mut self) {
        self.child.kill().await.expect("the process can be killed");
    }

    /// Sends SIGTERM once the process has installed its handler. Does not wait for the exit.
    pub fn terminate(&self) {
        self.terminate_with(Signal::TERM);
    }

    /// Like [`Worker::terminate`], with another signal.
    pub fn terminate_with(&self, signal: Signal) {
        poll_until("the process handles the signal", || self.handles(signal));
        self.signal(signal);
    }

    /// Makes each periodic task start a pass at once, or after the one in progress. Does not wait for the passes.
    pub fn trigger_tasks(&self) {
        self.terminate_with(Signal::USR1);
    }

    /// Whether the process has a handler for the signal, or has exited.
    fn handles(&self, signal: Signal) -> bool {
        let Some(id) = self.child.id() else {
            return true;
        };
        let status = std::fs::read_to_string(format!("/proc/{id}/status")).unwrap_or_default();
        let field = |name: &str| status.lines().find_map(|line| line.strip_prefix(name));
        let try_wait = field("State:").is_none_or(|state| state.trim_start().starts_with('Z'));
        let caught = field("SigCgt:").and_then(|mask| u64::from_str_radix(mask.trim(), 16).ok());
        try_wait || caught.is_some_and(|mask| mask >> (signal.as_raw() - 1) & 1 == 1)
    }

    /// Suspends the process with SIGSTOP until [`Worker::resume`], and waits until every thread has stopped.
    pub fn suspend(&self) {
        self.signal(Signal::STOP);
        poll_until("the process is suspended", || self.is_suspended());
    }

    fn is_suspended(&self) -> bool {
        let id = self.child.id().expect("the process is running");
        let threads = std::fs::read_dir(format!("/proc/{id}/task")).expect("/proc is readable");
        threads.flatten().all(|thread| {
            let stat = std::fs::read_to_string(thread.path().join("stat")).unwrap_or_default();
            // The state follows the parenthesised name.
            stat.rsplit(')')
                .next()
                .is_some_and(|rest| rest.trim_start().starts_with('T'))
        })
    }

    /// SIGCONT.
    pub fn resume(&self) {
        self.signal(Signal::CONT);
    }

    /// The exit, or `None` if the process is still running.
    pub fn try_wait(&mut self) -> Option<Exit> {
        let status = self
            .child
            .try_wait()
            .expect("the child's status can be read")?;
        Some(ended(status, Vec::new(), self.log()))
    }

    /// The resident set size, in bytes.
    pub fn resident(&self) -> u64 {
        let id = self.child.id().expect("the process is running");
        let status =
            std::fs::read_to_string(format!("/proc/{id}/status")).expect("/proc is readable");
        let line = status.lines().find_map(|line| line.strip_prefix("VmRSS:"));
        let kib = line.and_then(|line| line.trim().strip_suffix(" kB")?.parse::<u64>().ok());
        kib.expect("a process has its memory in its status") * 1024
    }

    /// Sends SIGTERM and waits for the exit.
    pub async fn stop(mut self) -> Exit {
        self.terminate();
        self.ended().await
    }

    /// Waits for the exit.
    pub async fn ended(&mut self) -> Exit {
        let status = tokio::time::timeout(WAIT_TIMEOUT, self.child.wait())
            .await
            .unwrap_or_else(|_| panic!("nuncio did not exit"));
        ended(
            status.expect("a child can be waited for"),
            Vec::new(),
            self.log(),
        )
    }

    /// Sends a signal without waiting for its effect.
    pub fn signal(&self, signal: Signal) {
        let id = self.child.id().expect("the process is running");
        let id = i32::try_from(id).ok().and_then(Pid::from_raw);
        kill_process(id.expect("a pid is positive"), signal).expect("the process can be signalled");
    }

    /// Fails the test if the process has exited.
    fn assert_running(&mut self) {
        if let Some(status) = self
            .child
            .try_wait()
            .expect("the child's status can be read")
        {
            panic!("nuncio has exited ({status}):\n{}", self.log());
        }
    }
}

impl Drop for Worker {
    /// Prints the metrics after a test failure.
    fn drop(&mut self) {
        if !std::thread::panicking() {
            return;
        }
        let Some(address) = address_in(&self.log()) else {
            return;
        };
        let metrics = block_on_thread(async move {
            let client = reqwest::Client::builder()
                .timeout(FINAL_SCRAPE_TIMEOUT)
                .build()?;
            let url = format!("http://{address}/metrics");
            client.get(url).send().await?.text().await
        });
        let counted = |line: &&str| !line.starts_with('#') && !line.ends_with(" 0");
        eprintln!("---- {} metrics:", self.log.display());
        for line in metrics.unwrap_or_default().lines().filter(counted) {
            eprintln!("{line}");
        }
    }
}

/// Variables that replace the system's certificates, whose parsing is a sixth of a worker's start, with a single one.
fn minimal_trust_store(outputs: &Outputs) -> [(&'static str, PathBuf); 2] {
    [
        ("SSL_CERT_FILE", outputs.folder().join(TRUST_STORE)),
        ("SSL_CERT_DIR", PathBuf::new()),
    ]
}

/// The listen address in a program's log.
fn address_in(log: &str) -> Option<SocketAddr> {
    let (_, rest) = log.split_once("started address=")?;
    rest.split_whitespace().next()?.parse().ok()
}

/// Polls for a brief kernel state change that has no notification.
fn poll_until(what: &str, holds: impl Fn() -> bool) {
    let mut patience = Deadline::new();
    while !holds() {
        assert!(
            !patience.has_expired(),
            "{what}: timed out after {WAIT_TIMEOUT:?}"
        );
        std::thread::sleep(Duration::from_millis(1));
    }
}

/// Runs one of nuncio's programs to completion.
pub(super) async fn run(
    outputs: &Outputs,
    program: &str,
    arguments: &[&str],
    environment: &[(&str, String)],
) -> Exit {
    let path = paths::program(program);
    let (log, stderr) = outputs.file(program);
    let running = Command::new(path)
        .args(arguments)
        .envs(minimal_trust_store(outputs))
        .envs(environment.iter().map(|(name, value)| (name, value)))
        .stdin(Stdio::null())
        .stderr(stderr)
        .stdout(Stdio::piped())
        .kill_on_drop(true)
        .spawn()
        .expect("the program can be started")
        .wait_with_output();
    let done = tokio::time::timeout(WAIT_TIMEOUT, running)
        .await
        .unwrap_or_else(|_| panic!("{program} {arguments:?} did not exit"))
        .expect("a child can be waited for");
    ended(done.status, done.stdout, output::read(&log))
}

fn ended(status: ExitStatus, stdout: Vec<u8>, stderr: String) -> Exit {
    Exit {
        code: status.code(),
        stdout: String::from_utf8_lossy(&stdout).into_owned(),
        stderr,
    }
}
