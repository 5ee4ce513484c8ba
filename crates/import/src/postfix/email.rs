//! The state of an email in Postfix's queue, and its log records. Pure.
//!
//! A content filter, a local alias or `postsuper -r` gives an email a second queue id. That is no second copy: it is
//! reported under its first id and recipient, with the result of the last.

use chrono::{DateTime, TimeDelta, Utc};

use super::event::{Attempt, Event};
use crate::proof::{normalize_recipient, send_key};
use nuncio_domain::evidence::log_record::LogRecord;
use nuncio_domain::evidence::receipt::{Delivery, FailureCause};
use nuncio_domain::send::error_code;
use nuncio_domain::send::failure::DEFERRED;

/// An email that returns from a filter has grown by a Received header, which a second copy has not. In bytes.
const MIN_RECEIVED_HEADER: u64 = 80;

/// How far its return may be from its delivery to the filter.
const MAX_FILTER_TIME: TimeDelta = TimeDelta::minutes(1);

/// The earlier emails with the same Message-ID that are searched. An application may use one for all its emails.
const MAX_RELATIVES: usize = 200;

/// An email to one recipient.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct RelayRecord {
    /// The number of its first line.
    pub line: u64,
    /// Its `text` is the Message-ID. It is `rejected` unless the log proves its acceptance, and then has a `delivery`
    /// only if it can no longer go out.
    pub record: LogRecord,
    /// When the next server accepted it.
    pub delivered_at: Option<DateTime<Utc>>,
}

#[derive(Clone, Debug, Default)]
pub(super) struct Email {
    pub(super) id: String,
    /// Its queue id after a re-injection.
    later_id: Option<String>,
    requeued_from: Option<String>,
    pub(super) line: u64,
    arrived_at: DateTime<Utc>,
    /// `None` if it arrived before the log begins.
    pub(super) message_id: Option<String>,
    from: Option<String>,
    size: Option<u64>,
    pub(super) is_accepted: bool,
    is_dropped: bool,
    pub(super) targets: Vec<Target>,
}

/// The last delivery attempt for one address.
#[derive(Clone, Debug)]
pub(super) struct Target {
    to: String,
    /// The address before aliases and rewriting.
    recipient: String,
    at: DateTime<Utc>,
    delivery: Delivery,
    code: Option<String>,
    cause: Option<FailureCause>,
    next_id: Option<String>,
    /// When it was delivered to what may be a content filter, and with what size.
    to_filter: Option<(DateTime<Utc>, u64)>,
}

impl Email {
    pub(super) fn new(id: &str, line: u64, at: DateTime<Utc>) -> Self {
        Self {
            id: id.to_owned(),
            line,
            arrived_at: at,
            ..Self::default()
        }
    }

    pub(super) fn with_targets(self, targets: Vec<Target>) -> Self {
        Self { targets, ..self }
    }

    pub(super) fn apply(&mut self, event: Event<'_>, at: DateTime<Utc>) {
        match event {
            Event::Opened { requeued_from } => self.requeued_from = requeued_from.map(Into::into),
            Event::MessageId(id) => self.message_id = Some(id.to_owned()),
            Event::Queued { from, size } => {
                (self.is_accepted, self.from, self.size) = (true, Some(from.to_owned()), size);
            }
            Event::Attempt(attempt) => self.record_attempt(&attempt, at),
            Event::Rejected => self.is_dropped = true,
            Event::Expired => {
                self.is_accepted = true;
                self.give_up();
            }
            Event::Deleted => self.give_up(),
            // The queue manager removes no email that has an address left to try.
            Event::DeletedOrRemoved if self.is_accepted => self.give_up(),
            Event::DeletedOrRemoved | Event::Removed => {}
        }
    }

    fn record_attempt(&mut self, attempt: &Attempt<'_>, at: DateTime<Utc>) {
        self.is_accepted = true;
        self.arrived_at = self.arrived_at.min(at - attempt.delay);
        let is_delivered = attempt.delivery == Delivery::Delivered;
        let code = Some(attempt.code).filter(|code| code.starts_with(['4', '5']));
        let size = self.size.filter(|_| is_delivered && attempt.is_local);
        let target = Target {
            to: normalize_recipient(attempt.to),
            recipient: normalize_recipient(attempt.recipient),
            at,
            delivery: attempt.delivery,
            code: code.and_then(error_code::clean),
            cause: attempt.cause,
            next_id: attempt.next_id.map(Into::into),
            to_filter: size.map(|size| (at, size)),
        };
        self.targets.retain(|earlier| !earlier.is_same(&target));
        self.targets.reserve_exact(1);
        self.targets.push(target);
    }

    fn give_up(&mut self) {
        self.is_dropped = true;
        for target in &mut self.targets {
            if target.delivery == Delivery::Forwarded {
                target.delivery = Delivery::Undelivered;
            }
        }
    }

    /// Whether the log says that this email became `later`.
    fn names(&self, later: &Self) -> bool {
        let is_next = |target: &Target| target.next_id.as_ref() == Some(&later.id);
        later.requeued_from.as_ref() == Some(self.later_id.as_ref().unwrap_or(&self.id))
            || self.targets.iter().any(is_next)
    }

