//! OAuth: a gateway that requires a token, and its token endpoint.

use std::time::Duration;

use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;
use futures_util::future::join_all;
use nuncio::domain::send::outcome::{LookupResult, Outcome, label};
use nuncio::provider::client::{Client, RequestFailure};
use serde_json::json;
use tokio::net::TcpListener;

use crate::harness::fake::{AcceptedMessage, Fake, FakeRequest, Fault, Reply, ServiceState};
use crate::harness::wording::normalize;
use crate::providers::account::{Account, accepted, json_fault};

const SETTINGS: &str = r#"
kind = "http"
auth = { oauth = { token_url = "FAKE/token", client_id = "ann:1", client_secret = "env:SMS_SECRET", scope = "sms send", audience = "https://api.example", form = { resource = "r" } } }
[providers.p.send]
url = "FAKE/send"
json = { messages = [{ to = "{{ to }}", ref = "{{ send_key }}" }] }
answers = [{ id = "$.id", means = "accepted" }]
[providers.p.lookup]
by = "reference"
url = "FAKE/log?ref={{ send_key }}"
records = "$.found"
reference = "$.ref"
id = "$.id"
settle = "1m"
retention = "1d"
"#;

/// The recipient under which the fake records issued tokens. Only the latest is valid, unless revoked.
const TOKEN: &str = "a token";

fn tokens(state: &ServiceState) -> usize {
    state
        .accepted
        .iter()
        .filter(|taken| taken.to == TOKEN)
        .count()
}

fn sent(state: &ServiceState) -> usize {
    state.accepted.len() - tokens(state)
}

fn gateway(state: &mut ServiceState, request: &FakeRequest) -> Reply {
    if request.path == "/token" {
        let pair = STANDARD.encode("ann%3A1:sms_secret");
        let in_body = request
            .form()
            .iter()
            .any(|(name, value)| name == "client_secret" && value == "sms_secret");
        if request.header("authorization") != format!("Basic {pair}") && !in_body {
            return Reply::json(401, json!({ "error": "invalid_client" }));
        }
        let token = state.accept("", TOKEN, json!(request.form()));
        return Reply::json(200, json!({ "access_token": token, "expires_in": "3600" }));
    }
    let last = state.accepted.iter().rfind(|taken| taken.to == TOKEN);
    let is_valid = last.is_some_and(|token| {
        token.reference.is_empty()
            && request.header("authorization") == format!("Bearer {}", token.id)
    });
    if !is_valid {
        return Reply::text(401, "who are you?");
    }
    if request.path == "/log" {
        let ours = |taken: &&AcceptedMessage| taken.reference == request.query_param("ref");
        let record = |taken: &AcceptedMessage| json!({ "ref": taken.reference, "id": taken.id });
        let found: Vec<_> = state.accepted.iter().filter(ours).map(record).collect();
        return Reply::json(200, json!({ "found": found }));
    }
    let message = &request.json()["messages"][0];
    let text = |name: &str| message[name].as_str().expect("a string").to_owned();
    Reply::json(
        200,
        json!({ "id": state.accept(&text("ref"), &text("to"), json!({})) }),
    )
}

/// Revokes every token issued so far.
fn revoke_tokens(account: &Account) {
    for taken in &mut account.fake.state().accepted {
        if taken.to == TOKEN {
            taken.reference = "revoked".into();
        }
    }
}

async fn send_concurrently(account: &Account, messages: usize) {
    for outcome in join_all((0..messages).map(|_| account.send())).await {
        assert_eq!(label(&outcome), "accepted", "{outcome:?}");
    }
}

#[tokio::test]
async fn concurrent_sends_and_lookups_share_one_token() {
    let account = Account::open(gateway, SETTINGS).await;
    send_concurrently(&account, 32).await;
    {
        let state = account.fake.state();
        assert_eq!((tokens(&state), sent(&state)), (1, 32));
        assert_eq!(
            state.accepted[0].request,
            json!([
                ["grant_type", "client_credentials"],
                ["scope", "sms send"],
                ["audience", "https://api.example"],
                ["resource", "r"]
            ])
        );
    }
    let LookupResult::Found(ids) = account.look_up().await else {
        panic!("the lookup should find the messages");
    };
    assert_eq!(ids.len(), 32);
    assert_eq!(tokens(&account.fake.state()), 1);
    assert_eq!(account.credentials().await, Ok(()));
}

