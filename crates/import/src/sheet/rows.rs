//! Splits lines into rows and cells, detecting the delimiter.

use std::collections::VecDeque;
use std::io;

use csv_core::{ReadRecordResult, Reader, ReaderBuilder};

use super::lines::{Lines, TextLine};

/// The candidates. The first occurs in no text, so a file with one recipient per line is not split unless it has to be,
/// as with `Smith, Ann <ann@example.org>`.
const DELIMITERS: [u8; 5] = [0x1f, b',', b';', b'\t', b'|'];

/// A quoted cell with more lines counts as an unclosed quote.
const MAX_CELL_LINES: usize = 50;

/// Lines used to detect the delimiter.
const SAMPLE: usize = 200;

/// A sample ends early at this size in memory, in bytes.
const MAX_SAMPLE_SIZE: usize = 16 << 20;

/// A spreadsheet may pad every row to 16,384 cells. Empty cells at the end of a row are dropped beyond this column.
const MAX_PADDED_WIDTH: usize = 256;

/// More than a spreadsheet has, or a line of addresses. Each column costs memory.
const MAX_COLUMNS: usize = 100_000;

/// The cells of a row.
#[derive(Debug, PartialEq, Eq)]
pub(crate) struct SheetRow {
    /// The number of its first line.
    pub(crate) line: u64,
    pub(crate) cells: Vec<String>,
    /// An unclosed quote would have swallowed the following rows, so each line was read separately.
    pub(crate) has_open_quote: bool,
}

impl SheetRow {
    /// A cell, [unescaped](unescape); empty if the row is too short.
    pub(crate) fn cell(&self, index: usize) -> &str {
        self.cells.get(index).map_or("", |cell| unescape(cell))
    }

    /// The number of non-blank cells.
    pub(crate) fn filled(&self) -> usize {
        self.cells
            .iter()
            .filter(|cell| !cell.trim().is_empty())
            .count()
    }
}

/// Strips whitespace and the escapes that keep a spreadsheet from reading text as a number: `'0123`, `="0123"`.
pub(crate) fn unescape(cell: &str) -> &str {
    let text = cell.trim();
    let formula = text
        .strip_prefix("=\"")
        .and_then(|text| text.strip_suffix('"'));
    let text = formula.unwrap_or(text);
    text.strip_prefix('\'').unwrap_or(text)
}

/// Whether a cell is a long number that a spreadsheet has rounded, such as `8.16E+17`.
pub fn is_rounded(cell: &str) -> bool {
    cell.split_once(['E', 'e'])
        .is_some_and(|(digits, exponent)| {
            let is_number = digits.starts_with(|c: char| c.is_ascii_digit())
                && digits
                    .chars()
                    .all(|c| c.is_ascii_digit() || ".,".contains(c));
            let exponent = exponent.strip_prefix('+').map(str::parse::<u8>);
            is_number && matches!(exponent, Some(Ok(7..)))
        })
}

/// The remaining rows of a file. Blank lines are skipped.
pub(crate) struct RowReader<'a> {
    pub(crate) lines: Lines<'a>,
    /// Rows that were pushed back.
    ahead: VecDeque<SheetRow>,
    splitter: Splitter,
    is_lost: Box<dyn Fn(&str) -> bool + 'a>,
}

impl<'a> RowReader<'a> {
    /// Picks the delimiter that gives the most lines a `data` cell, such as a recipient. A quote counts as unclosed if
    /// the continuation lines of its cell contain something `lost`.
    pub(crate) fn new(
        mut lines: Lines<'a>,
        data: &dyn Fn(&str) -> bool,
        lost: impl Fn(&str) -> bool + 'a,
    ) -> io::Result<Self> {
        let (mut sample, mut size) = (Vec::new(), 0);
        while sample.len() < SAMPLE
            && size < MAX_SAMPLE_SIZE
            && let Some(line) = lines.next()?
        {
            size += line.text.len();
            sample.push(line);
        }
        let mut best = (0, Splitter::of(DELIMITERS[0]));
        for delimiter in DELIMITERS {
            let mut splitter = Splitter::of(delimiter);
            let has_one = |line: &&TextLine| {
                let cells = splitter.split(&line.text);
                let cells = cells.unwrap_or_else(|| splitter.split_unquoted(&line.text));
                cells.iter().any(|cell| data(cell))
            };
            let found = sample.iter().filter(has_one).count();
            if found > best.0 {
                best = (found, splitter);
            }
        }
        lines.push_back(sample.into_iter());
        Ok(Self {
            lines,
            ahead: VecDeque::new(),
            splitter: best.1,
            is_lost: Box::new(lost),
        })
    }

