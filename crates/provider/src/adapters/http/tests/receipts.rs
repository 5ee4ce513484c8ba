//! Configured receipts: authentication, formats and statuses.

use std::time::{Duration, SystemTime};

use aws_lc_rs::hmac;
use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;
use serde_json::json;
use url::Url;

use super::*;
use crate::listing::PageQuery;
use crate::{WebhookAction, WebhookError, WebhookRequest, settings};
use nuncio_domain::evidence::capability::ReceiptSupport;
use nuncio_domain::evidence::receipt::{Delivery, Receipt};
use nuncio_toml::{self as section, ParseContext};

const URL: &str = "https://hooks.example/receipts/p";
const TOKEN: &str = "auth = { query = { token = 's e&cret' } }\nreference = '$.ref'";
const WITH_TOKEN: &str = "token=s+e%26cret";

fn with_receipts(receipts: &str) -> Result<Provider, ConfigErrors> {
    let toml = format!(
        r#"[providers.p]
        kind = "http"
        statuses = {{ delivered = "ok", undelivered = ["failed", 2], opted_out = "stop", ignored = "open", forwarded = ["sent", "Soft_Bounce"], causes = {{ route = [8, "No_Route"], recipient = 3, unclear = 2 }} }}
        [providers.p.send]
        url = "https://p.example/"
        json = {{ to = "{{{{ to }}}}", ref = "{{{{ send_key }}}}" }}
        answers = [{{ id = "$.id", means = "accepted" }}]
        [providers.p.listing]
        url = "https://p.example/log?page={{{{ page }}}}"
        records = "$"
        page_size = 2
        settle = "1m"
        retention = "1d"
        id = "$.id"
        to = "$.to"
        at = "$.at"
        [providers.p.receipts]
        id = "$.id"
        status = "$.state"
        error_code = "$.err"
        {receipts}"#
    );
    section::parse(
        "test.toml",
        &toml,
        ParseContext::new(&|_| None),
        |mut file| settings::all(settings::read_all(&mut file, |_| URL.parse().ok())).pop(),
    )
}

fn post(
    receipts: &str,
    query: &str,
    headers: &[(&str, &str)],
    body: &str,
) -> Result<Vec<Receipt>, WebhookError> {
    let provider = with_receipts(receipts).unwrap_or_else(|errors| panic!("{errors}"));
    post_to(&provider, query, headers, body)
}

fn post_to(
    provider: &Provider,
    query: &str,
    headers: &[(&str, &str)],
    body: &str,
) -> Result<Vec<Receipt>, WebhookError> {
    let webhook = WebhookRequest {
        url: &Url::parse(&format!("{URL}?{query}")).expect("a URL"),
        headers: &response(200, headers, "").headers,
        body: body.as_bytes(),
        now: SystemTime::UNIX_EPOCH,
        fetched: &[],
    };
    match provider.adapter.receipts(&webhook)? {
        WebhookAction::Receipts(receipts) => Ok(receipts),
        WebhookAction::Fetch(_) => panic!("nothing is fetched"),
    }
}

fn sign(body: &str) -> hmac::Tag {
    hmac::sign(
        &hmac::Key::new(hmac::HMAC_SHA256, b"secret"),
        body.as_bytes(),
    )
}

#[test]
fn json_batches_forms_and_queries_yield_the_same_receipt() {
    let event = json!({"id": "m1", "ref": KEY, "state": 2, "err": 34});
    let form = format!("id=m1&ref={KEY}&state=2&err=34");
    let nested = format!("{TOKEN}\nrecords = '$.events'");
    for (config, query, body) in [
        (TOKEN, String::new(), event.to_string()),
        (TOKEN, String::new(), json!([event]).to_string()),
        (
            &nested,
            String::new(),
            json!({"events": [event]}).to_string(),
        ),
        (TOKEN, String::new(), form.clone()),
        (TOKEN, form, String::new()),
        (
            TOKEN,
            format!("ref={KEY}&state=ok"),
            "id=m1&state=2&err=34".into(),
        ),
    ] {
        let receipts =
            post(config, &format!("{WITH_TOKEN}&{query}"), &[], &body).expect("accepted");
        let [receipt] = &receipts[..] else {
            panic!("{receipts:?}")
        };
        assert_eq!(
            (receipt.reference, receipt.provider_id.as_deref()),
            (KEY.parse().ok(), Some("m1"))
        );
        assert_eq!(
            (receipt.delivery, receipt.error_code.as_deref()),
            (Delivery::Undelivered, Some("34"))
        );
    }
}

