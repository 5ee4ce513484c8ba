//! Everything that was sent to one recipient, on all channels.

mod duplicates;
mod number;

use std::collections::HashMap;
use std::time::Duration;

use chrono::{DateTime, Utc};
use serde::Serialize;

pub use self::duplicates::describe_duplicates;
pub use self::number::{Ambiguity, identify_recipient, is_erased_since};
use super::forget::quarantined_mentions;
use super::json::{HistoryJson, RowJson};
use super::outcome::OutcomeSummary;
use super::restored::unrecorded_gap_warning;
use super::suppress::blocks;
use super::unsearched::Unsearched;
use crate::requests::{RequestJson, RequestList};
use nuncio_config::ConfiguredNames;
use nuncio_domain::evidence::gap::Gap;
use nuncio_domain::message::notification::Kind;
use nuncio_domain::sanitize::sanitize;
use nuncio_ledger::quarantine::review::QuarantinedRow;
use nuncio_ledger::query::filter::{Filter, Moment};
use nuncio_ledger::query::recipient::Erasure;
use nuncio_ledger::query::row::{HistoryEntry, Row};
use nuncio_ledger::suppression::SuppressionEntry;
use nuncio_ledger::suppression::replies::Reply;
use nuncio_ledger::{Ledger, LedgerError};
use nuncio_output::format;
use nuncio_output::rich_text::RichText;
use nuncio_settings::visibility::ContentSource;

/// The length of one SMS.
const MAX_SUMMARY_CHARS: usize = 160;

/// The quarantine has no index of recipients, and may hold gigabytes. The rest of the report must not wait for it.
const QUARANTINE_TIMEOUT: Duration = Duration::from_secs(5);

pub struct FindRequest {
    /// In canonical form.
    pub to: String,
    pub since: Option<Moment>,
    pub until: Option<Moment>,
    pub limit: u32,
    /// Also load the history of notifications that were accepted at the first request.
    pub all_histories: bool,
    pub unsearched: Unsearched,
}

#[derive(Serialize)]
pub struct RecipientReport {
    pub to: String,
    /// Newest first.
    pub notifications: Vec<FoundNotification>,
    /// There are older notifications than the limit allows.
    pub more: bool,
    /// What the recipient has written, newest first. Empty without the suppression list's secret.
    pub replies: Vec<Reply>,
    /// There are older replies than the limit allows.
    pub more_replies: bool,
    /// `None` without the suppression list's secret.
    pub(crate) suppressed: Option<bool>,
    /// Current entries of the suppression lists, then past ones. `None` without the secret.
    pub opt_outs: Option<Vec<SuppressionEntry>>,
    /// The channels of the recipient's kind that no opt-out stops. `None` without the secret.
    pub allowed_channels: Option<Vec<String>>,
    pub erased: Vec<Erasure>,
    /// Copies for other recipients that show this one in To or Cc, of any age. `None` without the secret.
    pub shown_in: Option<usize>,
    /// Held messages that are or may be for this recipient, newest first. `None` if the search took too long.
    pub quarantined: Option<Vec<FoundInQuarantine>>,
    pub(crate) unsearched: Unsearched,
    /// The last gap in the searched period.
    #[serde(skip)]
    gap: Option<Gap>,
    /// Present if the ledger has a gap that is not recorded yet.
    #[serde(skip_serializing_if = "Option::is_none")]
    warning: Option<&'static str>,
}

#[derive(Serialize)]
pub struct FoundInQuarantine {
    pub id: i64,
    pub queue: String,
    pub reason: String,
    pub last_at: DateTime<Utc>,
}

pub struct FoundNotification {
    pub row: Row,
    pub(crate) requests: RequestList,
    pub history: Vec<HistoryEntry>,
    /// A label that equal texts share: A, B, and so on by age.
    pub same_text: Option<String>,
    /// An email's subject or an SMS's text, after [`RecipientReport::reveal`].
    pub summary: Option<String>,
    is_masked: bool,
}

impl FoundNotification {
    pub fn outcome(&self) -> OutcomeSummary {
        OutcomeSummary::of(&self.row, &self.requests)
    }

    /// When it was sent, or else accepted.
    pub fn time(&self) -> DateTime<Utc> {
        self.row
            .retry_accepted_at()
            .filter(|_| self.row.possible_duplicates == 0)
            .or(self.requested_at())
            .unwrap_or(self.row.accepted_at)
    }

    /// Its requests, if it was resent.
    pub fn resend_lines(&self) -> Vec<RichText> {
        let lines = self.requests.lines(&self.row);
        if lines.len() > 1 { lines } else { Vec::new() }
    }

    /// Its requests, if there are several or one was not delivered.
    pub fn notable_requests(&self) -> Vec<RichText> {
        if self.requests.is_notable() {
            self.requests.lines(&self.row)
        } else {
            Vec::new()
        }
    }

