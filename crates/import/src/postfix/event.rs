//! What one line says about a queue id. Pure.
//!
//! Lines quote addresses, subjects and remote replies, so only their beginnings and fixed fields are trusted.

use chrono::TimeDelta;

use super::syslog::SyslogLine;
use nuncio_domain::evidence::receipt::{Delivery, FailureCause};
use nuncio_provider::adapters::smtp::blames_recipient;
use nuncio_provider::adapters::smtp_reply;

/// The longest queue id, in bytes. Postfix's long ones have about 15.
const MAX_QUEUE_ID: usize = 32;

/// The longest address, in bytes. A longer one is truncated, and is no notification's.
const MAX_ADDRESS: usize = 320;

/// The longest Message-ID, in bytes: more than a header line.
const MAX_MESSAGE_ID: usize = 1000;

/// The daemon of a line that names none.
const UNNAMED: &str = "";

pub(super) enum LineKind<'a> {
    Event(&'a str, Event<'a>),
    /// It is damaged, or reports that lines were lost.
    Unreadable,
    Unrelated,
}

pub(super) enum Event<'a> {
    /// Postfix has begun to receive an email. `postsuper -r` does so with one that had another queue id.
    Opened {
        requeued_from: Option<&'a str>,
    },
    MessageId(&'a str),
    /// The queue manager has it, so it was accepted.
    Queued {
        from: &'a str,
        size: Option<u64>,
    },
    Attempt(Attempt<'a>),
    /// It was refused or discarded as a whole.
    Rejected,
    /// The queue manager has given up.
    Expired,
    /// An administrator has deleted it.
    Deleted,
    Removed,
    /// One of those two, in a log without the daemons' names.
    DeletedOrRemoved,
}

/// A delivery attempt for one address.
pub(super) struct Attempt<'a> {
    pub(super) to: &'a str,
    /// The address before aliases and rewriting.
    pub(super) recipient: &'a str,
    /// The time since the email arrived.
    pub(super) delay: TimeDelta,
    /// `Bounced` refers to `to`.
    pub(super) delivery: Delivery,
    pub(super) code: &'a str,
    pub(super) cause: Option<FailureCause>,
    /// The queue id under which the next hop has accepted it.
    pub(super) next_id: Option<&'a str>,
    /// The next hop is on the same machine, and so may be a content filter.
    pub(super) is_local: bool,
}

pub(super) fn classify<'a>(line: &SyslogLine<'a>) -> LineKind<'a> {
    if reports_loss(line) {
        return LineKind::Unreadable;
    }
    let (id, text) = line.text.split_once(": ").unwrap_or_default();
    let (verb, rest) = text.split_once(['=', ':']).unwrap_or((text, ""));
    // `syslog_name` can be anything, and the daemon's name follows it. rsyslog's RFC 5424 template drops that.
    let daemon = line.program.rsplit_once('/').map(|(_, daemon)| daemon);
    let daemon = daemon.or(line.is_postfix().then_some(UNNAMED));
    let Some(daemon) = daemon.filter(|_| is_queue_id(id)) else {
        // An email must not look absent because its program or queue id is unusual.
        let is_email = verb == "message-id" && (line.is_postfix() || is_queue_id(id));
        return if is_email {
            LineKind::Unreadable
        } else {
            LineKind::Unrelated
        };
    };
    let event = match (daemon, verb) {
        ("smtpd" | "qmqpd" | UNNAMED, "client") | ("pickup" | UNNAMED, "uid") => {
            Some(Event::Opened {
                requeued_from: word_after(rest, "> orig_id="),
            })
        }
        ("cleanup" | UNNAMED, "message-id") => {
            Some(Event::MessageId(truncate(rest, MAX_MESSAGE_ID)))
        }
        (_, "message-id") => None,
        // The other recipients may still get it.
        ("smtpd" | UNNAMED, "reject" | "milter-reject") if rest.starts_with(" RCPT") => {
            return LineKind::Unrelated;
        }
        (
            "smtpd" | "cleanup" | UNNAMED,
            "reject" | "milter-reject" | "discard" | "milter-discard",
        ) => Some(Event::Rejected),
        ("qmgr" | "oqmgr" | UNNAMED, "from") => queue_manager_event(rest),
        ("postsuper", "removed") => Some(Event::Deleted),
        (UNNAMED, "removed") => Some(Event::DeletedOrRemoved),
        (_, "removed") => Some(Event::Removed),
        (_, "to") => return attempt(daemon, id, rest).unwrap_or(LineKind::Unreadable),
        _ => return LineKind::Unrelated,
    };
    event.map_or(LineKind::Unreadable, |event| LineKind::Event(id, event))
}

/// Whether text that could not be parsed may be part of a line about an email.
pub(super) fn resembles_postfix(text: &str) -> bool {
    let fields = [
        ": client=",
        "message-id=",
        "from=<",
        "to=<",
        "nrcpt=",
        ", dsn=",
    ];
    // `postfix/postlog: starting …` goes to a container's standard error, without time or process id.
    let is_tag = |word: &str| {
        word.starts_with("postfix")
            && (word.ends_with("]:") || (word.contains('/') && !word.ends_with(':')))
    };
    fields.iter().any(|it| text.contains(it)) || text.split(' ').any(is_tag)
}

