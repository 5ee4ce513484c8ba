//! `[intake]` and `[outbox]`.

use super::*;

/// SHA-256 of "secret".
const HASH: &str = "2bb80d537b1da3e38bd30361aa855686bde0eacd7162fef6a25fe97bf527a25b";

#[test]
fn each_caller_has_a_token_hash_and_its_own_channels() {
    assert!(parse_valid(MINIMAL).intake.is_none());
    let text = format!(
        "{MINIMAL}\n[intake]\nlisten = \"0.0.0.0:8082\"\n[intake.tokens.shop]\n\
         sha256 = [\"{HASH}\", \"{}\"]\nrate = \"5/s\"\n",
        HASH.replace('2', "3")
    );
    let intake = parse_valid(&text).intake.expect("a section");
    let shop = &intake.callers[0];
    assert_eq!((&*shop.name, shop.tokens.len()), ("shop", 2));
    assert_eq!(shop.channels.len(), 1, "all, where none is named");
}

#[test]
fn a_non_loopback_intake_requires_tokens() {
    let intake = |lines: &str| format!("{MINIMAL}\n[intake]\n{lines}\n");
    assert!(
        parse_valid(&intake(""))
            .intake
            .expect("a section")
            .callers
            .is_empty()
    );
    for (lines, expected) in [
        ("listen = \"0.0.0.0:8082\"", "callers need tokens"),
        (
            "tokens.shop = { sha256 = \"secret\" }",
            "expected the SHA-256 of a token",
        ),
        (
            "listen = \"127.0.0.1:8080\"",
            "intake: listens on 127.0.0.1:8080, which `http` already uses",
        ),
        ("tokens = {}", "is empty: add a token"),
        ("tokens.shop = {}", "intake.tokens.shop.sha256: is missing"),
        ("tokens.Shop = {}", "a name must have 1 to 63 characters"),
    ] {
        let text = errors_of(&intake(lines));
        assert!(text.contains(expected), "{text}");
        assert!(!text.contains("secret\""), "{text}");
    }
    let text = errors_of(&intake(&format!(
        "tokens.shop = {{ sha256 = \"{HASH}\", channels = [\"fax\"] }}"
    )));
    assert!(text.contains("there is no channel \"fax\""), "{text}");
}

#[test]
fn an_outbox_has_a_database() {
    let outbox = |lines: &str| format!("{MINIMAL}\n[outbox.shop]\n{lines}\n");
    let config = parse_valid(&outbox("url = \"postgres://db/shop?sslmode=disable\""));
    let shop = &config.outboxes[0];
    assert_eq!((&*shop.name, &*shop.schema), ("shop", "nuncio"));
    for (lines, expected) in [
        ("", "outbox.shop.url: is missing"),
        (
            "url = \"mysql://db/shop\"",
            "not a URL that begins with postgres://",
        ),
    ] {
        let text = errors_of(&outbox(lines));
        assert!(text.contains(expected), "{text}");
    }
}