    pub fn requested_at(&self) -> Option<DateTime<Utc>> {
        self.row.first_request_at.filter(|_| self.row.sends > 0)
    }
}

#[derive(Serialize)]
struct FoundJson<'a> {
    #[serde(flatten)]
    row: RowJson<'a>,
    time: DateTime<Utc>,
    requested_at: Option<DateTime<Utc>>,
    requests: Vec<RequestJson<'a>>,
    same_text: Option<&'a str>,
    #[serde(skip_serializing_if = "Option::is_none")]
    summary: Option<&'a str>,
    history: Vec<HistoryJson>,
}

/// The usual fields of a row, but with the recipient unmasked, plus this type's own.
impl Serialize for FoundNotification {
    fn serialize<S: serde::Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        let history = self.history.iter();
        let mut json = FoundJson {
            row: RowJson::from(&self.row),
            time: self.time(),
            requested_at: self.requested_at(),
            requests: self.requests.json(),
            same_text: self.same_text.as_deref(),
            summary: self.summary.as_deref(),
            history: history
                .map(|line| HistoryJson::new(line, &self.row))
                .collect(),
        };
        if !self.is_masked {
            json.row.to.clone_from(&self.row.recipient);
        }
        json.serialize(serializer)
    }
}

#[nuncio_runtime::boxed]
pub async fn find(
    ledger: &Ledger,
    names: &ConfiguredNames,
    request: FindRequest,
) -> Result<RecipientReport, LedgerError> {
    let warning = unrecorded_gap_warning(ledger).await?;
    let quarantined =
        tokio::time::timeout(QUARANTINE_TIMEOUT, find_quarantined(ledger, &request)).await;
    let gap = find_gap(ledger, &request).await?;
    let FindRequest {
        to,
        limit,
        unsearched,
        ..
    } = request;
    let mut ids = ledger
        .sent_to(&to, request.since, request.until, limit + 1)
        .await?;
    let more = ids.len() > limit as usize;
    ids.truncate(limit as usize);
    let key = unless_sealed(ledger.list_key().await)?;
    let texts = ledger.text_hashes(&ids, &to, key.as_deref()).await?;
    let mut requests = ledger.requests(&ids).await?;
    let filter = Filter {
        ids: Some(ids),
        ..Filter::default()
    };
    let (mut notifications, mut labels) = (Vec::new(), HashMap::new());
    for row in ledger.rows(&filter, limit).await?.into_iter().rev() {
        // The row is the whole history of a notification that was accepted at the first request.
        let is_plain = matches!(row.attempt, 0 | 1)
            && row.settled_by.as_deref() == Some("answer")
            && row.possible_duplicates == 0;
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
            summary: None,
            is_masked: false,
        });
    }
    notifications.reverse();
    let replies = ledger.replies_from(&to, request.since, request.until, limit + 1);
    let mut replies = unless_sealed(replies.await)?.unwrap_or_default();
    let more_replies = replies.len() > limit as usize;
    replies.truncate(limit as usize);
    let kind = Kind::of(&to);
    let opt_outs = unless_sealed(ledger.suppression_of(kind, &to).await)?;
    Ok(RecipientReport {
        erased: unless_sealed(ledger.erasures_of(&to).await)?.unwrap_or_default(),
        suppressed: opt_outs
            .as_ref()
            .map(|all| all.iter().any(|entry| blocks(entry, None))),
        allowed_channels: opt_outs
            .as_ref()
            .map(|all| allowed_channels(names, kind, all)),
        opt_outs,
        shown_in: unless_sealed(ledger.copies_showing(&to).await)?.map(|copies| copies.count()),
        to,
        notifications,
        more,
        replies,
        more_replies,
        quarantined: quarantined.ok().transpose()?,
        unsearched,
        gap,
        warning,
    })
}

async fn find_gap(ledger: &Ledger, request: &FindRequest) -> Result<Option<Gap>, LedgerError> {
    let (gaps, now) = (ledger.gaps().await?, ledger.now().await?);
    let mut lossy = gaps.iter().filter(|it| !it.nothing_lost).map(|it| it.gap);
    Ok(lossy.find(|gap| {
        request.since.is_none_or(|since| since.at(now) <= gap.until)
            && request.until.is_none_or(|until| gap.since < until.at(now))
    }))
}

async fn find_quarantined(
    ledger: &Ledger,
    request: &FindRequest,
) -> Result<Vec<FoundInQuarantine>, LedgerError> {
    let rows = held_for(ledger, &request.to)
        .await?
        .into_iter()
        .filter(|row| {
            request
                .since
                .is_none_or(|since| since.at(row.now) <= row.last_at)
                && request
                    .until
                    .is_none_or(|until| row.last_at < until.at(row.now))
        });
    let found = rows
        .take(request.limit as usize)
        .map(|row| FoundInQuarantine {
            id: row.id,
            queue: row.queue,
            reason: row.reason,
            last_at: row.last_at,
        });
    Ok(found.collect())
}

