//! The error codes of refusals, and whom they blame.

use nuncio::domain::send::attribution::Hint;
use nuncio::domain::send::outcome::{Outcome, label};
use serde_json::json;

use super::account::{Account, json_fault};
use super::{aws_sms, bird, brevo, infobip, mailgun, postmark, resend, ses, twilio, vonage_sms};
use crate::harness::fake::{Fake, Reply};

const SENDGRID: &str = "kind = \"sendgrid\"\napi_key = \"env:KEY\"";

#[tokio::test]
async fn a_refusal_has_the_vendors_code_or_else_its_http_status() {
    let rejected = json!({ "groupId": 5, "id": 52, "name": "REJECTED_DESTINATION" });
    let blocked = "DESTINATION_COUNTRY_BLOCKED";
    let too_large = "RequestEntityTooLargeException";
    #[rustfmt::skip]
    let table = [
        (twilio::SETTINGS, 400, json!({ "code": 21211 }), "21211"),
        (twilio::SETTINGS, 400, json!({ "code": 21610 }), "21610"),
        (infobip::SETTINGS, 200, json!({ "messages": [{ "status": rejected }] }), "REJECTED_DESTINATION"),
        (infobip::SETTINGS, 400, json!({ "errorCode": "E400" }), "E400"),
        (bird::SETTINGS, 422, json!({ "error": { "code": "E12001" } }), "E12001"),
        (bird::SETTINGS, 422, json!({ "error": { "code": "442079460018" } }), "http_422"),
        (vonage_sms::SETTINGS, 200, json!({ "messages": [{ "status": "33" }] }), "33"),
        (aws_sms::SETTINGS, 400, json!({ "__type": "ConflictException", "Reason": blocked }), blocked),
        (aws_sms::SETTINGS, 400, json!({ "__type": "ValidationException" }), "ValidationException"),
        (postmark::SETTINGS, 422, json!({ "ErrorCode": 300 }), "300"),
        (postmark::SETTINGS, 413, json!({ "ErrorCode": 0 }), "http_413"),
        (postmark::SETTINGS, 422, json!({ "ErrorCode": 411 }), "411"),
        (postmark::SETTINGS, 422, json!({ "ErrorCode": 4711 }), "4711"),
        (postmark::SETTINGS, 415, json!({}), "http_415"),
        (postmark::SETTINGS, 413, json!("<html>"), "http_413"),
        (mailgun::SETTINGS, 413, json!("<html>"), "http_413"),
        (SENDGRID, 413, json!("<html>"), "http_413"),
        (brevo::SETTINGS, 400, json!({ "code": "bad_request" }), "bad_request"),
        (resend::SETTINGS, 451, json!({ "name": "security_error" }), "security_error"),
        (ses::SETTINGS, 413, json!({ "__type": too_large }), too_large),
        (aws_sms::SETTINGS, 400, json!({ "__type": "ValidationError" }), "ValidationError"),
        (resend::SETTINGS, 422, json!({ "name": "validation_error" }), "validation_error"),
        (brevo::SETTINGS, 400, json!({ "code": "invalid_parameter" }), "invalid_parameter"),
        (ses::SETTINGS, 400, json!({ "__type": "MessageRejected" }), "MessageRejected"),
        (mailgun::SETTINGS, 400, json!({ "message": "invalid" }), "http_400"),
        (SENDGRID, 400, json!({ "errors": [] }), "http_400"),
    ];
    for (settings, status, body, expected) in table {
        let account = Account::open(|_, _| Reply::text(500, ""), settings).await;
        account.fake.inject(json_fault(status, body));
        let outcome = account.send().await;
        let Outcome::Refused { error_code, .. } = &outcome else {
            panic!("{expected}: {outcome:?}");
        };
        assert_eq!(error_code.as_deref(), Some(expected), "{outcome:?}");
    }
}

