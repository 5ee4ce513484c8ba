//! Finds the columns that say what happened to a message. Ignoring one would mark failures as sent, so anything unclear
//! is an error that names the option to use.

use std::collections::{BTreeMap, HashSet};

use super::statuses::{ExportStatus, is_status_heading, is_status_word, parse_status};
use super::table::ExportTable;
use super::{ColumnRole, ProofOptions};
use crate::field::Field;
use crate::sheet::rows::SheetRow;
use nuncio_domain::evidence::matching::plain;
use nuncio_output::format;
use nuncio_output::rich_text::{RichText, text};

/// Stands for a missing status, in errors and in `--proof-status`.
const EMPTY: &str = "(empty)";

/// A column with more distinct values than this does not look like a status.
const MAX_STATUSES: usize = 10;

/// A value up to this long may be a status code, such as `0`, `30003` or `5.7.26`.
const MAX_CODE_LENGTH: usize = 6;

#[derive(Debug, Default)]
pub(super) struct StatusColumns {
    pub(super) indexes: Vec<usize>,
    /// Whether a failure is `temporary` or `permanent`, as Mailgun reports it.
    pub(super) severity: Option<usize>,
}

impl StatusColumns {
    /// Searches the `free` columns, which have no other role.
    pub(super) fn detect(
        table: &ExportTable,
        hints: &ProofOptions,
        free: &[usize],
    ) -> Result<Self, RichText> {
        let free = || {
            free.iter()
                .copied()
                .filter(|index| table.cells(*index).next().is_some())
        };
        let severity =
            free().find(|index| table.mostly(*index, |cell| is_temporary(cell).is_some()));
        if let Some(indexes) = hints.columns_for(table, ColumnRole::Status)? {
            return Ok(Self { indexes, severity });
        }
        let is_status = |index: &usize| {
            is_status_heading(&table.name(*index))
                || table.mostly(*index, |cell| is_status_word(cell, &hints.statuses))
        };
        let indexes: Vec<usize> = free().filter(is_status).collect();
        if indexes.is_empty()
            && let Some(index) = free().find(|index| may_be_status(table, *index, hints))
        {
            return Err(text![
                format!(
                    "{} may be the delivery status. If it is, use ",
                    table.columns[index]
                ),
                Field::Column,
                format!(
                    " status={}; if the file has no status and lists only sent messages, use ",
                    index + 1
                ),
                Field::Column,
                " status=none"
            ]);
        }
        Ok(Self { indexes, severity })
    }

    /// Fails if there are unknown status words, which are given with their number of lines.
    pub(super) fn reject_unknown(
        &self,
        table: &ExportTable,
        unknown: &BTreeMap<&str, usize>,
    ) -> Result<(), RichText> {
        let Some(first) = unknown.keys().next().map(|word| format::name(word)) else {
            return Ok(());
        };
        let list = unknown
            .iter()
            .take(MAX_STATUSES)
            .map(|(word, lines)| format!("\"{}\" ({lines})", format::name(word)));
        let columns = self
            .indexes
            .iter()
            .map(|index| table.columns[*index].to_string());
        Err(text![
            format!(
                "unknown status in {}: {}. Define each one, such as ",
                columns.collect::<Vec<_>>().join(" or "),
                list.collect::<Vec<_>>().join(", ")
            ),
            Field::Status,
            format!(" \"{first}=sent\" or \"{first}=failed\"")
        ])
    }

    /// A failure in any column counts. The error is an unknown word.
    pub(super) fn of_row<'r>(
        &self,
        row: &'r SheetRow,
        hints: &ProofOptions,
    ) -> Result<ExportStatus, &'r str> {
        let read = |word: &'r str| parse_status(word, &hints.statuses).ok_or(word);
        let cells = self.indexes.iter().map(|index| row.cell(*index));
        let statuses: Vec<ExportStatus> = cells
            .filter(|cell| !cell.is_empty())
            .map(read)
            .collect::<Result<_, _>>()?;
        if statuses.contains(&ExportStatus::Failed) {
            let severity = self.severity.map_or("", |index| row.cell(index));
            return match is_temporary(severity) {
                Some(true) => Ok(ExportStatus::Accepted),
                None if !severity.is_empty() => read(severity),
                Some(false) | None => Ok(ExportStatus::Failed),
            };
        }
        match statuses.into_iter().max() {
            Some(status) => Ok(status),
            None if self.indexes.is_empty() => Ok(ExportStatus::Accepted),
            None => read(EMPTY),
        }
    }
}

fn is_temporary(severity: &str) -> Option<bool> {
    match &*plain(severity) {
        "temporary" => Some(true),
        "permanent" => Some(false),
        _ => None,
    }
}

fn may_be_status(table: &ExportTable, index: usize, hints: &ProofOptions) -> bool {
    let name = table.name(index);
    let parts = [
        "status", "error", "fehler", "deliver", "fail", "bounce", "success", "reason",
    ];
    let values: HashSet<&str> = table.cells(index).map(|(_, cell)| cell).collect();
    let is_word = |value: &&str| {
        value
            .chars()
            .all(|c| c.is_alphabetic() || " -_".contains(c))
    };
    let is_code = |value: &&str| value.len() <= MAX_CODE_LENGTH;
    parts.iter().any(|part| name.contains(part))
        || values.iter().all(is_code)
        || (values.len() <= MAX_STATUSES
            && values.iter().all(|value| is_word(value) || is_code(value)))
        || values
            .iter()
            .any(|value| parse_status(value, &hints.statuses).is_some())
}

/// Moves the rows of inbound messages and their automatic replies to [`ExportTable::inbound`]. Returns the direction
/// column, if there is one.
pub(super) fn remove_inbound(
    table: &mut ExportTable,
    hints: &ProofOptions,
) -> Result<Option<usize>, RichText> {
    let column = hints.column_or(table, ColumnRole::Direction, || {
        // "IN" and "MT" are also country codes.
        let is_direction = |cell: &str| cell.len() > 3 && is_inbound(cell).is_some();
        table
            .find(&["direction", "richtung"])
            .or_else(|| (0..table.columns.len()).find(|index| table.mostly(*index, is_direction)))
    })?;
    let Some(index) = column else {
        return Ok(None);
    };
    if let Some((line, value)) = table
        .cells(index)
        .find(|(_, cell)| is_inbound(cell).is_none())
    {
        return Err(text![
            format!(
                "line {line} has the unknown direction \"{}\". To read all lines as outbound, use ",
                format::name(value)
            ),
            Field::Column,
            " direction=none"
        ]);
    }
    let inbound = (table.rows).extract_if(.., |row| {
        is_inbound(row.cell(index)) == Some(true) || is_auto_reply(row.cell(index))
    });
    table.inbound.extend(inbound);
    Ok(column)
}

pub(super) fn is_auto_reply(direction: &str) -> bool {
    plain(direction).ends_with("reply") && is_inbound(direction) == Some(false)
}

fn is_inbound(direction: &str) -> Option<bool> {
    let direction = plain(direction);
    let suffixes = [" api", " reply", " call"];
    match suffixes
        .iter()
        .find_map(|suffix| direction.strip_suffix(suffix))
        .unwrap_or(&direction)
    {
        "inbound" | "incoming" | "in" | "mo" | "eingehend" => Some(true),
        "outbound" | "outgoing" | "out" | "mt" | "reply" | "ausgehend" => Some(false),
        _ => None,
    }
}
