//! Changes and looks up entries of the suppression list.
//!
//! The list stores keyed hashes, so an address can be looked up but never listed.

use std::collections::BTreeMap;

use rlibphonenumber::Region;
use serde::Serialize;

use super::OpsError;
use nuncio_domain::message::notification::Kind;
use nuncio_import::recipients::addresses::{AddressBatch, AddressParser, canonical};
use nuncio_import::recipients::reader::RecipientFile;
use nuncio_ledger::operator::bulk_action::{BulkAction, BulkKind};
use nuncio_ledger::suppression::{
    SuppressionCause, SuppressionEntry, SuppressionList, SuppressionReason,
};
use nuncio_ledger::{Ledger, LedgerError};
use nuncio_output::format;
use nuncio_toml::values::unknown_name;

/// Shown with a notification whose recipient is on the list.
pub const SUPPRESSED: &str = "The recipient is on the suppression list (see `nuncio suppress show`), so nothing is sent to them unless the channel has `ignores_suppression`.";

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum ListChange {
    Add,
    Remove,
}

pub struct SuppressRequest<'a> {
    pub change: ListChange,
    /// `None`: the list for all messages.
    pub category: Option<&'a str>,
    pub dry_run: bool,
    /// For phone numbers without a country code.
    pub region: Option<Region>,
    /// Record every refused input, not only the first few of each cause.
    pub list_refused: bool,
    pub by: &'a str,
    pub reason: &'a str,
}

/// A request in progress, with its counts so far.
pub struct ListUpdate<'a> {
    ledger: &'a Ledger,
    request: SuppressRequest<'a>,
    action: BulkAction,
    /// False only in a dry run on a database without a schema.
    has_list: bool,
    pub parser: AddressParser,
    /// Recipients that were added or removed, or would be.
    pub changed: u64,
    /// After a removal from the list for all messages: how many of the recipients stay opted out of each category.
    pub remaining_categories: BTreeMap<String, u64>,
}

impl<'a> ListUpdate<'a> {
    pub fn new(ledger: &'a Ledger, request: SuppressRequest<'a>) -> Self {
        let mut parser = AddressParser::new(request.region, request.list_refused);
        parser.allows_stray_text = request.change == ListChange::Remove;
        let kind = match request.change {
            ListChange::Add => BulkKind::SuppressAdd,
            ListChange::Remove => BulkKind::SuppressRemove,
        };
        Self {
            ledger,
            action: BulkAction::new(kind, request.by, request.reason),
            request,
            has_list: true,
            parser,
            changed: 0,
            remaining_categories: BTreeMap::new(),
        }
    }

    /// Creates the schema if necessary, so that opt-outs can be imported before the first worker starts.
    #[nuncio_runtime::boxed(?Send)]
    pub async fn ensure_schema(&mut self) -> Result<(), LedgerError> {
        match self.ledger.has_suppression_list().await? {
            true => {}
            false if self.request.dry_run => self.has_list = false,
            false => self.ledger.migrate().await?,
        }
        Ok(())
    }

    /// Applies the request to typed addresses.
    #[nuncio_runtime::boxed]
    pub async fn addresses(&mut self, addresses: &[String]) -> Result<(), OpsError> {
        let mut batch = AddressBatch::new();
        for (number, text) in (1..).zip(addresses) {
            self.parser.read(number, text, &mut batch);
        }
        self.apply(batch).await
    }

    /// Applies the request to a file, batch by batch; an interrupted run can be repeated. `progress` receives the line
    /// number and the count of recipients.
    pub async fn file(
        &mut self,
        name: &str,
        file: &mut RecipientFile<'_>,
        progress: impl Fn(u64, u64),
    ) -> Result<(), OpsError> {
        loop {
            let batch = file.next(&mut self.parser).map_err(|error| {
                OpsError::Usage(format!("{name}: {error}; done up to line {}", file.line))
            })?;
            if batch.is_empty() {
                return Ok(());
            }
            self.apply(batch).await?;
            progress(file.line, self.parser.recipients());
        }
    }

