//! Attributes a refusal to the account or to the message.
//!
//! The response is only a hint: a relay reports its daily limit like spam, and Twilio an unsupported destination like
//! an invalid sender. What the provider does with other messages decides. Refusals that are known to be about the
//! recipient have no [`Hint`] and never get here, so a list of bad numbers cannot trip the breaker.
//!
//! A *run* is the same refusal for five recipients in a row, and suggests that the account is at fault. A message gets
//! a *strike* when it is refused again although the provider has accepted another message in between, which suggests
//! that the message is at fault. A message fails once it is blamed and every provider has refused it.
//!
//! | the response blames | the breaker trips | the message is blamed |
//! |---|---|---|
//! | the route, or the message's own sender | never | at once |
//! | nothing recognizable | after a run | at once without a run; else after 2 strikes, or after 15 min of refusals |
//! | the channel's sender, under any display name | after a run, if nothing was accepted for 15 min | after 1 strike; if 5 recipients got the error, only after 15 min |
//! | the account | at once, unless the message has a strike | after 2 strikes, unless 5 recipients got the error within 15 min |
//!
//! A rolling quota lets some messages through and refuses others. So when the provider accepts a message that it had
//! refused, strikes are ignored for 15 min.
//!
//! After a run, a probe from another channel or with other content is preferred. If the provider accepts that probe,
//! the same refusal cannot trip the breaker for 15 min, so a rejected campaign does not block the provider.
//!
//! A refusal makes a message in doubt fail only if the request was a replay, and the provider refused the recipient or
//! the content.

use std::time::Duration;

use super::outcome::{Blame, NotSent, Outcome};
use crate::stored_text;

/// Different recipients with an equal refusal, and no acceptance in between, that make a run. Up to one fewer fail
/// before an unknown account fault is recognized. A shorter run would often be chance.
pub const RUN_LENGTH: u32 = 5;

/// How long an ambiguous refusal may hold a message or a provider, and how long evidence counts as recent.
pub const WINDOW: Duration = Duration::from_mins(15);

/// The longest pause after a run. The provider may well accept other messages, which wait this long.
pub const MAX_RUN_PAUSE: Duration = Duration::from_secs(4);

/// Words of a response that count for its signature. Diagnostics that differ per request come later.
const SIGNATURE_WORDS: usize = 10;

/// What the response itself suggests.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Hint {
    /// Credentials, credit or quota.
    Account,
    /// The channel's sender, which may be invalid for all messages or only for this one.
    Sender,
    /// The message, for no reason that is known to be its own.
    Ambiguous,
    /// The message, at this provider only.
    Route,
}

impl Hint {
    /// `None` if the outcome needs no attribution.
    #[must_use]
    pub fn of(outcome: &Outcome) -> Option<Self> {
        match outcome {
            Outcome::NotSent {
                cause: NotSent::Account,
                ..
            } => Some(Self::Account),
            Outcome::NotSent {
                cause: NotSent::Unattributed,
                ..
            } => Some(Self::Sender),
            Outcome::Refused {
                blames: Blame::Unknown,
                ..
            } => Some(Self::Ambiguous),
            Outcome::Refused {
                blames: Blame::Route,
                ..
            } => Some(Self::Route),
            Outcome::Accepted { .. }
            | Outcome::Refused { .. }
            | Outcome::NotSent { .. }
            | Outcome::Unknown { .. } => None,
        }
    }
}

/// What all workers have seen of one provider and one [`signature`], including the refusal at hand.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct RefusalHistory {
    /// How long ago this message was first refused, if it was refused before.
    pub refused_for: Option<Duration>,
    /// How often this message was refused again after another had been accepted.
    pub strikes: u32,
    /// Recipients first refused since the last acceptance.
    pub consecutive_recipients: u32,
    /// Recipients refused within the [`WINDOW`].
    pub recent_recipients: u32,
    /// The provider accepted some message within the window.
    pub recently_accepted: bool,
    /// Within the window it accepted a message that it had refused: the refusal comes and goes, like a rolling quota.
    pub transient: bool,
    /// The age of the run that tripped the breaker, if nothing was accepted since.
    pub run_age: Option<Duration>,
    /// A run tripped the breaker within the window, and an acceptance ended it.
    pub run_ended: bool,
}

/// Whose fault a refusal is.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Attribution {
    /// The account's, as the response says. Trips the breaker.
    Account,
    /// The account's, judging by a run of equal refusals. Trips the breaker.
    Run,
    /// Not known yet. The message fails over or is retried, and the provider stays available.
    Undecided,
    /// The message's, at this provider: it goes to the next one, or else fails.
    Message,
    /// The message's, as the response says. It fails.
    Isolated,
}

