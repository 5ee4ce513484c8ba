//! Renders tables in one style, fitted to the terminal's width.

use comfy_table::{CellAlignment, LineStyle, Table, TableStyle};

const STYLE: TableStyle = TableStyle::new().header_separator(LineStyle::none().fill('─'));

/// Spaces between columns, and before the first.
const GAP: usize = 2;

/// Text that would be wrapped narrower than this moves to its own line.
const MIN_TEXT_WIDTH: usize = 24;

/// Narrower terminals get overlong lines.
const MIN_WIDTH: usize = 40;

/// A table with its header.
#[must_use]
pub fn table<const N: usize>(header: [&str; N]) -> Table {
    let mut table = Table::new();
    table.load_style(STYLE).set_header(header);
    table
}

/// Right-aligns the numeric columns, starting at index `from`.
pub fn align_right(table: &mut Table, from: usize) {
    for column in table.column_iter_mut().skip(from) {
        column.set_cell_alignment(CellAlignment::Right);
    }
}

/// Renders a table, indented by two spaces. On a narrow terminal, the last columns wrap onto further indented lines.
#[must_use]
pub fn indented(table: &Table) -> String {
    let configured = std::env::var("COLUMNS").ok();
    let configured = configured.and_then(|columns| columns.trim().parse::<usize>().ok());
    // Files and pipes have no width limit.
    let width = configured.or_else(|| table.width().map(usize::from));
    fitted(table, width.filter(|width| *width > 0))
}

/// Strips the last column's padding, and the part of the rule below it.
fn without_padding(line: &str) -> &str {
    line.strip_suffix('─').unwrap_or(line).trim_end()
}

fn fitted(table: &Table, width: Option<usize>) -> String {
    let widths = table.column_max_content_widths();
    let widths: Vec<usize> = widths.into_iter().map(usize::from).collect();
    let all: usize = widths.iter().map(|width| GAP + width).sum();
    let width = width.map_or(usize::MAX, |width| width.max(MIN_WIDTH));
    if all <= width {
        let lines = table
            .lines()
            .map(|line| format!(" {}\n", without_padding(&line)));
        return lines.collect();
    }
    let bands = bands(&widths, &longest_words(table), width);
    folded(table, &bands)
}

/// The index and width of each column that shares an output line.
type Band = Vec<(usize, usize)>;

fn bands(widths: &[usize], words: &[usize], width: usize) -> Vec<Band> {
    let mut bands = vec![Band::new()];
    let mut left = width;
    for (column, (&needs, &word)) in widths.iter().zip(words).enumerate() {
        let available = left.saturating_sub(GAP);
        let is_text = word < needs && word <= available && available >= MIN_TEXT_WIDTH;
        if needs > available && !is_text {
            bands.push(Band::new());
            // Continuation lines are indented.
            left = width - GAP;
        }
        let available = left.saturating_sub(GAP).min(needs);
        if let Some(band) = bands.last_mut() {
            band.push((column, available));
        }
        left = left.saturating_sub(GAP + available);
    }
    bands.retain(|band| !band.is_empty());
    bands
}

/// The longest word of each column.
fn longest_words(table: &Table) -> Vec<usize> {
    let mut longest = vec![0; table.column_max_content_widths().len()];
    for row in table.header().into_iter().chain(table.row_iter()) {
        for (longest, cell) in longest.iter_mut().zip(row.cell_iter()) {
            let content = cell.content();
            let words = content.split_whitespace().map(|word| word.chars().count());
            *longest = words.max().unwrap_or(0).max(*longest);
        }
    }
    longest
}

