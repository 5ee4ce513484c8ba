//! Mailgun: no deduplication, and a paginated event log.

use std::time::{Duration, SystemTime};

use aws_lc_rs::hmac;
use nuncio::domain::evidence::receipt::Delivery;
use nuncio::domain::send::outcome::LookupResult;
use nuncio::provider::WebhookError;
use nuncio::provider::client::Client;
use nuncio::provider::credentials::CredentialsTest;
use serde_json::{Value, json};

use super::account::{Account, accepted, found, json_fault, seconds, statuses_of};
use crate::harness::fake::{AcceptedMessage, Fake, FakeRequest, Fault, Reply, ServiceState};

pub(super) const SETTINGS: &str = r#"
kind = "mailgun"
domain = "mg.example.com"
api_key = "env:SENDING_KEY"
log_key = "env:READING_KEY"
receipts = { secret = "env:SIGNING_KEY" }
"#;

/// "api:sending_key", "api:reading_key"
const SENDING: &str = "Basic YXBpOnNlbmRpbmdfa2V5";
const READING: &str = "Basic YXBpOnJlYWRpbmdfa2V5";

fn mailgun(state: &mut ServiceState, request: &FakeRequest) -> Reply {
    let expected = if request.method == "POST" {
        SENDING
    } else {
        READING
    };
    if request.header("authorization") != expected {
        return Reply::text(401, "Forbidden");
    }
    match (&*request.method, &*request.path) {
        ("POST", "/v3/mg.example.com/messages") => {
            let form = request.form();
            let field = |name: &str| {
                form.iter()
                    .find(|(n, _)| n == name)
                    .map_or("", |(_, value)| value)
            };
            if field("to").is_empty() {
                return Reply::json(400, json!({ "message": "to parameter is missing" }));
            }
            let id = state.accept(field("v:ref"), field("to"), json!(form));
            Reply::json(
                200,
                json!({ "id": format!("<{id}>"), "message": "Queued. Thank you." }),
            )
        }
        // Two events a page, then an empty one.
        ("GET", "/v3/mg.example.com/events") => {
            assert_eq!(
                request.query_param("limit"),
                "25",
                "a larger page could exceed the response limit"
            );
            page(state, request, 0)
        }
        ("GET", path) => match path.strip_prefix("/v3/mg.example.com/events/") {
            Some(page_number) => page(state, request, page_number.parse().expect("a number")),
            None => Reply::text(404, ""),
        },
        _ => Reply::text(404, ""),
    }
}

fn page(state: &ServiceState, request: &FakeRequest, number: usize) -> Reply {
    let item = |taken: &AcceptedMessage| {
        json!({
            "event": "accepted", "timestamp": 1_766_000_000.25, "recipient": taken.to,
            "message": { "headers": { "message-id": taken.id } },
            "user-variables": { "ref": taken.reference }
        })
    };
    let items: Vec<Value> = state
        .log()
        .iter()
        .filter(|taken| taken.to == request.query_param("recipient"))
        .skip(2 * number)
        .take(2)
        .map(item)
        .collect();
    let next = format!(
        "http://{}/v3/mg.example.com/events/{}?recipient={}",
        request.header("host"),
        number + 1,
        request.query_param("recipient")
    );
    Reply::json(200, json!({ "items": items, "paging": { "next": next } }))
}

#[tokio::test]
async fn mailgun_gets_a_form_and_its_log_is_read_to_the_last_page() {
    let account = Account::open(mailgun, SETTINGS).await;
    assert_eq!(account.credentials().await, Ok(()));
    // The check covers the sending key as well as the log key.
    let other = SETTINGS.replace("SENDING_KEY", "OTHER_KEY");
    let other = Account::new(&account.fake, &other);
    assert!(other.credentials().await.is_err());
    assert_eq!(account.look_up().await, LookupResult::Absent);
    for other in ["a", "b", "c"] {
        account
            .fake
            .state()
            .accept(other, "ann@example.org", Value::Null);
    }
    assert_eq!(account.look_up().await, LookupResult::Absent);
    account.send_with_lost_response().await;
    assert_eq!(account.look_up().await, found(&["id-4"]));
    assert_eq!(account.send().await, accepted("id-5"));
    assert_eq!(
        account.fake.state().accepted[3].request,
        json!([
            ["from", "Billing <billing@example.com>"],
            ["to", "ann@example.org"],
            ["subject", "Your invoice"],
            ["text", "It is in your account."],
            ["v:ref", account.reference()],
            ["o:suppress-headers", "X-Mailgun-Variables"],
            ["h:Auto-Submitted", "auto-generated"]
        ])
    );
}

#[tokio::test]
async fn mailgun_lookup_tries_the_original_and_lowercase_address() {
    let mut account = Account::open(mailgun, SETTINGS).await;
    account.notification().to = "Ann@example.org".into();
    let reference = account.reference();
    for to in ["Ann@example.org", "ann@example.org"] {
        account.fake.state().accepted.clear();
        assert_eq!(account.look_up().await, LookupResult::Absent);
        account.fake.state().accept("other", to, Value::Null);
        account.fake.state().accept(&reference, to, Value::Null);
        assert_eq!(account.look_up().await, found(&["id-2"]), "{to}");
    }
}

