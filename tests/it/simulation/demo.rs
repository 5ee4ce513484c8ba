//! A small run of the demo upholds its guarantees, and cleans up however it ends.

use std::path::{Path, PathBuf};
use std::process::Stdio;
use std::time::Duration;

use rustix::process::{Pid, Signal, kill_process};
use serde_json::Value;
use sqlx::PgConnection;
use sqlx::postgres::PgConnectOptions;
use sqlx::{ConnectOptions as _, Connection as _};
use tokio::process::{Child, Command};

use crate::harness::{World, wait_until};

/// Far longer than a demo of fifty notifications takes on a busy machine.
const TIMEOUT: Duration = Duration::from_mins(10);

/// A demo process with a name unique to its test.
struct Demo<'a> {
    world: &'a World,
    name: String,
    /// Its `TMPDIR`.
    folder: PathBuf,
    child: Child,
}

impl<'a> Demo<'a> {
    fn start(world: &'a World, arguments: &[&str]) -> Self {
        let suffix = world.database.url.path().trim_start_matches("/nuncio_it_");
        let name = format!("nuncio-demo-{}", suffix.replace('_', "-"));
        let folder = Path::new(env!("CARGO_TARGET_TMPDIR")).join(&name);
        std::fs::create_dir_all(&folder).expect("the folder is created");
        let stderr = std::fs::File::create(folder.join("stderr")).expect("the file is created");
        let child = Command::new(env!("CARGO_BIN_EXE_nuncio"))
            .args(["demo", "--name", &name])
            .args(arguments)
            .env("NUNCIO_DATABASE_URL", world.database.url.as_str())
            .env("NUNCIO_AMQP_URL", world.broker.url.as_str())
            .env("TMPDIR", &folder)
            .stdin(Stdio::null())
            .stdout(Stdio::piped())
            .stderr(stderr)
            .kill_on_drop(true)
            .spawn()
            .expect("the program can be started");
        Self {
            world,
            name,
            folder,
            child,
        }
    }

    fn stderr(&self) -> String {
        std::fs::read_to_string(self.folder.join("stderr")).expect("the path exists")
    }

    /// Waits for a line on stderr that contains `text`, and returns it.
    async fn wait_for_line(&self, text: &str) -> String {
        wait_until(&format!("the demo prints {text:?}"), async || {
            let stderr = self.stderr();
            stderr
                .lines()
                .find(|line| line.contains(text))
                .map(str::to_owned)
        })
        .await
    }

    fn signal(&self, signal: Signal) {
        let id = self.child.id().expect("the demo is running");
        let id = i32::try_from(id).ok().and_then(Pid::from_raw);
        kill_process(id.expect("a positive pid"), signal).expect("the signal is sent");
    }

    /// Waits for the exit, and returns the exit code, stdout and any leftovers.
    async fn ended(self) -> (Option<i32>, String, Leftovers) {
        let Self { folder, child, .. } = self;
        let output = tokio::time::timeout(TIMEOUT, child.wait_with_output())
            .await
            .unwrap_or_else(|_| panic!("the demo did not end: {}", folder.display()))
            .expect("a child can be waited for");
        let stdout = String::from_utf8(output.stdout).expect("it prints text");
        let stderr = std::fs::read_to_string(folder.join("stderr")).expect("the path exists");
        std::fs::remove_file(folder.join("stderr")).expect("the path exists");
        let files = std::fs::read_dir(&folder).expect("the path exists");
        let leftovers = Leftovers {
            stderr,
            files: files
                .map(|file| file.expect("the path exists").path())
                .collect(),
            workers: workers(&folder),
            database: databases(&mut self.world.database.session().await, &self.name).await,
            queues: self
                .world
                .broker
                .depths_of(&format!("{}.", self.name))
                .await
                .map(|depths| depths.into_keys().collect()),
        };
        std::fs::remove_dir_all(&folder).expect("it can be removed");
        (output.status.code(), stdout, leftovers)
    }
}

/// What a demo left behind.
#[derive(Debug)]
struct Leftovers {
    stderr: String,
    files: Vec<PathBuf>,
    workers: Vec<String>,
    database: i64,
    /// `None` on a broker without rabbitmqctl.
    queues: Option<Vec<String>>,
}

impl Leftovers {
    fn assert_empty(&self) {
        let is_empty = self.files.is_empty()
            && self.workers.is_empty()
            && self.database == 0
            && self.queues.as_ref().is_none_or(Vec::is_empty);
        assert!(is_empty, "the demo did not clean up: {self:#?}");
    }
}

/// The processes whose command line mentions this folder.
fn workers(folder: &Path) -> Vec<String> {
    let folder = folder.to_str().expect("a UTF-8 path");
    let processes = std::fs::read_dir("/proc").expect("this is Linux");
    processes
        .filter_map(|process| std::fs::read_to_string(process.ok()?.path().join("cmdline")).ok())
        .filter(|command| command.contains(folder))
        .collect()
}

fn database_name(name: &str) -> String {
    name.replace('-', "_")
}

async fn databases(session: &mut PgConnection, name: &str) -> i64 {
    sqlx::query_scalar("select count(*) from pg_database where datname = $1")
        .bind(database_name(name))
        .fetch_one(session)
        .await
        .expect("the query succeeds")
}

