//! Compares one record with one notification to its recipient, by time, sender and text.
//!
//! | the record's text | from our sender | from an unknown sender | from a sender in `other_senders` |
//! |---|---|---|---|
//! | has the same letters and digits | matches | matches, since `from` may have changed | unrelated |
//! | is redacted or missing | matches | unclear | unrelated |
//! | is truncated, or has a prefix or footer | unclear | unclear | unrelated |
//! | is different | unclear, since the provider may have rewritten it | unrelated if the log also shows one of our senders, and otherwise unclear | unrelated |
//!
//! A sender is ours if it is configured, is the `from` of one of our texts, or appears on a record with a known id. For
//! a redacted record, that id must come from the provider's response.
//!
//! An unclear record does not end doubt. A lookup continues as if it had found nothing, and a listing or an export
//! treats the notification as neither present nor absent. Unless an operator chose the evidence, a listing's redacted
//! record from an unknown sender stays unclear, even if the listing has no other sender.

use std::collections::HashSet;

use chrono::{DateTime, TimeDelta, Utc};

use super::Period;
use super::text::{ComparableText, TextMatch};
use crate::recipient::mailbox::sender_key;

/// How the records of one log are compared.
#[derive(Clone, Debug, Default)]
pub struct MatchRules {
    /// How long before and after its request a record may be dated.
    pub tolerance: (TimeDelta, TimeDelta),
    /// How much later still, if records are dated when they left the provider's queue.
    pub queue_wait: TimeDelta,
    pub senders: Senders,
    /// An operator has chosen this evidence. A text may then be truncated or have a footer, and if the log has only one
    /// sender, that is ours.
    pub is_lenient: bool,
    /// The records are a lookup's, which was made for one notification. A listing has those of every application.
    pub is_lookup: bool,
}

/// A record that names no notification.
#[derive(Clone, Copy, Debug, Default)]
pub struct UnnamedRecord<'a> {
    /// The recipient, in lower case.
    pub to: &'a str,
    pub from: Option<&'a str>,
    /// The text or subject.
    pub text: Option<&'a str>,
    pub at: Option<DateTime<Utc>>,
    /// It has a send key, which must be another ledger's.
    pub has_reference: bool,
    /// The request was refused, because the recipient has opted out.
    pub is_opt_out: bool,
}

/// Whether a record is a notification's.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Ownership {
    /// It has another time, or is another application's.
    Unrelated,
    /// It may be, so the notification is neither present nor absent.
    Possible,
    /// It is, unless another request explains it.
    Matches,
}

impl MatchRules {
    /// Whether a record belongs to a notification with this text and these request times.
    #[must_use]
    pub fn compare(
        &self,
        record: &UnnamedRecord<'_>,
        text: Option<&str>,
        requests: Period,
    ) -> Ownership {
        if !record.is_in(self.window(requests, self.queue_wait)) {
            return Ownership::Unrelated;
        }
        let is_late = !record.is_in(self.window(requests, TimeDelta::zero()));
        let [ours, logged] = [text, record.text].map(|text| text.and_then(ComparableText::new));
        let (sender, text) = (
            self.senders.classify(record.from),
            TextMatch::of(ours.as_ref(), logged.as_ref()),
        );
        match (sender, text) {
            _ if sender.is_foreign(text) => Ownership::Unrelated,
            // The sender may have changed since the request.
            (_, TextMatch::Exact) => Ownership::Matches,
            (_, TextMatch::Different) if is_late => Ownership::Unrelated,
            _ if is_late => Ownership::Possible,
            (SenderMatch::Own, TextMatch::Unknown) if self.senders.is_certain(record.from) => {
                Ownership::Matches
            }
            (SenderMatch::Own, TextMatch::Similar) if self.is_lenient => Ownership::Matches,
            // An opt-out concerns the recipient, whatever the text.
            (SenderMatch::Own, _) if record.is_opt_out => Ownership::Matches,
            // A provider may rewrite a text, for example to shorten its links.
            _ => Ownership::Possible,
        }
    }

