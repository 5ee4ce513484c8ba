//! Transactional outboxes: tables in applications' databases, written in the same transaction as the change that a
//! notification reports. Committed rows are claimed in the ledger, then deleted. A crash in between, or several relays
//! reading the same rows, produces duplicates, which the ledger drops.

mod backlog;
mod table;

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::{Duration, Instant};

use futures_util::future::join_all;
use tokio_util::sync::CancellationToken;

use self::backlog::OutboxBacklog;
use self::table::OutboxRow;
pub use self::table::{OutboxTable, install, quote_if_needed, sql};
use crate::config::outbox::Outbox;
use crate::intake::batch::Ingester;
use crate::intake::decode::Rejection;
use crate::intake::envelope::Envelope;
use crate::intake::peek::PeekedFields;
use crate::intake::prepare::quarantined;
use crate::intake::raw::RawMessage;
use crate::intake::submit::{MAX_BATCH, Submissions, SubmitError};
use crate::reconnect::Reconnect;
use crate::worker::lane::Lane;

/// How often rows of unknown channels are marked and old rejected rows deleted.
const CLEANUP_INTERVAL: Duration = Duration::from_secs(10);

/// The minimum time between warnings.
const WARN_INTERVAL: Duration = Duration::from_secs(60);

/// Moves the rows of one outbox to the ledger.
pub struct OutboxRelay {
    table: OutboxTable,
    config: Outbox,
    channels: BTreeMap<String, (Arc<Lane>, Submissions)>,
    /// Quarantines invalid messages.
    intake: Ingester,
}

/// Checks that the outbox is installed and accessible. The error includes the remedy.
pub async fn check_installed(config: &Outbox) -> Result<(), String> {
    let checked = async { OutboxTable::new(config)?.check_access().await };
    checked
        .await
        .map_err(|error| describe_error(&error, config))
}

fn describe_error(error: &sqlx::Error, config: &Outbox) -> String {
    let code = error.as_database_error().and_then(|error| error.code());
    let name = &config.name;
    match code.as_deref() {
        // Undefined table or schema.
        Some("42P01" | "3F000") => format!("{error}: run `nuncio outbox install --apply {name}`"),
        _ => error.to_string(),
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
    ) -> Self {
        Self {
            table,
            config: config.clone(),
            channels: channels
                .map(|(lane, submissions)| (submissions.channel.to_string(), (lane, submissions)))
                .collect(),
            intake,
        }
    }

    /// Polls until `stop`.
    pub async fn run(self, stop: CancellationToken) {
        let mut reconnect = Reconnect::default();
        let lanes = self.channels.values().map(|(lane, _)| lane.clone());
        let mut backlog = OutboxBacklog::new(lanes.collect());
        let (mut cleaned, mut warned): (Option<Instant>, Option<Instant>) = (None, None);
        while !stop.is_cancelled() {
            let result = async {
                if cleaned.is_none_or(|at| at.elapsed() >= CLEANUP_INTERVAL) {
                    self.clean_up().await?;
                    cleaned = Some(Instant::now());
                }
                self.pass(&mut backlog, &stop).await
            };
            // Not cancellable: rows that were claimed must also be deleted.
            match result.await {
                Ok(rows) => {
                    reconnect.reset();
                    if rows == 0 {
                        let pause = tokio::time::sleep(self.config.every);
                        stop.run_until_cancelled(pause).await;
                    }
                }
                Err(error) => {
                    // Nothing is sent during a ledger outage anyway, and the backlog must be read first afterwards.
                    match matches!(error, RelayError::Ledger(_))
                        && self.intake.ledger.now().await.is_err()
                    {
                        true => backlog.restart(),
                        false => backlog.abandon(),
                    }
                    let error = match &error {
                        RelayError::Table(error) => {
                            format!(
                                "the application's database: {}",
                                describe_error(error, &self.config)
                            )
                        }
                        RelayError::Ledger(_) => error.to_string(),
                    };
                    if warned.is_none_or(|at| at.elapsed() > WARN_INTERVAL) {
                        warned = Some(Instant::now());
                        tracing::warn!(outbox = %self.config.name, error, "cannot read the outbox");
                    }
                    if !reconnect.pause(&stop).await {
                        return;
                    }
                }
            }
        }
    }

    /// Marks rows of unknown channels, and deletes old rejected rows.
    async fn clean_up(&self) -> Result<(), RelayError> {
        let known: Vec<&str> = self.channels.keys().map(String::as_str).collect();
        let rows = self.table.clean_up(&known).await?;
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
        stop: &CancellationToken,
    ) -> Result<usize, RelayError> {
        let (mut rows, mut last_ids) = (Vec::new(), Vec::new());
        for group in self.channel_groups() {
            let oldest = self.table.oldest(&group, MAX_BATCH).await?;
            last_ids.extend(oldest.last().map(|row| row.id));
            rows.extend(oldest);
        }
        backlog.begin_batch(&rows, &self.table).await?;
        let (count, last_id) = (rows.len(), last_ids.into_iter().min());
        let mut by_channel: BTreeMap<String, Vec<OutboxRow>> = BTreeMap::new();
        for row in rows {
            by_channel.entry(row.channel.clone()).or_default().push(row);
        }
        let taken = by_channel.into_iter();
        let taken = taken.map(|(channel, rows)| self.relay(channel, rows, stop));
        // Channels do not wait for each other.
        let done: Result<Vec<()>, RelayError> = join_all(taken).await.into_iter().collect();
        done?;
        backlog.end_batch(last_id);
        Ok(count)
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
        let (rows, bad_keys): (Vec<OutboxRow>, Vec<OutboxRow>) =
            rows.into_iter().partition(|row| key_error(row).is_none());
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
                Err(rejection) => Some(rejection),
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
            return Err(SubmitError.into());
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
    let glance: PeekedFields<'_> = serde_json::from_slice(&row.message).unwrap_or_default();
    let differs = glance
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
