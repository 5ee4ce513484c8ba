//! Collects the lines of each queue id, in bounded memory. Pure.

use std::collections::{HashMap, HashSet};
use std::mem;

use chrono::{DateTime, Utc};

use super::email::{Email, RelayRecord, records};
use super::event::Event;

/// The most emails and addresses that are kept, at about 300 bytes each. Beyond that, the older emails are reported as
/// they are, and their later lines match by queue id.
const MAX_KEPT: usize = 20_000;

/// The addresses of an email that are kept together.
const MAX_ADDRESSES: usize = 1000;

/// How many finished emails are kept, because a content filter may yet return them.
const RECENT_EMAILS: usize = 1000;

/// The most bytes of a host name that tell hosts apart.
const MAX_HOST: usize = 255;

#[derive(Default)]
pub(super) struct Queue {
    /// By host and queue id.
    open: HashMap<String, Email>,
    /// The latest last.
    finished: Vec<Email>,
}

impl Queue {
    pub(super) fn apply(
        &mut self,
        (host, id): (&str, &str),
        event: Event<'_>,
        line: u64,
        at: DateTime<Utc>,
    ) {
        let key = |id: &str| format!("{} {id}", &host[..host.floor_char_boundary(MAX_HOST)]);
        let mut email = self.open.remove(&key(id));
        // Postfix reuses queue ids, and logs no end for an email that it did not accept.
        let is_reused = |email: &mut Email| {
            matches!(event, Event::Opened { .. })
                || matches!(event, Event::MessageId(_))
                    && (email.is_accepted || email.message_id.is_some())
        };
        self.finished.extend(email.take_if(is_reused));
        let mut email = email.unwrap_or_else(|| Email::new(id, line, at));
        if let Event::Attempt(attempt) = &event
            && let Some(next_id) = attempt.next_id.filter(|_| email.message_id.is_none())
        {
            // It arrived before the log begins, but the copy that a filter returns has its Message-ID.
            let recent = self.finished.iter().rev().take(RECENT_EMAILS);
            let mut known = self.open.get(&key(next_id)).into_iter().chain(recent);
            let next = known.find(|next| next.id == next_id);
            email.message_id = next.and_then(|next| next.message_id.clone());
        }
        let is_last = matches!(
            event,
            Event::Removed | Event::Deleted | Event::DeletedOrRemoved
        );
        email.apply(event, at);
        if is_last {
            self.finished.push(email);
            return;
        }
        if email.targets.len() >= MAX_ADDRESSES {
            let targets = mem::take(&mut email.targets);
            self.finished.push(email.clone().with_targets(targets));
        }
        self.open.insert(key(id), email);
    }

    /// The records of the emails that later lines cannot change, and of those beyond [`MAX_KEPT`].
    pub(super) fn take_settled(&mut self) -> Vec<RelayRecord> {
        let old = self.finished.len().saturating_sub(RECENT_EMAILS);
        let mut settled: Vec<Email> = self.finished.drain(..old).collect();
        let unsettled = self.open.values().chain(&self.finished);
        let unsettled: HashSet<&String> = unsettled.flat_map(|it| &it.message_id).collect();
        let has_relative = |it: &mut Email| it.message_id.iter().any(|id| unsettled.contains(id));
        let waiting: Vec<Email> = settled.extract_if(.., has_relative).collect();
        self.finished.splice(..0, waiting);
        let sizes = self.open.values().chain(&self.finished);
        let mut sizes: Vec<_> = sizes.map(|it| (it.line, 1 + it.targets.len())).collect();
        let mut kept: usize = sizes.iter().map(|(_, size)| size).sum();
        if kept > MAX_KEPT {
            sizes.sort_unstable();
            let last_dropped = sizes.iter().find(|(_, size)| {
                kept -= size;
                kept <= MAX_KEPT * 3 / 4
            });
            let is_old = |email: &Email| last_dropped.is_some_and(|(line, _)| email.line <= *line);
            settled.extend(self.open.extract_if(|_, it| is_old(it)).map(|(_, it)| it));
            settled.extend(self.finished.extract_if(.., |it| is_old(it)));
        }
        records(settled)
    }

    /// The remaining records, at the end of the log.
    pub(super) fn take_all(&mut self) -> Vec<RelayRecord> {
        let Self { open, mut finished } = mem::take(self);
        finished.extend(open.into_values());
        records(finished)
    }
}
