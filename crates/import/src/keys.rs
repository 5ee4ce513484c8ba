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

/// The keys of a file.
pub struct KeyColumn {
    /// The line number and cell of each row that is not empty, including the heading.
    pub rows: Vec<(u64, String)>,
    /// How many rows above the heading were skipped.
    pub titles: usize,
}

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

    /// Finds the key column. Skips empty rows, and those above a heading "key".
    ///
    /// # Errors
    /// If two columns have keys of different notifications.
    pub fn keys(self, known: &KnownKeys) -> io::Result<KeyColumn> {
        let mut rows = self.rows(|cell| known.contains_key(cell) || is_heading(cell))?;
        let mut sample = rows.sample(SAMPLE)?;
        sample.retain(|row| !is_empty(row));
        let titles = count_titles(&sample, known);
        sample.drain(..titles);
        let column = key_column(&sample, known).map_err(io::Error::other)?;
        rows.push_back(sample);
        // One row at a time, because the other columns would take most of the memory.
        let mut keys = Vec::new();
        while let Some(row) = rows.next()? {
            if !is_empty(&row) {
                keys.push((
                    row.line,
                    row.cells.into_iter().nth(column).unwrap_or_default(),
                ));
            }
        }
        Ok(KeyColumn { rows: keys, titles })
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
            for (_, cell) in self.keys(&KnownKeys::new())?.rows.iter().skip(1) {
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

/// A spreadsheet writes an empty row as delimiters, which stay in the cell if no other row shows them to be any.
fn is_empty(row: &SheetRow) -> bool {
    let mut chars = row.cells.iter().flat_map(|cell| cell.chars());
    chars.all(|c| c.is_whitespace() || ",;|".contains(c))
}

/// The number of rows above the heading. After a known key, "key" is only data, or the heading of a concatenated file.
fn count_titles(rows: &[SheetRow], known: &KnownKeys) -> usize {
    let is_known = |cell: &String| known.contains_key(cell);
    rows.iter()
        .take_while(|row| !row.cells.iter().any(is_known))
        .position(|row| row.cells.iter().any(|cell| is_heading(cell)))
        .unwrap_or(0)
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
    fn only_empty_rows_and_those_above_the_heading_are_skipped() {
        let known = KnownKeys::from([("known/1".to_owned(), vec![Uuid::nil()])]);
        for (text, titles, expected) in [
            ("#1042\n\n\"\"\n;;\n#1043", 0, "1=#1042 5=#1043"),
            ("name,key\n,\nAnn,a/1\n , \nBob,", 0, "1=key 3=a/1 5="),
            (";\nWithdrawn, 2026;\n;\nname;Key\nAnn;#1", 1, "4=Key 5=#1"),
            (
                "Offers\nof May\nkey\na/1\nkey\na/2",
                2,
                "3=key 4=a/1 5=key 6=a/2",
            ),
            ("a/1\nknown/1\nkey\na/2", 0, "1=a/1 2=known/1 3=key 4=a/2"),
            ("id,type\nknown/1,key\na/2,door", 0, "1=id 2=known/1 3=a/2"),
            ("Offers\na/1", 0, "1=Offers 2=a/1"),
        ] {
            let file = KeyFile::read(Box::new(text.as_bytes())).expect("readable");
            let column = file.keys(&known).expect("one column");
            let rows = Vec::from_iter(
                column
                    .rows
                    .iter()
                    .map(|(line, cell)| format!("{line}={cell}")),
            );
            assert_eq!(
                (column.titles, &*rows.join(" ")),
                (titles, expected),
                "{text}"
            );
        }
    }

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
