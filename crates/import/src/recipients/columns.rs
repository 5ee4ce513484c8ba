//! Detects the columns of a table that contain recipients.

use rlibphonenumber::Region;

use super::addresses::canonical;
use crate::sheet::columns::{Column, TableHead};
use crate::sheet::headings::{is_date, is_digits, is_heading};
use crate::sheet::rows::SheetRow;
use nuncio_domain::message::notification::Kind;
use nuncio_domain::recipient::is_mobile_number;
use nuncio_output::format;

/// Substrings of the headings of phone columns, in several languages.
const PHONES: [&str; 10] = [
    "phone",
    "mobil",
    "telef",
    "msisdn",
    "handy",
    "celular",
    "whatsapp",
    "gsm",
    "portable",
    "rufnummer",
];

/// Substrings of the headings of date columns.
const TIMES: [&str; 6] = ["date", "datum", "time", "zeit", "created", "updated"];

/// Suffixes of the headings of id and date columns: "customer_id", "opted_out_at", "Abgemeldet am".
const TIMES_AND_IDS: [&str; 4] = ["id", "_at", " at", " am"];

/// Detects recipient columns from the first rows of a table.
pub(crate) struct RecipientColumns<'a> {
    pub(crate) top: TableHead<'a>,
    region: Option<Region>,
}

impl<'a> RecipientColumns<'a> {
    pub(crate) fn of(rows: &'a [SheetRow], region: Option<Region>) -> Self {
        let has_one = |row: &SheetRow| row.cells.iter().any(|cell| may_be_recipient(cell, region));
        Self {
            top: TableHead::new(rows, has_one, is_heading),
            region,
        }
    }

    /// One email column, one phone column, or one of each.
    ///
    /// # Errors
    /// If there is no such column, or the choice is ambiguous.
    pub(crate) fn with_recipients(&self) -> Result<Vec<Column>, String> {
        if self.top.columns.len() <= 1 || self.is_one_line_of_recipients() {
            return Ok(self.top.columns.to_vec());
        }
        let of =
            |cell| (0..self.top.columns.len()).filter(move |index| self.classify(*index) == cell);
        let (emails, phones): (Vec<usize>, Vec<usize>) =
            (of(CellKind::Email).collect(), of(CellKind::Phone).collect());
        let digits: Vec<usize> = of(CellKind::Digits).collect();
        let mut found = match (emails.len(), phones.len(), digits.len()) {
            (0, 0, 0) => return Err("no column has email addresses or phone numbers".to_owned()),
            (0, 0, 1) => digits,
            (0 | 1, 0 | 1, 0) => [emails, phones].concat(),
            _ => return Err(self.ambiguity([emails, phones, digits].concat())),
        };
        found.sort_unstable();
        let column = |index: usize| self.top.columns[index].clone();
        Ok(found.into_iter().map(column).collect())
    }

    /// Unread columns whose cells are as long as phone numbers. They may be ids, or numbers that the operator expects to
    /// be imported.
    pub(crate) fn ignored(&self, read: &[Column]) -> Vec<Column> {
        let is_read = |index| read.iter().any(|column| column.index == index);
        let may_have_numbers = |column: &&Column| {
            let cells = || self.top.cells(column.index).map(str::trim);
            let numbers = cells().filter(|cell| may_be_national(cell) && !is_date(cell));
            !is_time_or_id(&column.lowercase_name())
                && numbers.count() * 2 > cells().filter(|cell| !cell.is_empty()).count()
        };
        let unread = self.top.columns.iter().filter(|one| !is_read(one.index));
        unread.filter(may_have_numbers).cloned().collect()
    }

    fn ambiguity(&self, mut found: Vec<usize>) -> String {
        found.sort_unstable();
        let message = found.iter().map(|index| {
            let mut cells = self.top.cells(*index);
            let example = cells.find_map(|cell| canonical(cell, self.region).ok());
            let example =
                example.map_or_else(String::new, |(_, to)| format!(" ({})", format::mask(&to)));
            format!("{}{example}", self.top.columns[*index])
        });
        let number = found.first().map_or(1, |index| index + 1);
        format!(
            "several columns may have the recipients: {}. Select one, such as --column {number}; repeat the option for more",
            message.collect::<Vec<_>>().join("; ")
        )
    }

