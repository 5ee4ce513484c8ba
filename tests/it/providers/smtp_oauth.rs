//! SMTP with XOAUTH2, against a real relay and a fake token endpoint.

use nuncio::domain::send::outcome::label;
use serde_json::json;

use super::account::Account;
use super::smtp::Relay;
use crate::harness::fake::{Fake, Reply};

/// An account whose endpoint issues `tokens` in order, and then responds with `status`.
async fn account(
    relay: &Relay,
    tokens: &'static [&'static str],
    status: u16,
    more: &str,
) -> Account {
    let endpoint = Fake::serve(move |state, request| {
        let token = tokens.get(state.accepted.len());
        let form: serde_json::Map<_, _> = request
            .form()
            .into_iter()
            .map(|(name, value)| (name, json!(value)))
            .collect();
        state.accept("", "token", form.into());
        match token {
            Some(token) => Reply::json(200, json!({ "access_token": token, "expires_in": 3600 })),
            None => Reply::json(
                status,
                json!({ "error": "invalid_grant", "error_description": "refresh_secret" }),
            ),
        }
    })
    .await;
    let settings = format!(
        "kind = \"smtp\"\nurl = \"smtp://127.0.0.1:{}\"\nplain = true\n\
         [providers.p.auth]\nuser = \"billing@example.com\"\n\
         [providers.p.auth.oauth]\ntoken_url = \"FAKE/token\"\nclient_id = \"app\"\nclient_secret = \"env:APP_SECRET\"\n{more}",
        relay.port
    );
    Account::with_channel(
        &endpoint,
        "email",
        "from = \"billing@example.com\"",
        &settings,
    )
}

fn fetches(account: &Account) -> usize {
    account.fake.state().accepted.len()
}

#[tokio::test]
async fn concurrent_sessions_share_one_token_of_either_grant() {
    let mut relay = Relay::start(&["oauth"]).await;
    for (settings, expected) in [
        (
            "scope = \"smtp\"",
            json!({ "grant_type": "client_credentials", "scope": "smtp" }),
        ),
        (
            "refresh_token = \"env:REFRESH_SECRET\"",
            json!({ "grant_type": "refresh_token", "refresh_token": "refresh_secret" }),
        ),
    ] {
        let account = account(&relay, &["valid"], 400, settings).await;
        let (first, second) = tokio::join!(account.send(), account.send());
        assert_eq!(
            [label(&first), label(&second)],
            ["accepted"; 2],
            "{first:?}"
        );
        assert_eq!(relay.mail().await["to"], "ann@example.org");
        assert_eq!(fetches(&account), 1);
        assert_eq!(account.fake.state().accepted[0].request, expected);
    }
}

#[tokio::test]
async fn a_rejected_token_is_replaced_once_and_never_causes_doubt() {
    let relay = Relay::start(&["oauth"]).await;
    let table: [(&'static [&'static str], _, _, _); 5] = [
        (&["expired", "valid"], 400, "accepted", 2),
        (&["expired", "expired", "valid"], 400, "account_refused", 2),
        (&["expired"], 400, "account_refused", 2),
        (&[], 400, "account_refused", 1),
        (&[], 503, "unreachable", 1),
    ];
    for (tokens, status, expected, expected_fetches) in table {
        let account = account(
            &relay,
            tokens,
            status,
            "refresh_token = \"env:REFRESH_SECRET\"",
        )
        .await;
        let outcome = account.send().await;
        assert_eq!(
            (label(&outcome), fetches(&account)),
            (expected, expected_fetches),
            "{tokens:?}: {outcome:?}"
        );
        assert!(
            !format!("{outcome:?}").contains("refresh_secret"),
            "{outcome:?}"
        );
    }
}

#[tokio::test]
async fn a_token_that_expires_during_a_session_is_replaced_within_the_attempt() {
    let mut relay = Relay::start(&["oauth"]).await;
    let mut account = account(&relay, &["valid-1", "valid-2"], 400, "").await;
    for to in ["revoke@example.org", "ann@example.org", "bob@example.org"] {
        account.notification().to = to.into();
        assert_eq!(label(&account.send().await), "accepted", "{to}");
        assert_eq!(relay.mail().await["to"], to);
    }
    assert_eq!(fetches(&account), 2);
}

#[tokio::test]
async fn a_relay_without_xoauth2_is_a_fault_of_the_account() {
    let relay = Relay::start(&["plain"]).await;
    let account = account(&relay, &["valid"], 400, "").await;
    assert_eq!(
        (label(&account.send().await), fetches(&account)),
        ("account_refused", 1)
    );
}

#[tokio::test]
async fn a_token_too_long_for_the_auth_command_is_sent_as_a_second_step() {
    let relay = Relay::start(&["oauth"]).await;
    let tokens = ["expired", "valid"].map(|start| &*format!("{start:x<600}").leak());
    let account = account(&relay, tokens.to_vec().leak(), 400, "").await;
    let outcome = account.send().await;
    assert_eq!(
        (label(&outcome), fetches(&account)),
        ("accepted", 2),
        "{outcome:?}"
    );
}

#[tokio::test]
async fn a_client_without_a_secret_uses_the_latest_refresh_token_and_never_shows_it() {
    let relay = Relay::start(&["oauth"]).await;
    let endpoint = Fake::serve(|state, request| {
        let number = state.accepted.len();
        state.accept(
            "",
            "token",
            json!([request.header("authorization"), request.form()]),
        );
        match number {
            0 => Reply::json(
                200,
                json!({ "access_token": "old", "refresh_token": "renewed/1" }),
            ),
            1 => Reply::json(200, json!({ "access_token": "old" })),
            _ => Reply::text(400, "neither renewed/1 nor renewed%2F1"),
        }
    })
    .await;
    let settings = format!(
        "kind = \"smtp\"\nurl = \"smtp://127.0.0.1:{}\"\nplain = true\n\
         [providers.p.auth]\nuser = \"billing@example.com\"\n\
         [providers.p.auth.oauth]\ntoken_url = \"FAKE/token\"\nclient_id = \"app\"\nrefresh_token = \"env:REFRESH_SECRET\"\n",
        relay.port
    );
    let account = Account::with_channel(
        &endpoint,
        "email",
        "from = \"billing@example.com\"",
        &settings,
    );
    account.send().await;
    let outcome = format!("{:?}", account.send().await);
    assert!(outcome.contains("neither *** nor ***"), "{outcome}");
    let requests: Vec<_> = endpoint
        .state()
        .accepted
        .iter()
        .map(|it| it.request.clone())
        .collect();
    let expected = ["refresh_secret", "renewed/1", "renewed/1"].map(|token| {
        json!([
            "",
            [
                ["grant_type", "refresh_token"],
                ["client_id", "app"],
                ["refresh_token", token]
            ]
        ])
    });
    assert_eq!(requests, expected);
}