#[tokio::test]
async fn a_revoked_token_is_renewed_once_without_duplicate_sends() {
    let account = Account::open(gateway, SETTINGS).await;
    assert_eq!(account.send().await, accepted("id-2"));
    revoke_tokens(&account);
    send_concurrently(&account, 32).await;
    {
        let state = account.fake.state();
        assert_eq!((tokens(&state), sent(&state)), (2, 33));
    }
    revoke_tokens(&account);
    assert!(matches!(account.look_up().await, LookupResult::Found(_)));
    assert_eq!(tokens(&account.fake.state()), 3);
}

#[tokio::test]
async fn a_rejected_fresh_token_is_not_retried() {
    let account = Account::open(gateway, SETTINGS).await;
    account.fake.inject(Fault::ReplaceResponse(granted("one")));
    account.fake.inject(json_fault(401, json!({})));
    account.fake.inject(Fault::ReplaceResponse(granted("two")));
    account.fake.inject(json_fault(401, json!({})));
    assert_eq!(label(&account.send().await), "account_refused");
    let state = account.fake.state();
    assert_eq!((tokens(&state), sent(&state)), (2, 0));
}

#[tokio::test]
async fn a_401_classified_as_unknown_is_not_retried() {
    let doubtful = SETTINGS.replace(
        "answers = [",
        "answers = [{ status = 401, means = \"unknown\" }, ",
    );
    let account = Account::open(gateway, &doubtful).await;
    assert_eq!(label(&account.send().await), "accepted");
    revoke_tokens(&account);
    assert_eq!(label(&account.send().await), "server_error");
    {
        let state = account.fake.state();
        assert_eq!((tokens(&state), sent(&state)), (1, 1));
    }
    // The next send fetches a valid token.
    assert_eq!(label(&account.send().await), "accepted");
}

fn granted(token: &str) -> Reply {
    Reply::json(200, json!({ "access_token": token, "expires_in": 3600 }))
}

#[tokio::test]
async fn a_failed_token_fetch_sends_nothing_and_reports_the_cause() {
    let account = Account::open(gateway, SETTINGS).await;
    let repeated = json!({ "error": "invalid_client", "error_description": "not sms_secret" });
    for (fault, expected, expected_text) in [
        (
            json_fault(401, repeated),
            "account_refused",
            "invalid_client not ***",
        ),
        (
            json_fault(400, json!({ "error": "invalid_scope" })),
            "account_refused",
            "invalid_scope",
        ),
        (json_fault(302, json!({})), "account_refused", "HTTP 302"),
        (
            json_fault(200, json!({ "token": "hush" })),
            "account_refused",
            "no access_token",
        ),
        (json_fault(429, json!({})), "throttled", "HTTP 429"),
        (json_fault(503, json!({})), "unreachable", "HTTP 503"),
        (
            Fault::LoseResponse,
            "unreachable",
            "no token could be fetched",
        ),
    ] {
        account.fake.inject(fault);
        let outcome = account.send().await;
        let Outcome::NotSent { text, .. } = &outcome else {
            panic!("{expected}: {outcome:?}");
        };
        assert_eq!(label(&outcome), expected, "{text}");
        assert!(
            text.contains(expected_text) && !text.contains("hush"),
            "{text}"
        );
        assert_eq!(sent(&account.fake.state()), 0);
    }
    let wrong = SETTINGS.replace("env:SMS_SECRET", "env:OTHER");
    let wrong_account = Account::new(&account.fake, &wrong);
    let error = wrong_account
        .credentials()
        .await
        .expect_err("the secret is wrong");
    assert!(error.contains("invalid_client"), "{error}");
}

#[tokio::test]
async fn client_credentials_can_be_sent_in_the_request_body() {
    let in_body = SETTINGS.replace("scope = ", "client_auth = \"body\", scope = ");
    let account = Account::open(gateway, &in_body).await;
    send_concurrently(&account, 1).await;
    let state = account.fake.state();
    let form = &state.accepted[0].request;
    assert_eq!(form[1], json!(["client_id", "ann:1"]));
    assert_eq!(form[2], json!(["client_secret", "sms_secret"]));
}

#[tokio::test]
async fn a_token_fetch_gets_half_of_the_request_timeout() {
    let silent = TcpListener::bind("127.0.0.1:0").await.expect("a free port");
    let address = silent.local_addr().expect("a local address");
    let fake = Fake::serve(gateway).await;
    let token_url = format!("http://{address}/token");
    let account = Account::new(&fake, &SETTINGS.replace("FAKE/token", &token_url));
    let client = Client::new().expect("TLS is available");
    let limit = Duration::from_millis(600);
    let failure = client.exchange(account.request(), limit).await;
    let Err(RequestFailure::NoToken { text, .. }) = failure else {
        panic!("the token fetch should fail");
    };
    insta::assert_snapshot!(normalize(&text), @"no token could be fetched: no complete response within 0.3 s");
}
