//! Converts an xlsx workbook to delimited text with one line per row, so that it is read like any other table.

use std::io::{self, Cursor, Read};
use std::iter::repeat_n;

use anyhow::{Result, ensure};
use calamine::{Data, Reader as _, SheetType, SheetVisible, Xlsx};
use zip::ZipArchive;

use crate::memory::file_budget;
use nuncio_output::format;

/// The signature of a zip archive.
pub(super) const MAGIC: &[u8] = b"PK\x03\x04";

/// The limit for the file, its unpacked parts and the text, in bytes. 100,000 rows of 30 columns unpack to about half.
const MAX_SIZE: usize = 256 << 20;

/// Sheets are streamed, but the file, its shared strings and the text stay in memory, where they take up to a few times
/// their size. Each gets this fraction of the memory budget, which also leaves room for the reader of the text.
const RETAINED_COST: usize = 4;

/// The first delimiter that [`super::rows`] tries.
const DELIMITER: char = '\x1f';

/// Spreadsheets keep 15 digits of a number.
const MAX_EXACT: f64 = 1e15;

/// The only visible sheet that has data.
pub(super) fn to_text(file: impl Read) -> io::Result<String> {
    to_text_within(file, file_budget())
}

fn to_text_within(file: impl Read, budget: usize) -> io::Result<String> {
    let problem = match convert(file, budget) {
        Ok(Some(text)) => return Ok(text),
        Ok(None) if budget / RETAINED_COST < MAX_SIZE => {
            "is too large a workbook for this process's memory limit: save the sheet as CSV, or raise the limit".to_owned()
        }
        Ok(None) => format!(
            "is a workbook that unpacks to more than {} MB: save the sheet as CSV",
            MAX_SIZE >> 20
        ),
        Err(error) => format!(
            "cannot be read as an xlsx workbook ({}): save the sheet as CSV, or unpack it if it is a zip archive",
            format::text(&error.to_string(), "")
        ),
    };
    Err(io::Error::other(problem))
}

/// `None` if the workbook is too large.
fn convert(file: impl Read, budget: usize) -> Result<Option<String>> {
    let max_retained = MAX_SIZE.min(budget / RETAINED_COST);
    let mut bytes = Vec::new();
    file.take(max_retained as u64).read_to_end(&mut bytes)?;
    bytes.shrink_to_fit();
    if bytes.len() == max_retained || !unpacks_within(&bytes, MAX_SIZE.min(budget), max_retained)? {
        return Ok(None);
    }
    let mut workbook = Xlsx::new(Cursor::new(bytes))?;
    let mut found = String::new();
    for sheet in workbook.sheets_metadata().to_owned() {
        if sheet.visible != SheetVisible::Visible || sheet.typ != SheetType::WorkSheet {
            continue;
        }
        let Some(text) = sheet_text(&mut workbook, &sheet.name, max_retained)? else {
            return Ok(None);
        };
        ensure!(
            found.is_empty() || text.is_empty(),
            "several sheets have data"
        );
        if found.is_empty() {
            found = text;
        }
    }
    found.shrink_to_fit();
    Ok(Some(found))
}

/// Unpacks every part, since the sizes that an archive declares may be wrong.
fn unpacks_within(bytes: &[u8], max_total: usize, max_strings: usize) -> Result<bool> {
    let mut archive = ZipArchive::new(Cursor::new(bytes))?;
    let mut left = max_total as u64;
    for index in 0..archive.len() {
        let part = archive.by_index(index)?;
        let is_strings = part.name()?.to_lowercase().ends_with("sharedstrings.xml");
        let size = io::copy(&mut part.take(left), &mut io::sink())?;
        left -= size;
        if left == 0 || is_strings && size > max_strings as u64 {
            return Ok(false);
        }
    }
    Ok(true)
}

/// Streams the cells: a range would allocate the whole rectangle between two distant ones. `None` at `max_size` bytes.
fn sheet_text(
    workbook: &mut Xlsx<Cursor<Vec<u8>>>,
    name: &str,
    max_size: usize,
) -> Result<Option<String>> {
    let mut cells = workbook.worksheet_cells_reader(name)?;
    let (mut text, mut previous) = (String::new(), None);
    while let Some(cell) = cells.next_cell()? {
        let value = format_cell(&cell.get_value().clone().into());
        if value.is_empty() {
            continue;
        }
        let (row, column) = cell.get_position();
        ensure!(previous < Some((row, column)), "its cells are out of order");
        let (last_row, last_column) = previous.replace((row, column)).unwrap_or_default();
        let down = (row - last_row) as usize;
        let right = (column - if down == 0 { last_column } else { 0 }) as usize;
        if text.len() + down + right + value.len() >= max_size {
            return Ok(None);
        }
        text.extend(repeat_n('\n', down).chain(repeat_n(DELIMITER, right)));
        text.extend([
            "\"",
            &value.replace('"', "\"\"").replace(['\n', '\r'], " "),
            "\"",
        ]);
    }
    Ok(Some(text))
}

