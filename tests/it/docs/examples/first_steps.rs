//! `nuncio init`, secret files, and the commands of docs/get-started/tutorial.md.

use std::path::{Path, PathBuf};
use std::process::Output;
use std::time::Duration;

use nuncio::domain::phase::Phase::{Queued, Sent, Suppressed};
use nuncio::domain::policy::Policy::AtMostOnce;
use tokio::process::Command;

use crate::harness::manual::page;
use crate::harness::{Channel, Config, Supports, World, wait_until};

const SANDBOX: &str = "127.0.0.1:8025";
const INTAKE: &str = "127.0.0.1:8082";

pub(super) fn directory(world: &World) -> PathBuf {
    let file = world.file(&world.config());
    file.parent().expect("a directory").to_owned()
}

/// Runs a shell command in the world's directory, with only these variables and `PATH`.
pub(super) async fn shell(directory: &Path, command: &str, variables: &[(&str, String)]) -> Output {
    let programs = Path::new(env!("CARGO_BIN_EXE_nuncio"))
        .parent()
        .expect("a directory");
    let mut shell = Command::new("/bin/sh");
    shell
        .args(["-ec", command])
        .current_dir(directory)
        .env_clear();
    shell.env("PATH", format!("{}:/usr/bin:/bin", programs.display()));
    shell
        .envs(variables.iter().cloned())
        .output()
        .await
        .expect("a shell")
}

/// A generated configuration with the world's sandbox, exchange and queues.
pub(super) fn isolate(world: &World, generated: &str) -> Config {
    let mut config = world.config();
    let mut text = generated.replace(SANDBOX, &world.sandbox.address.to_string());
    for name in generated
        .lines()
        .filter_map(|line| line.strip_circumfix("[channels.", ']'))
    {
        config = config.channel(Channel::new(name, AtMostOnce, Supports::Replay));
        let table = format!("[channels.{name}]\n");
        text = text.replace(
            &table,
            &format!("{table}queue = {:?}\n", config.queue(name)),
        );
    }
    // Without a URL, step 2 cannot use the broker by accident.
    let broker = format!(
        "enabled = true\nurl = \"{}\"\nexchange = \"{}\"",
        world.broker.url,
        config.exchange()
    );
    let text = text
        .replace("enabled = true", &broker)
        .replace("env:NUNCIO_SUPPRESSION_KEY", &"k".repeat(32))
        .replace(INTAKE, "127.0.0.1:0");
    config.whole = Some(format!(
        "{text}\n[database]\nurl = \"{}\"\n[http]\nlisten = \"127.0.0.1:0\"\n",
        world.database.url
    ));
    config
}

/// Runs a command of a page. If a comment quotes its output, repeats it until it prints that.
pub(super) async fn run_step(directory: &Path, command: &str, variables: &[(&str, String)]) {
    let Some((_, quoted)) = command.split_once(" # ") else {
        let output = shell(directory, command, variables).await;
        assert!(output.status.success(), "{command}: {output:?}");
        return;
    };
    wait_until(command, async || {
        let output = shell(directory, command, variables).await;
        assert!(
            matches!(output.status.code(), Some(0 | 1)),
            "{command}: {output:?}"
        );
        String::from_utf8_lossy(&output.stdout)
            .contains(quoted)
            .then_some(())
    })
    .await;
}

#[tokio::test]
async fn the_tutorial_works_as_written() {
    let world = World::new().await;
    let directory = directory(&world);
    let tutorial = page("docs/get-started/tutorial.md")
        .replace("\\\n", "")
        .replace(SANDBOX, &world.sandbox.address.to_string());
    // readme.rs tests the first step.
    let (_, tutorial) = tutorial.split_once("## Step 2").expect("a second step");
    let blocks = tutorial
        .split("```sh\n")
        .skip(1)
        .filter_map(|rest| rest.split("```").next());
    let mut commands: Vec<&str> = blocks.flat_map(str::lines).collect();
    assert_eq!(commands.pop(), Some("kill %1 %2"));

    let mut running = None;
    let mut intake = String::new();
    let mut variables = Vec::new();
    for command in commands {
        match command {
            "nuncio sandbox &" => {}
            "nuncio run &" => {
                let generated = std::fs::read_to_string(directory.join("nuncio.toml"));
                // A slow machine must not outlast the request or the lease.
                let generated = (generated.expect("written"))
                    .replace("request_timeout = \"10s\"", "request_timeout = \"20s\"")
                    .replace("lease = \"16s\"", "lease = \"10m\"");
                let config = isolate(&world, &generated);
                let mut worker = world.spawn(&config, &[]);
                let line = worker.wait_for_log("listening for notifications").await;
                let (_, address) = line.split_once("address=").expect("a logged address");
                address.trim().clone_into(&mut intake);
                worker.ready().await;
                running = Some(worker);
                variables = vec![
                    ("NUNCIO_CONFIG", world.file(&config).display().to_string()),
                    ("USER", "ann".to_owned()),
                ];
            }
            "kill -9 %2; wait %2" => running.take().expect("a worker").kill().await,
            "sleep 16" => world.advance_time(Duration::from_mins(11)).await,
            "kill %2; wait %2" => {
                running.take().expect("a worker").stop().await;
            }
            _ => run_step(&directory, &command.replace(INTAKE, &intake), &variables).await,
        }
    }

    let expected = [
        ("login/1", Sent, 1),
        ("login/2", Sent, 1),
        ("login/3", Suppressed, 1),
        ("crash/1", Sent, 1),
        ("invoice/", Sent, 1),
        ("sale/eve", Queued, 1),
        ("sale/ann", Suppressed, 1),
        ("sale/bob", Sent, 1),
        ("order/", Sent, 2),
        ("loop/", Sent, 15),
        ("loop/", Suppressed, 2),
    ];
    wait_until("each message has its documented result", async || {
        let rows = world.rows().await;
        let holds = expected.iter().all(|(prefix, phase, count)| {
            rows.iter()
                .filter(|row| row.key.starts_with(prefix) && row.phase == *phase)
                .count()
                == *count
        });
        holds.then_some(())
    })
    .await;
    assert_eq!(world.sandbox.summary().await["sent"], 22);
    running.expect("a worker").stop().await;
}

