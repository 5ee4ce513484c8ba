//! Splits an export into titles, header and pages of message rows.

use std::io;

use chrono::{DateTime, Utc};
use uuid::Uuid;

use super::statuses::is_status_heading;
use super::times::{TimeParts, Zone, parse_time_parts, zone_in};
use crate::sheet::columns::{ColumnSet, TableHead};
use crate::sheet::headings::squash;
use crate::sheet::lines::Lines;
use crate::sheet::rows::{RowReader, SheetRow, is_rounded};
use nuncio_domain::message::identity::{GENERATIONS, generation_of};

/// Rows per page.
pub(super) const PAGE_ROWS: usize = 2000;

/// A page of very long rows ends after this many bytes.
const PAGE_BYTES: usize = 8 << 20;

/// Unlike a stray NUL in a text, this many show that a part of the file was overwritten.
const ZEROED: &str = "\0\0\0\0\0\0\0\0";

/// Rows used to detect the header and the columns.
const SAMPLE: usize = 1000;

/// A word with this many digits may be an id, or a heading such as `to_e164`.
const POSSIBLE_ID_DIGITS: usize = 3;

/// A word with this many digits is not a heading.
const CERTAIN_ID_DIGITS: usize = 6;

/// Without a header, a row with this many values is a message and not a title: an id, a recipient and a time.
const MIN_VALUES: usize = 3;

pub(super) const UNKNOWN_FORMAT: &str = "has an unknown format. nuncio reads exports as CSV or xlsx, and Postfix logs \
    from syslog, journalctl or a container. Convert it to CSV with a column each for id, recipient, time and status";

pub(super) struct ExportTable {
    /// The lines above the header.
    titles: Vec<String>,
    pub(super) columns: ColumnSet,
    pub(super) rows: Vec<SheetRow>,
    /// The rows of inbound messages, once they are removed from `rows`.
    pub(super) inbound: Vec<SheetRow>,
    /// How many titles, headers and footers were removed.
    pub(super) headings: u64,
    /// The cells of a complete row.
    pub(super) width: usize,
}

/// The rows after those in an [`ExportTable`].
pub(super) struct RemainingRows<'a> {
    reader: RowReader<'a>,
    header: Option<Vec<String>>,
    /// The most filled cells in a row.
    fullest: usize,
    pub(super) is_finished: bool,
}

impl ExportTable {
    /// Reads the first page.
    ///
    /// # Errors
    /// If the file is unreadable, or only a header.
    pub(super) fn open(lines: Lines<'_>) -> io::Result<(Self, RemainingRows<'_>)> {
        let mut reader = RowReader::new(lines, &|cell| is_datum(cell), |cell| {
            send_key(cell).is_some()
        })?;
        let (mut rows, is_finished) = take_rows(&mut reader)?;
        let sample = &rows[..rows.len().min(SAMPLE)];
        let fullest = sample
            .iter()
            .map(SheetRow::filled)
            .max()
            .unwrap_or_default();
        // A title with a time in it fills fewer cells. So may a message, but not above the header.
        let is_full = |row: &SheetRow| row.filled() * 2 > fullest;
        let header_row = sample.iter().find(|row| {
            let has_values = row.cells.iter().any(|cell| is_datum(cell));
            (is_full(row) && is_header(row)) || (row.filled() == fullest && !has_values)
        });
        let is_data = |row: &SheetRow| {
            let values = row.cells.iter().filter(|cell| is_datum(cell)).count();
            let is_below_titles = header_row.map_or(values >= MIN_VALUES, |it| it.line < row.line);
            values > 0 && (is_full(row) || is_below_titles) && !is_header(row)
        };
        if let Some(last) = rows.last().filter(|_| !rows.iter().any(is_data)) {
            reject_without_data(last, is_finished)?;
        }
        let top = TableHead::new(sample, is_data, |cell| !is_value(cell, CERTAIN_ID_DIGITS));
        let (first, header, columns) = (top.first, top.header.map(<[String]>::to_vec), top.columns);
        let titles = rows.drain(..first);
        let titles = titles.filter(|row| header.as_ref() != Some(&row.cells));
        let titles = titles.map(|row| row.cells.join(" ")).collect();
        let width = header.as_ref().map_or(columns.len(), Vec::len);
        let rest = RemainingRows {
            reader,
            header,
            fullest,
            is_finished,
        };
        let mut table = Self {
            titles,
            columns,
            rows,
            inbound: Vec::new(),
            headings: first as u64,
            width,
        };
        table.clean(&rest);
        Ok((table, rest))
    }

