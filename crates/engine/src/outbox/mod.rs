//! Transactional outboxes: tables in applications' databases, written in the same transaction as the change that a
//! notification reports. Committed rows are claimed in the ledger, then deleted. A crash in between produces duplicates,
//! which the ledger drops.
//!
//! One process reads an outbox, and keeps the order of each channel. The others stand by, and take over when it fails,
//! hangs or stops.

mod backlog;
mod inspect;
mod monitor;
mod priority;
mod table;

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Instant;

use futures_util::future::BoxFuture;
use futures_util::future::join_all;
use tokio::time::timeout;
use tokio_util::sync::CancellationToken;

use self::backlog::OutboxBacklog;
pub use self::inspect::count_waiting;
pub use self::monitor::OutboxMonitor;
use self::monitor::RelayMode;
use self::priority::PriorityReader;
use self::table::OutboxRow;
pub use self::table::{OutboxTable, install, quote_if_needed, sql};
use crate::intake::batch::Ingester;
use crate::intake::decode::Rejection;
use crate::intake::envelope::Envelope;
use crate::intake::peek::PeekedFields;
use crate::intake::prepare::quarantined;
use crate::intake::raw::RawMessage;
use crate::intake::submit::{MAX_BATCH, Submissions, SubmitError};
use crate::worker::lane::Lane;
use nuncio_config::outbox::Outbox;
use nuncio_domain::limit::Priority;
use nuncio_runtime::periodic::schedule;
use nuncio_runtime::reconnect::Reconnect;
use nuncio_telemetry::traces::Transport;

/// Moves the rows of one outbox to the ledger.
pub struct OutboxRelay {
    table: OutboxTable,
    config: Outbox,
    channels: BTreeMap<String, (Arc<Lane>, Submissions)>,
    /// Quarantines invalid messages.
    intake: Ingester,
    monitor: OutboxMonitor,
}

/// Checks that the outbox is installed and accessible, and returns any warning. Errors and warnings include the remedy.
#[nuncio_runtime::boxed]
pub async fn check_installed(config: &Outbox) -> Result<Option<String>, String> {
    let table = OutboxTable::new(config).map_err(|error| error.to_string())?;
    let checked = async {
        table.check_access().await?;
        table.inspect(&[]).await
    };
    let found = (checked.await).map_err(|error| table.describe_error(&error))?;
    let row_security = found.describe_row_security(&config.schema);
    match found.is_hidden {
        true => Err(row_security),
        false => Ok(found.is_restricted.then_some(row_security)),
    }
}

impl OutboxRelay {
    /// A relay from `table` to these channels.
    #[must_use]
    pub fn new(
        config: &Outbox,
        table: OutboxTable,
        channels: impl Iterator<Item = (Arc<Lane>, Submissions)>,
        intake: Ingester,
        monitor: OutboxMonitor,
    ) -> Self {
        Self {
            table,
            config: config.clone(),
            channels: channels
                .map(|(lane, submissions)| (submissions.channel.to_string(), (lane, submissions)))
                .collect(),
            intake,
            monitor,
        }
    }

