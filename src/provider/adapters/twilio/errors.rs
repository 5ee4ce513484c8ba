//! Twilio's error codes. A Messaging Service reports in the receipt what a number reports in the response.
//!
//! Source: <https://www.twilio.com/docs/api/errors>.

use crate::provider::adapters::prelude::*;

pub(super) fn meaning(code: &str) -> Option<Meaning> {
    Some(match code.parse::<u32>().ok()? {
        // The webhook URL is invalid; suspended or out of credit; barred from sending.
        21609 | 30002 | 30037 => Meaning::ACCOUNT,
        // The Messaging Service has no numbers, so it reaches no country.
        21704 => Meaning {
            scope: ReceiptScope::Sender,
            ..Meaning::SENDER
        },
        // The sender does not exist, is not allowed on a trial account, or belongs to another account or region.
        21212 | 21267 | 21603 | 21606 | 21659 | 21660 | 21663 | 21701..=21710 => Meaning::SENDER,
        // It is not registered in that country yet.
        30024 | 30032 | 30034 | 30035 | 30040 | 30041 => Meaning::SENDER,
        21612 | 21657 => Meaning::NO_ROUTE,
        // The sender's queue is full.
        21611 | 30001 => Meaning {
            outcome: |response, detail| response.not_sent(NotSent::Throttled, detail),
            ..Meaning::NETWORK
        },
        // The carrier is congested; the validity ran out in Twilio's queue.
        30017 | 30036 => Meaning::NETWORK,
        // The country is not enabled; a trial account may not text this number (21608, 572002) or send this text.
        21408 | 21608 | 572_002 | 572_006 => Meaning::account_limit(),
        21610 => Meaning::opt_out(),
        // The number is invalid, unreachable or not mobile.
        21211 | 21214 | 21217 | 21265 | 21266 | 21268 | 21401 | 21614 | 21635 | 30003 | 30005
        | 30006 => Meaning::RECIPIENT,
        // 21617 is a text that is too long, and 30023 a carrier's daily cap, which applies across providers.
        21617 | 30004 | 30007 | 30023 | 30033 | 30450 => Meaning::BLOCKED,
        30008 | 30410 | 30500 => Meaning::UNCLEAR,
        _ => return None,
    })
}
