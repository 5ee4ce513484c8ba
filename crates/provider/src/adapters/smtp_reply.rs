//! Reads the reply with which a recipient's server rejected an email, for receipts and logs alike.
//!
//! Many replies have no enhanced status code (RFC 3463), and many others use 5.7.1 or 5.1.1 for every kind of rejection.
//! So phrases decide first, and then the innermost code: providers wrap a reply in codes of their own.
//!
//! Providers also sort bounces into their own classes. A specific class, such as Postmark's `Blocked`, determines the
//! cause by itself. For a catch-all class, nuncio takes the cause from the server's reply, and assigns none if it does
//! not recognize the reply. The catch-all classes are SES's `General` and `Undetermined`, Postmark's `Unknown`,
//! SendGrid's `Unclassified`, Mailgun's `generic` and Brevo's `soft_bounce`.

use std::net::Ipv4Addr;

use super::smtp::names_sending_limit;
use nuncio_domain::evidence::receipt::FailureCause::{self, Recipient, Refused, Route, Unclear};

// Phrases are whole words in lower case, separated by commas.

/// The recipient's own block, which holds for every provider.
const PERSONAL_BLOCK: &str = "their block list,their blocklist,their blacklist,user s blocklist,user s block list,\
    user s blacklist,recipient s blocklist,recipient s block list,recipient s blacklist,personal,blocked senders,\
    blocked sender,blocked by recipient,blocked by the recipient,blocked by user,blocked by the user,user entry";
/// A block of the sender's address or domain, which a spare shares.
const BLOCKED_SENDER: &str = "sender denied,sender rejected,sender blocked,sender blacklisted,\
    sender address rejected access denied,sender address rejected blocked,domain is listed,domain is blacklisted,\
    reputation of the sending domain,domain reputation,dbl";
/// The sender's authentication and return path, and the server's name, which differ between providers.
const AUTHENTICATION: &str = "spf,dkim,dmarc,unauthenticated,authentication level,authentication checks,\
    authentication failed,authentication failure,unauthorized sender,domain of sender,sender verify,\
    sender verification,unknown sender,sender unknown,invalid sender,reverse dns,rdns,ptr,reverse hostname,\
    helo command rejected";
const BLOCKED_SERVER: &str =
    "your ip,sending ip,client host,blocked using,rbl,dnsbl,sender address rejected";
/// These blame a server only together with one of [`LISTED`] or [`REJECTED`].
const SERVER: &str = "ip,ips,client,mta,network,your server,your mail server,sending server";
/// A bare IP address needs one of these, since filters quote it too.
const LISTED: &str =
    "block list,blocklist,blocklisted,black list,blacklist,blacklisted,listed,spamhaus";
const REJECTED: &str = "blocked,banned,reputation,not accepted,not allowed";
const FILTER: &str = "spam,unsolicited,suspicious,virus,malware,phishing,spoofed,spoofing,content,filtered,surbl,uribl";
/// These are about the recipient, unless the reply has one of [`SENDER`].
const UNKNOWN_USER: &str = "no such user,no such recipient,no such mailbox,user unknown,unknown user,user not found,\
    unknown recipient,recipient unknown,recipient not found,invalid recipient";
const SENDER: &str = "sender,mail from,from address,return path";
/// Other faults of the mailbox or its domain.
const MAILBOX: &str = "invalid mailbox,does not exist,\
    doesn t have a,no longer valid,mailbox not found,mailbox unavailable,mailbox is disabled,account is disabled,\
    mailbox full,mailbox is full,over quota,overquota,quota exceeded,relaying denied,relay access denied,\
    unable to look up dns,unable to lookup dns,domain not found,domain name not found,no mx";
/// Too vague to outrank a code.
const POLICY: &str = "blocked,policy,policies,not allowed,prohibition";

/// The word that replaces an IP address.
const IP_ADDRESS: &str = "ipv4";

/// Why the email was rejected. `None` if the reply does not say.
pub fn cause(reply: &str) -> Option<FailureCause> {
    let words = Words::of(reply);
    let by_code = codes(reply).rev().find_map(cause_of_code);
    let is_block = words.has(BLOCKED_SENDER) && !words.has(AUTHENTICATION);
    Some(if is_block || words.has(PERSONAL_BLOCK) {
        Refused
    } else if blames_route(reply, &words) {
        Route
    } else if names_sending_limit(reply) {
        // The mailbox may be the one that gets too much.
        let is_mailbox = matches!(codes(reply).next_back(), Some((_, 2, 1..=4 | 121 | 122)));
        if is_mailbox { Recipient } else { Route }
    } else if words.has(FILTER) {
        Refused
    } else if words.has(UNKNOWN_USER) || words.has(MAILBOX) {
        Recipient
    } else {
        return by_code.or(words.has(POLICY).then_some(Refused));
    })
}