    /// Relays until `stop`. Scheduled rows wait for the outbox's backlog from this call on, not from the first poll.
    pub fn run(self, stop: CancellationToken) -> BoxFuture<'static, ()> {
        let lanes = self.channels.values().map(|(lane, _)| lane.clone());
        let backlog = OutboxBacklog::new(lanes.collect());
        Box::pin(async move {
            let channels: Vec<&str> = self.channels.keys().map(String::as_str).collect();
            tokio::select! {
                () = self.poll(&channels, backlog, &stop) => self.monitor.leave().await,
                never = self.monitor.run(&self.table, &channels) => match never {},
            }
        })
    }

    async fn poll(&self, channels: &[&str], mut backlog: OutboxBacklog, stop: &CancellationToken) {
        let mut reconnect = Reconnect::default();
        let mut priority = PriorityReader::new(self.priority_channels());
        let mut cleaned: Option<Instant> = None;
        while !stop.is_cancelled() {
            let pass = async {
                match self.monitor.begin_pass() {
                    RelayMode::Read => {
                        if cleaned.is_none_or(|at| at.elapsed() >= schedule::OUTBOX_CLEANUP.period)
                        {
                            self.clean_up(channels).await?;
                            cleaned = Some(Instant::now());
                        }
                        return self.pass(&mut backlog, &mut priority, stop).await;
                    }
                    RelayMode::StandBy => self.follow(channels, &mut backlog).await?,
                    RelayMode::Blocked => backlog.abandon(),
                }
                Ok(0)
            };
            // Not cancellable: rows that were claimed must also be deleted.
            let result = pass.await;
            self.monitor.end_pass(match &result {
                Err(RelayError::Table(error)) => Some(self.table.describe_error(error)),
                Ok(_) | Err(RelayError::Ledger(_)) => None,
            });
            match result {
                Ok(0) => {
                    reconnect.reset();
                    let pause = timeout(self.config.every, self.monitor.elected.notified());
                    let _ = stop.run_until_cancelled(pause).await;
                }
                Ok(_) => reconnect.reset(),
                Err(error) => {
                    // Nothing is sent during a ledger outage anyway, and the backlog must be read first afterwards.
                    match matches!(error, RelayError::Ledger(_))
                        && self.intake.ledger.now().await.is_err()
                    {
                        true => backlog.restart(),
                        false => backlog.abandon(),
                    }
                    reconnect.pause(stop).await;
                }
            }
        }
    }

    /// Follows the reader's progress through a backlog, for which this process's scheduled rows must wait too.
    async fn follow(
        &self,
        channels: &[&str],
        backlog: &mut OutboxBacklog,
    ) -> Result<(), RelayError> {
        let oldest = self.table.peek(channels).await?;
        let is_late = oldest.is_some_and(|(_, is_late)| is_late);
        backlog.begin_batch(is_late, &self.table).await?;
        backlog.end_batch(oldest.map(|(id, _)| id - 1));
        Ok(())
    }

    /// Marks rows of unknown channels, and deletes old rejected rows.
    async fn clean_up(&self, channels: &[&str]) -> Result<(), RelayError> {
        let rows = self.table.clean_up(channels).await?;
        if rows > 0 {
            // The channel is not logged: with swapped arguments it could hold a phone number or content.
            tracing::warn!(outbox = %self.config.name, rows, "the outbox has notifications for a channel that is not configured");
        }
        Ok(())
    }

    /// Relays the oldest rows and returns their number.
    async fn pass(
        &self,
        backlog: &mut OutboxBacklog,
        priority: &mut PriorityReader<'_>,
        stop: &CancellationToken,
    ) -> Result<usize, RelayError> {
        let mut is_priority_delayed = false;
        let (mut rows, mut last_ids) = (Vec::new(), Vec::new());
        for group in self.channel_groups() {
            let oldest = self.table.oldest(&group, MAX_BATCH).await?;
            is_priority_delayed |= priority.is_delayed_by(&group, &oldest);
            last_ids.extend(oldest.last().map(|row| row.id));
            rows.extend(oldest);
        }
        self.monitor.count_rows(rows.len());
        let is_late = rows.iter().any(|row| row.is_late);
        backlog.begin_batch(is_late, &self.table).await?;
        let (count, last_id) = (rows.len(), last_ids.into_iter().min());
        self.relay_batch(rows, stop).await?;
        backlog.end_batch(last_id);
        if is_priority_delayed {
            self.relay_priority_rows(priority, stop).await?;
        }
        Ok(count)
    }

    /// These rows do not advance the [`OutboxBacklog`], because a row that they overtake may be a `reschedule`.
    async fn relay_priority_rows(
        &self,
        priority: &mut PriorityReader<'_>,
        stop: &CancellationToken,
    ) -> Result<(), RelayError> {
        // The scan can time out on a huge backlog, which must still be relayed in order.
        let rows = priority.read_if_due(&self.table).await.unwrap_or_else(|error| {
            let error = self.table.describe_error(&error);
            tracing::warn!(outbox = %self.config.name, %error, "cannot read ahead for channels with high priority");
            Vec::new()
        });
        self.monitor.count_rows(rows.len());
        self.relay_batch(rows, stop).await
    }

    async fn relay_batch(
        &self,
        rows: Vec<OutboxRow>,
        stop: &CancellationToken,
    ) -> Result<(), RelayError> {
        let mut by_channel: BTreeMap<String, Vec<OutboxRow>> = BTreeMap::new();
        for row in rows {
            by_channel.entry(row.channel.clone()).or_default().push(row);
        }
        let taken = by_channel.into_iter();
        let taken = taken.map(|(channel, rows)| self.relay(channel, rows, stop));
        // Channels do not wait for each other.
        join_all(taken).await.into_iter().collect()
    }

    /// The channels with high priority that have no [batch of their own](Self::channel_groups).
    fn priority_channels(&self) -> Vec<&str> {
        self.channels
            .values()
            .map(|(lane, _)| &lane.channel)
            .filter(|channel| {
                channel.priority == Priority::High && channel.max_attachments.is_none()
            })
            .map(|channel| &*channel.name)
            .collect()
    }

    /// The channels that share a batch. Each channel with attachments has its own, because a few of its rows fill one.
    fn channel_groups(&self) -> Vec<Vec<&str>> {
        let mut groups = vec![Vec::new()];
        for (name, (lane, _)) in &self.channels {
            match lane.channel.max_attachments {
                Some(_) => groups.push(vec![name.as_str()]),
                None => groups[0].push(name.as_str()),
            }
        }
        groups.retain(|group| !group.is_empty());
        groups
    }

    async fn relay(
        &self,
        channel: String,
        rows: Vec<OutboxRow>,
        stop: &CancellationToken,
    ) -> Result<(), RelayError> {
        let Some((lane, submissions)) = self.channels.get(&channel) else {
            return Ok(()); // the query selects only known channels
        };
        let (rows, bad_keys): (Vec<OutboxRow>, Vec<OutboxRow>) = rows
            .into_iter()
            .partition(|row| submissions.rules.is_some() || key_error(row).is_none());
        let message = |row: &OutboxRow| message(row, submissions.max_body_bytes);
        let messages: Vec<RawMessage> = rows.iter().map(message).collect();
        let claims = match messages.is_empty() {
            true => Vec::new(),
            false => submissions.submit(messages).await?,
        };
        let mut done = Vec::with_capacity(rows.len());
        let mut rejected: Vec<(OutboxRow, Rejection)> = bad_keys
            .into_iter()
            .filter_map(|row| key_error(&row).map(|rejection| (row, rejection)))
            .collect();
        for (row, claim) in rows.into_iter().zip(claims) {
            let rejection = match claim {
                Ok(taken) => taken.rejection(submissions.retention),
                Err(rejection) => Some(rejection).filter(|it| !it.is_handled()),
            };
            match rejection {
                None => done.push(row.id),
                Some(rejection) => rejected.push((row, rejection)),
            }
        }
        self.table.delete(&done).await?;
        if rejected.is_empty() {
            return Ok(());
        }
        let kept = rejected.iter();
        let kept = kept.map(|(row, why)| quarantined(&lane.channel, &message(row), why.clone()));
        let kept: Vec<_> = kept.collect();
        if !self.intake.quarantine(lane, &kept, stop).await {
            return Err(SubmitError::LedgerUnavailable.into());
        }
        Ok(self.table.set_aside(&rejected).await?)
    }
}