    /// Classifies a column. [`CellKind::Digits`] may or may not be phone numbers.
    fn classify(&self, index: usize) -> CellKind {
        let cells: Vec<CellKind> = self
            .top
            .cells(index)
            .map(|cell| CellKind::of(cell, self.region))
            .filter(|cell| *cell != CellKind::Empty)
            .collect();
        let count = |kind| cells.iter().filter(|cell| **cell == kind).count();
        let (emails, phones, digits) = (
            count(CellKind::Email),
            count(CellKind::Phone),
            count(CellKind::Digits),
        );
        let name = self.top.columns[index].lowercase_name();
        let is_phone = PHONES.iter().any(|part| name.contains(part))
            || matches!(&*name, "tel" | "cell" | "sms");
        // A few shifted rows do not make a column.
        let is_stray = name.is_empty() && cells.len() * 20 < self.top.rows.len() - self.top.first;
        if is_stray || (cells.is_empty() && !is_phone) {
            CellKind::Empty
        } else if is_phone && emails * 2 < cells.len().max(1) {
            CellKind::Phone
        } else if (emails + phones) * 2 >= cells.len() || (emails > 0 && name.contains("mail")) {
            if emails >= phones {
                CellKind::Email
            } else {
                CellKind::Phone
            }
        } else if phones > 0 && (phones + digits) * 2 >= cells.len() {
            CellKind::Phone
        } else if digits * 5 >= cells.len() * 4 && !is_time_or_id(&name) {
            CellKind::Digits
        } else {
            CellKind::Other
        }
    }

    /// As copied from an email's To header.
    fn is_one_line_of_recipients(&self) -> bool {
        let cells = self.top.rows.first().map(|row| &row.cells);
        self.top.rows.len() == 1
            && cells.into_iter().flatten().all(|cell| {
                matches!(
                    CellKind::of(cell, self.region),
                    CellKind::Empty | CellKind::Email | CellKind::Phone
                )
            })
    }
}

