//! An operator's cancel of keys whose messages have not arrived. It leaves the same rows as a cancel rule.

use std::collections::BTreeSet;

use serde::Serialize;
use uuid::Uuid;

use crate::OpsError;
use crate::bulk::PAGE_SIZE;
use nuncio_config::ConfiguredNames;
use nuncio_domain::message::identity::notification_id;
use nuncio_domain::phase::Phase;
use nuncio_engine::intake::decode::MAX_NAME_BYTES;
use nuncio_import::keys::{is_heading, may_be_heading, spellings};
use nuncio_import::sheet::rows::is_rounded;
use nuncio_ledger::Ledger;
use nuncio_ledger::claim::cancel::{CancelSource, Cancellation};
use nuncio_ledger::operator::bulk_action::{BulkAction, BulkKind};
use nuncio_ledger::operator::decisions::NewDecision;
use nuncio_output::{format, plural};

/// For the preview, if [`Ledger::may_lack_rows`].
pub const GAP_WARNING: &str = "The ledger has a gap in which a message may already have been sent, so an unknown key ends as unconfirmed instead of cancelled.\n";

/// The result of [`apply`].
#[derive(Default, Serialize)]
pub struct CancelledKeys {
    cancelled_in_advance: usize,
    /// A gap in the ledger may have lost a send under some of the keys.
    may_have_been_sent: bool,
    /// The notifications that arrived after the preview, and whose request had started before the cancel.
    pub too_late: Vec<Uuid>,
}

/// Cancels keys on a channel, with any message that has arrived under them since the preview. Safe to repeat.
#[nuncio_runtime::boxed]
pub async fn apply(
    ledger: &Ledger,
    names: &ConfiguredNames,
    channel: &str,
    keys: &[String],
    by: &str,
    reason: &str,
) -> Result<CancelledKeys, OpsError> {
    let provider = first_provider(names, channel)?;
    // It has no items, because it cannot be resumed without the keys.
    let decision = NewDecision {
        by,
        reason,
        about: &format!(
            "channel {}, unknown keys: cancel in advance",
            format::name(channel)
        ),
        ..NewDecision::default()
    };
    let decision_id = ledger.store_decision(&decision).await?;
    let action = BulkAction::new(BulkKind::CancelInAdvance, by, reason)
        .on_channel(channel)
        .of_decision(decision_id);
    let mut result = CancelledKeys::default();
    for page in keys.chunks(PAGE_SIZE as usize) {
        let cancellations: Vec<_> = page
            .iter()
            .map(|key| Cancellation { key, reason })
            .collect();
        ledger
            .cancel_keys(
                channel,
                provider,
                &cancellations,
                CancelSource::Bulk(&action),
            )
            .await?;
        ledger
            .record_bulk_action(&action, page.len() as u64)
            .await?;
        ledger
            .record_decision_changes(decision_id, page.len())
            .await?;
        result.cancelled_in_advance += page.len();
        let ids = page
            .iter()
            .map(|key| notification_id(channel, key))
            .collect();
        for row in ledger.rows_with_copies(ids, usize::MAX).await? {
            if row.phase == Phase::Unconfirmed && row.sends == 0 {
                result.may_have_been_sent = true;
            } else if !row.phase.certainly_not_sent() {
                result.too_late.push(row.id);
            }
        }
    }
    Ok(result)
}

/// The provider that the row of a cancelled key names. Fails unless the channel is configured.
pub fn first_provider<'n>(names: &'n ConfiguredNames, channel: &str) -> Result<&'n str, OpsError> {
    let provider = names.providers_of(channel).first().map(String::as_str);
    provider.ok_or_else(|| {
        let channel = format::name(channel);
        OpsError::Usage(format!(
            "--in-advance needs a configured channel, and {channel} is not one"
        ))
    })
}

