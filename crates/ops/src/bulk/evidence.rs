//! Looks up the messages of a provider's export in the ledger.

use std::collections::{HashMap, HashSet, VecDeque};

use chrono::TimeDelta;
use uuid::Uuid;

use super::BulkRequest;
use crate::OpsError;
use nuncio_domain::message::identity::notification_of;
use nuncio_domain::phase::Phase;
use nuncio_import::field::Field;
use nuncio_import::postfix::MESSAGE_ID_FIELD;
use nuncio_import::proof::{
    LedgerContext, Period, ProofFile, RelayLog, RequestedNotification, normalize_recipient,
    request_period,
};
use nuncio_ledger::Ledger;
use nuncio_ledger::query::export_evidence::{NEARBY, Requested};
use nuncio_ledger::query::filter::{Filter, Subset};
use nuncio_ledger::query::row::Row;
use nuncio_output::rich_text::{RichText, text};

/// Ids per query.
const PAGE_SIZE: usize = 10_000;

/// Fewer for content, which may be large.
const CONTENT_PAGE_SIZE: usize = 500;

/// Looks up the lines of a file, and what else was sent in its `period`.
pub(super) async fn gather(
    ledger: &Ledger,
    provider: &str,
    file: &ProofFile,
    period: Option<Period>,
    rows: &[Row],
) -> Result<LedgerContext, OpsError> {
    let mut others = LedgerContext {
        provider: provider.to_owned(),
        ..LedgerContext::default()
    };
    let channels: HashSet<&String> = rows.iter().map(|row| &row.channel).collect();
    let recipients = rows.iter().map(|row| normalize_recipient(&row.recipient));
    let recipients: HashSet<String> = recipients.collect();
    // Each id in the file, with the recipient of its line.
    let mut provider_ids: HashMap<&str, Option<&str>> = HashMap::new();
    for line in &file.lines {
        provider_ids.extend(line.ids.iter().map(|id| (&**id, line.to.as_deref())));
    }
    others.gaps = ledger.gaps().await?;
    others.gaps.retain(|gap| !gap.nothing_lost);
    if let Some((start, end)) = period {
        others.test_messages = ledger.test_messages(&(start..end + NEARBY)).await?;
    }
    let mut logged_ids = VecDeque::new();
    // A request from long before the first line may explain one that has waited in a queue.
    let period = period.map(|(start, end)| (start - file.queue_wait, end));
    for period in search_periods(period, rows, NEARBY + file.tolerance) {
        let visit = |mut one: Requested| {
            let (to, is_own) = (
                normalize_recipient(&one.recipient),
                one.provider == provider,
            );
            // Another provider name may share the account, unless the file would have its id and does not.
            let may_be_listed = match one.provider_id.as_deref().filter(|_| file.has_ids) {
                Some(id) => provider_ids.get(id) == Some(&Some(&*to)),
                None => recipients.contains(&to),
            };
            if !is_own && !may_be_listed {
                if !one.providers.iter().any(|name| name == provider) {
                    return;
                }
                // The file may have another of its requests.
                one.provider_id = None;
            }
            let logged = file.relay.as_ref().zip(one.provider_id.as_deref());
            if let Some(message_id) = logged.and_then(|(log, queue_id)| log.find(queue_id, &to)) {
                others.listed.insert(one.id);
                // Keeps the newest, which are erased last.
                logged_ids.extend(message_id.map(|hash| (one.id, hash)));
                logged_ids.drain(..logged_ids.len().saturating_sub(CONTENT_PAGE_SIZE));
            }
            if let Some(provider_id) = one
                .provider_id
                .filter(|id| provider_ids.remove(&**id).is_some())
            {
                others.by_provider_id.insert(provider_id, one.id);
                others.phases.insert(one.id, one.phase);
            }
            others.sent.push(RequestedNotification {
                id: one.id,
                to,
                between: one.between,
                is_control: is_own
                    && one.phase == Phase::Sent
                    && one.is_confirmed
                    && channels.contains(&one.channel)
                    && !one.recipient.is_empty(),
            });
        };
        ledger.requested_between(period, visit).await?;
    }
    if let Some(log) = &file.relay {
        let logged_ids = HashMap::from_iter(logged_ids);
        others.message_id_problem = check_message_ids(ledger, log, &logged_ids).await?;
    }
    let provider_ids: Vec<_> = provider_ids.into_iter().collect();
    for page in provider_ids.chunks(PAGE_SIZE) {
        others
            .by_provider_id
            .extend(ledger.record_owners(provider, page).await?);
    }
    let keys = file.keys().map(notification_of);
    let named = keys.chain(others.by_provider_id.values().copied());
    let named: Vec<Uuid> = named.filter(|id| !others.phases.contains_key(id)).collect();
    for page in named.chunks(PAGE_SIZE) {
        others.phases.extend(
            ledger
                .submission_statuses(page)
                .await?
                .iter()
                .map(|one| (one.id, one.phase)),
        );
    }
    Ok(others)
}

