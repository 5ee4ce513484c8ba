//! What a cancel does outside the ledger's notifications, and what it does not stop.
//!
//! | module | purpose |
//! |---|---|
//! | this one | the matches in quarantine, and the other copies of a message |
//! | `scope` | the steps of a bulk cancel |
//! | `queue` | takes its matches out of RabbitMQ |
//! | `remaining` | reports what may still be sent |

mod queue;
mod remaining;
mod scope;

use std::sync::Arc;

use serde::Serialize;
use uuid::Uuid;

pub use self::remaining::{CancelSelection, Remaining};
pub use self::scope::{CancelScope, MessageSources, StepProgress};
use crate::{OpsError, filter, lookup, quarantine};
use nuncio_config::{Channel, ConfiguredNames};
use nuncio_domain::message::identity::notification_id;
use nuncio_ledger::Ledger;
use nuncio_ledger::query::filter::Filter;
use nuncio_ledger::query::row::Row;
use nuncio_output::terminal::shell_quote;
use nuncio_output::{agree, format};

/// Shown with the plan of a bulk cancel that does not [cover the ended notifications](crate::bulk::covers_ended).
pub const SKIPS_ENDED: &str = "This filter skips notifications that have ended, unless `nuncio status` offers to resend them. An operator can still resend the others that are failed, suppressed or undelivered. To prevent that, select them by key, key prefix, metadata or recipient, in any phase.";

/// Stored with a bulk cancel until it has finished.
pub(crate) const UNFINISHED: &str = "Not stopped: this cancel has not finished, so matches may remain in the ledger, in RabbitMQ or in an outbox. Repeat it before you resume the channel.\n";

/// The held messages that match a cancel. A release would send them.
#[derive(Default)]
pub struct QuarantinedMatches {
    /// The cancel drops these.
    pub ids: Vec<i64>,
    /// It keeps these, because some of their recipients do not match.
    pub shared: Vec<i64>,
}

impl QuarantinedMatches {
    /// `filter.keys` takes the place of its ids. `channels` are needed to read events and national numbers.
    #[nuncio_runtime::boxed]
    pub async fn find(
        ledger: &Ledger,
        names: &ConfiguredNames,
        channels: &[Arc<Channel>],
        filter: &Filter,
    ) -> Result<Self, OpsError> {
        let mut found = Self::default();
        let queue = filter
            .channel
            .as_ref()
            .and_then(|name| names.queue_of(name));
        if !filter::applies_to_quarantine(filter) || filter.channel.is_some() && queue.is_none() {
            return Ok(found);
        }
        let held = Filter {
            queue: queue.cloned(),
            held: true,
            ..filter.clone()
        };
        if !filter::inspects_messages(&held) {
            found.ids.extend(
                ledger
                    .quarantined(&held, None, None)
                    .await?
                    .iter()
                    .map(|row| row.id),
            );
            return Ok(found);
        }
        for (row, summary) in
            quarantine::find_by_content(ledger, channels, &held, None, |_, _| {}).await?
        {
            if filter::matches_all_recipients(&held, &summary) {
                found.ids.push(row.id);
            } else {
                found.shared.push(row.id);
            }
        }
        Ok(found)
    }

    /// The sentences for a plan.
    pub fn describe(&self) -> Vec<String> {
        let dropped = (!self.ids.is_empty()).then(|| {
            let count = quarantine::messages(self.ids.len());
            let them = agree(self.ids.len(), "it", "them");
            format!("{count} in quarantine will be dropped, so that no release sends {them}.")
        });
        let kept = self.shared.first().map(|id| {
            let count = quarantine::messages(self.shared.len());
            format!("Not stopped: {count} in quarantine with other recipients too, such as `nuncio quarantine show {id}`.")
        });
        dropped.into_iter().chain(kept).collect()
    }
}

/// The open copies that remain after one copy of a message was cancelled.
#[derive(Serialize)]
pub struct OtherCopies {
    ids: Vec<Uuid>,
    commands: Vec<String>,
    #[serde(skip)]
    lines: Vec<String>,
}

impl OtherCopies {
    #[nuncio_runtime::boxed]
    pub async fn find(ledger: &Ledger, copy: &Row) -> Result<Option<Self>, OpsError> {
        let (Some(key), Some(message)) = (&copy.message_key, ledger.message_of(copy.id).await?)
        else {
            return Ok(None);
        };
        let mut rows = ledger.rows_with_copies(vec![message], usize::MAX).await?;
        rows.retain(|row| row.id != copy.id && !row.phase.is_final());
        let channel = shell_quote(&copy.channel);
        let describe = |row: &Row| {
            let to = format::mask(&row.recipient);
            format!("{}  {to}, {}", lookup::handle(row), row.phase)
        };
        // A key that was redacted does not name the message.
        let handle = if notification_id(&copy.channel, key) == message {
            format::handle(key, message)
        } else {
            message.to_string()
        };
        Ok((!rows.is_empty()).then(|| Self {
            ids: rows.iter().map(|row| row.id).collect(),
            commands: vec![format!("nuncio cancel {handle} --channel {channel}")],
            lines: rows.iter().map(describe).collect(),
        }))
    }

    pub fn render(&self) -> String {
        let (copies, commands) = (self.lines.join("\n  "), self.commands.join("\n  "));
        format!(
            "Not stopped: other copies of this message.\n  {copies}\nTo stop them:\n  {commands}\n"
        )
    }
}
