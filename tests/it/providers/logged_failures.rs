//! A failed record in a provider's log is not a send, whether a lookup or a listing reads it.

use chrono::{TimeDelta, Utc};
use nuncio::domain::evidence::receipt::Delivery;
use nuncio::domain::phase::Phase::{Sent, Unconfirmed};
use nuncio::domain::policy::Policy::AtLeastOnce;
use serde_json::{Value, json};

use super::account::json_fault;
use super::effects::{config, message};
use super::reconcile::reconcile;
use crate::harness::fake::{Fake, FakeRequest, Fault, Reply, ServiceState};
use crate::harness::twilio::{Twilio, TwilioAccount, TwilioMessage};
use crate::harness::{Config, Row, World};

const ANN: &str = "+442079460011";
const BOB: &str = "+442079460012";
const CAT: &str = "+442079460013";
const DAN: &str = "+442079460014";
const SENDER: &str = "+442079460000";
const TWILIO: &str =
    "kind = 'twilio'\naccount_sid = 'AC0123'\nsecret = 'token'\nother_senders = ['Legacy']";

/// An at-least-once channel that resends after one lookup.
struct Setup {
    world: World,
    fake: Fake,
    config: Config,
}

impl Setup {
    async fn new(kind: &'static str, settings: &str, fake: Fake) -> Self {
        let world = World::new().await;
        let mut config = config(
            &world,
            kind,
            AtLeastOnce,
            format!("{settings}\ntest_url = '{}'", fake.url),
        );
        config.channels[0].more += "resend = { first = '200ms', within = '1s' }\n";
        config.end.clear();
        Self {
            world,
            fake,
            config,
        }
    }

    async fn twilio() -> (Self, Twilio) {
        let twilio = Twilio::serve(TwilioAccount::tidy()).await;
        (Self::new("sms", TWILIO, twilio.fake.clone()).await, twilio)
    }

    /// Sends a message whose key and text are its recipient, without a resolver.
    async fn send(&self, to: &str, fault: Fault) {
        self.world
            .publisher(&self.config)
            .await
            .json("c", &message(to, to))
            .await;
        self.work(to, fault).await;
    }

    async fn work(&self, key: &str, fault: Fault) {
        self.fake.inject(fault);
        let worker = self.world.start_with_roles(&self.config, "worker").await;
        let has_outcome = |row: &Row| row.phase.is_final() || row.doubt_cause.is_some();
        self.world
            .wait_for_row("has an outcome", "c", key, has_outcome)
            .await;
        worker.stop().await;
    }

    /// Runs a worker with a resolver until every row is final.
    async fn resolve(&self) {
        self.world.skip_worker_grace().await;
        let worker = self.world.start(&self.config).await;
        for row in self.world.rows().await {
            self.world
                .wait_for_row("is final", "c", &row.key, |row| row.phase.is_final())
                .await;
        }
        worker.stop().await;
    }

    async fn run(&self, command: &str) -> String {
        let ended = self
            .world
            .nuncio(&self.config, &Vec::from_iter(command.split(' ')))
            .await;
        assert!(matches!(ended.code, Some(0 | 1)), "{ended:?}");
        ended.stdout
    }

    async fn is_suppressed(&self, to: &str) -> bool {
        let shown: Value =
            serde_json::from_str(&self.run(&format!("suppress show {to} --json")).await).unwrap();
        let entries = shown["entries"].as_array().unwrap();
        entries.iter().any(|entry| entry["until"].is_null())
    }
}

fn log_failure(twilio: &Twilio, to: &str, from: &str, code: u32) {
    let failure = TwilioMessage::new(to, from, to).with_status("failed", Some(code));
    twilio.account().log(failure.aged(TimeDelta::seconds(1)));
}

#[tokio::test(flavor = "multi_thread")]
async fn a_retryable_failure_is_resent_and_counted_and_is_no_copy() {
    let (setup, twilio) = Setup::twilio().await;
    for (to, code) in [(ANN, 63038), (BOB, 20500)] {
        setup.send(to, Fault::LoseRequest).await;
        (0..3).for_each(|_| log_failure(&twilio, to, SENDER, code));
    }
    setup.resolve().await;
    for row in setup.world.rows().await {
        assert_eq!(
            (row.settled_by.as_deref(), row.possible_duplicates),
            (Some("answer"), 1)
        );
    }
    let explained = setup.run(&format!("explain {ANN}")).await;
    assert_eq!(
        explained.matches("with error 63038").count(),
        1,
        "{explained}"
    );
    let (_, report) = reconcile(&setup.world, &setup.config).await;
    let counts = ["matched", "extra_copies", "only_in_log"].map(|name| &report["counts"][name]);
    assert_eq!(counts, [2, 0, 0], "{report}");
}

