//! The resends that a bulk cancel stops.
//!
//! An index finds the delivery resends that wait. Finding those that may still follow reads every sent row of the period,
//! so it comes after the other notifications are stopped. The search is stored with the decision, and so is resumed with it.
//!
//! The preview counts the resends that could still follow only with `--dry-run --json`, for a cancel by a file of
//! message keys or by an incident, or if nothing else matches the filters.

use std::collections::HashSet;

use chrono::{DateTime, Utc};
use serde::{Deserialize, Serialize};
use uuid::Uuid;

use super::apply::PAGE_SIZE;
use super::{BulkPlan, MAX_NOTIFICATIONS, PlannedChange, ended};
use crate::filter::with_fixed_times;
use crate::{OpsError, offers};
use nuncio_domain::phase::Phase;
use nuncio_ledger::Ledger;
use nuncio_ledger::operator::decisions::{Action, BulkDecision};
use nuncio_ledger::query::filter::{Filter, Moment, Subset};
use nuncio_ledger::query::row::Row;

const OFFERS_UNREAD: &str = "The search for failed notifications timed out, so `nuncio status` may still offer to resend \
    those that match. Repeat this command afterwards.";

/// A search for resends that is still to be made.
#[derive(Serialize, Deserialize)]
pub struct ResendSearch {
    filter: Filter,
    /// A notification to the filter's recipient. A decision stores no address, because `forget` would miss it.
    recipient_of: Option<Uuid>,
    /// It also finds the [ended] notifications.
    #[serde(default)]
    pub(super) finds_ended: bool,
    /// It finds only those.
    #[serde(default)]
    pub(super) skips_future_resends: bool,
}

impl BulkPlan {
    /// Adds the matching resends that wait, and those that may follow unless finding them would delay other changes.
    pub(super) async fn add_resends(
        &mut self,
        ledger: &Ledger,
        filter: &Filter,
    ) -> Result<(), OpsError> {
        if !ledger
            .has_resending_channel(filter.channel.as_deref())
            .await?
        {
            return Ok(());
        }
        let has_index = filter.ids.is_some()
            || filter.incident.is_some()
            || filter.subset == Some(Subset::ResendWaiting);
        if !has_index {
            let waiting = Filter {
                ids: Some(ledger.pending_resends(None).await?),
                ..filter.clone()
            };
            let mut rows = resendable(ledger, waiting).await?;
            rows.retain(|row| row.resend.is_waiting);
            self.add_sent(rows);
            if let Some(first) = self.changes.first() {
                self.resend_search = Some(ResendSearch::new(
                    filter.clone(),
                    first.row.now,
                    Some(first.row.id),
                ));
                return Ok(());
            }
        }
        self.add_sent(resendable(ledger, filter.clone()).await?);
        Ok(())
    }

    /// Adds the notifications of a keys file that an operator could resend. Of very many it takes the first that are not
    /// cancelled yet, so a repeat continues with the rest.
    pub(super) async fn add_ended(
        &mut self,
        ledger: &Ledger,
        filter: &Filter,
    ) -> Result<(), OpsError> {
        let planned: HashSet<Uuid> = self.items().map(|it| it.row.id).collect();
        let mut filter = filter.clone();
        let mut ids = filter.ids.take().unwrap_or_default();
        ids.retain(|id| !planned.contains(id));
        for page in ids.chunks(PAGE_SIZE as usize) {
            if self.ended.len() >= MAX_NOTIFICATIONS as usize {
                break;
            }
            filter.ids = Some(page.to_vec());
            let mut rows = ledger.rows(&filter, PAGE_SIZE).await?;
            rows.retain(is_failure);
            let cancelled = ledger.find_cancelled(page).await?;
            rows.retain(|row| !cancelled.contains(&row.id));
            self.ended.extend(rows.into_iter().map(|row| PlannedChange {
                row,
                action: Action::Cancel,
                proof: None,
                provider_id: None,
            }));
        }
        Ok(())
    }