    /// Replaces the rows with the next page.
    pub(super) fn refill(&mut self, rest: &mut RemainingRows<'_>) -> io::Result<()> {
        (self.rows, rest.is_finished) = take_rows(&mut rest.reader)?;
        self.clean(rest);
        Ok(())
    }

    /// Removes headers and footers.
    fn clean(&mut self, rest: &RemainingRows<'_>) {
        let (header, rows) = (rest.header.as_ref(), self.rows.len());
        // Concatenated files repeat the header.
        self.rows.retain(|row| header != Some(&row.cells));
        // Footers such as "Total;639". A line that was cut off starts with a value instead of a label.
        let is_footer = |row: &SheetRow| {
            (rest.fullest > 3 && row.filled() <= 2 && !is_datum(row.cell(0))) || is_total(row)
        };
        while rest.is_finished && self.rows.last().is_some_and(is_footer) {
            self.rows.pop();
        }
        self.headings += (rows - self.rows.len()) as u64;
    }

    /// Whether a row has extra cells or an unclosed quote, and so may contain another line's data.
    pub(super) fn is_broken(&self, row: &SheetRow) -> bool {
        let mut beyond = row.cells.iter().skip(self.width);
        row.has_open_quote || beyond.any(|cell| !cell.trim().is_empty())
    }

    /// The heading of a column in lower case.
    pub(super) fn name(&self, index: usize) -> String {
        self.columns[index].lowercase_name()
    }

    /// The non-empty cells of a column, with their line numbers.
    pub(super) fn cells(&self, index: usize) -> impl Iterator<Item = (u64, &str)> {
        let cells = self.rows.iter().map(move |row| (row.line, row.cell(index)));
        cells.filter(|(_, cell)| !cell.is_empty())
    }

    /// Whether more than half of the first non-empty cells of a column match.
    pub(super) fn mostly(&self, index: usize, matches: impl Fn(&str) -> bool) -> bool {
        let sample = || self.cells(index).take(SAMPLE);
        sample().filter(|(_, cell)| matches(cell)).count() * 2 > sample().count()
    }

    /// The first non-empty column with one of these names, in their order.
    pub(super) fn find(&self, names: &[&str]) -> Option<usize> {
        names.iter().find_map(|name| {
            (0..self.columns.len()).find(|index| {
                squash(&self.name(*index)) == *name && self.cells(*index).next().is_some()
            })
        })
    }

    /// Like [`Self::find`], but also a column that is empty so far: providers add prices late, and list the newest first.
    pub(super) fn find_sparse(&self, names: &[&str]) -> Option<usize> {
        let is_named = |index: &usize| names.contains(&&*squash(&self.name(*index)));
        (self.find(names)).or_else(|| (0..self.columns.len()).find(is_named))
    }

    /// The zone that the header of a column or a title names.
    pub(super) fn zone(&self, index: usize) -> Option<Zone> {
        let titles = self.titles.iter().map(String::as_str);
        std::iter::once(&*self.name(index))
            .chain(titles)
            .find_map(zone_in)
    }

