//! Erases one recipient's data on request.

use std::collections::BTreeMap;

use chrono::{DateTime, TimeDelta, Utc};
use uuid::Uuid;

use super::OpsError;
use super::decision::{Decision, decide};
use super::restored::require_recorded;
use nuncio_domain::phase::Phase;
use nuncio_domain::recipient::parts;
use nuncio_engine::intake::raw::RawMessage;
use nuncio_engine::intake::summary::MessageSummary;
use nuncio_ledger::claim::cancel::CancelSource;
use nuncio_ledger::operator::bulk_action::{BulkAction, BulkKind};
use nuncio_ledger::query::filter::Filter;
use nuncio_ledger::query::recipient::Erasure;
use nuncio_ledger::query::row::Row;
use nuncio_ledger::retention::erase::ErasureRequest;
use nuncio_ledger::{Ledger, LedgerError};

/// More notifications than any one recipient has.
const MAX_ROWS: u32 = 1_000_000;

/// Notifications per statement.
const PAGE: usize = 500;

/// The data stored about a recipient.
#[derive(Default)]
pub struct ErasurePlan {
    /// Counts by channel and phase.
    pub notifications: BTreeMap<(String, Phase), i64>,
    pub open: Vec<Row>,
    /// Copies for other recipients that show this one in To or Cc, and the open ones among them.
    pub shown_in: usize,
    pub open_copies: Vec<Row>,
    pub quarantined: Vec<i64>,
    /// Quarantined messages that mention this recipient, and have another. They are kept.
    pub quarantined_for_others: usize,
    /// Records of a provider's log, in a reconciliation that is in progress or was interrupted.
    pub log_records: i64,
    /// Undelivered events about the recipient, such as a reply.
    pub events: i64,
    pub replies: i64,
    pub earlier: Vec<Erasure>,
}

impl ErasurePlan {
    pub fn is_empty(&self) -> bool {
        self.notifications.is_empty()
            && self.shown_in == 0
            && self.quarantined.is_empty()
            && self.log_records == 0
            && self.events == 0
            && self.replies == 0
    }

    /// Whether to [`record`] the request although the plan is empty. A provider's log can have messages that the ledger
    /// lacks, and only a record keeps a reconciliation from staging them. It covers the next day's messages too.
    pub fn needs_record(&self, now: DateTime<Utc>) -> bool {
        let last = self.earlier.first();
        last.is_none_or(|last| last.at < now - TimeDelta::hours(1))
    }
}

#[derive(Default, serde::Serialize)]
pub struct ErasureCounts {
    pub cancelled: u64,
    pub erased: u64,
    pub erased_replies: u64,
    pub dropped_from_quarantine: u64,
    /// Open notifications, which keep their recipient.
    pub left: u64,
    /// Open notifications that were in flight or had changed.
    pub not_cancelled: u64,
    /// Copies for other recipients that no longer show this one, and those that still do.
    pub erased_from_copies: u64,
    pub copies_left: u64,
}

#[nuncio_runtime::boxed]
pub async fn plan<'a>(
    ledger: &'a Ledger,
    request: ErasureRequest<'a>,
) -> Result<ErasurePlan, OpsError> {
    let to = request.recipient;
    if is_named_in(to, &[request.reason, request.by]) {
        return Err(OpsError::Usage(
            "--reason and --by are stored, so they must not name the recipient".to_owned(),
        ));
    }
    let mut plan = ErasurePlan::default();
    for page in ledger.sent_to(to, None, None, MAX_ROWS).await?.chunks(PAGE) {
        for (group, rows) in ledger.count_by_phase(page).await? {
            *plan.notifications.entry(group).or_default() += rows;
        }
        let filter = Filter {
            ids: Some(page.to_vec()),
            phases: vec![Phase::Queued, Phase::Sending, Phase::Parked],
            ..Filter::default()
        };
        plan.open.extend(ledger.rows(&filter, MAX_ROWS).await?);
    }
    let showing = ledger.copies_showing(to).await?;
    plan.shown_in = showing.count();
    for page in showing.open.chunks(PAGE) {
        plan.open_copies
            .extend(ledger.rows_by_id(page.to_vec()).await?);
    }
    for (id, recipients) in quarantined_mentions(ledger, to).await? {
        // A message without a readable recipient may be theirs.
        if recipients.iter().all(|one| one.eq_ignore_ascii_case(to)) {
            plan.quarantined.push(id);
        } else {
            plan.quarantined_for_others += 1;
        }
    }
    plan.log_records = ledger.staged_records_of(to, false).await?;
    plan.events = ledger.count_recipient_events(to).await?;
    plan.replies = ledger.count_replies(to).await?;
    plan.earlier = ledger.erasures_of(to).await?;
    Ok(plan)
}

