//! SMTP commands and replies on one connection.
//!
//! lettre's client is not used: it cannot parse a reply that is not UTF-8, and discards the code with it. An accepted
//! email would then be in doubt.

use std::fmt::Display;
use std::future::poll_fn;
use std::io;
use std::pin::Pin;
use std::task::{Poll, ready};
use std::time::Duration;

use tokio::io::{
    AsyncBufRead, AsyncBufReadExt, AsyncRead, AsyncReadExt, AsyncWrite, AsyncWriteExt, BufReader,
};

use crate::response::MAX_TEXT_CHARS;
use nuncio_domain::sanitize::sanitize;

/// Bounds the memory that one reply can take. Real replies are under 1 KiB.
const MAX_REPLY_BYTES: u64 = 64 * 1024;

/// An email is written in pieces of this size, so that attachments are not in memory twice.
const WRITE_BYTES: usize = 64 * 1024;

/// How long the relay gets to close its side after QUIT.
const CLOSE_TIMEOUT: Duration = Duration::from_secs(1);

/// A TCP or TLS stream.
pub(super) trait Stream: AsyncRead + AsyncWrite + Send + Unpin {}

impl<S: AsyncRead + AsyncWrite + Send + Unpin> Stream for S {}

#[derive(Debug, PartialEq, Eq)]
pub(super) struct Reply {
    pub(super) code: u16,
    lines: Vec<String>,
}

impl Reply {
    /// The text of all lines, sanitized and truncated.
    pub(super) fn text(&self) -> String {
        sanitize(self.lines.join(" "), MAX_TEXT_CHARS)
    }
}

#[derive(Debug, thiserror::Error)]
pub(super) enum SmtpError {
    /// A 4yz or 5yz reply.
    #[error("SMTP {}: {}", .0.code, .0.text())]
    Rejected(Reply),
    /// No valid reply arrived. The connection is unusable.
    #[error("{}", sanitize(.0.to_string(), MAX_TEXT_CHARS))]
    Io(#[from] io::Error),
}

pub(super) struct Connection {
    stream: BufReader<Box<dyn Stream>>,
    /// The lines of the EHLO reply.
    extensions: Vec<String>,
    /// Whether an email was left unfinished. The relay would read a command as part of it.
    pub(super) is_interrupted: bool,
    /// How many more transactions it may begin.
    pub(super) emails_left: u32,
}

impl Connection {
    pub(super) fn new(stream: Box<dyn Stream>) -> Self {
        Self {
            stream: BufReader::new(stream),
            extensions: Vec::new(),
            is_interrupted: false,
            emails_left: u32::MAX,
        }
    }

    /// Returns the stream for a TLS handshake. Buffered plaintext is discarded (RFC 3207, 4.2).
    pub(super) fn into_stream(self) -> Box<dyn Stream> {
        self.stream.into_inner()
    }

    pub(super) async fn ehlo(&mut self, name: impl Display) -> Result<(), SmtpError> {
        self.extensions = self.command(format!("EHLO {name}\r\n")).await?.lines;
        Ok(())
    }

    /// Whether the EHLO reply has a line with all of these keywords, such as `["AUTH", "PLAIN"]`.
    pub(super) fn supports(&self, keywords: &[&str]) -> bool {
        self.extensions.iter().skip(1).any(|line| {
            let has = |keyword: &&str| {
                line.split([' ', '='])
                    .any(|word| word.eq_ignore_ascii_case(keyword))
            };
            keywords.iter().all(has)
        })
    }

    /// The largest email that the relay accepts, in bytes, if it says (RFC 1870).
    pub(super) fn max_size(&self) -> Option<usize> {
        self.extensions.iter().skip(1).find_map(|line| {
            let (keyword, limit) = line.split_once(' ')?;
            let limit: usize = limit.trim().parse().ok()?;
            (keyword.eq_ignore_ascii_case("SIZE") && limit > 0).then_some(limit)
        })
    }

    /// Sends a command, which includes its CRLF, and reads the reply.
    pub(super) async fn command(&mut self, command: impl Display) -> Result<Reply, SmtpError> {
        let command = command.to_string();
        let writing = async {
            self.stream.write_all(command.as_bytes()).await?;
            self.stream.flush().await
        };
        if let Err(error) = writing.await {
            return Err(self.interrupt(error).await);
        }
        self.reply().await
    }

    /// Writes an email without the final dot.
    pub(super) async fn write_mail(&mut self, parts: &[&[u8]]) -> Result<(), SmtpError> {
        let mut escaped = Vec::new();
        for line in parts
            .iter()
            .flat_map(|part| part.split_inclusive(|byte| *byte == b'\n'))
        {
            // RFC 5321, 4.5.2.
            if line.starts_with(b".") {
                escaped.push(b'.');
            }
            escaped.extend_from_slice(line);
            if escaped.len() >= WRITE_BYTES {
                self.write_data(&escaped).await?;
                escaped.clear();
            }
        }
        self.write_data(&escaped).await
    }