    /// The export time, from the titles. A title with two times gives the file's period instead, and times after `now`
    /// are ignored.
    pub(super) fn made_at(
        &self,
        now: Option<DateTime<Utc>>,
        read: impl Fn(TimeParts) -> Option<DateTime<Utc>>,
    ) -> Option<DateTime<Utc>> {
        let alone = |title: &String| {
            let words: Vec<&str> = title.split_whitespace().collect();
            let (mut found, mut from) = (Vec::new(), 0);
            while from < words.len() {
                // The longest text that is a time.
                let mut ends = (from + 1..=words.len().min(from + 7)).rev();
                let time = ends.find_map(|end| {
                    let stamp = parse_time_parts(&words[from..end].join(" "))
                        .filter(TimeParts::is_whole)?;
                    Some((read(stamp)?, end))
                });
                from = time.map_or(from + 1, |(_, end)| end);
                found.extend(time.map(|(at, _)| at));
            }
            match found[..] {
                [at] => Some(at),
                _ => None,
            }
        };
        let times = self.titles.iter().filter_map(alone);
        times.filter(|at| now.is_none_or(|now| *at <= now)).max()
    }
}

/// Explains a file in which no row has a value, where its last row shows why.
fn reject_without_data(last: &SheetRow, is_finished: bool) -> io::Result<()> {
    let cells = || last.cells.iter();
    // Unlike a header, a line of a log has a time of day.
    let is_time = |word: &str| word.matches(':').count() >= 2 && is_value(word, CERTAIN_ID_DIGITS);
    if cells()
        .flat_map(|cell| cell.split([' ', '[', ']']))
        .any(is_time)
    {
        return Err(io::Error::other(UNKNOWN_FORMAT));
    }
    // Without any value the delimiter is unknown, so the header may still be one cell.
    let mut names = cells().flat_map(|cell| cell.split([',', ';', '\t', '|']));
    match is_finished && names.any(is_known_heading) {
        true => Err(io::Error::other(
            "has only a header and no messages. Check the period and filters of the export",
        )),
        false => Ok(()),
    }
}

/// A page of non-blank rows, and whether they are the last.
fn take_rows(reader: &mut RowReader<'_>) -> io::Result<(Vec<SheetRow>, bool)> {
    let (mut rows, mut bytes) = (Vec::new(), 0);
    while let Some(mut row) = reader.next()? {
        if rows.len() == PAGE_ROWS || bytes > PAGE_BYTES {
            reader.push_back(vec![row]);
            return Ok((rows, false));
        }
        for (index, cell) in row.cells.iter_mut().enumerate() {
            bytes += size_of::<String>() + cell.len();
            if cell.contains('\0') {
                row.has_open_quote |= cell.contains(ZEROED) || index == 0 && cell.starts_with('\0');
                cell.retain(|c| c != '\0');
            }
        }
        if row.filled() > 0 || row.has_open_quote {
            rows.push(row);
        }
    }
    Ok((rows, true))
}

/// Parses one of nuncio's send keys, alone or in a Message-ID such as `<KEY@example.com>`.
pub(crate) fn send_key(cell: &str) -> Option<Uuid> {
    let cell = cell.trim().trim_matches(['\'', '"', '<']);
    let key = Uuid::try_parse(cell.split('@').next()?).ok()?;
    let is_ours = key.get_version_num() == 8
        && key.get_variant() == uuid::Variant::RFC4122
        && (1..=GENERATIONS).contains(&generation_of(key));
    is_ours.then_some(key)
}

/// Whether a row has a well-known column name and nothing that is certainly a value.
fn is_header(row: &SheetRow) -> bool {
    row.cells.iter().any(|cell| is_known_heading(cell))
        && !row
            .cells
            .iter()
            .any(|cell| is_value(cell, CERTAIN_ID_DIGITS))
}

fn is_known_heading(cell: &str) -> bool {
    is_status_heading(cell)
        || ["to", "recipient", "timestamp", "messageid", "id"].contains(&&*squash(cell))
}

fn is_total(row: &SheetRow) -> bool {
    ["total", "totals", "sum", "summe", "gesamt"].contains(&&*squash(row.cell(0)))
        && !row.cells.iter().any(|cell| cell.contains(['@', ':', '+']))
}

fn is_datum(cell: &str) -> bool {
    is_value(cell, POSSIBLE_ID_DIGITS)
}

