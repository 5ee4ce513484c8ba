//! The system under test for a runbook task: its own ledger and queues, with the example configuration.

use std::os::unix::fs::PermissionsExt as _;
use std::path::PathBuf;
use std::process::Stdio;
use std::sync::LazyLock;

use nuncio::domain::policy::Policy::AtLeastOnce;
use regex::Regex;
use tokio::io::AsyncWriteExt as _;
use tokio::process::Command;

use crate::harness::ledger::fresh::Harness;
use crate::harness::{Channel, Config, Supports, WAIT_TIMEOUT, Worker, World, ledger};

const EXAMPLE: &str = include_str!("../../../../examples/nuncio.toml");

/// Confirms every prompt.
const YES: &[u8] = b"y\ny\ny\n";

static ADDRESS: LazyLock<Regex> =
    LazyLock::new(|| Regex::new(r"://(?:[^\s/@]*@)?([^\s/:?]+)").expect("a valid regex"));
static COLOUR: LazyLock<Regex> =
    LazyLock::new(|| Regex::new("\x1b\\[[0-9;?]*[A-Za-z]").expect("a valid regex"));

pub struct System {
    pub world: World,
    pub ledger: Harness,
    pub config: Config,
    /// Values for the KEY placeholder, used in order. The last one repeats.
    pub keys: Vec<&'static str>,
    /// Values for other placeholders, and replacements for literals such as addresses.
    pub substitutions: Vec<(&'static str, String)>,
    /// Expected non-zero exit codes, by command fragment.
    pub exit_codes: Vec<(&'static str, i32)>,
    pub workers: Vec<Worker>,
}

pub struct CommandResult {
    /// The command after substitution.
    pub command: String,
    pub code: i32,
    pub output: String,
}

impl System {
    pub async fn new() -> Self {
        let world = World::new().await;
        let ledger = Harness {
            ledger: ledger::open(&world, 1),
            pool: world.database.pool.clone(),
            url: world.database.url.to_string(),
        };
        let config = example(&world);
        Self {
            substitutions: vec![("CHANNEL", "sms".to_owned())],
            keys: Vec::new(),
            exit_codes: Vec::new(),
            workers: Vec::new(),
            world,
            ledger,
            config,
        }
    }

    /// Writes a file to the commands' working directory.
    pub fn write(&self, name: &str, text: &str) -> PathBuf {
        let path = self.directory().join(name);
        std::fs::write(&path, text).expect("the file is written");
        path
    }

    /// Puts a shell script on the commands' `PATH`.
    pub fn install_script(&self, name: &str, script: &str) {
        let path = self.write(name, &format!("#!/bin/sh\n{script}\n"));
        let executable = std::fs::Permissions::from_mode(0o755);
        std::fs::set_permissions(path, executable).expect("the permissions are set");
    }

    pub fn directory(&self) -> PathBuf {
        let file = self.world.file(&self.config);
        file.parent().expect("a parent directory").to_owned()
    }

    pub fn expected_code(&self, command: &str) -> i32 {
        let code = self
            .exit_codes
            .iter()
            .find(|(part, _)| command.contains(part));
        code.map_or(0, |(_, code)| *code)
    }

    fn expand(&mut self, command: &str) -> String {
        let mut expanded = command.to_owned();
        for (placeholder, text) in &self.substitutions {
            expanded = expanded.replace(placeholder, text);
        }
        if expanded.contains("KEY") {
            assert!(
                !self.keys.is_empty(),
                "the setup has no value for KEY in: {command}"
            );
            let key = match self.keys.len() {
                1 => self.keys[0],
                _ => self.keys.remove(0),
            };
            expanded = expanded.replace("KEY", key);
        }
        // No command may reach beyond this machine.
        for found in ADDRESS.captures_iter(&expanded) {
            assert_eq!(
                &found[1], "127.0.0.1",
                "the setup has no substitute for the address in: {command}"
            );
        }
        expanded
    }

    /// Runs a command in a terminal and confirms its prompts.
    pub async fn run(&mut self, command: &str) -> CommandResult {
        let command = self.expand(command);
        let file = self.world.file(&self.config);
        let directory = self.directory();
        let binaries = PathBuf::from(env!("CARGO_BIN_EXE_nuncio"));
        let binaries = binaries.parent().expect("a parent directory");
        let path = [
            directory.display().to_string(),
            binaries.display().to_string(),
            std::env::var("NUNCIO_PG_BIN").unwrap_or_default(),
            std::env::var("PATH").unwrap_or_default(),
        ];
        let url = &self.world.database.url;
        let script = format!("stty cols 200 -echo; echo BEGINS; {command}");
        let mut child = Command::new("script")
            .args(["--quiet", "--return", "--command", &script, "/dev/null"])
            .current_dir(&directory)
            .env("SHELL", "/bin/sh")
            .env("PATH", path.join(":"))
            .env("USER", "ann")
            .env("NUNCIO_CONFIG", file)
            .env("NUNCIO_DATABASE_URL", url.as_str())
            .env("PGHOST", url.host_str().unwrap_or_default())
            .env("PGPORT", url.port().unwrap_or(5432).to_string())
            .env("PGUSER", url.username())
            .env("PGPASSWORD", url.password().unwrap_or_default())
            .stdin(Stdio::piped())
            .stdout(Stdio::piped())
            .stderr(Stdio::piped())
            .kill_on_drop(true)
            .spawn()
            .expect("`script` of bsdutils can be started");
        // Keep stdin open until the command exits, or `script` waits for its end.
        let mut stdin = child.stdin.take().expect("stdin is piped");
        // A command without a prompt may have exited already.
        let _ = stdin.write_all(YES).await;
        let exited = tokio::time::timeout(WAIT_TIMEOUT, child.wait_with_output()).await;
        let exited = exited.unwrap_or_else(|_| panic!("timed out: {command}"));
        let exited = exited.expect("an exit status");
        drop(stdin);
        let output = String::from_utf8_lossy(&exited.stdout);
        let (_, output) = output.split_once("BEGINS\r\n").unwrap_or(("", &output));
        let output = COLOUR.replace_all(output, "");
        let mut output = output
            .lines()
            .map(visible_text)
            .collect::<Vec<_>>()
            .join("\n")
            + "\n";
        // Replace the test's unique queue names with the default ones.
        for channel in &self.config.channels {
            let plain = format!("nuncio.{}", channel.name);
            output = output.replace(&self.config.queue(&channel.name), &plain);
        }
        CommandResult {
            code: exited.status.code().unwrap_or(-1),
            command,
            output,
        }
    }

    pub async fn stop_workers(&mut self) {
        for worker in self.workers.drain(..) {
            worker.stop().await;
        }
    }
}

/// The visible part of a line that a progress bar has overwritten.
fn visible_text(line: &str) -> &str {
    line.trim_end_matches('\r')
        .rsplit('\r')
        .next()
        .unwrap_or_default()
}

/// examples/nuncio.toml with the world's servers and queues.
fn example(world: &World) -> Config {
    let mut config = world.config();
    for name in ["sms-otp", "sms"] {
        config = config.channel(Channel::new(name, AtLeastOnce, Supports::Replay));
    }
    let mut file = EXAMPLE
        .replace("env:NUNCIO_DATABASE_URL", config.database_url().as_str())
        .replace("env:NUNCIO_AMQP_URL", config.broker_url().as_str())
        .replace("env:GATEWAY_TOKEN", "token")
        .replace("# pool = 4", "pool = 1")
        .replace("127.0.0.1:8025", &world.sandbox.address.to_string())
        .replace("127.0.0.1:8080", "127.0.0.1:0")
        .replace(
            "# exchange = \"nuncio\"",
            &format!("exchange = {:?}", config.exchange()),
        );
    for channel in &config.channels {
        let section = format!("[channels.{}]\n", channel.name);
        let queue = format!("{section}queue = {:?}\n", config.queue(&channel.name));
        file = file.replace(&section, &queue);
    }
    config.whole = Some(file);
    config
}