#[test]
fn a_forwarded_message_has_a_code_only_if_it_is_deferred() {
    for (state, code, expected) in [
        ("sent", "", None),
        ("sent", "250", None),
        ("sent", "2.0.0", None),
        ("sent", "4.7.28", Some("4.7.28")),
        ("Soft_Bounce", "", Some("deferred")),
    ] {
        let body = format!("id=m1&state={state}&err={code}");
        let receipts = post(TOKEN, WITH_TOKEN, &[], &body).expect("accepted");
        assert_eq!(receipts[0].delivery, Delivery::Forwarded);
        assert_eq!(receipts[0].error_code.as_deref(), expected, "{body}");
    }
}

#[test]
fn each_kind_of_authentication_rejects_missing_and_wrong_credentials() {
    let body = "id=m1&state=ok";
    let (hex, base64) = (
        format!("v1={}", hex::encode(sign(body))),
        format!("v1={}", STANDARD.encode(sign(body))),
    );
    let other = format!("v1={}", hex::encode(sign("id=m2&state=ok")));
    let hmac = "hmac = { header = 'X-Sig', secret = 'secret', prefix = 'v1=' }";
    for (auth, header, right, wrong) in [
        (
            "auth = { bearer = 'secret' }",
            "authorization",
            "Bearer secret",
            "Bearer secre",
        ),
        (
            "auth = { basic = { user = 'a', password = 'b' } }",
            "authorization",
            "Basic YTpi",
            "Basic YTpj",
        ),
        (
            "auth = { header = 'X-Token', value = 'secret' }",
            "x-token",
            "secret",
            "secrets",
        ),
        (hmac, "x-sig", &hex, &other),
        (hmac, "x-sig", &base64, "v1="),
    ] {
        assert_eq!(
            post(auth, "", &[(header, right)], body).expect(auth).len(),
            1
        );
        for headers in [&[(header, wrong)][..], &[]] {
            assert!(
                matches!(
                    post(auth, "", headers, body),
                    Err(WebhookError::Unauthenticated(_))
                ),
                "{auth}"
            );
        }
    }
    for query in ["", "token=", "token=s+e", "other=s+e%26cret"] {
        assert!(
            matches!(
                post(TOKEN, query, &[], body),
                Err(WebhookError::Unauthenticated(_))
            ),
            "{query}"
        );
    }
}

#[test]
fn a_signature_of_the_body_does_not_authenticate_the_query() {
    let config = "hmac = { header = 'X-Sig', secret = 'secret' }\nreference = '$.ref'";
    let signed =
        |query: &str, body| post(config, query, &[("x-sig", &hex::encode(sign(body)))], body);
    assert!(signed("id=m1&state=stop", "").is_err());
    assert_eq!(
        signed(&format!("ref={KEY}"), "id=m1&state=stop").expect("accepted")[0].reference,
        None
    );
}

