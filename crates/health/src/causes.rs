//! Describes what has failed, and why. The text has only names and codes, so it is safe to post.

use nuncio_domain::health::alert::plain_name;
use nuncio_domain::health::failing_channel::{Reason, Stage};
use nuncio_domain::health::incident::Incident;
use nuncio_domain::health::incident::cause::{Cause, CauseKind, plain_code};
use nuncio_domain::health::incident::fault::Fault;
use nuncio_domain::recipient::destination::OTHER;

/// The tense of a [`predicate`].
#[derive(Clone, Copy, Debug)]
pub enum Tense {
    /// Follows "twilio has".
    Perfect,
    /// Follows "twilio".
    Past,
}

/// "twilio answered 502", or "a worker died with 32 messages in flight".
#[must_use]
pub fn describe(incident: &Incident) -> Option<String> {
    let unknown = incident.failing_provider().map(|_| Cause::UNKNOWN);
    let Some(cause) = incident.cause.clone().or(unknown) else {
        return incident.failure_reason.as_ref().map(describe_reason);
    };
    let text = format!("{} {}", subject(incident), predicate(&cause, Tense::Past));
    Some(match (cause.kind, incident.count) {
        (CauseKind::Crash, 1) => format!("{text} with 1 message in flight"),
        (CauseKind::Crash, count) => format!("{text} with {count} messages in flight"),
        (_, _) => text,
    })
}

/// What has failed, as the subject of a sentence.
#[must_use]
pub fn subject(incident: &Incident) -> String {
    match (&incident.fault, &incident.key.provider) {
        (Some(fault), _) => fault_subject(fault),
        (None, Some(provider)) => plain_name(provider),
        (None, None) => "a template".to_owned(),
    }
}

/// A destination is a code span, because chats link what looks like a domain.
pub(crate) fn fault_subject(fault: &Fault) -> String {
    match fault {
        Fault::Route {
            provider,
            destination: Some(to),
        } if to == OTHER => format!("{}'s route to other destinations", plain_name(provider)),
        Fault::Route {
            provider,
            destination: Some(to),
        } => format!("{}'s route to `{to}`", plain_name(provider)),
        Fault::Provider { provider } | Fault::Route { provider, .. } => plain_name(provider),
        Fault::Crash { .. } => "a worker".to_owned(),
        Fault::Doubt { channel } => plain_name(channel),
        Fault::Intake { .. } => "a template".to_owned(),
        Fault::Database => "the database".to_owned(),
        Fault::Broker => "RabbitMQ".to_owned(),
    }
}

/// "rejected the credentials (20003)".
#[must_use]
pub fn predicate(cause: &Cause, tense: Tense) -> String {
    let either = |perfect: &'static str, past: &'static str| match tense {
        Tense::Perfect => perfect,
        Tense::Past => past,
    };
    let phrase = match (cause.kind, &cause.code) {
        (CauseKind::Status, Some(status)) => return format!("answered {status}"),
        (CauseKind::Template, Some(location)) => return format!("failed at `{location}`"),
        (CauseKind::Unreachable, _) => either("been unreachable", "was unreachable"),
        (CauseKind::Timeout, _) => "timed out",
        (CauseKind::ConnectionLost, _) => "dropped connections",
        (CauseKind::Unclassified, _) => "sent responses that no rule matches",
        (CauseKind::Throttled, _) => either("been rate limiting", "was rate limiting"),
        (CauseKind::Credentials, _) => "rejected the credentials",
        (CauseKind::Credit, _) => {
            either("been out of credit or quota", "was out of credit or quota")
        }
        (CauseKind::Suspended, _) => either(
            "been out of credit or suspended",
            "was out of credit or suspended",
        ),
        (CauseKind::Account, _) => "refused the account",
        (CauseKind::Refusals, _) => "refused every message",
        (CauseKind::Undelivered, _) => "failed to deliver",
        (CauseKind::Refused, _) => "refused messages",
        (CauseKind::Deferred, _) => "deferred emails",
        (CauseKind::Crash, _) => "died",
        (CauseKind::Status | CauseKind::Template | CauseKind::Unknown, _) => {
            either("been failing", "was failing")
        }
    };
    match &cause.code {
        Some(code) => format!("{phrase} ({code})"),
        None => phrase.to_owned(),
    }
}