/// Whether the reply blames the sender or its server. It then says nothing about the mailbox, even as a hard bounce.
pub fn blames_sender(reply: &str) -> bool {
    let words = Words::of(reply);
    let by_phrase = words.has(BLOCKED_SENDER) || blames_route(reply, &words);
    by_phrase && !words.has(PERSONAL_BLOCK)
        || names_sending_limit(reply)
        || codes(reply).any(is_sender_code)
}

/// If both code and phrase report an unknown recipient, a mention of SPF or the client is incidental.
fn blames_route(reply: &str, words: &Words) -> bool {
    let has_mailbox_code = matches!(codes(reply).next_back(), Some((5, 1, 1 | 10)));
    if has_mailbox_code && words.has(UNKNOWN_USER) && !words.has(SENDER) {
        return false;
    }
    words.has(AUTHENTICATION)
        || words.has(BLOCKED_SERVER)
        || words.has(SERVER) && words.has(REJECTED)
        || (words.has(SERVER) || words.has(IP_ADDRESS)) && words.has(LISTED)
}

/// By the type and subtype of a bounce at SES, or at Resend, which sends through it. `General` and `Undetermined` say
/// nothing: an automatic reply has them too.
pub(super) fn cause_at_ses(subtype: &str, reply: &str) -> Option<FailureCause> {
    match subtype {
        "OnAccountSuppressionList"
        | "ContentRejected"
        | "AttachmentRejected"
        | "MessageTooLarge" => Some(Refused),
        "MailboxFull" => Some(Recipient),
        _ => cause(reply),
    }
}

/// The class, subject and detail of an enhanced status code.
type Code = (u16, u16, u16);

/// Parses the enhanced status code of a failure, such as `5.1.1`.
pub(super) fn parse_code(word: &str) -> Option<Code> {
    let number = |part: &str| part.parse().ok().filter(|_| part.len() <= 3);
    let mut parts = word.split('.').map(number);
    let code = (parts.next()??, parts.next()??, parts.next()??);
    (matches!(code.0, 4 | 5) && parts.next().is_none()).then_some(code)
}

/// Whether a text has the reply code or enhanced status code of a failure, and so may be a reply.
pub(super) fn has_code(text: &str) -> bool {
    tokens(text)
        .any(|word| matches!(word.parse::<u16>(), Ok(400..600)) || parse_code(word).is_some())
}

/// The first enhanced status code in a reply.
pub(super) fn enhanced_code(reply: &str) -> Option<&str> {
    tokens(reply).find(|word| parse_code(word).is_some())
}

fn codes(reply: &str) -> impl DoubleEndedIterator<Item = Code> {
    tokens(reply).filter_map(parse_code)
}

fn tokens(reply: &str) -> impl DoubleEndedIterator<Item = &str> {
    reply.split(|c: char| c.is_whitespace() || "-#();:<>',".contains(c))
}

fn cause_of_code(code: Code) -> Option<FailureCause> {
    Some(match code {
        _ if is_sender_code(code) => Route,
        // SES's label for a reply without a code.
        (5, 3, 0) => return None,
        (_, 1, 1..=4 | 6 | 10) | (_, 2, 0..=4 | 121 | 122) => Recipient,
        // Microsoft 365 reports an unknown user as 5.4.1. Then a domain without a mail server, and forwarding loops.
        (5, 4, 1 | 4 | 6 | 14 | 310) => Recipient,
        // The connection broke, possibly after the data.
        (_, 4, 2) => Unclear,
        // The email's size or content, or a policy.
        (_, 3, 4) | (_, 6, _) | (5, 7, _) => Refused,
        // The mail system, the network, and throttling that outlasted the retries.
        (_, 3 | 4 | 7, _) => Route,
        _ => return None,
    })
}

/// The return path; SPF, DKIM, DMARC and reverse DNS; and Microsoft's codes for these and for banned IP addresses.
const fn is_sender_code(code: Code) -> bool {
    matches!(code, (_, 1, 7 | 8) | (_, 7, 20..=27 | 509 | 515 | 606..=649))
}

/// The words of a reply, each between spaces. Addresses, host names and links are left out: `spf@example.org` and
/// `mx.spam.example` say nothing.
struct Words(String);

impl Words {
    fn of(reply: &str) -> Self {
        let is_name =
            |token: &str| token.contains('@') || token.trim_end_matches('.').contains('.');
        let reply = reply.to_lowercase();
        let tokens = reply.split(|c: char| c.is_whitespace() || "<>();,:".contains(c));
        let is_ip = |token: &str| {
            token
                .trim_matches(['[', ']', '.'])
                .parse::<Ipv4Addr>()
                .is_ok()
        };
        let prose = tokens
            .map(|token| if is_ip(token) { IP_ADDRESS } else { token })
            .filter(|token| !is_name(token));
        let words = prose.flat_map(|token| token.split(|c: char| !c.is_alphanumeric()));
        let words: Vec<&str> = words.filter(|word| !word.is_empty()).collect();
        // A user who is "not listed" in a directory is on no blocklist.
        Self(format!(" {} ", words.join(" ")).replace(" not listed ", " unlisted "))
    }

