//! Which failures are an incident's own. The same rule separates incidents, and selects the messages that each resends.
//!
//! The cause of a refusal of single messages is the vendor's code. A failing provider's errors vary from one request to
//! the next, as do the codes of a failing route's receipts, so these count as one cause until the recovery.

use super::Incident;
use super::cause::{Cause, CauseKind, plain_code};
use super::fault::Fault;
use crate::health::failing_channel::Stage;

/// Causes that share no code and differ in their class need different repairs.
#[derive(Clone, Copy, PartialEq, Eq)]
enum CauseClass {
    Outage,
    /// The provider refuses every request.
    Account,
    /// It refuses single messages.
    Refusal,
    Delivery,
}

/// How a message failed or did not arrive.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum FailureKind {
    AttemptsExhausted,
    Refused,
    Undelivered,
}

/// The failure of a message on one of an incident's channels.
#[derive(Clone, Debug)]
pub struct MessageFailure<'a> {
    pub kind: FailureKind,
    /// The last provider that it was given to.
    pub provider: &'a str,
    /// The error codes of its response or its receipts.
    pub codes: Vec<String>,
    /// It was due before the incident's end, and failed after its beginning.
    pub is_in_period: bool,
    /// Its channel offers to resend it if no incident does.
    pub has_channel_offer: bool,
}

impl Incident {
    /// Whether a failure with this cause needs another incident. An unknown cause does not.
    #[must_use]
    pub fn has_other_cause(&self, other: Option<&Cause>) -> bool {
        let Some((own, other)) = self.cause.as_ref().zip(other) else {
            return false;
        };
        let codes = own.code.as_ref().zip(other.code.as_ref());
        if codes.is_some_and(|(own, other)| is_same_code(own, other)) {
            return false;
        }
        // A run of refusals has a status in place of a code that is not a number, so that cannot be compared.
        if let (CauseKind::Refusals, CauseKind::Refused)
        | (CauseKind::Refused, CauseKind::Refusals) = (own.kind, other.kind)
        {
            return codes.is_some_and(|(own, other)| is_numeric(own) && is_numeric(other));
        }
        match (class(own.kind), class(other.kind)) {
            (None, _) | (_, None) | (Some(CauseClass::Outage), Some(CauseClass::Outage)) => false,
            (own, other)
                if !self.is_over() && ![own, other].contains(&Some(CauseClass::Refusal)) =>
            {
                false
            }
            (own, other) => own != other || codes.is_some(),
        }
    }

    /// The provider and the error code by which its failures can be recognized outside its period.
    #[must_use]
    pub fn error_code(&self) -> Option<(&str, &str)> {
        match (&self.fault, &self.cause, &self.failure_reason) {
            _ if !self.selects_by_cause => None,
            (Some(fault), Some(cause), _) if class(cause.kind)? != CauseClass::Outage => {
                fault.provider().zip(cause.code.as_deref())
            }
            (None, _, Some(reason)) if reason.stage == Stage::Refused => {
                reason.provider.as_deref().zip(reason.error_code.as_deref())
            }
            (_, _, _) => None,
        }
    }

    /// Whether a message belongs to its resend: it failed for its cause, or in its period with nothing else to offer it.
    #[must_use]
    pub fn owns(&self, failure: &MessageFailure<'_>) -> bool {
        let code = self.error_code();
        if let Some((provider, code)) = code
            && provider == failure.provider
            && failure.codes.iter().any(|it| is_same_code(it, code))
        {
            return true;
        }
        if !failure.is_in_period {
            return false;
        }
        let provider = self.fault.as_ref().and_then(Fault::provider);
        let is_at_spare = provider.is_some_and(|it| it != failure.provider);
        if !self.selects_by_cause || is_at_spare {
            return true;
        }
        let kind = self.cause.as_ref().map(|it| it.kind);
        let is_refusal = match failure.kind {
            // No channel offers these, but beside an incident of refusals they have their own.
            FailureKind::Undelivered => return kind != Some(CauseKind::Refused),
            FailureKind::Refused | FailureKind::AttemptsExhausted if !failure.has_channel_offer => {
                return true;
            }
            FailureKind::Refused => true,
            FailureKind::AttemptsExhausted => false,
        };
        match (&self.fault, kind.and_then(class)) {
            (Some(Fault::Database | Fault::Broker), _) | (_, Some(CauseClass::Outage)) => {
                !is_refusal
            }
            (_, Some(CauseClass::Account)) => !is_refusal || code.is_none(),
            (_, Some(CauseClass::Refusal)) => is_refusal && code.is_none(),
            (_, Some(CauseClass::Delivery)) => !is_refusal && kind == Some(CauseKind::Deferred),
            (_, None) => code.is_none(),
        }
    }
}

