//! Starting, restarting and cleaning up.

use std::os::unix::fs::PermissionsExt as _;
use std::path::{Path, PathBuf};

use serde_json::json;
use sqlx::{Connection as _, PgConnection};
use url::Url;

use super::{Dev, NUMBER};
use crate::harness::wait_until;

const WITH_RULE: &str = r#"
[channels.texts]
kind = "sms"
policy = "at-most-once"
providers = ["vonage"]
from = "Shop"
rules = [{ key = "{{ event.id }}", to = "{{ event.to }}", language = "{{ event.language }}", template = "greeting" }]
samples = [{ file = "event.json" }]

[providers.vonage]
kind = "vonage-sms"
api_key = "env:UNSET_KEY"
api_secret = "file:/unset/secret"
"#;

/// The private server's directory, and that of its process in `/proc`.
fn server(dev: &Dev) -> (PathBuf, PathBuf) {
    let url = Url::parse(dev.printed("database")).expect("a URL");
    let (_, host) = url
        .query_pairs()
        .find(|(name, _)| name == "host")
        .expect("a socket");
    let pid_file =
        std::fs::read_to_string(format!("{host}/data/postmaster.pid")).expect("a server");
    let process = Path::new("/proc").join(pid_file.lines().next().expect("a pid"));
    (host.into_owned().into(), process)
}

#[tokio::test]
async fn each_start_has_a_fresh_private_ledger_that_even_a_kill_removes() {
    let mut dev = Dev::new();
    for is_killed in [false, true] {
        dev.start(&[], &[("PGPORT", "1"), ("PGDATA", "/unset")])
            .await;
        dev.run_example().await;
        let copies = dev.wait_for_copies("hello/1", 1).await;
        assert_eq!(
            (&copies[0]["text"], &copies[0]["segments"]),
            (&json!("Your code is 1234"), &json!(1))
        );

        let (directory, process) = server(&dev);
        assert_eq!(
            directory
                .metadata()
                .expect("it exists")
                .permissions()
                .mode()
                & 0o777,
            0o700
        );
        let mut ledger = PgConnection::connect(dev.printed("database"))
            .await
            .expect("a connection");
        let addresses =
            sqlx::query_scalar::<_, String>("show listen_addresses").fetch_one(&mut ledger);
        assert_eq!(addresses.await.expect("a setting"), "");

        if is_killed {
            dev.child().kill().await.expect("killed");
        } else {
            dev.stop().await;
            assert!(!directory.exists());
        }
        wait_until("the server is gone", async || {
            // A zombie has no command line.
            let command = std::fs::read(process.join("cmdline")).unwrap_or_default();
            (command.is_empty() && !directory.exists()).then_some(())
        })
        .await;
    }
    assert_eq!(
        dev.folder.read_dir().expect("a folder").count(),
        2,
        "only stdout and stderr"
    );
}

#[tokio::test]
async fn a_failed_start_names_the_cause_and_the_remedy() {
    let mut dev = Dev::new();
    dev.write("wrong.toml", "[channels.sms]\nkind = 'fax'");
    for (argument, code, expected) in [
        ("--config=nuncio.toml", 1, "apt install postgresql"),
        ("--config=other.toml", 64, "other.toml: cannot be read"),
        ("--config=wrong.toml", 64, "wrong.toml:2:"),
        (
            "--database-url=mysql://ann:hunter2@db",
            1,
            "--database-url is not a URL such as",
        ),
        ("--amqp-url=hunter2", 1, "--amqp-url is not a URL such as"),
    ] {
        dev.spawn(&[argument], &[("NUNCIO_POSTGRES_BIN", "/unset")]);
        assert_eq!(dev.exit_code().await, Some(code), "{argument}");
        let error = dev.read("stderr");
        assert!(
            error.contains(expected) && !error.contains("hunter2"),
            "{argument}"
        );
    }
}

#[tokio::test]
async fn a_valid_change_restarts_the_worker_and_a_mistake_leaves_it_running() {
    let event = |id: &str| json!({"id": id, "to": NUMBER, "language": "de"});
    let send = async |dev: &Dev, id: &str| {
        assert_eq!(dev.post("texts", event(id), &[]).await, 202);
        dev.wait_for_copies(id, 1).await[0]["text"].take()
    };
    let mut dev = Dev::new();
    dev.start(&[], &[]).await;
    dev.write("event.json", &event("sample").to_string());
    dev.write("greeting.txt", "Hello");
    dev.write("nuncio.toml", WITH_RULE);
    dev.summary = dev.wait_for_start(2).await;
    dev.run_example().await;
    assert_eq!(dev.wait_for_copies("sample", 1).await[0]["text"], "Hello");

    for (id, file, mistake, expected) in [
        ("1", "greeting.txt", "Hello {{ event.nmae }}", "the sample"),
        (
            "2",
            "greeting.txt",
            "{% include 'footer.txt' %}",
            "footer.txt",
        ),
        (
            "3",
            "nuncio.toml",
            &*WITH_RULE.replace("from", "form"),
            "did you mean `from`",
        ),
    ] {
        dev.write(file, mistake);
        wait_until(expected, async || {
            let is_shown = dev.inbox("").await["config_error"]
                .as_str()?
                .contains(expected);
            (is_shown && dev.read("stderr").contains(expected)).then_some(())
        })
        .await;
        assert_eq!(send(&dev, id).await, "Hello");
    }

    dev.write("nuncio.toml", WITH_RULE);
    for (start, file, text) in [(3, "footer.txt", "Bye"), (4, "greeting.de.txt", "Hallo")] {
        dev.write(file, text);
        dev.wait_for_start(start).await;
        assert_eq!(send(&dev, file).await, text);
    }
    assert_eq!(
        dev.post("texts", event("1"), &[]).await,
        422,
        "a key conflict: the ledger is kept, and the text has changed"
    );
    let inbox = dev.inbox("").await;
    assert_eq!(
        (&inbox["config_error"], &inbox["messages"][0]["id"]),
        (&json!(null), &json!(6))
    );

    dev.write("layout.txt", "Hi {% block content %}{% endblock %}");
    dev.write(
        "greeting.txt",
        "{% extends 'layout.txt' %}{% block contnet %}Ann{% endblock %}",
    );
    let warnings = dev.wait_for_start(5).await["warnings"].to_string();
    assert!(
        warnings.contains("never shows the block `contnet`"),
        "{warnings}"
    );
    dev.stop().await;
}
