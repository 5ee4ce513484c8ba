//! Each channel's offer to resend the failed messages that no incident has. It is not a finding, and makes no post.

use std::collections::BTreeMap;

use chrono::{DateTime, Utc};
use serde::Serialize;
use uuid::Uuid;

use crate::decision::{Decision, decide_checked};
use crate::resend::ResendCheck;
use nuncio_config::ConfiguredNames;
use nuncio_ledger::query::offers::{OFFER_CODE, OfferedMessage};
use nuncio_ledger::{Ledger, LedgerError};
use nuncio_output::{format, plural};

/// The send gate is asked about this many of a channel's messages, and is assumed to pass the others. The preview tells.
const MAX_EXAMINED: usize = 100;

#[derive(Clone, Debug, Serialize)]
pub struct ResendOffer {
    pub channel: String,
    pub count: usize,
    /// When the earliest of them failed.
    pub since: DateTime<Utc>,
    pub headline: String,
    /// Resends exactly these messages.
    pub command: String,
}

impl ResendOffer {
    /// The lines that a command prints. `is_listed`: the command is the one that lists the offered messages.
    pub fn render(&self, is_listed: bool) -> String {
        let (channel, headline, command) = (&self.channel, &self.headline, &self.command);
        let why = if is_listed {
            String::new()
        } else {
            format!("  To see why: nuncio list --channel {channel} --phase {OFFER_CODE}\n")
        };
        format!(
            "{headline}.\n{why}  After the repair: {command}\n  \
             To leave them unsent: nuncio ack {OFFER_CODE} --channel {channel} --reason TEXT\n"
        )
    }
}

/// The offers of one channel, or of all.
#[nuncio_runtime::boxed]
pub async fn read(
    ledger: &Ledger,
    names: &ConfiguredNames,
    channel: Option<&str>,
) -> Result<Vec<ResendOffer>, LedgerError> {
    summarize(ledger, names, ledger.offered_messages(channel).await?).await
}

async fn summarize(
    ledger: &Ledger,
    names: &ConfiguredNames,
    offered: Vec<OfferedMessage>,
) -> Result<Vec<ResendOffer>, LedgerError> {
    let mut by_channel = BTreeMap::<_, Vec<OfferedMessage>>::new();
    for message in offered {
        let messages = by_channel.entry(message.channel.clone()).or_default();
        messages.push(message);
    }
    let mut offers = Vec::new();
    for (channel, messages) in by_channel {
        let examined = Vec::from_iter(messages.iter().take(MAX_EXAMINED).map(|it| it.id));
        let count =
            count_resendable(ledger, names, &examined).await? + messages.len() - examined.len();
        let Some(earliest) = messages.last().filter(|_| count > 0) else {
            continue;
        };
        offers.push(ResendOffer {
            headline: format!(
                "{} on {} can be resent",
                plural(count, "failed message"),
                format::name(&channel)
            ),
            command: format!(
                "nuncio resolve --channel {channel} --phase {OFFER_CODE} --resend --reason TEXT"
            ),
            since: earliest.failed_at,
            count,
            channel,
        });
    }
    Ok(offers)
}

/// Ends a channel's offer of what had failed by `shown_at`, or else by now. Returns that part of the offer, if there was any.
#[nuncio_runtime::boxed]
pub async fn acknowledge(
    ledger: &Ledger,
    names: &ConfiguredNames,
    channel: &str,
    shown_at: Option<DateTime<Utc>>,
    by: &str,
    reason: &str,
) -> Result<Option<ResendOffer>, LedgerError> {
    let mut offered = ledger.offered_messages(Some(channel)).await?;
    offered.retain(|it| shown_at.is_none_or(|at| it.failed_at <= at));
    let offer = summarize(ledger, names, offered).await?.pop();
    if let Some(offer) = &offer {
        ledger
            .acknowledge_offer(channel, shown_at, &offer.headline, by, reason)
            .await?;
    }
    Ok(offer)
}

/// The messages that a channel or an incident may offer, now or once their repeats are cancelled. It can include those of
/// other channels.
#[nuncio_runtime::boxed]
pub(crate) async fn offered_ids(
    ledger: &Ledger,
    channel: Option<&str>,
) -> Result<Vec<Uuid>, LedgerError> {
    let offered = ledger.resendable_failures(channel).await?;
    let mut ids = Vec::from_iter(offered.iter().map(|it| it.id));
    for (incident, acknowledged_at) in ledger.recent_incidents().await? {
        let has_channel = channel.is_none_or(|name| incident.channels.contains_key(name));
        if has_channel && acknowledged_at.is_none() {
            ids.extend(ledger.failed_messages(&incident).await?);
        }
    }
    ids.sort_unstable();
    ids.dedup();
    Ok(ids)
}

/// A slow ledger must neither hide the findings nor prevent a cancel.
pub fn unless_slow<T: Default>(result: Result<T, LedgerError>) -> Result<T, LedgerError> {
    match result {
        Err(error) if error.is_timeout() => {
            tracing::warn!(%error, "cannot tell which failed messages can be resent");
            Ok(T::default())
        }
        result => result,
    }
}

/// How many of these notifications an operator's resend would get past the send gate.
pub async fn count_resendable(
    ledger: &Ledger,
    names: &ConfiguredNames,
    ids: &[Uuid],
) -> Result<usize, LedgerError> {
    let mut rows = ledger.rows_by_id(ids.to_vec()).await?;
    rows.retain(|row| decide_checked(names, row, &Decision::Resend, "", "").is_ok());
    let candidates = Vec::from_iter(&rows);
    let check = Box::pin(ResendCheck::run(ledger, names, &candidates, None)).await?;
    Ok(rows.len() - check.declined.len())
}
