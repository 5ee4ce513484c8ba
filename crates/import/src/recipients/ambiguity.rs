//! Finds the columns that may say who opted out, in words that nuncio does not know.
//!
//! A status or a flag has few values, which repeat. Three signs count without that: an unknown word in a heading about
//! consent, words for an opt-out in only some rows, and words for yes and no.

use std::collections::BTreeSet;

use super::consent::{
    BLANK, RowFilter, contains_date, has_opt_out_word, is_yes_or_no_word, kind_of,
};
use crate::sheet::columns::Column;
use crate::sheet::headings::squash;
use crate::sheet::rows::SheetRow;
use nuncio_domain::message::notification::Kind;
use nuncio_output::format;

/// A column with more values is free text.
const MAX_VALUES: usize = 10;

/// Squashed headings that describe a person or the origin of an entry, and select nobody.
const DESCRIPTIONS: [&str; 7] = [
    "name",
    "firstname",
    "lastname",
    "source",
    "origin",
    "senderid",
    "description",
];

/// The squashed headers of vendors' suppression exports whose rows may give no reason: Mailgun's unsubscribes, complaints and
/// bounces, and SendGrid's blocks.
const VENDOR_HEADERS: [&str; 4] = [
    "addresstagscreatedat",
    "addresscountcreatedat",
    "addresscodeerrorcreatedat",
    "statusreasonemailcreated",
];

/// The squashed sources that SparkPost gives its suppressions.
const VENDOR_SOURCES: [&str; 5] = [
    "bouncerule",
    "spamcomplaint",
    "unsubscribelink",
    "fbl",
    "listunsubscribe",
];

/// Parts of the headings and values with which vendors explain an entry.
const CAUSES: [&str; 6] = ["suppress", "unsub", "optout", "bounce", "complain", "spam"];

#[derive(PartialEq, Eq, PartialOrd, Ord)]
enum CellValue {
    Text(String),
    /// Any date, so that a `cancelled_at` in some rows is a flag.
    Date,
    Blank,
}

/// The values of a file's columns, other than its recipients.
pub(super) struct AmbiguitySurvey<'f> {
    filter: &'f RowFilter,
    columns: Vec<SurveyedColumn>,
    rows: usize,
}

struct SurveyedColumn {
    column: Column,
    /// Squashed.
    heading: String,
    /// The only kind of recipient that it is about.
    kind: Option<Kind>,
    /// At most one more than [`MAX_VALUES`].
    values: BTreeSet<CellValue>,
    /// Whether it could change the result for some row.
    matters: bool,
    has_opt_out_words: bool,
    /// Some row would be treated differently if those words decided.
    words_differ: bool,
}

impl<'f> AmbiguitySurvey<'f> {
    /// `None` if the file cannot be ambiguous.
    pub fn new(filter: &'f RowFilter, all: &[Column], recipients: &[Column]) -> Option<Self> {
        let header = squash(&String::from_iter(all.iter().map(Column::lowercase_name)));
        let others = all.iter().filter(|it| !recipients.contains(it));
        let columns = Vec::from_iter(others.map(SurveyedColumn::new));
        let is_guessed =
            matches!(filter, RowFilter::Consent { .. }) && !VENDOR_HEADERS.contains(&&*header);
        (is_guessed && !columns.is_empty()).then_some(Self {
            filter,
            columns,
            rows: 0,
        })
    }

    /// Records a row that has recipients of these kinds.
    pub fn record(&mut self, row: &SheetRow, mut kinds: Vec<Kind>) {
        self.rows += 1;
        let cell = |it: &SurveyedColumn| {
            row.cells
                .get(it.column.index)
                .map_or("", |cell| cell.trim())
        };
        let has_status = self.filter.has_status();
        let is_explained = !has_status && self.columns.iter().any(|it| it.explains_entry(cell(it)));
        kinds.retain(|kind| !is_explained && !self.filter.is_certain(row, *kind));
        for column in &mut self.columns {
            let text = cell(column);
            let value = CellValue::read(text);
            // A blank does not contradict a status. Without one, it may be all that marks an opt-in.
            let matters = kinds
                .iter()
                .any(|kind| column.kind.is_none_or(|only| only == *kind))
                && !(has_status && value == CellValue::Blank)
                // Reasons may repeat, but say nothing about the other columns.
                && (has_status || value == CellValue::Blank || !["reason", "error"].contains(&&*column.heading))
                && !self.filter.understands(column.column.index, text);
            let is_opt_out = has_opt_out_word(text);
            column.matters |= matters;
            column.has_opt_out_words |= is_opt_out;
            // A row that matters is skipped if the file has a status, and imported otherwise.
            column.words_differ |= matters && is_opt_out == has_status;
            if column.values.len() <= MAX_VALUES {
                column.values.insert(value);
            }
        }
    }

