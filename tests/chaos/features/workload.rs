//! The messages of one case, drawn from the seed.

use std::ops::Range;

use aws_lc_rs::hmac;
use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;
use fastrand::Rng;
use nuncio::domain::message::copies::{envelope_key, listed_key};
use nuncio::domain::message::identity::notification_id;
use nuncio::domain::phase::Phase;
use serde::{Deserialize, Serialize};
use serde_json::{Value, json};
use uuid::Uuid;

use super::case::{Case, LISTED_RESENDS, ZONES};
use super::journal::{DAY, Entry, Fact, Journal, Millis};
use super::provider::Behavior;
use super::traces::TRACEPARENT;

const RECIPIENTS: usize = 6;

/// Who shares a message if it may have several recipients: in `to`, `cc` and `bcc`.
const RECIPIENT_GROUPS: [Range<usize>; 3] = [0..2, 2..5, 5..6];

/// The ledger's key for keyed hashes. It is fixed, so that the keys of copies are known in advance.
pub const LIST_KEY: [u8; 32] = [7; 32];

/// The first message of this many streams is late.
pub const LATE_STREAMS: usize = 2;

/// Each recipient gets one stream of this length.
const STREAM_LENGTH: usize = 4;

/// The `seq` that is lost in a case that [loses its last texts](Case::loses_last_texts).
pub const LOST_SEQ: usize = STREAM_LENGTH - 1;

/// The start of each recipient's number, on an SMS channel.
const NUMBERS: [&str; RECIPIENTS] = [GERMAN, BRITISH, GERMAN, FRENCH, BRITISH, GERMAN];
const GERMAN: &str = "+4915123456";
const BRITISH: &str = "+447400123";
const FRENCH: &str = "+33612345";

/// A message that is asked for this much later is newer, by `latest_only`.
pub const OVERTAKE_MARGIN: Millis = 3000;

/// When a late message is submitted: after most actions and `gap_timeout`.
const LATE: Millis = 12_000;

/// One notification. A message with several recipients has one for each.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
pub struct Message {
    /// Its key in the ledger.
    pub key: String,
    /// The application's key, which its copies share.
    pub submitted_key: String,
    pub recipient: usize,
    /// Its index among those copies.
    pub position: usize,
    pub campaign: usize,
    /// It is submitted without `stream` and `seq`.
    pub is_unordered: bool,
    pub seq: usize,
    pub text: String,
    /// The part of the text that refusals quote. Only messages with the same text share it.
    pub code: String,
    pub occurred_at: Millis,
    pub submit_at: Millis,
    /// It is submitted only when a step of its case says so.
    pub is_held: bool,
    pub send_at: Option<Millis>,
    pub expires_at: Option<Millis>,
    /// In base64.
    pub attachment: Option<String>,
    /// Its time zone is outside the send window, or its own hours are closed, until it expires.
    pub is_at_night: bool,
    /// The channel does not allow its recipient's region.
    pub is_outside_regions: bool,
    /// Only the second provider serves its recipient's region.
    pub needs_fallback: bool,
    /// It has its own sender, which the first provider refuses.
    pub has_refused_sender: bool,
    /// What the providers do with its first requests. They accept all later ones.
    pub script: Vec<Behavior>,
}

