//! Which content a ledger handle withholds from its users.

use std::collections::BTreeSet;

/// Where stored content came from.
#[derive(Clone, Copy, Debug)]
pub enum ContentSource<'a> {
    /// A notification on this channel.
    Channel(&'a str),
    /// A quarantined message. One from an outbox has the queue of its channel.
    Quarantine { queue: &'a str, reason: &'a str },
}

/// The default shows everything.
#[derive(Debug, Default)]
pub struct ContentVisibility {
    /// `None` if no channel hides its content. Otherwise, whatever is not listed is hidden, because a name that the
    /// configuration lacks may be the former name of such a channel.
    pub visible: Option<VisibleNames>,
}

#[derive(Debug)]
pub struct VisibleNames {
    pub channels: BTreeSet<String>,
    pub queues: BTreeSet<String>,
}

impl ContentVisibility {
    pub fn hides(&self, source: ContentSource<'_>) -> bool {
        self.visible.as_ref().is_some_and(|visible| match source {
            ContentSource::Channel(name) => !visible.channels.contains(name),
            // A message with this reason names another channel than its queue's.
            ContentSource::Quarantine { queue, reason } => {
                reason == "unknown_channel" || !visible.queues.contains(queue)
            }
        })
    }
}