/// The quarantined messages in any state that mention an address, each with its readable recipients.
pub(super) async fn quarantined_mentions(
    ledger: &Ledger,
    to: &str,
) -> Result<Vec<(i64, Vec<String>)>, LedgerError> {
    let (pattern, mut cursor, mut found) = (pattern(to), Some(0), Vec::new());
    while let Some(after) = cursor {
        let (ids, next) = ledger.quarantined_matching(&pattern, after).await?;
        for (id, message) in ledger.kept_messages(&ids).await? {
            let recipients = match message.event {
                Some(event) => event.recipients,
                None => MessageSummary::of(None, &RawMessage::from(message)).to,
            };
            found.push((id, recipients));
        }
        cursor = next;
    }
    Ok(found)
}

/// Erases the recipient's final notifications. After an error, what was erased stays erased, and the call may be repeated.
pub async fn apply(
    ledger: &Ledger,
    request: ErasureRequest<'_>,
    plan: &ErasurePlan,
    cancel_open: bool,
    progress: impl Fn(u64, u64),
) -> Result<ErasureCounts, OpsError> {
    let mut counts = ErasureCounts::default();
    let action = BulkAction::new(BulkKind::Forget, request.by, request.reason);
    if cancel_open {
        require_recorded(ledger).await?;
        for row in &plan.open {
            if cancel(ledger, row, &action).await? || cancel_again(ledger, row, &action).await? {
                counts.cancelled += 1;
            } else {
                counts.not_cancelled += 1;
            }
            ledger
                .record_cancel(&[row.id], CancelSource::Bulk(&action), request.reason)
                .await?;
        }
    }
    // Read again, to include notifications that arrived or ended since the plan.
    let ids = ledger
        .sent_to(request.recipient, None, None, MAX_ROWS)
        .await?;
    let showing = ledger.copies_showing(request.recipient).await?;
    let involved: Vec<Uuid> = showing.ids().chain(ids.clone()).collect();
    for page in involved.chunks(PAGE) {
        ledger.redact_message_keys(page, request.recipient).await?;
    }
    counts.erased_from_copies = ledger.erase_shown(&showing, &action).await?;
    counts.copies_left = showing.count() as u64 - counts.erased_from_copies;
    for page in ids.chunks(PAGE) {
        counts.erased += ledger.erase(page, &action).await?;
        progress(counts.erased, ids.len() as u64);
    }
    for page in plan.quarantined.chunks(PAGE) {
        counts.dropped_from_quarantine += ledger.erase_quarantined(page, &action).await?;
    }
    erase_receipts(ledger, request).await?;
    ledger.erase_recipient_events(request.recipient).await?;
    counts.erased_replies = ledger.erase_replies(request.recipient).await?;
    counts.left = (ids.len() as u64).saturating_sub(counts.erased);
    record(ledger, request, &action, &counts).await?;
    Ok(counts)
}

/// Erases the recipient from unmatched receipts, such as a bounce that quotes the address. A plan does not count them.
pub async fn erase_receipts(
    ledger: &Ledger,
    request: ErasureRequest<'_>,
) -> Result<u64, LedgerError> {
    ledger.erase_receipts(&pattern(request.recipient)).await
}

/// Records the request, and erases nothing but the log records that a reconciliation has staged.
pub async fn record(
    ledger: &Ledger,
    request: ErasureRequest<'_>,
    action: &BulkAction,
    counts: &ErasureCounts,
) -> Result<(), LedgerError> {
    let (erased, dropped) = (counts.erased, counts.dropped_from_quarantine);
    ledger
        .record_erasure(request, action, erased, dropped)
        .await?;
    // Last, because reconciliations stage such records until the erasure is recorded.
    ledger.staged_records_of(request.recipient, true).await?;
    ledger.forget_in_gap_listings(request.recipient).await?;
    Ok(())
}