#[tokio::test]
async fn a_small_demo_upholds_its_guarantees_and_cleans_up() {
    let world = World::new().await;
    let demo = Demo::start(&world, &["--messages", "50", "--kills", "2", "--json"]);
    let (code, stdout, leftovers) = demo.ended().await;
    assert_eq!(code, Some(0), "{stdout}\n{}", leftovers.stderr);
    let report: Value = serde_json::from_str(&stdout).expect("it prints JSON alone");
    assert_eq!(report["promises_held"], true);
    assert_eq!(report["kills"], 2);
    let [at_most_once, at_least_once, keyed] = [0, 1, 2].map(|at| &report["channels"][at]);
    for channel in [at_most_once, at_least_once, keyed] {
        assert_eq!(channel["measured"]["rows"], 50, "{channel}");
        assert_eq!(channel["breaches"], serde_json::json!([]));
    }
    let measured =
        |channel: &Value, count: &str| channel["measured"][count].as_u64().expect("a count");
    assert!(
        measured(at_most_once, "lost") > 0,
        "no message was lost, so nothing was tested"
    );
    assert!(
        measured(at_most_once, "parked") > measured(at_most_once, "lost"),
        "{at_most_once}"
    );
    // At most two kills of a worker with eight requests in flight.
    assert!(
        (1..=16).contains(&measured(at_most_once, "parked_by_kills")),
        "{at_most_once}"
    );
    assert!(measured(at_least_once, "duplicates") > 0, "{at_least_once}");
    assert_eq!(
        at_least_once["reconciled"]["extra_copies"],
        measured(at_least_once, "duplicates")
    );
    assert_eq!(
        at_most_once["reconciled"]["settled"],
        measured(at_most_once, "parked_but_sent")
    );
    assert_eq!(measured(keyed, "physically_sent"), 50);
    leftovers.assert_empty();
}

#[tokio::test]
async fn a_throttled_demo_sends_everything_and_counts_rejections_separately() {
    let world = World::new().await;
    let arguments = "--messages 10 --kills 0 --drop 0 --cut 0 --send-limit concurrency=2 --json";
    let demo = Demo::start(&world, &arguments.split(' ').collect::<Vec<_>>());
    let (code, stdout, leftovers) = demo.ended().await;
    assert_eq!(code, Some(0), "{stdout}\n{}", leftovers.stderr);
    let report: Value = serde_json::from_str(&stdout).expect("it prints only JSON");
    let at_most_once = &report["channels"][0];
    assert_eq!(at_most_once["measured"]["physically_sent"], 10, "{report}");
    assert_eq!(at_most_once["requests"], 10, "{report}");
    assert!(at_most_once["throttled"].as_u64() > Some(0), "{report}");
}

#[tokio::test]
async fn an_interrupted_demo_stops_its_workers_and_cleans_up() {
    let world = World::new().await;
    let demo = Demo::start(&world, &["--messages", "1000", "--kills", "6"]);
    demo.wait_for_line("killed worker 1").await;
    // A new process has no command line until its `exec` is complete.
    wait_until("two workers and a resolver run", async || {
        (workers(&demo.folder).len() == 3).then_some(())
    })
    .await;
    demo.signal(Signal::INT);
    let (code, stdout, leftovers) = demo.ended().await;
    assert_eq!((code, &*stdout), (Some(130), ""), "{}", leftovers.stderr);
    assert!(
        leftovers.stderr.contains("interrupted"),
        "{}",
        leftovers.stderr
    );
    leftovers.assert_empty();
}

#[tokio::test]
async fn a_demo_does_not_drop_a_database_that_is_in_use() {
    let world = World::new().await;
    let mut kept = Demo::start(&world, &["--messages", "1", "--kills", "0", "--keep"]);
    let status = tokio::time::timeout(TIMEOUT, kept.child.wait()).await;
    let status = status
        .expect("the process exits")
        .expect("it can be waited for");
    assert!(status.success(), "{}", kept.stderr());
    let options: PgConnectOptions = world.database.url.as_str().parse().expect("it is a URL");
    let database = database_name(&kept.name);
    let mut session = options
        .database(&database)
        .connect()
        .await
        .expect("the kept database exists");

    let (code, stdout, leftovers) = Demo::start(&world, &["--messages", "1"]).ended().await;
    assert_eq!((code, &*stdout), (Some(2), ""), "{}", leftovers.stderr);
    assert!(
        leftovers.stderr.contains("is in use"),
        "{}",
        leftovers.stderr
    );
    assert_ne!(leftovers.queues, Some(vec![]), "the queues are kept too");
    let rows: i64 =
        sqlx::query_scalar("select count(*) from notification where channel <> 'hello'")
            .fetch_one(&mut session)
            .await
            .expect("the rows exist");
    assert_eq!(rows, 3);
    session.close().await.expect("a session can be ended");

    let (code, _, leftovers) = Demo::start(&world, &["--messages", "1", "--kills", "0"])
        .ended()
        .await;
    assert_eq!(code, Some(0), "{}", leftovers.stderr);
    assert_eq!(
        (leftovers.database, leftovers.queues.unwrap_or_default()),
        (0, vec![])
    );
}