#[tokio::test]
async fn an_unattributed_mailgun_event_fails_the_lookup() {
    let account = Account::open(mailgun, SETTINGS).await;
    let look_up = async |at: u64, more: Value| {
        let mut event = json!({ "event": "accepted", "timestamp": at });
        event
            .as_object_mut()
            .expect("an object")
            .extend(more.as_object().expect("an object").clone());
        let next = account.fake.url.join("/v3/mg.example.com/events/9");
        let paging = json!({ "next": next.expect("a URL").as_str() });
        let page = json!({ "items": [event], "paging": paging });
        account.fake.inject(json_fault(200, page));
        account.look_up().await
    };
    let now = seconds(SystemTime::now());
    for no_variables in [json!({}), json!({ "user-variables": {} })] {
        let result = look_up(now, no_variables.clone()).await;
        assert!(matches!(result, LookupResult::Failed { .. }), "{result:?}");
        // An event outside the time window belongs to another email.
        let later = look_up(now + 3600, no_variables).await;
        assert_eq!(later, LookupResult::Absent);
    }
    let other = json!({ "user-variables": { "order": "7" } });
    assert_eq!(look_up(now, other).await, LookupResult::Absent);
    // An event without a message id still counts.
    let ours = json!({ "user-variables": { "ref": account.reference() } });
    assert_eq!(look_up(now, ours).await, found(&[&account.reference()]));
}

#[tokio::test]
async fn mailgun_errors_are_classified_and_failed_lookups_prove_nothing() {
    let account = Account::open(mailgun, SETTINGS).await;
    let error = |status, message: &str| json_fault(status, json!({ "message": message }));
    let table = [
        (
            error(400, "'to' parameter is not a valid address"),
            "refused",
        ),
        (
            error(400, "Domain mg.example.com is not allowed to send"),
            "account_refused",
        ),
        (
            Fault::Refuse(Reply::text(401, "Forbidden")),
            "account_refused",
        ),
        (error(429, "try again after 5 seconds"), "throttled"),
        // Emails have been sent despite this response.
        (
            Fault::ReplaceResponse(Reply::text(502, "<html>")),
            "server_error",
        ),
        (error(200, "Queued"), "unintelligible"),
        (Fault::LoseRequest, "connection_lost"),
    ];
    account.assert_outcomes(table).await;
    let elsewhere = json!({
        "items": [{ "event": "accepted" }], "paging": { "next": "https://evil.example/v3/events" }
    });
    let faults = [
        Fault::Refuse(Reply::text(401, "Forbidden")),
        error(429, "slower"),
        json_fault(200, json!({})),
        json_fault(200, elsewhere),
    ];
    account.assert_lookups_fail(faults).await;
}

#[tokio::test]
async fn a_401_from_mailgun_suggests_the_region() {
    let server = Fake::serve(|_, _| Reply::text(401, "Forbidden")).await;
    let account = Account::new(&server, SETTINGS);
    let sent = format!("{:?}", account.send().await);
    assert!(sent.contains("`region`"), "{sent}");
    let client = Client::new().unwrap();
    let CredentialsTest::Failed(error) = account.provider().test_credentials(&[], &client).await
    else {
        panic!("the test passed");
    };
    assert!(error.text.contains("`region`"), "{error}");
}

#[tokio::test]
async fn mailgun_receipts_require_a_recent_signature() {
    let account = Account::open(mailgun, SETTINGS).await;
    let now = seconds(SystemTime::now());
    let post = |timestamp: u64, key: &str, data: Value| {
        let key = hmac::Key::new(hmac::HMAC_SHA256, key.as_bytes());
        let signature = hmac::sign(&key, format!("{timestamp}token").as_bytes());
        let signature = hex::encode(signature);
        json!({
            "signature": { "timestamp": timestamp.to_string(), "token": "token", "signature": signature },
            "event-data": data
        })
        .to_string()
    };
    let event = |kind: &str, more: &str, reason: &str| {
        json!({
            "event": kind, "severity": more, "reason": reason, "timestamp": 1_766_000_000.5,
            "message": { "headers": { "message-id": "id-1" } },
            "user-variables": { "ref": account.reference() }
        })
    };
    let delivered = event("delivered", "", "");
    let forged = account.post("", &[], &post(now, "guess", delivered.clone()));
    assert_eq!(
        forged,
        Err(WebhookError::Unauthenticated("wrong signature"))
    );
    let old = account.post(
        "",
        &[],
        &post(now - 86_400, "signing_key", delivered.clone()),
    );
    assert!(
        matches!(old, Err(WebhookError::Unauthenticated(_))),
        "{old:?}"
    );
    let late = SystemTime::now() + Duration::from_hours(8);
    let receipts = account.post_at(late, "", &[], &post(now, "signing_key", delivered));
    let receipts = receipts.expect("Mailgun retries for eight hours");
    assert_eq!(receipts[0].reference, account.reference().parse().ok());
    assert_eq!(receipts[0].provider_id.as_deref(), Some("id-1"));
    let statuses = |kind, more, reason| {
        statuses_of(account.post(
            "",
            &[],
            &post(now, "signing_key", event(kind, more, reason)),
        ))
    };
    assert_eq!(
        statuses("failed", "temporary", "generic"),
        [(Delivery::Forwarded, false)]
    );
    assert_eq!(
        statuses("failed", "permanent", "bounce"),
        [(Delivery::Bounced, false)]
    );
    assert_eq!(
        statuses("failed", "permanent", "suppress-unsubscribe"),
        [(Delivery::Undelivered, true)]
    );
    assert_eq!(
        statuses("complained", "", ""),
        [(Delivery::Complained, false)]
    );
    assert_eq!(statuses("opened", "", ""), []);
}