    pub(crate) fn next(&mut self) -> io::Result<Option<SheetRow>> {
        if let Some(row) = self.ahead.pop_front() {
            return Ok(Some(row));
        }
        while let Some(first) = self.lines.next()? {
            if first.text.trim().is_empty() {
                continue;
            }
            let row = self.row(first)?;
            if row.cells.len() > MAX_COLUMNS {
                return Err(io::Error::other(format!(
                    "line {} has more than {MAX_COLUMNS} columns: delete the unused ones",
                    row.line
                )));
            }
            return Ok(Some(row));
        }
        Ok(None)
    }

    /// Reads up to `count` rows, or fewer if they are very large.
    pub(crate) fn sample(&mut self, count: usize) -> io::Result<Vec<SheetRow>> {
        let (mut rows, mut size) = (Vec::new(), 0);
        while rows.len() < count
            && size < MAX_SAMPLE_SIZE
            && let Some(row) = self.next()?
        {
            size += size_of_val(&row.cells[..]) + row.cells.iter().map(String::len).sum::<usize>();
            rows.push(row);
        }
        Ok(rows)
    }

    /// Pushes the first rows back, to be read again.
    pub(crate) fn push_back(&mut self, rows: Vec<SheetRow>) {
        self.ahead = rows.into();
    }

    /// A quoted cell may span lines, unless those lines look like rows of their own.
    fn row(&mut self, first: TextLine) -> io::Result<SheetRow> {
        let mut text = first.text.clone();
        let mut more: Vec<TextLine> = Vec::new();
        let cells = loop {
            if let Some(cells) = self.splitter.split(&text) {
                let is_sound = more.is_empty() || !self.swallows_rows(&text, &cells);
                break is_sound.then_some(cells);
            }
            if more.len() == MAX_CELL_LINES {
                break None;
            }
            let Some(next) = self.lines.next()? else {
                break None;
            };
            text.push('\n');
            text.push_str(&next.text);
            more.push(next);
        };
        let has_open_quote = cells.is_none();
        if has_open_quote {
            self.lines.push_back(more.into_iter());
        }
        Ok(SheetRow {
            line: first.number,
            cells: cells.unwrap_or_else(|| self.splitter.split_unquoted(&first.text)),
            has_open_quote,
        })
    }

    /// Whether a multi-line row has unbalanced quotes, or swallows other rows.
    fn swallows_rows(&mut self, text: &str, cells: &[String]) -> bool {
        if text.matches('"').count() % 2 == 1 {
            return true;
        }
        let mut more = cells.iter().flat_map(|cell| cell.split('\n').skip(1));
        more.any(|line| {
            let cells = self.splitter.split_unquoted(line);
            cells.iter().any(|cell| (self.is_lost)(cell))
        })
    }
}

/// The cells of a line under every candidate delimiter.
pub(crate) fn possible_cells(text: &str) -> Vec<String> {
    let cells = DELIMITERS.into_iter().flat_map(|delimiter| {
        let mut splitter = Splitter::of(delimiter);
        let cells = splitter.split(text);
        cells.unwrap_or_else(|| splitter.split_unquoted(text))
    });
    cells.collect()
}

/// Splits lines at one delimiter.
struct Splitter {
    quoted: Reader,
    plain: Reader,
}

impl Splitter {
    fn of(delimiter: u8) -> Self {
        let mut builder = ReaderBuilder::new();
        builder.delimiter(delimiter);
        Self {
            quoted: builder.build(),
            plain: builder.quoting(false).build(),
        }
    }

    /// The cells, unless a quoted one continues on the next line.
    fn split(&mut self, text: &str) -> Option<Vec<String>> {
        cells(&mut self.quoted, text)
    }

