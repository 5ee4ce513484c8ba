//! Messages with several recipients. `api/copies.rs` covers HTTP.

mod cancel;
mod operations;
mod repeats;

use chrono::{TimeDelta, Utc};
use nuncio::domain::phase::Phase::{Queued, Sending, Sent, Suppressed};
use nuncio::intake::batch::Ingested;
use nuncio::intake::direct::DirectIntake;
use nuncio::intake::envelope::Envelope;
use nuncio::intake::raw::RawMessage;
use nuncio::ledger::{Ledger, LedgerSettings};
use nuncio::provider::client::Client;
use serde_json::{Value, json};

use crate::harness::{Config, RelayLimits, SmtpRelay, World, execute};

const ANN: &str = "ann@example.org";
const BOB: &str = "bob@example.org";
const EVE: &str = "eve@example.org";

/// A world with the channel `mail`, which sends through an SMTP relay.
pub(super) struct Office {
    pub(super) world: World,
    pub(super) config: Config,
    relay: SmtpRelay,
}

impl Office {
    /// `more` continues the channel's table.
    pub(super) async fn new(more: &str) -> Self {
        let world = World::new().await;
        let relay = SmtpRelay::serve(RelayLimits::default()).await;
        let mut config = world.config().grace("3m");
        config.end = format!(
            "[providers.relay]\n{}request_timeout = \"2m\"\n\
             [channels.mail]\nkind = \"email\"\npolicy = \"at-most-once\"\nproviders = [\"relay\"]\nqueue = \"{}\"\n\
             from = \"shop@example.com\"\nmax_attachments = \"1MB\"\n{more}\n",
            relay.provider(),
            config.queue("mail"),
        );
        Self {
            world,
            config,
            relay,
        }
    }

    /// Intake as a new process has it. It sends nothing.
    pub(super) async fn intake(&self) -> Intake {
        let config = nuncio::config::load(&self.world.file(&self.config), &|_| None);
        let config = config.unwrap_or_else(|errors| panic!("{errors}"));
        let ledger = Ledger::open(LedgerSettings::with_pool(&config, 1)).unwrap();
        ledger.migrate().await.unwrap();
        let intake = DirectIntake::new(&config, ledger, Client::new().unwrap());
        intake.prepare().await.unwrap();
        Intake(intake)
    }

    async fn texts(&self, query: &'static str) -> Vec<String> {
        let texts = sqlx::query_scalar(query).fetch_all(&self.world.database.pool);
        texts.await.unwrap()
    }

    async fn recipients(&self) -> Vec<String> {
        self.texts("select recipient from entry order by 1").await
    }

    /// Runs a command, checks its exit code, and returns all that it printed.
    async fn print(&self, line: &str, code: i32) -> String {
        let arguments: Vec<&str> = line.split(' ').collect();
        let ended = self.world.nuncio(&self.config, &arguments).await;
        assert_eq!(ended.code, Some(code), "{ended:?}");
        ended.stdout + &ended.stderr
    }

    /// Runs a command with `--json`, and checks its exit code.
    async fn run(&self, line: &str, code: i32) -> Value {
        let arguments: Vec<&str> = line.split(' ').chain(["--json"]).collect();
        let ended = self.world.nuncio(&self.config, &arguments).await;
        assert_eq!(ended.code, Some(code), "{ended:?}");
        serde_json::from_str(&ended.stdout).unwrap_or_default()
    }
}

pub(super) struct Intake(DirectIntake);