impl Message {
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
        let groups: Vec<Range<usize>> = match case.has("several-recipients") {
            true => RECIPIENT_GROUPS.to_vec(),
            false => (0..RECIPIENTS).map(|one| one..one + 1).collect(),
        };
        let mut messages = Vec::new();
        for (number, group) in groups.into_iter().enumerate() {
            let stream = draw_stream(&channel, &case, number, group.start, rng);
            // The copies of an SMS are in the order of their numbers.
            let mut members = Vec::from_iter(group.clone());
            if case.is_sms() {
                members.sort_by_key(|recipient| NUMBERS[*recipient]);
            }
            for message in &stream {
                for (position, recipient) in members.iter().copied().enumerate() {
                    messages.push(Message {
                        recipient,
                        position,
                        is_unordered: case.has("smtp") || group.len() > 1 && !case.has("latest"),
                        is_outside_regions: case.has_regions() && NUMBERS[recipient] == FRENCH,
                        needs_fallback: case.has_regions()
                            && case.has("two-providers")
                            && NUMBERS[recipient] == BRITISH,
                        script: draw_script(&case, message.seq, rng),
                        ..message.clone()
                    });
                }
            }
            let has_reminder = case.has("fuzzy-log") && case.has("reconcile");
            if has_reminder && !case.has("smtp") && !case.has("twilio") {
                // The record of today's message fits it by recipient and text.
                messages.push(Message {
                    submitted_key: format!("m{}-tomorrow", group.start),
                    recipient: group.start,
                    campaign: stream[0].campaign,
                    text: stream[0].text.clone(),
                    code: stream[0].code.clone(),
                    send_at: Some(DAY),
                    is_unordered: true,
                    ..Message::default()
                });
            }
        }
        let mut workload = Self {
            channel,
            case,
            messages,
            journal: Journal::new(),
        };
        for index in 0..workload.messages.len() {
            workload.messages[index].key = workload.ledger_key(index);
        }
        workload
    }

    fn ledger_key(&self, index: usize) -> String {
        let message = &self.messages[index];
        if self.case.has("smtp") {
            let key = hmac::Key::new(hmac::HMAC_SHA256, &LIST_KEY);
            let hash = |bytes: &[u8]| hmac::sign(&key, bytes).as_ref().to_vec();
            envelope_key(
                hash,
                self.message_id(index),
                &self.address(message.recipient),
            )
        } else if message.position > 0 {
            listed_key(self.message_id(index), message.position + 1)
        } else {
            message.submitted_key.clone()
        }
    }

    /// The id that the submitted key yields.
    pub fn message_id(&self, index: usize) -> Uuid {
        notification_id(&self.channel, &self.messages[index].submitted_key)
    }

    /// The indexes of all copies that are submitted together with this one, in order.
    pub fn copies(&self, index: usize) -> Vec<usize> {
        self.select(|other| other.submitted_key == self.messages[index].submitted_key)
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

    /// Journals the phases that a response gave, by key.
    pub fn record_phases(&self, phases: &[(String, Phase)]) {
        for (key, phase) in phases {
            let messages = self.select(|message| message.key == *key);
            self.journal.record_each(&messages, &Fact::Reported(*phase));
        }
    }

    /// The journal as text. Its times are also in UTC, like those in the workers' logs.
    pub fn render_journal(&self) -> String {
        let Self { channel, case, .. } = self;
        let mut text = format!("{channel} [{case}]\n");
        for Entry { at, message, fact } in self.journal.entries() {
            let key = message.map_or("*", |index| &self.messages[index].key);
            let time = self.journal.time(at).format("%FT%T%.3fZ");
            text += &format!("{time} {at:>6} ms {channel} {key} {fact:?}\n");
        }
        text
    }

    /// The message with all its recipients.
    pub fn body(&self, index: usize) -> Value {
        let (message, copies) = (&self.messages[index], self.copies(index));
        let address =
            |position: usize| Some(self.address(self.messages[*copies.get(position)?].recipient));
        let first = address(0).expect("a first copy");
        // `forget` does not erase a recipient from the stream of another one's copy.
        let stream = if copies.len() > 1 {
            format!("news/group-{}", self.messages[copies[0]].recipient)
        } else {
            format!("news/{first}")
        };
        // At the level `own-hours`, every message has some, and is in the zone where it is noon.
        let has_hours = self.case.has("own-hours");
        let hours = has_hours.then_some(if message.is_at_night {
            "06:00-07:00"
        } else {
            "08:00-17:00"
        });
        let zone = if has_hours {
            Some(&ZONES[0])
        } else {
            message.is_at_night.then(|| &ZONES[1])
        };
        let all = (0..copies.len()).filter_map(address);
        let (to, cc, bcc) = if self.case.has("personal-copies") {
            let entries =
                all.map(|to| json!({ "address": to, "text": message.text, "hours": hours }));
            (Value::from_iter(entries), None, None)
        } else if self.case.has("sms-copies") {
            (Value::from_iter(all), None, None)
        } else {
            (json!(first), address(1), address(2))
        };
        let time = |at| self.journal.time(at);
        let is_in_stream = !message.is_unordered;
        let mut metadata = json!({ "campaign": message.campaign.to_string() });
        if message.seq % 2 == 0 {
            metadata["traceparent"] = TRACEPARENT.into();
        }
        json!({
            "channel": self.channel,
            "key": message.submitted_key,
            "to": to,
            "from": message.has_refused_sender.then_some("unverified@example.com"),
            "cc": cc,
            "bcc": bcc,
            "subject": (!self.case.is_sms()).then_some(&message.text),
            "attachments": message.attachment.as_ref().map(|content| json!([{ "filename": "a.txt", "content": content }])),
            "time_zone": zone,
            "hours": hours,
            "text": message.text,
            "stream": is_in_stream.then_some(stream),
            "seq": is_in_stream.then_some(message.seq),
            "occurred_at": time(if message.is_held { self.journal.now() } else { message.occurred_at }),
            "send_at": message.send_at.map(time),
            "expires_at": message.expires_at.map(time),
            "metadata": metadata,
        })
    }
}

