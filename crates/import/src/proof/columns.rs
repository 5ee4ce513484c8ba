//! Assigns roles to the columns of an export, by heading and by content.

use std::collections::HashSet;

use super::ProofOptions;
use super::recipients::{KnownRecipients, is_national};
use super::status_columns::StatusColumns;
use super::table::{ExportTable, send_key};
use super::times::{TimeParts, parse_time_parts};
use crate::field::Field;
use crate::sheet::headings::squash;
use crate::sheet::rows::is_rounded;
use nuncio_output::rich_text::{RichText, text};

pub(super) const SENDERS: [&str; 11] = [
    "from",
    "sender",
    "fromemail",
    "fromnumber",
    "fromaddress",
    "senderaddress",
    "senderid",
    "originator",
    "absender",
    "von",
    "frm",
];
const SUBJECTS: [&str; 4] = ["subject", "betreff", "messageheaderssubject", "sub"];
pub(super) const TEXTS: [&str; 9] = [
    "body",
    "text",
    "messagebody",
    "messagetext",
    "smstext",
    "content",
    "message",
    "nachricht",
    "inhalt",
];

/// The role of a column.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, clap::ValueEnum)]
pub enum ColumnRole {
    /// nuncio's send key, as the provider was given it.
    Key,
    /// The provider's own id.
    Id,
    /// The recipient.
    To,
    /// When it was sent.
    Time,
    /// Whether it arrived.
    Status,
    /// The sender.
    From,
    /// The message's text.
    Text,
    /// The subject of an email.
    Subject,
    /// Inbound or outbound.
    Direction,
}

/// Parses `ROLE=COLUMN`.
pub fn role(text: &str) -> Result<(ColumnRole, String), String> {
    let read = text.split_once('=').and_then(|(role, column)| {
        let role = <ColumnRole as clap::ValueEnum>::from_str(role.trim(), true).ok()?;
        Some((role, column.trim().to_owned()))
    });
    read.ok_or_else(|| {
        "expected key, id, to, time, status, from, text, subject or direction, then = and a column's name, its number or none".to_owned()
    })
}

/// The columns that are read.
#[derive(Debug, Default)]
pub(super) struct ExportColumns {
    pub(super) key: Option<usize>,
    /// Candidates for the provider's id, the likeliest first.
    pub(super) ids: Vec<usize>,
    pub(super) to: Option<usize>,
    /// One timestamp column, or a date and a time of day.
    pub(super) time: Vec<usize>,
    pub(super) statuses: StatusColumns,
    pub(super) from: Option<usize>,
    pub(super) text: Option<usize>,
    pub(super) subject: Option<usize>,
}

impl ProofOptions {
    /// The columns that the operator gave for a role; empty for `none`.
    pub(super) fn columns_for(
        &self,
        table: &ExportTable,
        role: ColumnRole,
    ) -> Result<Option<Vec<usize>>, String> {
        let given = || self.columns.iter().filter(|(given, _)| *given == role);
        let names = given().filter(|(_, name)| !name.eq_ignore_ascii_case("none"));
        given()
            .next()
            .map(|_| {
                names
                    .map(|(_, name)| Ok(table.columns.pick(name)?.index))
                    .collect()
            })
            .transpose()
    }

    /// The column that the operator gave for a role, or else the detected one.
    pub(super) fn column_or(
        &self,
        table: &ExportTable,
        role: ColumnRole,
        detect: impl FnOnce() -> Option<usize>,
    ) -> Result<Option<usize>, String> {
        Ok(self
            .columns_for(table, role)?
            .map_or_else(detect, |given| given.first().copied()))
    }
}

impl ExportColumns {
    /// # Errors
    /// If a role is ambiguous, or a spreadsheet has rounded the ids.
    pub(super) fn of(
        table: &ExportTable,
        hints: &ProofOptions,
        known_recipients: &KnownRecipients,
        direction: Option<usize>,
    ) -> Result<Self, RichText> {
        let all = || 0..table.columns.len();
        let key = hints.column_or(table, ColumnRole::Key, || send_keys(table))?;
        let from = hints.column_or(table, ColumnRole::From, || table.find(&SENDERS))?;
        let to = hints.column_or(table, ColumnRole::To, || {
            recipients(table, known_recipients, from)
        })?;
        let subject = hints.column_or(table, ColumnRole::Subject, || table.find(&SUBJECTS))?;
        let text = hints.column_or(table, ColumnRole::Text, || table.find(&TEXTS))?;
        let time = hints
            .columns_for(table, ColumnRole::Time)?
            .map_or_else(|| times(table, &[key, to]), Ok)?;
        // A Message-ID may be the provider's id too. Another id is better, because copies share a Message-ID.
        let bare_key = key.filter(|index| !table.mostly(*index, |cell| cell.contains('@')));
        let taken = [bare_key, from, to, subject, text, direction];
        let mut free: Vec<usize> = all()
            .filter(|index| !taken.contains(&Some(*index)) && !time.contains(index))
            .collect();
        let statuses = StatusColumns::detect(table, hints, &free)?;
        let ids = hints
            .columns_for(table, ColumnRole::Id)?
            .unwrap_or_else(|| {
                free.retain(|index| !statuses.indexes.contains(index) && has_ids(table, *index));
                free.sort_by_key(|index| (id_rank(&table.name(*index)), Some(*index) == key));
                // SendGrid appends a suffix to the id of its response, which is in another column.
                if let [first, second, ..] = free[..]
                    && table.rows.iter().all(|row| {
                        let suffix = row.cell(first).strip_prefix(row.cell(second));
                        suffix.is_some_and(|suffix| suffix.starts_with('.'))
                    })
                    && id_rank(&table.name(second)) == 0
                {
                    free.swap(0, 1);
                }
                free
            });
        let found = Self {
            key,
            ids,
            to,
            time,
            statuses,
            from,
            text,
            subject,
        };
        found.check_rounding(table, hints)?;
        Ok(found)
    }

