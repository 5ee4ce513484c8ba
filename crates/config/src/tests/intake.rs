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
            "intake.listen: has the address of `http.listen`, so callers need tokens",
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

/// A configuration with the email channel `mail`, and these lines in `[intake]`.
fn with_email(lines: &str) -> String {
    format!(
        "{MINIMAL}\n[channels.mail]\nkind = \"email\"\npolicy = \"at-most-once\"\nproviders = [\"relay\"]\n\
         from = \"shop@example.com\"\n[providers.relay]\nkind = \"smtp\"\nurl = \"smtp://relay.example:587\"\n\
         [intake]\n{lines}\n"
    )
}

#[test]
fn only_the_configured_intake_listeners_are_opened() {
    let tls = "smtp.tls = { certificate = \"/c.pem\", key = \"/k.pem\" }";
    for (lines, expected) in [
        ("", [Some(8082), None, None]),
        ("smtp = {}", [None, Some(2525), None]),
        (
            "listen = \"[::1]:1\"\nsmtp = {}",
            [Some(1), Some(2525), None],
        ),
        (
            &*format!("smtp.listen_tls = \"[::1]:465\"\n{tls}"),
            [None, None, Some(465)],
        ),
    ] {
        let intake = parse_valid(&with_email(lines)).intake.expect("a section");
        let (plain, implicit) = (intake.smtp).map_or((None, None), |it| (it.listen, it.listen_tls));
        let ports = [intake.listen, plain, implicit].map(|it| it.map(|it| it.port()));
        assert_eq!(ports, expected, "{lines}");
    }
}

#[test]
fn unsafe_or_unusable_smtp_settings_are_errors() {
    let public = "listen = \"0.0.0.0:587\", channel = \"mail\"";
    for (settings, expected) in [
        (public, "smtp.listen: is reachable from other machines"),
        (public, "smtp.listen: needs TLS"),
        (
            "listen = \"0.0.0.0:587\", require_tls = false",
            "smtp.listen: is reachable from other machines",
        ),
        (
            "listen_tls = \"127.0.0.1:465\", require_tls = false",
            "smtp.listen_tls: needs TLS",
        ),
        (public, "smtp.channel: applies only to a loopback address"),
        (
            "listen_tls = \"127.0.0.1:465\"",
            "smtp.listen_tls: needs TLS",
        ),
        ("channel = \"sms\"", "there is no email channel \"sms\""),
        (
            "tls = { certificate = \"/c.pem\" }",
            "smtp.tls.key: is missing",
        ),
        (
            "tls = { key = \"-----BEGIN\" }",
            "expected the path of a PEM file",
        ),
        (
            "listen = \"127.0.0.1:8080\"",
            "intake.smtp.listen: has the address of `http.listen`, which only",
        ),
    ] {
        let text = errors_of(&with_email(&format!("smtp = {{ {settings} }}")));
        assert!(text.contains(expected), "{text}");
    }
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

#[test]
fn only_the_probes_the_api_and_receipts_can_share_an_address() {
    let hash = "0".repeat(64);
    for ([http, intake, receipts, console], expected) in [
        ([1, 2, 3, 4], Ok(None)),
        ([0, 0, 0, 0], Ok(None)),
        ([1, 1, 1, 4], Ok(Some(1))),
        ([1, 2, 2, 4], Ok(Some(2))),
        ([1, 2, 1, 4], Ok(Some(1))),
        ([1, 1, 1, 1], Err("console.listen".to_owned())),
        ([1, 2, 3, 3], Err("console.listen".to_owned())),
    ] {
        let text = format!(
            "http.listen = '[::1]:{http}'\nconsole.listen = '[::1]:{console}'\n\
             intake = {{ listen = '[::1]:{intake}', tokens.shop.sha256 = '{hash}' }}\n\
             receipts = {{ listen = '[::1]:{receipts}', url = 'https://hooks.example.com' }}\n{MINIMAL}"
        );
        let shared = parse("nuncio.toml", &text, &env)
            .map(|config| config.shared_address.map(|it| it.port()))
            .map_err(|errors| errors.errors[0].path.clone());
        assert_eq!(shared, expected, "{text}");
    }
}
