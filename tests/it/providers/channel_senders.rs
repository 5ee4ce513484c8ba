//! Login codes with their own sender and validity at each provider.

use nuncio::domain::phase::Phase::{Sent, Suppressed};
use nuncio::domain::policy::Policy::AtLeastOnce;
use serde_json::{Value, json};

use super::account::{Account, json_fault};
use super::{attachments, aws_sms, infobip, twilio, vonage_sms};
use crate::harness::fake::Fault;
use crate::harness::ledger::health::findings;
use crate::harness::twilio::{Twilio, TwilioAccount};
use crate::harness::{Channel, Config, Supports, World, wait_until};

/// The channel `codes`, whose first provider is a Twilio mock and whose spare is the sandbox.
fn codes(world: &World, twilio: &Twilio) -> Config {
    let channel = Channel::new("codes", AtLeastOnce, Supports::Nothing)
        .setting("from = { twilio = \"+15005550010\", codes = \"Shop\" }")
        .setting("validity = { twilio = \"10m\" }")
        .setting("default_region = \"international\"")
        .setting("ignores_suppression = true");
    let mut config = world.config().channel(channel);
    config.end = format!(
        "[providers.twilio]\nkind = \"twilio\"\naccount_sid = \"AC0123\"\nsecret = \"twilio_token\"\n\
         from = \"+15005550006\"\nvalidity = \"1h\"\nextra.RiskCheck = \"disable\"\ntest_url = \"{}\"\n",
        twilio.fake.url
    );
    config.whole = Some(
        config
            .toml()
            .replace("providers = [", "providers = [\"twilio\", "),
    );
    config
}

async fn publish(world: &World, config: &Config, key: &str) {
    let line = format!("publish --channel codes --key {key} --to 4534412345 --text {key}");
    let exit = world
        .nuncio(config, &line.split(' ').collect::<Vec<_>>())
        .await;
    assert_eq!(exit.code, Some(0), "{exit:?}");
}

#[tokio::test]
async fn a_code_is_sent_and_looked_up_with_its_channels_sender_at_that_provider() {
    let (world, twilio) = (
        World::new().await,
        Twilio::serve(TwilioAccount::tidy()).await,
    );
    let config = codes(&world, &twilio);
    let worker = world.start(&config).await;
    twilio.inject(Fault::LoseResponse);
    publish(&world, &config, "a").await;
    let row = &world.wait_until_terminal(1).await[0];
    assert_eq!((row.phase, row.sends), (Sent, 1));
    let expected = json!({
        "To": "+4534412345", "From": "+15005550010", "Body": "a", "ValidityPeriod": "600", "RiskCheck": "disable",
    });
    assert_eq!(json!(twilio.account().messages[0].form), expected);
    worker.stop().await;

    let typed = world
        .nuncio(&config, &["suppress", "show", "4534412345"])
        .await;
    assert!(typed.stderr.contains("--region"), "{typed:?}");
}

#[tokio::test]
async fn codes_that_the_vendor_suppresses_never_fail_over_and_count_as_lost() {
    let (world, twilio) = (
        World::new().await,
        Twilio::serve(TwilioAccount::tidy()).await,
    );
    let config = codes(&world, &twilio);
    let worker = world.start(&config).await;
    for key in ["a", "b", "c"] {
        twilio.inject(json_fault(400, json!({ "code": 21610 })));
        publish(&world, &config, key).await;
    }
    let rows = world.wait_until_terminal(3).await;
    assert!(
        rows.iter()
            .all(|row| (row.phase, row.sends) == (Suppressed, 1)),
        "{rows:?}"
    );
    wait_until("the finding", async || {
        let stuck = world.nuncio(&config, &["list", "--stuck", "--json"]).await;
        (findings(&stuck.stdout) == ["warning unsent - 3"]).then_some(())
    })
    .await;
    worker.stop().await;
    let mut obeying = codes(&world, &twilio);
    obeying.whole = Some(config.toml().replace("ignores_suppression = true", ""));
    for (config, expected) in [(config, 3), (obeying, 0)] {
        let lost = world
            .nuncio(&config, &["list", "--phase", "lost", "--json"])
            .await;
        let lost: Value = serde_json::from_str(&lost.stdout).unwrap();
        assert_eq!(
            lost["rows"].as_array().map(Vec::len),
            Some(expected),
            "{lost}"
        );
    }
}

#[tokio::test]
async fn each_vendor_gets_the_channels_validity_in_its_own_unit() {
    let fake = Twilio::serve(TwilioAccount::tidy()).await.fake;
    for (kind, settings, expected) in [
        ("sms", twilio::SETTINGS, "ValidityPeriod=5400"),
        ("sms", vonage_sms::SETTINGS, "ttl=5400000"),
        ("sms", infobip::SETTINGS, r#""amount":5400"#),
        ("sms", aws_sms::SETTINGS, r#""TimeToLive":5400"#),
        ("email", attachments::MAILGUN, "o%3Adeliver-within=1h30m"),
    ] {
        let request = Account::with_channel(&fake, kind, "validity = \"90m\"", settings).request();
        let body = String::from_utf8_lossy(&request.body);
        assert!(body.contains(expected), "{body}");
    }
}
