//! Row selection for consent exports, which list opt-ins beside opt-outs.
//!
//! The whole file is read first, and kept in memory if it comes from a pipe. Without `--where` or `--all-rows`:
//!
//! | the file has | the rows used |
//! |---|---|
//! | a consent column, by its values or its heading | `add` takes the opt-outs, and `remove` the opt-ins. One set opt-out flag of several is enough |
//! | no consent column, but one of only yes and no, with a yes. Digits need both 1 and 0 | none: it may list all customers |
//! | a date in every row, under a heading such as `unsubscribed_at`, or for `remove` also `opt_in` | all |
//! | headings about consent, but only columns that are blank, partly dated, of unknown words or of opt-in dates | none, and the error names the column |
//! | the headings of HubSpot's export of unsubscribes and bounces | all, for `add` |
//! | none of these | all |

use std::collections::BTreeSet;

use super::vocabulary::is_plain_heading;
use crate::sheet::columns::{Column, TableHead};
use crate::sheet::headings::{is_date, is_digits, squash};
use crate::sheet::rows::SheetRow;
use nuncio_domain::message::notification::Kind;

const OPT_IN: [&str; 12] = [
    "optin",
    "optedin",
    "subscribe",
    "subscribed",
    "resubscribed",
    "consent",
    "consented",
    "granted",
    "start",
    "unstop",
    "angemeldet",
    "einwilligung",
];

const OPT_OUT: [&str; 21] = [
    "optout",
    "optedout",
    "unsubscribe",
    "unsubscribed",
    "notsubscribed",
    "stop",
    "revoked",
    "withdrawn",
    "denied",
    "suppressed",
    "blocked",
    "blocklisted",
    "blacklisted",
    "bounce",
    "bounced",
    "cleaned",
    "complained",
    "complaint",
    "donotcontact",
    "abgemeldet",
    "widerrufen",
];

const YES: [&str; 8] = ["true", "t", "yes", "y", "1", "x", "ja", "wahr"];

const NO: [&str; 7] = ["false", "f", "no", "n", "0", "nein", "falsch"];

/// How exports write an empty cell, once squashed.
pub(super) const BLANK: [&str; 5] = ["", "null", "none", "nil", "na"];

/// Mailchimp's headings for the time of an opt-out and of a bounce. Its exports also have the time of the opt-in.
const OPT_OUT_TIMES: [&str; 2] = ["unsubtime", "cleantime"];

/// The headings by which HubSpot's export of opt-outs is known. Its other flags are named after subscriptions, and every
/// row is an opt-out or a bounce.
const HUBSPOT_OPT_OUTS: [&str; 3] = ["portalbounce", "portalunsubscribe", "portalspamreport"];

const UNCLEAR: &str = "has an unknown or contradictory consent status: select rows with --where COLUMN=VALUE, or use --all-rows";

/// Which rows of a file the operator wants.
#[derive(Clone, Copy)]
pub enum RowSelection<'a> {
    All,
    /// Rows that match any of these pairs of column and value.
    Where(&'a [(String, String)]),
    OptOuts,
    /// All rows, if the file has no opt-ins.
    OptIns,
}

/// What one column contains, in the whole file.
#[derive(Clone, Default)]
pub(crate) struct ColumnValues {
    /// Its words for yes, no, opt-in and opt-out.
    words: BTreeSet<&'static str>,
    has_dates: bool,
    has_other_text: bool,
    /// A row with a recipient has no value in it.
    has_blanks: bool,
}

impl ColumnValues {
    pub(crate) fn record(&mut self, cell: &str, has_recipient: bool) {
        let text = squash(cell);
        let mut known = YES.iter().chain(&NO).chain(&OPT_IN).chain(&OPT_OUT);
        match known.find(|word| **word == text) {
            Some(word) => {
                self.words.insert(*word);
            }
            // 0000-00-00 and 0001-01-01 are times that were never set.
            None if BLANK.contains(&&*text) || text.starts_with("000") => {
                self.has_blanks |= has_recipient
            }
            None if contains_date(cell) => self.has_dates = true,
            None => self.has_other_text = true,
        }
    }

    fn has_only_dates(&self) -> bool {
        self.has_dates && self.words.is_empty() && !self.has_other_text && !self.has_blanks
    }

    /// Whether it has only yes and no, with a yes. A column of ones may be a count.
    fn is_yes_or_no(&self) -> bool {
        let is_yes = |word: &&str| YES.contains(word) && (*word != "1" || self.words.contains("0"));
        let is_boolean = |word: &&str| YES.contains(word) || NO.contains(word);
        !self.has_other_text
            && !self.has_dates
            && self.words.iter().all(is_boolean)
            && self.words.iter().any(is_yes)
    }
}

