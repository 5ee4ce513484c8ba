//! Why an incident began: one of a fixed list, with the vendor's code. The vendor's text helps to choose, and is never kept.

use std::fmt;

use serde::{Deserialize, Serialize};

use crate::evidence::receipt::{Receipt, ReceiptScope};
use crate::health::FindingCode;
use crate::send::breaker::{HealthSignal, TripCause, health_signal};
use crate::send::outcome::{Doubt, NotSent, Outcome, codes};
use crate::stored_text::{RECEIPT_DETAIL, RUN_DETAIL, response_code, response_status};

/// Words with which vendors refuse an account. The first match decides: SendGrid reports a lack of credit with 401.
const ACCOUNT_WORDS: [(CauseKind, &[&str]); 3] = [
    (
        CauseKind::Credit,
        &["http 402", "credit", "quota", "balance", "funds"],
    ),
    (CauseKind::Suspended, &["suspend", "not active"]),
    (
        CauseKind::Credentials,
        &[
            "http 401",
            "smtp 530",
            "smtp 534",
            "smtp 535",
            "credential",
            "authenticat",
            "token",
            "api key",
            "signature",
        ],
    ),
];

/// Twilio's codes for an account's limit of messages. Its receipts have no text.
const QUOTA_CODES: [&str; 2] = ["30454", "63038"];

codes! {
    /// `Template` and the four that follow are not a provider's.
    #[derive(Serialize, Deserialize)]
    #[serde(rename_all = "snake_case")]
    CauseKind {
        Unreachable = "unreachable",
        Timeout = "timeout",
        ConnectionLost = "connection_lost",
        /// An error status, such as 502.
        Status = "status",
        Unclassified = "unclassified",
        Throttled = "throttled",
        Credentials = "credentials",
        Credit = "credit",
        /// Twilio has one code for a suspension and for a lack of credit.
        Suspended = "suspended",
        /// Any other refusal of the account.
        Account = "account",
        /// A run of equal refusals.
        Refusals = "refusals",
        Template = "template",
        Undelivered = "undelivered",
        Refused = "refused",
        Deferred = "deferred",
        Crash = "crash",
        /// Also a stored kind that is not in this list.
        #[serde(other)]
        Unknown = "unknown",
    }
}

/// Why an incident began.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Cause {
    pub kind: CauseKind,
    /// The vendor's error code, or else the response's status. For a template, its file and line.
    pub code: Option<String>,
}

impl Cause {
    pub const UNKNOWN: Self = Self::new(CauseKind::Unknown);

    #[must_use]
    pub const fn new(kind: CauseKind) -> Self {
        Self { kind, code: None }
    }

    /// `None` unless the circuit breaker counts the outcome as a failure, or as a refusal of the account.
    #[must_use]
    pub fn of_outcome(outcome: &Outcome) -> Option<Self> {
        if !matches!(
            health_signal(outcome),
            HealthSignal::Failure | HealthSignal::Trips(TripCause::Account)
        ) {
            return None;
        }
        let (kind, text) = match outcome {
            Outcome::NotSent {
                cause: NotSent::Unreachable,
                ..
            } => (CauseKind::Unreachable, ""),
            Outcome::NotSent {
                cause: NotSent::Account,
                text,
                ..
            } => (account_kind(text), text.as_str()),
            Outcome::NotSent {
                cause: NotSent::RefusalRun,
                text,
                ..
            } => (CauseKind::Refusals, text.as_str()),
            Outcome::Unknown {
                cause: Doubt::Timeout,
                ..
            } => (CauseKind::Timeout, ""),
            Outcome::Unknown {
                cause: Doubt::ConnectionLost,
                ..
            } => (CauseKind::ConnectionLost, ""),
            Outcome::Unknown {
                cause: Doubt::Unclassified,
                text,
                ..
            } => (CauseKind::Unclassified, status(text)),
            // Some vendors report errors with the status 200.
            Outcome::NotSent { text, .. } | Outcome::Unknown { text, .. }
                if status(text).contains(" 2") =>
            {
                (CauseKind::Unknown, text.as_str())
            }
            Outcome::NotSent { text, .. } | Outcome::Unknown { text, .. } => {
                (CauseKind::Status, status(text))
            }
            Outcome::Accepted { .. } | Outcome::Refused { .. } => return None,
        };
        Some(Self {
            kind,
            code: code(text),
        })
    }