/// The messages to one group of recipients, as the first of them gets them. An email from SMTP has no times.
fn draw_stream(
    channel: &str,
    case: &Case,
    group: usize,
    recipient: usize,
    rng: &mut Rng,
) -> Vec<Message> {
    let has_times = !case.has("smtp");
    // The second and the fourth code each overtake those before.
    let asks_again = case.has("login-codes");
    let mut at = rng.i64(0..if asks_again { 1000 } else { 3500 });
    let draw = |seq| {
        // The third repeats the second under a new key, at the same moment. At Twilio, the journal needs unique texts.
        let (text, delay) = if seq == 3 && !case.has("twilio") {
            (2, 0)
        } else {
            (seq, rng.i64(0..600))
        };
        at += delay;
        // Or the repeat overtakes its original, and is one of the last two codes.
        let repeats_later = case.has("same-text") && group.is_multiple_of(2);
        if asks_again && (seq == 2 || seq == if repeats_later { 3 } else { 4 }) {
            at += OVERTAKE_MARGIN;
        }
        let submit_at = if seq == 1 && recipient < LATE_STREAMS {
            LATE
        } else {
            at
        };
        let is_scheduled = has_times && seq == STREAM_LENGTH && recipient >= LATE_STREAMS;
        let has_night = case.has("send-window") || case.has("own-hours");
        let is_at_night = has_times && has_night && seq == 2 && group % 2 == 1;
        let expires =
            is_at_night || has_times && case.has("expiry") && !is_scheduled && rng.u8(..4) == 0;
        // Recipients share files, so that erasing one person's must not remove another's.
        let attachment = (case.has("attachments") && text != 1)
            .then(|| STANDARD.encode(format!("file number {text}")));
        let code = format!("code-{channel}-{recipient}-{text}");
        Message {
            submitted_key: format!("m{recipient}-{seq}"),
            campaign: group % 3,
            seq,
            text: format!("Please enter {code} today"),
            code,
            occurred_at: at,
            submit_at,
            is_held: case.has("lost-receipts") && seq > 1
                || case.loses_last_texts() && seq >= LOST_SEQ,
            send_at: is_scheduled.then(|| at + rng.i64(2000..7000)),
            expires_at: expires.then(|| submit_at + rng.i64(1000..5000)),
            attachment,
            is_at_night,
            has_refused_sender: case.has_refused_senders() && group.is_multiple_of(2),
            ..Message::default()
        }
    };
    let ends_with_loss = case.loses_last_texts() && recipient >= LATE_STREAMS;
    let length = if ends_with_loss {
        LOST_SEQ
    } else {
        STREAM_LENGTH
    };
    (1..=length).map(draw).collect()
}

fn draw_script(case: &Case, seq: usize, rng: &mut Rng) -> Vec<Behavior> {
    // Faults would move the later messages to the spare, which has no history of prompt deliveries.
    if case.has("lost-receipts") {
        return Vec::new();
    }
    if case.loses_last_texts() && seq >= LOST_SEQ {
        return Vec::from_iter((seq == LOST_SEQ).then_some(Behavior::LoseRequest));
    }
    if case.has("log-decision") && rng.bool() {
        return Vec::from_iter(rng.choice([Behavior::LoseResponse, Behavior::LoseRequest]));
    }
    if case.has("resend-times") && rng.u8(..8) == 0 {
        return vec![Behavior::LoseRequest; 1 + LISTED_RESENDS as usize];
    }
    // Under at-most-once, only a recipient's last message can be resent on absence.
    let lost_in_six = if seq == STREAM_LENGTH { 5 } else { 1 };
    if case.has("resend-absent") && rng.u8(..6) < lost_in_six {
        return vec![Behavior::LoseRequest; rng.usize(1..=2)];
    }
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
        5 if case.logs_refusals() && case.awaits_log() => script = vec![Behavior::LoseRefusal],
        _ => {}
    }
    script
}