    /// Adds the matching notifications that `nuncio status` offers to resend.
    pub(super) async fn add_offered(
        &mut self,
        ledger: &Ledger,
        filter: &Filter,
    ) -> Result<(), OpsError> {
        let ids = offers::offered_ids(ledger, filter.channel.as_deref()).await;
        let Some(ids) = offers::unless_slow(ids.map(Some))? else {
            self.warning = Some(OFFERS_UNREAD.to_owned());
            return Ok(());
        };
        let offered = Filter {
            ids: Some(ids),
            ..filter.clone()
        };
        Box::pin(self.add_ended(ledger, &offered)).await
    }

    /// Makes the search now, for a dry run that reports its result.
    #[nuncio_runtime::boxed]
    pub async fn find_future_resends(&mut self, ledger: &Ledger) -> Result<(), OpsError> {
        if let Some(mut search) = self.resend_search.take() {
            search.restore_recipient(ledger).await?;
            if search.finds_ended {
                self.found_ended = ended::count(ledger, &search.filter).await?.0;
            }
            let mut rows = search.future_resends(ledger).await?;
            rows.retain(|row| !row.resend.is_waiting);
            self.add_sent(rows);
        }
        Ok(())
    }

    fn add_sent(&mut self, rows: Vec<Row>) {
        for row in rows {
            self.now = row.now;
            let list = if row.resend.is_waiting {
                &mut self.changes
            } else {
                &mut self.future_resends
            };
            list.push(PlannedChange {
                row,
                action: Action::Cancel,
                proof: None,
                provider_id: None,
            });
        }
    }
}

impl ResendSearch {
    /// Fixes the times as of the plan, so that a late search spares the corrected campaign that followed.
    pub(super) fn new(filter: Filter, now: DateTime<Utc>, any_match: Option<Uuid>) -> Self {
        let mut filter = with_fixed_times(filter, now);
        filter.until = Some(Moment::At(
            filter.until.map_or(now, |it| it.at(now).min(now)),
        ));
        Self {
            recipient_of: filter.to.take().and(any_match),
            filter,
            finds_ended: false,
            skips_future_resends: false,
        }
    }

    /// If the notification has been pruned, the search finds nothing.
    async fn restore_recipient(&mut self, ledger: &Ledger) -> Result<(), OpsError> {
        if let Some(id) = self.recipient_of {
            match ledger.rows_by_id(vec![id]).await?.pop() {
                Some(row) => self.filter.to = Some(row.recipient),
                None => (self.finds_ended, self.skips_future_resends) = (false, true),
            }
        }
        Ok(())
    }

    async fn future_resends(self, ledger: &Ledger) -> Result<Vec<Row>, OpsError> {
        if self.skips_future_resends {
            return Ok(Vec::new());
        }
        resendable(ledger, self.filter).await
    }
}

/// Whether it has ended in one of the ways that allow an operator's resend.
pub(crate) fn is_failure(row: &Row) -> bool {
    matches!(row.phase, Phase::Failed | Phase::Suppressed) || row.not_delivered()
}

/// Makes the stored search of a decision. Cancels the ended notifications, and adds the sent ones to the decision's items.
pub(super) async fn extend_decision(
    ledger: &Ledger,
    decision: &BulkDecision,
    search: &str,
) -> Result<(), OpsError> {
    let id = decision.id;
    let mut search: ResendSearch = serde_json::from_str(search).map_err(|_| {
        OpsError::Usage(format!(
            "another version stored decision {id}: repeat the cancel to stop its resends"
        ))
    })?;
    search.restore_recipient(ledger).await?;
    if search.finds_ended {
        ended::cancel(ledger, &search.filter, decision).await?;
    }
    let ids = Vec::from_iter(
        search
            .future_resends(ledger)
            .await?
            .iter()
            .map(|row| row.id),
    );
    Ok(ledger.finish_resend_search(id, &ids).await?)
}

/// Of very many it takes the newest, since their number must not prevent a cancel.
async fn resendable(ledger: &Ledger, filter: Filter) -> Result<Vec<Row>, OpsError> {
    let filter = Filter {
        phases: vec![Phase::Sent],
        subset: filter.subset.or(Some(Subset::Resendable)),
        ..filter
    };
    Ok(ledger.rows(&filter, MAX_NOTIFICATIONS).await?)
}