    /// For a receipt that blames the account or the channel's sender.
    #[must_use]
    pub fn of_receipt(receipt: &Receipt) -> Self {
        let code = receipt.error_code.clone();
        let kind = if account_kind(&format!("{} {code:?}", receipt.text)) == CauseKind::Credit {
            CauseKind::Credit
        } else if receipt.beyond == ReceiptScope::Account {
            CauseKind::Suspended
        } else {
            CauseKind::Account
        };
        Self { kind, code }
    }

    /// What a circuit breaker's row says. It stands in for a failure whose cause was not recorded.
    #[must_use]
    pub fn of_trip(cause: TripCause, detail: &str) -> Self {
        match (cause, detail) {
            (TripCause::Throttled, _) if detail == NotSent::Throttled.as_str() => {
                Self::new(CauseKind::Throttled)
            }
            (TripCause::Account, RUN_DETAIL) => Self::new(CauseKind::Refusals),
            (TripCause::Account, RECEIPT_DETAIL) | (TripCause::Throttled, _) => {
                Self::new(CauseKind::Suspended)
            }
            (TripCause::Account, _) => Self {
                kind: account_kind(detail),
                code: code(detail),
            },
            (TripCause::Failing, _) => {
                CauseKind::from_name(detail).map_or(Self::UNKNOWN, Self::new)
            }
        }
    }

    #[must_use]
    pub fn of_template(location: &str) -> Self {
        Self {
            kind: CauseKind::Template,
            code: Some(plain_code(location)),
        }
    }

    /// For a finding that shows a failing route, with its commonest error code.
    #[must_use]
    pub fn of_route(finding: FindingCode, error_code: Option<&str>) -> Self {
        let kind = if finding == FindingCode::Refusals {
            CauseKind::Refused
        } else if finding == FindingCode::Deferred {
            CauseKind::Deferred
        } else {
            CauseKind::Undelivered
        };
        Self {
            kind,
            code: error_code.map(plain_code),
        }
    }
}

/// Characters that could mention or mark up anything in a chat become `?`.
#[must_use]
pub fn plain_code(code: &str) -> String {
    code.replace(
        |c: char| !c.is_ascii_alphanumeric() && !" ._-:/,".contains(c),
        "?",
    )
}

fn account_kind(text: &str) -> CauseKind {
    if text.split(' ').any(|word| QUOTA_CODES.contains(&word)) {
        return CauseKind::Credit;
    }
    let text = text.to_lowercase();
    let found = ACCOUNT_WORDS
        .iter()
        .find(|(_, words)| words.iter().any(|word| text.contains(word)));
    found.map_or(CauseKind::Account, |(kind, _)| *kind)
}

fn status(text: &str) -> &str {
    response_status(text).unwrap_or_default()
}

/// Digits and dots only: "20003", "5.7.8", or the status "401".
fn code(text: &str) -> Option<String> {
    response_status(text)?;
    response_code(text)?.rsplit('_').next().map(str::to_owned)
}

#[test]
fn twilios_inactive_account_and_daily_cap_are_not_blamed_on_the_key() {
    for (text, expected) in [
        ("HTTP 401: 20003 Authenticate", CauseKind::Credentials),
        (
            "HTTP 401: 20003 authentication failed, account AC63038 with status 4 is not active",
            CauseKind::Suspended,
        ),
        (
            "HTTP 429: 63038 exceeded the daily messages limit",
            CauseKind::Credit,
        ),
    ] {
        assert_eq!(account_kind(text), expected, "{text}");
    }
}
