//! Infobip's statuses and errors. Its groups of errors mix causes: that of the handset has most network faults.
//!
//! Source: <https://www.infobip.com/docs/essentials/api-essentials/response-status-and-error-codes>, July 2026.

use super::{InfobipMessage, REJECTED};
use crate::adapters::prelude::*;

/// Infobip's own rejection has its reason in the status, and a carrier's in the error.
pub(super) fn meaning(message: &InfobipMessage<'_>) -> Option<Meaning> {
    let (status, error) = (&message.status, message.error["id"].as_u64().unwrap_or(0));
    match (of_status(status.id), of_error(error)) {
        (_, Some(by_error)) if by_error.opted_out => Some(by_error),
        (Some(by_status), _) if status.group_id == REJECTED || status.id == FRAUD => {
            Some(by_status)
        }
        (_, Some(by_error)) => Some(by_error),
        // An error that we do not know may be a filter's.
        (by_status, None) => by_status.filter(|it| error == 0 || !it.cause.allows_resend()),
    }
}

/// The status of a message that the fraud guard has blocked.
const FRAUD: u32 = 87;

fn of_status(id: u32) -> Option<Meaning> {
    Some(match id {
        // No credit, or expired credit.
        12 | 17 => Meaning::ACCOUNT,
        // The account has no route.
        19 => Meaning {
            scope: ReceiptScope::Route,
            ..Meaning::ACCOUNT
        },
        11 => Meaning::SENDER,
        // The account's owner has blocked the sender.
        13 => Meaning {
            outcome: Response::bad_sender,
            ..Meaning::BLOCKED
        },
        6 => Meaning::NO_ROUTE,
        21 | 31 | 100 => Meaning::NETWORK,
        // A trial account may text only its verified numbers.
        18 => Meaning::account_limit(),
        8 | 9 | 51 | 52 => Meaning::RECIPIENT,
        // Do-not-disturb, or a blocklist. Neither tells an opt-out from another block.
        10 | 14 | FRAUD => Meaning::BLOCKED,
        // The hourly limit for this number.
        20 => Meaning {
            cause: FailureCause::Refused,
            ..Meaning::NETWORK
        },
        // Rejected by the carrier, or expired.
        4 | 15 | 29 => Meaning::UNCLEAR,
        _ => return None,
    })
}

#[rustfmt::skip]
fn of_error(id: u64) -> Option<Meaning> {
    Some(match id {
        // The user has blocked the short code, or texted STOP.
        573 | 603 => Meaning::opt_out(),
        // Access is denied; the monthly credit is used up.
        433 | 4099 => Meaning::ACCOUNT,
        // The sender or its campaign is invalid, unverified or expired.
        368 | 488 | 562 | 563 | 571 | 572 | 594 => Meaning::SENDER,
        592 | 597 => Meaning::NO_ROUTE,
        // Faults and congestion of the network or of Infobip, and a campaign's rate.
        34 | 51 | 260 | 541 | 630 | 631 | 4097 | 4100 | 4102 => Meaning::NETWORK,
        // Errors of the signalling protocols.
        500 | 501 | 503 | 504 | 507..=509 | 1024..=1031 | 1152..=1166 | 1281..=1284 | 1536..=1541 | 1792..=1796 => {
            Meaning::NETWORK
        }
        // The subscriber is unknown, absent, barred or deactivated, or the handset cannot receive.
        1 | 5..=13 | 21 | 27 | 31..=33 | 256..=258 | 262 | 351 | 352 | 565 | 566 | 568 | 569 | 581 | 628 | 629 | 3041 => {
            Meaning::RECIPIENT
        }
        // Blocklists, filters for spam, fraud and flooding, and a brand's daily cap.
        15 | 375 | 542 | 560 | 561 | 564 | 574 | 604 | 607..=609 | 2049..=2053 | 4103 | 4104 | 4202 => Meaning::BLOCKED,
        // No response, an unknown error, or an expiry.
        255 | 502 | 633 | 810 | 811 | 815 | 2048 | 4098 | 4101 => Meaning::UNCLEAR,
        _ => return None,
    })
}
