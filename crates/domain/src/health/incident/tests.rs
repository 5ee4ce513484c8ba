//! The causes and effects of incidents.

use uuid::Uuid;

use super::cause::{Cause, CauseKind};
use super::effect::{AffectedMessage, Effect};
use crate::evidence::receipt::{Delivery, FailureCause};
use crate::phase::Phase;
use crate::send::outcome::{Doubt, NotSent, Outcome};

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
        let cause = Cause::of_outcome(&outcome).map(|cause| cause.describe());
        assert_eq!(cause.unwrap_or_default(), expected, "{outcome:?}");
    }
    assert_eq!(
        Cause::of_template("a`<!here>.txt:3").describe(),
        "failed at `a???here?.txt:3`"
    );
    assert_eq!(
        serde_json::from_str::<CauseKind>("\"of_a_later_release\"").ok(),
        Some(CauseKind::Unknown)
    );
}

#[test]
fn only_exhausted_attempts_and_failures_of_the_route_are_resendable() {
    use FailureCause::{Recipient, Refused, Route, Unclear};
    let undelivered = Some(Delivery::Undelivered);
    for (phase, delivery, causes, is_curable, is_resend_waiting, expected) in [
        (
            Phase::Failed,
            None,
            &[][..],
            true,
            false,
            Some(Effect::Failed),
        ),
        (
            Phase::Failed,
            None,
            &[],
            false,
            false,
            Some(Effect::Refused),
        ),
        (
            Phase::Sent,
            undelivered,
            &[Route, Unclear],
            false,
            false,
            Some(Effect::Undelivered),
        ),
        (
            Phase::Sent,
            undelivered,
            &[Route, Refused],
            false,
            false,
            Some(Effect::Refused),
        ),
        (
            Phase::Sent,
            undelivered,
            &[Recipient],
            false,
            false,
            Some(Effect::Refused),
        ),
        (
            Phase::Sent,
            undelivered,
            &[],
            false,
            false,
            Some(Effect::Refused),
        ),
        (
            Phase::Sent,
            None,
            &[Route],
            false,
            true,
            Some(Effect::Waiting),
        ),
        (
            Phase::Sent,
            Some(Delivery::Delivered),
            &[Route],
            false,
            false,
            None,
        ),
    ] {
        let message = AffectedMessage {
            id: Uuid::nil(),
            channel: String::new(),
            phase,
            delivery,
            causes: causes.to_vec(),
            is_curable,
            is_late: false,
            is_resend_waiting,
            has_possible_duplicates: false,
        };
        assert_eq!(message.effect(), expected, "{message:?}");
    }
}
