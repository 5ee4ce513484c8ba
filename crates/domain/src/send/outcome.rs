//! The outcome of one send attempt, and the result of one lookup.
//!
//! An outcome is classified by how far the request got, never by "an error happened":
//! see the table in `nuncio_provider::client`.

use std::fmt;
use std::time::Duration;

use crate::evidence::capability::Dedupe;
use crate::evidence::log_record::{LogRecord, RecordMeaning};
use crate::message::notification::Notification;
use crate::sanitize::redact_message;
use crate::stored_text;

/// The outcome of one send attempt.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Outcome {
    /// The provider has it, and its response proves that.
    Accepted {
        /// The provider's own id for the message, where it gave one.
        provider_id: Option<String>,
        /// The response says that an earlier request under this key had been accepted.
        already: bool,
    },
    /// The provider permanently refused this message.
    Refused {
        /// The recipient has opted out.
        opted_out: bool,
        /// What the response blames: see [`super::attribution`].
        blames: Blame,
        /// See [`super::error_code`].
        error_code: Option<String>,
        /// The provider's message, sanitized and truncated.
        text: String,
    },
    /// Certainly had no effect; another try may.
    NotSent {
        /// Why nothing happened.
        cause: NotSent,
        /// How long the provider asked us to wait.
        retry_after: Option<Duration>,
        /// The provider's or the network's message, sanitized and truncated.
        text: String,
    },
    /// May or may not have had an effect.
    Unknown {
        /// Why the effect is unknown.
        cause: Doubt,
        /// When the provider expects to know the result. After a timeout: how long its response is still awaited.
        check_after: Option<Duration>,
        /// The provider's or the network's message, sanitized and truncated.
        text: String,
    },
}

/// What a refusal is about.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Blame {
    /// The number or mailbox does not exist, or cannot receive.
    Recipient,
    /// The message. So does an opt-out, or a fraud or spam guard, which another provider must not bypass.
    Message,
    /// This provider cannot carry the message, but another may: its destination, its own sender or its size.
    Route,
    /// Nothing recognizable, so it may be the account.
    Unknown,
}

