//! Black-box tests of the `http` provider: from a configuration to requests and outcomes.

mod dialects;
mod hostile;
mod injection;
mod kannel;
mod listing;
mod lookup;
mod manual;
mod proof;
mod receipts;
mod relay;
mod requests;
mod rules;
mod secrets;

use std::sync::Arc;

use chrono::{DateTime, Utc};
use reqwest::header::{HeaderMap, HeaderName, HeaderValue};

use crate::settings::parse;
use crate::{Adapter, LookupQuery, Message, Provider, RenderError, Request, Response};
use nuncio_domain::evidence::log_record::LogRecord;
use nuncio_domain::message::identity::send_key;
use nuncio_domain::message::notification::{Content, Kind};
use nuncio_domain::send::outcome::LookupResult;
use nuncio_toml::ConfigErrors;

/// Reads a file whose one provider is called `p`.
fn read(provider: &str) -> Result<Vec<Provider>, ConfigErrors> {
    parse(&format!("[providers.p]\nkind = \"http\"\n{provider}"))
}

fn adapter(provider: &str) -> Arc<dyn Adapter> {
    let mut providers = read(provider).unwrap_or_else(|errors| panic!("{errors}"));
    providers.remove(0).adapter
}

fn errors(provider: &str) -> String {
    let errors = read(provider).err();
    errors.map(|errors| errors.to_string()).unwrap_or_default()
}

/// A provider with this `send` table.
fn sending(send: &str) -> Arc<dyn Adapter> {
    adapter(&format!("[providers.p.send]\n{send}\n{ACCEPTING}"))
}

const ACCEPTING: &str = "[[providers.p.send.answers]]\nid = \"$.id\"\nmeans = \"accepted\"\n";

const TO: &str = "+4915112345678";
const KEY: &str = "97130747-158e-88da-916d-bbbf31040001";

fn content(text: &str) -> Content {
    Content {
        text: Some(text.into()),
        ..Content::default()
    }
}

fn message<'a>(to: &'a str, content: &'a Content) -> Message<'a> {
    Message {
        send_key: send_key("sms", "order/42", 1),
        kind: Kind::Sms,
        to,
        content,
        default_from: None,
        expires_at: None,
        auto_submitted: false,
        untracked: false,
        overrides: &[],
        validity: None,
    }
}

/// The result of a lookup with one response. Found records keep only their ids.
fn look_up(adapter: &dyn Adapter, response: &Response) -> LookupResult {
    let responses = std::slice::from_ref(response);
    let search = adapter.look_up(&question(&content("hello")), responses);
    let crate::LookupStep::Done(records) = search else {
        panic!("one response is enough")
    };
    match records.map_or_else(Into::into, LookupResult::of) {
        LookupResult::Found(records) => LookupResult::Found(
            records
                .iter()
                .map(|it| LogRecord::accepted(it.id()))
                .collect(),
        ),
        other @ (LookupResult::Refused(_) | LookupResult::Absent | LookupResult::Failed { .. }) => {
            other
        }
    }
}

fn request(adapter: &dyn Adapter, content: &Content) -> Result<Request, RenderError> {
    adapter.request(&message(TO, content))
}

fn body(request: &Request) -> &str {
    std::str::from_utf8(&request.body).expect("UTF-8")
}

fn response(status: u16, headers: &[(&str, &str)], body: &str) -> Response {
    let headers: HeaderMap = headers
        .iter()
        .map(|(name, value)| {
            let name = HeaderName::from_bytes(name.as_bytes()).expect("name");
            (name, HeaderValue::from_str(value).expect("value"))
        })
        .collect();
    Response::new(status, headers, body.to_owned())
}

fn at(time: &str) -> DateTime<Utc> {
    time.parse().expect("time")
}

fn question(content: &Content) -> LookupQuery<'_> {
    LookupQuery {
        message: message(TO, content),
        from: at("2026-11-29T12:00:00Z"),
        until: at("2026-11-29T12:00:10Z"),
    }
}