    fn has(&self, phrases: &str) -> bool {
        let mut phrases = phrases.split(',');
        phrases.any(|phrase| self.0.contains(&format!(" {phrase} ")))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Made-up replies, each with its cause and whether it blames the sender.
    #[rustfmt::skip]
    const REPLIES: &[(&str, Option<FailureCause>, bool)] = &[
        ("554 5.7.1 client [192.0.2.7] is blocked using rbl.example.net", Some(Route), true),
        ("553 connections from your IP are blacklisted", Some(Route), true),
        ("550 5.7.1 part of your network is on our block list", Some(Route), true),
        ("550 5.2.0 message fails the domain's DMARC policy", Some(Route), true),
        ("554 [192.0.2.7] is listed at zen.example", Some(Route), true),
        ("550 Sender rejected: SPF fails", Some(Route), true),
        ("550 SPF does not permit 192.0.2.7", Some(Route), true),
        ("550 5.1.1 <return@mail.example.com>: unauthorized sender", Some(Route), true),
        ("550 5.1.0 Sender address rejected: User unknown", Some(Route), true),
        ("550 5.7.515 not good enough for our policy", Some(Route), true),
        ("550-5.7.26 unauthenticated, and so taken for spam", Some(Route), true),
        ("550 5.1.1 sending limit reached", Some(Route), true),
        ("451 4.7.650 try later", Some(Route), false),
        ("554 5.4.7 expired", Some(Route), false),
        ("550 5.7.1 the sender's domain is listed in Spamhaus", Some(Refused), true),
        ("554 message looks like spam", Some(Refused), false),
        ("421 4.7.0 [192.0.2.7] suspicious content, blocked", Some(Refused), false),
        ("550 5.7.1 the recipient has put you on their block list", Some(Refused), false),
        ("550 your IP is blocked by the recipient", Some(Refused), false),
        ("550 Blocked", Some(Refused), false),
        ("552 5.3.4 too large", Some(Refused), false),
        ("5.3.0 smtp; 5.1.0 - error 550-'5.7.1 no'", Some(Refused), false),
        ("550 5.1.1 user unknown (SPF: pass)", Some(Recipient), false),
        ("550 5.1.10 recipient not found; client host [192.0.2.7]", Some(Recipient), false),
        ("550 5.1.1 Sender address rejected: User unknown", Some(Route), true),
        ("550 5.1.1 PTR record does not exist", Some(Route), true),
        ("550 5.7.1 unknown user, or SPF fails", Some(Route), true),
        ("552 mailbox is over quota", Some(Recipient), false),
        ("host [192.0.2.7] said: 550 5.1.1 user not listed in the directory", Some(Recipient), false),
        ("5.3.0 smtp; 550 no such user", Some(Recipient), false),
        ("550 5.7.1 <spf@dmarc.example> No such user! https://example.org/spam/rbl", Some(Recipient), false),
        ("554 4.4.7 expired <421 4.4.0 unable to look up DNS for typo.example>", Some(Recipient), false),
        ("554 4.4.7 expired <452 4.2.2 later>", Some(Recipient), false),
        ("450 4.2.1 this user receives too many messages", Some(Recipient), true),
        ("550 5.4.1 Recipient address rejected", Some(Recipient), false),
        ("421 4.4.2 connection lost", Some(Unclear), false),
        ("5.3.0 smtp; 550 not today", None, false),
        ("550 5.0.0 no", None, false),
        ("I am on holiday", None, false),
    ];

    #[test]
    fn a_reply_blames_the_route_only_if_another_server_could_succeed() {
        for (reply, expected, is_senders) in REPLIES {
            let found = (cause(reply), blames_sender(reply));
            assert_eq!(found, (*expected, *is_senders), "{reply}");
        }
    }

    #[test]
    fn case_and_quoted_names_do_not_change_a_reading() {
        let mut random = fastrand::Rng::with_seed(1);
        let names = [
            "<spam@spf.example>",
            "rbl.example[192.0.2.7]",
            "https://é.example/blocked",
            "ip@",
        ];
        for (reply, expected, is_senders) in REPLIES.iter().cycle().take(300) {
            let mut text = format!("{} {reply}\r\n", names[random.usize(..names.len())]);
            text += names[random.usize(..names.len())];
            if random.bool() {
                text = text.to_uppercase();
            }
            let found = (cause(&text), blames_sender(&text));
            assert_eq!(found, (*expected, *is_senders), "{text}");
        }
    }
}
