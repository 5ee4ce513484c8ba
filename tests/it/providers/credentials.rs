//! What `nuncio check` and a running worker learn from the credentials test.

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicUsize, Ordering::SeqCst};
use std::time::Duration;

use nuncio::domain::policy::Policy::AtMostOnce;
use nuncio::provider::client::Client;
use nuncio::provider::credentials::CredentialsFault::{Inconclusive, MissingPermission, Rejected};
use nuncio::provider::credentials::CredentialsTest;
use serde_json::{Value, json};

use super::account::Account;
use super::attachments::{BREVO, MAILGUN, POSTMARK, RESEND, SENDGRID, SES};
use crate::harness::fake::{Fake, Reply};
use crate::harness::ledger::fresh::on_a_fresh_ledger;
use crate::harness::ledger::health::findings;
use crate::harness::ledger::stats::{Sent, collect};
use crate::harness::{Channel, Config, Supports, World, execute, wait_until};

const TWILIO: &str = "kind = \"twilio\"\naccount_sid = \"AC0123\"\nsecret = \"token\"";
const VONAGE: &str = "kind = \"vonage-sms\"\napi_key = \"k\"\napi_secret = \"s\"";
const AWS_SMS: &str =
    "kind = \"aws-sms\"\nregion = \"eu-west-1\"\naccess_key_id = \"a\"\nsecret_access_key = \"s\"";

async fn responding(status: u16, body: Value) -> Fake {
    Fake::serve(move |_, _| Reply::json(status, body.clone())).await
}

fn add_provider(config: &mut Config, name: &str, settings: &str, fake: &Fake) {
    config.end += &format!(
        "[providers.{name}]\n{settings}\ntest_url = \"{}\"\n",
        fake.url
    );
}

fn config(world: &World) -> Config {
    world
        .config()
        .channel(Channel::new("sms", AtMostOnce, Supports::Nothing))
}

#[tokio::test]
async fn a_failed_test_shows_rejected_credentials_a_missing_permission_or_nothing() {
    #[rustfmt::skip]
    let table = [
        (TWILIO, 401, json!({ "code": 20003 }), Rejected),
        (TWILIO, 401, json!({ "code": 70051 }), MissingPermission),
        (TWILIO, 503, json!("<html>"), Inconclusive),
        (SES, 403, json!({ "__type": "UnrecognizedClientException" }), Rejected),
        (SES, 403, json!({ "__type": "AccessDeniedException" }), MissingPermission),
        (AWS_SMS, 400, json!({ "__type": "InvalidSignatureException" }), Rejected),
        (AWS_SMS, 400, json!({ "__type": "AccessDeniedException" }), MissingPermission),
        (AWS_SMS, 400, json!({ "__type": "ThrottlingException" }), Inconclusive),
        (POSTMARK, 422, json!({ "ErrorCode": 10 }), Rejected),
        (RESEND, 400, json!({ "name": "validation_error", "message": "API key is invalid" }), Rejected),
        (RESEND, 403, json!({ "name": "invalid_api_key" }), Rejected),
        (MAILGUN, 401, json!("Forbidden"), Rejected),
        (SENDGRID, 403, json!({ "errors": [] }), MissingPermission),
        (VONAGE, 429, json!({}), Inconclusive),
    ];
    let client = Client::new().unwrap();
    for (settings, status, body, expected) in table {
        let account = Account::new(&responding(status, body).await, settings);
        let CredentialsTest::Failed(error) =
            account.provider().test_credentials(&[], &client).await
        else {
            panic!("{status} passed: {settings}");
        };
        assert_eq!(error.fault, expected, "{error}");
    }
}

