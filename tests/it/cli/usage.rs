//! Command-line errors, and where output goes.

use std::io::{Write as _, pipe};
use std::process::{Command, Stdio};

use nuncio::domain::phase::Phase::Sent;
use nuncio::domain::policy::Policy::AtMostOnce;

use crate::harness::wording::{last_line, lines_with, normalize, transcript};
use crate::harness::{Channel, Config, Exit, Row, Supports, World};

fn channel(name: &str) -> Channel {
    Channel::new(name, AtMostOnce, Supports::Nothing)
}

/// A configuration whose provider has a secret that this environment lacks.
fn without_secrets(world: &World) -> Config {
    let secret = "auth = { bearer = \"env:NUNCIO_TEST_NOT_SET\" }";
    world.config().channel(Channel {
        provider_extra: secret.into(),
        ..channel("sms-otp")
    })
}

/// Asserts the exit code, and that the output contains `part`.
fn assert_mentions(ended: &Exit, code: i32, part: &str) {
    let output = format!("{}{}", ended.stdout, ended.stderr);
    assert!(
        ended.code == Some(code) && output.contains(part),
        "{part}: {ended:?}"
    );
}

#[tokio::test]
async fn an_unknown_name_is_an_error_that_lists_the_valid_ones() {
    let world = World::new().await;
    let with_old = world.config().channel(channel("sms-otp"));
    let with_old = with_old.channel(channel("old"));
    let worker = world.start(&with_old).await;
    world.publisher(&with_old).await.send("old", "k").await;
    let sent = |row: &Row| row.phase == Sent;
    world.wait_for_row("is sent", "old", "k", sent).await;
    worker.stop().await;

    let config = world.config().channel(channel("sms-otp"));
    let reason = ["--by", "ann", "--reason", "typed"];
    let resolve = ["resolve", "k", "--channel", "SMS-OTP", "--close"];
    let queue = config.queue("sms-otp");
    let mut errors = String::new();
    for (line, suggestion) in [
        (&["list", "--stuck", "--channel", "sms-opt"][..], "sms-otp"),
        (&["list", "--provider", "sms-opt"], "sms-otp"),
        (&["explain", "k", "--channel", "SMS-OTP"], "sms-otp"),
        (&[&resolve[..], &reason].concat(), "sms-otp"),
        (&["redrive", "--channel", "sms-opt"], "sms-otp"),
        (&["quarantine", "list", "--for", "not-json"], "not_json"),
        (
            &["quarantine", "list", "--for", "not_json,wrong-shape"],
            "wrong_shape",
        ),
        (&["quarantine", "list", "--queue", "sms-otp"], &queue),
        (
            &[
                &["quarantine", "drop", "--all", "--for", "notjson"],
                &reason[..],
            ]
            .concat(),
            "not_json",
        ),
    ] {
        let ended = world.nuncio(&config, line).await;
        assert_mentions(&ended, 64, suggestion);
        errors += &ended.stderr;
    }
    insta::assert_snapshot!(normalize(&errors), @r#"
    nuncio: there is no channel "sms-opt": did you mean sms-otp? There are old and sms-otp
    nuncio: there is no provider "sms-opt": did you mean sms-otp? There are old and sms-otp
    nuncio: there is no channel "SMS-OTP": did you mean sms-otp? There are old and sms-otp
    nuncio: there is no channel "SMS-OTP": did you mean sms-otp? There are old and sms-otp
    nuncio: there is no channel "sms-opt": did you mean sms-otp? There is only sms-otp
    nuncio: there is no reason "not-json": did you mean not_json? There are bad_content, bad_key, bad_recipient, bad_stream, bad_time, fault_of_nuncio, key_conflict, missing_key, no_form, no_rule, not_json, nul_character, render_failed, taken_out, too_large, too_many_segments, too_old_to_know, unknown_channel, unknown_version, unstorable and wrong_shape
    nuncio: there is no reason "wrong-shape": did you mean wrong_shape? There are bad_content, bad_key, bad_recipient, bad_stream, bad_time, fault_of_nuncio, key_conflict, missing_key, no_form, no_rule, not_json, nul_character, render_failed, taken_out, too_large, too_many_segments, too_old_to_know, unknown_channel, unknown_version, unstorable and wrong_shape
    nuncio: there is no queue "sms-otp": channel sms-otp reads WORLD.nuncio.sms-otp
    nuncio: there is no reason "notjson": did you mean not_json? There are bad_content, bad_key, bad_recipient, bad_stream, bad_time, fault_of_nuncio, key_conflict, missing_key, no_form, no_rule, not_json, nul_character, render_failed, taken_out, too_large, too_many_segments, too_old_to_know, unknown_channel, unknown_version, unstorable and wrong_shape
    "#);
    let ended = world.nuncio(&config, &["list", "--phase", "Parked"]).await;
    assert_eq!(ended.code, Some(2));
    insta::assert_snapshot!(lines_with(&ended.stderr, "Parked"), @r#"error: invalid value 'Parked' for '--phase <PHASE>': there is no phase "Parked": did you mean parked? There are cancelled, due, expired, failed, lost, offered, parked, queued, refused, resend_waiting, resendable, resent, resolving, retrying, scheduled, sending, sent, sent_twice, stopped, superseded, suppressed and unconfirmed"#);

    // A name that is only in the ledger is valid, even if no row matches the filter.
    for name in ["--channel", "--provider"] {
        let ended = world
            .nuncio(&config, &["list", "--stuck", name, "old"])
            .await;
        assert_eq!(ended.code, Some(0));
        insta::allow_duplicates! {
        insta::assert_snapshot!(last_line(&ended.stdout), @"Nothing is stuck.");
        }
    }
    let ended = world
        .nuncio(&config, &["explain", "other", "--channel", "old"])
        .await;
    assert_eq!(ended.code, Some(1));
    insta::assert_snapshot!(lines_with(&ended.stdout, "other on"), @"No notification with the key or id other on old. Keys must match byte for byte.");
}

#[tokio::test]
async fn ledger_commands_need_no_provider_secrets() {
    let world = World::new().await;
    let config = without_secrets(&world);
    for line in [
        &["list"][..],
        &["list", "--stuck", "--json"],
        &["quarantine", "list"],
        &["suppress", "list"],
        &["migrate"],
        &["prune"],
        &[
            "pause",
            "--provider",
            "sms-otp",
            "--by",
            "ann",
            "--reason",
            "incident",
            "--yes",
        ],
    ] {
        assert_eq!(world.nuncio(&config, line).await.code, Some(0), "{line:?}");
    }
    let explained = world.nuncio(&config, &["explain", "k"]).await;
    assert_eq!(explained.code, Some(1));
    insta::assert_snapshot!(lines_with(&explained.stdout, "k on sms-otp"), @"No notification with the key or id k on sms-otp. Keys must match byte for byte.");
    // Queue commands need no secrets either, once the queues are declared.
    let declared = world.config().channel(channel("sms-otp"));
    world.publisher(&declared).await;
    let publish = ["publish", "--channel", "sms-otp", "--key", "k"];
    let message = ["--to", "+442079460018", "--text", "hello"];
    for line in [
        [&publish[..], &message].concat(),
        vec!["redrive", "--channel", "sms-otp"],
    ] {
        let ended = world.nuncio(&config, &line).await;
        assert_eq!(ended.code, Some(0), "{ended:?}");
    }
    for line in [&["run"][..], &["check", "--offline"], &["reconcile"]] {
        assert_mentions(
            &world.nuncio(&config, line).await,
            64,
            "NUNCIO_TEST_NOT_SET is not set",
        );
    }
}

#[tokio::test]
async fn commands_report_a_missing_schema() {
    let world = World::new().await;
    let config = world.config().channel(channel("sms"));
    for change in ["drop schema public cascade", "create schema public"] {
        let done = sqlx::query(change).execute(&world.database.pool).await;
        done.expect("the SQL succeeds");
    }
    let reason = ["--by", "ann", "--reason", "typed"];
    let resolve = ["resolve", "k", "--channel", "sms", "--close"];
    let release = ["quarantine", "release", "1", "--by", "ann"];
    for line in [
        &["list"][..],
        &["list", "--stuck"],
        &["explain", "k"],
        &[&resolve[..], &reason].concat(),
        &["quarantine", "list"],
        &["quarantine", "show", "1"],
        &release,
        &["suppress", "list"],
    ] {
        let ended = world.nuncio(&config, line).await;
        assert_mentions(&ended, 2, "`nuncio migrate` creates it");
    }
    assert_mentions(
        &world.nuncio(&config, &["check"]).await,
        0,
        "`nuncio run` or `nuncio migrate`",
    );
}

#[tokio::test]
async fn check_lists_what_it_cannot_test_without_sending() {
    let world = World::new().await;
    let config = world.config().channel(channel("sms"));
    let checked = world.nuncio(&config, &["check"]).await;
    assert_eq!(checked.code, Some(0));
    insta::assert_snapshot!(lines_with(&checked.stdout, "credentials for sms"), @"not tested: the credentials for sms, since only sending a message would verify them");
    let checked = world.nuncio(&config, &["check", "--json"]).await;
    let found: serde_json::Value = serde_json::from_str(&checked.stdout).expect("JSON");
    assert_eq!(found["not_tested"][0]["what"], "queue limits");
    assert_eq!(found["not_tested"][1]["what"], "the credentials for sms");
    assert_eq!(found["ok"], true);
}

#[tokio::test]
async fn commands_name_the_address_of_an_unreachable_database() {
    let world = World::new().await;
    let free = std::net::TcpListener::bind("127.0.0.1:0").expect("a free port");
    let closed_port = free.local_addr().expect("bound");
    drop(free);
    let config = world.config().channel(channel("sms"));
    let config = config.database_via(closed_port);
    let expected = format!("the database at {closed_port} cannot be reached: Connection refused");
    for (line, code) in [
        (&["list"][..], 2),
        (&["explain", "k"], 2),
        (&["prune"], 2),
        (&["reconcile"], 2),
        (&["check"], 1),
    ] {
        assert_mentions(&world.nuncio(&config, line).await, code, &expected);
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn a_command_names_the_address_of_a_proxy_without_a_primary() {
    let world = World::new().await;
    let proxy = tokio::net::TcpListener::bind("127.0.0.1:0").await.unwrap();
    let address = proxy.local_addr().unwrap();
    tokio::spawn(async move {
        while let Ok((mut client, _)) = proxy.accept().await {
            let _ssl_request = tokio::io::AsyncReadExt::read_u64(&mut client).await;
        }
    });
    let mut config = world.config().channel(channel("sms")).database_via(address);
    config.database_url().set_query(Some("sslmode=prefer"));
    let expected = format!("{address}: the database closed the connection without a response");
    assert_mentions(&world.nuncio(&config, &["list"]).await, 2, &expected);
}

#[tokio::test]
async fn pghostaddr_applies_to_a_database_url_without_a_host_and_is_refused_beside_one() {
    let world = World::new().await;
    let variables = [
        ("PGHOSTADDR", "127.0.0.2".to_owned()),
        ("PGHOST", "127.0.0.3".to_owned()),
    ];
    for (url, code, expected) in [
        ("postgres://localhost:1/nuncio", 64, "unset PGHOSTADDR"),
        (
            "postgres:///nuncio?port=1",
            2,
            "the database at 127.0.0.2:1",
        ),
    ] {
        let mut config = world.config().channel(channel("sms"));
        *config.database_url() = url.parse().unwrap();
        let ended = world.nuncio_with(&config, &["list"], &variables).await;
        assert_mentions(&ended, code, expected);
    }
}

#[tokio::test]
async fn the_operator_defaults_to_the_login_name() {
    let world = World::new().await;
    let config = world.file(&world.config().channel(channel("sms")));
    let mut command = Command::new(env!("CARGO_BIN_EXE_nuncio"));
    command.env("NUNCIO_CONFIG", config).env_remove("USER");
    command.args(["suppress", "add", "+442079460018", "--reason", "asked"]);
    let added = command.stdin(Stdio::null()).output();
    let added = added.expect("the command starts");
    let output = String::from_utf8_lossy(&added.stderr);
    assert_eq!(added.status.code(), Some(0), "{output}");
    let actor: String = sqlx::query_scalar("select told_by from suppression")
        .fetch_one(&world.database.pool)
        .await
        .expect("the recipient is suppressed");
    let login = Command::new("id").arg("-un").output().expect("`id` runs");
    assert_eq!(actor, String::from_utf8_lossy(&login.stdout).trim());
}

#[tokio::test]
async fn a_whole_message_is_published_from_a_file() {
    let world = World::new().await;
    let config = world.config().channel(channel("sms"));
    let worker = world.start(&config).await;
    let file = world.file(&config).with_extension("json");
    let message = crate::harness::body("sms", "k");
    std::fs::write(&file, message.to_string()).expect("written");
    let file = file.display().to_string();
    let publish = ["publish", "--channel", "sms", "--message"];
    let published = world
        .nuncio(&config, &[&publish[..], &[&file]].concat())
        .await;
    insta::assert_snapshot!(transcript(&published), @r"
    exit 0
    Published ID to queue WORLD.nuncio.sms.
    See it with: nuncio explain --channel sms k
    ");
    let sent = |row: &Row| row.phase == Sent;
    world.wait_for_row("is sent", "sms", "k", sent).await;
    let missing = world
        .nuncio(&config, &[&publish[..], &["/nowhere"]].concat())
        .await;
    insta::assert_snapshot!(transcript(&missing), @r"
    exit 1
    nuncio: /nowhere cannot be read: No such file or directory (os error 2)
    ");
    worker.stop().await;
}

#[tokio::test]
async fn a_closed_pipe_does_not_change_the_exit_code() {
    let world = World::new().await;
    let config = world.file(&world.config().channel(channel("sms")));
    let nuncio = env!("CARGO_BIN_EXE_nuncio");
    let publish = [
        "publish",
        "--channel",
        "sms",
        "--key",
        "k",
        "--to",
        "+442079460018",
        "--text",
        "x",
    ];
    let preview = [&["preview"], &publish[1..3], &publish[5..]].concat();
    for line in [
        &["check"][..],
        &["check", "--json"],
        &preview,
        &["plan"],
        &["providers"],
        &["completions", "bash"],
        &["--help"],
        &publish,
        &["reconcile"],
        &["prune"],
        &["list"],
        &["migrate"],
    ] {
        let (reader, closed_pipe) = pipe().expect("a pipe");
        drop(reader);
        let mut command = Command::new(nuncio);
        command.args(line).env("NUNCIO_CONFIG", &config);
        let ended = command.stdin(Stdio::null()).stdout(closed_pipe).output();
        let ended = ended.expect("the command starts");
        let output = String::from_utf8_lossy(&ended.stderr);
        assert_eq!((ended.status.code(), &*output), (Some(0), ""), "{line:?}");

        // The same for an error message on a closed stderr.
        let (reader, closed_pipe) = pipe().expect("a pipe");
        drop(reader);
        let mut command = Command::new(nuncio);
        command
            .args(line)
            .args(["--config", "/nowhere"])
            .stdin(Stdio::null());
        let ended = command.stdout(Stdio::null()).stderr(closed_pipe).status();
        let code = ended.expect("the command starts").code();
        assert!(matches!(code, Some(0 | 64)), "{line:?}: {code:?}");
    }
}

#[test]
fn preview_works_offline_and_exits_1_if_no_rule_matches() {
    let example = concat!(env!("CARGO_MANIFEST_DIR"), "/examples/nuncio.toml");
    let line = "preview --channel sms-otp --to +442079460018 --text x --answer - --config";
    for (response, code, expected) in [
        ("HTTP/1.1 401 No\r\n\r\n", 0, "response account"),
        (
            "HTTP/1.1 418 I am a teapot\r\n\r\n\u{1b}[2J",
            1,
            "response unclassified",
        ),
    ] {
        let mut command = Command::new(env!("CARGO_BIN_EXE_nuncio"));
        command.env_clear().args(line.split(' ')).arg(example);
        let (reader, mut writer) = pipe().expect("a pipe");
        writer.write_all(response.as_bytes()).expect("written");
        drop(writer);
        let ended = command.stdin(reader).output().expect("the command starts");
        let output = String::from_utf8(ended.stdout).expect("text");
        assert_eq!(ended.status.code(), Some(code), "{output}");
        for part in ["POST http", "env:GATEWAY_TOKEN", expected] {
            assert!(output.contains(part), "{part}: {output}");
        }
        assert!(!output.contains('\u{1b}'), "{output:?}");
    }
}

#[test]
fn control_characters_in_arguments_never_reach_the_terminal() {
    let nuncio = env!("CARGO_BIN_EXE_nuncio");
    let hostile = "x\u{1b}]0;title\u{7}\u{1b}[2J\u{9b}1m\u{202e}";
    for line in [
        &[hostile][..],
        &["list", hostile],
        &["list", "--since", hostile],
        &["list", "--phase", hostile],
        &["--config", hostile, "list"],
        &["prune", "--every", hostile],
        &["completions", hostile],
    ] {
        // Force colours, as on a terminal. Their codes also begin with ESC.
        let mut command = Command::new(nuncio);
        command.args(line).env("CLICOLOR_FORCE", "1");
        let ended = command.output().expect("the command starts");
        assert_ne!(ended.status.code(), Some(0), "{line:?}");
        let output = String::from_utf8_lossy(&ended.stderr);
        assert!(output.contains('x'), "{output:?}");
        for part in ["\u{1b}]", "\u{1b}[2J", "\u{7}", "\u{9b}", "\u{202e}"] {
            assert!(!output.contains(part), "{line:?}: {output:?}");
        }
    }
}

#[tokio::test]
async fn counters_are_exported_as_zero_before_the_first_event() {
    let world = World::new().await;
    let config = world
        .config()
        .channel(channel("sms"))
        .channel(channel("otp"));
    let mut worker = world.start(&config).await;
    let metrics = worker.metrics().await;
    for counter in [
        "nuncio_possible_duplicates_total{channel=\"otp\"}",
        "nuncio_outcomes_total{channel=\"sms\",result=\"no_form\"}",
        "nuncio_unread_answers_total{provider=\"otp\"}",
        "nuncio_quarantined_total{reason=\"not_json\"}",
        "nuncio_receipts_total{provider=\"sms\",result=\"contradicts\"}",
        "nuncio_receipts_refused_total{provider=\"sms\",reason=\"forged\"}",
        "nuncio_resolver_verdicts_total{channel=\"otp\",result=\"parked\"}",
    ] {
        assert_eq!(metrics.value(counter), Some(0.0), "{counter}");
    }
    worker.stop().await;
}

#[tokio::test]
async fn a_typo_in_a_channel_does_not_prevent_a_pause_but_one_in_the_database_does() {
    let world = World::new().await;
    let valid = world
        .config()
        .channel(channel("sms"))
        .channel(channel("other"));
    assert_eq!(world.nuncio(&valid, &["migrate"]).await.code, Some(0));
    let with_typo = |right, wrong| {
        let mut config = world.config();
        config.whole = Some(valid.toml().replace(right, wrong));
        config
    };
    let pause = [
        "pause",
        "--channel",
        "sms",
        "--reason",
        "wrong text",
        "--by",
        "ann",
        "--yes",
    ];
    let elsewhere = [("NUNCIO_DATABASE_URL", world.database.url.to_string())];
    let refused = Command::new(env!("CARGO_BIN_EXE_nuncio"))
        .args(pause)
        .env(
            "NUNCIO_CONFIG",
            world.file(&with_typo("[database]", "[databse]")),
        )
        .envs(elsewhere)
        .output();
    assert_eq!(refused.unwrap().status.code(), Some(64));

    let broken = with_typo("policy =", "polcy =");
    assert_mentions(
        &world.nuncio(&broken, &pause).await,
        0,
        "channels.other.polcy",
    );
    assert_mentions(&world.nuncio(&broken, &["list"]).await, 64, "polcy");
    let resumed = world.nuncio(&broken, &["resume", "--by", "ann"]).await;
    assert_mentions(&resumed, 0, "The channel sms resumes");
}
