//! Describes the requests of a notification, for people and as JSON.

use std::collections::BTreeMap;

use chrono::{DateTime, Utc};
use serde::Serialize;
use uuid::Uuid;

use nuncio_domain::evidence::gap::Gap;
use nuncio_domain::evidence::receipt::{Delivery, FailureCause};
use nuncio_domain::phase::Phase;
use nuncio_domain::request::{ProviderRequest, RequestOutcome, ResendReason};
use nuncio_domain::send::outcome::Doubt;
use nuncio_ledger::query::row::Row;
use nuncio_ledger::{Ledger, LedgerError};
use nuncio_output::format;
use nuncio_output::rich_text::{RichText, text};

/// A notification's requests, oldest first, and the gaps in which it may have been sent.
pub struct RequestList {
    list: Vec<ProviderRequest>,
    gaps: Vec<Gap>,
}

#[derive(Serialize)]
pub struct RequestJson<'a> {
    provider: Option<&'a str>,
    send_key: Option<Uuid>,
    requested_at: Option<DateTime<Utc>>,
    outcome: &'static str,
    provider_id: Option<&'a str>,
    delivery: Option<&'static str>,
    delivery_at: Option<DateTime<Utc>>,
    error_code: Option<&'a str>,
    failure_cause: Option<&'static str>,
    resend_reason: Option<&'static str>,
    #[serde(skip_serializing_if = "Option::is_none")]
    absent_at: Option<DateTime<Utc>>,
    /// It stands for whatever a gap may hide.
    #[serde(skip_serializing_if = "std::ops::Not::not")]
    assumed: bool,
}

impl RequestList {
    #[nuncio_runtime::boxed]
    pub async fn read(ledger: &Ledger, row: &Row) -> Result<Self, LedgerError> {
        let requests = ledger.requests(&[row.id]).await?.remove(&row.id);
        Ok(Self::new(row, requests.unwrap_or_default()))
    }

    pub fn new(row: &Row, mut requests: Vec<ProviderRequest>) -> Self {
        for request in &mut requests {
            if request.recorded_at.is_none() && request.delivery.is_some() {
                request.error_code.clone_from(&row.error_code);
            }
        }
        Self {
            list: requests,
            gaps: Vec::new(),
        }
    }

    /// Marks the requests that one of the ledger's `gaps` only assumes.
    pub fn with_gaps(mut self, row: &Row, gaps: impl Iterator<Item = Gap>) -> Self {
        let is_queued_in_gap = row.sends == 0 && row.first_request_at.is_some();
        let is_affected = |gap: &Gap| {
            self.list.iter().any(|it| it.spans(gap.since))
                || is_queued_in_gap && row.first_request_at <= Some(gap.since)
        };
        self.gaps = gaps.filter(is_affected).collect();
        self
    }

    fn is_assumed(&self, request: &ProviderRequest) -> bool {
        self.gaps.iter().any(|gap| request.spans(gap.since))
    }

    /// Whether this is the start of a gap, which the row has in place of the time of its first request.
    pub fn is_gap_start(&self, at: DateTime<Utc>) -> bool {
        self.gaps.iter().any(|gap| gap.since == at)
    }

    /// What the gaps leave unknown.
    pub fn describe_gap(&self, now: DateTime<Utc>) -> Option<RichText> {
        let since = self.gaps.iter().map(|it| it.since).min()?;
        let until = self.gaps.iter().map(|it| it.until).max()?;
        Some(text![
            RichText::time(since, now),
            " to ",
            RichText::time(until, now),
            ". The ledger has lost any request of that period, so the number of requests, their times and their send keys are assumed"
        ])
    }

    /// Whether its delivery resend is still to be made.
    pub fn has_pending(&self) -> bool {
        self.list
            .iter()
            .any(|it| it.outcome == RequestOutcome::Pending)
    }

    /// A sentence about the delivery resend that is still to be made.
    pub(super) fn describe_pending(&self) -> Option<String> {
        let cause = self
            .list
            .iter()
            .find_map(describe_wait)
            .unwrap_or("a worker");
        self.has_pending()
            .then(|| format!("Its resend is waiting for {cause}."))
    }

    /// How many were made. A delivery resend is not among the row's `sends`.
    pub fn describe_count(&self, row: &Row) -> String {
        let was_resent = self
            .list
            .iter()
            .any(|it| it.resend_reason.is_some() && it.outcome >= RequestOutcome::Unknown);
        let resend = if was_resent {
            ", and 1 delivery resend"
        } else {
            ""
        };
        format!("{} (counted towards max_sends){resend}", row.sends)
    }

    /// Whether it says more than the row does.
    pub(crate) fn is_notable(&self) -> bool {
        self.list.len() > 1
            || self
                .list
                .iter()
                .any(|it| it.delivery.is_some_and(Delivery::is_failure))
    }

