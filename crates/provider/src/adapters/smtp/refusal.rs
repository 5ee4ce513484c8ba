//! Attributes an SMTP rejection to the account, the sender or the email.
//!
//! The rejected command does not tell. By default Postfix delays every rejection until RCPT, including those of the
//! host and the sender, and other relays only reject after DATA. So the enhanced status code decides (RFC 3463 and the
//! IANA registry), then the reply text.

use std::fmt;

use crate::adapters::smtp_reply::parse_code;
use nuncio_domain::send::outcome::codes;

codes! {
    /// What a 4yz or 5yz reply applies to. Its name is the value of the response's pseudo-header.
    RejectionScope {
        /// Our host, our account or the relay itself, and so every email.
        Account = "us",
        /// Every email from this sender.
        Sender = "sender",
        /// This email or its recipient.
        Email = "mail",
        /// Certainly the recipient, and only for now: see [`defers_recipient`].
        Recipient = "recipient",
        /// Relaying is denied: to this recipient, or to all if the relay does not trust us.
        Relaying = "passing",
    }
}

/// Phrases of common relays, in lower case and in order of precedence.
const PHRASES: &[(RejectionScope, &[&str])] = &[
    (
        RejectionScope::Relaying,
        &[
            "relay access denied",
            "relaying denied",
            "relay not permitted",
            "unable to relay",
            "relay denied",
            // Postfix: to unauthenticated clients, and to any client for some recipients.
            "recipient address rejected: access denied",
        ],
    ),
    (RejectionScope::Email, &["recipient address rejected"]),
    (
        RejectionScope::Sender,
        &[
            "sender address",
            "sender verify",
            "sender rejected",
            "sender denied",
            "sender unknown",
            "unknown sender",
            "verified sender",
            "address is not verified",
            "not owned by",
            "permissions to send as",
            "sendasdenied",
        ],
    ),
    (
        RejectionScope::Account,
        &[
            "helo command rejected",
            "data command rejected",
            "client host",
            "session encryption is required",
            "authentication required",
            "not authenticated",
            "not authorized to perform",
            "sending suspended",
            "sending paused",
        ],
    ),
    (RejectionScope::Account, SENDING_LIMITS),
];

const SENDING_LIMITS: &[&str] = &[
    "sending limit",
    "sending rate",
    "submission quota",
    "sending quota",
    "relay limit",
    "relay quota",
    "message quota",
    "throttling failure",
    "too much mail from",
    "too many connections",
    "too many messages",
    "too many recipients from",
];

/// Limits that may also be one recipient's.
const OTHER_LIMITS: &[&str] = &[
    "too many recipients",
    "too many emails",
    "rate limit",
    "hourly limit",
    "daily limit",
    "per hour",
    "this hour",
];

/// Whether a reply names a limit on sending. It then says nothing about the mailbox, even with the code 5.1.1, which
/// GoDaddy uses for that.
pub(crate) fn names_sending_limit(text: &str) -> bool {
    contains_any(text, SENDING_LIMITS) || contains_any(text, OTHER_LIMITS) || is_session_limit(text)
}

/// Attributes a rejection. `stage` is the default, based on the rejected command.
pub(super) fn scope_of(stage: RejectionScope, status: u16, text: &str) -> RejectionScope {
    let stage = match status {
        // RFC 4954: authentication is required, or failed.
        530 | 535 => return RejectionScope::Account,
        // The relay ends the session, regardless of the command (RFC 5321, 3.8).
        421 => RejectionScope::Account,
        _ => stage,
    };
    // Microsoft 365 reports the sender's full mailbox with the code for the recipient's, 5.2.2.
    if text.contains("STOREDRV.Submission") && text.contains("QuotaExceeded") {
        return RejectionScope::Account;
    }
    // Some relays use these codes for the sender too, which must not suppress every recipient.
    if text.split_whitespace().next().is_some_and(is_bad_mailbox) {
        let limit = names_sending_limit(text).then_some(RejectionScope::Account);
        return limit.or(by_phrase(text)).unwrap_or(stage);
    }
    by_code(text).or_else(|| by_phrase(text)).unwrap_or(stage)
}

