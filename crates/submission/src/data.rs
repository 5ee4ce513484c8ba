//! Receives the data of an email.
//!
//! `smtp_proto`'s receiver is not used, because it also ends the data at CRLF, dot, CR, CRLF.

use std::time::Duration;

use tokio::sync::OwnedSemaphorePermit;
use tokio::time::Instant;

use super::connection::{Closing, Connection};
use super::reply::Reply;
use nuncio_api::Api;
use nuncio_config::Channel;

/// The time for all of an email's data: enough for 10 MB at 300 kbit/s.
const DATA_TIMEOUT: Duration = Duration::from_mins(5);

/// Room for the text of a channel without attachments, which quoted-printable can triple.
const MIN_SIZE_LIMIT: usize = 1 << 20;

const END: &[u8] = b"\r\n.\r\n";

/// An email as it was transmitted, without the final dot.
pub(super) struct Email {
    pub(super) data: Vec<u8>,
    /// Its share of the memory budget.
    pub(super) permit: Option<OwnedSemaphorePermit>,
}

/// The size limit of a channel's emails, as transmitted.
pub(super) fn max_size(channel: &Channel) -> usize {
    channel.max_body_bytes().max(MIN_SIZE_LIMIT)
}

pub(super) fn too_large(channel: &Channel) -> Reply {
    let (max, name) = (max_size(channel), &channel.name);
    let text = format!(
        "too_large: the email exceeds {max} bytes: see max_attachments of the channel {name}"
    );
    Reply::new(552, "5.3.4", text)
}

/// Reads to the end of the data. An email that exceeds a limit is discarded as it arrives, and yields its reply.
pub(super) async fn receive(
    connection: &mut Connection,
    api: &Api,
    channel: &Channel,
) -> Result<Result<Email, Reply>, Closing> {
    let deadline = Instant::now() + DATA_TIMEOUT;
    let (mut scanner, mut size) = (EndScanner::new(), 0_usize);
    let mut email = Some(Email {
        data: Vec::new(),
        permit: None,
    });
    let final_dot = b".\r\n".len();
    let max_size = max_size(channel) + final_dot;
    loop {
        let end = scanner.find(&connection.input);
        let length = end.unwrap_or(connection.input.len());
        let chunk = connection.input.split_to(length);
        size = size.saturating_add(length);
        email = email.filter(|_| size <= max_size).and_then(|mut email| {
            email.permit = Some(api.body_budget.reserve(email.permit.take(), size)?);
            email.data.extend_from_slice(&chunk);
            Some(email)
        });
        if end.is_some() {
            break;
        }
        // A new timer, so that only a stalled upload is evicted.
        connection.restart_timer(deadline.saturating_duration_since(Instant::now()));
        connection.read_more().await?;
    }
    Ok(match email {
        Some(mut email) => {
            email.data.truncate(size - final_dot);
            Ok(email)
        }
        None if size > max_size => Err(too_large(channel)),
        None => Err(Reply::new(
            451,
            "4.3.1",
            "too many emails in flight; nothing was stored, so retry later",
        )),
    })
}

/// Finds [`END`] across chunks.
struct EndScanner {
    /// How many of its bytes the data so far ends with.
    matched: usize,
}

impl EndScanner {
    /// The CRLF of the DATA command counts, so that an email can be empty.
    fn new() -> Self {
        Self { matched: 2 }
    }

    /// The position after the end of the data, if it is in this chunk.
    fn find(&mut self, chunk: &[u8]) -> Option<usize> {
        let last = chunk.iter().position(|byte| {
            self.matched = match END.get(self.matched) == Some(byte) {
                true => self.matched + 1,
                false => usize::from(*byte == b'\r'),
            };
            self.matched == END.len()
        });
        last.map(|last| last + 1)
    }
}

/// Removes the dot that a client adds to a line that begins with one. Clients that end lines with a bare LF, such as
/// Python's smtplib, double the dot there too.
pub(super) fn unstuff(data: &mut Vec<u8>) {
    let mut previous = *b"\0\r\n";
    data.retain(|byte| {
        let is_added = match previous {
            [_, b'\r', b'\n'] => true,
            [before, b'\n', b'.'] => before != b'\r',
            _ => false,
        };
        previous = [previous[1], previous[2], *byte];
        !(is_added && *byte == b'.')
    });
}

#[cfg(test)]
mod tests {
    use super::*;

    fn random_text(rng: &mut fastrand::Rng) -> Vec<u8> {
        let pieces = ["\r\n", "\r", "\n", ".", ".", "a"];
        let text = (0..rng.usize(..24)).map(|_| pieces[rng.usize(..pieces.len())]);
        text.collect::<String>().into_bytes()
    }

    #[test]
    fn only_crlf_dot_crlf_ends_the_data_wherever_the_chunks_are_split() {
        let mut rng = fastrand::Rng::with_seed(5321);
        for _ in 0..20_000 {
            let text = random_text(&mut rng);
            let with_command = [&b"\r\n"[..], &text[..]].concat();
            let expected = with_command.windows(5).position(|window| window == END);
            let (mut scanner, mut offset, mut found) = (EndScanner::new(), 0, None);
            while found.is_none() && offset < text.len() {
                let next = rng.usize(offset..=text.len().min(offset + 6));
                found = scanner.find(&text[offset..next]).map(|end| offset + end);
                offset = next;
            }
            assert_eq!(found, expected.map(|start| start + 3), "{text:?}");
        }
    }

    #[test]
    fn stuffed_text_is_restored_whether_its_lines_end_with_crlf_or_lf() {
        let mut rng = fastrand::Rng::with_seed(821);
        for _ in 0..20_000 {
            let text = [&random_text(&mut rng)[..], &b"\r\n"[..]].concat();
            let lines = text.split_inclusive(|byte| *byte == b'\n');
            let mut sent: Vec<u8> = Vec::new();
            for line in lines {
                sent.extend(line.first().filter(|first| **first == b'.'));
                sent.extend(line);
            }
            assert_eq!(EndScanner::new().find(&sent), None, "{text:?}");
            unstuff(&mut sent);
            assert_eq!(sent, text);
        }
    }

    #[test]
    fn a_single_dot_after_a_bare_line_ending_is_text() {
        let mut data = b"a\n.\r\nb\r.\r\n.c\r\n".to_vec();
        unstuff(&mut data);
        assert_eq!(data, b"a\n.\r\nb\r.\r\nc\r\n");
    }
}