    /// Why the row counts possible duplicates, to follow "sent again".
    pub fn resend_reason(&self) -> &'static str {
        self.list
            .iter()
            .filter(|it| it.outcome >= RequestOutcome::Unknown)
            .filter_map(|it| it.resend_reason)
            .next_back()
            .map_or("while in doubt", describe_reason)
    }

    /// The cause of the failure that the row shows.
    pub fn failure_cause(&self, row: &Row) -> Option<FailureCause> {
        self.list
            .iter()
            .filter(|it| it.delivery == row.delivery && it.error_code == row.error_code)
            .find_map(|it| it.cause)
    }

    /// One line for each request, and a last one if some have no record.
    pub fn lines(&self, row: &Row) -> Vec<RichText> {
        // No record has the copy that another provider sent in a gap.
        let has_gap_copy = row.phase == Phase::Sent
            && self
                .list
                .iter()
                .all(|it| it.outcome != RequestOutcome::Accepted);
        let line = |request: &ProviderRequest| {
            if !self.is_assumed(request) {
                return describe(request, row);
            }
            let mut request = request.clone();
            if has_gap_copy {
                (request.provider, request.outcome) =
                    (Some(row.provider.clone()), RequestOutcome::Accepted);
                request.provider_id.clone_from(&row.provider_id);
            } else if request.outcome == RequestOutcome::Unknown {
                return "Assumed: a request in the gap, to any of the channel's providers.".into();
            }
            text![
                describe(&request, row),
                " (in the gap: its time is assumed)"
            ]
        };
        let mut lines: Vec<RichText> = self.list.iter().map(line).collect();
        if self.lacks_records(row) {
            lines.push("Other requests may have no record: see the history.".into());
        }
        lines
    }

    fn lacks_records(&self, row: &Row) -> bool {
        let resends = row.possible_duplicates + u32::from(row.was_resent);
        // A resend is counted when it is queued, and its request may never follow.
        let expected = row
            .sends
            .min(resends + u32::from(row.phase != Phase::Queued));
        resends > 0 && self.list.len() < expected as usize
    }

    /// "not in twilio's log at 15:51:03", if that holds for every request that may have brought a message in doubt.
    pub fn absence(&self, row: &Row) -> Option<RichText> {
        let is_in_doubt =
            row.in_doubt_since().is_some() && row.phase != Phase::Sent && row.delivery.is_none();
        if !is_in_doubt || row.cause() == Some(Doubt::LedgerRestored) || self.lacks_records(row) {
            return None;
        }
        let mut logs = BTreeMap::new();
        for request in &self.list {
            if request.outcome >= RequestOutcome::Unknown
                && !request.delivery.is_some_and(Delivery::is_failure)
            {
                logs.insert(request.provider.as_deref()?, request.absence()?);
            }
        }
        logs.into_iter()
            .map(|(provider, at)| describe_absence(provider, at, row.now))
            .reduce(|all, one| text![all, " and ", one])
    }

    pub fn json(&self) -> Vec<RequestJson<'_>> {
        self.list
            .iter()
            .map(|request| RequestJson {
                provider: request.provider.as_deref(),
                send_key: request.send_key,
                requested_at: request.requested_at,
                outcome: request.outcome.as_str(),
                provider_id: request.provider_id.as_deref(),
                delivery: request.delivery.map(Delivery::as_str),
                delivery_at: request.delivery_at,
                error_code: request.error_code.as_deref(),
                failure_cause: request.cause.map(FailureCause::as_str),
                resend_reason: request.resend_reason.map(ResendReason::as_str),
                absent_at: request.absence(),
                assumed: self.is_assumed(request),
            })
            .collect()
    }
}

/// "04:12:03 twilio: accepted as SM81f3, undelivered, error 30008 (the provider does not know the cause)".
fn describe(request: &ProviderRequest, row: &Row) -> RichText {
    let now = row.now;
    let mut line = format::name(request.provider.as_deref().unwrap_or("resend"));
    line.extend(
        request
            .resend_reason
            .map(|reason| format!(", {}", describe_reason(reason))),
    );
    line += match request.outcome {
        RequestOutcome::NotSent => ": not sent",
        RequestOutcome::Pending => ": waiting",
        RequestOutcome::Unknown => ": outcome unknown",
        RequestOutcome::Accepted => ": accepted",
    };
    line.extend(describe_wait(request).map(|wait| format!(" for {wait}")));
    line.extend(
        request
            .provider_id
            .as_deref()
            .map(|id| format!(" as {}", format::name(id))),
    );
    line.extend(
        request
            .delivery
            .filter(|it| *it != Delivery::Accepted)
            .map(|it| format!(", {it}")),
    );
    line.extend(
        request
            .error_code
            .as_deref()
            .map(|code| format!(", error {}", format::name(code))),
    );
    line.extend(
        request
            .cause
            .map(|cause| format!(" ({})", cause.describe())),
    );
    let at = row
        .retry_accepted_at()
        .filter(|_| request.sends == row.sends)
        .or(request.requested_at)
        .or(request.recorded_at)
        .unwrap_or(now);
    let absence = request.provider.as_deref().zip(request.absence());
    let absence = absence.map(|(provider, at)| text![", ", describe_absence(provider, at, now)]);
    text![
        RichText::time(at, now),
        " ",
        line,
        absence.unwrap_or_default()
    ]
}

fn describe_absence(provider: &str, at: DateTime<Utc>, now: DateTime<Utc>) -> RichText {
    text![
        "not in ",
        format::name(provider),
        "'s log at ",
        RichText::time(at, now)
    ]
}

fn describe_wait(request: &ProviderRequest) -> Option<&'static str> {
    let (wait, _) = request.wait?;
    (request.outcome == RequestOutcome::Pending).then_some(wait.describe())
}

const fn describe_reason(reason: ResendReason) -> &'static str {
    match reason {
        ResendReason::Undelivered => "after a failed delivery",
        ResendReason::Late => "after no receipt came in time",
    }
}