/// Whether an enhanced status code means that the mailbox does not exist, has moved, or is in a domain that accepts no
/// email. An unknown domain (5.1.2) may be a DNS fault, and a disabled or full mailbox (5.2.x) may recover.
pub(super) fn is_bad_mailbox(code: &str) -> bool {
    matches!(code, "5.1.1" | "5.1.6" | "5.1.10")
}

/// Whether a relay's next hop, by refusing a recipient or an email with this enhanced `code`, says that the mailbox
/// does not exist.
pub fn blames_recipient(status: u16, code: &str, text: &str) -> bool {
    let scope = scope_of(RejectionScope::Email, status, &format!("{code} {text}"));
    is_bad_mailbox(code) && scope == RejectionScope::Email
}

/// Whether a reply to RCPT is a temporary error with an enhanced status code for the recipient's address or mailbox.
pub(super) fn defers_recipient(status: u16, text: &str) -> bool {
    let code = text.split_whitespace().next().and_then(parse_code);
    (450..500).contains(&status)
        && matches!(code, Some((_, 1, 1..=6 | 10) | (_, 2, 0..=4)))
        && scope_of(RejectionScope::Email, status, text) == RejectionScope::Email
        && by_phrase(text).is_none_or(|scope| scope == RejectionScope::Email)
}

/// Whether a refusal of an email is known to be about it or its recipient, rather than assumed to be.
pub(super) fn is_specific(text: &str) -> bool {
    by_code(text).is_some() || by_phrase(text) == Some(RejectionScope::Relaying)
}

/// Whether a transient rejection of a new session names a limit on connections.
pub(super) fn is_connection_limit(text: &str) -> bool {
    contains_any(
        text,
        &[
            "432: 4.3.2",
            "too many",
            "concurren",
            "simultaneous",
            "limit",
            "maximum",
        ],
    )
}

/// Whether a rejection, at any stage, is about open connections rather than a rate.
pub(super) fn is_concurrency_limit(text: &str) -> bool {
    contains_any(text, &["too many connections", "concurren", "simultaneous"])
}

/// Whether a rejection of a new session is about logins, or how often sessions begin. Closing sooner would make it worse.
pub(super) fn is_login_limit(text: &str) -> bool {
    contains_any(text, &["login", "log in", " auth", " rate"]) && !is_concurrency_limit(text)
}

/// Whether a rejection names a limit on emails per session.
pub(super) fn is_session_limit(text: &str) -> bool {
    contains_any(
        text,
        &[
            "this session",
            "per session",
            "this connection",
            "per connection",
        ],
    )
}

fn contains_any(text: &str, phrases: &[&str]) -> bool {
    let text = text.to_lowercase();
    phrases.iter().any(|phrase| text.contains(phrase))
}

/// Uses only unambiguous codes. 5.7.1, for example, covers every policy rejection.
fn by_code(text: &str) -> Option<RejectionScope> {
    let (_, subject, detail) = parse_code(text.split_whitespace().next()?)?;
    Some(match (subject, detail) {
        // Address, mailbox, size, content.
        (1, 1..=6 | 9 | 10) | (2, 1..=4) | (3, 4) | (6, _) | (7, 2 | 17 | 18) => {
            RejectionScope::Email
        }
        // The sender's address; SPF, DKIM and DMARC of its domain; 60 is Microsoft's "may not send as".
        (1, 7 | 8) | (7, 20..=24 | 26 | 27 | 60) => RejectionScope::Sender,
        // 4.5 is congestion, and Google's daily limit; 7.25 our reverse DNS; 7.28 a mail flood; 7.57 Microsoft's "not
        // authenticated".
        (3, 1 | 2 | 5) | (4, 5) | (7, 8..=14 | 25 | 28 | 57) => RejectionScope::Account,
        // Microsoft 365: the mailbox is throttled after repeated errors; its recipient limit for the day; the tenant's
        // limit; the tenant is blocked.
        (2, 251 | 253..=255) | (1, 90) | (7, 232 | 233 | 705 | 708 | 750) => {
            RejectionScope::Account
        }
        // Microsoft 365: "send as" is denied.
        (2, 252) => RejectionScope::Sender,
        // Microsoft's codes.
        (7, 54 | 64) => RejectionScope::Relaying,
        _ => return None,
    })
}