/// The messages in quarantine that are or may be for this recipient, newest first.
async fn held_for(ledger: &Ledger, to: &str) -> Result<Vec<QuarantinedRow>, LedgerError> {
    let mut found = quarantined_mentions(ledger, to).await?;
    found.retain(|(_, all)| all.is_empty() || all.iter().any(|one| one.eq_ignore_ascii_case(to)));
    let ids: Vec<i64> = found.into_iter().map(|(id, _)| id).collect();
    let mut rows = ledger.quarantined_by_id(&ids).await?;
    rows.retain(|row| row.state == "held");
    Ok(rows)
}

impl RecipientReport {
    /// Masks the recipient, for someone who has not named it. Call it after [`Self::reveal`].
    pub fn mask(&mut self) {
        for entry in self.opt_outs.iter_mut().flatten() {
            for text in std::iter::once(&mut entry.detail).chain(&mut entry.why_removed) {
                *text = format::text(text, &self.to);
            }
        }
        for one in &mut self.notifications {
            one.is_masked = true;
        }
        self.to = format::mask(&self.to);
    }

    /// The ledger knows nothing about this recipient.
    pub fn is_empty(&self) -> bool {
        self.notifications.is_empty()
            && self.replies.is_empty()
            && self.quarantined.as_ref().is_none_or(Vec::is_empty)
            && self.erased.is_empty()
            && self.opt_outs.as_ref().is_none_or(Vec::is_empty)
    }

    /// One line for each place that may hold further messages.
    pub fn describe_unsearched(&self) -> Vec<RichText> {
        let mut lines = self.unsearched.lines(&Filter::for_recipient(&self.to));
        if self.quarantined.is_none() {
            lines.push(
                RichText::from("Not searched: the quarantine, which is too large. Run ").then(
                    RichText::by_interface(
                        "`nuncio quarantine list --to RECIPIENT`.",
                        "`nuncio quarantine list` for this recipient in a shell.",
                    ),
                ),
            );
        }
        lines.extend(self.gap.map(|gap| {
            let [since, until] = [gap.since, gap.until].map(|at| at.format("%F %T"));
            format!("Not searched: the messages that a restore or failover lost from {since} to {until} UTC. The provider's log has those that were sent.").into()
        }));
        lines.extend(
            self.warning
                .map(|warning| {
    let in_console = "Note: the ledger has a gap that is not recorded yet, so messages that appear unsent may have \
                been sent. `nuncio restored` records it.";
    RichText::by_interface(format!("Note: {warning}."), in_console)
}),
        );
        lines
    }

    /// Adds the summaries and the texts of replies, and records that the operator `by` has seen the content.
    #[nuncio_runtime::boxed]
    pub async fn reveal(&mut self, ledger: &Ledger, by: &str) -> Result<(), LedgerError> {
        for one in &mut self.notifications {
            let is_readable = one.same_text.is_some()
                && !one.row.content_erased
                && !ledger.hides_content(ContentSource::Channel(&one.row.channel));
            if is_readable && let Some(content) = ledger.reveal(one.row.id, by).await? {
                let summary = match Kind::of(&self.to) {
                    Kind::Email => content.subject,
                    Kind::Sms => content.text,
                };
                one.summary = summary.map(|text| sanitize(text, MAX_SUMMARY_CHARS));
            }
        }
        ledger.reveal_replies(&mut self.replies, by).await
    }

    /// Whether the recipient has opted out, and which channels still send.
    pub fn describe_consent(&self) -> String {
        let is_listed = self
            .opt_outs
            .iter()
            .flatten()
            .any(|entry| entry.until.is_none());
        let Some(channels) = self.allowed_channels.as_ref().map(|all| all.join(", ")) else {
            return "Opt-outs cannot be read without the suppression list's secret.".to_owned();
        };
        let status = match (is_listed, self.suppressed) {
            (false, _) => "No opt-outs",
            (true, Some(true)) => "On the suppression list",
            (true, _) => "Opted out of some messages",
        };
        let channels = if channels.is_empty() {
            "none"
        } else {
            &channels
        };
        format!("{status}. Channels that still send: {channels} (in this configuration).")
    }
}

fn allowed_channels(
    names: &ConfiguredNames,
    kind: Kind,
    opt_outs: &[SuppressionEntry],
) -> Vec<String> {
    let allowed = names.channels.values().filter(|channel| {
        let category = channel.consent.category.as_deref();
        let is_blocked = opt_outs.iter().any(|entry| blocks(entry, category));
        channel.kind == kind && (!is_blocked || channel.ignores_suppression)
    });
    allowed.map(|channel| channel.name.to_string()).collect()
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