/// Defines an enum of codes, each beside the name under which it is stored, measured and shown.
#[macro_export]
macro_rules! codes {
    ($(#[$doc:meta])* $kind:ident { $($(#[$why:meta])* $cause:ident = $name:literal,)* }) => {
        $(#[$doc])*
        #[derive(Clone, Copy, Debug, PartialEq, Eq, Hash, PartialOrd, Ord)]
        pub enum $kind { $($(#[$why])* $cause,)* }

        impl $kind {
            /// Every code, in the order of declaration.
            pub const ALL: [Self; [$($name),*].len()] = [$(Self::$cause),*];

            /// The name of the code.
            #[must_use]
            pub const fn as_str(self) -> &'static str {
                match self { $(Self::$cause => $name,)* }
            }

            /// Reads a name written by `as_str`. If codes share it, this is the first.
            #[must_use]
            pub fn from_name(name: &str) -> Option<Self> {
                Self::ALL.into_iter().find(|code| code.as_str() == name)
            }
        }

        impl fmt::Display for $kind {
            fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
                f.write_str(self.as_str())
            }
        }
    };
}
pub use codes;

codes! {
    /// Why an attempt certainly had no effect.
    #[derive(serde::Serialize, serde::Deserialize)]
    #[serde(rename_all = "snake_case")]
    NotSent {
        /// DNS, connect or the TLS handshake failed: no byte of the request was sent.
        Unreachable = "unreachable",
        /// Too many requests, from a provider that says such a request was not processed.
        Throttled = "throttled",
        /// The provider documents this response as "not processed".
        NotProcessed = "not_processed",
        /// The same for a reason that is the recipient's, such as a full mailbox. The provider works.
        Deferred = "not_processed",
        /// The account, not the message, was refused: bad credentials, suspended, wrong URL, redirect.
        Account = "account_refused",
        /// Refused, and only other messages can show whether the account is at fault: see [`super::attribution`].
        Unattributed = "account_refused",
        /// One of a run of equal refusals, which shows that the account is at fault. Only the breaker sees this cause.
        RefusalRun = "account_refused",
        /// A spare refused it for its account's limits, and a provider that was skipped can still send it.
        AccountLimit = "account_refused",
        /// No request can be built for it with the present configuration.
        Unrenderable = "no_form",
        /// The provider is unavailable: no request was made.
        Unavailable = "provider_closed",
        /// An operator has paused the channel: no request was made.
        Paused = "channel_paused",
        /// It was to be resent while in doubt, but its provider was removed from the channel. No other provider may
        /// send it.
        ProviderLeft = "provider_left",
        /// The channel's `only_to` excludes the recipient: no request was made.
        NotInOnlyTo = "not_in_only_to",
        /// `regions` excludes the recipient: no request was made.
        OutsideRegions = "outside_regions",
        /// An operator has blocked a range with the recipient: no request was made.
        RangeBlocked = "blocked_range",
        /// The recipient has had the messages that `per_recipient` allows: no request was made.
        OverRecipientLimit = "over_recipient_limit",
        /// Requests in flight hold the rest of the recipient's `per_recipient` quota: no request was made.
        RecipientLimitPending = "recipient_limit_pending",
        /// The channel's `budget` is exhausted: no request was made.
        OverBudget = "over_budget",
        /// The recipient has had the messages of this stream that `per_stream` allows: no request was made.
        OverStreamLimit = "over_stream_limit",
        /// The channel's `send_window` or the message's `hours` are closed: no request was made.
        OutsideWindow = "outside_send_window",
        /// Every provider that could send this notification is unavailable, although others of the channel may not be:
        /// no request was made.
        NoRoute = "no_route",
        /// The recipient was sent the same text a moment ago, under another key: no request was made.
        SameText = "same_text",
        /// The same text is in flight to the same recipient under another key: no request was made.
        SameTextInFlight = "same_text_under_way",
        /// The recipient was put on the suppression list after the claim: no request was made.
        Suppressed = "suppressed",
        /// A newer notification of its stream was claimed meanwhile: no request was made.
        Superseded = "superseded",
        /// The recipient has a newer message, which stops the resend of `resend_absent`: no request was made.
        Replaced = "replaced",
        /// Its key was cancelled after the claim: no request was made.
        Cancelled = "cancelled",
        /// This version cannot decode the stored content: no request was made.
        Undecodable = "undecodable",
        /// It expired after the claim: no request was made.
        TooOld = "too_old",
        /// The lease would have ended before the request could: no request was made.
        LeaseTooShort = "lease_too_short",
        /// A statement that must precede the request failed: no request was made.
        LedgerError = "lease_too_short",
        /// The rate limit, the uplink or the memory for attachments stayed exhausted: no request was made.
        NoCapacity = "lease_too_short",
        /// The worker began to shut down before the request.
        ShuttingDown = "shutting_down",
    }
}

codes! {
    /// Why an attempt's effect is not known.
    #[derive(serde::Serialize, serde::Deserialize)]
    #[serde(rename_all = "snake_case")]
    Doubt {
        /// No complete response within the request timeout.
        Timeout = "timeout",
        /// The connection ended after the request's first byte was written.
        ConnectionLost = "connection_lost",
        /// A response that says nothing about the message, such as 500, 502 or 504.
        ServerError = "server_error",
        /// A response that no rule matches: a success status without the required proof, or an unknown refusal. This is
        /// a configuration fault that a resend would meet again, so at-least-once resends only through a spare, and once.
        Unclassified = "unintelligible",
        /// The provider says an earlier request under this key is still being worked on.
        InProgress = "in_progress",
        /// The provider says this key was used with another body: our own bug.
        KeyMismatch = "key_mismatch",
        /// The provider replays a stored failure, and will for as long as it remembers the key.
        ReplayedFailure = "replayed_failure",
        /// The worker that held the claim never reported an outcome.
        WorkerLost = "worker_lost",
        /// The ledger was restored, and it may have been sent in the gap: see [`crate::evidence::gap`].
        LedgerRestored = "ledger_restored",
    }
}

impl Doubt {
    /// Whether the provider caused it, rather than nuncio or its database.
    #[must_use]
    pub const fn blames_provider(self) -> bool {
        !matches!(
            self,
            Self::WorkerLost | Self::LedgerRestored | Self::KeyMismatch
        )
    }
}

impl NotSent {
    /// Whether the attempt counts against `max_sends`. Requests never made and faults that affect all messages do not.
    #[must_use]
    pub const fn uses_attempt(self) -> bool {
        matches!(self, Self::NotProcessed | Self::Deferred)
    }

    /// Whether the provider may have received the request, and with it the send key.
    #[must_use]
    pub const fn reached_provider(self) -> bool {
        matches!(
            self,
            Self::Throttled
                | Self::NotProcessed
                | Self::Deferred
                | Self::Account
                | Self::Unattributed
                | Self::RefusalRun
                | Self::AccountLimit
        )
    }

    /// Whether the cause blocks all claims while it lasts, so that the row can stay due without a backoff.
    #[must_use]
    pub const fn blocks_all_claims(self) -> bool {
        matches!(self, Self::Unavailable | Self::Paused | Self::OverBudget)
    }

    /// Whether it is a wait that a setting asks for, and therefore no sign of trouble.
    #[must_use]
    pub const fn is_planned_wait(self) -> bool {
        matches!(self, Self::OutsideWindow | Self::OverStreamLimit)
    }

    /// Whether the cause is specific to this provider, so that another might succeed.
    #[must_use]
    pub const fn is_provider_specific(self) -> bool {
        matches!(
            self,
            Self::Unreachable
                | Self::Throttled
                | Self::NotProcessed
                | Self::Deferred
                | Self::Account
                | Self::Unattributed
                | Self::RefusalRun
                | Self::AccountLimit
                | Self::Unrenderable
                | Self::Unavailable
        )
    }
}

impl Outcome {
    /// An attempt without effect, for which the provider asked for no pause.
    #[must_use]
    pub const fn not_sent(cause: NotSent, text: String) -> Self {
        Self::NotSent {
            cause,
            retry_after: None,
            text,
        }
    }

    /// Whether the provider, or the connection to it, failed. Throttling and the refusal of a message are not failures.
    #[must_use]
    pub fn is_failed_request(&self) -> bool {
        match self {
            Self::NotSent { cause, .. } => {
                *cause == NotSent::Unreachable
                    || cause.reached_provider() && *cause != NotSent::Throttled
            }
            Self::Unknown { cause, .. } => cause.blames_provider(),
            Self::Accepted { .. } | Self::Refused { .. } => false,
        }
    }

    /// Adds the provider's error code to a refusal.
    #[must_use]
    pub fn with_error_code(mut self, code: &str) -> Self {
        if let Self::Refused { error_code, .. } = &mut self {
            *error_code = super::error_code::clean(code);
        }
        self
    }

    /// Interprets the outcome of a replay. A provider that replays its first response also refused the first request.
    /// Others may check the recipient before the key, so their refusal says nothing about the first request. Nor does
    /// one that may be the account's or the route's, which any provider may check before the key.
    #[must_use]
    pub fn of_replay(self, dedupe: &Dedupe) -> Self {
        match self {
            Self::Refused {
                blames: Blame::Unknown | Blame::Route,
                text,
                ..
            } => Self::NotSent {
                cause: NotSent::Unattributed,
                retry_after: None,
                text,
            },
            Self::Refused { text, .. } if !matches!(dedupe, Dedupe::Replay { .. }) => {
                Self::Unknown {
                    cause: Doubt::ReplayedFailure,
                    check_after: None,
                    text,
                }
            }
            Self::Accepted { .. }
            | Self::Refused { .. }
            | Self::NotSent { .. }
            | Self::Unknown { .. } => self,
        }
    }

    /// Redacts [recipient and content](redact_message) from the provider's message.
    #[must_use]
    pub fn redacted(mut self, notification: &Notification) -> Self {
        match &mut self {
            Self::Accepted { .. } => {}
            Self::Refused { text, .. }
            | Self::NotSent { text, .. }
            | Self::Unknown { text, .. } => {
                *text = redact_message(text, &notification.to, &notification.content);
            }
        }
        self
    }
}

/// A response that no rule matches, as stored for reclassification.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct UnclassifiedResponse {
    /// HTTP status.
    pub status: u16,
    /// One name and value per line.
    pub headers: String,
    /// The start of the body, sanitized.
    pub body: String,
}

/// Every name that [`label`] returns.
pub fn labels() -> impl Iterator<Item = &'static str> {
    let from_response = ["accepted", "accepted_already", "refused", "opted_out"].into_iter();
    let not_sent = NotSent::ALL.iter().map(|cause| cause.as_str());
    from_response
        .chain(not_sent)
        .chain(Doubt::ALL.iter().map(|cause| cause.as_str()))
}

/// An outcome's metric label.
#[must_use]
pub fn label(outcome: &Outcome) -> &'static str {
    match outcome {
        Outcome::Accepted { already: false, .. } => "accepted",
        Outcome::Accepted { already: true, .. } => "accepted_already",
        Outcome::Refused {
            opted_out: false, ..
        } => "refused",
        Outcome::Refused {
            opted_out: true, ..
        } => "opted_out",
        Outcome::NotSent { cause, .. } => cause.as_str(),
        Outcome::Unknown { cause, .. } => cause.as_str(),
    }
}