    async fn apply(&mut self, batch: AddressBatch) -> Result<(), OpsError> {
        let SuppressRequest {
            change,
            category,
            dry_run,
            by,
            reason,
            ..
        } = self.request;
        let ledger = self.ledger;
        let cause = SuppressionCause {
            reason: SuppressionReason::ByHand,
            told_by: by,
            detail: reason,
        };
        for (kind, addresses) in batch {
            let list = SuppressionList { kind, category };
            let all = addresses.len() as u64;
            let addresses: Vec<String> = addresses.into_iter().collect();
            self.changed += match change {
                ListChange::Add if !self.has_list => all,
                ListChange::Remove if !self.has_list => 0,
                ListChange::Add if dry_run => {
                    all - ledger.count_suppressed(list, &addresses).await?
                }
                ListChange::Remove if dry_run => ledger.count_suppressed(list, &addresses).await?,
                ListChange::Add => {
                    let added = ledger.suppress(list, &addresses, cause).await?;
                    if added > 0 {
                        ledger.record_bulk_action(&self.action, added).await?;
                    }
                    // Read back, so that the report matches what the next claim will find.
                    match all - ledger.count_suppressed(list, &addresses).await? {
                        0 => added,
                        missing => return Err(OpsError::Unprotected(missing)),
                    }
                }
                ListChange::Remove => ledger.unsuppress(list, &addresses, &self.action).await?,
            };
            if change == ListChange::Remove && category.is_none() && self.has_list {
                for (category, count) in ledger.count_category_opt_outs(kind, &addresses).await? {
                    *self.remaining_categories.entry(category).or_default() += count;
                }
            }
        }
        Ok(())
    }
}

/// The current and past entries of one recipient.
#[derive(Serialize)]
pub struct SuppressionStatus {
    pub kind: Kind,
    /// Masked.
    pub to: String,
    /// The hash under which events identify the recipient, in hexadecimal.
    pub(crate) recipient_id: String,
    /// Whether messages of the requested category, or else all messages, are suppressed.
    pub suppressed: bool,
    /// The categories that have a current entry.
    pub categories: Vec<String>,
    pub entries: Vec<SuppressionEntry>,
}

/// Looks up an address in any spelling.
#[nuncio_runtime::boxed]
pub async fn status(
    ledger: &Ledger,
    to: &str,
    region: Option<Region>,
    category: Option<&str>,
) -> Result<SuppressionStatus, OpsError> {
    let (kind, address) =
        canonical(to, region).map_err(|why| OpsError::Usage(format!("the address {why}")))?;
    let entries = ledger.suppression_of(kind, &address).await?;
    Ok(SuppressionStatus {
        kind,
        to: format::mask(&address),
        recipient_id: hex::encode(ledger.list_key().await?.hash(&address)),
        suppressed: entries.iter().any(|entry| blocks(entry, category)),
        categories: (entries.iter().filter(|entry| entry.until.is_none()))
            .filter_map(|entry| entry.category.clone())
            .collect(),
        entries,
    })
}

/// Whether an entry currently blocks messages of a category, or of none.
pub fn blocks(entry: &SuppressionEntry, category: Option<&str>) -> bool {
    entry.until.is_none() && (entry.category.is_none() || entry.category.as_deref() == category)
}

/// Rejects a category that no channel has: an opt-out from a misspelled one would have no effect.
pub fn check_category<'k>(
    category: Option<&str>,
    configured: impl IntoIterator<Item = &'k str>,
) -> Result<(), OpsError> {
    let configured: Vec<&str> = configured.into_iter().collect();
    match category.filter(|category| !configured.contains(category)) {
        Some(unknown) => Err(OpsError::Usage(unknown_name(
            "category", unknown, configured,
        ))),
        None => Ok(()),
    }
}

/// Describes a stored reason code.
pub fn describe_reason(code: &str) -> &str {
    match code {
        "opted_out" => "opted out",
        "complained" => "reported a message as spam",
        "bounced" => "cannot receive messages",
        "by_hand" => "added manually",
        other => other,
    }
}
