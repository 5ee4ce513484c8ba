//! Panics in the send path and in the resolver.

use std::path::{Path, PathBuf};
use std::process::Stdio;
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, Mutex};
use std::time::Duration;

use nuncio::app::{self, Role};
use nuncio::config::Config;
use nuncio::domain::evidence::capability::Capability;
use nuncio::domain::phase::Phase;
use nuncio::domain::policy::Policy::AtMostOnce;
use nuncio::domain::send::outcome::Outcome;
use nuncio::provider::{Adapter, LookupQuery, LookupStep, Message, RenderError, Request, Response};
use nuncio::signals::stop_on_signal;
use nuncio::simulation::sandbox::Fault;
use nuncio::{config, telemetry};
use rustix::process::{Pid, Signal, kill_process};
use serde_json::json;
use tokio::process::{Child, Command};

use crate::harness::{Channel, Supports, WAIT_TIMEOUT, World, wait_until};

const NUMBER: &str = "15550001234";
const TEXT: &str = "code 918273";
const KEY: &str = "KEYMARK";
/// A text that causes a panic before the request is built.
const POISON_TEXT: &str = "code 918273, unspeakable";
/// The environment variable that holds the child process's configuration path.
const CONFIG: &str = "NUNCIO_IT_PANICKING_CONFIG";

/// Panics on every response, with the recipient and text in the panic message.
struct PanicsOnResponse {
    inner: Arc<dyn Adapter>,
    message: Mutex<String>,
}

impl Adapter for PanicsOnResponse {
    fn capability(&self) -> Capability {
        self.inner.capability()
    }

    fn request(&self, message: &Message<'_>) -> Result<Request, RenderError> {
        let text = message.content.text.as_deref().unwrap_or_default();
        assert_ne!(text, POISON_TEXT, "{}", message.to);
        *self.message.lock().expect("not poisoned") = format!("{}: {text}", message.to);
        self.inner.request(message)
    }

    fn outcome(&self, _: &Response) -> Outcome {
        let message = self.message.lock().expect("not poisoned").clone();
        // The standard library's panic message quotes the string: "byte index ... of `+15550001234: code 918273`".
        panic!("{}", &message[message.len() + 1..]);
    }

    fn look_up(&self, query: &LookupQuery<'_>, responses: &[Response]) -> LookupStep {
        self.inner.look_up(query, responses)
    }
}

/// Reports its capability once, at startup, and panics on every later call, independently of any message.
#[derive(Default)]
struct PanicsAfterStartup(AtomicBool);

impl Adapter for PanicsAfterStartup {
    fn capability(&self) -> Capability {
        assert!(!self.0.swap(true, Ordering::Relaxed), "injected panic");
        Capability::NONE
    }

    fn request(&self, _: &Message<'_>) -> Result<Request, RenderError> {
        panic!("injected panic")
    }

    fn outcome(&self, _: &Response) -> Outcome {
        panic!("injected panic")
    }

    fn look_up(&self, _: &LookupQuery<'_>, _: &[Response]) -> LookupStep {
        panic!("injected panic")
    }
}

/// Runs a worker with [`PanicsOnResponse`].
#[tokio::test(flavor = "multi_thread")]
#[ignore = "run in a child process by another test"]
async fn a_worker_that_panics_on_every_response() {
    let config = with_adapter(|inner| {
        Arc::new(PanicsOnResponse {
            inner,
            message: Mutex::default(),
        })
    });
    telemetry::start(config.log.format);
    let report = app::run(config, &[Role::Worker], stop_on_signal()).await;
    assert_eq!(report.expect("it ran"), app::ShutdownReport::default());
}

/// Runs a resolver with [`PanicsAfterStartup`].
#[tokio::test(flavor = "multi_thread")]
#[ignore = "run in a child process by another test"]
async fn a_resolver_that_panics() {
    let config = with_adapter(|_| Arc::<PanicsAfterStartup>::default());
    telemetry::start(config.log.format);
    let report = app::run(config, &[Role::Resolver], stop_on_signal()).await;
    assert!(report.expect("it ran").panicked);
}

/// Loads the parent test's configuration and wraps every adapter.
fn with_adapter(wrap: impl Fn(Arc<dyn Adapter>) -> Arc<dyn Adapter>) -> Config {
    let file = PathBuf::from(std::env::var_os(CONFIG).expect("set by the parent test"));
    let mut config = config::load(&file, &|_| None).unwrap_or_else(|errors| panic!("{errors}"));
    let channels = config.channels.iter_mut().flat_map(|channel| {
        let channel = Arc::get_mut(channel).expect("not shared yet");
        &mut channel.providers
    });
    for provider in channels.chain(&mut config.providers) {
        provider.adapter = wrap(provider.adapter.clone());
    }
    config
}