#[test]
fn a_failure_has_the_cause_of_its_code_or_else_of_its_status() {
    for (state, code, cause) in [
        ("failed", "8", "route"),
        ("failed", "NO_ROUTE", "route"),
        ("failed", "77", ""),
        ("failed", "", "unclear"),
        ("failed", "blocked as spam", ""),
        ("stop", "", "refused"),
        ("sent", "", ""),
        ("failed", "552 5.2.2 full", "recipient"),
        ("failed", "550 your IP is blocked", "route"),
        ("failed", "BLOCKED_BY_NETWORK", ""),
        ("2", "SPAM", "unclear"),
        ("2", "", "unclear"),
        ("2", "3", "recipient"),
        ("2", "stop", "refused"),
        ("sent", "8", ""),
    ] {
        let event = json!({"id": "m", "state": state, "err": code}).to_string();
        let receipts = post(TOKEN, WITH_TOKEN, &[], &event).expect("accepted");
        assert_eq!(
            receipts[0].cause.map_or("", |it| it.as_str()),
            cause,
            "{event}"
        );
    }
}

#[test]
fn an_unreadable_event_is_rejected_alone_and_skipped_in_a_batch() {
    let events = |body: serde_json::Value| post(TOKEN, WITH_TOKEN, &[], &body.to_string());
    for unreadable in [
        json!({"id": "m", "state": TO}),
        json!({"id": "m"}),
        json!({"state": "ok"}),
    ] {
        let error = events(unreadable.clone()).expect_err("rejected");
        assert!(
            matches!(&error, WebhookError::InvalidPayload(text) if !text.contains(&TO[1..])),
            "{error}"
        );
        let batch = events(json!([unreadable, {"id": "m", "state": "STOP"}])).expect("accepted");
        assert!(matches!(&batch[..], [receipt] if receipt.opted_out));
    }
    assert_eq!(events(json!({"id": "m", "state": "open"})), Ok(Vec::new()));
}

#[test]
fn receipts_need_authentication_and_are_awaited_only_by_reference() {
    for auth in [
        "",
        "auth = { query = {} }",
        "auth = { bearer = 'a' }\nhmac = { header = 'X', secret = 'b' }",
    ] {
        let errors = with_receipts(auth).err().expect("invalid").to_string();
        assert!(errors.contains("receipts.auth"), "{errors}");
    }
    let support = |receipts: &str| {
        with_receipts(receipts)
            .expect("valid")
            .adapter
            .capability()
            .receipts
    };
    assert_eq!(support("auth = { bearer = 'a' }"), ReceiptSupport::ById);
    let within = Duration::from_mins(1);
    assert_eq!(
        support(&format!("{TOKEN}\nwithin = '1m'")),
        ReceiptSupport::ByReference { within }
    );
    let template = with_receipts(TOKEN).expect("valid").template;
    assert_eq!(
        template.as_json().keys().collect::<Vec<_>>(),
        ["kind", "send"]
    );
}

#[test]
fn random_payloads_yield_only_identified_receipts_and_records() {
    let provider = with_receipts(TOKEN).expect("valid");
    let listing = provider.adapter.listing().expect("a listing");
    let values = [
        json!(null),
        json!("ok"),
        json!(2),
        json!(-1e308),
        json!("\0"),
        json!(TO),
        json!(KEY),
        json!([]),
        json!("<@"),
    ];
    let period = &(DateTime::UNIX_EPOCH..DateTime::UNIX_EPOCH);
    let mut random = fastrand::Rng::with_seed(28);
    for _ in 0..2000 {
        let fields = ["id", "ref", "state", "err", "to", "at"].map(|name| {
            (
                name.to_owned(),
                values[random.usize(..values.len())].clone(),
            )
        });
        let mut body = serde_json::Value::from_iter(fields).to_string();
        if random.u8(..8) == 0 {
            body.remove(random.usize(..body.len()));
        }
        for receipt in post_to(&provider, WITH_TOKEN, &[], &body).unwrap_or_default() {
            assert!(
                receipt.reference.is_some() || receipt.provider_id.is_some(),
                "{body}"
            );
            assert!(!receipt.text.contains(&TO[1..]), "{body}");
        }
        if let Ok(page) = listing.page(
            &PageQuery {
                period,
                cursor: None,
            },
            &response(200, &[], &body),
        ) {
            assert_eq!(page.records.len() + page.unreadable as usize, 1, "{body}");
        }
    }
}
