//! Real mail software sends the same emails to Mailpit directly and through nuncio, and recipients get the same.

mod examples;

use std::net::SocketAddr;
use std::path::{Path, PathBuf};

use nuncio::domain::phase::Phase;
use nuncio::domain::policy::Policy::AtMostOnce;
use serde_json::{Value, json};
use sha2::{Digest as _, Sha256};
use tokio::process::Command;

use crate::harness::tls::CertificateAuthority;
use crate::harness::{Channel, Mailpit, Postfix, Received, Supports, World, tools, wait_until};

const HERE: &str = concat!(env!("CARGO_MANIFEST_DIR"), "/tests/it/intake/mail_clients");

const TOKEN: &str = "token-of-the-mail-clients";

/// The channel of the clients that log in.
const LOGIN_CHANNEL: &str = "shop";

/// Each client sends three emails to one recipient, and an invoice to four.
const COPIES_PER_CLIENT: usize = 7;
const COPIES: usize = 6 * COPIES_PER_CLIENT;

/// The mail settings, which are all that differs between the two runs.
struct Settings {
    server: SocketAddr,
    /// With a certificate authority, clients use STARTTLS and log in.
    authority: Option<PathBuf>,
}

#[tokio::test]
async fn mail_libraries_and_postfix_deliver_the_same_through_nuncio_as_directly() {
    let (world, mailpit) = tokio::join!(World::new(), Mailpit::start());
    let direct = Settings {
        server: mailpit.smtp,
        authority: None,
    };
    send_with_all_clients(&direct).await;
    let received = mailpit.received();
    let expected = read_copies(&mailpit, &received).await;
    assert_eq!(expected.len(), COPIES);
    for client in expected.chunks(COPIES_PER_CLIENT) {
        assert_has_the_samples(client);
    }

    let authority = CertificateAuthority::new();
    let directory = world.file(&world.config()).with_file_name("");
    let (certificate, authority_file) = (directory.join("server.pem"), directory.join("ca.pem"));
    std::fs::write(&certificate, authority.certificate(2100)).expect("writable");
    std::fs::write(&authority_file, &authority.pem).expect("writable");
    let mut config = world
        .config()
        .channel(channel("default", &mailpit))
        .channel(channel(LOGIN_CHANNEL, &mailpit));
    config.end = format!(
        "[intake.smtp]\nlisten = \"127.0.0.1:0\"\nchannel = \"default\"\n\
         tls = {{ certificate = {certificate:?}, key = {certificate:?} }}\n\
         [intake.tokens.shop]\nsha256 = \"{}\"\n",
        hex::encode(Sha256::digest(TOKEN))
    );
    let mut worker = world.start_with_roles(&config, "worker,intake").await;
    let through_nuncio = Settings {
        server: worker.smtp_address(false).await,
        authority: Some(authority_file),
    };
    send_with_all_clients(&through_nuncio).await;
    let rows = world.wait_until_terminal(COPIES).await;
    worker.stop().await;
    assert!(rows.iter().all(|row| row.phase == Phase::Sent), "{rows:#?}");
    let logged_in = rows.iter().filter(|row| row.channel == LOGIN_CHANNEL);
    assert_eq!(logged_in.count(), COPIES - COPIES_PER_CLIENT);

    let actual = read_copies(&mailpit, &mailpit.received()[received.len()..]).await;
    assert_eq!(actual.len(), COPIES);
    for (actual, expected) in actual.iter().zip(&expected) {
        assert!(
            actual == expected,
            "through nuncio: {actual:#}\ndirectly: {expected:#}"
        );
    }
}

fn channel(name: &str, mailpit: &Mailpit) -> Channel {
    let mut channel = Channel::new(name, AtMostOnce, Supports::Nothing)
        .provider_at(mailpit.smtp)
        .setting("max_attachments = \"1MB\"");
    channel.kind = "email";
    channel.service = Some("kind = \"smtp\"\nurl = \"smtp://{address}\"\nplain = true".into());
    channel
}

/// Returns once the server has accepted every email. smtplib never logs in.
async fn send_with_all_clients(settings: &Settings) {
    let nodemailer = async {
        let node = tools::node(&Path::new(HERE).join("nodemailer_app.mjs")).await;
        run_client(node, settings).await;
    };
    let django = async { run_client(python("django_app.py").await, settings).await };
    tokio::join!(
        django,
        nodemailer,
        send_with("ruby", "ruby_mail_app.rb", settings),
        send_with("php", "phpmailer_app.php", settings),
        send_with_smtplib("smtplib", settings.server),
        send_with_postfix(settings)
    );
}

