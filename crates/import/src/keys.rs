//! Reads key files: one key per line, or a column of a table.
//!
//! A key can be any text, so the caller looks up a sample in the ledger, and the matches identify the column.

use std::collections::{HashMap, HashSet};
use std::io::{self, BufRead};

use uuid::Uuid;

use super::sheet::columns::ColumnSet;
use super::sheet::lines::{Lines, TextLine};
use super::sheet::rows::{RowReader, SheetRow, possible_cells, unescape};

/// The whole file is held in memory.
const MAX_LINES: usize = 1_000_000;

/// Lines that are looked up to find the key column.
const SAMPLE: usize = 200;

/// The heading that marks the key column, whatever the others contain.
const HEADING: &str = "key";

/// Notification ids by the cell that names them.
pub type KnownKeys = HashMap<String, Vec<Uuid>>;

/// The non-blank lines of a key file. Never empty.
pub struct KeyFile(Vec<TextLine>);

impl KeyFile {
    pub fn read(file: Box<dyn BufRead + '_>) -> io::Result<Self> {
        let (mut lines, mut all) = (Lines::new(file, None)?, Vec::new());
        while let Some(line) = lines.next()? {
            if all.len() == MAX_LINES {
                let error = format!("has more than {MAX_LINES} lines: split it");
                return Err(io::Error::other(error));
            }
            if !line.text.trim().is_empty() {
                all.push(line);
            }
        }
        match all.is_empty() {
            true => Err(io::Error::other("has no keys")),
            false => Ok(Self(all)),
        }
    }

    /// The cells to look up for [`Self::keys`].
    pub fn sample(&self) -> HashSet<String> {
        let lines = self.0.iter().take(SAMPLE);
        lines.flat_map(|line| possible_cells(&line.text)).collect()
    }

    /// The line number and cell of each row in the key column, including its heading.
    ///
    /// # Errors
    /// If two columns have keys of different notifications.
    pub fn keys(self, known: &KnownKeys) -> io::Result<Vec<(u64, String)>> {
        let rows = self.rows(|cell| known.contains_key(cell) || is_heading(cell))?;
        let column = key_column(&rows, known).map_err(io::Error::other)?;
        let key = |row: SheetRow| {
            (
                row.line,
                row.cells.into_iter().nth(column).unwrap_or_default(),
            )
        };
        Ok(rows.into_iter().map(key).collect())
    }

    /// Every possible key, for messages that are not in the ledger: the cells under a heading "key", or else all cells.
    pub fn possible_keys(self) -> io::Result<HashSet<String>> {
        let cells: Vec<String> = if possible_cells(&self.0[0].text)
            .iter()
            .any(|cell| is_heading(cell))
        {
            let rows = self.rows(is_heading)?;
            let column = ColumnSet::new(&rows[0].cells, &rows)
                .named(HEADING)
                .next()
                .map(|column| column.index);
            let rows = rows.into_iter().skip(1);
            rows.filter_map(|row| row.cells.into_iter().nth(column?))
                .collect()
        } else {
            self.0
                .iter()
                .flat_map(|line| possible_cells(&line.text))
                .collect()
        };
        let keys = cells.iter().flat_map(|cell| spellings(cell));
        Ok(keys
            .filter(|key| !key.is_empty())
            .map(str::to_owned)
            .collect())
    }

    fn rows(self, is_key: impl Fn(&str) -> bool + Copy) -> io::Result<Vec<SheetRow>> {
        let mut lines = Lines::new(Box::new(io::empty()), None)?;
        lines.push_back(self.0.into_iter());
        let mut rows = RowReader::new(lines, &is_key, is_key)?;
        std::iter::from_fn(|| rows.next().transpose()).collect()
    }
}

/// Whether the cell marks the key column.
pub fn is_heading(cell: &str) -> bool {
    cell.trim().eq_ignore_ascii_case(HEADING)
}

/// The keys that a cell may stand for, the likeliest first. Whitespace can be part of a key, or only of the file.
pub fn spellings(cell: &str) -> [&str; 3] {
    [cell, cell.trim(), unescape(cell)]
}

fn key_column(rows: &[SheetRow], known: &KnownKeys) -> Result<usize, String> {
    let columns = ColumnSet::new(rows.first().map_or(&[][..], |row| &row.cells[..]), rows);
    if let Some(column) = columns.named(HEADING).next() {
        return Ok(column.index);
    }
    let ids_in = |index: usize| -> HashSet<&Uuid> {
        let cells = rows.iter().filter_map(|row| row.cells.get(index));
        cells.filter_map(|cell| known.get(cell)).flatten().collect()
    };
    let best = columns.best_by(|index| ids_in(index).len()).unwrap_or(0);
    let ids = ids_in(best);
    match (0..columns.len()).find(|other| !ids_in(*other).is_subset(&ids)) {
        Some(other) => Err(format!(
            "columns {} and {} both have keys, of different notifications: write \"key\" above the right one",
            best.min(other) + 1,
            best.max(other) + 1,
        )),
        None => Ok(best),
    }
}
