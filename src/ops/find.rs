//! Everything that was sent to one recipient, on all channels.

use std::collections::HashMap;

use chrono::{DateTime, Utc};
use serde::Serialize;

use super::explain::requests::{RequestJson, RequestList};
use super::json::{HistoryJson, RowJson};
use super::suppress::is_suppressed;
use crate::ledger::query::filter::{Filter, Moment};
use crate::ledger::query::recipient::Erasure;
use crate::ledger::query::row::{HistoryEntry, Row};
use crate::ledger::{Ledger, LedgerError};
use crate::output::format;
use crate::output::rich_text::RichText;

pub(crate) struct FindRequest {
    /// In canonical form.
    pub(crate) to: String,
    pub(crate) since: Option<Moment>,
    pub(crate) until: Option<Moment>,
    pub(crate) limit: u32,
    /// Also load the history of notifications that were accepted at the first request.
    pub(crate) all_histories: bool,
}

#[derive(Serialize)]
pub(crate) struct RecipientReport {
    pub(crate) to: String,
    /// Newest first.
    pub(crate) notifications: Vec<FoundNotification>,
    /// There are older notifications than the limit allows.
    pub(crate) more: bool,
    /// `None` without the suppression list's secret.
    pub(crate) suppressed: Option<bool>,
    pub(crate) erased: Vec<Erasure>,
    /// Copies for other recipients that show this one in To or Cc, of any age. `None` without the secret.
    pub(crate) shown_in: Option<usize>,
}

pub(crate) struct FoundNotification {
    pub(crate) row: Row,
    pub(crate) requests: RequestList,
    pub(crate) history: Vec<HistoryEntry>,
    /// A label that equal texts share: A, B, and so on by age.
    pub(crate) same_text: Option<String>,
}

impl FoundNotification {
    /// Its requests, if there are several or one was not delivered.
    pub(crate) fn notable_requests(&self) -> Vec<RichText> {
        if self.requests.is_notable() {
            self.requests.lines(&self.row)
        } else {
            Vec::new()
        }
    }

    pub(crate) fn requested_at(&self) -> Option<DateTime<Utc>> {
        self.row.first_request_at.filter(|_| self.row.sends > 0)
    }
}

#[derive(Serialize)]
struct FoundJson<'a> {
    #[serde(flatten)]
    row: RowJson<'a>,
    requested_at: Option<DateTime<Utc>>,
    requests: Vec<RequestJson<'a>>,
    same_text: Option<&'a str>,
    history: Vec<HistoryJson>,
}

/// The usual fields of a row, but with the recipient unmasked, plus this type's own.
impl Serialize for FoundNotification {
    fn serialize<S: serde::Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        let history = self.history.iter();
        let mut json = FoundJson {
            row: RowJson::from(&self.row),
            requested_at: self.requested_at(),
            requests: self.requests.json(),
            same_text: self.same_text.as_deref(),
            history: history
                .map(|line| HistoryJson::new(line, &self.row))
                .collect(),
        };
        json.row.to.clone_from(&self.row.recipient);
        json.serialize(serializer)
    }
}

pub(crate) async fn find(
    ledger: &Ledger,
    request: FindRequest,
) -> Result<RecipientReport, LedgerError> {
    let FindRequest { to, limit, .. } = request;
    let mut ids = ledger
        .sent_to(&to, request.since, request.until, limit + 1)
        .await?;
    let more = ids.len() > limit as usize;
    ids.truncate(limit as usize);
    let texts = ledger.text_hashes(&ids).await?;
    let mut requests = ledger.requests(&ids).await?;
    let filter = Filter {
        ids: Some(ids),
        ..Filter::default()
    };
    let (mut notifications, mut labels) = (Vec::new(), HashMap::new());
    for row in ledger.rows(&filter, limit).await?.into_iter().rev() {
        // The row is the whole history of a notification that was accepted at the first request.
        let is_plain = matches!(row.attempt, 0 | 1) && row.settled_by.as_deref() == Some("answer");
        let history = match is_plain && !request.all_histories {
            true => Vec::new(),
            false => ledger.history(row.id).await?,
        };
        let next = labels.len();
        let same_text = texts
            .get(&row.id)
            .map(|text| letter(*labels.entry(text).or_insert(next)));
        notifications.push(FoundNotification {
            requests: RequestList::new(&row, requests.remove(&row.id).unwrap_or_default()),
            row,
            history,
            same_text,
        });
    }
    notifications.reverse();
    Ok(RecipientReport {
        erased: unless_sealed(ledger.erasures_of(&to).await)?.unwrap_or_default(),
        suppressed: unless_sealed(is_suppressed(ledger, &to).await)?,
        shown_in: unless_sealed(ledger.copies_showing(&to).await)?.map(|copies| copies.count()),
        to,
        notifications,
        more,
    })
}

impl RecipientReport {
    /// The ledger knows nothing about this recipient.
    pub(crate) fn is_empty(&self) -> bool {
        self.notifications.is_empty() && self.erased.is_empty() && self.suppressed != Some(true)
    }

    /// Why the recipient may have received a text more than once, one finding per line.
    pub(crate) fn conclusion(&self) -> Vec<String> {
        let requested = || self.notifications.iter().filter(|one| one.row.sends > 0);
        let mut labels: Vec<&String> = requested()
            .filter_map(|one| one.same_text.as_ref())
            .collect();
        labels.sort();
        let mut lines = Vec::new();
        for same in labels.chunk_by(|a, b| a == b).filter(|same| same.len() > 1) {
            let (label, times) = (same[0], same.len());
            let all = self.notifications.iter();
            let published = all
                .filter(|one| one.same_text.as_ref() == Some(label))
                .count();
            lines.push(format!(
                "Text {label} was sent under {times} keys: it was published {published} times. Check the producer; \
                 `same_text_within` (docs/reference/configuration.md) holds back such repeats."
            ));
        }
        for one in requested().filter(|one| one.row.possible_duplicates > 0) {
            let times = match one.row.possible_duplicates {
                1 => "once".to_owned(),
                times => format!("{times} times"),
            };
            let key = format::key(&one.row.key);
            lines.push(format!(
                "{key} was sent again {times} {}: a possible duplicate.",
                one.requests.resend_reason()
            ));
        }
        if lines.is_empty() {
            lines.push("No text was sent twice. If one arrived twice anyway, ask the provider about its id.".to_owned());
        }
        lines
    }
}

/// Without the suppression list's secret, the rest of the report is still useful.
pub(super) fn unless_sealed<T>(result: Result<T, LedgerError>) -> Result<Option<T>, LedgerError> {
    match result {
        Err(LedgerError::WrongSuppressionSecret) => Ok(None),
        result => result.map(Some),
    }
}

fn letter(number: usize) -> String {
    let last = char::from(b'A' + u8::try_from(number % 26).unwrap_or(0));
    match number / 26 {
        0 => last.to_string(),
        rest => letter(rest - 1) + &last.to_string(),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn texts_are_named_as_spreadsheets_name_columns() {
        let names = [0, 25, 26, 51, 52, 701, 702].map(letter);
        assert_eq!(names, ["A", "Z", "AA", "AZ", "BA", "ZZ", "AAA"]);
    }
}