    /// The times that a record of these requests can have, if it waited in a queue for up to `wait`.
    #[must_use]
    pub fn window(&self, (first, last): Period, wait: TimeDelta) -> Period {
        (first - self.tolerance.0, last + self.tolerance.1 + wait)
    }

    /// Adds the senders that notifications have certainly `used`, and takes account of all that are `logged`.
    #[must_use]
    pub fn with_senders<'a>(
        mut self,
        used: impl IntoIterator<Item = &'a str>,
        logged: impl IntoIterator<Item = &'a str>,
    ) -> Self {
        let senders = &mut self.senders;
        for key in used.into_iter().filter(|it| !it.is_empty()).map(sender_key) {
            senders.other.remove(&key);
            senders.certain.insert(key.clone());
            senders.own.insert(key);
        }
        let logged: HashSet<String> = logged.into_iter().map(sender_key).collect();
        let knows_no_other = senders.certain.is_empty() && senders.own.is_subset(&logged);
        if logged.len() == 1 && (self.is_lenient || knows_no_other) {
            if self.is_lenient || self.is_lookup {
                senders.certain.extend(logged.iter().cloned());
            }
            senders.own.extend(logged.iter().cloned());
        }
        senders.is_own_logged = !senders.own.is_disjoint(&logged);
        self
    }
}

impl UnnamedRecord<'_> {
    #[must_use]
    pub fn is_in(&self, (start, end): Period) -> bool {
        self.at.is_some_and(|at| (start..=end).contains(&at))
    }
}

/// The known senders of an account, by [`sender_key`].
#[derive(Clone, Debug, Default)]
pub struct Senders {
    own: HashSet<String>,
    /// Those of `own` that do not rest on an inferred match. Another application may have sent the same text, so one such
    /// match must not turn the sender's redacted records into proof.
    certain: HashSet<String>,
    other: HashSet<String>,
    is_own_logged: bool,
}

/// Whose sender a record has, from ours to another application's.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum SenderMatch {
    /// Also for a record without a sender.
    Own,
    /// The log shows no sender of ours to compare it with.
    Unknown,
    /// The log shows our messages under other senders.
    Different,
    /// It is in `other_senders`.
    Declared,
}

impl Senders {
    /// From the keys of the configured senders, and the setting `other_senders`.
    #[must_use]
    pub fn new(own: HashSet<String>, other: &[String]) -> Self {
        let other = other.iter().map(|sender| sender_key(sender)).collect();
        Self {
            certain: own.clone(),
            own,
            other,
            is_own_logged: false,
        }
    }

    #[must_use]
    pub fn classify(&self, sender: Option<&str>) -> SenderMatch {
        match sender.map(sender_key) {
            None => SenderMatch::Own,
            Some(key) if self.other.contains(&key) => SenderMatch::Declared,
            Some(key) if self.own.contains(&key) => SenderMatch::Own,
            Some(_) if self.is_own_logged => SenderMatch::Different,
            Some(_) => SenderMatch::Unknown,
        }
    }

    fn is_certain(&self, sender: Option<&str>) -> bool {
        sender.is_none_or(|it| self.certain.contains(&sender_key(it)))
    }

    /// Adds the sender of a record with a notification's text, or with an id that such a match may have stored, unless it
    /// is declared as another application's.
    pub fn infer_own(&mut self, sender: Option<&str>) {
        if let Some(key) = sender
            .map(sender_key)
            .filter(|key| !self.other.contains(key))
        {
            self.own.insert(key);
            self.is_own_logged = true;
        }
    }
}

impl SenderMatch {
    /// Whether a record with this sender and text is another application's, whatever its time.
    pub(super) fn is_foreign(self, text: TextMatch) -> bool {
        self == Self::Declared || self == Self::Different && text == TextMatch::Different
    }
}