async fn send_with(interpreter: &str, program: &str, settings: &Settings) {
    tools::require(interpreter).await;
    let mut client = Command::new(interpreter);
    client.arg(Path::new(HERE).join(program)).kill_on_drop(true);
    run_client(client, settings).await;
}

async fn send_with_smtplib(subject_prefix: &str, server: SocketAddr) {
    let mut smtplib = python("smtplib_app.py").await;
    smtplib.arg(subject_prefix);
    let authority = None;
    run_client(smtplib, &Settings { server, authority }).await;
}

async fn send_with_postfix(settings: &Settings) {
    // The invoice takes two transactions, as a longer list of recipients does by default.
    let mut lines = vec!["smtp_destination_recipient_limit = 3".to_owned()];
    if let Some(authority) = &settings.authority {
        lines.extend([
            "smtp_tls_security_level = encrypt".to_owned(),
            format!("smtp_tls_CAfile = {}", authority.display()),
            "smtp_sasl_auth_enable = yes".to_owned(),
            "smtp_sasl_security_options = noanonymous".to_owned(),
            format!("smtp_sasl_password_maps = static:{LOGIN_CHANNEL}:{TOKEN}"),
        ]);
    }
    let postfix = Postfix::start(settings.server.port(), &lines).await;
    send_with_smtplib("postfix", postfix.address).await;
    wait_until("Postfix has relayed every email", async || {
        let log = postfix.log();
        let sent = log.matches("status=sent").count();
        assert_eq!(log.matches("status=").count(), sent, "a delivery failed");
        (sent == COPIES_PER_CLIENT).then_some(())
    })
    .await;
}

async fn python(program: &str) -> Command {
    let mut python = tools::python().await;
    python.arg(Path::new(HERE).join(program));
    python
}

async fn run_client(mut client: Command, settings: &Settings) {
    client
        .env("SAMPLES", Path::new(HERE).join("samples.json"))
        .env("SMTP_PORT", settings.server.port().to_string())
        .env_remove("SMTP_USER");
    if let Some(authority) = &settings.authority {
        client
            .envs([("SMTP_USER", LOGIN_CHANNEL), ("SMTP_PASSWORD", TOKEN)])
            .envs(["SSL_CERT_FILE", "NODE_EXTRA_CA_CERTS"].map(|name| (name, authority)));
    }
    run(client).await;
}

async fn run(mut program: Command) -> Vec<u8> {
    let output = program.output().await.expect("an interpreter");
    let error = String::from_utf8_lossy(&output.stderr);
    assert!(
        output.status.success(),
        "{:?}: {error}",
        program.as_std().get_args()
    );
    output.stdout
}

/// What each envelope recipient got, ordered by subject and recipient.
async fn read_copies(mailpit: &Mailpit, emails: &[Received]) -> Vec<Value> {
    let mut describe = python("describe.py").await;
    describe.arg(mailpit.http.to_string());
    describe.args(emails.iter().map(|email| &email.id));
    let described: Vec<Value> = serde_json::from_slice(&run(describe).await).expect("JSON");
    let mut copies = Vec::new();
    for (email, mut content) in emails.iter().zip(described) {
        // Mailpit adds the blind recipients of the same envelope. Any other would have been disclosed by the sender.
        for blind in content["bcc"].take().as_array().expect("a list") {
            let is_own = email.recipients.iter().any(|address| blind[1] == *address);
            assert!(is_own, "{blind} is disclosed to {:?}", email.recipients);
        }
        for recipient in &email.recipients {
            content["recipient"] = json!(recipient);
            copies.push(content.clone());
        }
    }
    copies.sort_by_key(|copy| format!("{} {}", copy["subject"], copy["recipient"]));
    copies
}

/// Guards against a comparison that passes because the parser finds nothing.
fn assert_has_the_samples(copies: &[Value]) {
    let [images, invitation, invoices @ .., reset] = copies else {
        panic!("too few copies: {copies:#?}");
    };
    assert_eq!(images["files"][1]["id"], "<teapot+1@shop.example.com>");
    assert_eq!(invitation["texts"][1]["method"], "REQUEST");
    assert_eq!(reset["texts"][1]["type"], "text/html");
    let recipients: Vec<_> = invoices.iter().map(|copy| &copy["recipient"]).collect();
    let expected = [
        "accounts@example.org",
        "archive@example.com",
        "bob@example.org",
        "zoe@example.org",
    ];
    assert_eq!(recipients, expected);
    assert_eq!(invoices[0]["to"][1], json!(["Roe, Bob", "bob@example.org"]));
    assert_eq!(
        invoices[0]["cc"],
        json!([["Accounts", "accounts@example.org"]])
    );
    assert_eq!(invoices[0]["files"][0]["name"], "Rechnung März.pdf");
}