/// Attributes one refusal. `is_probe`: the provider was unavailable already.
#[must_use]
pub fn attribute(hint: Hint, history: &RefusalHistory, is_probe: bool) -> Attribution {
    let is_isolated = |strikes| history.strikes >= strikes && !history.transient;
    let is_run = history.run_age.is_some() || history.consecutive_recipients >= RUN_LENGTH;
    let timed_out = history.refused_for.max(history.run_age) >= Some(WINDOW);
    match hint {
        // An exhausted quota must never fail a backlog, even if it lets a message through now and then.
        Hint::Account if is_probe || history.recent_recipients >= RUN_LENGTH => {
            Attribution::Account
        }
        Hint::Account if is_isolated(2) => Attribution::Message,
        Hint::Account if is_isolated(1) => Attribution::Undecided,
        Hint::Account => Attribution::Account,

        // Many recipients suggest a wrong `from`: give the operator time to correct it before the backlog fails.
        Hint::Sender if is_isolated(1) && (history.recent_recipients < RUN_LENGTH || timed_out) => {
            Attribution::Message
        }
        Hint::Sender if is_run && !history.recently_accepted => Attribution::Run,
        Hint::Sender => Attribution::Undecided,

        Hint::Ambiguous if is_isolated(2) || timed_out => Attribution::Message,
        // The provider accepts other messages and none of these: a rejected campaign.
        Hint::Ambiguous if history.run_ended && !history.transient => Attribution::Undecided,
        Hint::Ambiguous if is_run => Attribution::Run,
        Hint::Ambiguous if history.refused_for.is_some() || history.transient => {
            Attribution::Undecided
        }
        Hint::Ambiguous => Attribution::Isolated,

        Hint::Route => Attribution::Message,
    }
}

impl Attribution {
    /// The outcome to [settle](super::settle::settle) the message with. `has_alternative`: one of the channel's other
    /// providers has not refused it. `is_bound`: it is in doubt, and cannot fail over.
    #[must_use]
    pub fn apply(self, outcome: Outcome, is_bound: bool, has_alternative: bool) -> Outcome {
        let is_final =
            self == Self::Isolated || self == Self::Message && (is_bound || !has_alternative);
        match outcome {
            Outcome::NotSent { text, .. } if is_final => Outcome::Refused {
                opted_out: false,
                // The response blamed the sender or the account, so its code says nothing about the recipient.
                blames: Blame::Route,
                error_code: stored_text::response_code(&text),
                text: format!("{text} (the provider accepts other messages)"),
            },
            // A bound one returns to the resolver, as after any refusal.
            Outcome::Refused { text, .. } if !is_final && !is_bound => Outcome::NotSent {
                cause: NotSent::Unattributed,
                retry_after: None,
                text,
            },
            Outcome::Accepted { .. }
            | Outcome::Refused { .. }
            | Outcome::NotSent { .. }
            | Outcome::Unknown { .. } => outcome,
        }
    }
}

/// How long a due probe is reserved for messages that resemble the run less than this one does. Two seconds let every
/// worker learn of the probe and poll its due rows.
#[must_use]
pub const fn probe_delay(same_channel: bool, same_content: bool) -> Duration {
    Duration::from_secs(match (same_channel, same_content) {
        (false, _) => 0,
        (true, false) => 2,
        (true, true) => 3,
    })
}

/// What equal refusals have in common: the leading codes and words, without ids, counters and addresses.
#[must_use]
pub fn signature(text: &str) -> String {
    let is_code =
        |word: &str| word.len() <= 7 && word.chars().all(|c| c.is_ascii_digit() || c == '.');
    let varies = |word: &str| word.contains(|c: char| c.is_ascii_digit() || "@*".contains(c));
    let words = text
        .split([' ', ':', ',', '"', '{', '}'])
        .filter(|word| !word.is_empty());
    let stable = words
        .take(SIGNATURE_WORDS)
        .enumerate()
        .filter(|(index, word)| !varies(word) || *index < 3 && is_code(word));
    stable.map(|(_, word)| word).collect::<Vec<_>>().join(" ")
}

/// Whether a refusal without a documented code is evidently about the recipient.
#[must_use]
pub fn names_recipient(text: &str) -> bool {
    const RECIPIENT: &str = "recipient|destination|number|phone|mobile|msisdn|address|mailbox|user unknown|\
        unknown user|no such user|user not found|does not exist|invalid to |'to'|`to`|\"to\"|valid in to";
    const ACCOUNT: &str = "quota|limit|exceed|too many|credit|balance|suspend|sender|ip address|number of|\
        'from'|`from`|from address|from number";
    let text = text.to_lowercase();
    let has = |phrases: &str| phrases.split('|').any(|phrase| text.contains(phrase));
    has(RECIPIENT) && !has(ACCOUNT)
}

#[cfg(test)]
#[path = "attribution_tests.rs"]
mod tests;