/// Whether a cell is an id, an address, a number or a timestamp.
fn is_value(cell: &str, id_digits: usize) -> bool {
    let cell = cell.trim();
    let digits = cell.chars().filter(char::is_ascii_digit).count();
    let is_match = |c: char| c.is_ascii_alphanumeric() || "+-_.:@'=\"<>/".contains(c);
    let is_token = cell.len() >= 6 && cell.chars().all(is_match);
    let is_address = cell
        .split_once('@')
        .is_some_and(|(local, _)| local.ends_with(char::is_alphanumeric));
    (is_token && (digits >= id_digits || is_address))
        || is_rounded(cell)
        || parse_time_parts(cell).is_some_and(|stamp| stamp.is_whole())
}

#[cfg(test)]
mod tests {
    use super::*;

    fn read(text: &str) -> io::Result<ExportTable> {
        Ok(ExportTable::open(Lines::new(Box::new(text.as_bytes()), None)?)?.0)
    }

    fn table(text: &str) -> ExportTable {
        read(text).expect("a table")
    }

    #[test]
    fn the_lines_are_found_below_titles_and_above_totals() {
        let lines = "SM01234567;+447700900123;delivered;24.12.2026 04:10;0,05\n\nSM01234568;+447700900124;sent;24.12.2026 04:11;0,05\n";
        for (above, name) in [
            ("", ""),
            ("Message ID;To;Status;Sent;Price\n", "message id"),
            (
                "Report of 24.12.2026 04:30 UTC;;;;\n;;;;\nMessage ID;To;Status;Sent;Price\n",
                "message id",
            ),
        ] {
            let table = table(&format!("{above}{lines}Total;2;;;0,10\n"));
            assert_eq!((table.rows.len(), &*table.name(0)), (2, name), "{above}");
            assert_eq!(table.rows[1].cell(4), "0,05");
            assert!(!table.is_broken(&table.rows[1]));
            let made = table.made_at(None, |stamp| stamp.at(None, Some(Zone::UTC)));
            assert_eq!(made.is_some(), above.starts_with("Report"), "{above}");
        }
    }

    #[test]
    fn a_header_without_messages_is_refused_as_such() {
        for text in ["Sid,To,Status\n", "Report\nSid;To;Status\n"] {
            let error = read(text).err().expect("an error").to_string();
            assert!(error.starts_with("has only a header"), "{error}");
        }
    }

    #[test]
    fn the_log_of_another_program_is_refused_as_an_unknown_format() {
        for line in [
            "2026-12-24 04:10:11 Sent SMS [SMSC:fake] [SVC:nuncio] [from:ACME] [to:+447700900123] [msg:2:Hi]\n",
            "2026-12-24 04:10:11 [7] [0] INFO: smsbox: Got HTTP request from <127.0.0.1>, status 202\n",
        ] {
            let error = read(&line.repeat(3)).err().expect("an error");
            assert_eq!(error.to_string(), UNKNOWN_FORMAT);
        }
    }

    #[test]
    fn a_line_that_may_have_swallowed_another_is_reported() {
        let table =
            table("Id,Text,Status\nSM01234567,\"open,delivered\nSM01234568,\"fine\",delivered\n");
        assert!(table.is_broken(&table.rows[0]));
        let table = self::table(
            "Id,Text,Status\nSM01234567,\"two\nlines\",delivered\nSM01234568,fine,delivered\n",
        );
        assert_eq!(
            (table.rows.len(), table.is_broken(&table.rows[0])),
            (2, false)
        );
    }

    #[test]
    fn send_keys_of_any_generation_are_distinguished_from_other_uuids() {
        for (text, is_match) in [
            ("1445da01-3fe1-86b4-8a97-707d52970001", true),
            ("1445DA01-3FE1-86B4-8A97-707D52970002", true),
            ("1445da013fe186b48a97707d52970002", true),
            ("1445da01-3fe1-46b4-8a97-707d52970001", false),
            ("1445da01-3fe1-86b4-8a97-707d52970000", false),
            ("<1445da01-3fe1-86b4-8a97-707d52970001@a.org>", true),
            ("SM01234567", false),
        ] {
            assert_eq!(send_key(text).is_some(), is_match, "{text}");
        }
    }
}