    /// Adds the roles that a later page shows for `filled` columns, which were empty before.
    pub(super) fn extend(&mut self, later: Self, filled: &[usize]) {
        let is_new = |index: &usize| filled.contains(index);
        for (role, found) in [
            (&mut self.to, later.to),
            (&mut self.from, later.from),
            (
                &mut self.subject,
                later.subject.filter(|_| self.text.is_none()),
            ),
            (&mut self.text, later.text),
            (&mut self.statuses.severity, later.statuses.severity),
        ] {
            *role = role.or(found.filter(is_new));
        }
        self.ids.extend(later.ids.into_iter().filter(is_new));
        self.statuses
            .indexes
            .extend(later.statuses.indexes.into_iter().filter(is_new));
    }

    /// Refuses a file whose ids a spreadsheet has rounded.
    fn check_rounding(&self, table: &ExportTable, hints: &ProofOptions) -> Result<(), String> {
        let is_explicit = hints
            .columns
            .iter()
            .any(|(role, _)| matches!(role, ColumnRole::Id | ColumnRole::Key));
        let is_used = |index: &usize| self.ids.contains(index) || self.to == Some(*index);
        let mut suspects = (0..table.columns.len()).filter(|index| match is_explicit {
            true => is_used(index),
            false => !self.time.contains(index),
        });
        // With send keys, the other ids are not needed.
        let Some((index, (line, cell))) = suspects
            .find_map(|index| Some((index, rounded(table, index)?)))
            .filter(|_| self.key.is_none())
        else {
            return Ok(());
        };
        Err(format!(
            "{} was rounded by a spreadsheet, so its ids are lost ({cell} in line {line}). Use the file as the provider sent \
             it, without opening it in a spreadsheet, or import that column as text",
            table.columns[index],
        ))
    }
}

/// The column of send keys. Among Message-IDs, nuncio's own may be few.
pub(super) fn send_keys(table: &ExportTable) -> Option<usize> {
    (0..table.columns.len()).find(|index| {
        if squash(&table.name(*index)).ends_with("messageid") {
            table
                .cells(*index)
                .any(|(_, cell)| send_key(cell).is_some())
        } else {
            // A Message-ID under another heading, such as In-Reply-To, may be that of another email.
            table.mostly(*index, |cell| {
                !cell.contains('@') && send_key(cell).is_some()
            })
        }
    })
}

/// The column with the most known recipients, or else one with a typical heading.
fn recipients(
    table: &ExportTable,
    known_recipients: &KnownRecipients,
    from: Option<usize>,
) -> Option<usize> {
    const NAMES: [&str; 14] = [
        "to",
        "recipient",
        "destination",
        "empfänger",
        "msisdn",
        "phone",
        "email",
        "an",
        "rufnummer",
        "telefon",
        "mobil",
        "mobile",
        "number",
        "receiver",
    ];
    let known = |index: usize| {
        let cells = table.cells(index).take(1000);
        cells
            .filter(|(_, cell)| known_recipients.is_known(cell))
            .count()
    };
    let is_free = |index: &usize| Some(*index) != from;
    let has_recipients = |index: &usize| {
        table.mostly(*index, |cell| {
            known_recipients.resolve(cell).is_some() || is_national(cell)
        })
    };
    let best = || {
        table
            .columns
            .best_by(|index| if is_free(&index) { known(index) } else { 0 })
    };
    // If the first page is to other people, a known address in a column such as Reply-To must not decide.
    let named = table.find(&["recipient", "recipientaddress", "to", "toemail"]);
    named
        .filter(is_free)
        .filter(has_recipients)
        .filter(|index| known(*index) == 0)
        .or_else(best)
        .or_else(|| {
            (0..table.columns.len()).filter(is_free).find(|index| {
                let name = table.name(*index);
                let is_named = name
                    .split(|c: char| !c.is_alphanumeric())
                    .any(|part| NAMES.contains(&part));
                is_named && has_recipients(index)
            })
        })
}

