//! Why a notification was not sent or did not arrive.
//!
//! A reason is a stable code. Where none is recorded, the ledger uses the name of the phase or delivery status.

use super::error_code;
use super::outcome::{Blame, NotSent, Outcome, label};
use crate::evidence::receipt::{Delivery, FailureCause};
use crate::phase::Phase;

/// The reason of a notification that failed without a refusal.
pub const ATTEMPTS_EXHAUSTED: &str = "attempts_exhausted";

/// The reason of an email that the recipient's server has not accepted yet. Its delivery status is `forwarded`.
/// A receipt shows a deferral by having an error code, which is this one if the provider gave none.
/// Also the reason of a request whose recipient the provider deferred.
pub const DEFERRED: &str = "deferred";

/// Parses a code or a reason to filter by.
///
/// # Errors
/// If no stored code can be equal to it.
pub fn parse_filter(text: &str) -> Result<String, String> {
    let expected = "expected a provider's error code such as 30005, or a reason such as refused: the statistics by error list them";
    error_code::clean(text).ok_or_else(|| expected.to_owned())
}

/// A reason and the provider's error code.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Failure {
    /// Such as `refused` or `opted_out`.
    pub reason: &'static str,
    /// See [`error_code`].
    pub code: Option<String>,
    /// Only for a refusal. See [`cause`] for the others.
    pub cause: Option<FailureCause>,
}

impl Failure {
    /// Why a notification enters `phase`, given the outcome of its last request if that is known. `None` if the phase
    /// says it all.
    #[must_use]
    pub fn of(phase: Phase, outcome: Option<&Outcome>) -> Option<Self> {
        let reason = match (phase, outcome) {
            (Phase::Failed, Some(refusal @ Outcome::Refused { .. })) => label(refusal),
            (Phase::Failed, _) => ATTEMPTS_EXHAUSTED,
            (Phase::Suppressed, Some(outcome)) => label(outcome),
            (Phase::Queued | Phase::Sending, Some(Outcome::NotSent { cause, .. }))
                if *cause == NotSent::Deferred =>
            {
                DEFERRED
            }
            (Phase::Queued | Phase::Sending, Some(outcome)) if outcome.is_failed_request() => {
                label(outcome)
            }
            (_, _) => return None,
        };
        let (code, cause) = match outcome {
            Some(Outcome::Refused {
                error_code, blames, ..
            }) => (error_code.clone(), Some(blames.cause())),
            Some(_) | None => (None, None),
        };
        Some(Self {
            reason,
            code,
            cause,
        })
    }
}

impl Blame {
    /// The cause that a receipt with the same meaning has.
    #[must_use]
    pub const fn cause(self) -> FailureCause {
        match self {
            Self::Recipient => FailureCause::Recipient,
            Self::Message => FailureCause::Refused,
            Self::Route => FailureCause::Route,
            Self::Unknown => FailureCause::Unclear,
        }
    }
}

/// Why a notification failed, was suppressed or did not arrive, in terms that are the same for all vendors. `recorded` is
/// the cause of its refusal or receipt.
#[must_use]
pub fn cause(
    phase: Phase,
    delivery: Option<Delivery>,
    reason: Option<&str>,
    recorded: Option<FailureCause>,
) -> Option<FailureCause> {
    match (phase, reason) {
        (Phase::Suppressed, _) => Some(FailureCause::Refused),
        (Phase::Failed, Some(ATTEMPTS_EXHAUSTED)) => Some(FailureCause::Route),
        // Earlier releases record no cause.
        (Phase::Failed, _) => recorded.or(Some(FailureCause::Unclear)),
        // Only a refusal in the provider's log records one.
        (Phase::Unconfirmed, _) => recorded,
        (_, _) => FailureCause::of(delivery?, recorded),
    }
}

/// Whether a repair can cure a `failed` notification, so that nuncio offers to resend it. It cannot if the failure is about
/// the recipient or the content, which a refusal without a `recorded` cause may be.
#[must_use]
pub fn allows_resend(
    reason: Option<&str>,
    recorded: Option<FailureCause>,
    is_account_limit: bool,
) -> bool {
    reason == Some(ATTEMPTS_EXHAUSTED)
        || recorded.is_some_and(FailureCause::allows_resend)
        || is_account_limit
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_failure_can_be_resent_unless_it_is_about_the_recipient_or_the_content() {
        use FailureCause::{Recipient, Refused, Route, Unclear};

        for (reason, recorded, is_account_limit, expected) in [
            (ATTEMPTS_EXHAUSTED, None, false, true),
            ("refused", Some(Route), false, true),
            ("refused", Some(Unclear), false, true),
            ("refused", Some(Refused), true, true),
            ("refused", Some(Refused), false, false),
            ("refused", Some(Recipient), false, false),
            ("refused", None, false, false),
        ] {
            let allows = allows_resend(Some(reason), recorded, is_account_limit);
            assert_eq!(allows, expected, "{reason} {recorded:?}");
        }
    }

    #[test]
    fn whatever_failed_or_was_suppressed_has_a_cause() {
        use FailureCause::{Recipient, Refused, Route, Unclear};
        use Phase::{Expired, Failed, Sent, Suppressed};

        #[rustfmt::skip]
        let table = [
            (Failed, None, Some("refused"), Some(Recipient), Some(Recipient)),
            (Failed, None, Some("refused"), None, Some(Unclear)),
            (Failed, None, Some(ATTEMPTS_EXHAUSTED), None, Some(Route)),
            (Suppressed, None, Some("over_recipient_limit"), None, Some(Refused)),
            (Sent, Some(Delivery::Undelivered), Some("undelivered"), Some(Route), Some(Route)),
            (Sent, Some(Delivery::Bounced), Some("bounced"), None, Some(Recipient)),
            (Sent, Some(Delivery::Delivered), None, None, None),
            (Expired, None, Some("expired"), None, None),
        ];
        for (phase, delivery, reason, recorded, expected) in table {
            assert_eq!(
                cause(phase, delivery, reason, recorded),
                expected,
                "{reason:?}"
            );
        }
    }

    #[test]
    fn an_open_notification_has_a_reason_only_after_a_failed_request() {
        use crate::send::outcome::Doubt;

        let reason = |phase, outcome| Some(Failure::of(phase, Some(&outcome))?.reason);
        let queued = |cause| reason(Phase::Queued, Outcome::not_sent(cause, String::new()));
        let mut reasons = Vec::from_iter(NotSent::ALL.into_iter().filter_map(queued));
        reasons.dedup();
        assert_eq!(
            reasons,
            [
                "unreachable",
                "not_processed",
                "deferred",
                "account_refused"
            ]
        );
        for (cause, expected) in [(Doubt::Timeout, Some("timeout")), (Doubt::WorkerLost, None)] {
            let unknown = Outcome::Unknown {
                cause,
                check_after: None,
                text: String::new(),
            };
            assert_eq!(reason(Phase::Sending, unknown), expected);
        }
    }
}