/// `None` if the cause is unknown, or is not a provider's.
const fn class(kind: CauseKind) -> Option<CauseClass> {
    Some(match kind {
        CauseKind::Unreachable
        | CauseKind::Timeout
        | CauseKind::ConnectionLost
        | CauseKind::Status
        | CauseKind::Unclassified
        | CauseKind::Throttled => CauseClass::Outage,
        CauseKind::Credentials
        | CauseKind::Credit
        | CauseKind::Suspended
        | CauseKind::Account
        | CauseKind::Refusals => CauseClass::Account,
        CauseKind::Refused => CauseClass::Refusal,
        CauseKind::Undelivered | CauseKind::Deferred => CauseClass::Delivery,
        CauseKind::Template | CauseKind::Crash | CauseKind::Unknown => return None,
    })
}

/// A message has `http_400` where a cause has `400`, and a cause's code may have lost its markup.
fn is_same_code(a: &str, b: &str) -> bool {
    let [a, b] = [a, b].map(|code| {
        let status = code.strip_prefix("http_").or(code.strip_prefix("smtp_"));
        plain_code(status.unwrap_or(code))
    });
    a == b
}

fn is_numeric(code: &str) -> bool {
    code.chars().all(|c| c.is_ascii_digit() || c == '.')
}

#[cfg(test)]
mod tests {
    use chrono::DateTime;
    use uuid::Uuid;

    use super::*;
    use crate::health::Level;
    use crate::health::failing_channel::Reason;
    use crate::health::history::FindingKey;

    /// "KIND" or "KIND CODE".
    fn cause(text: &str) -> Cause {
        let mut words = text.split(' ');
        Cause {
            kind: CauseKind::from_name(words.next().unwrap()).unwrap(),
            code: words.next().map(str::to_owned),
        }
    }

    /// An incident of twilio with this cause, of the `database`, or of a `channel` whose messages get 21408.
    fn incident(text: &str) -> Incident {
        let key = FindingKey::default();
        let mut incident = Incident::new(Uuid::nil(), key, Level::Critical, DateTime::UNIX_EPOCH);
        let provider = "twilio".to_owned();
        match text {
            "database" => incident.fault = Some(Fault::Database),
            "channel" => {
                incident.failure_reason = Some(Reason {
                    provider: Some(provider),
                    error_code: Some("21408".into()),
                    ..Reason::without_request(Stage::Refused, "refused")
                });
            }
            _ => {
                incident.fault = Some(Fault::Provider { provider });
                incident.cause = Some(cause(text));
            }
        }
        incident
    }

    #[test]
    fn another_code_is_another_cause_except_within_an_outage_or_a_failing_route() {
        // Whether it is another cause while the incident lasts, and after its recovery.
        for (own, other, expected) in [
            ("credentials 20003", "refused 21408", [true; 2]),
            ("credentials 20003", "refused", [true; 2]),
            ("credentials 20003", "refusals 21606", [false, true]),
            ("credentials 20003", "status 502", [false, true]),
            ("credentials 401", "account 403", [false, true]),
            ("refusals 21606", "refused 21408", [true; 2]),
            ("refusals 400", "refused MessageRejected", [false; 2]),
            ("refused 21408", "refusals", [false; 2]),
            ("refused 21408", "refused 21612", [true; 2]),
            ("refused 21408", "undelivered 30008", [true; 2]),
            ("undelivered 30008", "refused 21408", [true; 2]),
            ("undelivered 30008", "undelivered 30007", [false, true]),
            ("status 502", "undelivered 30008", [false, true]),
            ("suspended 30002", "undelivered 30002", [false; 2]),
            ("refusals 400", "refused http_400", [false; 2]),
            ("refused 21408", "refused", [false; 2]),
            ("suspended", "credit 30454", [false; 2]),
            ("status 502", "status 503", [false; 2]),
            ("status 502", "timeout", [false; 2]),
            ("unknown", "refused 21408", [false; 2]),
        ] {
            let found = [None, Some(DateTime::UNIX_EPOCH)].map(|recovered_at| {
                let incident = Incident {
                    recovered_at,
                    ..incident(own)
                };
                incident.has_other_cause(Some(&cause(other)))
            });
            assert_eq!(found, expected, "{own}, then {other}");
        }
    }