/// Rejects a key that is not UTF-8 or differs from the one in the message.
fn key_error(row: &OutboxRow) -> Option<Rejection> {
    let named = match std::str::from_utf8(&row.key) {
        Ok(key) => key,
        Err(_) => return Some(Rejection::new("bad_key", "the key is not UTF-8")),
    };
    let peeked: PeekedFields<'_> = serde_json::from_slice(&row.message).unwrap_or_default();
    let differs = peeked
        .own_key()
        .is_some_and(|own| own != named && !own.is_empty());
    (differs && !named.is_empty()).then(|| {
        let detail = "the message's key differs from the key passed to nuncio.send";
        Rejection::new("bad_key", detail)
    })
}

fn message(row: &OutboxRow, limit: usize) -> RawMessage {
    let key = String::from_utf8_lossy(&row.key);
    let envelope = Envelope {
        message_id: (!key.is_empty()).then(|| key.into_owned()),
        // When the transaction wrote it.
        time: Some(row.at),
        transport: Transport::Outbox,
        ..Envelope::default()
    };
    RawMessage::new(row.message.clone(), limit, envelope, false)
}

#[derive(Debug, thiserror::Error)]
enum RelayError {
    #[error("the application's database: {0}")]
    Table(#[from] sqlx::Error),
    #[error(transparent)]
    Ledger(#[from] SubmitError),
}
