//! Twilio's Message resource.

use std::collections::BTreeMap;

use chrono::{DateTime, TimeDelta, Utc};
use serde_json::{Value, json};

#[derive(Clone, Debug)]
pub struct TwilioMessage {
    /// Assigned by the account.
    pub sid: String,
    pub to: String,
    pub from: String,
    /// Empty if it is redacted.
    pub body: String,
    pub direction: &'static str,
    pub status: &'static str,
    pub error_code: Option<u32>,
    pub created_at: DateTime<Utc>,
    /// `None` while it is queued.
    pub sent_at: Option<DateTime<Utc>>,
    /// The fields of the request that created it, if any did.
    pub form: BTreeMap<String, String>,
}

/// The SID of an account's message, counting from 1.
pub fn sid(number: usize) -> String {
    format!("SM{number:032}")
}

impl TwilioMessage {
    /// A text that was sent through the API just now, and delivered.
    pub fn new(to: &str, from: &str, body: &str) -> Self {
        let now = Utc::now();
        Self {
            sid: String::new(),
            to: to.into(),
            from: from.into(),
            body: body.into(),
            direction: "outbound-api",
            status: "delivered",
            error_code: None,
            created_at: now,
            sent_at: Some(now),
            form: BTreeMap::new(),
        }
    }

    pub fn with_status(self, status: &'static str, error_code: Option<u32>) -> Self {
        Self {
            status,
            error_code,
            sent_at: self.sent_at.filter(|_| status != "queued"),
            ..self
        }
    }

    pub fn with_direction(self, direction: &'static str) -> Self {
        Self { direction, ..self }
    }

    pub fn aged(mut self, age: TimeDelta) -> Self {
        self.backdate(age);
        self
    }

    pub fn backdate(&mut self, by: TimeDelta) {
        self.created_at -= by;
        self.sent_at = self.sent_at.map(|at| at - by);
    }

    /// The resource, as the API returns it.
    pub fn json(&self) -> Value {
        let is_billed = !matches!(self.status, "queued" | "failed");
        json!({
            "sid": self.sid, "to": self.to, "from": self.from, "body": self.body,
            "messaging_service_sid": self.form.get("MessagingServiceSid"),
            "direction": self.direction, "status": self.status, "error_code": self.error_code,
            "date_created": self.created_at.to_rfc2822(), "date_sent": self.sent_at.map(|at| at.to_rfc2822()),
            "num_segments": "1", "price": is_billed.then_some("-0.00790"), "price_unit": "USD",
        })
    }
}
