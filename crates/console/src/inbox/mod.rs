//! The inbox of `nuncio dev`: what its sandboxes have sent, and the buttons that make them fail.

mod html;
pub(super) mod pages;

use std::collections::{BTreeMap, BTreeSet, VecDeque};
use std::sync::Arc;

use chrono::{DateTime, Utc};
use serde::{Deserialize, Serialize};
use tokio::sync::{Notify, oneshot};
use uuid::Uuid;

use nuncio_runtime::lock::Mutex;

/// The oldest messages are dropped beyond either limit.
const MAX_MESSAGES: usize = 10_000;
const MAX_BYTES: usize = 256 << 20;

/// It outlives the console, which restarts when the configuration changes.
#[derive(Default)]
pub struct Inbox {
    messages: Mutex<MessageList>,
    providers: Mutex<BTreeMap<Arc<str>, Arc<dyn ProviderControl>>>,
    status: Mutex<ConfigStatus>,
    warnings: Mutex<BTreeSet<&'static str>>,
    /// The requests that wait for a reset.
    resets: Mutex<Vec<oneshot::Sender<()>>>,
    reset_requested: Notify,
}

#[derive(Default)]
struct MessageList {
    /// Oldest first.
    kept: VecDeque<Arc<InboxMessage>>,
    bytes: usize,
    dropped: usize,
}

#[derive(Clone, Default, Serialize)]
struct ConfigStatus {
    /// Why the latest change was not applied.
    config_error: Option<String>,
    example: String,
    overrides: Vec<String>,
}

struct InboxMessage {
    /// From 1, in order of arrival.
    id: usize,
    at: DateTime<Utc>,
    provider: Arc<str>,
    is_delivered: bool,
    content: InboxContent,
}

/// A message as a sandbox receives it.
#[derive(Default, Serialize, Deserialize)]
pub struct InboxContent {
    /// The send key.
    pub reference: Uuid,
    pub from: Option<String>,
    pub to: String,
    pub subject: Option<String>,
    pub text: Option<String>,
    pub html: Option<String>,
    /// `None` for an email.
    pub segments: Option<u32>,
    pub headers: Vec<(String, String)>,
    pub attachments: Vec<InboxAttachment>,
}

#[derive(Default, Serialize, Deserialize)]
pub struct InboxAttachment {
    pub filename: String,
    pub content_type: String,
    pub content_id: Option<String>,
    /// In bytes.
    pub size: usize,
    /// In base64.
    pub content: String,
}

/// What a button makes a provider do.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum SimulatedFault {
    None,
    /// Send the next message, and close the connection.
    LoseResponse,
    /// Refuse every request with 503.
    Fail,
    /// Accept every message, and report it as undelivered.
    Undelivered,
    /// Accept the next message, and report that its recipient does not exist.
    Bounce,
    /// Refuse the next message for its recipient.
    InvalidRecipient,
}

impl SimulatedFault {
    pub const ALL: [Self; 6] = [
        Self::None,
        Self::LoseResponse,
        Self::Fail,
        Self::Undelivered,
        Self::Bounce,
        Self::InvalidRecipient,
    ];

    const fn as_str(self) -> &'static str {
        match self {
            Self::None => "none",
            Self::LoseResponse => "lose_response",
            Self::Fail => "fail",
            Self::Undelivered => "undelivered",
            Self::Bounce => "bounce",
            Self::InvalidRecipient => "invalid_recipient",
        }
    }
}

/// A simulated provider.
pub trait ProviderControl: Send + Sync {
    fn fault(&self) -> SimulatedFault;

    /// # Errors
    /// If it cannot simulate the fault.
    fn set_fault(&self, fault: SimulatedFault) -> Result<(), String>;
}

impl Inbox {
    pub fn add(
        &self,
        provider: Arc<str>,
        at: DateTime<Utc>,
        is_delivered: bool,
        content: InboxContent,
    ) {
        let mut list = self.messages.lock();
        let id = list.dropped + list.kept.len() + 1;
        list.bytes += content.size();
        list.kept.push_back(Arc::new(InboxMessage {
            id,
            at,
            provider,
            is_delivered,
            content,
        }));
        while (list.kept.len() > MAX_MESSAGES || list.bytes > MAX_BYTES)
            && let Some(oldest) = list.kept.pop_front()
        {
            list.bytes -= oldest.content.size();
            list.dropped += 1;
        }
    }

    pub fn set_providers(&self, providers: BTreeMap<Arc<str>, Arc<dyn ProviderControl>>) {
        *self.providers.lock() = providers;
    }

    /// Records that a configuration has started. `example` is a command that sends a message.
    pub fn set_running(&self, example: String, overrides: Vec<String>) {
        *self.status.lock() = ConfigStatus {
            config_error: None,
            example,
            overrides,
        };
    }

    /// Records why a changed configuration was not applied.
    pub fn set_error(&self, error: String) {
        self.status.lock().config_error = Some(error);
    }

    /// Logs a warning, and shows it until the next reset.
    pub fn warn(&self, text: &'static str) {
        if self.warnings.lock().insert(text) {
            tracing::warn!("{text}");
        }
    }

    pub fn clear(&self) {
        *self.messages.lock() = MessageList::default();
        self.warnings.lock().clear();
    }

    /// Waits for requests to reset. Send to each when that is complete, or drop it to refuse. Cancel safe.
    pub async fn next_resets(&self) -> Vec<oneshot::Sender<()>> {
        while self.resets.lock().is_empty() {
            self.reset_requested.notified().await;
        }
        std::mem::take(&mut self.resets.lock())
    }

    fn request_reset(&self) -> oneshot::Receiver<()> {
        let (request, done) = oneshot::channel();
        self.resets.lock().push(request);
        self.reset_requested.notify_one();
        done
    }

    fn get(&self, id: usize) -> Option<Arc<InboxMessage>> {
        let list = self.messages.lock();
        list.kept.get(id.checked_sub(list.dropped + 1)?).cloned()
    }
}

impl InboxContent {
    /// The bytes of the parts that can be large.
    fn size(&self) -> usize {
        let files = self.attachments.iter().map(|file| &file.content);
        files
            .chain(&self.text)
            .chain(&self.html)
            .map(String::len)
            .sum()
    }
}

#[test]
fn a_full_inbox_drops_its_oldest_messages_and_reuses_no_id() {
    for (count, bytes) in [(MAX_MESSAGES, 1), (2, MAX_BYTES / 2)] {
        let inbox = Inbox::default();
        for _ in 0..count + 2 {
            let text = Some("x".repeat(bytes));
            inbox.add(
                "sms".into(),
                DateTime::default(),
                true,
                InboxContent {
                    text,
                    ..InboxContent::default()
                },
            );
        }
        let found = [0, 2, 3, count + 2, count + 3].map(|id| inbox.get(id).map(|it| it.id));
        assert_eq!(found, [None, None, Some(3), Some(count + 2), None]);
    }
}