    /// Names the ambiguous columns with their values, and the remedy.
    pub fn finish(self) -> Option<String> {
        let has_status = self.filter.has_status();
        let named = Vec::from_iter(self.columns.iter().filter_map(|it| {
            let detail = if self.filter.has_unknown_heading(&it.column) {
                "a word in its heading may reverse its meaning".to_owned()
            } else if DESCRIPTIONS.contains(&it.heading.as_str()) {
                return None;
            } else if it.is_unknown_flag(self.rows, has_status) {
                Vec::from_iter(it.values.iter().map(CellValue::describe)).join(", ")
            } else if it.has_opt_out_words && it.words_differ {
                "only some rows mention an opt-out; --where compares whole cells, so you may have to filter the file first".to_owned()
            } else {
                return None;
            };
            Some(format!("{} ({detail})", it.column))
        }));
        (!named.is_empty()).then(|| {
            format!(
                "it is unclear who opted out, because nuncio does not understand {}. Select rows with --where COLUMN=VALUE, \
                 or use --all-rows if you mean everyone in the file",
                named.join("; ")
            )
        })
    }
}

impl SurveyedColumn {
    fn new(column: &Column) -> Self {
        let heading = squash(&column.lowercase_name());
        Self {
            kind: kind_of(column).or((heading == "donotcall").then_some(Kind::Sms)),
            column: column.clone(),
            heading,
            values: BTreeSet::new(),
            matters: false,
            has_opt_out_words: false,
            words_differ: false,
        }
    }

    /// Whether the cell says why its row is on a suppression list.
    fn explains_entry(&self, cell: &str) -> bool {
        let is_filled = || CellValue::read(cell) != CellValue::Blank;
        match self.heading.as_str() {
            "bouncetype" => is_filled(),
            "reason" | "error" => names_cause(&squash(cell)) || starts_with_smtp_code(cell),
            "status" | "code" => starts_with_smtp_code(cell),
            "type" | "event" => names_cause(&squash(cell)),
            // Not any mention of a cause: people also opt in on an "unsubscribe-page".
            "source" => VENDOR_SOURCES.contains(&&*squash(cell)),
            other => other.ends_with("reason") && names_cause(other) && is_filled(),
        }
    }

    fn is_unknown_flag(&self, rows: usize, has_status: bool) -> bool {
        let count = self.values.len();
        // A short file cannot repeat much.
        let is_flag = count < rows
            || self.values.iter().all(|it| match it {
                CellValue::Text(text) => is_yes_or_no_word(text),
                CellValue::Date => false,
                CellValue::Blank => true,
            })
            || self.heading == "state"
            || CAUSES
                .iter()
                .chain(&["status"])
                .any(|word| self.heading.contains(word));
        // If no known status decides, `active` in every row matters too.
        let is_informative =
            count > 1 || !has_status && matches!(self.values.first(), Some(CellValue::Text(_)));
        self.matters && count <= MAX_VALUES && is_flag && is_informative
    }
}

fn names_cause(squashed: &str) -> bool {
    let is_negation = |text| ["no", "not", "non", "never", "un"].contains(&text);
    CAUSES
        .iter()
        .filter_map(|word| squashed.split_once(word))
        .any(|(before, _)| !is_negation(before))
}

/// As in `550` or `5.1.1`.
fn starts_with_smtp_code(cell: &str) -> bool {
    let word = cell.split([' ', '-']).next().unwrap_or_default();
    matches!(
        word.as_bytes(),
        [b'4' | b'5', b'0'..=b'9', b'0'..=b'9'] | [b'4' | b'5', b'.', _, b'.', ..]
    )
}

impl CellValue {
    fn read(cell: &str) -> Self {
        let word = squash(cell);
        // A tick or a plus has no letters either.
        let is_symbol = word.is_empty() && cell.contains(|it| !"-[]{}\"' ".contains(it));
        if cell.is_ascii() && !is_symbol && BLANK.contains(&&*word) || word.starts_with("000") {
            Self::Blank
        } else if contains_date(cell.trim_matches(['[', '"', ']'])) {
            Self::Date
        } else {
            Self::Text(cell.to_owned())
        }
    }

    fn describe(&self) -> String {
        match self {
            Self::Text(text)
                if text.contains('@') || text.matches(char::is_numeric).count() > 6 =>
            {
                format::name(&format::mask(text))
            }
            Self::Text(text) => format!("\"{}\"", format::name(text)),
            Self::Date => "a date".to_owned(),
            Self::Blank => "blank".to_owned(),
        }
    }
}