fn format_cell(value: &Data) -> String {
    if let Data::DateTime(time) = value {
        let (year, month, day, hour, minute, second, milli) = time.to_ymd_hms_milli();
        let date = format!("{year}-{month:02}-{day:02}");
        let clock = format!("{hour:02}:{minute:02}:{second:02}.{milli:03}");
        return match time.as_f64() {
            ..1.0 => clock,
            days if days.fract() == 0.0 => date,
            _ => format!("{date} {clock}"),
        };
    }
    if let Data::Float(number @ MAX_EXACT..) = value {
        // In this form, readers recognize an id that lost digits.
        return format!("{number:E}").replace('E', "E+");
    }
    value.to_string()
}

#[cfg(test)]
mod tests {
    use std::io::Write as _;

    use calamine::{ExcelDateTime, ExcelDateTimeType};
    use zip::ZipWriter;
    use zip::write::SimpleFileOptions;

    use super::super::lines::Lines;
    use super::super::rows::RowReader;
    use super::*;

    fn workbook(rows: &[Vec<String>]) -> Vec<u8> {
        nuncio_output::workbook::render("export", &["a", "b", "c"], rows).expect("a workbook")
    }

    #[test]
    fn random_cells_keep_their_text_column_and_row_number() {
        let mut random = fastrand::Rng::with_seed(26);
        let mut cell = || {
            (0..random.usize(..6))
                .filter_map(|_| random.choice(['a', 'ö', '"', ',', ';', '<', '&', '7']))
                .collect()
        };
        let written: Vec<Vec<String>> = (0..200)
            .map(|_| vec![cell(), cell(), "end".into()])
            .collect();
        let lines =
            Lines::new(Box::new(Cursor::new(workbook(&written))), None).expect("a workbook");
        let mut rows = RowReader::new(lines, &|cell| cell == "end", |_| false).expect("a table");
        let read = std::iter::from_fn(|| rows.next().expect("a row")).skip(1);
        assert!(read.map(|row| (row.line, row.cells)).eq((2..).zip(written)));
    }

    /// A workbook with one more part, of 300 kB.
    fn with_part(name: &str) -> Vec<u8> {
        let mut archive = ZipWriter::new_append(Cursor::new(workbook(&[]))).expect("an archive");
        archive
            .start_file(name, SimpleFileOptions::default())
            .expect("a part");
        archive.write_all(&vec![b' '; 300_000]).expect("written");
        archive.finish().expect("an archive").into_inner()
    }

    #[test]
    fn a_workbook_beyond_the_memory_budget_is_refused_with_a_remedy() {
        let long_text = workbook(&vec![vec!["x".repeat(1000); 3]; 100]);
        for (bytes, too_little, enough) in [
            (with_part("xl/media/a.bin"), 200_000, 400_000),
            (with_part("xl/more/sharedStrings.xml"), 1_100_000, 1_300_000),
            (long_text, 1_100_000, 1_300_000),
        ] {
            to_text_within(&*bytes, enough).expect("within the budget");
            for budget in [too_little, bytes.len()] {
                let error = to_text_within(&*bytes, budget)
                    .expect_err("too large")
                    .to_string();
                assert!(
                    error.contains("memory limit: save the sheet as CSV"),
                    "{error}"
                );
            }
        }
    }

    #[test]
    fn typed_cells_are_formatted_for_the_readers() {
        let time =
            |days| Data::DateTime(ExcelDateTime::new(days, ExcelDateTimeType::DateTime, false));
        for (value, text) in [
            (time(46380.25), "2026-12-24 06:00:00.000"),
            (time(46380.0), "2026-12-24"),
            (time(0.25), "06:00:00.000"),
            (Data::Float(447_700_900_123.0), "447700900123"),
            (Data::Float(8.16e17), "8.16E+17"),
        ] {
            assert_eq!(format_cell(&value), text);
        }
    }
}