fn is_time_or_id(name: &str) -> bool {
    TIMES.iter().any(|part| name.contains(part))
        || TIMES_AND_IDS.iter().any(|end| name.ends_with(end))
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum CellKind {
    Empty,
    Email,
    /// A phone number with a plus.
    Phone,
    /// Digits that could be a phone number, an id or a timestamp.
    Digits,
    Other,
}

impl CellKind {
    fn of(text: &str, region: Option<Region>) -> Self {
        let text = text.trim();
        let read = canonical(text, region);
        match read {
            _ if text.is_empty() => Self::Empty,
            Ok((Kind::Email, address)) if has_dot(&address) => Self::Email,
            Ok(_) if text.contains(['+', '＋']) => Self::Phone,
            _ if text.contains('@') || is_date(text) => Self::Other,
            Ok((Kind::Sms, number)) if text.starts_with('0') || is_mobile_number(&number) => {
                Self::Digits
            }
            Err(_) if region.is_none() && may_be_national(text) => Self::Digits,
            Ok(_) | Err(_) => Self::Other,
        }
    }
}

/// A domain without a dot is more likely truncated, like ann@example,org at its comma, than an intranet host.
fn has_dot(address: &str) -> bool {
    let domain = address.rsplit('@').next();
    domain.is_some_and(|domain| domain.contains(['.', '[']))
}

fn may_be_national(text: &str) -> bool {
    let digits = text.chars().filter(char::is_ascii_digit).count();
    let is_number = text
        .chars()
        .all(|c| c.is_ascii_digit() || " -/.()".contains(c));
    // Seconds or milliseconds since 1970.
    let is_time = text.starts_with('1') && is_digits(text) && matches!(digits, 10 | 13);
    is_number && (9..=15).contains(&digits) && !is_time
}

/// Whether a cell, taken alone, could be a recipient.
pub(crate) fn may_be_recipient(text: &str, region: Option<Region>) -> bool {
    !matches!(
        CellKind::of(text, region),
        CellKind::Empty | CellKind::Other
    )
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::region::region;

    fn rows(table: &str) -> Vec<SheetRow> {
        let row = |(line, text): (u64, &str)| SheetRow {
            line,
            cells: text.split(';').map(str::to_owned).collect(),
            has_open_quote: false,
        };
        (1..).zip(table.lines()).map(row).collect()
    }

    fn chosen(table: &str, wanted: &[&str]) -> Result<Vec<String>, String> {
        let rows = rows(table);
        let detector = RecipientColumns::of(&rows, region("DE").ok());
        let columns = match wanted {
            [] => detector.with_recipients(),
            wanted => wanted.iter().map(|name| detector.top.pick(name)).collect(),
        };
        Ok(columns?.iter().map(Column::to_string).collect())
    }

    #[test]
    fn recipient_columns_are_detected_by_content() {
        for (table, found) in [
            ("a@b.org", &["column 1"][..]),
            ("email\na@b.org\nx", &["column 1, \"email\""]),
            ("id;mail\n7;a@b.org", &["column 2, \"mail\""]),
            (
                "# Exported: 2026-02-10\nmail;Telefon\na@b.org;",
                &["column 1, \"mail\"", "column 2, \"Telefon\""],
            ),
            ("id;mail\n7;x\n8;a@b.org", &["column 2, \"mail\""]),
            ("Opt-outs;\nid;mail\n7;a@b.org", &["column 2, \"mail\""]),
            // a date, and seconds that are also a mobile number
            ("a@b.org;2026-02-10", &["column 1"]),
            ("mail;created\na@b.org;1760000000", &["column 1, \"mail\""]),
            (
                "mail;Telefon\na@b.org;0171 1234567",
                &["column 1, \"mail\"", "column 2, \"Telefon\""],
            ),
            ("Ann;4915112345678\nBob;01711234567", &["column 2"]),
            // two swapped cells
            (
                "mail;phone\na@b.org;0171 1234567\n0171 1234568;c@b.org\nd@b.org;0171 1234569\ne@b.org;0171 1234560",
                &["column 1, \"mail\"", "column 2, \"phone\""],
            ),
            (
                "+491711234567;a@b.org;",
                &["column 1", "column 2", "column 3"],
            ),
        ] {
            assert_eq!(chosen(table, &[]).expect(table), found, "{table}");
        }
    }

    #[test]
    fn an_unread_column_of_numbers_is_reported() {
        let rows = rows("a@b.org;447911600001;7\nc@b.org;447911600002;8");
        let detector = RecipientColumns::of(&rows, region("GB").ok());
        let read = detector.with_recipients().expect("one column");
        let left = detector.ignored(&read);
        let read: Vec<usize> = read.iter().map(|column| column.index).collect();
        let left: Vec<usize> = left.iter().map(|column| column.index).collect();
        assert_eq!((read, left), (vec![0], vec![1]));
    }

    #[test]
    fn ambiguous_columns_are_refused() {
        for (table, message) in [
            (
                "from;to\na@b.org;c@b.org",
                "column 1, \"from\" (***@b.org); column 2",
            ),
            ("a@b.org;1760000000\nc@b.org;1760000001", "--column 1"),
            ("id;name\n7;Ann", "no column has"),
        ] {
            let refused = chosen(table, &[]).expect_err(table);
            assert!(refused.contains(message), "{table}: {refused}");
        }
    }

    #[test]
    fn a_column_is_taken_by_its_name_or_number() {
        let table = "from;To;x;x\na@b.org;c@b.org;;";
        assert_eq!(
            chosen(table, &["to"]),
            Ok(vec!["column 2, \"to\"".to_owned()])
        );
        assert_eq!(
            chosen(table, &["1"]),
            Ok(vec!["column 1, \"from\"".to_owned()])
        );
        for (invalid, message) in [
            ("mail", "there are column 1, \"from\""),
            ("x", "several"),
            ("9", "no column"),
        ] {
            let refused = chosen(table, &[invalid]).expect_err(invalid);
            assert!(refused.contains(message), "{refused}");
        }
    }
}
