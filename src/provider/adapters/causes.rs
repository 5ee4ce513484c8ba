//! The [`FailureCause`] of an undelivered email, for the codes that several providers pass on.

use super::smtp::names_sending_limit;
use super::status::enhanced_code;
use crate::domain::evidence::receipt::FailureCause::{self, Recipient, Refused, Route, Unclear};

/// By the last reply of the recipient's server, which must have an enhanced status code (RFC 3463).
pub(crate) fn of_smtp_reply(reply: &str) -> Option<FailureCause> {
    let code = enhanced_code(reply)?;
    let mut parts = code.split('.').filter_map(|part| part.parse::<u16>().ok());
    Some(match (parts.next()?, parts.next()?, parts.next()?) {
        (_, 2, 0..=4) => Recipient,
        _ if names_sending_limit(reply) || names_blocked_server(reply) => Route,
        // Microsoft 365 reports an unknown user as 5.4.1. Then a domain without a mail server, and forwarding loops.
        (_, 1, 1..=4 | 6 | 10) | (5, 4, 1 | 4 | 6 | 14 | 310) => Recipient,
        // The connection broke, possibly after the data.
        (_, 4, 2) => Unclear,
        // The email's size or content.
        (_, 3, 4) | (_, 6, _) => Refused,
        // The sender's address, the mail system, the network, and throttling that outlasted the retries.
        (_, 1, 7 | 8) | (_, 3 | 4, _) | (4, 7, _) => Route,
        // SPF, DKIM, DMARC and reverse DNS; then Microsoft's codes for these, and for banned IP addresses.
        (_, 7, 20..=27 | 509 | 515 | 606..=649) => Route,
        (_, 7, _) => Refused,
        _ => return None,
    })
}

/// A blocklist that names no server may be the recipient's own.
fn names_blocked_server(reply: &str) -> bool {
    let reply = reply.to_lowercase();
    let has_any = |phrases: &[&str]| phrases.iter().any(|phrase| reply.contains(phrase));
    has_any(&[
        "block list",
        "blocklist",
        "blacklist",
        "blocked using",
        "reputation",
    ]) && has_any(&[" ip ", " network ", "client host"])
}

/// By the type and subtype of a bounce at SES, or at Resend, which sends through it.
pub(super) fn of_ses_bounce(kind: &str, subtype: &str, reply: &str) -> Option<FailureCause> {
    match (kind, subtype) {
        (
            _,
            "OnAccountSuppressionList"
            | "ContentRejected"
            | "AttachmentRejected"
            | "MessageTooLarge",
        ) => Some(Refused),
        (_, "MailboxFull") => Some(Recipient),
        ("Undetermined", _) => of_smtp_reply(reply).or(Some(Unclear)),
        // An automatic reply is `Transient/General` too, but has no status code.
        _ => of_smtp_reply(reply),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_smtp_reply_blames_the_route_only_if_another_server_could_succeed() {
        for (reply, cause) in [
            ("550 5.1.1 no such user", Some(Recipient)),
            ("550 5.1.1 sending limit reached", Some(Route)),
            (
                "450 4.2.1 this user receives too many messages",
                Some(Recipient),
            ),
            ("550 5.4.1 Recipient address rejected", Some(Recipient)),
            ("4.4.1", Some(Route)),
            ("554 5.4.7 expired", Some(Route)),
            ("421 4.4.2 connection lost", Some(Unclear)),
            ("552 5.3.4 too large", Some(Refused)),
            ("451 4.7.650 try later", Some(Route)),
            ("550-5.7.26 unauthenticated", Some(Route)),
            (
                "550 5.7.1 part of your network is on our block list",
                Some(Route),
            ),
            (
                "554 5.7.1 Client host [192.0.2.1] blocked using a list",
                Some(Route),
            ),
            (
                "550 5.7.1 the sender is on the user's blocklist",
                Some(Refused),
            ),
            ("550 5.7.1 likely spam", Some(Refused)),
            ("550 5.0.0 no", None),
            ("I am on holiday", None),
        ] {
            assert_eq!(of_smtp_reply(reply), cause, "{reply}");
        }
    }
}