/// Whether a cell has a date, a year, or the digits of a compact date or a Unix time.
pub(super) fn contains_date(cell: &str) -> bool {
    let is_time = |part: &str| matches!(part.len(), 4 | 8 | 10 | 13) && is_digits(part);
    cell.split([' ', 'T']).any(is_date) || cell.split([' ', 'T', ',', '-', '.']).any(is_time)
}

/// A selection, applied to the columns of a file.
pub(crate) enum RowFilter {
    All,
    /// The index of a column, its [`kind_of`], and the value.
    Where(Vec<(usize, Option<Kind>, String)>),
    Consent {
        columns: Vec<ConsentColumn>,
        /// `None` selects any status.
        opted_in: Option<bool>,
    },
}

/// The filter's decision on one recipient.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum RowMatch {
    Selected,
    Skipped,
    /// The columns that select rows are about SMS and this is an email address, or the reverse.
    OtherKind,
}

pub(crate) struct ConsentColumn {
    index: usize,
    kind: Option<Kind>,
    has_opt_ins: bool,
    /// Whether "yes" is an opt-in, under a header such as `subscribed` or `sms_opt_out`.
    yes_is_opt_in: Option<bool>,
    /// It has a yes or a no, to which its heading gives a meaning.
    is_flag: bool,
    /// Whether unknown values matter. In a free-text reason they do not.
    is_status: bool,
    /// It has the date of every row's opt-out, or for [`RowSelection::OptIns`] of its opt-in.
    is_dated: bool,
}

impl RowFilter {
    /// `values` has an entry for each column of `top`. `recipients` are the columns that are read.
    pub(crate) fn new(
        top: &TableHead<'_>,
        values: &[ColumnValues],
        recipients: &[Column],
        selection: RowSelection<'_>,
    ) -> Result<Self, String> {
        let all = || top.columns.iter().zip(values);
        let has_heading = |name: &&str| all().any(|(it, _)| squash(&it.lowercase_name()) == *name);
        let columns: Vec<ConsentColumn> = all()
            .filter_map(|(column, values)| ConsentColumn::detect(column, values, selection))
            .collect();
        let opted_in = match selection {
            RowSelection::All => return Ok(Self::All),
            RowSelection::Where(pairs) => {
                let conditions = pairs.iter().map(|(name, value)| {
                    let picked = top.pick(name)?;
                    let is_consent = recipients.iter().all(|it| it.index != picked.index);
                    let kind = kind_of(&picked).filter(|_| is_consent);
                    Ok((picked.index, kind, value.to_lowercase()))
                });
                return conditions.collect::<Result<_, String>>().map(Self::Where);
            }
            RowSelection::OptOuts if HUBSPOT_OPT_OUTS.iter().all(has_heading) => {
                return Ok(Self::All);
            }
            RowSelection::OptOuts => Some(false),
            RowSelection::OptIns => columns.iter().any(|it| it.has_opt_ins).then_some(true),
        };
        let unknown: Vec<String> = all()
            .filter(|(_, values)| values.is_yes_or_no())
            .map(|(column, _)| column.to_string())
            .collect();
        if !unknown.is_empty() && !columns.iter().any(|column| column.is_status) {
            return Err(format!(
                "this may be a list of all customers, so nothing was changed. It has no known consent column, but yes/no \
                 values in {}. Select rows with --where COLUMN=VALUE, or use --all-rows",
                unknown.join("; ")
            ));
        }
        // A date in every row, such as that of the sign-up, does not outrank a column that only some opt-outs fill.
        let dates_decide = !all().any(|(column, values)| {
            let may_differ = values.has_dates || matches!(selection, RowSelection::OptOuts);
            let is_opt_out = consent_heading(column).is_some_and(|name| names_opt_out(&name));
            is_opt_out
                && may_differ
                && !values.has_only_dates()
                && why_undecided(column, values).is_some()
        });
        let is_decided = columns.iter().any(|it| {
            it.is_status || !values[it.index].has_blanks && (dates_decide || !it.is_dated)
        });
        let undecided = all()
            .filter(|(column, _)| recipients.iter().all(|it| it.index != column.index))
            .filter(|(column, _)| {
                !columns
                    .iter()
                    .any(|it| it.is_dated && it.index == column.index)
            })
            .find_map(|(column, values)| Some((column, why_undecided(column, values)?)));
        if !is_decided && let Some((column, why)) = undecided {
            return Err(format!(
                "this may be a list of all customers, so nothing was changed: {column} seems to be about consent, but \
                 {why}. Select rows with --where COLUMN=VALUE, or use --all-rows on a file with only the rows that you mean"
            ));
        }
        Ok(Self::Consent { columns, opted_in })
    }