/// What a column's times are, the closest to the request first.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum TimeRank {
    Requested,
    Created,
    Sent,
    /// By the provider, or by the recipient.
    Received,
    Unspecified,
    Delivered,
}

/// Substrings of the headings of time columns.
const TIMES: [(TimeRank, &str); 5] = [
    (TimeRank::Requested, "submit request"),
    (TimeRank::Created, "creat accept queued erstellt angenommen"),
    (TimeRank::Sent, "sent send versand"),
    (TimeRank::Received, "receiv"),
    (
        TimeRank::Delivered,
        "deliver done final updat zugestellt status",
    ),
];

pub(super) fn time_rank(name: &str) -> TimeRank {
    TIMES
        .iter()
        .find(|(_, parts)| parts.split(' ').any(|part| name.contains(part)))
        .map_or(TimeRank::Unspecified, |(rank, _)| *rank)
}

fn times(table: &ExportTable, taken: &[Option<usize>]) -> Result<Vec<usize>, RichText> {
    let of = |matches: fn(&TimeParts) -> bool| -> Vec<usize> {
        let columns = (0..table.columns.len()).filter(|index| !taken.contains(&Some(*index)));
        let is_match = |index: &usize| {
            table.mostly(*index, |cell| {
                parse_time_parts(cell).is_some_and(|stamp| matches(&stamp))
            })
        };
        columns.filter(is_match).collect()
    };
    let whole = of(TimeParts::is_whole);
    let best = whole
        .iter()
        .map(|index| time_rank(&table.name(*index)))
        .min();
    let best: Vec<usize> = whole
        .into_iter()
        .filter(|index| Some(time_rank(&table.name(*index))) == best)
        .collect();
    match best[..] {
        [one] => return Ok(vec![one]),
        [first, second, ..] => {
            return Err(text![
                format!(
                    "{} and {} both have times: select the send time, such as ",
                    table.columns[first], table.columns[second]
                ),
                Field::Column,
                format!(" time={}", first + 1)
            ]);
        }
        [] => {}
    }
    let dates = of(|stamp| stamp.date.is_some() && stamp.clock.is_none());
    let clocks = of(|stamp| stamp.date.is_none() && stamp.clock.is_some());
    Ok(match (&dates[..], &clocks[..]) {
        ([date, ..], [clock, ..]) => vec![*date, *clock],
        _ => Vec::new(),
    })
}

/// Whether the cells are single words and mostly distinct.
fn has_ids(table: &ExportTable, index: usize) -> bool {
    let is_id = |cell: &str| {
        cell.len() >= 4
            && !cell.contains(char::is_whitespace)
            && parse_time_parts(cell).is_none_or(|stamp| !stamp.is_whole())
    };
    let cells: Vec<&str> = table
        .cells(index)
        .take(1000)
        .map(|(_, cell)| cell)
        .collect();
    let different: HashSet<&&str> = cells.iter().collect();
    // Some exports have a line for each status of a message.
    let is_varied =
        different.len() * 4 >= cells.len() && (different.len() > 1 || table.rows.len() == 1);
    !cells.is_empty()
        && (is_varied || squash(&table.name(index)).ends_with("messageid"))
        && cells.iter().all(|cell| is_id(cell))
}

pub(super) fn id_rank(name: &str) -> usize {
    let has = |part: &str| name.contains(part);
    match () {
        () if (has("message") || has("msg") || has("sms") || has("nachricht")) && has("id") => 0,
        () if name == "sid" || name == "id" || name == "uuid" => 1,
        () if has("id") => 2,
        () if has("ref") => 3,
        () => 4,
    }
}

/// The first cell of a column that a spreadsheet has rounded: it keeps 15 digits, or writes 8.16E+17.
fn rounded(table: &ExportTable, index: usize) -> Option<(u64, &str)> {
    if let Some(found) = table.cells(index).find(|(_, cell)| is_rounded(cell)) {
        return Some(found);
    }
    let is_long = |cell: &str| cell.len() > 15 && cell.bytes().all(|byte| byte.is_ascii_digit());
    let mut long = table
        .cells(index)
        .filter(|(_, cell)| is_long(cell))
        .peekable();
    let first = *long.peek()?;
    let mut zeros = 0;
    for (_, cell) in long {
        if !cell[15..].bytes().all(|byte| byte == b'0') {
            return None;
        }
        zeros += cell.len() - 15;
    }
    // Three zeros occur by chance in one file of a thousand.
    (zeros >= 3).then_some(first)
}