impl Intake {
    async fn submit(&self, message: &Value, envelope: Envelope) -> Result<Ingested, &'static str> {
        let message = RawMessage::new(message.to_string().into(), usize::MAX, envelope, false);
        let result = self.0.submit("mail", message).await.unwrap();
        let ingested = result.map_err(|rejection| rejection.reason)?;
        for copy in ingested.copies() {
            assert_eq!(
                copy.notification.content.size(),
                0,
                "a result keeps its content in memory"
            );
        }
        match ingested.rejection(std::time::Duration::ZERO) {
            Some(rejection) => Err(rejection.reason),
            None => Ok(ingested),
        }
    }

    /// `new`, `duplicate`, `cancelled`, or why it was rejected. With `recipients`, the message comes from SMTP.
    pub(super) async fn result(&self, message: &Value, recipients: &[&str]) -> &'static str {
        match self.submit(message, smtp(recipients)).await {
            Ok(ingested) if ingested.is_duplicate() => "duplicate",
            Ok(ingested)
                if ingested
                    .copies()
                    .any(|copy| copy.claim == nuncio::ledger::claim::Claim::Cancelled) =>
            {
                "cancelled"
            }
            Ok(_) => "new",
            Err(reason) => reason,
        }
    }
}

fn smtp(recipients: &[&str]) -> Envelope {
    Envelope {
        smtp_recipients: recipients.iter().map(|&to| to.to_owned()).collect(),
        ..Envelope::default()
    }
}

/// An email to Ann, with a copy for Bob and a blind one for Eve, and with these fields replaced.
pub(super) fn invoice(changes: Value) -> Value {
    let mut message = json!({
        "key": "invoice/1", "to": [format!("Ann <{ANN}>")], "cc": BOB, "bcc": [EVE],
        "subject": "Your invoice", "text": "It is ready.",
    });
    for (name, value) in changes.as_object().unwrap() {
        message[name] = value.clone();
    }
    message
}