/// The distinct keys in the unmatched rows of a keys file, whose first row is on `first_line`.
///
/// No notification confirms that the file was read correctly, and a misread key would let its message go out. So one
/// suspicious row fails the whole file.
pub fn keys_of(unmatched: &[(u64, String)], first_line: u64) -> Result<Vec<String>, OpsError> {
    let has_heading = unmatched.first().is_some_and(|(_, cell)| is_heading(cell));
    let mut keys = BTreeSet::new();
    // Concatenated files repeat the heading.
    for (line, cell) in unmatched.iter().filter(|(_, cell)| !is_heading(cell)) {
        let [.., key] = spellings(cell);
        let problem = if !has_heading && key.contains([',', ';', '\t', '|']) {
            Some("may have several columns: write \"key\" above the keys")
        } else if *line == first_line && may_be_heading(key) {
            Some(
                "may be a heading or a key: replace a heading with \"key\", or write \"key\" above the first key",
            )
        } else if is_rounded(key) {
            Some("has a number that a spreadsheet has rounded: export the column as text")
        } else {
            key_problem(key)
        };
        if let Some(problem) = problem {
            return Err(OpsError::Usage(format!(
                "nothing was changed: line {line} {problem}"
            )));
        }
        keys.insert(key);
    }
    Ok(keys.into_iter().map(str::to_owned).collect())
}

/// Why cancelling this unknown key would not stop the message that the operator means.
pub fn key_problem(key: &str) -> Option<&'static str> {
    // nuncio's ids and send keys have the version for custom UUIDs.
    let is_id = Uuid::try_parse(key).is_ok_and(|id| id.get_version_num() == 8);
    if key.is_empty() || key.len() > MAX_NAME_BYTES || key.contains('\0') {
        Some("is not a valid message key: it is empty, is too long or contains U+0000")
    } else if is_id || key.starts_with("copy:") {
        Some("is an id that nuncio has assigned: give the application's message key")
    } else {
        None
    }
}

impl CancelledKeys {
    pub fn render(&self) -> String {
        let keys = plural(self.cancelled_in_advance, "key");
        let mut text = format!("Cancelled {keys} in advance.\n");
        if self.may_have_been_sent {
            text += "The ledger has a gap in which a message may already have been sent, so the phase is unconfirmed.\n";
        }
        if let Some(first) = self.too_late.first() {
            let late = plural(self.too_late.len(), "notification");
            text += &format!(
                "Not stopped: {late} arrived in the meantime and may have been sent, such as {first}. No retry or resend follows.\n"
            );
        }
        text
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn keys(cells: &[&str]) -> Result<Vec<String>, OpsError> {
        let cells = cells.iter().map(|&cell| cell.to_owned());
        keys_of(&(1..).zip(cells).collect::<Vec<_>>(), 1)
    }

    #[test]
    fn every_unmatched_row_but_the_heading_is_a_key() {
        let random = "3f2b8c1e-7a4d-4e9b-8c55-0d1f2a3b4c5d";
        for (cells, expected) in [
            (&["a/1", "welcome/ann"][..], &["a/1", "welcome/ann"][..]),
            (&["key", "welcome/ann", "key"], &["welcome/ann"]),
            (&["Key", "a,1"], &["a,1"]),
            (&[" a/1 ", "a/1", "'007"], &["007", "a/1"]),
            (&[random], &[random]),
            (&["key"], &[]),
        ] {
            assert_eq!(keys(cells).unwrap(), expected);
        }
    }

    #[test]
    fn an_unknown_first_row_that_may_be_another_heading_fails_the_file() {
        for first in ["reminder_id", "Message key", "Column1", "welcome/ann"] {
            let error = keys(&[first, "a/1"]).unwrap_err().to_string();
            assert!(
                error.contains("line 1 may be a heading"),
                "{first}: {error}"
            );
        }
    }

    #[test]
    fn a_row_that_cannot_be_the_intended_key_fails_the_file() {
        let id = notification_id("sms", "a/2").to_string();
        let long = "k".repeat(MAX_NAME_BYTES + 1);
        for cell in [
            "a/2,Ann",
            "a/2\tAnn",
            "4.42E+11",
            "",
            "a\0",
            "copy:1f",
            id.as_str(),
            long.as_str(),
        ] {
            let error = keys(&["a/1", cell]).unwrap_err().to_string();
            assert!(error.contains("line 2 "), "{cell}: {error}");
        }
    }
}
