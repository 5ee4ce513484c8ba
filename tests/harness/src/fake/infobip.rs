//! Infobip's API.

use serde_json::{Value, json};

use crate::fake::{FakeRequest, Reply, ServiceState};

/// An ordinary account, which sends a repeated id again.
pub fn infobip(state: &mut ServiceState, seen: &FakeRequest) -> Reply {
    respond(state, seen, false)
}

/// An account with idempotency. It accepts a repeat too, and only its log shows the rejection.
pub fn idempotent_infobip(state: &mut ServiceState, seen: &FakeRequest) -> Reply {
    respond(state, seen, true)
}

fn respond(state: &mut ServiceState, seen: &FakeRequest, is_idempotent: bool) -> Reply {
    if seen.header("authorization") != "App api_key" {
        return Reply::json(
            401,
            json!({ "errorCode": "E401", "description": "Unauthorized" }),
        );
    }
    match (&*seen.method, &*seen.path) {
        ("POST", "/sms/3/messages") => {
            let request = seen.json();
            let text = |value: &Value| value.as_str().expect("a string").to_owned();
            let destination = &request["messages"][0]["destinations"][0];
            let (id, to) = (text(&destination["messageId"]), text(&destination["to"]));
            if is_idempotent && state.accepted.iter().any(|taken| taken.reference == id) {
                state.duplicates.push(id.clone());
            } else {
                state.accept(&id, &to, request.clone());
            }
            Reply::json(
                200,
                json!({ "messages": [{ "messageId": id, "status": status(1, 26) }] }),
            )
        }
        ("GET", "/sms/3/logs") => {
            let sent = state.log().iter().map(|it| (&it.reference, status(3, 5)));
            let results: Vec<_> = state
                .duplicates
                .iter()
                .map(|id| (id, status(5, 23)))
                .chain(sent)
                .filter(|(id, _)| id.as_str() == seen.query_param("messageId"))
                .map(|(id, status)| json!({ "messageId": id, "status": status }))
                .collect();
            Reply::json(200, json!({ "results": results }))
        }
        _ => Reply::text(404, ""),
    }
}

pub fn status(group: u32, id: u32) -> Value {
    json!({ "groupId": group, "groupName": "GROUP", "id": id, "name": "NAME", "description": "words" })
}
