//! SMTP, against a real relay.

use std::path::PathBuf;
use std::process::Stdio;

use nuncio::domain::policy::Policy::AtMostOnce;
use nuncio::domain::send::outcome::{Blame, NotSent, Outcome, label};
use rcgen::{BasicConstraints, CertificateParams, IsCa, KeyPair};
use serde_json::Value;
use tokio::io::{AsyncBufReadExt, AsyncWriteExt, BufReader, Lines};
use tokio::net::TcpListener;
use tokio::process::{Child, ChildStdout};

use super::account::Account;
use crate::harness::fake::{Fake, Reply};
use crate::harness::{Channel, Supports, World};

pub(super) struct Relay {
    pub(super) port: u16,
    mails: Lines<BufReader<ChildStdout>>,
    _process: Child,
}

impl Relay {
    pub(super) async fn start(arguments: &[&str]) -> Self {
        let mut process = crate::harness::tools::python()
            .await
            .arg(concat!(
                env!("CARGO_MANIFEST_DIR"),
                "/tests/it/providers/relay.py"
            ))
            .args(arguments)
            .stdout(Stdio::piped())
            .spawn()
            .expect("python3 can be run");
        let mut mails = BufReader::new(process.stdout.take().expect("piped")).lines();
        let port = mails.next_line().await.expect("readable");
        let port = port.expect("aiosmtpd prints its port");
        Self {
            port: port.parse().expect("a port"),
            mails,
            _process: process,
        }
    }

    /// The next email that the relay accepted.
    pub(super) async fn mail(&mut self) -> Value {
        let line = self.mails.next_line().await.expect("readable");
        serde_json::from_str(&line.expect("a mail")).expect("JSON")
    }
}

/// An SMTP account for the relay. Its HTTP fake is unused.
async fn account(relay: &Relay) -> Account {
    at_port(relay.port).await
}

pub(super) async fn at_port(port: u16) -> Account {
    with_settings(port, "").await
}

pub(super) async fn with_settings(port: u16, more: &str) -> Account {
    let settings =
        format!("kind = \"smtp\"\nurl = \"smtp://127.0.0.1:{port}\"\nplain = true\n{more}\n");
    let no_http = Fake::serve(|_, _| Reply::text(500, "")).await;
    let from = "from = \"Billing <billing@example.com>\"";
    Account::with_channel(&no_http, "email", from, &settings)
}

#[tokio::test]
async fn a_relay_receives_identical_emails_with_our_message_id() {
    let mut relay = Relay::start(&["plain"]).await;
    let mut account = account(&relay).await;
    account.notification().content.subject = Some("Größe".into());
    account.notification().content.html = Some("<p>In your account.</p>".into());
    let accepted = Outcome::Accepted {
        provider_id: Some("4F3A2".into()),
        already: false,
    };
    assert_eq!(account.send().await, accepted);
    let first = relay.mail().await;
    assert_eq!(
        (&first["from"], &first["to"]),
        (&"billing@example.com".into(), &"ann@example.org".into())
    );
    let mail = first["mail"].as_str().expect("a string");
    for part in [
        "From: Billing <billing@example.com>\r\n",
        "Subject: =?utf-8?b?R3LDtsOfZQ==?=\r\n",
        &format!("Message-ID: <{}@example.com>\r\n", account.reference()),
        "Content-Type: multipart/alternative;",
        "\r\n\r\nIt is in your account.\r\n",
        "\r\n\r\n<p>In your account.</p>\r\n",
    ] {
        assert!(mail.contains(part), "{part:?} in {mail}");
    }
    assert!(mail.starts_with("Date: "), "{mail}");
    assert_eq!(account.send().await, accepted);
    let (_, rest) = mail.split_once("\r\n").expect("a first line");
    let again = relay.mail().await;
    assert!(
        again["mail"].as_str().expect("a string").ends_with(rest),
        "the same bytes but for the date"
    );
}