/// "twilio refused the messages (21211)".
pub(crate) fn describe_reason(reason: &Reason) -> String {
    let provider = plain_name(reason.provider.as_deref().unwrap_or_default());
    let name = plain_code(&reason.name);
    let code = reason.error_code.as_deref().map(plain_code);
    let details = code
        .iter()
        .fold(name.clone(), |name, code| format!("{name}, {code}"));
    match reason.stage {
        Stage::RefusedAtIntake => format!("nuncio refused the messages at intake ({name})"),
        Stage::Quarantined => format!("nuncio quarantined the messages ({name})"),
        Stage::Suppressed => format!("nuncio suppressed the messages ({name})"),
        Stage::Waiting => "the messages wait, and no request is made".to_owned(),
        Stage::Expired => "the messages expired before a request was made".to_owned(),
        Stage::RequestFailed => format!("requests to {provider} failed ({details})"),
        Stage::InDoubt => format!("requests to {provider} ended in doubt ({details})"),
        Stage::Refused => format!("{provider} refused the messages ({})", code.unwrap_or(name)),
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use nuncio_domain::send::outcome::{Doubt, NotSent, Outcome};

    #[test]
    fn a_cause_has_the_vendors_code_and_none_of_its_text() {
        let not_sent = |cause, text: &str| Outcome::not_sent(cause, text.to_owned());
        let unknown = |cause, text: &str| Outcome::Unknown {
            cause,
            check_after: None,
            text: text.to_owned(),
        };
        let account = |text| not_sent(NotSent::Account, text);
        for (outcome, expected) in [
            (
                unknown(Doubt::ServerError, "HTTP 502: 17 <html>"),
                "answered 502",
            ),
            (unknown(Doubt::Timeout, "after 10 s"), "timed out"),
            (
                unknown(Doubt::Unclassified, "HTTP 200: 17 ok"),
                "sent responses that no rule matches (200)",
            ),
            (
                not_sent(NotSent::NotProcessed, "HTTP 200: 5 Internal"),
                "been failing (5)",
            ),
            (
                not_sent(NotSent::Unreachable, "port 443"),
                "been unreachable",
            ),
            (
                not_sent(NotSent::RefusalRun, "HTTP 400: 21606 @all"),
                "refused every message (21606)",
            ),
            (
                account("HTTP 401: 20003 Authenticate"),
                "rejected the credentials (20003)",
            ),
            (
                account("SMTP 535: 5.7.8 No"),
                "rejected the credentials (5.7.8)",
            ),
            (
                account("no token could be fetched: 17"),
                "rejected the credentials",
            ),
            (
                account("HTTP 401: Maximum credits exceeded"),
                "been out of credit or quota (401)",
            ),
            (
                account("HTTP 200: 9 Quota Exceeded"),
                "been out of credit or quota (9)",
            ),
            (
                account("HTTP 400: 30002 Account suspended"),
                "been out of credit or suspended (30002)",
            ),
            (
                account("HTTP 404: 491711110009"),
                "refused the account (404)",
            ),
            (not_sent(NotSent::Throttled, "HTTP 429"), ""),
            (not_sent(NotSent::Unattributed, "HTTP 400"), ""),
            (unknown(Doubt::WorkerLost, ""), ""),
        ] {
            let cause = Cause::of_outcome(&outcome).map(|cause| predicate(&cause, Tense::Perfect));
            assert_eq!(cause.unwrap_or_default(), expected, "{outcome:?}");
        }
        assert_eq!(
            predicate(&Cause::of_template("a`<!here>.txt:3"), Tense::Perfect),
            "failed at `a???here?.txt:3`"
        );
        assert_eq!(
            serde_json::from_str::<CauseKind>("\"of_a_later_release\"").ok(),
            Some(CauseKind::Unknown)
        );
    }

    #[test]
    fn only_the_verb_differs_between_the_tenses() {
        for kind in CauseKind::ALL {
            let code = Some("has been 7".to_owned());
            let cause = Cause { kind, code };
            let [perfect, past] = [Tense::Perfect, Tense::Past].map(|it| predicate(&cause, it));
            let expected = perfect
                .strip_prefix("been ")
                .map(|rest| format!("was {rest}"));
            assert_eq!(past, expected.unwrap_or(perfect), "{kind:?}");
        }
    }

    #[test]
    fn a_reason_names_the_provider_and_its_code_without_markup() {
        let reason = |stage, name: &str, code: &str| Reason {
            provider: Some("twilio".into()),
            error_code: Some(code.into()),
            ..Reason::without_request(stage, name)
        };
        let refused = reason(Stage::Refused, "refused", "<@all>");
        assert_eq!(
            describe_reason(&refused),
            "twilio refused the messages (??all?)"
        );
        let throttled = reason(Stage::RequestFailed, "throttled", "20429");
        assert_eq!(
            describe_reason(&throttled),
            "requests to twilio failed (throttled, 20429)"
        );
    }
}