#[tokio::test(flavor = "multi_thread")]
async fn each_recipient_gets_one_copy_with_its_own_checks_and_link() {
    let office = Office::new(
        "category = \"billing\"\none_click_unsubscribe = true\n\
         [receipts]\nlisten = \"127.0.0.1:0\"\nurl = \"https://hooks.example.com\"",
    );
    let office = office.await;
    let (world, config) = (&office.world, &office.config);
    let mut worker = world.start(config).await;
    let suppress = ["suppress", "add", BOB, "--reason", "asked", "--by", "joe"];
    assert_eq!(world.nuncio(config, &suppress).await.code, Some(0));
    let file = json!([{ "filename": "invoice.pdf", "content": "JVBERg==" }]);
    let message = invoice(json!({ "attachments": file, "bcc": [EVE, "ANN@example.org"] }));
    let publisher = world.publisher(config).await;
    publisher.json("mail", &message).await;
    let mut rows = world.wait_until_terminal(3).await;
    rows.sort_by_key(|row| row.recipient.clone());
    let id = World::reference("mail", "invoice/1");
    let found = rows
        .iter()
        .map(|row| (&*row.recipient, row.key.clone(), row.phase));
    let expected = [
        (ANN, "invoice/1".to_owned(), Sent),
        (BOB, format!("copy:{id}:2"), Suppressed),
        (EVE, format!("copy:{id}:3"), Sent),
    ];
    assert_eq!(found.collect::<Vec<_>>(), expected);
    assert_eq!(office.relay.counts().mails, 2);

    for repeat in [message, invoice(json!({ "text": "Another" }))] {
        publisher.json("mail", &repeat).await;
    }
    crate::harness::wait_until("both repeats are read", async || {
        let metrics = worker.metrics().await;
        let duplicates = metrics.sum("nuncio_duplicates_dropped_total", "mail");
        (duplicates >= 3.0 && world.quarantine().await.len() == 1).then_some(())
    })
    .await;
    let metrics = worker.metrics().await;
    assert_eq!(metrics.sum("nuncio_duplicates_dropped_total", "mail"), 3.0);
    assert_eq!(
        metrics.sum("nuncio_received_total", "mail"),
        3.0 + 3.0 + 1.0
    );
    worker.stop().await;

    let files = "select encode(content, 'escape') from attachment_file";
    assert_eq!(office.texts(files).await, ["%PDF"]);
    let contents = office.texts("select convert_from(content, 'UTF8') from entry");
    let mut links = std::collections::BTreeSet::new();
    for content in contents.await {
        let shown = format!(r#""shown":{{"to":["Ann <{ANN}>"],"cc":["{BOB}"]}}"#);
        assert!(
            content.contains(&shown) && !content.contains(EVE),
            "{content}"
        );
        let (_, link) = content.split_once("/unsubscribe/").expect("a link");
        links.insert(link.split('>').next().unwrap().to_owned());
    }
    assert_eq!(links.len(), 3);
}

#[tokio::test(flavor = "multi_thread")]
async fn a_list_is_sent_from_the_outbox_and_after_a_release_from_quarantine() {
    let mut office = Office::new("").await;
    let url = &office.world.database.url;
    office.config.end += &format!("[outbox.shop]\nurl = \"{url}\"\nevery = \"20ms\"\n");
    let file = json!([{ "filename": "invoice.pdf", "content": "JVBERg==" }]);
    let message = |key: &str| invoice(json!({ "key": key, "attachments": file })).to_string();
    let old = Envelope {
        time: Some(Utc::now() - TimeDelta::days(4000)),
        ..Envelope::default()
    };
    let held = RawMessage::new(message("held").into(), usize::MAX, old, false);
    office.intake().await.0.deliver("mail", held).await.unwrap();
    office.print("outbox install --apply shop", 0).await;
    let worker = office
        .world
        .start_with_roles(&office.config, "worker,outbox")
        .await;
    // The second row is a repeat.
    let send = format!(
        "select nuncio.send('mail', 'outbox', '{}');",
        message("outbox")
    );
    execute(&office.world, &send.repeat(2)).await;
    office
        .run("quarantine release --all --as-new --yes --by joe", 0)
        .await;

    let rows = office.world.wait_until_terminal(6).await;
    assert!(rows.iter().all(|row| row.phase == Sent), "{rows:?}");
    crate::harness::wait_until("the outbox is empty", async || {
        office
            .texts("select key from nuncio.outbox")
            .await
            .is_empty()
            .then_some(())
    })
    .await;
    worker.stop().await;
    assert_eq!(office.recipients().await, [ANN, ANN, BOB, BOB, EVE, EVE]);
    assert_eq!(office.relay.counts().mails, 6);
    assert_eq!(
        office.texts("select state::text from quarantine").await,
        ["released"]
    );
}

#[tokio::test]
async fn recipients_of_an_envelope_are_independent() {
    let office = Office::new("").await;
    let intake = office.intake().await;
    let message = invoice(json!({ "key": ANN, "to": ANN, "cc": null, "bcc": null }));
    assert_eq!(intake.result(&message, &[ANN]).await, "new");
    assert_eq!(intake.result(&message, &[BOB, ANN, BOB]).await, "new");
    assert_eq!(intake.result(&message, &[ANN, BOB]).await, "duplicate");
    let other = invoice(json!({ "key": ANN, "bcc": null, "text": "Another" }));
    assert_eq!(intake.result(&other, &[EVE, BOB]).await, "key_conflict");
    assert_eq!(office.recipients().await, [ANN, BOB]);
    let showing = "select recipient from entry where position('shown' in content) > 0";
    assert_eq!(office.texts(showing).await, [BOB]);
    let keys = office.texts("select key from entry").await;
    assert!(keys.iter().all(|key| !key.contains('@')), "{keys:?}");
    let explained = office.run(&format!("explain {ANN}"), 0).await;
    assert_eq!(explained["notifications"].as_array().unwrap().len(), 2);
}

#[tokio::test]
async fn a_hundred_recipients_are_accepted_up_to_the_limit_for_copied_content() {
    let office = Office::new("").await;
    let intake = office.intake().await;
    let addresses: Vec<String> = (0..140).map(|n| format!("r{n}@example.org")).collect();
    let addresses: Vec<&str> = addresses.iter().map(String::as_str).collect();
    let message = invoice(json!({ "bcc": null, "text": "x".repeat(250_000) }));
    assert_eq!(intake.result(&message, &addresses).await, "too_large");
    assert_eq!(intake.result(&message, &addresses[..100]).await, "new");
    assert_eq!(office.recipients().await.len(), 100);
}

#[tokio::test]
async fn a_digest_of_the_content_is_stored_only_as_a_keyed_hash() {
    let office = Office::new("").await;
    let intake = office.intake().await;
    let key = format!("message:{}", "ab".repeat(32));
    let message = invoice(json!({ "key": key, "bcc": null }));
    assert_eq!(intake.result(&message, &[ANN]).await, "new");
    assert_eq!(intake.result(&message, &[ANN]).await, "duplicate");
    let stored = office.texts("select c::text from message_copy c").await;
    let id = World::reference("mail", &key).to_string();
    assert!(
        !stored[0].contains(&key) && !stored[0].contains(&id),
        "{stored:?}"
    );
}

#[tokio::test]
async fn the_date_of_an_email_counts_only_for_restore_detection() {
    let office = Office::new("expires_after = \"1h\"").await;
    let intake = office.intake().await;
    let dated = |days, to: &[&str]| Envelope {
        time: Some(Utc::now() - TimeDelta::days(days)),
        ..smtp(to)
    };
    let message = invoice(json!({ "bcc": null }));
    intake.submit(&message, dated(4000, &[ANN])).await.unwrap();
    let current = "select recipient from entry where expires_at > now()";
    assert_eq!(office.texts(current).await, [ANN]);
    let old = intake
        .submit(&invoice(json!({ "key": "old" })), dated(4000, &[]))
        .await;
    assert_eq!(old.err(), Some("too_old_to_know"));

    execute(&office.world, "delete from entry").await;
    office.run("restored --since 2d --yes --by joe", 0).await;
    let intake = office.intake().await;
    intake.submit(&message, dated(1, &[ANN])).await.unwrap();
    intake.submit(&message, dated(-1, &[BOB])).await.unwrap();
    let list = invoice(json!({ "key": "list", "to": EVE, "cc": "joe@example.org" }));
    intake.submit(&list, dated(1, &[])).await.unwrap();
    let rows = office.world.rows().await;
    assert_eq!(rows.len(), 4);
    for row in rows {
        let expected = match &*row.recipient {
            BOB => (Queued, None),
            _ => (Sending, Some("ledger_restored")),
        };
        assert_eq!((row.phase, row.doubt_cause.as_deref()), expected, "{row:?}");
    }
}

#[tokio::test]
async fn no_copy_is_accepted_if_the_provider_cannot_carry_one() {
    let mut office = Office::new("private_copies = false").await;
    let resend = format!(
        "kind = \"resend\"\napi_key = \"hush\"\ntest_url = \"http://{}\"\n",
        office.world.sandbox.address
    );
    office.config.end = office.config.end.replace(&office.relay.provider(), &resend);
    // Ann's copy is an ordinary email. Only the blind copy shows someone else.
    let message = invoice(json!({ "to": ANN, "cc": null }));
    assert_eq!(office.intake().await.result(&message, &[]).await, "no_form");
    assert!(office.recipients().await.is_empty());
    let body = message.to_string();
    let publish = ["publish", "--channel", "mail", "--json-body", &body];
    let ended = office.world.nuncio(&office.config, &publish).await;
    assert!(ended.stderr.contains("private_copies"), "{ended:?}");
}

#[tokio::test]
async fn copies_take_one_position_in_their_stream_when_they_are_stored() {
    let office = Office::new("ordering = \"latest\"").await;
    let intake = office.intake().await;
    for (key, seq) in [("old", 1), ("new", 2), ("rival", 2)] {
        let message = invoice(json!({ "key": key, "stream": "s", "seq": seq }));
        assert_eq!(intake.result(&message, &[]).await, "new");
    }
    let newest =
        "select message_key from entry e join message_copy on notification_id = e.id, stream s
        where not is_behind_stream(e.seq, e.id, s.seq, s.taken_by)";
    assert_eq!(office.texts(newest).await, ["new"; 3]);
}
