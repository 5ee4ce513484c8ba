//! Replies, with enhanced status codes (RFC 3463).

use std::borrow::Cow;

use nuncio_engine::intake::decode::Rejection;
use nuncio_engine::intake::refusals::AffectedPerson;

/// A reply line has at most 512 bytes, with its codes and CRLF.
const MAX_TEXT_CHARS: usize = 490;

#[derive(Debug)]
pub(super) struct Reply {
    pub(super) code: u16,
    /// The enhanced status code. The greeting, the reply to EHLO and intermediate replies have none.
    pub(super) status: &'static str,
    /// The reason of a [`Rejection`].
    rejection: Option<&'static str>,
    pub(super) person: AffectedPerson,
    lines: Vec<Cow<'static, str>>,
}

impl Reply {
    pub(super) fn new(code: u16, status: &'static str, text: impl Into<Cow<'static, str>>) -> Self {
        let lines = vec![text.into()];
        Self {
            code,
            status,
            rejection: None,
            person: AffectedPerson::Unknown,
            lines,
        }
    }

    pub(super) fn shutting_down() -> Self {
        Self::new(421, "4.3.2", "shutting down; reconnect")
    }

    pub(super) fn too_many_recipients(max: usize) -> Self {
        let text = format!("at most {max} recipients for this email: use several transactions");
        Self::new(452, "4.5.3", text)
    }

    pub(super) fn with_line(mut self, text: impl Into<Cow<'static, str>>) -> Self {
        self.lines.push(text.into());
        self
    }

    /// The reason code and the text, if the reply refuses something. The codes follow those of the HTTP API.
    pub(super) fn refusal(&self) -> Option<(&'static str, &str)> {
        let reason = match self.status {
            // The second closes an idle connection.
            status if self.code < 400 || status == "4.4.2" => return None,
            "4.3.0" => "ledger",
            "4.3.1" | "4.3.2" => "busy",
            "4.5.3" => "too_many_recipients",
            "4.7.1" => "rate",
            "5.1.3" => "bad_recipient",
            "5.1.7" => "bad_sender",
            "5.3.4" => "too_large",
            "5.7.0" | "5.7.8" | "5.7.11" => "unauthorized",
            _ => "bad_command",
        };
        Some((self.rejection.unwrap_or(reason), self.lines.first()?))
    }

    /// Only printable ASCII is kept, so that no text can forge a reply.
    pub(super) fn render(&self) -> String {
        let mut rendered = String::new();
        for (index, line) in self.lines.iter().enumerate() {
            let separator = if index + 1 == self.lines.len() {
                ' '
            } else {
                '-'
            };
            let space = if self.status.is_empty() { "" } else { " " };
            let printable = |c: char| {
                if c == ' ' || c.is_ascii_graphic() {
                    c
                } else {
                    '?'
                }
            };
            let text: String = line.chars().take(MAX_TEXT_CHARS).map(printable).collect();
            rendered += &format!("{}{separator}{}{space}{text}\r\n", self.code, self.status);
        }
        rendered
    }
}

impl From<Rejection> for Reply {
    fn from(
        Rejection {
            reason,
            detail,
            person,
            ..
        }: Rejection,
    ) -> Self {
        let (code, status) = match reason {
            "too_large" => (552, "5.3.4"),
            _ => (554, "5.6.0"),
        };
        Self {
            rejection: Some(reason),
            person,
            ..Self::new(code, status, format!("{reason}: {detail}"))
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_reply_has_only_printable_ascii_and_fits_a_line() {
        let forged = Reply::from(Rejection::new("bad_content", "a\r\n250 ok\0\u{e9}"));
        assert_eq!(forged.render(), "554 5.6.0 bad_content: a??250 ok??\r\n");
        assert!(Reply::new(535, "5.7.10", "x".repeat(1000)).render().len() <= 512);
    }

    #[test]
    fn only_the_last_line_of_a_reply_has_a_space_after_its_code() {
        let reply = Reply::new(250, "", "nuncio").with_line("PIPELINING");
        assert_eq!(reply.render(), "250-nuncio\r\n250 PIPELINING\r\n");
    }
}
