//! The table in which commands list notifications.

use std::collections::HashMap;

use chrono::{DateTime, Utc};
use comfy_table::Table;
use uuid::Uuid;

use crate::lookup;
use crate::outcome::OutcomeSummary;
use crate::requests::RequestList;
use nuncio_domain::phase::Phase;
use nuncio_domain::request::ProviderRequest;
use nuncio_domain::sanitize::sanitize;
use nuncio_domain::send::outcome::Doubt;
use nuncio_ledger::query::row::Row;
use nuncio_output::format;
use nuncio_output::table::table;

/// The start of a provider's message is enough to see what is wrong; `explain` shows the rest.
const MAX_REASON_CHARS: usize = 100;

/// A notification in the table.
pub struct TableRow<'a> {
    pub row: &'a Row,
    /// Since when it is overdue.
    pub overdue_since: Option<DateTime<Utc>>,
    /// What it waits for. It replaces the reason of its outcome.
    pub wait: Option<&'static str>,
}

impl<'a> From<&'a Row> for TableRow<'a> {
    fn from(row: &'a Row) -> Self {
        Self {
            row,
            overdue_since: None,
            wait: None,
        }
    }
}

pub fn row_table(rows: &[Row], stuck: bool) -> Table {
    row_table_with(
        &Vec::from_iter(rows.iter().map(TableRow::from)),
        &HashMap::new(),
        stuck,
    )
}

/// [`row_table`], with outcomes that take the notifications' requests into account.
pub fn row_table_with(
    rows: &[TableRow<'_>],
    requests: &HashMap<Uuid, Vec<ProviderRequest>>,
    stuck: bool,
) -> Table {
    let is_waiting =
        |it: &TableRow<'_>| it.overdue_since.is_some() || it.row.phase == Phase::Queued;
    let time = match stuck {
        true if rows.iter().any(is_waiting) => "STUCK SINCE (UTC)",
        true => "IN DOUBT SINCE (UTC)",
        false => "ACCEPTED (UTC)",
    };
    let mut table = table([
        time, "CHANNEL", "PROVIDER", "OUTCOME", "REASON", "SENDS", "TO", "KEY",
    ]);
    for &TableRow {
        row,
        overdue_since,
        wait,
    } in rows
    {
        let since = overdue_since.or(row.in_doubt_since().filter(|_| stuck));
        let own = requests.get(&row.id).cloned().unwrap_or_default();
        let outcome = OutcomeSummary::of(row, &RequestList::new(row, own));
        table.add_row([
            format::since(since.unwrap_or(row.accepted_at), row.now),
            format::name(&row.channel),
            format::name(&row.provider),
            outcome.label.to_owned(),
            wait.map_or_else(|| short_reason(row, &outcome), str::to_owned),
            row.sends.to_string(),
            format::mask(&row.recipient),
            lookup::label(row),
        ]);
    }
    table
}

/// Why a row that is not in doubt was not sent: the provider's or the gate's message, or else the stored reason.
pub fn describe_cause(row: &Row) -> String {
    if row.phase == Phase::Sent && !row.is_deferred() {
        return String::new();
    }
    let reason = (row.reason.as_deref()).filter(|reason| *reason != row.phase.as_str());
    match row.last_text.as_deref().or(reason) {
        Some(text) => format::text(text, &row.recipient),
        None if row.phase != Phase::Suppressed => String::new(),
        // Early releases recorded other causes only in the text that was erased.
        None if row.content_erased || row.has_no_recipient() => {
            "probably on the suppression list".to_owned()
        }
        None => "on the suppression list".to_owned(),
    }
}

/// The start of the reason, with the code that `--error` or `--cause` selects by.
fn short_reason(row: &Row, outcome: &OutcomeSummary) -> String {
    let text = sanitize(outcome.shared_reason.as_str(), MAX_REASON_CHARS);
    let doubt = row
        .cause()
        .filter(|_| row.phase != Phase::Sent)
        .map(Doubt::as_str);
    match row.error_code.as_deref().or(doubt).map(format::name) {
        Some(code) if !text.contains(&code) => format!("{text} ({code})"),
        Some(_) | None => text,
    }
}