#[tokio::test]
async fn check_warns_of_accounts_that_reach_no_customer_and_still_passes() {
    let tier = |tier| json!({ "AccountAttributes": [{ "Name": "ACCOUNT_TIER", "Value": tier }] });
    #[rustfmt::skip]
    let table = [
        (SES, json!({ "ProductionAccessEnabled": false }), Some("request production access")),
        (SES, json!({ "EnforcementStatus": "SHUTDOWN" }), Some("shut down")),
        (SES, json!({ "ProductionAccessEnabled": true, "SendingEnabled": true }), None),
        (POSTMARK, json!({ "DeliveryType": "Sandbox" }), Some("live server")),
        (POSTMARK, json!({ "DeliveryType": "Live" }), None),
        (SENDGRID, json!({ "scopes": ["stats.read"] }), Some("mail.send")),
        (SENDGRID, json!({ "scopes": ["mail.send"] }), None),
        (TWILIO, json!({ "type": "Full", "status": "suspended" }), Some("suspended")),
        (TWILIO, json!({ "type": "Full", "status": "active" }), None),
        (AWS_SMS, tier("SANDBOX"), Some("request production access")),
        (AWS_SMS, tier("PRODUCTION"), None),
        (BREVO, json!({ "relay": { "enabled": false } }), Some("activate")),
        (VONAGE, json!({ "value": 0 }), Some("no credit")),
        (VONAGE, json!({ "value": 10.5 }), None),
    ];
    let world = World::new().await;
    let mut config = config(&world);
    world.start(&config).await.stop().await;
    for (index, (settings, body, _)) in table.iter().enumerate() {
        add_provider(
            &mut config,
            &format!("p{index}"),
            settings,
            &responding(200, body.clone()).await,
        );
    }
    for (name, status) in [("trial", 200), ("api-key", 401)] {
        let twilio = Fake::serve(move |_, request| match &*request.path {
            "/2010-04-01/Accounts/AC0123.json" => Reply::json(status, json!({ "type": "Trial" })),
            _ => Reply::json(200, json!({ "messages": [] })),
        });
        add_provider(&mut config, name, TWILIO, &twilio.await);
    }
    let sandbox = MAILGUN.replace("mg.example.com", "sandbox1.mailgun.org");
    add_provider(
        &mut config,
        "mailgun",
        &sandbox,
        &responding(400, json!({ "message": "from is missing" })).await,
    );
    let check = world.nuncio(&config, &["check"]).await;
    assert_eq!(check.code, Some(0), "{check:?}");
    let warning = |name: &str| {
        let start = format!("warning  provider {name}: ");
        check.stdout.lines().find(|line| line.starts_with(&start))
    };
    for (index, (_, body, expected)) in table.iter().enumerate() {
        let found = warning(&format!("p{index}"));
        assert_eq!(found.is_some(), expected.is_some(), "{body}");
        assert!(
            found
                .unwrap_or_default()
                .contains(expected.unwrap_or_default()),
            "{found:?}"
        );
    }
    assert!(warning("trial").unwrap().contains("upgrade"));
    assert!(warning("mailgun").unwrap().contains("your own domain"));
    assert!(
        check
            .stdout
            .contains("not tested: whether api-key is a trial account")
    );

    config.end.clear();
    let denied = responding(403, json!({ "__type": "AccessDeniedException" })).await;
    add_provider(&mut config, "send-only", SES, &denied);
    let check = world.nuncio(&config, &["check"]).await;
    assert!(
        check.stdout.contains("this test needs ses:GetAccount"),
        "{check:?}"
    );
}