/// Whether the logger says that it has dropped lines.
fn reports_loss(line: &SyslogLine<'_>) -> bool {
    match line.program {
        "systemd-journald" => line.text.starts_with("Suppressed") && line.text.contains("postfix"),
        "rsyslogd" => line.text.contains("due to rate-limiting"),
        _ => false,
    }
}

/// `<shop@example.com>, size=318, nrcpt=1 (queue active)` or `<shop@example.com>, status=expired, returned to sender`
fn queue_manager_event(text: &str) -> Option<Event<'_>> {
    let (from, rest) = address(text)?;
    Some(match field(rest, "status") {
        Some("expired" | "force-expired") => Event::Expired,
        _ => Event::Queued {
            from,
            size: field(rest, "size").and_then(|size| size.parse().ok()),
        },
    })
}

/// `<a@example.net>, orig_to=<b@example.org>, relay=mx[192.0.2.1]:25, delay=2, dsn=2.0.0, status=sent (250 Ok)`
fn attempt<'a>(daemon: &str, id: &'a str, text: &'a str) -> Option<LineKind<'a>> {
    let (to, rest) = address(text)?;
    let (recipient, rest) = match rest.strip_prefix(", orig_to=") {
        Some(rest) => address(rest)?,
        None => (to, rest),
    };
    let (fields, result) = rest.split_once(", status=")?;
    let (status, reason) = result.split_once(" (")?;
    let (relay, code) = (field(fields, "relay")?, field(fields, "dsn")?);
    let seconds: u32 = field(fields, "delay")?.split('.').next()?.parse().ok()?;
    let delivery = match status {
        "sent" if daemon == "discard" || (daemon == UNNAMED && relay == "none") => {
            Delivery::Undelivered
        }
        "sent" => Delivery::Delivered,
        "deferred" | "SOFTBOUNCE" => Delivery::Forwarded,
        "bounced" if is_hard_bounce(code, reason) => Delivery::Bounced,
        "bounced" => Delivery::Undelivered,
        // Address verification sends nothing.
        "deliverable" | "undeliverable" => return Some(LineKind::Unrelated),
        _ => return None,
    };
    let next_id = word_after(reason, "queued as ").or_else(|| word_after(reason, "forwarded as "));
    let attempt = Attempt {
        to,
        recipient,
        delay: TimeDelta::seconds(seconds.into()),
        delivery,
        code,
        cause: (status != "sent")
            .then(|| smtp_reply::cause(&format!("{code} {reason}")))
            .flatten(),
        next_id: next_id.filter(|_| delivery == Delivery::Delivered),
        is_local: daemon == "pipe"
            || (daemon == UNNAMED && !relay.contains('['))
            || relay.contains("[127.")
            || relay.contains("[::1]"),
    };
    Some(LineKind::Event(id, Event::Attempt(attempt)))
}

/// `reason` is Postfix's own, or `host mx[192.0.2.1] said: 550 5.1.1 Unknown (in reply to RCPT TO command))`.
fn is_hard_bounce(code: &str, reason: &str) -> bool {
    // A truncated line may have lost the words that blame the sender.
    let is_whole = reason.ends_with(')');
    let is_before_recipient = reason.ends_with("(in reply to MAIL FROM command))")
        || reason.contains(" refused to talk to me: ");
    let reply = word_after(reason, " said: ").and_then(|status| status.parse().ok());
    is_whole
        && !is_before_recipient
        && !smtp_reply::blames_sender(reason)
        && blames_recipient(reply.unwrap_or(550), code, reason)
}

/// The address in the angle brackets that `text` begins with, and the rest. A quoted local part may contain brackets.
fn address(text: &str) -> Option<(&str, &str)> {
    let text = text.strip_prefix('<')?;
    let (mut is_quoted, mut is_escaped) = (false, false);
    let end = text.bytes().position(|byte| {
        let is_literal = std::mem::take(&mut is_escaped);
        is_escaped = byte == b'\\' && !is_literal;
        is_quoted ^= byte == b'"' && !is_literal;
        byte == b'>' && !is_quoted && !is_literal
    })?;
    Some((truncate(&text[..end], MAX_ADDRESS), &text[end + 1..]))
}

/// A value in `, name=value, name=value`.
fn field<'a>(fields: &'a str, name: &str) -> Option<&'a str> {
    (fields.split(", ")).find_map(|field| field.strip_prefix(name)?.strip_prefix('='))
}

/// The letters and digits after the last `phrase`.
fn word_after<'a>(text: &'a str, phrase: &str) -> Option<&'a str> {
    let (_, rest) = text.rsplit_once(phrase)?;
    let word = rest.split(|c: char| !c.is_ascii_alphanumeric()).next();
    word.filter(|word| (1..=MAX_QUEUE_ID).contains(&word.len()))
}

fn is_queue_id(word: &str) -> bool {
    (6..=MAX_QUEUE_ID).contains(&word.len())
        && word.bytes().all(|byte| byte.is_ascii_alphanumeric())
        && !matches!(word, "NOQUEUE" | "warning")
}

fn truncate(text: &str, max_bytes: usize) -> &str {
    &text[..text.floor_char_boundary(max_bytes)]
}