    #[test]
    fn an_incident_owns_the_failures_with_its_code_at_any_time_and_none_of_another_cause() {
        use FailureKind::{AttemptsExhausted as Exhausted, Refused, Undelivered};

        // Whether it owns the failure within its period, and outside it.
        #[rustfmt::skip]
        let table = [
            ("refusals 21999", Refused, "twilio", "21999", [true; 2]),
            ("refusals 400", Refused, "twilio", "http_400", [true; 2]),
            ("suspended 30002", Undelivered, "twilio", "30002", [true; 2]),
            ("channel", Refused, "twilio", "21408", [true; 2]),
            ("refusals 21999", Refused, "spare", "21999", [true, false]),
            ("refused", Refused, "twilio", "21408", [true, false]),
            ("credentials 20003", Exhausted, "twilio", "", [true, false]),
            ("status 502", Exhausted, "twilio", "http_502", [true, false]),
            ("database", Exhausted, "twilio", "", [true, false]),
            ("undelivered 30008", Undelivered, "twilio", "30005", [true, false]),
            ("suspended", Undelivered, "twilio", "30002", [true, false]),
            ("credentials 20003", Undelivered, "twilio", "30008", [true, false]),
            ("database", Undelivered, "twilio", "30008", [true, false]),
            ("credentials 20003", Refused, "twilio", "21408", [false; 2]),
            ("status 502", Refused, "twilio", "21408", [false; 2]),
            ("refused 21408", Refused, "twilio", "21612", [false; 2]),
            ("refused 21408", Undelivered, "twilio", "30008", [false; 2]),
            ("refused 21408", Exhausted, "twilio", "", [false; 2]),
            ("undelivered 30008", Refused, "twilio", "21408", [false; 2]),
            ("channel", Refused, "twilio", "21612", [false; 2]),
            ("database", Refused, "twilio", "21408", [false; 2]),
        ];
        for (own, kind, provider, code, expected) in table {
            let found = [true, false].map(|is_in_period| {
                incident(own).owns(&MessageFailure {
                    kind,
                    provider,
                    codes: vec![code.to_owned()],
                    is_in_period,
                    has_channel_offer: true,
                })
            });
            assert_eq!(found, expected, "{own}: {kind:?} {provider} {code}");
        }
    }

    fn refusal(code: &str, is_in_period: bool, has_channel_offer: bool) -> MessageFailure<'static> {
        MessageFailure {
            kind: FailureKind::Refused,
            provider: "twilio",
            codes: vec![code.to_owned()],
            is_in_period,
            has_channel_offer,
        }
    }

    #[test]
    fn an_incident_keeps_the_other_failures_of_its_period_if_their_channel_has_no_offer() {
        for own in ["refused 21408", "status 502", "channel", "database"] {
            let found = [true, false].map(|it| incident(own).owns(&refusal("21612", it, false)));
            assert_eq!(found, [true, false], "{own}");
        }
    }

    #[test]
    fn an_incident_of_an_earlier_release_owns_exactly_the_failures_of_its_period() {
        let mut record = serde_json::to_value(incident("refused 21408")).unwrap();
        record.as_object_mut().unwrap().remove("selects_by_cause");
        let stored: Incident = serde_json::from_value(record).unwrap();
        assert!(stored.owns(&refusal("21612", true, true)));
        assert!(!stored.owns(&refusal("21408", false, true)));
    }
}
