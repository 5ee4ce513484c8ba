//! Reads address headers into mailboxes. Intake makes them canonical.

use mailparse::{MailAddr, SingleInfo, addrparse};

use super::encoding::decode_words;
use super::headers::Headers;
use super::invalid;
use nuncio_domain::recipient::mailbox::{self, breaks_header, join, to_header_line};
use nuncio_engine::intake::decode::Rejection;

/// The valid mailboxes of all headers with this name.
pub(super) fn list(headers: &Headers<'_>, name: &str) -> Vec<String> {
    let members = parse(&headers.all(name));
    members.iter().filter_map(valid_mailbox).collect()
}

/// The mailboxes of a header that is only shown. A name that cannot be decoded is omitted, which is part of the key.
pub(super) fn shown(headers: &Headers<'_>, name: &str) -> Vec<String> {
    let read = |member: SingleInfo| {
        let name = decode_words(&member.display_name.unwrap_or_default()).exact();
        let name = name.map(|name| name.replace('\0', ""));
        let mut forms = [name.as_deref(), None]
            .map(|name| join(name, member.addr.trim()))
            .into_iter();
        forms.find(|form| !form.contains(char::REPLACEMENT_CHARACTER))
    };
    parse(&headers.lossy(name))
        .into_iter()
        .filter_map(read)
        .collect()
}

/// The mailbox of From or Sender, unless it has no valid address, like cron's `root (Cron Daemon)`.
pub(super) fn single(headers: &Headers<'_>, name: &str) -> Result<Option<String>, Rejection> {
    let mut members = parse(&headers.all(name));
    members.dedup_by_key(|member| member.addr.trim().to_ascii_lowercase());
    let first = members
        .first()
        .map(|it| (valid_mailbox(it), it.addr.matches('@').count()));
    match (first, members.len()) {
        (_, 2..) | (Some((None, 2..)), _) => {
            Err(invalid(format!("{name} has several addresses: give one")))
        }
        (first, _) => Ok(first.and_then(|(mailbox, _)| mailbox)),
    }
}

/// Whether any channel could use it. Intake checks that this one's providers can.
pub(super) fn is_valid(mailbox: &str) -> bool {
    !breaks_header(mailbox) && mailbox::mailbox(mailbox, true).is_ok()
}

/// The name is decoded only after parsing, so that its text is never taken for syntax.
fn valid_mailbox(member: &SingleInfo) -> Option<String> {
    let name = decode_words(member.display_name.as_deref().unwrap_or_default()).value;
    Some(join(Some(&to_header_line(&name)), member.addr.trim())).filter(|it| is_valid(it))
}

/// Groups are replaced by their members.
fn parse(values: &[String]) -> Vec<SingleInfo> {
    let mut members = Vec::new();
    for value in values {
        let Ok(entries) = addrparse(&without_commas_after_groups(value)) else {
            members.extend(parse_malformed(value));
            continue;
        };
        members.extend(
            entries
                .into_inner()
                .into_iter()
                .flat_map(|entry| match entry {
                    MailAddr::Single(single) => vec![single],
                    MailAddr::Group(group) => group.addrs,
                }),
        );
    }
    members
}

/// Reads a list such as `Doe, Jo <jo@example.org>, root`. What precedes an address in angle brackets is its name.
fn parse_malformed(list: &str) -> impl Iterator<Item = SingleInfo> {
    let mut skipped = String::new();
    list.split_inclusive([',', ';', '>'])
        .filter_map(move |piece| {
            let (before, address) = piece.rsplit_once('<').unwrap_or(("", piece));
            if !address.contains('@') {
                skipped += piece;
                return None;
            }
            let name = std::mem::take(&mut skipped) + before;
            let name = name.trim_matches([' ', ',', ';', '"']);
            Some(SingleInfo {
                display_name: piece.contains('<').then(|| name.to_owned()),
                addr: address.trim_matches([' ', ',', ';', '>']).to_owned(),
            })
        })
}

/// The parser takes the comma in `Team: a@example.org;, b@example.org` for a part of the next mailbox.
fn without_commas_after_groups(list: &str) -> String {
    let (mut is_quoted, mut is_escaped, mut previous) = (false, false, ' ');
    let is_kept = |&c: &char| {
        let follows_group = !is_quoted && previous == ';';
        is_quoted ^= c == '"' && !is_escaped;
        is_escaped = c == '\\' && !is_escaped;
        previous = if c == ' ' { previous } else { c };
        !(follows_group && c == ',')
    };
    list.chars().filter(is_kept).collect()
}