/// The provider's message, and a description of the outcome for the history.
#[must_use]
pub fn describe(outcome: &Outcome) -> (&str, String) {
    let join = stored_text::with_provider_text;
    match outcome {
        Outcome::Accepted { already: true, .. } => ("", "the provider has it already".into()),
        Outcome::Accepted { .. } => ("", "accepted".into()),
        Outcome::Refused {
            opted_out: true,
            text,
            ..
        } => (text, join("refused, the recipient opted out", text)),
        Outcome::Refused { text, .. } => (text, join("refused", text)),
        Outcome::NotSent { cause, text, .. } => (text, join(describe_not_sent(*cause), text)),
        Outcome::Unknown { cause, text, .. } => {
            let description = format!("in doubt, {}", describe_doubt(*cause));
            (text, join(&description, text))
        }
    }
}

fn describe_not_sent(cause: NotSent) -> &'static str {
    match cause {
        NotSent::Unreachable => "not sent, the provider could not be reached",
        NotSent::Throttled => "not sent, the provider is rate limiting",
        NotSent::NotProcessed => "not sent, the provider did not process it",
        NotSent::Deferred => "not sent, the provider deferred the recipient",
        NotSent::Account | NotSent::RefusalRun => "not sent, the provider refuses the account",
        NotSent::Unattributed => "not sent, the provider refuses this message or the account",
        NotSent::AccountLimit => "not sent, the spare refuses it for the limits of its account",
        NotSent::Unrenderable => "not sent, no request can be built for it with this configuration",
        NotSent::Unavailable => "not sent, the provider is unavailable",
        NotSent::Paused => "not sent, the channel is paused",
        NotSent::ProviderLeft => "not sent again",
        NotSent::OverBudget => "not sent, the channel's budget is exhausted",
        NotSent::NoRoute => "not sent, every provider that can send it is unavailable",
        NotSent::NotInOnlyTo
        | NotSent::OutsideRegions
        | NotSent::RangeBlocked
        | NotSent::OverRecipientLimit
        | NotSent::RecipientLimitPending
        | NotSent::OverStreamLimit
        | NotSent::OutsideWindow
        | NotSent::SameText
        | NotSent::SameTextInFlight
        | NotSent::Suppressed
        | NotSent::Superseded
        | NotSent::Replaced
        | NotSent::Cancelled
        | NotSent::Undecodable => "not sent",
        NotSent::TooOld => "not sent, too old",
        NotSent::LeaseTooShort
        | NotSent::LedgerError
        | NotSent::NoCapacity
        | NotSent::ShuttingDown => "not sent, no request was made",
    }
}

