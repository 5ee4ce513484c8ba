//! Prints to stdout and stderr. Output may echo untrusted text, so control characters are replaced, and a closed pipe is
//! not an error.

use std::fmt::Display;
use std::io::{self, ErrorKind, Write};
use std::process::ExitCode;

pub use nuncio_domain::sanitize::printable;

/// Exit code when the output cannot be written, as on a full disk.
const COULD_NOT_RUN: u8 = 2;

/// Prints a line to stdout and returns `code`, even if the pipe is closed.
pub fn print_result(text: &dyn Display, code: u8) -> ExitCode {
    match ignore_broken_pipe(line(&mut io::stdout().lock(), text)) {
        Ok(()) => ExitCode::from(code),
        Err(error) => {
            print_stderr(&format_args!("nuncio: cannot write the output: {error}"));
            ExitCode::from(COULD_NOT_RUN)
        }
    }
}

/// Prints an error or progress line to stderr, ignoring write errors.
pub fn print_stderr(text: &dyn Display) {
    let _ = line(&mut io::stderr().lock(), text);
}

/// Ignores a broken pipe.
///
/// # Errors
/// Any other write error.
pub fn ignore_broken_pipe(written: io::Result<()>) -> io::Result<()> {
    match written {
        Err(error) if error.kind() != ErrorKind::BrokenPipe => Err(error),
        Ok(()) | Err(_) => Ok(()),
    }
}

fn line(out: &mut dyn Write, text: &dyn Display) -> io::Result<()> {
    out.write_all(sanitize_lines(&format!("{text}\n")).as_bytes())?;
    out.flush()
}

/// Replaces control characters, except newlines and tabs.
#[must_use]
pub fn sanitize_lines(text: &str) -> String {
    let harmless = |c| match c {
        '\n' | '\t' => c,
        _ => printable(c),
    };
    text.chars().map(harmless).collect()
}

/// Quotes a word for a shell, if necessary. Not for words that start with a dash, which nuncio would parse as options.
#[must_use]
pub fn shell_quote(word: &str) -> String {
    let bare = |c: char| c.is_ascii_alphanumeric() || "._:/@+=,-".contains(c);
    if !word.is_empty() && word.chars().all(bare) {
        return word.to_owned();
    }
    if word.chars().all(|c| printable(c) == c) {
        return format!("'{}'", word.replace('\'', "'\\''"));
    }
    let escaped = word.chars().map(|c| match c {
        '\'' | '\\' => format!("\\{c}"),
        _ if printable(c) == c => c.to_string(),
        _ => c
            .to_string()
            .bytes()
            .map(|byte| format!("\\x{byte:02x}"))
            .collect(),
    });
    format!("$'{}'", escaped.collect::<String>())
}

#[cfg(test)]
mod tests {
    use super::*;

    /// A closed pipe, or a full disk.
    struct FailingWriter(ErrorKind);

    impl Write for FailingWriter {
        fn write(&mut self, _: &[u8]) -> io::Result<usize> {
            Err(self.0.into())
        }

        fn flush(&mut self) -> io::Result<()> {
            Ok(())
        }
    }

    #[test]
    fn a_closed_pipe_is_ignored_but_a_full_disk_is_an_error() {
        let write_failing = |kind| ignore_broken_pipe(line(&mut FailingWriter(kind), &"text"));
        assert!(write_failing(ErrorKind::BrokenPipe).is_ok());
        assert!(write_failing(ErrorKind::StorageFull).is_err());
    }

    #[test]
    fn printed_lines_have_no_control_characters() {
        let mut printed = Vec::new();
        let text = "a\u{1b}[2J\u{9b}1m\r\u{202e}b\té☃👩\u{200d}🚀\nc";
        line(&mut printed, &text).expect("a vector takes it");
        assert_eq!(
            String::from_utf8(printed).as_deref(),
            Ok("a\u{fffd}[2J\u{fffd}1m\u{fffd}\u{fffd}b\té☃👩\u{200d}🚀\nc\n")
        );
    }

    #[test]
    fn a_shell_reads_a_quoted_word_as_it_was() {
        for word in [
            "order/42",
            "",
            "two words",
            "it's $HOME \"`id`\" \\ !x *",
            "~/a",
            "#1",
            "é☃",
            "a\tb\u{1b}[2J'\\\u{202e}c",
        ] {
            let printed = format!("printf %s {}", shell_quote(word));
            assert_eq!(sanitize_lines(&printed), printed);
            let read = std::process::Command::new("bash")
                .args(["-c", &printed])
                .output();
            let read = read.expect("there is a bash").stdout;
            assert_eq!(String::from_utf8(read).as_deref(), Ok(word), "{printed}");
        }
        assert_eq!(shell_quote("order/42"), "order/42");
    }
}
