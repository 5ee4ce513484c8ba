//! What differs when the records of a page come from a relay's log. Pure.

use std::cmp::Reverse;
use std::collections::{HashMap, HashSet};

use uuid::Uuid;

use super::assign::Assignment;
use crate::domain::identity::notification_of;
use crate::domain::receipt::Delivery;
use crate::domain::reconciliation::LimitationReason;
use crate::import::postfix::{Owner, RelayMatcher, RelayedEmail};
use crate::ledger::reconcile::pages::{StagedPage, StagedRecord};

/// Ignores the result for an address that the relay has added to a notification's email, such as `always_bcc`.
pub(super) fn ignore_added_recipients(page: &mut StagedPage) {
    let recipients: HashMap<Uuid, &str> =
        page.rows.iter().map(|it| (it.id, &*it.recipient)).collect();
    for record in &mut page.records {
        let own = (record.reference).and_then(|key| recipients.get(&notification_of(key)));
        if let Some((own, to)) = own.zip(record.recipient.as_ref())
            && !own.eq_ignore_ascii_case(to)
        {
            (record.delivery, record.error_code) = (Some(Delivery::Accepted), None);
        }
    }
}

pub(super) fn owner(matcher: &RelayMatcher<'_>, record: &StagedRecord) -> Owner {
    matcher.owner(RelayedEmail {
        queue_id: record.provider_id.as_deref(),
        message_id: record.content.as_deref(),
        to: record.recipient.as_deref(),
        at: record.at,
    })
}

impl<'p> Assignment<'p> {
    /// Completes an assignment with the records that have no certain owner.
    pub(super) fn finish_relayed(
        &mut self,
        matcher: &RelayMatcher<'_>,
        left: Vec<&'p StagedRecord>,
    ) {
        let mut ambiguous = HashSet::new();
        for record in left {
            let possible = match owner(matcher, record) {
                Owner::Certain(id) => vec![id],
                Owner::Possible(ids) => ids,
            };
            let excuse = (!possible.is_empty()).then_some(LimitationReason::Ambiguous);
            self.unassigned.push((record, excuse));
            ambiguous.extend(possible);
        }
        for assigned in &mut self.rows {
            assigned.is_ambiguous |= ambiguous.contains(&assigned.row.id);
            // One queue id is one copy, even if it has several recipients or is in two files.
            let links = &mut assigned.links;
            links.sort_by_key(|it| (&it.record.provider_id, Reverse(it.record.delivery)));
            links.dedup_by_key(|it| it.record.provider_id.clone());
        }
    }
}