/// Why the relay may replace Message-IDs. Emails in doubt have no queue id, so they would all look absent. `logged` has
/// the hashes of the Message-IDs that confirmed emails have in the log, where those contain no send key.
async fn check_message_ids(
    ledger: &Ledger,
    log: &RelayLog,
    logged: &HashMap<Uuid, u64>,
) -> Result<Option<RichText>, OpsError> {
    let ids = Vec::from_iter(logged.keys().copied());
    let sent = ledger
        .content_field(&ids, MESSAGE_ID_FIELD)
        .await?
        .into_iter();
    let sent: HashMap<_, _> = sent
        .map(|(id, own)| (id, log.hash_message_id(&own)))
        .collect();
    let mut rows = ledger.compared_rows(&ids).await?;
    rows.retain(|row| !row.content_erased);
    if rows.is_empty() && !logged.is_empty() {
        return Ok(Some(text![
            "keep_content has erased the Message-IDs of the confirmed emails in the log, so nothing shows \
             that the relay keeps them. Use ",
            Field::LeaveRest,
            ", then decide about the rest without a file"
        ]));
    }
    let is_rewritten = |id| sent.get(&id) != logged.get(&id);
    Ok(rows.iter().any(|row| is_rewritten(row.id)).then(|| {
        text![
            "the relay replaces Message-IDs, so its log cannot show which emails in doubt it has. ",
            "Remove that rule from its header_checks, and use ",
            Field::LeaveRest,
            " for now"
        ]
    }))
}

/// Disjoint periods of acceptance to search. A scheduled campaign was accepted long before the file's period, together
/// with its rows in doubt.
fn search_periods(of_file: Option<Period>, rows: &[Row], margin: TimeDelta) -> Vec<Period> {
    let of_rows = rows
        .iter()
        .flat_map(|row| [row.accepted_at, request_period(row).0]);
    let periods = of_rows.map(|at| (at, at)).chain(of_file);
    let mut periods: Vec<Period> = periods
        .map(|(start, end)| (start - margin, end + margin))
        .collect();
    periods.sort_unstable();
    periods.dedup_by(|next, kept| {
        let overlaps = next.0 <= kept.1;
        if overlaps {
            kept.1 = kept.1.max(next.1);
        }
        overlaps
    });
    periods
}

/// The providers that may have sent each of these notifications, except its current one.
pub(super) async fn earlier_providers(
    ledger: &Ledger,
    rows: impl IntoIterator<Item = &Row>,
) -> Result<HashSet<(Uuid, String)>, OpsError> {
    let ids: Vec<Uuid> = rows
        .into_iter()
        .filter(|row| row.possible_duplicates > 0)
        .map(|row| row.id)
        .collect();
    let mut earlier = HashSet::new();
    for page in ids.chunks(CONTENT_PAGE_SIZE) {
        for row in ledger.compared_rows(page).await? {
            let providers = row.current_requests().filter_map(|it| it.provider.clone());
            earlier.extend(
                providers
                    .filter(|name| *name != row.provider)
                    .map(|name| (row.id, name)),
            );
        }
    }
    Ok(earlier)
}

/// The notifications in doubt that a resend has moved away from the selected provider.
pub(super) async fn moved(ledger: &Ledger, selection: &Filter) -> Result<Vec<Row>, OpsError> {
    let Some(provider) = &selection.provider else {
        return Ok(Vec::new());
    };
    let filter = Filter {
        provider: None,
        subset: selection.subset.or(Some(Subset::Resent)),
        ..selection.clone()
    };
    let mut rows =
        super::selection::rows(ledger, &filter, &[Phase::Sending, Phase::Parked]).await?;
    let earlier = earlier_providers(ledger, &rows).await?;
    rows.retain(|row| earlier.contains(&(row.id, provider.clone())));
    Ok(rows)
}

/// Notifications in the file that were requeued or closed while in doubt, except those that are `selected` already.
pub(super) async fn settled(
    ledger: &Ledger,
    request: &BulkRequest,
    others: &LedgerContext,
    selected: &[Row],
) -> Result<Vec<Row>, OpsError> {
    let selected: HashSet<Uuid> = selected.iter().map(|row| row.id).collect();
    let is_wanted = |id: &Uuid| {
        let keys = request.filter.ids.as_ref();
        !selected.contains(id) && keys.is_none_or(|ids| ids.contains(id))
    };
    let ids: Vec<Uuid> = others.open_ids().filter(is_wanted).collect();
    let mut rows = Vec::new();
    for page in ids.chunks(PAGE_SIZE) {
        let filter = Filter {
            ids: Some(page.to_vec()),
            phases: vec![Phase::Queued, Phase::Unconfirmed],
            provider: None,
            ..request.filter.clone()
        };
        let limit = u32::try_from(page.len()).unwrap_or(u32::MAX);
        rows.extend(ledger.rows(&filter, limit).await?);
    }
    rows.retain(|row| row.attempt > 0);
    if let Some(name) = &request.filter.provider {
        let mut used = HashSet::new();
        for page in ids.chunks(CONTENT_PAGE_SIZE) {
            let compared = ledger.compared_rows(page).await?.into_iter();
            used.extend(compared.filter(|it| it.has_used(name)).map(|it| it.id));
        }
        rows.retain(|row| used.contains(&row.id));
    }
    Ok(rows)
}