#[tokio::test]
async fn the_generated_config_forwards_headers_and_allows_attachments_only_for_email() {
    let world = World::new().await;
    let directory = directory(&world);
    let setup = "nuncio init --provider sandbox; head -c 300000 /dev/zero > large.pdf";
    assert!(shell(&directory, setup, &[]).await.status.success());
    let preview = "nuncio preview --channel email-marketing --to ann@example.org --subject Sale --text Sale \
        --unsubscribe https://example.com/leave";
    let output = shell(&directory, preview, &[]).await;
    let request = String::from_utf8_lossy(&output.stdout);
    assert!(request.contains(r#""List-Unsubscribe""#), "{output:?}");

    let variables = [
        ("NUNCIO_DATABASE_URL", world.database.url.to_string()),
        ("NUNCIO_AMQP_URL", world.broker.url.to_string()),
    ];
    let publish =
        "nuncio publish --channel sms-codes --key k --to +442079460018 --text a --attach large.pdf";
    let output = shell(&directory, publish, &variables).await;
    let error = String::from_utf8_lossy(&output.stderr);
    assert!(
        !output.status.success() && error.contains("--attach needs an email channel"),
        "{output:?}"
    );
}

#[tokio::test]
async fn the_generated_config_can_list_the_log_of_the_sandbox() {
    let world = World::new().await;
    let init = "nuncio init --no-broker --provider sandbox --print";
    let generated = shell(&directory(&world), init, &[]).await.stdout;
    let config = isolate(&world, &String::from_utf8_lossy(&generated));
    let worker = world.start(&config).await;
    let publish = "publish --channel sms-codes --key k --to +442079460018 --text a";
    world
        .nuncio(&config, &Vec::from_iter(publish.split(' ')))
        .await;
    world.wait_until_terminal(1).await;
    worker.stop().await;
    let reconcile = [
        "reconcile",
        "--full",
        "--since",
        "1h",
        "--provider",
        "sandbox",
    ];
    let ended = world.nuncio(&config, &reconcile).await;
    assert_eq!(ended.code, Some(0), "{ended:?}");
    assert_ne!(world.sandbox.summary().await["listings"], 0, "{ended:?}");
}

#[tokio::test]
async fn the_generated_config_runs_without_a_suppression_key_until_one_was_used() {
    const WARNING: &str = "NUNCIO_SUPPRESSION_KEY is not set";
    let world = World::new().await;
    let init = "nuncio init --no-broker --provider sandbox --print";
    let generated = shell(&directory(&world), init, &[]).await.stdout;
    let mut config = isolate(&world, &String::from_utf8_lossy(&generated));
    let key = "k".repeat(32);
    config.whole = Some(config.toml().replace(&key, "env:NUNCIO_SUPPRESSION_KEY"));

    let mut worker = world.start(&config).await;
    worker.wait_for_log(WARNING).await;
    let publish = "publish --channel sms-codes --key k --to +442079460018 --text a";
    world
        .nuncio(&config, &publish.split(' ').collect::<Vec<_>>())
        .await;
    assert_eq!(world.wait_until_terminal(1).await[0].phase, Sent);
    worker.stop().await;
    let check = world.nuncio(&config, &["check"]).await;
    assert!(
        check.code == Some(0) && check.stdout.contains(WARNING),
        "{check:?}"
    );

    let mut worker = world.spawn_with(&config, &[], &[("NUNCIO_SUPPRESSION_KEY", key)]);
    worker.ready().await;
    assert!(!worker.stop().await.stderr.contains(WARNING));
    let ended = world.spawn(&config, &[]).ended().await;
    assert!(
        ended.code == Some(1) && ended.stderr.contains("is sealed"),
        "{ended:?}"
    );
    assert_eq!(world.nuncio(&config, &["check"]).await.code, Some(1));
}

#[tokio::test]
async fn plan_takes_the_settings_of_a_channel_unless_options_override_them() {
    let world = World::new().await;
    let directory = directory(&world);
    shell(&directory, "nuncio init --provider sandbox", &[]).await;
    let plan = async |options: &str| {
        let output = shell(&directory, &format!("nuncio plan --json {options}"), &[]).await;
        let mut plan: serde_json::Value = serde_json::from_slice(&output.stdout).expect(options);
        plan.as_object_mut().expect("an object").remove("channel");
        plan
    };
    let limits = "--tries 20";
    let codes = format!(
        "{limits} --margin 24s --act-after 44s --dedupe replay:24h --look-up by-reference:5m,30d \
         --resend-within 20s --resend-after-error 4s --expires-after 10m"
    );
    let listed = plan("--channel sms-codes").await.to_string();
    assert!(listed.contains("after 20s, 80s, 5m, 450s"), "{listed}");
    // Another number of resends replaces the purpose's list.
    assert_eq!(
        plan("--channel sms-codes --max-possible-duplicates 3").await,
        plan(&codes).await
    );
    assert_eq!(
        plan("--channel sms-no-dedupe --look-up none").await,
        plan(&format!("{limits} --margin 10s --act-after 16s")).await
    );

    let trusting = plan("--channel sms-no-dedupe").await;
    let distrust = "sed -i '/^request_timeout/a trust_absence = \"never\"' nuncio.toml";
    shell(&directory, distrust, &[]).await;
    assert_ne!(
        plan("--channel sms-no-dedupe").await["decision"],
        trusting["decision"]
    );
    let unknown = shell(&directory, "nuncio plan --channel sms", &[]).await;
    let error = String::from_utf8_lossy(&unknown.stderr);
    assert!(
        !unknown.status.success() && error.contains("sms-codes"),
        "{unknown:?}"
    );
}

#[tokio::test]
async fn init_replaces_a_file_only_with_force() {
    let world = World::new().await;
    let directory = directory(&world);
    for (arguments, code, has_smtp) in [
        ("twilio postmark --provider twilio", 0, false),
        ("smtp", 3, false),
        ("smtp --print", 0, false),
        ("smtp --force --regions XX", 2, false),
        ("smtp --force", 0, true),
    ] {
        let output = shell(
            &directory,
            &format!("nuncio init --provider {arguments}"),
            &[],
        )
        .await;
        assert_eq!(output.status.code(), Some(code), "{arguments}: {output:?}");
        let text = std::fs::read_to_string(directory.join("nuncio.toml")).expect("written");
        assert_eq!(text.contains("[providers.smtp]"), has_smtp, "{arguments}");
        assert_eq!(
            text.matches("[providers.twilio]").count(),
            usize::from(!has_smtp)
        );
    }
}

#[tokio::test]
async fn a_command_needs_only_the_secret_files_that_it_uses() {
    let world = World::new().await;
    let directory = directory(&world);
    let generated = shell(&directory, "nuncio init --provider twilio --print", &[]).await;
    let secret = |name: &str| format!("file:{}", directory.join(name).display());
    let text = String::from_utf8_lossy(&generated.stdout)
        .replace("env:TWILIO_AUTH_TOKEN", &secret("token"));
    let text = format!("{text}[database]\nurl = \"{}\"\n", secret("database"));
    std::fs::write(directory.join("nuncio.toml"), text).expect("writable");
    let variables = [
        ("NUNCIO_AMQP_URL", world.broker.url.to_string()),
        ("NUNCIO_SUPPRESSION_KEY", "k".repeat(32)),
    ];
    let code = async |command: &str| shell(&directory, command, &variables).await.status.code();

    let preview = "nuncio preview --channel sms-codes --to +442079460018 --text Hello";
    let preview = shell(&directory, preview, &[]).await;
    assert!(
        String::from_utf8_lossy(&preview.stdout).contains(&secret("token")),
        "{preview:?}"
    );
    assert_eq!(code("nuncio migrate").await, Some(64));
    std::fs::write(
        directory.join("database"),
        format!("{}\n", world.database.url),
    )
    .expect("writable");
    assert_eq!(code("nuncio migrate").await, Some(0));
    assert_eq!(code("nuncio check --offline").await, Some(64));
    let check = "nuncio check --offline --without-secrets";
    let check = shell(&directory, check, &variables).await;
    let expected = format!("not tested: the secret {},", secret("token"));
    let output = String::from_utf8_lossy(&check.stdout);
    assert!(
        check.status.success() && output.contains(&expected),
        "{check:?}"
    );
    std::fs::write(
        directory.join("token"),
        "0123456789abcdef0123456789abcdef\n",
    )
    .expect("writable");
    assert_eq!(code("nuncio check --offline").await, Some(0));
}
