//! AWS End User Messaging SMS: no deduplication and no log, so events are the only evidence.

use nuncio::domain::evidence::receipt::{Delivery, Receipt, ReceiptScope};
use serde_json::json;

use super::account::{Account, accepted, json_fault};
use super::sns::{event, sns};
use crate::harness::fake::{FakeRequest, Fault, Reply, ServiceState};

pub const SETTINGS: &str = r#"
kind = "aws-sms"
region = "eu-west-1"
access_key_id = "env:KEY_ID"
secret_access_key = "env:SECRET_KEY"
configuration_set = "nuncio"
validity = "10m"
receipts = { topic = "arn:aws:sns:eu-west-1:1:texts" }
"#;

fn aws(state: &mut ServiceState, request: &FakeRequest) -> Reply {
    if request.method == "GET" {
        return sns(state, request);
    }
    let signature = request.header("authorization");
    let signed_headers = "SignedHeaders=content-type;host;x-amz-date;x-amz-target, ";
    if !signature.starts_with("AWS4-HMAC-SHA256 Credential=key_id/")
        || !signature.contains("/eu-west-1/sms-voice/aws4_request, ")
        || !signature.contains(signed_headers)
    {
        return Reply::json(400, json!({ "__type": "InvalidSignatureException" }));
    }
    assert_eq!(request.header("content-type"), "application/x-amz-json-1.0");
    match request.header("x-amz-target") {
        "PinpointSMSVoiceV2.SendTextMessage" => {
            let text = request.json();
            let value = |value: &serde_json::Value| value.as_str().unwrap_or_default().to_owned();
            let reference = value(&text["Context"]["ref"]);
            let id = state.accept(&reference, &value(&text["DestinationPhoneNumber"]), text);
            Reply::json(200, json!({ "MessageId": id }))
        }
        "PinpointSMSVoiceV2.DescribeAccountAttributes" => {
            Reply::json(200, json!({ "AccountAttributes": [] }))
        }
        _ => Reply::json(400, json!({ "__type": "UnknownOperationException" })),
    }
}

fn error(status: u16, name: &str, reason: &str) -> Fault {
    let name = format!("com.amazonaws.pinpointsmsvoicev2#{name}");
    let body = json!({ "__type": name, "Message": "words", "Reason": reason });
    Fault::Refuse(Reply::json(status, body))
}

#[tokio::test]
async fn aws_accepts_an_sms_with_our_reference_in_its_context() {
    let account = Account::open(aws, SETTINGS).await;
    assert_eq!(account.credentials().await, Ok(()));
    assert_eq!(account.send().await, accepted("id-1"));
    assert_eq!(
        account.fake.state().accepted[0].request,
        json!({
            "DestinationPhoneNumber": "+442079460018", "OriginationIdentity": "+442079460000",
            "MessageBody": "Your code is 1234", "ConfigurationSetName": "nuncio", "TimeToLive": 600,
            "Context": { "ref": account.reference() }
        })
    );
}

#[tokio::test]
async fn aws_errors_are_classified_as_message_account_or_transient() {
    let account = Account::open(aws, SETTINGS).await;
    let conflict = |reason| error(400, "ConflictException", reason);
    let signature = Reply::json(403, json!({ "message": "words" }));
    let signature = signature.header("x-amzn-errortype", "SignatureDoesNotMatch:http://x/");
    let no_sender = json!({ "__type": "ResourceNotFoundException", "ResourceType": "sender-id" });
    let table = [
        (error(400, "ValidationException", "CANNOT_PARSE"), "refused"),
        (
            error(400, "ValidationException", "SENDER_ID_NOT_SUPPORTED"),
            "refused",
        ),
        (conflict("DESTINATION_PHONE_NUMBER_OPTED_OUT"), "opted_out"),
        (conflict("DESTINATION_PHONE_NUMBER_NOT_VERIFIED"), "refused"),
        (
            error(400, "ServiceQuotaExceededException", "MONTHLY_SPEND"),
            "account_refused",
        ),
        (
            error(400, "AccessDeniedException", "ACCOUNT_DISABLED"),
            "account_refused",
        ),
        (json_fault(400, no_sender), "refused"),
        (Fault::Refuse(signature), "account_refused"),
        (error(400, "ThrottlingException", ""), "throttled"),
        (error(500, "InternalServerException", ""), "server_error"),
        (error(400, "NewException", ""), "refused"),
        (Fault::Refuse(Reply::text(200, "{}")), "unintelligible"),
        (Fault::LoseRequest, "connection_lost"),
    ];
    account.assert_outcomes(table).await;
    assert!(account.fake.state().accepted.is_empty());
    // The channel's sender would be refused for every message.
    let channel = "from = \"SHOP\"";
    let mut account = Account::with_channel(&account.fake, "sms", channel, SETTINGS);
    account.notification().content.from = None;
    let invalid = |field: &str| {
        let fields = json!([{ "Name": field, "Message": "words" }]);
        let reason = "FIELD_VALIDATION_FAILED";
        json_fault(
            400,
            json!({ "__type": "ValidationException", "Reason": reason, "Fields": fields }),
        )
    };
    let table = [
        (invalid("originationIdentity"), "account_refused"),
        (invalid("DestinationPhoneNumber"), "refused"),
        (
            conflict("NO_ORIGINATION_IDENTITIES_FOUND"),
            "account_refused",
        ),
        (
            error(400, "ValidationException", "SENDER_ID_NOT_REGISTERED"),
            "account_refused",
        ),
    ];
    account.assert_outcomes(table).await;
}