#[tokio::test(flavor = "multi_thread")]
async fn a_logged_refusal_ends_the_message_and_records_an_opt_out_at_its_time() {
    let table = [
        (ANN, SENDER, 21610, "opted_out", true),
        // He opts in again before the log is read.
        (BOB, SENDER, 21610, "opted_out", false),
        (CAT, "Former", 21610, "opted_out", false),
        (DAN, SENDER, 30450, "refused", false),
    ];
    for is_listed in [false, true] {
        let (setup, twilio) = Setup::twilio().await;
        for (to, from, code, ..) in table {
            setup.send(to, Fault::LoseRequest).await;
            log_failure(&twilio, to, from, code);
        }
        twilio.account().messages[0].body = "with a shortened link".into();
        for action in ["add", "remove"] {
            setup
                .run(&format!("suppress {action} {BOB} --by ann --reason test"))
                .await;
        }
        if is_listed {
            let (_, report) = reconcile(&setup.world, &setup.config).await;
            assert_eq!(report["counts"]["refused"], 4, "{report}");
        } else {
            setup.resolve().await;
        }
        for (to, _, code, reason, is_suppressed) in table {
            let row = setup.world.row("c", to).await;
            assert_eq!(
                (row.phase, row.sends, row.possible_duplicates),
                (Unconfirmed, 1, 0)
            );
            assert_eq!(
                setup.is_suppressed(to).await,
                is_suppressed,
                "{to}, listed: {is_listed}"
            );
            let listed = setup.run(&format!("list --error {code} --json")).await;
            assert!(
                listed.contains(&row.id.to_string()) && listed.contains(reason),
                "{listed}"
            );
        }
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn the_record_of_an_earlier_refusal_does_not_end_an_operators_resend() {
    let (setup, twilio) = Setup::twilio().await;
    setup
        .send(ANN, json_fault(400, json!({ "code": 21408 })))
        .await;
    log_failure(&twilio, ANN, SENDER, 21408);
    let attempt = setup.world.row("c", ANN).await.attempt;
    setup
        .run(&format!(
            "resolve {ANN} --channel c --attempt {attempt} --resend --yes --by ann --reason enabled"
        ))
        .await;
    setup.work(ANN, Fault::LoseRequest).await;
    reconcile(&setup.world, &setup.config).await;
    setup.resolve().await;
    assert_eq!(setup.world.row("c", ANN).await.phase, Sent);
}

#[tokio::test(flavor = "multi_thread")]
async fn a_record_of_a_former_sender_counts_only_with_the_exact_text() {
    let (setup, twilio) = Setup::twilio().await;
    let table = [
        (ANN, "Former", ANN, 0),
        (BOB, "Former", "", 1),
        (CAT, "Legacy", CAT, 1),
    ];
    for (to, from, body, _) in table {
        setup.send(to, Fault::LoseRequest).await;
        twilio.account().log(TwilioMessage::new(to, from, body));
    }
    setup.resolve().await;
    for (to, .., resends) in table {
        let row = setup.world.row("c", to).await;
        assert_eq!(
            (row.phase, row.possible_duplicates),
            (Sent, resends),
            "{to}"
        );
    }
}

/// The logs of SendGrid, Mailgun and Brevo, in which the only email has failed after its acceptance.
fn failed_email(state: &mut ServiceState, request: &FakeRequest) -> Reply {
    let Some(email) = state.log().first() else {
        return Reply::json(200, json!({}));
    };
    let (key, to) = (&email.reference, &email.to);
    let brevo = |event| json!({ "messageId": "m", "event": event, "tag": key, "date": Utc::now() });
    let page = match &*request.path {
        "/v3/logs" => json!({ "messages": [
            { "sg_message_id": "m.1", "to_email": to, "status": "dropped", "reason": "Bounced Address" }
        ] }),
        "/v3/logs/m.1" => json!({ "custom_args": { "ref": key }, "events": [] }),
        "/v3/smtp/statistics/events" => json!({ "events": [brevo("error"), brevo("requests")] }),
        _ => json!({ "paging": { "next": "" }, "items": [{
            "event": "failed", "severity": "permanent", "user-variables": { "ref": key },
            "message": { "headers": { "message-id": "m" } }
        }] }),
    };
    Reply::json(200, page)
}

#[tokio::test(flavor = "multi_thread")]
async fn a_lookup_records_that_an_accepted_email_was_not_delivered() {
    let to = "ann@example.org";
    for (vendor, is_suppressed) in [
        ("'sendgrid'", true),
        ("'mailgun'\ndomain = 'mg.example.com'", false),
        ("'brevo'", false),
    ] {
        let settings = format!("api_key = 'key'\nkind = {vendor}");
        let setup = Setup::new("email", &settings, Fake::serve(failed_email).await).await;
        setup.send(to, Fault::LoseRequest).await;
        let key = setup.world.row("c", to).await.id.to_string();
        setup.fake.state().accept(&key, to, Value::Null);
        setup.resolve().await;
        let row = setup.world.row("c", to).await;
        assert_eq!(
            (row.phase, row.delivery, row.sends),
            (Sent, Some(Delivery::Undelivered), 1),
            "{vendor}"
        );
        assert_eq!(setup.is_suppressed(to).await, is_suppressed, "{vendor}");
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn check_blames_an_inactive_twilio_account_and_not_its_key() {
    let body = json!({ "code": 20003, "message": "account AC0123 with status 4 is not active" });
    let fake = Fake::serve(move |_, _| Reply::json(401, body.clone())).await;
    let setup = Setup::new("sms", TWILIO, fake).await;
    let ended = setup.world.nuncio(&setup.config, &["check"]).await;
    assert_ne!(ended.code, Some(0));
    assert!(format!("{ended:?}").contains("billing"), "{ended:?}");
}