    /// Whether `later` has returned from a filter that does not report queue ids.
    fn was_filtered_into(&self, later: &Self) -> bool {
        self.targets.iter().any(|target| {
            let has_recipient = match &later.targets[..] {
                [] => later.message_id.as_deref().and_then(send_key).is_some(),
                targets => targets.iter().any(|it| target.continues_as(it)),
            };
            let sizes = target.to_filter.zip(later.size);
            sizes.is_some_and(|((at, size), later_size)| {
                has_recipient
                    && later_size.saturating_sub(size) >= MIN_RECEIVED_HEADER
                    && (later.arrived_at - at).abs() <= MAX_FILTER_TIME
            })
        })
    }

    /// Replaces the results for the addresses that were handed on to `later`.
    fn continue_as(&mut self, later: Self) {
        let mut inherited = later.targets.clone();
        for target in &mut inherited {
            if let Some(source) = self.targets.iter().find(|it| it.continues_as(target)) {
                target.recipient.clone_from(&source.recipient);
            }
        }
        (self.targets).retain(|own| !later.targets.iter().any(|it| own.continues_as(it)));
        for target in &mut self.targets {
            let is_handed_on = match &target.next_id {
                Some(next_id) => *next_id == later.id,
                None => target.to_filter.is_some() && later.targets.is_empty(),
            };
            if is_handed_on {
                target.delivery = Delivery::Accepted;
            }
        }
        self.targets.extend(inherited);
        self.is_accepted |= later.is_accepted;
        self.later_id = Some(later.id);
    }

    fn add_records(mut self, records: &mut Vec<RelayRecord>) {
        let record = LogRecord {
            reference: self.message_id.as_deref().and_then(send_key),
            provider_id: Some(self.id),
            from: self.from.filter(|from| !from.is_empty()),
            text: self.message_id,
            at: self.arrived_at,
            rejected: !self.is_accepted,
            delivery: match self.is_dropped {
                true => Some(Delivery::Undelivered),
                false => self.is_accepted.then_some(Delivery::Accepted),
            },
            ..LogRecord::default()
        };
        let line = self.line;
        if self.targets.is_empty() {
            records.extend(record.text.is_some().then_some(RelayRecord {
                line,
                record,
                delivered_at: None,
            }));
            return;
        }
        self.targets.sort_by(|a, b| a.recipient.cmp(&b.recipient));
        for targets in self.targets.chunk_by(|a, b| a.recipient == b.recipient) {
            // A member of an alias that does not exist says nothing about the alias.
            let is_own_address = matches!(targets, [only] if only.to == only.recipient);
            let results = targets.iter().map(|target| {
                match target.delivery == Delivery::Bounced && !is_own_address {
                    true => (Delivery::Undelivered, &target.code, target.cause),
                    false => (target.delivery, &target.code, target.cause),
                }
            });
            let (delivery, code, cause) =
                results.max().unwrap_or((Delivery::Accepted, &None, None));
            let deferred = || (delivery == Delivery::Forwarded).then(|| DEFERRED.to_owned());
            let record = LogRecord {
                to: Some(targets[0].recipient.clone()),
                delivery: Some(delivery),
                error_code: code.clone().or_else(deferred),
                cause: FailureCause::of(delivery, cause),
                ..record.clone()
            };
            let delivered = targets
                .iter()
                .filter(|it| it.delivery == Delivery::Delivered);
            let delivered_at = delivered.map(|it| it.at).max();
            records.push(RelayRecord {
                line,
                record,
                delivered_at,
            });
        }
    }
}

impl Target {
    fn is_same(&self, other: &Self) -> bool {
        self.to == other.to && self.recipient == other.recipient
    }

    fn continues_as(&self, later: &Self) -> bool {
        self.to == later.recipient || self.is_same(later)
    }
}

/// The records of these emails, in the order of their lines.
pub(super) fn records(mut emails: Vec<Email>) -> Vec<RelayRecord> {
    emails.sort_by(|a, b| (&a.message_id, a.line).cmp(&(&b.message_id, b.line)));
    let (mut records, mut relatives) = (Vec::new(), Vec::<Email>::new());
    for email in emails {
        let is_relative = |it: &Email| it.message_id.is_some() && it.message_id == email.message_id;
        if !relatives.last().is_some_and(is_relative) {
            (relatives.drain(..)).for_each(|it| it.add_records(&mut records));
        }
        let start = relatives.len().saturating_sub(MAX_RELATIVES);
        let near = &mut relatives[start..];
        // The line that names a re-injection may be the first in the log.
        if let Some(later) = near.iter_mut().find(|it| email.names(it)) {
            let reinjected = std::mem::replace(later, email);
            later.continue_as(reinjected);
            continue;
        }
        let named = near.iter().rposition(|it| it.names(&email));
        match named.or_else(|| near.iter().rposition(|it| it.was_filtered_into(&email))) {
            Some(earlier) => near[earlier].continue_as(email),
            None => relatives.push(email),
        }
    }
    (relatives.into_iter()).for_each(|it| it.add_records(&mut records));
    records.sort_by_key(|record| record.line);
    records
}