#[tokio::test]
async fn addresses_keep_the_quotes_that_they_need() {
    let mut relay = Relay::start(&["plain"]).await;
    let mut account = account(&relay).await;
    let (from, reply_to) = (r#"Shop <"the shop"@example.com>"#, r#"".help"@example.com"#);
    account.notification().content.from = Some(from.into());
    account.notification().content.reply_to = Some(reply_to.into());
    for to in [
        r#""ann..b"@example.org"#,
        "ann@[192.0.2.1]",
        r#""ann b"@example.org"#,
    ] {
        account.notification().to = to.into();
        assert_eq!(label(&account.send().await), "accepted", "{to}");
        let received = relay.mail().await;
        let mail = received["mail"].as_str().expect("a string");
        for (name, value) in [("From", from), ("To", to), ("Reply-To", reply_to)] {
            assert!(mail.contains(&format!("\r\n{name}: {value}\r\n")), "{mail}");
        }
        // The relay's parser drops quotes that only protect dots.
        assert_eq!(received["to"], to.replace(r#""ann..b""#, "ann..b"));
        assert_eq!(received["from"], r#""the shop"@example.com"#);
    }
}

#[tokio::test]
async fn a_domain_may_have_an_underscore() {
    let mut relay = Relay::start(&["plain"]).await;
    let mut account = account(&relay).await;
    let (from, to) = ("Shop <shop@app_1.example.com>", "ann@mail_1.example.org");
    account.notification().content.from = Some(from.into());
    account.notification().content.reply_to = Some(from.into());
    account.notification().to = to.into();
    assert_eq!(label(&account.send().await), "accepted");
    let received = relay.mail().await;
    let mail = received["mail"].as_str().expect("a string");
    for (name, value) in [("From", from), ("To", to), ("Reply-To", from)] {
        assert!(mail.contains(&format!("\r\n{name}: {value}\r\n")), "{mail}");
    }
    assert_eq!(received["to"], to);
    assert_eq!(received["from"], "shop@app_1.example.com");
}

#[tokio::test]
async fn only_an_unanswered_end_of_data_causes_doubt() {
    let relay = Relay::start(&["plain"]).await;
    let mut account = account(&relay).await;
    let table = [
        ("greylisted@example.org", "not_processed"),
        ("greylisted@example.org", "accepted"),
        ("unknown@example.org", "refused"),
        ("spam@example.org", "refused"),
        ("cut@example.org", "connection_lost"),
        ("slow@example.org", "timeout"),
        ("ann@example.org", "accepted"),
    ];
    for (to, expected) in table {
        account.notification().to = to.into();
        let outcome = account.send().await;
        assert_eq!(label(&outcome), expected, "{to}: {outcome:?}");
        if let Outcome::Refused {
            blames,
            ref error_code,
            ..
        } = outcome
        {
            let ambiguous = blames == Blame::Unknown;
            assert_eq!(
                error_code.as_deref(),
                Some(if ambiguous { "5.7.1" } else { "5.1.1" })
            );
            assert_eq!(ambiguous, to.starts_with("spam@"), "{to}");
        }
        if let Outcome::NotSent { retry_after, .. } = outcome {
            let expected_wait = (expected == "not_processed").then_some(300);
            assert_eq!(retry_after.map(|wait| wait.as_secs()), expected_wait);
        }
    }
    account.notification().content.from = Some("boss@example.com".into());
    assert_eq!(label(&account.send().await), "refused");
    drop(relay);
    assert_eq!(label(&account.send().await), "unreachable");
}

#[tokio::test]
async fn late_host_and_sender_rejections_are_not_blamed_on_the_recipient() {
    let relay = Relay::start(&["plain"]).await;
    let mut account = account(&relay).await;
    let table = [
        ("helo@example.org", "account_refused"),
        ("blocked@example.org", "account_refused"),
        ("limit@example.org", "account_refused"),
        ("busy@example.org", "throttled"),
        ("unverified@example.org", "account_refused"),
        // A trial account, which may send only to verified recipients.
        ("trial@example.org", "refused"),
    ];
    for (to, expected) in table {
        account.notification().to = to.into();
        let outcome = account.send().await;
        assert_eq!(label(&outcome), expected, "{to}: {outcome:?}");
    }
    // A rejected per-message sender fails only that message. A rejected host is an account error.
    for (from, to, expected) in [
        ("owned@example.com", "ann@example.org", "refused"),
        ("shop@example.com", "unverified@example.org", "refused"),
        ("shop@example.com", "helo@example.org", "account_refused"),
    ] {
        account.notification().to = to.into();
        account.notification().content.from = Some(from.into());
        let outcome = account.send().await;
        assert_eq!(label(&outcome), expected, "{from}, {to}: {outcome:?}");
    }
}

#[tokio::test]
async fn relay_access_denied_is_an_account_error_unless_others_are_accepted() {
    let relay = Relay::start(&["plain"]).await;
    let mut account = account(&relay).await;
    for (to, expected) in [
        // Nothing has been accepted yet, so the refusal may apply to every recipient. It uses up no attempt.
        ("foreign@example.org", "account_refused"),
        ("ann@example.org", "accepted"),
        ("foreign@example.org", "refused"),
        ("bob@example.org", "accepted"),
        ("forgets@example.org", "account_refused"),
        ("ann@example.org", "account_refused"),
    ] {
        account.notification().to = to.into();
        let outcome = account.send().await;
        assert_eq!(label(&outcome), expected, "{to}: {outcome:?}");
    }
}

#[tokio::test]
async fn the_helo_name_is_fully_qualified_or_an_address_literal() {
    let mut relay = Relay::start(&["plain"]).await;
    let names = [
        (String::new(), None),
        (
            "helo_name = \"worker-1.example.com\"".into(),
            Some("worker-1.example.com"),
        ),
    ];
    for (settings, expected) in names {
        let account = with_settings(relay.port, &settings).await;
        assert_eq!(label(&account.send().await), "accepted");
        let mail = relay.mail().await;
        let name = mail["name"].as_str().expect("a string");
        match expected {
            Some(expected) => assert_eq!(name, expected),
            // A container's host name has no domain.
            None => assert!(name.contains('.') || name.starts_with('['), "{name}"),
        }
    }
}

#[tokio::test]
async fn content_cannot_produce_bare_line_breaks_or_overlong_lines() {
    let mut relay = Relay::start(&["plain"]).await;
    let mut account = account(&relay).await;
    let content = &mut account.notification().content;
    let smuggled = "a\r.\rMAIL FROM:<x@example.com>\r\n.\r\nb\n.\nc";
    content.text = Some(smuggled.into());
    content.html = Some(smuggled.into());
    content.subject = Some("s".repeat(5000));
    assert_eq!(label(&account.send().await), "accepted");
    let mail = relay.mail().await;
    let mail = mail["mail"].as_str().expect("a string");
    for line in mail.split("\r\n") {
        assert!(!line.contains(['\r', '\n']), "{line:?}");
        assert!(line.len() <= 998, "{} bytes", line.len());
    }
    assert_eq!(
        mail.matches("\r\n.\r\nMAIL FROM").count(),
        2,
        "the text is intact: {mail}"
    );
}

#[tokio::test]
async fn a_non_ascii_address_requires_a_relay_with_smtputf8() {
    let german = "jörg@example.org";
    for (mode, expected) in [("plain", "refused"), ("utf8", "accepted")] {
        let mut relay = Relay::start(&[mode]).await;
        let mut account = with_settings(relay.port, "smtputf8 = true").await;
        let ascii = account.notification().to.clone();
        for (to, reply_to) in [(german, None), (&*ascii, Some(german))] {
            account.notification().to = to.into();
            account.notification().content.reply_to = reply_to.map(str::to_owned);
            let outcome = account.send().await;
            assert_eq!(label(&outcome), expected, "{mode}: {outcome:?}");
            if expected == "accepted" {
                let options = relay.mail().await["options"].to_string();
                assert!(options.contains("SMTPUTF8"), "{options}");
            }
        }
        account.notification().content.reply_to = None;
        assert_eq!(
            label(&account.send().await),
            "accepted",
            "{mode}: the next one"
        );
        let options = relay.mail().await["options"].to_string();
        assert!(!options.contains("SMTPUTF8"), "{options}");
    }
}

#[tokio::test]
async fn control_characters_are_stripped_from_an_invalid_greeting() {
    let listener = TcpListener::bind("127.0.0.1:0").await.expect("a free port");
    let port = listener.local_addr().expect("an address").port();
    tokio::spawn(async move {
        let (mut stream, _) = listener.accept().await.expect("a connection");
        stream
            .write_all(b"\0\x1b[31m no relay\r\n")
            .await
            .expect("written");
    });
    let outcome = at_port(port).await.send().await;
    let Outcome::NotSent { text, .. } = outcome else {
        panic!("{outcome:?}");
    };
    assert!(
        text.contains("no relay") && !text.contains(char::is_control),
        "{text:?}"
    );
}

#[tokio::test(flavor = "multi_thread")]
async fn check_verifies_smtp_credentials_over_starttls_and_implicit_tls() {
    let world = World::new().await;
    let key = KeyPair::generate().expect("a key");
    let mut params = CertificateParams::new(["localhost".to_owned()]).expect("a name");
    // As `openssl req -x509` makes it.
    params.is_ca = IsCa::Ca(BasicConstraints::Unconstrained);
    let certificate = params.self_signed(&key).expect("signed").pem();
    let folder = PathBuf::from(env!("CARGO_TARGET_TMPDIR"));
    let files = ["certificate", "key"].map(|name| {
        folder
            .join(format!("relay-{}-{name}.pem", std::process::id()))
            .display()
            .to_string()
    });
    std::fs::write(&files[0], certificate).expect("written");
    std::fs::write(&files[1], key.serialize_pem()).expect("written");
    let trust = [("SSL_CERT_FILE", files[0].clone())];
    for (mode, scheme) in [("starttls", "smtp"), ("implicit", "smtps")] {
        let relay = Relay::start(&[mode, &files[0], &files[1]]).await;
        for (password, is_valid) in [("pass word", true), ("guess", false)] {
            let mut config =
                world
                    .config()
                    .channel(Channel::new("sms", AtMostOnce, Supports::Nothing));
            // Checked even though no channel uses it.
            config.end = format!(
                "[providers.relay]\nkind = \"smtp\"\nurl = \"{scheme}://localhost:{}\"\n\
                 auth = {{ user = \"nuncio\", password = \"{password}\" }}\n",
                relay.port
            );
            let checked = world.nuncio_with(&config, &["check"], &trust).await;
            let output = format!("{}{}", checked.stdout, checked.stderr);
            assert_eq!(
                output.contains("provider relay (smtp): credentials ok"),
                is_valid,
                "{mode}: {output}"
            );
            assert_eq!(checked.code, Some(i32::from(!is_valid)), "{output}");
        }
    }
    for file in files {
        std::fs::remove_file(file).expect("the file exists");
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn check_reports_a_rejected_channel_sender_and_sends_nothing() {
    let world = World::new().await;
    let mut relay = Relay::start(&["plain"]).await;
    for (from, is_valid) in [
        ("billing@example.com", true),
        ("owned@example.com", false),
        ("boss@example.com", false),
    ] {
        let mut config = world
            .config()
            .channel(Channel::new("sms", AtMostOnce, Supports::Nothing));
        config.end = format!(
            "[channels.mail]\nkind = \"email\"\npolicy = \"at-most-once\"\nproviders = [\"relay\"]\n\
             from = \"Billing <{from}>\"\n\
             [providers.relay]\nkind = \"smtp\"\nurl = \"smtp://127.0.0.1:{}\"\nplain = true\n",
            relay.port
        );
        let checked = world.nuncio_with(&config, &["check"], &[]).await;
        let output = format!("{}{}", checked.stdout, checked.stderr);
        assert_eq!(
            output.contains("provider relay (smtp): credentials ok"),
            is_valid,
            "{output}"
        );
        assert_eq!(
            output.contains("the relay replied: 553 5.7.1"),
            !is_valid,
            "{output}"
        );
    }
    let account = account(&relay).await;
    assert_eq!(label(&account.send().await), "accepted");
    let first = relay.mail().await;
    assert_eq!(first["to"], "ann@example.org", "check sent an email");
}

#[tokio::test]
async fn a_relay_without_tls_is_an_account_error_with_a_remedy() {
    let relay = Relay::start(&["plain"]).await;
    let settings = format!(
        "kind = \"smtp\"\nurl = \"smtp://127.0.0.1:{}\"\n",
        relay.port
    );
    let no_http = Fake::serve(|_, _| Reply::text(500, "")).await;
    let from = "from = \"Billing <billing@example.com>\"";
    let account = Account::with_channel(&no_http, "email", from, &settings);
    let outcome = account.send().await;
    let Outcome::NotSent {
        cause: NotSent::Account,
        text,
        ..
    } = outcome
    else {
        panic!("{outcome:?}");
    };
    assert!(
        text.contains("smtps://") && text.contains("plain = true"),
        "{text}"
    );
}
