//! Decides which results of a lookup by recipient belong to its row, by [assigning](assign) them like a listed page.

use std::collections::HashMap;

use uuid::Uuid;

use super::apply::CONTENT_BATCH;
use super::assign::{Basis, assign};
use super::scope::Scope;
use crate::config::Channel;
use crate::domain::evidence::matching::MAX_CLOCK_SKEW;
use crate::domain::send::outcome::LookupResult::{self, Absent, Found};
use crate::ledger::LedgerError;
use crate::ledger::reconcile::pages::{StagedPage, StagedRecord};
use crate::ledger::transition::takeover::StaleRow;
use crate::resolver::Resolver;
use crate::resolver::lookup::{Interrupted, LogSession};

impl Resolver {
    /// Reduces the `ids` that a lookup found to those that nothing else explains.
    ///
    /// A lookup returns only ids, so a record's time and text are learned by searching again with others.
    pub(in crate::resolver) async fn own_records(
        &self,
        log: &LogSession<'_>,
        row: &StaleRow,
        channel: &Channel,
        mut ids: Vec<String>,
    ) -> Result<LookupResult, Interrupted> {
        let mut page = self.similar_rows(row, &ids).await?;
        let own = page.rows.iter().find(|it| it.id == row.notification.id);
        let requests = (row.first_request_at, row.last_request_at);
        let Some((first, _)) = own.and_then(|own| own.due.claimed(requests)) else {
            return Ok(Absent);
        };
        let mut search = row.clone();
        if first > row.first_request_at {
            search.first_request_at = first;
            ids = match log.read_row(&search, channel).await? {
                Found(ids) => ids,
                other @ (Absent | LookupResult::Failed { .. }) => return Ok(other),
            };
        }
        let is_found = |it: &StagedRecord| ids.iter().any(|id| it.provider_id.as_ref() == Some(id));
        page.records.retain(is_found);
        page.records.iter_mut().for_each(|it| it.at = first);
        let own = unexplained(row, &page);
        if !own.is_empty() {
            return Ok(Found(own));
        }
        // Notifications with other texts explain nothing, if the log has compared the text.
        self.add_texts(row, &mut page).await?;
        let own = unexplained(row, &page);
        if own.is_empty() {
            return Ok(Absent);
        }
        search.notification.content.text = Some(String::new());
        Ok(match log.read_row(&search, channel).await? {
            Found(any) if own.iter().any(|id| any.contains(id)) => Absent,
            Found(_) | Absent => Found(own),
            failure @ LookupResult::Failed { .. } => failure,
        })
    }

    /// The records with these ids, and the notifications that they could belong to.
    async fn similar_rows(
        &self,
        row: &StaleRow,
        ids: &[String],
    ) -> Result<StagedPage, LedgerError> {
        let (ledger, to) = (&self.ledger, &*row.notification.to);
        let records: Vec<_> = ids.iter().map(|id| (&**id, Some(to))).collect();
        let owners = ledger.record_owners(&row.provider, &records).await?;
        let mut similar = ledger.requested_nearby(row.notification.id).await?;
        similar.extend(owners.iter().map(|(_, owner)| owner));
        let others = owners.iter().filter(|(_, id)| *id != row.notification.id);
        // If several notifications have an id, the last entry wins, and that must not be this one.
        let owners: HashMap<String, Uuid> = owners.iter().chain(others).cloned().collect();
        let records = ids.iter().map(|id| StagedRecord {
            provider_id: Some(id.clone()),
            owner: owners.get(id).copied(),
            recipient: Some(to.to_ascii_lowercase()),
            ..StagedRecord::default()
        });
        Ok(StagedPage {
            rows: ledger.compared_rows(&similar).await?,
            records: records.collect(),
            ..StagedPage::default()
        })
    }

    /// Gives the records the row's text, and emails their own.
    async fn add_texts(&self, row: &StaleRow, page: &mut StagedPage) -> Result<(), LedgerError> {
        let emails = page.rows.iter().filter(|it| it.recipient.contains('@'));
        let emails: Vec<Uuid> = emails.map(|it| it.id).collect();
        let mut texts = HashMap::new();
        for ids in emails.chunks(CONTENT_BATCH) {
            texts.extend(self.ledger.content_field(ids, "text").await?);
        }
        for similar in &mut page.rows {
            similar.text = texts.remove(&similar.id).or(similar.text.take());
        }
        for record in &mut page.records {
            record.content.clone_from(&row.notification.content.text);
        }
        Ok(())
    }
}

/// The ids of the records that prove the row sent. If more records than its requests name no other message, all of those.
fn unexplained(row: &StaleRow, page: &StagedPage) -> Vec<String> {
    let scope = Scope {
        provider: row.provider.clone(),
        tolerance: (MAX_CLOCK_SKEW, MAX_CLOCK_SKEW),
        ..Scope::default()
    };
    let assignment = assign(&scope, page);
    let mut left: Vec<_> = assignment.unassigned.iter().map(|it| it.0).collect();
    let (mut own, mut requests) = (Vec::new(), 1);
    for assigned in &assignment.rows {
        if assigned.row.id == row.notification.id {
            requests = assigned.row.requests_at(&row.provider).len().max(1);
        }
        for link in &assigned.links {
            let is_own = assigned.row.id == row.notification.id && link.is_current;
            own.extend(is_own.then_some(link.record));
            left.extend((is_own || link.basis != Basis::Named).then_some(link.record));
        }
    }
    let found = if left.len() <= requests { own } else { left };
    let ids = found.iter().filter_map(|it| it.provider_id.clone());
    ids.collect()
}