/// Renders each row as one line per band.
fn folded(table: &Table, bands: &[Band]) -> String {
    let rows = || table.header().into_iter().chain(table.row_iter());
    let mut parts = Vec::new();
    for band in bands {
        let mut part = Table::new();
        part.load_style(table.style());
        let mut heights = Vec::new();
        for (number, row) in rows().enumerate() {
            let cells: Vec<String> = row.cell_iter().map(comfy_table::Cell::content).collect();
            let cells: Vec<String> = band
                .iter()
                .map(|(column, available)| {
                    wrapped(cells.get(*column).map_or("", |cell| cell), *available)
                })
                .collect();
            let lines = cells.iter().map(|cell| cell.split('\n').count()).max();
            heights.push(lines.unwrap_or(1));
            match (number, table.header()) {
                (0, Some(_)) => part.set_header(cells),
                (_, _) => part.add_row(cells),
            };
        }
        parts.push((part.lines().collect::<Vec<_>>().into_iter(), heights));
    }
    let mut text = String::new();
    for row in 0..rows().count() {
        for (number, (lines, heights)) in parts.iter_mut().enumerate() {
            let indent = if number == 0 { " " } else { "   " };
            for line in lines.take(heights[row]) {
                let line = format!("{indent}{}", line.trim_end());
                text += line.trim_end();
                text.push('\n');
            }
        }
        if row == 0 && table.header().is_some() {
            // Each band has a rule below its header; only the longest is printed.
            let rules = parts.iter_mut().filter_map(|(lines, _)| lines.next());
            let rule = rules.max_by_key(|rule| rule.chars().count());
            text += &format!(" {}\n", without_padding(&rule.unwrap_or_default()));
        }
    }
    text
}

/// Wraps a text, at word boundaries where possible.
fn wrapped(text: &str, available: usize) -> String {
    let available = available.max(1);
    let (mut lines, mut line, mut length) = (Vec::new(), String::new(), 0);
    for word in text.split([' ', '\n']) {
        let mut word: Vec<char> = word.chars().collect();
        if length > 0 && length + 1 + word.len() > available {
            lines.push(std::mem::take(&mut line));
            length = 0;
        }
        if length > 0 {
            line.push(' ');
            length += 1;
        }
        while word.len() > available {
            lines.push(word.drain(..available).collect());
        }
        length += word.len();
        line.extend(word);
    }
    lines.push(line);
    lines.join("\n")
}

#[cfg(test)]
mod tests {
    use super::*;

    fn list() -> Table {
        let mut list = table([
            "IN DOUBT SINCE (UTC)",
            "CHANNEL",
            "PROVIDER",
            "PHASE",
            "CAUSE",
            "TO",
            "KEY",
        ]);
        for key in ["order/42", "invoice/2026-02-11/000017"] {
            list.add_row([
                "04:12:03 (12 min)",
                "sms-marketing",
                "gateway",
                "sent, undelivered",
                "the number is not in service any more, says the network",
                "+4477*****23",
                key,
            ]);
        }
        list
    }

    #[test]
    fn a_table_fits_any_terminal_and_loses_no_word() {
        for width in [40, 60, 80, 100, 120] {
            let text = fitted(&list(), Some(width));
            for line in text.lines() {
                assert!(line.chars().count() <= width, "{width}:\n{text}");
                assert!(line.starts_with("  ") || line.contains('─'), "{text}");
            }
            for word in ["PROVIDER", "KEY", "undelivered", "network", "+4477*****23"] {
                assert!(text.contains(word), "{width}: {word}\n{text}");
            }
            assert!(text.contains("invoice/2026-02-11/000017"), "{text}");
        }
    }

    #[test]
    fn columns_that_do_not_fit_wrap_onto_the_next_line() {
        let mut short = table(["COUNT", "CHANNEL", "WHY"]);
        short.add_row(["1", "sms", "out-of-credit"]);
        short.add_row(["22", "sms", "timeout"]);
        assert_eq!(
            fitted(&short, Some(80)),
            "  COUNT  CHANNEL  WHY\n ──────────────────────────────\n  1      sms      out-of-credit\n  22     sms      timeout\n"
        );
        let bands = bands(&[5, 7, 13], &[5, 7, 13], 20);
        assert_eq!(
            folded(&short, &bands),
            "  COUNT  CHANNEL\n    WHY\n ───────────────\n  1      sms\n    out-of-credit\n  22     sms\n    timeout\n"
        );
    }

    #[test]
    fn text_wraps_between_words_and_splits_only_long_words() {
        assert_eq!(wrapped("one two three", 7), "one two\nthree");
        assert_eq!(wrapped("abcdefgh ij", 3), "abc\ndef\ngh\nij");
        assert_eq!(wrapped("", 3), "");
    }
}