    fn consent_columns(&self) -> &[ConsentColumn] {
        match self {
            Self::Consent { columns, .. } => columns,
            Self::All | Self::Where(_) => &[],
        }
    }

    /// Whether a known column tells opt-ins from opt-outs.
    pub(super) fn has_status(&self) -> bool {
        self.consent_columns().iter().any(|it| it.is_status)
    }

    /// Whether the column's heading decides what its values mean, and has a word that may reverse that, as in
    /// `consent_withheld`.
    pub(super) fn has_unknown_heading(&self, column: &Column) -> bool {
        let mut columns = self.consent_columns().iter();
        let decides = columns.any(|it| {
            it.index == column.index && (it.is_flag || it.is_dated && !self.has_status())
        });
        decides && !is_known_heading(&squash(&column.lowercase_name()))
    }

    /// Whether this is a known value of a consent column.
    pub(super) fn understands(&self, index: usize, cell: &str) -> bool {
        self.consent_columns()
            .iter()
            .any(|it| it.index == index && it.is_opt_in(cell).is_some())
    }

    /// Whether no other column matters for this recipient: a known one has their opt-out, or they are reported as left out.
    pub(super) fn is_certain(&self, row: &SheetRow, kind: Kind) -> bool {
        let mut own = self
            .consent_columns()
            .iter()
            .filter(|it| it.kind.is_none_or(|only| only == kind));
        own.any(|it| {
            it.is_dated && !self.has_status()
                || row.cells.get(it.index).and_then(|cell| it.is_opt_in(cell)) == Some(false)
        }) || matches!(self.decide(row, kind), Ok(RowMatch::OtherKind) | Err(_))
    }

    /// Decides on the row's recipient of this kind.
    pub(crate) fn decide(&self, row: &SheetRow, kind: Kind) -> Result<RowMatch, &'static str> {
        let cell = |index: usize| row.cells.get(index).map_or("", |cell| cell.trim());
        let applies = |only: Option<Kind>| only.is_none_or(|only| only == kind);
        let is_selected = match self {
            Self::All => true,
            Self::Where(conditions) => {
                let own = || conditions.iter().filter(|(_, only, _)| applies(*only));
                if own().next().is_none() {
                    return Ok(RowMatch::OtherKind);
                }
                own().any(|(index, _, value)| cell(*index).to_lowercase() == *value)
            }
            Self::Consent { columns, opted_in } => {
                let own = || columns.iter().filter(|column| applies(column.kind));
                let is_out = own().any(|it| it.is_opt_in(cell(it.index)) == Some(false));
                // "Not bounced" does not contradict an opt-out in another column.
                let mut values = own()
                    .filter(|it| !(is_out && it.is_unset_opt_out(cell(it.index))))
                    .filter_map(|it| it.is_opt_in(cell(it.index)));
                match (values.next(), *opted_in) {
                    (Some(first), Some(wanted)) if values.all(|value| value == first) => {
                        first == wanted
                    }
                    (Some(_), Some(_)) => return Err(UNCLEAR),
                    (None, Some(_)) if own().any(|column| column.is_status) => return Err(UNCLEAR),
                    (None, _)
                        if own().count() < columns.len()
                            && !own().any(|column| column.is_status || column.is_dated) =>
                    {
                        return Ok(RowMatch::OtherKind);
                    }
                    (None, _) | (Some(_), None) => true,
                }
            }
        };
        Ok(if is_selected {
            RowMatch::Selected
        } else {
            RowMatch::Skipped
        })
    }
}

/// The only kind of recipient that a column is about, if its heading names one.
pub(super) fn kind_of(column: &Column) -> Option<Kind> {
    let name = squash(&column.lowercase_name());
    match (name.contains("sms"), name.contains("email")) {
        (true, false) => Some(Kind::Sms),
        (false, true) => Some(Kind::Email),
        (true, true) | (false, false) => None,
    }
}

/// The squashed heading, unless it describes the original sign-up, which an opt-out list may still show.
fn consent_heading(column: &Column) -> Option<String> {
    let name = squash(&column.lowercase_name());
    let is_sign_up = ["source", "method", "double"]
        .iter()
        .any(|word| name.contains(word));
    (!is_sign_up).then_some(name)
}

fn names_opt_out(heading: &str) -> bool {
    OPT_OUT
        .iter()
        .chain(&OPT_OUT_TIMES)
        .any(|word| heading.contains(word))
}

