//! `nuncio dev`.

mod inbox;
mod isolation;
mod lifecycle;
mod test_suite;

use std::path::{Path, PathBuf};
use std::process::Stdio;

use reqwest::Client;
use rustix::process::{Pid, Signal, kill_process_group};
use serde_json::{Value, json};
use tokio::process::{Child, Command};

use crate::harness::{HttpClient, environment, wait_until};

const NUMBER: &str = "+442079460018";

/// A developer's folder, and the `nuncio dev` in it. Both are removed on drop.
pub struct Dev {
    pub folder: PathBuf,
    child: Option<Child>,
    /// What it printed when it was first ready.
    summary: Value,
    http: HttpClient,
    client: Client,
}

impl Dev {
    pub fn new() -> Self {
        let folder = Path::new(env!("CARGO_TARGET_TMPDIR")).join(environment::unique_name());
        std::fs::create_dir_all(&folder).expect("a folder");
        Self {
            folder,
            child: None,
            summary: Value::Null,
            http: HttpClient::new(),
            client: Client::new(),
        }
    }

    /// Replaces a file in one step.
    pub fn write(&self, name: &str, text: &str) {
        let draft = self.folder.join("draft");
        std::fs::write(&draft, text).expect("writable");
        std::fs::rename(draft, self.folder.join(name)).expect("writable");
    }

    fn read(&self, name: &str) -> String {
        std::fs::read_to_string(self.folder.join(name)).unwrap_or_default()
    }

    fn spawn(&mut self, arguments: &[&str], variables: &[(&str, &str)]) {
        let [stdout, stderr] = ["stdout", "stderr"]
            .map(|name| std::fs::File::create(self.folder.join(name)).expect("writable"));
        let child = Command::new(env!("CARGO_BIN_EXE_nuncio"))
            .args([
                "dev",
                "--json",
                "--http-port=0",
                "--smtp-port=0",
                "--console-port=0",
            ])
            .args(arguments)
            .env_remove("NUNCIO_CONFIG")
            .envs(variables.iter().copied())
            .current_dir(&self.folder)
            .stdin(Stdio::null())
            .stdout(stdout)
            .stderr(stderr)
            .process_group(0)
            .kill_on_drop(true)
            .spawn();
        self.child = Some(child.expect("nuncio starts"));
    }

    pub async fn start(&mut self, arguments: &[&str], variables: &[(&str, &str)]) {
        self.spawn(arguments, variables);
        self.summary = self.wait_for_start(1).await;
    }

    /// Waits until it has been ready this many times.
    async fn wait_for_start(&mut self, count: usize) -> Value {
        wait_until("nuncio dev is ready", async || {
            assert_eq!(self.child().try_wait().expect("a status"), None);
            serde_json::from_str(self.read("stdout").lines().nth(count - 1)?).ok()
        })
        .await
    }

    fn child(&mut self) -> &mut Child {
        self.child.as_mut().expect("it was started")
    }

    async fn exit_code(&mut self) -> Option<i32> {
        wait_until("nuncio dev exits", async || {
            self.child().try_wait().expect("a status")
        })
        .await
        .code()
    }

    /// Ctrl-C, which a terminal sends to the whole process group.
    pub async fn stop(&mut self) {
        let id = self
            .child()
            .id()
            .and_then(|id| Pid::from_raw(id.try_into().ok()?));
        kill_process_group(id.expect("it is running"), Signal::INT).expect("a signal");
        assert_eq!(self.exit_code().await, Some(0));
    }

    pub fn printed(&self, field: &str) -> &str {
        self.summary[field].as_str().expect("a printed field")
    }

    async fn run_example(&self) {
        let mut shell = Command::new("/bin/sh");
        let output = shell
            .args(["-c", self.printed("example")])
            .current_dir(&self.folder)
            .output()
            .await;
        let output = output.expect("a shell");
        assert!(
            String::from_utf8_lossy(&output.stdout).contains("\"phase\""),
            "{output:?}"
        );
    }

    /// Returns the HTTP status.
    async fn post(&self, channel: &str, message: Value, headers: &[(&str, &str)]) -> u16 {
        let url = format!("{}/v1/notifications?channel={channel}", self.printed("api"));
        self.post_to(&url, message, headers).await
    }

    async fn post_to(&self, url: &str, body: Value, headers: &[(&str, &str)]) -> u16 {
        let mut request = self
            .client
            .post(url)
            .header("content-type", "application/json");
        for (name, value) in headers {
            request = request.header(*name, value.as_bytes());
        }
        request
            .body(body.to_string())
            .send()
            .await
            .expect("a response")
            .status()
            .as_u16()
    }

    async fn inbox(&self, query: &str) -> Value {
        self.http
            .get(&format!("{}.json{query}", self.printed("inbox")))
            .await
            .json()
    }

    /// Waits until a notification is sent and has exactly this many copies in the inbox. Returns the newest first.
    pub async fn wait_for_copies(&self, key: &str, count: usize) -> Vec<Value> {
        wait_until(&format!("the inbox has {count} of {key}"), async || {
            let mut copies = self.inbox("").await["messages"].as_array()?.clone();
            copies.retain(|it| {
                it["notification"]["key"] == key && it["notification"]["phase"] == "sent"
            });
            (copies.len() == count).then_some(copies)
        })
        .await
    }

    pub async fn set_fault(&self, provider: &str, fault: &str) {
        let body =
            json!({"form": self.inbox("").await["form"], "provider": provider, "fault": fault});
        let url = format!("{}/faults.json", self.printed("inbox"));
        assert_eq!(self.post_to(&url, body, &[]).await, 200);
    }
}

impl Drop for Dev {
    fn drop(&mut self) {
        if std::thread::panicking() {
            eprintln!(
                "---- nuncio dev printed:\n{}{}",
                self.read("stdout"),
                self.read("stderr")
            );
        }
        let _ = std::fs::remove_dir_all(&self.folder);
    }
}

fn text(key: &str) -> Value {
    json!({"key": key, "to": NUMBER, "text": "Hello"})
}
