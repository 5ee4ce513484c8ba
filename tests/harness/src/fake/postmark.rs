//! Postmark's API.

use serde_json::{Value, json};

use crate::fake::{AcceptedMessage, FakeRequest, Reply, ServiceState};

/// The fake Postmark API.
pub fn postmark(state: &mut ServiceState, request: &FakeRequest) -> Reply {
    if request.header("x-postmark-server-token") != "server_token" {
        return Reply::json(
            401,
            json!({ "ErrorCode": 10, "Message": "Bad or missing token" }),
        );
    }
    match (&*request.method, &*request.path) {
        ("POST", "/email") => {
            let mail = request.json();
            let text = |value: &Value| value.as_str().unwrap_or_default().to_owned();
            if text(&mail["From"]).encode_utf16().count() > 255 {
                return Reply::json(
                    422,
                    json!({ "ErrorCode": 300, "Message": "Invalid 'From'" }),
                );
            }
            let id = state.accept(
                &text(&mail["Metadata"]["ref"]),
                &text(&mail["To"]),
                mail.clone(),
            );
            Reply::json(
                200,
                json!({
                    "To": mail["To"], "SubmittedAt": "2026-12-17T09:00:00-05:00",
                    "MessageID": id, "ErrorCode": 0, "Message": "OK"
                }),
            )
        }
        ("GET", "/messages/outbound") => {
            let reference = request.query_param("metadata_ref");
            let of_stream = |taken: &&AcceptedMessage| {
                let stream = taken.request["MessageStream"]
                    .as_str()
                    .unwrap_or("outbound");
                stream == request.query_param("messagestream")
                    || request.query_param("messagestream").is_empty() && stream == "outbound"
            };
            let log = state.log().iter().filter(of_stream);
            let ours = log.filter(|taken| taken.reference == reference);
            let messages: Vec<_> = ours
                .map(|taken| json!({ "MessageID": taken.id, "Status": "Sent", "Metadata": { "ref": reference } }))
                .collect();
            Reply::json(
                200,
                json!({ "TotalCount": messages.len(), "Messages": messages }),
            )
        }
        ("GET", "/server") => Reply::json(200, json!({ "ID": 1, "Name": "Production" })),
        _ => Reply::text(404, ""),
    }
}