/// A cause of doubt, as part of a sentence.
#[must_use]
pub fn describe_doubt(cause: Doubt) -> &'static str {
    match cause {
        Doubt::Timeout => "no complete response within the request timeout",
        Doubt::ConnectionLost => "the connection was lost after the request had begun",
        Doubt::ServerError => "the provider's error does not say whether it was sent",
        Doubt::Unclassified => "no configured rule matches the provider's response",
        Doubt::InProgress => "the provider is still processing an earlier request",
        Doubt::KeyMismatch => {
            "the provider has seen this send key with another body, which is a bug in nuncio"
        }
        Doubt::ReplayedFailure => "the provider repeats a stored failure for this send key",
        Doubt::WorkerLost => "the worker that was sending it did not report a result",
        Doubt::LedgerRestored => {
            "the ledger was restored, and it is unknown what was sent in the gap"
        }
    }
}

/// The result of looking up one notification in the provider's log.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum LookupResult {
    /// The accepted messages that are ours, at least one.
    Found(Vec<LogRecord>),
    /// There is none, and this record [forbids a resend](RecordMeaning::forbids_resend).
    Refused(Box<LogRecord>),
    /// The lookup succeeded, and found no record of ours or only [retryable](RecordMeaning::Retryable) ones.
    Absent,
    /// The lookup failed. Never equivalent to [`Self::Absent`].
    Failed {
        /// How long the provider asked us to wait.
        retry_after: Option<Duration>,
        /// What went wrong, sanitized and truncated.
        text: String,
    },
}

impl LookupResult {
    /// What the records of a notification's requests say. An accepted record outranks a failed one.
    #[must_use]
    pub fn of(records: Vec<LogRecord>) -> Self {
        let (sent, failed): (Vec<_>, Vec<_>) = records
            .into_iter()
            .partition(|it| it.meaning() == RecordMeaning::Sent);
        if !sent.is_empty() {
            return Self::Found(sent);
        }
        failed
            .into_iter()
            .filter(|it| it.meaning().forbids_resend())
            .max_by_key(|it| (it.opted_out, it.meaning(), it.at))
            .map_or(Self::Absent, |record| Self::Refused(record.into()))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_a_replays_refusal_of_the_message_shows_that_the_first_request_was_refused() {
        let window = Duration::from_mins(1);
        for (blames, expected) in [
            (Blame::Recipient, "refused"),
            (Blame::Message, "refused"),
            (Blame::Route, "account_refused"),
            (Blame::Unknown, "account_refused"),
        ] {
            let refusal = Outcome::Refused {
                opted_out: false,
                blames,
                error_code: None,
                text: String::new(),
            };
            let outcome = refusal.of_replay(&Dedupe::Replay { window });
            assert_eq!(label(&outcome), expected, "{blames:?}");
        }
    }
}