#[tokio::test]
async fn temporary_credentials_include_their_session_token() {
    let settings = format!("session_token = \"env:SESSION_TOKEN\"{SETTINGS}");
    let account = Account::open(
        |_, request| {
            let token = request.header("x-amz-security-token");
            let signature = request.header("authorization");
            assert!(signature.contains("x-amz-security-token"), "{signature}");
            Reply::json(200, json!({ "MessageId": token }))
        },
        &settings,
    )
    .await;
    assert_eq!(account.send().await, accepted("session_token"));
}

#[tokio::test]
async fn only_an_event_resolves_a_lost_aws_response() {
    let account = Account::open(aws, SETTINGS).await;
    account.send_with_lost_response().await;
    account.assert_lookup_fails().await;

    let receive = async |kind: &str, context| {
        let event = event(&json!({
            "eventType": kind, "eventTimestamp": 1_797_500_000_123_i64, "messageId": "id-1",
            "destinationPhoneNumber": "+442079460018", "context": context
        }));
        let now = std::time::SystemTime::now();
        let read = account.post_and_fetch(now, &event, &mut Vec::new()).await;
        read.expect("a valid webhook").pop()
    };
    let ours = json!({ "ref": account.reference() });
    assert_eq!(
        receive("TEXT_DELIVERED", ours.clone()).await,
        Some(Receipt {
            reference: account.reference().parse().ok(),
            provider_id: Some("id-1".into()),
            delivery: Delivery::Delivered,
            opted_out: false,
            at: "2026-12-17T09:33:20.123Z".parse().ok(),
            text: "TEXT_DELIVERED".into(),
            error_code: None,
            cause: None,
            beyond: ReceiptScope::Nothing,
        })
    );
    for (kind, expected) in [
        ("TEXT_QUEUED", Some(Delivery::Accepted)),
        ("TEXT_SUCCESSFUL", Some(Delivery::Forwarded)),
        ("TEXT_CARRIER_BLOCKED", Some(Delivery::Undelivered)),
        ("VOICE_ANSWERED", None),
    ] {
        let receipt = receive(kind, ours.clone()).await;
        assert_eq!(receipt.map(|receipt| receipt.delivery), expected, "{kind}");
    }
    // An event for another application that uses the same configuration set.
    let receipt = receive("TEXT_DELIVERED", json!({ "campaign": "spring" })).await;
    assert_eq!(receipt.expect("a receipt").reference, None);
}

#[tokio::test]
async fn an_inbound_text_from_aws_has_its_sender_keyword_and_time() {
    let account = Account::open(aws, SETTINGS).await;
    let event = event(&json!({ "originationNumber": "+442079460018", "messageBody": "Stop" }));
    let now = std::time::SystemTime::now();
    let receipts = account
        .post_and_fetch(now, &event, &mut Vec::new())
        .await
        .unwrap();
    let nuncio::domain::evidence::receipt::ReceiptScope::Inbound(text) = &receipts[0].beyond else {
        panic!("{receipts:?}");
    };
    assert_eq!(
        (receipts.len(), &*text.from, text.keyword),
        (
            1,
            "+442079460018",
            Some(nuncio::domain::gate::consent::Keyword::Stop)
        )
    );
    assert!(receipts[0].at.is_some());
}