#[tokio::test]
async fn only_a_confirmed_rejection_is_a_finding_and_a_passed_test_ends_it() {
    let world = World::new().await;
    // The harness postpones these tests.
    let enable =
        sqlx::query("alter table credentials_test alter tested_at set default '-infinity'");
    enable.execute(&world.database.pool).await.unwrap();
    let mut config = config(&world);
    let is_revoked = Arc::new(AtomicBool::new(true));
    let shared = is_revoked.clone();
    let revoked =
        Fake::serve(move |_, _| Reply::text(if shared.load(SeqCst) { 401 } else { 200 }, "{}"));
    add_provider(&mut config, "revoked", TWILIO, &revoked.await);
    let tests = Arc::new(AtomicUsize::new(0));
    let shared = tests.clone();
    let glitch = Fake::serve(move |_, _| {
        Reply::text(
            if shared.fetch_add(1, SeqCst) == 0 {
                401
            } else {
                200
            },
            "{}",
        )
    });
    add_provider(&mut config, "glitch", TWILIO, &glitch.await);
    add_provider(
        &mut config,
        "send-only",
        TWILIO,
        &responding(401, json!({ "code": 70051 })).await,
    );
    let stuck = async || {
        findings(
            &world
                .nuncio(&config, &["list", "--stuck", "--json"])
                .await
                .stdout,
        )
    };

    let mut worker = world.start(&config).await;
    assert!(
        worker
            .wait_for_log("rejects its credentials")
            .await
            .contains("revoked")
    );
    wait_until("the second test", async || {
        (tests.load(SeqCst) >= 2).then_some(())
    })
    .await;
    // No `provider_unavailable` either.
    assert_eq!(stuck().await, ["warning credentials_rejected - 0"]);
    worker.stop().await;

    is_revoked.store(false, SeqCst);
    let worker = world.start(&config).await;
    wait_until("the finding ends", async || {
        stuck().await.is_empty().then_some(())
    })
    .await;
    worker.stop().await;
}

#[test]
fn one_worker_claims_each_hours_test_and_only_recent_sends_replace_it() {
    const HOUR: Duration = Duration::from_hours(1);
    on_a_fresh_ledger(async |h| {
        execute(
            &h,
            "alter table credentials_test alter tested_at set default '-infinity'",
        )
        .await;
        let claim = async || {
            h.ledger
                .claim_credentials_test("spare", HOUR, true)
                .await
                .unwrap()
        };
        assert_eq!((claim().await, claim().await), (true, false));
        let age =
            sqlx::query("update credentials_test set tested_at = tested_at - interval '1 hour'");
        age.execute(&h.pool).await.unwrap();
        let (first, second) = tokio::join!(claim(), claim());
        assert_ne!(first, second);

        for (provider, minutes) in [("busy", 5), ("spare", 65)] {
            Sent {
                provider,
                ..Sent::new(1, None)
            }
            .ago(minutes)
            .insert(&h)
            .await;
        }
        collect(&h).await;
        assert!(h.ledger.has_recent_sends("busy", HOUR).await.unwrap());
        assert!(!h.ledger.has_recent_sends("spare", HOUR).await.unwrap());
    });
}

#[tokio::test]
async fn a_restricted_account_is_a_warning_that_an_acknowledgement_ends_until_it_changes() {
    let world = World::new().await;
    execute(
        &world,
        "alter table credentials_test alter tested_at set default '-infinity'",
    )
    .await;
    let mut config = config(&world);
    let stage = Arc::new(AtomicUsize::new(0));
    let shared = stage.clone();
    let ses = Fake::serve(move |_, _| {
        let stage = shared.load(SeqCst);
        Reply::json(
            200,
            json!({ "ProductionAccessEnabled": stage > 0, "SendingEnabled": stage != 1 }),
        )
    });
    add_provider(&mut config, "ses", SES, &ses.await);
    let stuck = async || {
        findings(
            &world
                .nuncio(&config, &["list", "--stuck", "--json"])
                .await
                .stdout,
        )
    };
    let test_until = async |expected: &[&str]| {
        execute(
            &world,
            "update credentials_test set tested_at = '-infinity'",
        )
        .await;
        let worker = world.start(&config).await;
        wait_until("the account is tested", async || {
            (stuck().await == expected).then_some(())
        })
        .await;
        worker.stop().await;
    };
    let warning = ["warning account_restricted - 0"];
    test_until(&warning).await;

    let ack = [
        "ack",
        "account_restricted",
        "--provider",
        "ses",
        "--reason",
        "staging",
        "--by",
        "ann",
    ];
    assert_eq!(world.nuncio(&config, &ack).await.code, Some(0));
    execute(
        &world,
        "update credentials_test set restricted_since = restricted_since - interval '1 year'",
    )
    .await;
    execute(
        &world,
        "update acknowledgement set at = at - interval '1 year'",
    )
    .await;
    assert_eq!(stuck().await, [""; 0]);

    stage.store(1, SeqCst);
    test_until(&warning).await;
    stage.store(2, SeqCst);
    test_until(&[]).await;
}