/// Runs an ignored test in a child process, with its output in `log`.
fn start(name: &str, config: &Path, log: &Path) -> Child {
    let output = std::fs::File::create(log).expect("a file");
    let name = format!("worker::panics::{name}");
    Command::new(std::env::current_exe().expect("this program"))
        .args(["--exact", &name, "--ignored", "--nocapture"])
        .env(CONFIG, config)
        .env("RUST_LOG", "trace")
        .env("RUST_BACKTRACE", "full")
        .stdin(Stdio::null())
        .stdout(output.try_clone().expect("a file"))
        .stderr(output)
        .kill_on_drop(true)
        .spawn()
        .expect("the program can be started")
}

#[tokio::test(flavor = "multi_thread")]
async fn a_resolver_panic_is_logged_and_stops_the_process() {
    let world = World::new().await;
    let channel = Channel::new("sms", AtMostOnce, Supports::Lookup);
    let config = world.config().channel(channel);
    let id = World::reference("sms", "order-1");
    world.sandbox.script([(id, vec![Fault::Hang])]).await;
    let mut worker = world.start(&config).await;
    world.publisher(&config).await.send("sms", "order-1").await;
    world.sandbox.wait_for_sends(id, 1).await;
    worker.kill().await;
    world.advance_time(Duration::from_mins(1)).await;

    let file = world.file(&config);
    let log = file.with_extension("resolver");
    let mut resolver = start("a_resolver_that_panics", &file, &log);
    let ended = tokio::time::timeout(WAIT_TIMEOUT, resolver.wait()).await;
    let output = std::fs::read_to_string(&log).expect("a log");
    let ended = ended.unwrap_or_else(|_| panic!("the resolver is still running:\n{output}"));
    assert!(ended.expect("a child").success(), "{output}");
    assert!(output.contains("has panicked: stopping"), "{output}");

    // A healthy process then settles the row.
    world.sandbox.release().await;
    world.advance_time(Duration::from_mins(15)).await;
    let worker = world.start(&config).await;
    let rows = world.wait_until_terminal(1).await;
    assert_eq!((rows[0].phase, rows[0].sends), (Phase::Sent, 1));
    world.audit(&config).await;
    worker.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_send_panic_leaves_doubt_spares_the_worker_and_logs_no_content() {
    let world = World::new().await;
    let channel = Channel::new("sms", AtMostOnce, Supports::Lookup).concurrency(2);
    let config = world.config().channel(channel);
    let publisher = world.publisher(&config).await;
    let file = world.file(&config);
    let log = file.with_extension("panics");
    let mut worker = start("a_worker_that_panics_on_every_response", &file, &log);
    let poison =
        json!({ "key": format!("{KEY} 0"), "to": format!("+{NUMBER}"), "text": POISON_TEXT });
    publisher.json("sms", &poison).await;
    // More messages than the channel's concurrency.
    for n in 1..=5 {
        let key = format!("{KEY} {n}");
        let message = json!({ "key": key, "to": format!("+{NUMBER}"), "text": TEXT });
        publisher.json("sms", &message).await;
    }
    wait_until("all five are in doubt", async || {
        let rows = world.rows().await;
        let in_doubt = |row: &&crate::harness::Row| row.doubt_cause.is_some();
        (rows.iter().filter(in_doubt).count() == 5).then_some(())
    })
    .await;
    let id = worker
        .id()
        .and_then(|id| Pid::from_raw(id.try_into().ok()?));
    kill_process(id.expect("it runs"), Signal::TERM).expect("the signal is sent");
    let ended = tokio::time::timeout(WAIT_TIMEOUT, worker.wait()).await;
    let output = std::fs::read_to_string(&log).expect("a log");
    assert!(
        ended.expect("it ends").expect("a child").success(),
        "{output}"
    );

    let panics = output.lines().filter(|line| line.contains("panicked at"));
    assert_eq!(panics.count(), 6, "{output}");
    let quarantined = world.quarantine().await;
    let reasons: Vec<&str> = quarantined.iter().map(|one| &*one.reason).collect();
    assert_eq!(reasons, ["fault_of_nuncio"], "only the poison message");
    assert!(output.contains("panics.rs:"), "no panic location: {output}");
    let lines = sqlx::query_scalar("select coalesce(last_text, '') from notification");
    let mut texts: Vec<String> = lines.fetch_all(&world.database.pool).await.expect("read");
    assert!(
        texts.iter().all(|text| text.contains("panicked")),
        "{texts:?}"
    );
    texts.push(output);
    for sensitive in [NUMBER, TEXT, KEY] {
        let found = texts
            .iter()
            .flat_map(|text| text.lines())
            .find(|line| line.contains(sensitive));
        assert_eq!(found, None, "{sensitive}");
    }

    // The provider's log proves that all five were sent.
    world.advance_time(Duration::from_mins(1)).await;
    let ended = world.reconcile(&config, &[]).await;
    assert_eq!(ended.code, Some(0), "{}", ended.stderr);
    let rows = world.wait_until_terminal(5).await;
    assert!(
        rows.iter()
            .all(|row| row.phase == Phase::Sent && row.sends == 1),
        "{rows:#?}"
    );
    let worker = world.start(&config).await;
    world.audit(&config).await;
    worker.stop().await;
}
