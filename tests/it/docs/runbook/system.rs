//! The system that a task's commands are run on: a ledger and queues of its own, and the configuration of examples/.

use std::os::unix::fs::PermissionsExt as _;
use std::path::PathBuf;
use std::process::Stdio;
use std::sync::LazyLock;

use nuncio::domain::policy::Policy::AtLeastOnce;
use regex::Regex;
use tokio::io::AsyncWriteExt as _;
use tokio::process::Command;

use crate::harness::{Channel, Config, Gives, PATIENCE, Worker, World};
use crate::ledger;
use crate::ops::harness::Harness;

const EXAMPLE: &str = include_str!("../../../../examples/nuncio.toml");

/// For commands that ask: all that they ask is confirmed.
const YES: &[u8] = b"y\ny\ny\n";

static ADDRESS: LazyLock<Regex> =
    LazyLock::new(|| Regex::new(r"://(?:[^\s/@]*@)?([^\s/:?]+)").expect("a pattern"));
static COLOUR: LazyLock<Regex> =
    LazyLock::new(|| Regex::new("\x1b\\[[0-9;?]*[A-Za-z]").expect("a pattern"));

pub struct System {
    pub world: World,
    pub ledger: Harness,
    pub config: Config,
    /// What stands for KEY: the next command with one takes the next of them.
    pub keys: Vec<&'static str>,
    /// What other placeholders stand for, and what must not be taken at its word, such as an address.
    pub fill: Vec<(&'static str, String)>,
    /// Exit codes other than 0, by a part of the command.
    pub codes: Vec<(&'static str, i32)>,
    pub workers: Vec<Worker>,
}

/// How a command ended.
pub struct Ran {
    /// With its placeholders filled.
    pub command: String,
    pub code: i32,
    pub printed: String,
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
            fill: vec![("CHANNEL", "sms".to_owned())],
            keys: Vec::new(),
            codes: Vec::new(),
            workers: Vec::new(),
            world,
            ledger,
            config,
        }
    }

    /// A file in the folder in which the commands are run.
    pub fn write(&self, name: &str, text: &str) -> PathBuf {
        let path = self.folder().join(name);
        std::fs::write(&path, text).expect("a file can be made");
        path
    }

    /// A program that the commands find under this name.
    pub fn program(&self, name: &str, script: &str) {
        let path = self.write(name, &format!("#!/bin/sh\n{script}\n"));
        let all = std::fs::Permissions::from_mode(0o755);
        std::fs::set_permissions(path, all).expect("it is ours");
    }

    pub fn folder(&self) -> PathBuf {
        let file = self.world.file(&self.config);
        file.parent().expect("a file is in a folder").to_owned()
    }

    pub fn expected_code(&self, command: &str) -> i32 {
        let code = self.codes.iter().find(|(part, _)| command.contains(part));
        code.map_or(0, |(_, code)| *code)
    }

    fn filled(&mut self, command: &str) -> String {
        let mut filled = command.to_owned();
        for (placeholder, text) in &self.fill {
            filled = filled.replace(placeholder, text);
        }
        if filled.contains("KEY") {
            assert!(
                !self.keys.is_empty(),
                "no preparation says what KEY is in: {command}"
            );
            let key = match self.keys.len() {
                1 => self.keys[0],
                _ => self.keys.remove(0),
            };
            filled = filled.replace("KEY", key);
        }
        // No command may reach beyond this machine.
        for found in ADDRESS.captures_iter(&filled) {
            assert_eq!(
                &found[1], "127.0.0.1",
                "no preparation has a stand-in for the address in: {command}"
            );
        }
        filled
    }

    /// Runs a command at a terminal, and says yes to its questions.
    pub async fn run(&mut self, command: &str) -> Ran {
        let command = self.filled(command);
        let file = self.world.file(&self.config);
        let folder = self.folder();
        let programs = PathBuf::from(env!("CARGO_BIN_EXE_nuncio"));
        let programs = programs.parent().expect("a program is in a folder");
        let path = [
            folder.display().to_string(),
            programs.display().to_string(),
            std::env::var("NUNCIO_PG_BIN").unwrap_or_default(),
            std::env::var("PATH").unwrap_or_default(),
        ];
        let url = &self.world.database.url;
        let in_a_terminal = format!("stty cols 200 -echo; echo BEGINS; {command}");
        let mut running = Command::new("script")
            .args([
                "--quiet",
                "--return",
                "--command",
                &in_a_terminal,
                "/dev/null",
            ])
            .current_dir(&folder)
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
        // Held open until it has ended: it would wait for its end.
        let mut keyboard = running.stdin.take().expect("it is piped");
        // One that asks nothing may have ended.
        let _ = keyboard.write_all(YES).await;
        let ended = tokio::time::timeout(PATIENCE, running.wait_with_output()).await;
        let ended = ended.unwrap_or_else(|_| panic!("did not end: {command}"));
        let ended = ended.expect("a child can be waited for");
        drop(keyboard);
        let printed = String::from_utf8_lossy(&ended.stdout);
        let (_, printed) = printed.split_once("BEGINS\r\n").unwrap_or(("", &printed));
        let printed = COLOUR.replace_all(printed, "");
        let mut printed = printed.lines().map(seen).collect::<Vec<_>>().join("\n") + "\n";
        // The queues have names of their own here.
        for channel in &self.config.channels {
            let plain = format!("nuncio.{}", channel.name);
            printed = printed.replace(&self.config.queue(&channel.name), &plain);
        }
        Ran {
            code: ended.status.code().unwrap_or(-1),
            command,
            printed,
        }
    }

    /// Stops what the preparation has started.
    pub async fn end(&mut self) {
        for worker in self.workers.drain(..) {
            worker.stop().await;
        }
    }
}

/// What is left to see of a line that a progress bar has written over.
fn seen(line: &str) -> &str {
    line.trim_end_matches('\r')
        .rsplit('\r')
        .next()
        .unwrap_or_default()
}

/// examples/nuncio.toml with the servers and queues of a world.
fn example(world: &World) -> Config {
    let mut config = world.config();
    for name in ["sms-otp", "sms"] {
        config = config.channel(Channel::new(name, AtLeastOnce, Gives::Replay));
    }
    let mut file = EXAMPLE
        .replace("env:NUNCIO_DATABASE_URL", config.database_url().as_str())
        .replace("env:NUNCIO_AMQP_URL", config.broker_url().as_str())
        .replace("env:GATEWAY_TOKEN", "token")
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
