//! The messages of one case, drawn from the seed.

use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;
use fastrand::Rng;
use nuncio::domain::identity::notification_id;
use serde_json::{Value, json};
use uuid::Uuid;

use super::case::{Case, ZONES};
use super::journal::{DAY, Journal, Millis};
use super::provider::Behavior;

const RECIPIENTS: usize = 6;

/// The first message of this many streams is late.
pub const LATE_STREAMS: usize = 2;

/// Each recipient gets one stream of this length.
const STREAM_LENGTH: usize = 4;

/// The start of each recipient's number, on an SMS channel.
const NUMBERS: [&str; RECIPIENTS] = [GERMAN, BRITISH, GERMAN, FRENCH, BRITISH, GERMAN];
const GERMAN: &str = "+4915123456";
const BRITISH: &str = "+447400123";
const FRENCH: &str = "+33612345";

/// When a late message is submitted: after most actions and `gap_timeout`.
const LATE: Millis = 12_000;

#[derive(Clone, Debug, Default)]
pub struct Message {
    pub key: String,
    pub recipient: usize,
    pub seq: usize,
    pub text: String,
    /// The part of the text that refusals quote. Only messages with the same text share it.
    pub code: String,
    pub occurred_at: Millis,
    pub submit_at: Millis,
    pub send_at: Option<Millis>,
    pub expires_at: Option<Millis>,
    /// In base64.
    pub attachment: Option<String>,
    /// Its time zone is outside the send window until it expires.
    pub is_at_night: bool,
    /// The channel does not allow its recipient's region.
    pub is_outside_regions: bool,
    /// Only the second provider serves its recipient's region.
    pub needs_fallback: bool,
    /// What the providers do with its first requests. They accept all later ones.
    pub script: Vec<Behavior>,
}

impl Message {
    pub fn campaign(&self) -> usize {
        self.recipient % 3
    }

    /// Such a reminder belongs to no stream, and stays queued.
    pub fn is_for_tomorrow(&self) -> bool {
        self.send_at == Some(DAY)
    }
}

/// A case with its channel, messages and journal.
pub struct Workload {
    pub channel: String,
    pub case: Case,
    pub messages: Vec<Message>,
    pub journal: Journal,
}

impl Workload {
    pub fn draw(channel: String, case: Case, rng: &mut Rng) -> Self {
        let mut messages = Vec::new();
        for (recipient, number) in NUMBERS.into_iter().enumerate() {
            let mut at = rng.i64(0..3500);
            for seq in 1..=STREAM_LENGTH {
                // The third repeats the second under a new key, at the same moment.
                let (text, delay) = if seq == 3 {
                    (2, 0)
                } else {
                    (seq, rng.i64(0..600))
                };
                at += delay;
                let submit_at = if seq == 1 && recipient < LATE_STREAMS {
                    LATE
                } else {
                    at
                };
                let is_scheduled = seq == STREAM_LENGTH && recipient >= LATE_STREAMS;
                let is_at_night = case.has("send-window") && seq == 2 && recipient % 2 == 1;
                let expires =
                    is_at_night || case.has("expiry") && !is_scheduled && rng.u8(..4) == 0;
                // Recipients share files, so that erasing one person's must not remove another's.
                let attachment = (case.has("attachments") && text != 1)
                    .then(|| STANDARD.encode(format!("file number {text}")));
                let code = format!("code-{channel}-{recipient}-{text}");
                messages.push(Message {
                    key: format!("m{recipient}-{seq}"),
                    recipient,
                    seq,
                    text: format!("Please enter {code} today"),
                    code,
                    occurred_at: at,
                    submit_at,
                    send_at: is_scheduled.then(|| at + rng.i64(2000..7000)),
                    expires_at: expires.then(|| submit_at + rng.i64(1000..5000)),
                    attachment,
                    is_at_night,
                    is_outside_regions: case.has_regions() && number == FRENCH,
                    needs_fallback: case.has_regions()
                        && case.has("two-providers")
                        && number == BRITISH,
                    script: draw_script(&case, rng),
                });
            }
            if case.has("fuzzy-log") && case.has("reconcile") {
                // The record of today's message fits it by recipient and text.
                let today = messages[messages.len() - STREAM_LENGTH].clone();
                messages.push(Message {
                    key: format!("m{recipient}-tomorrow"),
                    recipient,
                    text: today.text,
                    code: today.code,
                    send_at: Some(DAY),
                    ..Message::default()
                });
            }
        }
        Self {
            channel,
            case,
            messages,
            journal: Journal::new(),
        }
    }

    pub fn id(&self, index: usize) -> Uuid {
        notification_id(&self.channel, &self.messages[index].key)
    }

    /// The names of the channel's providers, in order.
    pub fn providers(&self) -> Vec<String> {
        let fallback = self
            .case
            .has("two-providers")
            .then(|| format!("{}-fallback", self.channel));
        std::iter::once(self.channel.clone())
            .chain(fallback)
            .collect()
    }

    /// Unique to the channel, because opt-outs and erasure apply to all channels.
    pub fn address(&self, recipient: usize) -> String {
        if self.case.is_sms() {
            return format!(
                "{}{:0>2}{recipient}",
                NUMBERS[recipient],
                &self.channel[1..]
            );
        }
        format!("{}-person{recipient}@example.org", self.channel)
    }

    /// The indexes of the matching messages.
    pub fn select(&self, matches: impl Fn(&Message) -> bool) -> Vec<usize> {
        (0..self.messages.len())
            .filter(|index| matches(&self.messages[*index]))
            .collect()
    }

    pub fn body(&self, index: usize) -> Value {
        let message = &self.messages[index];
        let to = self.address(message.recipient);
        let time = |at| self.journal.time(at);
        let is_in_stream = !message.is_for_tomorrow();
        json!({
            "channel": self.channel,
            "key": message.key,
            "to": to,
            "subject": (!self.case.is_sms()).then_some(&message.text),
            "attachments": message.attachment.as_ref().map(|content| json!([{ "filename": "a.txt", "content": content }])),
            "time_zone": message.is_at_night.then(|| &ZONES[1]),
            "text": message.text,
            "stream": is_in_stream.then(|| format!("news/{to}")),
            "seq": is_in_stream.then_some(message.seq),
            "occurred_at": time(message.occurred_at),
            "send_at": message.send_at.map(time),
            "expires_at": message.expires_at.map(time),
            "metadata": { "campaign": message.campaign().to_string() },
        })
    }
}

fn draw_script(case: &Case, rng: &mut Rng) -> Vec<Behavior> {
    let faults = if rng.bool() { 0 } else { rng.usize(1..=3) };
    let mut script: Vec<_> = (0..faults)
        .filter_map(|_| rng.choice(Behavior::FAULTS))
        .collect();
    let is_resent = case.has("resend-failures");
    let meets_refusals = is_resent || case.has("keep-content") || case.has("forget");
    match rng.u8(..6) {
        0 if meets_refusals => script.insert(rng.usize(..=faults), Behavior::Refuse),
        // The resend is lost, and the old record is still in the log.
        1 if is_resent => script = vec![Behavior::FailDelivery, Behavior::LoseRequest],
        2 if is_resent => script.insert(0, Behavior::FailDelivery),
        3 if !case.has_complete_log() => script.insert(0, Behavior::LoseResponse),
        4 if case.has("no-credit") => script = vec![Behavior::LoseResponse, Behavior::LackCredit],
        _ => {}
    }
    script
}
