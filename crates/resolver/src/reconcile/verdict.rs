//! Whether a log shows a notification as sent, failed, absent or unclear. Pure.
//!
//! The first line that applies counts:
//!
//! | the log has | verdict |
//! |---|---|
//! | in an export without ids, an acceptance and a failure that may be events of one message | unclear |
//! | a message of it that has not failed | sent |
//! | a failure under its send key or id | failed |
//! | a message that may be its own or another notification's | unclear |
//! | an opt-out or a filter that matches it | failed |
//! | an unexplained message to its recipient, at any time | unclear |
//! | in an operator's evidence, any other opt-out of its recipient | unclear |
//! | any other failure that matches it | failed |
//! | a refusal for its recipient, or a message that none of its known requests accounts for | unclear |
//! | nothing else | absent |
//!
//! A rejection that allows a retry may be that of an earlier request. It counts as a failure only in place of "absent".

use std::collections::{HashMap, HashSet};

use uuid::Uuid;

use super::assign::{Assigned, Assignment, Basis, Link};
use super::scope::Scope;
use nuncio_domain::evidence::absence_hold::{AbsenceHold, HoldReason};
use nuncio_domain::evidence::log_record::RecordMeaning;
use nuncio_domain::evidence::receipt::{Delivery, FailureCause};
use nuncio_domain::recipient::mailbox::sender_key;
use nuncio_import::proof::fuzzy;
use nuncio_ledger::reconcile::pages::{ComparedRow, StagedRecord};

/// What a log shows about a notification. A record `is_exclusive` if it can be no other notification's.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum LogVerdict<R> {
    /// The provider has accepted it, and reports no failure.
    Sent { record: R, is_exclusive: bool },
    /// The provider has refused it or not delivered it. The record is the most severe of its failures.
    Failed { record: R, is_exclusive: bool },
    /// No record can be its message. That is evidence only for the time that the log covers and its controls confirm.
    Absent,
    Unclear {
        reason: HoldReason,
        record: Option<R>,
    },
}

impl<R> LogVerdict<R> {
    pub(super) fn map<T>(self, convert: impl FnOnce(R) -> T) -> LogVerdict<T> {
        match self {
            Self::Sent {
                record,
                is_exclusive,
            } => LogVerdict::Sent {
                record: convert(record),
                is_exclusive,
            },
            Self::Failed {
                record,
                is_exclusive,
            } => LogVerdict::Failed {
                record: convert(record),
                is_exclusive,
            },
            Self::Absent => LogVerdict::Absent,
            Self::Unclear { reason, record } => LogVerdict::Unclear {
                reason,
                record: record.map(convert),
            },
        }
    }

    pub(super) fn record(self) -> Option<R> {
        match self {
            Self::Sent { record, .. } | Self::Failed { record, .. } => Some(record),
            Self::Absent => None,
            Self::Unclear { record, .. } => record,
        }
    }
}

