//! Twilio's error codes. A Messaging Service reports in the receipt what a number reports in the response.
//!
//! An account without funds gets 401 with "is not active", and an account at its daily cap gets 429 with error 63038.
//! nuncio reports both as faults of the account, and treats the provider as unavailable. A receipt with any code that
//! maps to `Meaning::ACCOUNT` has the same effect.
//!
//! Source: <https://www.twilio.com/docs/api/errors>.

use crate::adapters::prelude::*;

pub(super) fn meaning(code: &str) -> Option<Meaning> {
    Some(match code.parse::<u32>().ok()? {
        // The webhook URL is invalid; suspended or out of credit; barred from sending.
        21609 | 30002 | 30037 => Meaning::ACCOUNT,
        // The account is not active, or has reached its limit of messages. 63038 is the daily one.
        10001 | 20003 | 20005 | 30454 | 63038 | 90010 => Meaning::ACCOUNT,
        // Twilio's own errors. In a response, they do not say whether the message was sent.
        12400 | 20500 | 20503 | 20504 => Meaning {
            outcome: |response, detail| response.unknown(Doubt::ServerError, detail),
            ..Meaning::NETWORK
        },
        // The Messaging Service has no numbers, so it reaches no country.
        21704 => Meaning {
            scope: ReceiptScope::Sender,
            ..Meaning::SENDER
        },
        // The sender does not exist, is not allowed on a trial account, or belongs to another account or region.
        21212 | 21267 | 21603 | 21606 | 21659 | 21660 | 21663 | 21701..=21710 => Meaning::SENDER,
        // It is not registered in that country yet, or is not allowed there.
        30018 | 30024 | 30032 | 30034 | 30035 | 30040..=30042 => Meaning::SENDER,
        // 30043 is an international message on a domestic gateway.
        21612 | 21657 | 30043 => Meaning::NO_ROUTE,
        // Too many requests; the sender's queue is full; its campaign exceeds a carrier's rate.
        20429 | 21611 | 30001 | 30022 => Meaning {
            outcome: |response, detail| response.not_sent(NotSent::Throttled, detail),
            ..Meaning::NETWORK
        },
        // The carrier is congested; the validity ran out in Twilio's queue; Twilio failed to postpone it.
        30017 | 30036 | 30047 => Meaning::NETWORK,
        // A parameter that only Twilio gets is invalid, such as the validity.
        30012..=30015 | 30029 | 30031 | 30045 => Meaning {
            outcome: Response::refused,
            ..Meaning::NETWORK
        },
        // The country is not enabled; a trial account may not text this number (21608, 572002) or send this text
        // (30044, 572006); the price is above the maximum (30010).
        21408 | 21608 | 30010 | 30044 | 572_002 | 572_006 => Meaning::account_limit(),
        21610 => Meaning::opt_out(),
        // The number is invalid, unreachable or not mobile, or cannot receive MMS.
        21211 | 21214 | 21217 | 21265 | 21266 | 21268 | 21401 | 21614 | 21635 | 30003 | 30005
        | 30006 | 30011 => Meaning::RECIPIENT,
        // Filters; a text that is too long (21617, 30019); a carrier's daily cap across providers (30023, 30027).
        21617 | 30004 | 30007 | 30019 | 30023 | 30027 | 30033 | 30450 => Meaning::BLOCKED,
        // It is within quiet hours; the recipient has blocked the sender.
        30610 | 63014 => Meaning::BLOCKED,
        // An unknown or internal error; a delivery that was not confirmed (30046).
        30008 | 30020 | 30021 | 30046 | 30410 | 30500 => Meaning::UNCLEAR,
        // Also 30009, 30038 and 30039, which are about inbound messages, and the warning 30026.
        _ => return None,
    })
}
