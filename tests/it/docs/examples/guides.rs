//! The guides' configurations are valid, and their commands print what the pages show.

use std::collections::BTreeMap;
use std::net::SocketAddr;
use std::path::{Path, PathBuf};

use nuncio::config::{Loader, Needs};
use nuncio::domain::phase::Phase;
use nuncio::domain::send::outcome::Doubt;
use nuncio::simulation::sandbox::Settings;
use regex::{Captures, Regex};

use super::blocks;
use super::first_steps::{directory, run_step, shell};
use crate::docs::references::pages;
use crate::harness::manual::page;
use crate::harness::{Mailpit, Sandbox, Worker, World, wait_until};

/// Omitted text, and what differs between runs: times, ids, and whether a new message is claimed at once.
const VARIABLE: &str =
    r#"…|\n|[\d-]+T[\d:.]+Z|\d\d:\d\d:\d\d|\d+ s\b|sbx-[\w-]+|[0-9a-f-]{36}|"sending""#;

#[test]
fn every_complete_configuration_in_the_manual_and_the_examples_loads() {
    let env = |name: &str| {
        (name == "NUNCIO_DATABASE_URL").then(|| "postgres://localhost/nuncio".to_owned())
    };
    let load = |origin: &str, file: &Path| {
        Loader::new(file, &env)
            .load(Needs::VALIDATION)
            .unwrap_or_else(|errors| panic!("{origin}: {errors}"));
    };
    let file = PathBuf::from(env!("CARGO_TARGET_TMPDIR")).join("guide.toml");
    let mut loaded = 0;
    let templates = format!("\"{}/orders/templates/", super::EXAMPLES);
    for path in pages().iter().filter_map(|path| path.to_str()) {
        for block in blocks(page(path), "toml") {
            // The guide with a certificate creates it, and has its own test below.
            if block.contains("[channels.")
                && block.contains("[providers.")
                && !block.contains(".pem")
            {
                std::fs::write(&file, block.replace("\"templates/", &templates))
                    .expect("the file is written");
                load(path, &file);
                loaded += 1;
            }
        }
    }
    assert!(loaded > 12, "only {loaded} configurations");

    let (mut paths, mut loaded) = (vec![PathBuf::from(super::EXAMPLES)], 0);
    while let Some(path) = paths.pop() {
        if path.is_dir() {
            let entries = std::fs::read_dir(&path).expect("a readable directory");
            paths.extend(entries.map(|entry| entry.expect("an entry").path()));
        } else if path.extension().is_some_and(|it| it == "toml") {
            load("examples", &path);
            loaded += 1;
        }
    }
    assert!(loaded > 5, "only {loaded} examples");
}

/// TOML cannot extend an inline table, such as `intake = { … }`, with the table that `nuncio token` prints.
#[test]
fn a_token_can_be_appended_to_every_configuration() {
    let inline =
        Regex::new(r"(?m)^\s*(intake|console|tokens)(\.tokens)? *=").expect("a valid regex");
    for path in pages().iter().filter_map(|path| path.to_str()) {
        for block in blocks(page(path), "toml") {
            assert!(!inline.is_match(block), "{path}:\n{block}");
        }
    }
}

#[test]
fn the_concepts_define_every_phase_and_cause_of_doubt() {
    let concepts = page("docs/concepts.md");
    let phases = Phase::ALL.map(Phase::as_str);
    for name in phases.into_iter().chain(Doubt::ALL.map(Doubt::as_str)) {
        assert!(concepts.contains(&format!("\n| `{name}` |")), "{name}");
    }
}

#[tokio::test]
async fn the_spare_takes_over_in_the_rehearsal() {
    follow("failover", "## Rehearse", "## When nuncio").await;
}

#[tokio::test]
async fn the_second_login_code_starts_at_the_spare() {
    follow("login-codes", "## The channel", "## The rules").await;
}

#[tokio::test]
async fn a_developer_reads_texts_and_emails_in_mailpit() {
    follow("develop", "## Deliver to Mailpit", "## Limit staging").await;
}

#[tokio::test]
async fn staging_suppresses_other_recipients() {
    follow("develop", "## Limit staging", "Give staging").await;
}

#[tokio::test]
async fn a_team_can_use_only_its_own_channel() {
    follow("teams", "## A channel", "## What teams").await;
}

#[tokio::test]
async fn the_http_api_responds_as_shown() {
    follow("http", "# ", "## Authentication").await;
}

#[tokio::test]
async fn an_email_is_submitted_with_tls_and_a_login() {
    follow("smtp", "# ", "## Logins").await;
}

#[tokio::test]
async fn opt_outs_are_added_and_imported_as_shown() {
    follow("suppression", "# ", "## Providers' own").await;
}

#[tokio::test]
async fn a_campaign_is_sent_watched_and_stopped() {
    follow("campaign", "## The channel", "## Rules").await;
}

/// Does what a reader would with each code block between two texts of a guide.
async fn follow(guide: &str, from: &str, until: &str) {
    let (_, text) = page(&format!("docs/guides/{guide}.md"))
        .split_once(from)
        .expect("the start");
    let (text, _) = text.split_once(until).expect("the end");
    assert!(text.contains("```console\n$ "), "{guide} shows no output");
    let world = World::new().await;
    let mut session = Session::new(&world);
    for block in text.split("```").skip(1).step_by(2) {
        match block.split_once('\n').expect("a language") {
            ("toml", config) => {
                std::fs::write(session.directory.join("nuncio.toml"), config).expect("writable")
            }
            ("sh", commands) => {
                for command in commands.lines() {
                    session.run(command).await;
                }
            }
            ("console", _) => {
                for step in block.split("\n$ ").skip(1) {
                    session.wait_for_output(step).await;
                }
            }
            (language, _) => panic!("{guide} has a block of {language:?}"),
        }
    }
    session.worker.take().expect("a worker").stop().await;
}

