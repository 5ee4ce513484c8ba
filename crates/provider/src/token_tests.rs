//! Token lifetimes and token errors.

use reqwest::header::HeaderMap;
use serde_json::json;

use super::*;

fn service(secrets: &[&str]) -> TokenSource {
    let url = "https://login.example/token".parse().expect("a URL");
    let secrets = secrets.iter().map(|secret| (*secret).into()).collect();
    TokenSource::new(Request::get(url), secrets)
}

#[test]
fn a_token_is_renewed_before_it_expires_and_soon_if_it_has_no_expiry() {
    let requested_at = Instant::now();
    for (life, kept) in [
        (json!(3600), 3540),
        (json!("3600"), 3540),
        (json!(100), 80),
        (json!(0), 0),
        (json!(null), 240),
        (json!(-1), 240),
        (json!(1e300), 240),
    ] {
        let body = json!({ "access_token": "t", "expires_in": life }).to_string();
        let response = Response::new(200, HeaderMap::new(), body);
        let TokenIssuer::OAuth(service) = service(&[]).from else {
            panic!("it is a service");
        };
        let grant = service.read(&response).expect("it has a token");
        let token = Token::of(grant, 1, requested_at);
        assert_eq!((token.renewed - requested_at).as_secs(), kept, "{life}");
    }
}

#[test]
fn a_secret_that_contains_another_is_redacted_completely() {
    for (body, expected) in [
        ("no: secret-and-more", "HTTP 401: no: ***"),
        (r#"{"error":"","asked":"secret"}"#, "HTTP 401"),
    ] {
        let response = Response::new(401, HeaderMap::new(), body);
        let error = service(&["secret", "secret-and-more"]).is_granted(&response);
        let error = error.expect_err("it is refused");
        assert!(error.ends_with(expected), "{error}");
    }
}
