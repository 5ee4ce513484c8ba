//! The effects of incidents.

use uuid::Uuid;

use super::effect::{AffectedMessage, Effect};
use crate::evidence::receipt::{Delivery, FailureCause};
use crate::phase::Phase;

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