#[tokio::test]
async fn equal_refusals_have_the_same_cause_at_every_vendor() {
    let twilio = |code| json!({ "code": code, "message": "for the 'To' number" });
    let vonage = |status| json!({ "messages": [{ "status": status }] });
    let infobip = |id| json!({ "messages": [{ "status": { "groupId": 5, "id": id } }] });
    let aws = |reason| json!({ "__type": "ValidationException", "Reason": reason });
    let postmark = |message| json!({ "ErrorCode": 300, "Message": message });
    #[rustfmt::skip]
    let table = [
        (twilio::SETTINGS, 400, twilio(21614), "recipient"),
        (vonage_sms::SETTINGS, 200, vonage("33"), "recipient"),
        (infobip::SETTINGS, 200, infobip(52), "recipient"),
        (postmark::SETTINGS, 422, postmark("Invalid 'To' address"), "recipient"),
        (resend::SETTINGS, 400, json!({ "name": "validation_error", "message": "Invalid `to` field" }), "recipient"),
        (twilio::SETTINGS, 400, twilio(21408), "refused"),
        (twilio::SETTINGS, 400, twilio(21610), "refused"),
        (vonage_sms::SETTINGS, 200, vonage("7"), "refused"),
        (infobip::SETTINGS, 200, infobip(14), "refused"),
        (aws_sms::SETTINGS, 400, aws("DESTINATION_COUNTRY_BLOCKED"), "refused"),
        (postmark::SETTINGS, 422, postmark("Provide a body"), "refused"),
        (twilio::SETTINGS, 400, twilio(21612), "route"),
        (vonage_sms::SETTINGS, 200, vonage("6"), "route"),
        (infobip::SETTINGS, 200, infobip(6), "route"),
        (aws_sms::SETTINGS, 400, aws("SENDER_ID_NOT_SUPPORTED"), "route"),
        (twilio::SETTINGS, 400, json!({ "code": 99999 }), "unclear"),
    ];
    let fake = Fake::serve(|_, _| Reply::text(500, "")).await;
    for (settings, status, body, expected) in table {
        fake.inject(json_fault(status, body));
        let outcome = Account::new(&fake, settings).send().await;
        let Outcome::Refused { blames, .. } = &outcome else {
            panic!("{outcome:?}");
        };
        assert_eq!(blames.cause().as_str(), expected, "{outcome:?}");
    }
}

/// The hint for attribution, or else the outcome's label.
fn blame(outcome: &Outcome) -> String {
    Hint::of(outcome).map_or(label(outcome).into(), |hint| format!("{hint:?}"))
}

#[tokio::test]
async fn a_code_blames_the_route_the_account_the_rate_or_the_message() {
    let aws = |name, reason| json!({ "__type": format!("{name}Exception"), "Reason": reason });
    let vonage = |status| json!({ "messages": [{ "status": status }] });
    let infobip = |id| json!({ "messages": [{ "status": { "groupId": 5, "id": id } }] });
    let resend = |message| json!({ "name": "validation_error", "message": message });
    #[rustfmt::skip]
    let table = [
        (twilio::SETTINGS, 400, json!({ "code": 21612 }), "Route"),
        (twilio::SETTINGS, 400, json!({ "code": 21657 }), "Route"),
        (twilio::SETTINGS, 400, json!({ "code": 21408 }), "refused"),
        (aws_sms::SETTINGS, 400, aws("Validation", "INVALID_IDENTITY_FOR_DESTINATION_COUNTRY"), "Route"),
        (aws_sms::SETTINGS, 400, aws("Validation", "INTERNATIONAL_SENDING_NOT_SUPPORTED"), "Route"),
        (aws_sms::SETTINGS, 400, aws("Validation", "SENDER_ID_NOT_SUPPORTED"), "Route"),
        (aws_sms::SETTINGS, 400, aws("Validation", "DESTINATION_COUNTRY_BLOCKED"), "refused"),
        (aws_sms::SETTINGS, 400, aws("Conflict", "DESTINATION_COUNTRY_BLOCKED_BY_PROTECT_CONFIGURATION"), "refused"),
        (aws_sms::SETTINGS, 400, aws("Conflict", "NO_ORIGINATION_IDENTITIES_FOUND"), "Route"),
        (vonage_sms::SETTINGS, 200, vonage("6"), "Route"),
        (vonage_sms::SETTINGS, 200, vonage("7"), "refused"),
        (infobip::SETTINGS, 200, infobip(6), "Route"),
        (infobip::SETTINGS, 200, infobip(14), "refused"),
        (mailgun::SETTINGS, 420, json!({ "message": "Domain is not allowed to send: recipient limit exceeded" }), "throttled"),
        (vonage_sms::SETTINGS, 429, json!("<html>"), "throttled"),
        (resend::SETTINGS, 429, json!("<html>"), "throttled"),
        (ses::SETTINGS, 429, json!("<html>"), "throttled"),
        (aws_sms::SETTINGS, 429, json!("<html>"), "throttled"),
        (resend::SETTINGS, 400, resend("API key is invalid"), "Account"),
        (resend::SETTINGS, 400, resend("Invalid `to` field"), "refused"),
        (resend::SETTINGS, 403, json!({ "message": "This API key is not authorized to send emails from example.com" }), "Route"),
    ];
    let fake = Fake::serve(|_, _| Reply::text(500, "")).await;
    for (settings, status, body, expected) in table {
        fake.inject(json_fault(status, body));
        let outcome = Account::new(&fake, settings).send().await;
        assert_eq!(blame(&outcome), expected, "{outcome:?}");
    }
}

