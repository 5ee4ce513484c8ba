//! An account's state: its log, its senders' queues, and traffic that is not nuncio's.

use std::collections::{HashMap, VecDeque};
use std::time::Duration;

use chrono::{DateTime, TimeDelta, Utc};

use super::api::Traffic;
use super::message::{TwilioMessage, sid};

/// Belongs to no test's message.
const STRANGER: &str = "+447700900999";
const OTHER_APPLICATION: &str = "+447700900998";

#[derive(Default)]
pub struct TwilioAccount {
    /// In the order of creation.
    pub messages: Vec<TwilioMessage>,
    /// How many of the latest messages no read shows yet.
    pub log_lag: usize,
    /// The error code with which texts to a recipient are refused.
    pub refusals: HashMap<String, u32>,
    /// Lowers the size of pages.
    pub max_page_size: Option<usize>,
    /// Further requests get error 20429. By default 100, including reads.
    pub max_concurrent_requests: Option<usize>,
    pub send_latency: Duration,
    pub read_latency: Duration,
    pub traffic: Traffic,
    /// nuncio's sender, if others use the account too.
    shared_sender: Option<String>,
    queues: HashMap<String, SenderQueue>,
}

/// By default, texts leave at once.
#[derive(Default)]
pub struct SenderQueue {
    /// Further texts get error 21611.
    pub capacity: Option<usize>,
    is_held: bool,
    /// The time that each text takes.
    interval: TimeDelta,
    /// When the previous text left, or the rate changed.
    moved_at: DateTime<Utc>,
    /// Indexes of the account's messages.
    waiting: VecDeque<usize>,
}

impl TwilioAccount {
    /// Only nuncio uses it.
    pub fn tidy() -> Self {
        Self::default()
    }

    /// Adds foreign traffic before every tenth send, beginning with the first, and whenever time is advanced.
    pub fn untidy(sender: &str) -> Self {
        Self {
            shared_sender: Some(sender.into()),
            ..Self::default()
        }
    }

    /// Adds a record as it is, bypassing the queue. Returns its SID.
    pub fn log(&mut self, message: TwilioMessage) -> String {
        let sid = sid(self.messages.len() + 1);
        self.messages.push(TwilioMessage {
            sid: sid.clone(),
            ..message
        });
        sid
    }

    /// Adds a text to its sender's queue. Returns its SID.
    pub fn enqueue(&mut self, message: TwilioMessage) -> String {
        let index = self.messages.len();
        self.queue(&message.from).waiting.push_back(index);
        self.log(message.with_status("queued", None))
    }

    /// Receives a person's text at one of the account's numbers, which replies automatically.
    pub fn receive(&mut self, number: &str, person: &str, body: &str) {
        let inbound = TwilioMessage::new(number, person, body).with_direction("inbound");
        self.log(inbound.with_status("received", None));
        let reply = TwilioMessage::new(person, number, "Thanks for the message.");
        self.enqueue(reply.with_direction("outbound-reply"));
    }

    /// Adds an auto-reply, a test from Twilio's console and another application's text, if the account is untidy.
    pub(super) fn add_foreign_traffic(&mut self) {
        let Some(sender) = self.shared_sender.clone() else {
            return;
        };
        self.receive(&sender, STRANGER, "Who is this?");
        self.enqueue(TwilioMessage::new(
            STRANGER,
            &sender,
            "Ahoy from the console",
        ));
        self.enqueue(TwilioMessage::new(
            STRANGER,
            OTHER_APPLICATION,
            "Your table is ready",
        ));
    }

    /// How many texts with this body were sent or are queued.
    pub fn copies(&self, body: &str) -> usize {
        let is_copy = |it: &&TwilioMessage| it.body == body && it.status != "failed";
        self.messages.iter().filter(is_copy).count()
    }

    /// Lets time pass, by moving everything into the past. Queues drain for that long.
    pub fn advance(&mut self, by: TimeDelta) {
        self.add_foreign_traffic();
        for message in &mut self.messages {
            message.backdate(by);
        }
        for queue in self.queues.values_mut() {
            queue.moved_at -= by;
        }
        self.drain_queues();
    }

    pub fn queue(&mut self, sender: &str) -> &mut SenderQueue {
        self.queues.entry(sender.into()).or_default()
    }

    /// Lets up to `count` texts leave a sender's queue now, including foreign ones.
    pub fn release(&mut self, sender: &str, count: usize) {
        let queue = self.queues.entry(sender.into()).or_default();
        for _ in 0..count.min(queue.depth()) {
            queue.send_next(&mut self.messages, Utc::now());
        }
    }

    pub(super) fn drain_queues(&mut self) {
        let now = Utc::now();
        for queue in self.queues.values_mut().filter(|queue| !queue.is_held) {
            while let Some(&next) = queue.waiting.front() {
                let at = queue.moved_at.max(self.messages[next].created_at) + queue.interval;
                if at > now {
                    break;
                }
                queue.send_next(&mut self.messages, at);
            }
        }
    }
}

impl SenderQueue {
    /// Texts leave only through [`TwilioAccount::release`].
    pub fn hold(&mut self) {
        self.is_held = true;
    }

    /// Ends a hold. With `f64::INFINITY`, texts leave at once.
    pub fn drain_at(&mut self, per_second: f64) {
        self.is_held = false;
        self.interval = TimeDelta::microseconds((1e6 / per_second) as i64);
        self.moved_at = Utc::now();
    }

    pub fn depth(&self) -> usize {
        self.waiting.len()
    }

    pub(super) fn is_full(&self) -> bool {
        self.capacity
            .is_some_and(|capacity| self.depth() >= capacity)
    }

    fn send_next(&mut self, messages: &mut [TwilioMessage], at: DateTime<Utc>) {
        let message = &mut messages[self.waiting.pop_front().expect("a text is waiting")];
        message.sent_at = Some(at);
        self.moved_at = at;
        // A test may have given it another status meanwhile.
        if message.status == "queued" {
            message.status = "delivered";
        }
    }
}
