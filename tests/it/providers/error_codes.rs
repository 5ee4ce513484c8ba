//! The error codes of refusals.

use nuncio::domain::outcome::Outcome;
use serde_json::json;

use super::account::{Account, json_fault};
use super::fake::Reply;
use super::{aws_sms, bird, brevo, infobip, mailgun, postmark, resend, ses, twilio, vonage_sms};

#[tokio::test]
async fn a_refusal_has_the_vendors_code_or_else_its_http_status() {
    let rejected = json!({ "groupId": 5, "id": 52, "name": "REJECTED_DESTINATION" });
    let blocked = "DESTINATION_COUNTRY_BLOCKED";
    let too_large = "RequestEntityTooLargeException";
    let sendgrid = "kind = \"sendgrid\"\napi_key = \"env:KEY\"";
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
        (sendgrid, 413, json!("<html>"), "http_413"),
        (brevo::SETTINGS, 400, json!({ "code": "bad_request" }), "bad_request"),
        (resend::SETTINGS, 451, json!({ "name": "security_error" }), "security_error"),
        (ses::SETTINGS, 413, json!({ "__type": too_large }), too_large),
        (aws_sms::SETTINGS, 400, json!({ "__type": "ValidationError" }), "ValidationError"),
        (resend::SETTINGS, 422, json!({ "name": "validation_error" }), "validation_error"),
        (brevo::SETTINGS, 400, json!({ "code": "invalid_parameter" }), "invalid_parameter"),
        (ses::SETTINGS, 400, json!({ "__type": "MessageRejected" }), "MessageRejected"),
        (mailgun::SETTINGS, 400, json!({ "message": "invalid" }), "http_400"),
        (sendgrid, 400, json!({ "errors": [] }), "http_400"),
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