fn is_known_heading(heading: &str) -> bool {
    let is_plain = |term: &&str| is_plain_heading(heading, term);
    if names_opt_out(heading) {
        OPT_OUT.iter().chain(&OPT_OUT_TIMES).any(is_plain)
    } else {
        OPT_IN.iter().chain(&["subscriber"]).any(is_plain)
    }
}

/// Whether a cell has a word for an opt-out, perhaps among other tags.
pub(super) fn has_opt_out_word(cell: &str) -> bool {
    cell.split([';', ',', '|', '/', ':'])
        .flat_map(|tag| tag.split(' ').chain([tag]))
        .any(|word| OPT_OUT.contains(&&*squash(word)))
}

/// Whether a cell says yes or no, also in the languages whose headings nuncio does not know.
pub(super) fn is_yes_or_no_word(cell: &str) -> bool {
    const OTHERS: [&str; 20] = [
        "oui",
        "non",
        "vrai",
        "faux",
        "si",
        "sí",
        "sì",
        "sim",
        "não",
        "verdadero",
        "falso",
        "nee",
        "nej",
        "nei",
        "tak",
        "nie",
        "да",
        "нет",
        "はい",
        "いいえ",
    ];
    let word = squash(cell);
    // A single digit or letter may be a count or an initial.
    word.len() > 1 && YES.iter().chain(&NO).chain(&OTHERS).any(|it| *it == word)
}

/// Why a column whose heading suggests consent does not say who has opted out.
fn why_undecided(column: &Column, values: &ColumnValues) -> Option<&'static str> {
    // Neither `subscriber_id` nor `start_date` is about consent.
    let name = consent_heading(column).filter(|name| !name.contains("reason"))?;
    let name = name.replace("subscriber", "").replace("start", "");
    let words = || OPT_IN.iter().chain(&OPT_OUT).chain(&OPT_OUT_TIMES);
    let is_consent = words().any(|word| name.contains(word));
    let is_sms = kind_of(column) == Some(Kind::Sms);
    if values.has_dates {
        is_consent.then_some(if values.has_blanks || values.has_other_text {
            "only some rows have a date"
        } else {
            "its dates show no opt-out"
        })
    } else if values.has_other_text || !values.words.is_empty() {
        // Unlike `sms_consent`, `bounce_type` only describes an opt-out.
        let is_flag = words().any(|word| name.trim_end_matches("status").ends_with(word));
        (is_flag || is_sms && !values.has_other_text)
            .then_some("the meaning of its values is unknown")
    } else {
        (values.has_blanks && (is_consent || is_sms || name.contains("status")))
            .then_some("it is blank in every row")
    }
}

impl ConsentColumn {
    fn detect(
        heading: &Column,
        values: &ColumnValues,
        selection: RowSelection<'_>,
    ) -> Option<Self> {
        let name = consent_heading(heading)?;
        let is_named = |words: &[&str]| words.iter().any(|word| name.contains(word));
        // "unsubscribed" contains "subscribed".
        let is_opt_out = names_opt_out(&name);
        let is_wanted =
            is_opt_out || is_named(&OPT_IN) && matches!(selection, RowSelection::OptIns);
        let mut column = Self {
            index: heading.index,
            kind: kind_of(heading),
            has_opt_ins: false,
            yes_is_opt_in: is_opt_out
                .then_some(false)
                .or(is_named(&OPT_IN).then_some(true)),
            is_flag: false,
            is_status: false,
            is_dated: is_wanted
                && values.has_only_dates()
                && why_undecided(heading, values).is_some(),
        };
        if column.is_dated {
            return Some(column);
        }
        let statuses: Vec<bool> = values
            .words
            .iter()
            .filter_map(|word| column.is_opt_in(word))
            .collect();
        column.is_flag = column.yes_is_opt_in.is_some()
            && values
                .words
                .iter()
                .any(|word| YES.contains(word) || NO.contains(word));
        column.has_opt_ins = statuses.contains(&true);
        column.is_status = column.has_opt_ins
            || (is_named(&["status", "state"]) || column.yes_is_opt_in.is_some())
                && !is_named(&["reason"]);
        (!statuses.is_empty()).then_some(column)
    }

    fn is_unset_opt_out(&self, cell: &str) -> bool {
        self.yes_is_opt_in == Some(false) && NO.contains(&&*squash(cell))
    }

    fn is_opt_in(&self, cell: &str) -> Option<bool> {
        match &*squash(cell) {
            word if YES.contains(&word) => self.yes_is_opt_in,
            word if NO.contains(&word) => self.yes_is_opt_in.map(|yes| !yes),
            word if OPT_IN.contains(&word) => Some(true),
            word => OPT_OUT.contains(&word).then_some(false),
        }
    }
}