/// Why a notification's requests in doubt cannot count as absent. A sent notification may have such requests too.
#[derive(Clone, Copy, Debug)]
pub(super) enum Obstacle<'p> {
    /// A message may be its own or not.
    Ambiguous(Option<&'p StagedRecord>),
    /// An unexplained message has its recipient.
    Stray(&'p StagedRecord),
    /// It has a message whose id the ledger lacks.
    NewMessage(&'p StagedRecord),
    /// A refusal for its recipient forbids a resend.
    Refusal(&'p StagedRecord),
}

impl<'p> Obstacle<'p> {
    pub(super) fn hold(self) -> AbsenceHold {
        let (reason, record) = self.parts();
        reason.naming(record.and_then(|it| it.provider_id.as_deref()))
    }

    const fn parts(self) -> (HoldReason, Option<&'p StagedRecord>) {
        match self {
            Self::Ambiguous(record) => (HoldReason::SimilarRecord, record),
            Self::Stray(record) | Self::NewMessage(record) => {
                (HoldReason::SimilarRecord, Some(record))
            }
            Self::Refusal(record) => (HoldReason::Refused, Some(record)),
        }
    }
}

/// The records of a page that may concern any notification to their recipient. Those of `other_senders` do not, unless a
/// notification of the page has that sender itself.
#[derive(Default)]
pub(super) struct StrayRecords<'p> {
    /// By the [end](fuzzy) of the recipient, because a provider or an export may have rewritten its prefix.
    messages: HashMap<&'p str, Vec<&'p StagedRecord>>,
    /// Likewise, the most severe refusal.
    refusals: HashMap<&'p str, &'p StagedRecord>,
    refusals_by_owner: HashMap<Uuid, &'p StagedRecord>,
}

impl<'p> StrayRecords<'p> {
    pub(super) fn of(scope: &Scope, assignment: &Assignment<'p>) -> Self {
        let mut strays = Self::default();
        let used: HashSet<&str> = assignment.rows.iter().map(|it| &*it.row.sender).collect();
        let is_foreign = |record: &StagedRecord| {
            let sender = record.sender.as_deref().filter(|_| !scope.is_relay_log);
            scope.has_other_sender(record)
                && !sender.is_some_and(|it| used.contains(&*sender_key(it)))
        };
        for &(record, _) in &assignment.unassigned {
            if let Some(to) = &record.recipient
                && !is_foreign(record)
            {
                strays.messages.entry(fuzzy(to)).or_default().push(record);
            }
        }
        for &record in &assignment.refusals {
            if let Some(to) = &record.recipient
                && !is_foreign(record)
            {
                let kept = strays.refusals.entry(fuzzy(to)).or_insert(record);
                if severity(record) >= severity(kept) {
                    *kept = record;
                }
            }
            strays
                .refusals_by_owner
                .extend(record.owner.map(|id| (id, record)));
        }
        strays
    }

    pub(super) fn obstacle(&self, assigned: &Assigned<'p>) -> Option<Obstacle<'p>> {
        let (row, to) = (assigned.row, assigned.row.recipient.to_ascii_lowercase());
        // After a gap, an unknown send key names a notification that the gap has lost.
        let stray = self
            .messages
            .get(fuzzy(&to))
            .into_iter()
            .flatten()
            .copied()
            .rfind(|it| it.reference.is_none() || !row.is_in_gap());
        let mut known: HashSet<&String> = row.other_ids().chain(&row.provider_id).collect();
        let new = assigned
            .links
            .iter()
            // Its send key shows that it precedes an operator's resend.
            .filter(|it| it.is_current || it.record.reference.is_none())
            .map(|it| it.record)
            .find(|it| !it.provider_id.as_ref().is_some_and(|id| known.remove(id)));
        if assigned.is_ambiguous {
            return Some(Obstacle::Ambiguous(stray.or(new)));
        }
        stray
            .map(Obstacle::Stray)
            .or(new.map(Obstacle::NewMessage))
            .or(self
                .refusal(row)
                .or(assigned.refusal)
                .map(Obstacle::Refusal))
    }

    fn refusal(&self, row: &ComparedRow) -> Option<&'p StagedRecord> {
        let to = row.recipient.to_ascii_lowercase();
        let by_recipient = self.refusals.get(fuzzy(&to)).copied();
        by_recipient.or(self.refusals_by_owner.get(&row.id).copied())
    }
}

pub(super) fn verdict<'p>(
    scope: &Scope,
    assigned: &Assigned<'p>,
    strays: &StrayRecords<'p>,
    obstacle: Option<Obstacle<'p>>,
) -> LogVerdict<&'p StagedRecord> {
    let messages = assigned
        .links
        .iter()
        .filter(|it| it.is_current && !it.is_only_similar(scope, assigned.row));
    let is_exclusive = |link: &Link<'_>| link.basis != Basis::Interchangeable;
    let sent = messages
        .clone()
        .filter(|it| severity(it.record).is_none())
        .max_by_key(|it| (it.record.delivery, it.basis == Basis::Named));
    let rejections = assigned
        .rejections
        .iter()
        .map(|it| (*it, it.reference.is_some(), !assigned.has_shared_rejection));
    let failure = messages
        .map(|it| (it.record, it.basis == Basis::Named, is_exclusive(it)))
        .chain(rejections)
        .max_by_key(|(record, ..)| severity(record));
    if let Some(link) = sent {
        let is_event = |it: &StagedRecord| {
            scope.from_file && it.provider_id.is_none() && it.reference.is_none()
        };
        let has_arrived = matches!(
            link.record.delivery,
            Some(Delivery::Delivered | Delivery::Complained)
        );
        let may_have_failed =
            failure.is_some_and(|(record, ..)| severity(record).is_some() && is_event(record));
        if may_have_failed && is_event(link.record) && !has_arrived {
            return LogVerdict::Unclear {
                reason: HoldReason::SimilarRecord,
                record: Some(link.record),
            };
        }
        return LogVerdict::Sent {
            record: link.record,
            is_exclusive: is_exclusive(link),
        };
    }
    if let Some((record, is_named, is_exclusive)) = failure {
        // An operator may resend what has failed.
        if scope.is_chosen
            && !is_named
            && !is_blocked(record)
            && let Some(refusal) = strays.refusal(assigned.row)
            && refusal.opted_out_at.is_some()
        {
            return LogVerdict::Unclear {
                reason: HoldReason::Refused,
                record: Some(refusal),
            };
        }
        let is_decisive = match obstacle {
            None => true,
            Some(_) if record.meaning() == RecordMeaning::Retryable => false,
            Some(Obstacle::Ambiguous(_)) => is_named,
            Some(Obstacle::Stray(_)) => is_named || is_blocked(record),
            Some(Obstacle::NewMessage(_) | Obstacle::Refusal(_)) => true,
        };
        if is_decisive {
            return LogVerdict::Failed {
                record,
                is_exclusive,
            };
        }
    }
    obstacle.map_or(LogVerdict::Absent, |obstacle| {
        let (reason, record) = obstacle.parts();
        LogVerdict::Unclear { reason, record }
    })
}

/// `None` unless the message was refused or not delivered. An opt-out or a filter outranks every other failure, since no
/// resend may bypass it.
pub(super) fn severity(record: &StagedRecord) -> Option<(bool, bool, RecordMeaning)> {
    let is_undelivered = matches!(
        record.delivery,
        Some(Delivery::Undelivered | Delivery::Bounced)
    );
    (record.is_rejected || is_undelivered).then(|| {
        (
            record.opted_out_at.is_some(),
            is_blocked(record),
            record.meaning(),
        )
    })
}

fn is_blocked(record: &StagedRecord) -> bool {
    record.opted_out_at.is_some() || record.cause == Some(FailureCause::Refused)
}