    /// Writes part of an email, unless the relay replies first. One that rejects an email early may stop reading.
    async fn write_data(&mut self, mut bytes: &[u8]) -> Result<(), SmtpError> {
        let writing = poll_fn(|context| -> Poll<io::Result<()>> {
            let mut stream = Pin::new(&mut self.stream);
            if let Poll::Ready(received) = stream.as_mut().poll_fill_buf(context) {
                return Poll::Ready(Err(io::Error::other(match received? {
                    [] => "the relay closed the connection",
                    _ => "the relay replied before the end of the email",
                })));
            }
            while !bytes.is_empty() {
                match ready!(stream.as_mut().poll_write(context, bytes))? {
                    0 => return Poll::Ready(Err(io::ErrorKind::WriteZero.into())),
                    written => bytes = &bytes[written..],
                }
            }
            stream.poll_flush(context)
        });
        match writing.await {
            Ok(()) => Ok(()),
            Err(error) => Err(self.interrupt(error).await),
        }
    }

    /// Gives up after an incomplete write. Returns the relay's rejection if it sent one, which explains the `error`.
    async fn interrupt(&mut self, error: io::Error) -> SmtpError {
        self.is_interrupted = true;
        match tokio::time::timeout(CLOSE_TIMEOUT, self.reply()).await {
            Ok(Err(rejected @ SmtpError::Rejected(_))) => rejected,
            Ok(Ok(_) | Err(SmtpError::Io(_))) | Err(_) => error.into(),
        }
    }

    pub(super) async fn reply(&mut self) -> Result<Reply, SmtpError> {
        let reply = read_reply(&mut self.stream).await?;
        match reply.code {
            ..400 => Ok(reply),
            _ => Err(SmtpError::Rejected(reply)),
        }
    }

    /// Waits until the relay has closed its side, so that the connection no longer counts against its limit.
    pub(super) async fn close(mut self) {
        let closing = async {
            self.stream.write_all(b"QUIT\r\n").await?;
            self.stream.shutdown().await?;
            tokio::io::copy_buf(&mut self.stream, &mut tokio::io::sink()).await
        };
        let _ = tokio::time::timeout(CLOSE_TIMEOUT, closing).await;
    }
}

async fn read_reply(stream: impl AsyncBufRead + Unpin) -> io::Result<Reply> {
    let mut stream = stream.take(MAX_REPLY_BYTES);
    let (mut lines, mut first_code) = (Vec::new(), None);
    loop {
        let mut line = Vec::new();
        stream.read_until(b'\n', &mut line).await?;
        if !line.ends_with(b"\n") {
            return Err(io::Error::other(match stream.limit() {
                0 => "the relay's reply is too long",
                _ => "the relay closed the connection",
            }));
        }
        let line = String::from_utf8_lossy(line.trim_ascii_end());
        let parsed = parse_line(&line).filter(|(code, ..)| code == first_code.get_or_insert(*code));
        let (code, is_last, text) =
            parsed.ok_or_else(|| io::Error::other(format!("not an SMTP reply: {line}")))?;
        lines.push(text.to_owned());
        if is_last {
            return Ok(Reply { code, lines });
        }
    }
}

/// Returns the code, whether the line ends the reply, and the text.
fn parse_line(line: &str) -> Option<(u16, bool, &str)> {
    let (code, rest) = line.split_at_checked(3)?;
    let code = code.parse().ok().filter(|code| (200..600).contains(code))?;
    match rest.strip_prefix('-') {
        Some(text) => Some((code, false, text)),
        None if rest.is_empty() => Some((code, true, "")),
        None => Some((code, true, rest.strip_prefix(' ')?)),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test]
    async fn a_complete_reply_has_its_code_whatever_its_text_and_a_truncated_one_has_none() {
        let mut random = fastrand::Rng::with_seed(25);
        for _ in 0..2000 {
            let code = random.u16(200..600);
            let mut bytes = Vec::new();
            for remaining in (0..random.u8(1..4)).rev() {
                bytes.extend(code.to_string().bytes());
                if remaining > 0 || random.bool() {
                    bytes.push(if remaining > 0 { b'-' } else { b' ' });
                    bytes.extend(
                        (0..random.u8(..9))
                            .map(|_| random.u8(..))
                            .filter(|byte| *byte != b'\n'),
                    );
                }
                bytes.extend(b"\r\n");
            }
            let reply = read_reply(&bytes[..]).await.expect("a reply");
            assert_eq!(reply.code, code, "{bytes:?}");
            let truncated = &bytes[..random.usize(..bytes.len())];
            assert!(read_reply(truncated).await.is_err(), "{truncated:?}");
        }
    }

    #[tokio::test]
    async fn a_malformed_reply_is_never_an_acceptance() {
        let endless = "250-x\r\n".repeat(10_000) + "250\r\n";
        for reply in [
            "2500\r\n",
            "25\r\n",
            "+25 ok\r\n",
            "550-no\r\n250 ok\r\n",
            "25é\r\n",
            &endless,
        ] {
            assert!(read_reply(reply.as_bytes()).await.is_err(), "{reply:.20}");
        }
    }
}