    /// The cells, treating quotes as ordinary characters.
    fn split_unquoted(&mut self, text: &str) -> Vec<String> {
        cells(&mut self.plain, text).unwrap_or_default()
    }
}

fn cells(reader: &mut Reader, text: &str) -> Option<Vec<String>> {
    reader.reset();
    let line = [text.as_bytes(), b"\n"].concat();
    let mut unquoted = vec![0; line.len()];
    let mut ends = vec![0; line.len() + 1];
    let (result, _, length, count) = reader.read_record(&line, &mut unquoted, &mut ends);
    if result != ReadRecordResult::Record {
        return None;
    }
    let filled = ends[..count].partition_point(|end| *end < length) + 1;
    let count = count.min(filled.max(MAX_PADDED_WIDTH));
    let starts = std::iter::once(0).chain(ends.iter().copied());
    let cells = starts.zip(&ends[..count]);
    let cells = cells.map(|(start, end)| String::from_utf8_lossy(&unquoted[start..*end]).into());
    Some(cells.collect())
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::recipients::columns::may_be_recipient;

    fn rows(text: &str) -> Vec<(u64, Vec<String>, bool)> {
        let is_recipient = |cell: &str| may_be_recipient(cell, None);
        let lines = Lines::new(Box::new(text.as_bytes()), None).expect("a text");
        let mut rows = RowReader::new(lines, &is_recipient, is_recipient).expect("readable");
        let next = || rows.next().expect("readable");
        std::iter::from_fn(next)
            .map(|row| (row.line, row.cells, row.has_open_quote))
            .collect()
    }

    #[test]
    fn the_delimiter_that_yields_a_recipient_is_chosen() {
        for text in [
            "id,mail\n\n1,a@b.org\n",
            "id;mail\n\n1;a@b.org",
            "id\tmail\n\n1\ta@b.org",
            "id|mail\n\n1|a@b.org",
            "\"id\";\"mail\"\n\n\"1\";\"a@b.org\"",
        ] {
            let cells = |a: &str, b: &str| vec![a.to_owned(), b.to_owned()];
            let expected = [
                (1, cells("id", "mail"), false),
                (3, cells("1", "a@b.org"), false),
            ];
            assert_eq!(rows(text), expected, "{text}");
        }
        let named = "Smith, Ann <a@b.org>";
        assert_eq!(rows(named)[0].1, [named]);
    }

    #[test]
    fn empty_columns_take_bounded_memory() {
        let padding = ",".repeat(16_383);
        assert_eq!(
            rows(&format!("7,a@b.org{padding}"))[0].1.len(),
            MAX_PADDED_WIDTH
        );
        let sample = |text: String| {
            let lines = Lines::new(Box::new(io::Cursor::new(text)), None)?;
            RowReader::new(lines, &|cell| cell == "x", |_| false)?.sample(50)
        };
        let wide = sample(format!("{padding}x\n").repeat(50)).expect("readable");
        assert!(wide.len() < 50 && wide[0].cell(16_383) == "x");
        assert!(sample(padding.repeat(7) + "x").is_err());
    }

    #[test]
    fn a_quoted_cell_may_span_lines_and_an_unclosed_quote_hides_no_rows() {
        let name = rows("\"Ann\nSmith\",a@b.org\nBob,c@b.org\n");
        assert_eq!(name[0].1, ["Ann\nSmith", "a@b.org"]);
        let note = rows("a@b.org,\"two\nlines, \"\"or\"\" so\"\nc@b.org,x\n");
        assert_eq!(note[0].1, ["a@b.org", "two\nlines, \"or\" so"]);
        assert_eq!((note[1].0, note.len()), (3, 2));

        let open = rows("a@b.org,\"open\nc@b.org,\"fine\"\nd@b.org,x\n");
        let mails: Vec<&str> = open.iter().map(|(_, cells, _)| &*cells[0]).collect();
        assert_eq!(mails, ["a@b.org", "c@b.org", "d@b.org"]);
        let has_open_quote: Vec<bool> = open.iter().map(|(_, _, open)| *open).collect();
        assert_eq!(has_open_quote, [true, false, false]);

        let endless = format!("a@b.org,\"open\n{}", "x\n".repeat(100));
        assert_eq!(rows(&endless).len(), 101);
    }
}