/// A reader's terminal, with the programs that run in its background.
struct Session<'a> {
    world: &'a World,
    directory: PathBuf,
    variables: Vec<(&'static str, String)>,
    /// What listens in place of each port of the page.
    addresses: BTreeMap<&'static str, SocketAddr>,
    spare: Option<Sandbox>,
    mailpit: Option<Mailpit>,
    worker: Option<Worker>,
}

impl<'a> Session<'a> {
    fn new(world: &'a World) -> Self {
        Self {
            world,
            directory: directory(world),
            variables: vec![
                ("NUNCIO_DATABASE_URL", world.database.url.to_string()),
                ("USER", "ann".to_owned()),
            ],
            addresses: BTreeMap::from([("8025", world.sandbox.address)]),
            spare: None,
            mailpit: None,
            worker: None,
        }
    }

    /// Replaces the page's addresses. One that nothing serves yet gets any free port.
    fn isolate(&self, text: &str) -> String {
        let address = Regex::new(r"127\.0\.0\.1:(\d+)").expect("a valid regex");
        let replace = |found: &Captures<'_>| {
            let port = self.addresses.get(&found[1]).map_or(0, SocketAddr::port);
            format!("127.0.0.1:{port}")
        };
        address.replace_all(text, replace).into_owned()
    }

    async fn run(&mut self, command: &str) {
        match &Vec::from_iter(command.split(' '))[..] {
            ["nuncio", "sandbox", "&"] => {}
            ["nuncio", "sandbox", "--listen", "127.0.0.1:8027", "&"] => {
                let spare = self.spare.insert(Sandbox::serve(Settings::default()).await);
                self.addresses.insert("8027", spare.address);
            }
            ["mailpit", arguments @ .., "&"] => {
                let mailpit = self.mailpit.insert(Mailpit::start_on_tcp(arguments).await);
                self.addresses
                    .extend([("1025", mailpit.smtp), ("8026", mailpit.http)]);
            }
            ["nuncio", "run", "&"] => self.start_worker().await,
            ["nuncio", "cancel", ..] => self.confirm(command).await,
            [.., "&"] => panic!("unknown background command: {command}"),
            _ => run_step(&self.directory, &self.isolate(command), &self.variables).await,
        }
    }

    /// Confirms the number of messages that a command's preview shows, which can change until a pause takes effect. Repeats
    /// the command until it succeeds, as the page says.
    async fn confirm(&self, command: &str) {
        let rows = self.world.rows().await;
        assert!(
            rows.iter().any(|row| row.phase == Phase::Queued),
            "nothing is left for {command}"
        );
        wait_until(command, async || {
            let rows = self.world.rows().await;
            let count = rows.iter().filter(|row| row.phase == Phase::Queued).count();
            let command = format!("{command} --yes --expect {count}");
            shell(&self.directory, &command, &self.variables)
                .await
                .status
                .success()
                .then_some(())
        })
        .await;
    }

    async fn start_worker(&mut self) {
        let written =
            std::fs::read_to_string(self.directory.join("nuncio.toml")).expect("a configuration");
        let mut text = self.isolate(&written) + "[http]\nlisten = \"127.0.0.1:0\"\n";
        for file in ["chain.pem", "key.pem"] {
            text = text.replace(file, &self.directory.join(file).to_string_lossy());
        }
        let mut config = self.world.config();
        config.whole = Some(text);
        let file = self.world.file(&config).display().to_string();
        self.variables.push(("NUNCIO_CONFIG", file));
        let worker = self
            .worker
            .insert(self.world.spawn_with(&config, &[], &self.variables));
        if written.contains(":8082") {
            let line = worker.wait_for_log("listening for notifications").await;
            let (_, address) = line.split_once("address=").expect("a logged address");
            self.addresses
                .insert("8082", address.trim().parse().expect("an address"));
        }
        if written.contains("\n[intake.smtp]") {
            self.addresses
                .insert("2525", worker.smtp_address(false).await);
        }
        worker.ready().await;
    }

    /// Repeats the command in a step's first line until it prints the other lines.
    async fn wait_for_output(&self, step: &str) {
        let step = self.isolate(step).replace("\\\n", "");
        let (command, quoted) = step.split_once('\n').unwrap_or((&step, ""));
        let variable = Regex::new(VARIABLE).expect("a valid regex");
        let parts = variable
            .split(quoted)
            .map(|part| Vec::from_iter(part.split_whitespace().map(regex::escape)).join(r"\s+"));
        let expected = Regex::new(&Vec::from_iter(parts).join("(?s:.*)")).expect("a valid regex");
        wait_until(&step, async || {
            let output = shell(&self.directory, command, &self.variables).await;
            assert!(
                matches!(output.status.code(), Some(0 | 1)),
                "{command}: {output:?}"
            );
            let printed = [output.stderr, output.stdout].concat();
            expected
                .is_match(&String::from_utf8_lossy(&printed))
                .then_some(())
        })
        .await;
    }
}
