//! Reads key files: one key per line, or a column of a table.
//!
//! A key can be any text, so the caller looks up a sample in the ledger, and the matches identify the column.

use std::collections::{HashMap, HashSet};
use std::io::{self, BufRead};

use uuid::Uuid;

use super::memory::file_budget;
use super::sheet::columns::ColumnSet;
use super::sheet::lines::{Lines, TextLine};
use super::sheet::rows::{RowReader, SheetRow, possible_cells, unescape};

/// The whole file is held in memory.
const MAX_LINES: usize = 1_000_000;

/// The bytes that a line takes besides its text: its key in several sets, and its notification's row.
const LINE_OVERHEAD: usize = 900;

/// Lines that are looked up to find the key column.
const SAMPLE: usize = 200;

/// The heading that marks the key column, whatever the others contain.
const HEADING: &str = "key";

/// Notification ids by the cell that names them.
pub type KnownKeys = HashMap<String, Vec<Uuid>>;

/// The non-blank lines of a key file. Never empty.
pub struct KeyFile(Vec<TextLine>);

impl KeyFile {
    /// Fails if the file has too many lines, or does not fit into this process's memory.
    pub fn read(file: Box<dyn BufRead + '_>) -> io::Result<Self> {
        Self::read_within(file, file_budget())
    }

    fn read_within(file: Box<dyn BufRead + '_>, max_memory: usize) -> io::Result<Self> {
        let (mut lines, mut all, mut memory) = (Lines::new(file, None)?, Vec::new(), 0);
        while let Some(line) = lines.next()? {
            if all.len() == MAX_LINES {
                let error = format!("has more than {MAX_LINES} lines: split it");
                return Err(io::Error::other(error));
            }
            if line.text.trim().is_empty() {
                continue;
            }
            memory += LINE_OVERHEAD + line.text.len();
            if memory > max_memory {
                return Err(io::Error::other(format!(
                    "is too large for this process's memory limit after {} lines: split it, or raise the limit",
                    all.len()
                )));
            }
            all.push(line);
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
        let mut rows = self.rows(|cell| known.contains_key(cell) || is_heading(cell))?;
        let sample = rows.sample(SAMPLE)?;
        let column = key_column(&sample, known).map_err(io::Error::other)?;
        rows.push_back(sample);
        // One row at a time, because the other columns would take most of the memory.
        let mut keys = Vec::new();
        while let Some(row) = rows.next()? {
            keys.push((
                row.line,
                row.cells.into_iter().nth(column).unwrap_or_default(),
            ));
        }
        Ok(keys)
    }

    /// Every possible key, for messages that are not in the ledger: the cells under a heading "key", or else all cells.
    pub fn possible_keys(self) -> io::Result<HashSet<String>> {
        let mut keys = HashSet::new();
        let mut add = |cell: &str| {
            let spellings = spellings(cell).into_iter().filter(|key| !key.is_empty());
            keys.extend(spellings.map(str::to_owned));
        };
        if possible_cells(&self.0[0].text)
            .iter()
            .any(|cell| is_heading(cell))
        {
            for (_, cell) in self.keys(&KnownKeys::new())?.iter().skip(1) {
                add(cell);
            }
        } else {
            for cell in self
                .0
                .into_iter()
                .flat_map(|line| possible_cells(&line.text))
            {
                add(&cell);
            }
        }
        Ok(keys)
    }

    fn rows<'a>(self, is_key: impl Fn(&str) -> bool + Copy + 'a) -> io::Result<RowReader<'a>> {
        let mut lines = Lines::new(Box::new(io::empty()), None)?;
        lines.push_back(self.0.into_iter());
        RowReader::new(lines, &is_key, is_key)
    }
}

/// Whether the cell marks the key column.
pub fn is_heading(cell: &str) -> bool {
    cell.trim().eq_ignore_ascii_case(HEADING)
}

/// Whether a first row may be a heading. Keys nearly always contain a digit, and so does a spreadsheet's "Column1".
pub fn may_be_heading(cell: &str) -> bool {
    !cell.contains(|c: char| c.is_ascii_digit()) || cell.to_lowercase().starts_with("column")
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

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_file_beyond_the_memory_budget_is_refused_with_a_remedy() {
        let read = |text: &'static str| {
            KeyFile::read_within(Box::new(text.as_bytes()), 2 * (LINE_OVERHEAD + 3))
        };
        assert!(read("a/1\n\na/2\n").is_ok());
        let error = read("a/1\na/2\na/3\n").err().expect("refused").to_string();
        assert!(error.contains("after 2 lines: split it"), "{error}");
    }
}
