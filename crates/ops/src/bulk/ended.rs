//! The search of a bulk cancel for the failed, suppressed and undelivered notifications, which an operator could resend.
//!
//! It comes after the waiting notifications are stopped, and reads page by page, so their number has no limit.

use uuid::Uuid;

use super::BulkPlan;
use super::apply::PAGE_SIZE;
use super::resends::{ResendSearch, is_failure};
use crate::OpsError;
use nuncio_domain::evidence::receipt::Delivery;
use nuncio_domain::phase::Phase;
use nuncio_ledger::Ledger;
use nuncio_ledger::claim::cancel::CancelSource;
use nuncio_ledger::operator::bulk_action::BulkAction;
use nuncio_ledger::operator::decisions::BulkDecision;
use nuncio_ledger::query::filter::Filter;

/// Rows per query. Each query repeats the index lookup of the filter.
const SEARCH_PAGE_SIZE: u32 = 5000;

/// Whether a cancel with this filter is also recorded on its ended matches. It must name messages or a person: a filter
/// such as a channel alone would forbid the resend of every unrelated failure.
pub fn covers_ended(filter: &Filter) -> bool {
    let is_specific = filter.ids.is_some()
        || filter.key_prefix.is_some()
        || filter.to.is_some()
        || !filter.metadata.is_empty();
    is_specific && !parts(filter).is_empty()
}

/// The filters that select the ended matches, each with an index.
fn parts(filter: &Filter) -> Vec<Filter> {
    let mut bad = vec![Delivery::Undelivered, Delivery::Bounced];
    bad.retain(|it| filter.deliveries.is_empty() || filter.deliveries.contains(it));
    let all = [
        Some((Phase::Failed, filter.deliveries.clone())),
        Some((Phase::Suppressed, filter.deliveries.clone())),
        (!bad.is_empty()).then_some((Phase::Sent, bad)),
    ];
    all.into_iter()
        .flatten()
        .filter(|(phase, _)| filter.phases.is_empty() || filter.phases.contains(phase))
        .map(|(phase, deliveries)| Filter {
            phases: vec![phase],
            deliveries,
            ..filter.clone()
        })
        .collect()
}

/// The ended matches that have no record of a cancel yet.
struct EndedPages(Vec<Filter>);

impl EndedPages {
    async fn next(&mut self, ledger: &Ledger) -> Result<Option<Vec<Uuid>>, OpsError> {
        let Some(part) = self.0.pop() else {
            return Ok(None);
        };
        let rows = ledger.rows(&part, SEARCH_PAGE_SIZE).await?;
        if let Some(last) = rows.get(SEARCH_PAGE_SIZE as usize - 1) {
            self.0.push(part.starting_after(last.position()));
        }
        let mut ids = Vec::from_iter(rows.iter().filter(|it| is_failure(it)).map(|it| it.id));
        let mut cancelled = ledger.find_cancelled(&ids).await?;
        cancelled.sort_unstable();
        ids.retain(|id| cancelled.binary_search(id).is_err());
        Ok(Some(ids))
    }
}

/// How many there are, and one of them.
pub(super) async fn count(
    ledger: &Ledger,
    filter: &Filter,
) -> Result<(usize, Option<Uuid>), OpsError> {
    let (mut pages, mut count, mut any) = (EndedPages(parts(filter)), 0, None);
    while let Some(ids) = pages.next(ledger).await? {
        count += ids.len();
        any = any.or(ids.first().copied());
    }
    Ok((count, any))
}

/// Records a decision's cancel on each of them. Safe to repeat.
pub(super) async fn cancel(
    ledger: &Ledger,
    filter: &Filter,
    decision: &BulkDecision,
) -> Result<(), OpsError> {
    let (action, reason) = (BulkAction::from(decision), decision.tag());
    let mut pages = EndedPages(parts(filter));
    while let Some(ids) = pages.next(ledger).await? {
        for page in ids.chunks(PAGE_SIZE as usize) {
            let source = CancelSource::BulkEnded(&action);
            ledger.record_cancel(page, source, &reason).await?;
            ledger.count_ended(decision.id, page.len()).await?;
        }
    }
    Ok(())
}

impl BulkPlan {
    /// Adds the search. If nothing waits, it also counts the matches now, so that the plan has something to confirm.
    pub(super) async fn add_ended_search(
        &mut self,
        ledger: &Ledger,
        filter: &Filter,
    ) -> Result<(), OpsError> {
        let mut any_match = self.changes.first().map(|it| it.row.id);
        // The stored search needs a notification in place of its recipient.
        if any_match.is_none() && (self.in_broker == 0 || filter.to.is_some()) {
            (self.found_ended, any_match) = count(ledger, filter).await?;
            if any_match.is_none() {
                return Ok(());
            }
        }
        let now = ledger.now().await?;
        let search = self.resend_search.get_or_insert_with(|| {
            let mut search = ResendSearch::new(filter.clone(), now, any_match);
            search.skips_future_resends = true;
            search
        });
        search.finds_ended = true;
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::filter::FIELDS;

    #[test]
    fn only_a_filter_that_names_messages_or_a_person_covers_the_ended_ones() {
        for (conditions, expected) in [
            ("key-prefix sale/", true),
            ("metadata campaign=spring", true),
            ("to ann@example.org", true),
            ("key-prefix sale/;phase failed", true),
            ("key-prefix sale/;phase queued", false),
            ("key-prefix sale/;phase sent;delivery delivered", false),
            ("channel sms;since 2h", false),
            ("domain example.org", false),
        ] {
            let mut filter = Filter::default();
            for (flag, value) in conditions.split(';').filter_map(|it| it.split_once(' ')) {
                let field = FIELDS.iter().find(|it| it.flag == flag).unwrap();
                (field.set)(&mut filter, value).unwrap();
            }
            assert_eq!(covers_ended(&filter), expected, "{conditions}");
        }
    }
}
