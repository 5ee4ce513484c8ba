//! Secrets in request fields.

use super::*;

/// The test environment's value of `env:PASSWORD`.
const HELD: &str = "secret PASSWORD";

#[test]
fn a_secret_can_be_a_form_or_json_field_and_is_not_hashed() {
    for (fields, expected) in [
        (
            "form = { to = \"{{ to }}\", password = \"PLACE\" }",
            "password=secret%20PASSWORD&to=%2B4915112345678".to_owned(),
        ),
        (
            "json = { to = \"{{ to }}\", auth = [{ password = \"PLACE\" }] }",
            format!(r#"{{"auth":[{{"password":"{HELD}"}}],"to":"{TO}"}}"#),
        ),
    ] {
        let with = |secret: &str| {
            let fields = fields.replace("PLACE", secret);
            let adapter = sending(&format!("url = \"https://p.example/\"\n{fields}"));
            request(&*adapter, &content("x")).expect("request")
        };
        let request = with("env:PASSWORD");
        assert_eq!(body(&request), expected);
        // The hash survives a rotation, and cannot be used to guess the password.
        assert_ne!(request.hash(), with(HELD).hash());
        let hashed = request.without_secrets.as_deref().expect("it has a secret");
        let hashed = body(hashed);
        assert!(
            hashed.contains("PASSWORD") && !hashed.contains("secret"),
            "{hashed}"
        );
    }
}

#[test]
fn an_environment_variable_is_never_sent_as_its_name() {
    for send in [
        "url = \"https://p.example/env:SMS_PATH\"\njson = { to = \"{{ to }}\" }",
        "url = \"https://p.example/?password=env:SMS_PASSWORD\"\njson = { to = \"{{ to }}\" }",
        "url = \"https://p.example/\"\nheaders = { X-Key = \"env:SMS_KEY\" }\njson = { to = \"{{ to }}\" }",
        "url = \"https://p.example/\"\njson = { to = \"{{ to }}\", auth = \"Key env:SMS_KEY\" }",
        "url = \"https://p.example/\"\nform = { to = \"{{ to }}\", password = \"${SMS_PASSWORD}\" }",
        "url = \"https://p.example/\"\ncontent_type = \"text/xml\"\nbody = \"<to>{{ to }}</to><pw>env:SMS_PASSWORD</pw>\"",
    ] {
        let error = errors(&format!("[providers.p.send]\n{send}\n{ACCEPTING}"));
        assert!(error.contains("1 error"), "{send}: {error}");
        assert!(
            error.contains("env:") || error.contains("placeholder"),
            "{send}: {error}"
        );
    }
}

#[test]
fn a_password_is_the_only_secret_that_may_be_empty() {
    let with = |auth: &str| {
        let send = "url = \"https://p.example/\"\njson = { to = \"{{ to }}\" }";
        errors(&format!(
            "auth = {auth}\n[providers.p.send]\n{send}\n{ACCEPTING}"
        ))
    };
    assert_eq!(with("{ basic = { user = \"key\", password = \"\" } }"), "");
    assert!(with("{ basic = { user = \"\", password = \"x\" } }").contains("user: is empty"));
    assert!(with("{ bearer = \"\" }").contains("bearer: is empty"));
    assert!(with("{ query = { key = \"\" } }").contains("key: is empty"));
}