fn by_phrase(text: &str) -> Option<RejectionScope> {
    let text = text.to_lowercase();
    let has = |(_, phrases): &&(RejectionScope, &[&str])| {
        phrases.iter().any(|phrases| text.contains(phrases))
    };
    PHRASES.iter().find(has).map(|(about, _)| *about)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_refusal_is_attributed_by_its_content_rather_than_its_command() {
        let table = [
            // Postfix, after RCPT
            (
                504,
                "5.5.2 <a1b2c3>: Helo command rejected: need fully-qualified hostname",
                RejectionScope::Account,
            ),
            (
                554,
                "5.7.1 Service unavailable; Client host [192.0.2.7] blocked using zen.example",
                RejectionScope::Account,
            ),
            (
                553,
                "5.7.1 <billing@example.com>: Sender address rejected: not owned by user nuncio",
                RejectionScope::Sender,
            ),
            (
                450,
                "4.1.8 <billing@example.com>: Sender address rejected: Domain not found",
                RejectionScope::Sender,
            ),
            (
                454,
                "4.7.1 <ann@example.org>: Relay access denied",
                RejectionScope::Relaying,
            ),
            (
                550,
                "5.1.0 <b@example.com>: Sender address rejected: User unknown in relay table",
                RejectionScope::Sender,
            ),
            (
                421,
                "4.7.0 mail.example.com Error: too many errors",
                RejectionScope::Account,
            ),
            (
                504,
                "5.5.2 <ann>: Recipient address rejected: need fully-qualified address",
                RejectionScope::Email,
            ),
            (
                550,
                "5.1.1 <ann@example.org>: Recipient address rejected: User unknown",
                RejectionScope::Email,
            ),
            (
                450,
                "4.7.1 Error: too much mail from 192.0.2.7",
                RejectionScope::Account,
            ),
            (
                450,
                "4.7.1 Error: too many recipients from 192.0.2.7",
                RejectionScope::Account,
            ),
            (
                450,
                "4.7.1 Session encryption is required",
                RejectionScope::Account,
            ),
            (
                554,
                "5.7.1 <w1.example.com[192.0.2.7]>: Client host rejected: Access denied",
                RejectionScope::Account,
            ),
            (
                554,
                "5.7.1 <DATA>: Data command rejected: Access denied",
                RejectionScope::Account,
            ),
            (
                554,
                "5.7.1 <ann@example.org>: Recipient address rejected: Access denied",
                RejectionScope::Relaying,
            ),
            (
                550,
                "5.4.5 <billing@example.com>: Sender address rejected: Daily user sending limit exceeded",
                RejectionScope::Account,
            ),
            // Google
            (
                550,
                "5.4.5 Daily user sending limit exceeded. For more information",
                RejectionScope::Account,
            ),
            (
                550,
                "5.7.26 This mail has been blocked because the sender is unauthenticated",
                RejectionScope::Sender,
            ),
            // Amazon SES, after DATA
            (
                554,
                "Message rejected: Email address is not verified.",
                RejectionScope::Sender,
            ),
            (
                454,
                "Throttling failure: Daily message quota exceeded.",
                RejectionScope::Account,
            ),
            // Microsoft
            (
                550,
                "5.7.54 SMTP; Unable to relay recipient in non-accepted domain",
                RejectionScope::Relaying,
            ),
            (
                530,
                "5.7.57 Client not authenticated to send mail",
                RejectionScope::Account,
            ),
            (
                554,
                "5.2.0 STOREDRV.Submission.Exception:SubmissionQuotaExceededException",
                RejectionScope::Account,
            ),
            (
                554,
                "5.2.2 mailbox full; STOREDRV.Submission.Exception:QuotaExceededException",
                RejectionScope::Account,
            ),
            (
                550,
                "5.2.251 Sender throttled due to continuous mailbox full errors.",
                RejectionScope::Account,
            ),
            (530, "log in first", RejectionScope::Account),
            // About the email at any stage
            (
                552,
                "5.3.4 Message size exceeds fixed limit",
                RejectionScope::Email,
            ),
            (
                552,
                "5.2.2 The mailbox is over its quota",
                RejectionScope::Email,
            ),
        ];
        for (status, text, expected) in table {
            for stage in [
                RejectionScope::Account,
                RejectionScope::Sender,
                RejectionScope::Email,
            ] {
                assert_eq!(scope_of(stage, status, text), expected, "{text}");
            }
        }
    }

    #[test]
    fn a_sending_limit_never_blames_the_recipient() {
        for text in [
            "This IP has sent to too many recipients this hour. IB607",
            "This message has exceeded the max number of messages per session. IB510",
            "<ann@example.org>: Recipient address rejected: Domain Sending Quota Exceeded",
        ] {
            assert!(!blames_recipient(550, "5.1.1", text), "{text}");
        }
        assert!(blames_recipient(
            550,
            "5.1.1",
            "<rate.limit@example.org>: User unknown"
        ));
    }

    #[test]
    fn an_unspecific_rejection_is_attributed_by_its_command() {
        for text in [
            "",
            "5.7.1 No",
            "5.7.1",
            "no",
            "5.7",
            "5.7.1.1",
            "192.0.2.7 is bad",
        ] {
            for stage in [
                RejectionScope::Account,
                RejectionScope::Sender,
                RejectionScope::Email,
            ] {
                assert_eq!(scope_of(stage, 550, text), stage, "{text}");
            }
        }
    }

    #[test]
    fn only_a_temporary_error_with_a_code_for_the_recipient_defers_it() {
        #[rustfmt::skip]
        let table = [
            (450, "4.1.2 <ann@exmaple.org>: Recipient address rejected: Domain not found", true),
            (450, "4.1.1 <ann@example.org>: Recipient address rejected: unverified address", true),
            (450, "4.2.0 <ann@example.org>: Recipient address rejected: Greylisted", true),
            (452, "4.2.2 The recipient's inbox is out of storage space", true),
            (450, "4.1.8 <shop@example.com>: Sender address rejected: Domain not found", false),
            (450, "4.1.1 <shop@example.com>: Sender address rejected: User unknown", false),
            (450, "4.2.1 Daily sending limit exceeded", false),
            (451, "4.3.0 <ann@example.org>: Temporary lookup failure", false),
            (450, "Try again later", false),
            (421, "4.2.1 Closing the connection", false),
            (550, "5.1.2 Domain not found", false),
        ];
        for (status, text, expected) in table {
            assert_eq!(defers_recipient(status, text), expected, "{text}");
        }
    }

    #[test]
    fn a_limit_on_logins_is_not_one_on_open_connections() {
        for (text, expected) in [
            (
                "4.7.0 Too many login attempts, please try again later",
                true,
            ),
            ("4.7.1 Error: too many AUTH commands from 192.0.2.7", true),
            ("4.7.0 Connection rate limit exceeded", true),
            ("4.7.0 auth.example.com Error: too many connections", false),
            ("4.3.2 Service not available", false),
        ] {
            assert_eq!(is_login_limit(text), expected, "{text}");
        }
    }

    #[test]
    fn an_attribution_round_trips_through_its_name() {
        for about in RejectionScope::ALL {
            assert_eq!(RejectionScope::from_name(about.as_str()), Some(about));
        }
    }
}
