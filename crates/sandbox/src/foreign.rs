//! `POST /foreign`: messages that another application sent through the same account. They are computed on demand, so a
//! million of them take no memory.

use std::sync::Arc;
use std::time::Duration;

use axum::extract::State;
use axum::response::Response;
use bytes::Bytes;
use serde::Deserialize;
use serde_json::json;

use super::message::sha256;
use super::plan::optional_duration;
use super::response::{bad_request, ok};
use super::state::{Sandbox, micros};
use super::store::PhysicalSend;

/// Bounds the range of message ids that one request reserves.
const MAX_COUNT: u64 = 1_000_000_000;

/// The body of `POST /foreign`.
#[derive(Debug, Deserialize)]
#[serde(deny_unknown_fields, default)]
pub(super) struct ForeignMessages {
    pub(super) count: u64,
    /// Each `#` is replaced by a digit of the message's index.
    pub(super) to: String,
    pub(super) from: Arc<str>,
    /// They are spread evenly over this period, which ends now.
    #[serde(with = "optional_duration")]
    pub(super) over: Option<Duration>,
    /// Whether they have UUIDs as references, like those of another nuncio installation.
    pub(super) references: bool,
}

impl Default for ForeignMessages {
    fn default() -> Self {
        Self {
            count: 1,
            to: "+336123#####".into(),
            from: "OtherApp".into(),
            over: None,
            references: false,
        }
    }
}

/// [`ForeignMessages`] with their ids and times, both of which rise with the index.
#[derive(Debug)]
pub(super) struct ForeignSeries {
    messages: ForeignMessages,
    first_id: u64,
    start_us: u64,
    span_us: u64,
}

pub(super) async fn add(State(sandbox): State<Arc<Sandbox>>, body: Bytes) -> Response {
    let messages = serde_json::from_slice(&body).map_err(|error| error.to_string());
    match messages.and_then(|messages| ForeignSeries::add(&sandbox, messages)) {
        Ok(count) => ok(&json!({"added": count})),
        Err(error) => bad_request(&error),
    }
}

impl ForeignSeries {
    /// Adds messages to the sandbox's log, and returns their number.
    pub(super) fn add(sandbox: &Sandbox, messages: ForeignMessages) -> Result<u64, String> {
        let count = messages.count;
        if count > MAX_COUNT {
            return Err(format!(
                "at most {MAX_COUNT} foreign messages can be added at once"
            ));
        }
        let now_us = sandbox.clock.now_us();
        let span_us = micros(messages.over.unwrap_or_default()).min(now_us);
        sandbox.foreign.lock().push(Self {
            messages,
            first_id: sandbox.reserve(count),
            start_us: now_us - span_us,
            span_us,
        });
        Ok(count)
    }

    /// The messages from a position (time and id) on, in order, with their references.
    pub(super) fn starting_at(
        &self,
        start: (u64, u64),
    ) -> impl Iterator<Item = (Option<String>, PhysicalSend)> {
        let (mut low, mut high) = (0, self.messages.count);
        while low < high {
            let middle = low.midpoint(high);
            match (self.at_us(middle), self.first_id + middle) < start {
                true => low = middle + 1,
                false => high = middle,
            }
        }
        let text_hash = sha256(b"");
        (low..self.messages.count).map(move |index| {
            let id = self.first_id + index;
            let reference = self
                .messages
                .references
                .then(|| format!("f0f0f0f0-0000-4000-8000-{id:012x}"));
            let sent = PhysicalSend {
                id,
                at_us: self.at_us(index),
                to: self.recipient(index).into(),
                from: Some(self.messages.from.clone()),
                text_hash,
                segments: 1,
                failure: None,
            };
            (reference, sent)
        })
    }

    fn at_us(&self, index: u64) -> u64 {
        let offset = u128::from(self.span_us) * u128::from(index) / u128::from(self.messages.count);
        self.start_us + u64::try_from(offset).unwrap_or(self.span_us)
    }

    fn recipient(&self, index: u64) -> String {
        let pattern = &self.messages.to;
        let width = pattern.matches('#').count();
        let digits = format!("{index:0width$}");
        let mut digits = digits[digits.len() - width..].chars();
        let fill = |c| {
            if c == '#' {
                digits.next().unwrap_or('0')
            } else {
                c
            }
        };
        pattern.chars().map(fill).collect()
    }
}