#[tokio::test]
async fn a_display_name_does_not_make_the_channels_sender_a_messages_own() {
    let unverified = json!({ "errors": [{ "message": "The from address does not match a verified Sender Identity." }] });
    let fake = Fake::serve(move |_, _| Reply::json(403, unverified.clone())).await;
    let mut account =
        Account::with_channel(&fake, "email", "from = \"shop@example.com\"", SENDGRID);
    for (from, expected) in [
        (None, "Sender"),
        (Some("The Shop <Shop@example.com>"), "Sender"),
        (Some("The Shop <sales@example.com>"), "Route"),
    ] {
        account.notification().content.from = from.map(Into::into);
        assert_eq!(blame(&account.send().await), expected, "{from:?}");
    }
}

#[tokio::test]
async fn a_400_or_422_is_a_refusal_only_with_the_vendors_error_body() {
    #[rustfmt::skip]
    let table = [
        (aws_sms::SETTINGS, json!({ "__type": "NewException" })),
        (bird::SETTINGS, json!({ "error": { "code": "E99999" } })),
        (brevo::SETTINGS, json!({ "code": "new" })),
        (infobip::SETTINGS, json!({ "errorCode": "E499" })),
        (mailgun::SETTINGS, json!({ "message": "new" })),
        (postmark::SETTINGS, json!({ "ErrorCode": 4711 })),
        (resend::SETTINGS, json!({ "name": "new" })),
        (SENDGRID, json!({ "errors": [{ "message": "new" }] })),
        (ses::SETTINGS, json!({ "__type": "NewException" })),
        (twilio::SETTINGS, json!({ "code": 99999 })),
        (vonage_sms::SETTINGS, json!({ "messages": [{ "status": "77" }] })),
        (vonage_sms::SETTINGS, json!({ "error-code": "420" })),
        (vonage_sms::SETTINGS, json!({ "type": "https://developer.vonage.com/api-errors", "title": "new" })),
    ];
    let fake = Fake::serve(|_, _| Reply::text(500, "")).await;
    for (settings, body) in table {
        let account = Account::new(&fake, settings);
        for (status, body, expected) in [
            (400, body.clone(), "refused"),
            (422, body.clone(), "refused"),
            (418, body, "unintelligible"),
            (400, json!("<html>"), "unintelligible"),
            (422, json!({ "proxy": "upstream failed" }), "unintelligible"),
        ] {
            fake.inject(json_fault(status, body));
            assert_eq!(
                label(&account.send().await),
                expected,
                "{status}, {settings}"
            );
        }
    }
}

#[tokio::test]
async fn trials_and_disabled_countries_are_account_limits_and_other_refusals_are_not() {
    let aws = |reason| json!({ "__type": "ConflictException", "Reason": reason });
    let vonage = |status| json!({ "messages": [{ "status": status }] });
    let infobip =
        |id, name| json!({ "messages": [{ "status": { "groupId": 5, "id": id, "name": name } }] });
    #[rustfmt::skip]
    let table = [
        (twilio::SETTINGS, 400, json!({ "code": 21408 }), true),
        (twilio::SETTINGS, 400, json!({ "code": 21608 }), true),
        (twilio::SETTINGS, 422, json!({ "code": 572_002 }), true),
        (twilio::SETTINGS, 400, json!({ "code": 572_006 }), true),
        (twilio::SETTINGS, 400, json!({ "code": 21211 }), false),
        (twilio::SETTINGS, 400, json!({ "code": 21610 }), false),
        (vonage_sms::SETTINGS, 200, vonage("29"), true),
        (vonage_sms::SETTINGS, 200, vonage("7"), false),
        (infobip::SETTINGS, 200, infobip(18, "REJECTED_DESTINATION_NOT_REGISTERED"), true),
        (infobip::SETTINGS, 200, infobip(10, "REJECTED_DND"), false),
        (bird::SETTINGS, 422, json!({ "error": { "code": "E12020" } }), true),
        (bird::SETTINGS, 422, json!({ "error": { "code": "E12077" } }), false),
        (aws_sms::SETTINGS, 400, aws("DESTINATION_PHONE_NUMBER_NOT_VERIFIED"), true),
        (aws_sms::SETTINGS, 400, aws("DESTINATION_COUNTRY_BLOCKED_BY_PROTECT_CONFIGURATION"), true),
        (aws_sms::SETTINGS, 400, aws("DESTINATION_PHONE_NUMBER_BLOCKED_BY_PROTECT_NUMBER_OVERRIDE"), false),
        (mailgun::SETTINGS, 400, json!({ "message": "Sandbox subdomains are for test purposes only." }), true),
        (mailgun::SETTINGS, 400, json!({ "message": "'to' is not a valid address" }), false),
    ];
    let fake = Fake::serve(|_, _| Reply::text(500, "")).await;
    for (settings, status, body, expected) in table {
        fake.inject(json_fault(status, body));
        let account = Account::new(&fake, settings);
        let outcome = account.send().await;
        assert_eq!(
            account.provider().is_account_limit(&outcome),
            expected,
            "{outcome:?}"
        );
    }
}