/// Cancels a notification unless it has changed or its request is in flight. Returns whether it did.
async fn cancel(ledger: &Ledger, row: &Row, action: &BulkAction) -> Result<bool, OpsError> {
    let decided = |row: &Row| decide(row, &Decision::Cancel, &action.actor, &action.reason);
    let mut change = decided(row);
    if row.phase == Phase::Sending && change.is_ok() {
        let taken = ledger
            .take_over_for_operator(&[(row.id, row.sends)])
            .await?;
        let Some(attempt) = taken.get(&row.id).copied() else {
            return Ok(false);
        };
        change = decided(&Row {
            attempt,
            ..row.clone()
        });
    }
    let Ok(change) = change else {
        return Ok(false);
    };
    let is_done = !ledger.apply_as(&[change], Some(action)).await?.is_empty();
    if is_done && row.stream.is_some() {
        // Best effort: the stream continues anyway, a little later.
        let _ = ledger.wake_stream(row.id).await;
    }
    Ok(is_done)
}

/// Cancels a notification whose doubt a gap or its release has changed since `row` was read. Returns whether it did.
async fn cancel_again(ledger: &Ledger, row: &Row, action: &BulkAction) -> Result<bool, OpsError> {
    let current = ledger.rows_by_id(vec![row.id]).await?.pop();
    match current.filter(|it| it.attempt == row.attempt && it.doubt_since != row.doubt_since) {
        Some(current) => cancel(ledger, &current, action).await,
        None => Ok(false),
    }
}

/// Whether any of the texts contains the address.
fn is_named_in(to: &str, texts: &[&str]) -> bool {
    let digits = |text: &str| {
        text.chars()
            .filter(char::is_ascii_digit)
            .collect::<String>()
    };
    let rest = parts(to).map(|(_, rest)| rest.to_owned());
    texts.iter().any(|text| match &rest {
        Some(rest) if !to.contains('@') => digits(text).contains(rest),
        _ => text.to_lowercase().contains(&to.to_lowercase()),
    })
}

/// A regular expression that finds an address in any spelling, for messages that could not be parsed.
fn pattern(to: &str) -> String {
    let Some((code, rest)) = parts(to).filter(|_| !to.contains('@')) else {
        let address = regex::escape(to);
        return format!("(^|[^a-z0-9._%+-]){address}($|[^a-z0-9-])");
    };
    const SEPARATOR: &str = "[^0-9a-z]{0,3}";
    let spaced = |digits: &str| {
        let digits: Vec<String> = digits.chars().map(String::from).collect();
        digits.join(SEPARATOR)
    };
    // With its country code, or in national format.
    format!(
        "((^|[^0-9])(00)?{}{SEPARATOR}([(]0[)]{SEPARATOR})?|(^|[^0-9+])((0|06|8){SEPARATOR})?){}($|[^0-9])",
        spaced(&code),
        spaced(rest)
    )
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_address_is_found_however_it_is_written_and_no_other() {
        let finds = |to: &str, text: &str| {
            let pattern = format!("(?i){}", pattern(to));
            regex::Regex::new(&pattern)
                .expect("a pattern")
                .is_match(text)
        };
        for text in [
            r#"{"to":"+447700900123"}"#,
            r#"{"to":447700900123}"#,
            "to=+44 7700 900123&text=1",
            "07700 900-123",
            "0044 (0) 7700.900.123",
            "7700900123",
        ] {
            assert!(finds("+447700900123", text), "{text}");
        }
        for text in [
            "17700900123456",
            "+4477009001234",
            "7700900124",
            "+17700900123",
        ] {
            assert!(!finds("+447700900123", text), "{text}");
        }
        assert!(finds("Ann@example.org", "to: <ann@EXAMPLE.org>"));
        assert!(!finds("ann@example.org", "joann@example.org"));
        assert!(!finds("ann@example.org", "ann@exampleXorg"));
        assert!(is_named_in("+447700900123", &["she is 07700 900 123"]));
        assert!(!is_named_in("+447700900123", &["ticket 900123"]));
    }
}
