//! Selects the notifications that a bulk decision applies to.

use std::collections::HashSet;

use uuid::Uuid;

use super::BulkRequest;
use crate::OpsError;
use nuncio_domain::evidence::receipt::Delivery;
use nuncio_domain::phase::Phase;
use nuncio_import::field::Field;
use nuncio_ledger::Ledger;
use nuncio_ledger::operator::decisions::Action;
use nuncio_ledger::query::filter::{Filter, Subset};
use nuncio_ledger::query::row::Row;
use nuncio_output::rich_text::text;

/// The size limit of one decision.
pub const MAX_NOTIFICATIONS: u32 = 100_000;

/// Whether a filter's phases include sent notifications, without narrowing them to something else than their resends.
pub fn includes_resendable(filter: &Filter) -> bool {
    match filter.subset {
        Some(subset) => [Subset::Resendable, Subset::ResendWaiting].contains(&subset),
        None => filter.phases.is_empty() || filter.phases.contains(&Phase::Sent),
    }
}

/// Adds the notifications that would match a filter for failed deliveries if no resend were waiting for them.
pub(super) async fn add_withheld_failures(
    ledger: &Ledger,
    filter: &Filter,
    selected: &mut Vec<Row>,
) -> Result<(), OpsError> {
    let is_for_failures = filter.deliveries.contains(&Delivery::Undelivered)
        || filter.deliveries.is_empty() && filter.error.is_some();
    if !is_for_failures || !(filter.phases.is_empty() || filter.phases.contains(&Phase::Sent)) {
        return Ok(());
    }
    let mut ids: HashSet<Uuid> =
        HashSet::from_iter(ledger.pending_resends(filter.error.as_deref()).await?);
    if let Some(named) = &filter.ids {
        ids = &ids & &named.iter().copied().collect();
    }
    for row in &*selected {
        ids.remove(&row.id);
    }
    let waiting = Filter {
        ids: Some(Vec::from_iter(ids)),
        deliveries: Vec::new(),
        error: None,
        ..filter.clone()
    };
    let waiting = rows(ledger, &waiting, &[Phase::Sent]).await?;
    selected.extend(waiting.into_iter().filter(Row::has_failed_delivery));
    Ok(())
}

/// The phases in which an action is possible.
pub(super) fn phases(action: Action, request: &BulkRequest) -> &'static [Phase] {
    let filter = &request.filter;
    match action {
        Action::LiftBounces => &[Phase::Sent, Phase::Failed, Phase::Suppressed],
        Action::Resend
            if request.suppressed_by.is_some() || filter.phases == [Phase::Suppressed] =>
        {
            &[Phase::Suppressed]
        }
        Action::Resend
            if !filter.deliveries.is_empty() || filter.subset == Some(Subset::ResendWaiting) =>
        {
            &[Phase::Sent]
        }
        // Only on request, and never together with rows in doubt.
        Action::Resend
            if filter.phases.contains(&Phase::Failed)
                && !filter.phases.contains(&Phase::Parked) =>
        {
            &[Phase::Failed]
        }
        Action::Resend if filter.error.is_some() => &[Phase::Sent],
        Action::Resend => &[Phase::Parked],
        Action::Cancel => &[Phase::Queued, Phase::Sending, Phase::Parked],
        Action::Sent | Action::Close => &[Phase::Sending, Phase::Parked],
    }
}

/// A first request in flight is neither in doubt nor waiting.
pub(super) fn is_being_sent(row: &Row) -> bool {
    row.phase == Phase::Sending && row.in_doubt_since().is_none()
}

/// The matching rows, except those that a worker is sending.
pub(super) async fn rows(
    ledger: &Ledger,
    filter: &Filter,
    possible: &[Phase],
) -> Result<Vec<Row>, OpsError> {
    let mut rows = all_rows(ledger, filter, possible).await?;
    rows.retain(|row| !is_being_sent(row));
    Ok(rows)
}

pub(super) async fn all_rows(
    ledger: &Ledger,
    filter: &Filter,
    possible: &[Phase],
) -> Result<Vec<Row>, OpsError> {
    let requested = &filter.phases;
    let phases = possible
        .iter()
        .filter(|phase| requested.is_empty() || requested.contains(phase));
    let filter = Filter {
        phases: phases.copied().collect(),
        ..filter.clone()
    };
    if filter.phases.is_empty() {
        let possible: Vec<&str> = possible.iter().map(|phase| phase.as_str()).collect();
        return Err(OpsError::Options(text![
            format!(
                "this decision applies only to notifications that are {}: omit ",
                possible.join(" or ")
            ),
            Field::Phase
        ]));
    }
    let rows = ledger.rows(&filter, MAX_NOTIFICATIONS + 1).await?;
    if rows.len() > MAX_NOTIFICATIONS as usize {
        let remedy = if filter.ids.is_some() {
            text!["split the file of keys"]
        } else {
            text![
                "narrow the selection with ",
                Field::Since,
                " and ",
                Field::Until
            ]
        };
        return Err(OpsError::Options(text![
            format!("more than {MAX_NOTIFICATIONS} notifications match: "),
            remedy
        ]));
    }
    Ok(rows)
}
