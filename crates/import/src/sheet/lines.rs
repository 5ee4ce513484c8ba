//! Reads a file line by line, detecting compression, encoding and line endings.

use std::collections::VecDeque;
use std::io::{self, BufRead, BufReader, ErrorKind};

use encoding_rs::{Encoding, UTF_16BE, UTF_16LE, WINDOWS_1252};
use encoding_rs_io::DecodeReaderBytesBuilder;
use flate2::bufread::MultiGzDecoder;

use super::xlsx;

/// In bytes. A longer line means that the file is not a list, and could exhaust memory.
const MAX_LINE: usize = 1 << 20;

/// How many bytes of a longer line are kept: enough to recognize what kind of file it is in.
const OVERLONG_PREFIX: usize = 4096;

/// Signatures of unsupported formats, each with its error.
const UNSUPPORTED: [(&[u8], &str); 8] = [
    (
        b"\xd0\xcf\x11\xe0",
        "is an xls or password-protected workbook: save the sheet as CSV or plain xlsx",
    ),
    (b"%PDF", "is a PDF: export it as CSV"),
    (b"BZh9", "is compressed with bzip2: unpack it first"),
    (b"\xfd7zXZ", "is compressed with xz: unpack it first"),
    (
        b"\x28\xb5\x2f\xfd",
        "is compressed with zstd: unpack it first",
    ),
    (
        b"\x04\x22\x4d\x18",
        "is compressed with lz4: unpack it first",
    ),
    (b"7z\xbc\xaf", "is compressed with 7-Zip: unpack it first"),
    (b"LPKSHHRH", "is a binary journal: use `journalctl --file`"),
];

/// The signature of gzip, as in `.csv.gz`.
const GZIP: &[u8] = b"\x1f\x8b";

/// Parses the value of `--encoding`.
pub fn encoding(name: &str) -> Result<&'static Encoding, &'static str> {
    Encoding::for_label(name.as_bytes())
        .ok_or("expected the name of an encoding, such as windows-1251")
}

/// A line and its number, from 1.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct TextLine {
    pub(crate) number: u64,
    pub(crate) text: String,
    /// `text` is only its beginning.
    pub(crate) is_overlong: bool,
}

/// The remaining lines of a file.
pub(crate) struct Lines<'a> {
    input: Box<dyn BufRead + 'a>,
    /// Lines that were pushed back.
    ahead: VecDeque<TextLine>,
    read: u64,
    after_return: bool,
    begins_like_json: bool,
    /// A line was not UTF-8, and was read as Windows-1252, a superset of Latin-1.
    pub(crate) is_legacy: bool,
}

impl<'a> Lines<'a> {
    /// A byte order mark overrides `encoding`.
    pub(crate) fn new(
        file: Box<dyn BufRead + 'a>,
        encoding: Option<&'static Encoding>,
    ) -> io::Result<Self> {
        Self::allowing_json(file, encoding)?.refuse_json()
    }

    pub(crate) fn refuse_json(self) -> io::Result<Self> {
        if self.begins_like_json {
            return Err(io::Error::other("is JSON: export it as CSV"));
        }
        Ok(self)
    }

    /// For a file that may be a container's log.
    pub(crate) fn allowing_json(
        mut file: Box<dyn BufRead + 'a>,
        mut encoding: Option<&'static Encoding>,
    ) -> io::Result<Self> {
        if file.fill_buf()?.starts_with(GZIP) {
            file = Box::new(BufReader::new(MultiGzDecoder::new(file)));
        }
        if file.fill_buf()?.starts_with(xlsx::MAGIC) {
            file = Box::new(io::Cursor::new(xlsx::to_text(file)?));
            encoding = None;
        }
        let begins = file.fill_buf()?;
        if let Some((_, what)) = UNSUPPORTED
            .iter()
            .find(|(magic, _)| begins.starts_with(magic))
        {
            return Err(io::Error::other(*what));
        }
        let begins_like_json = matches!(begins, [b'{' | b'[', ..]);
        let unmarked = match begins {
            [0, low, ..] if *low != 0 => Some(UTF_16BE),
            [low, 0, ..] if *low != 0 => Some(UTF_16LE),
            _ => None,
        };
        let decoded = DecodeReaderBytesBuilder::new()
            .encoding(encoding.or(unmarked))
            .bom_override(true)
            .build(file);
        Ok(Self {
            input: Box::new(BufReader::with_capacity(1 << 16, decoded)),
            ahead: VecDeque::new(),
            read: 0,
            after_return: false,
            begins_like_json,
            is_legacy: false,
        })
    }

    /// The next line, without its ending and without the byte order marks of concatenated files.
    pub(crate) fn next(&mut self) -> io::Result<Option<TextLine>> {
        match self.next_of_any_length()? {
            Some(line) if line.is_overlong => Err(io::Error::other(format!(
                "line {} is longer than 1 MiB: use a CSV file or a plain list",
                line.number
            ))),
            line => Ok(line),
        }
    }

    /// For a log, whose other lines are still of use.
    pub(crate) fn next_of_any_length(&mut self) -> io::Result<Option<TextLine>> {
        if let Some(line) = self.ahead.pop_front() {
            return Ok(Some(line));
        }
        let Some(mut bytes) = self.next_bytes()? else {
            return Ok(None);
        };
        self.read += 1;
        let is_overlong = bytes.len() > MAX_LINE;
        if is_overlong {
            bytes.truncate(OVERLONG_PREFIX);
        }
        let text = String::from_utf8(bytes).unwrap_or_else(|error| {
            self.is_legacy = true;
            let (text, _) = WINDOWS_1252.decode_without_bom_handling(error.as_bytes());
            text.into_owned()
        });
        Ok(Some(TextLine {
            number: self.read,
            text: text.trim_start_matches('\u{feff}').to_owned(),
            is_overlong,
        }))
    }

    /// Pushes lines back, to be read again.
    pub(crate) fn push_back(&mut self, lines: impl DoubleEndedIterator<Item = TextLine>) {
        for line in lines.rev() {
            self.ahead.push_front(line);
        }
    }

    /// Lines end with a line feed, a carriage return, or both.
    fn next_bytes(&mut self) -> io::Result<Option<Vec<u8>>> {
        let mut line = Vec::new();
        loop {
            let buffer = match self.input.fill_buf() {
                Err(error) if error.kind() == ErrorKind::Interrupted => continue,
                buffer => buffer?,
            };
            if buffer.is_empty() {
                return Ok((!line.is_empty()).then_some(line));
            }
            if std::mem::take(&mut self.after_return) && buffer[0] == b'\n' {
                self.input.consume(1);
                continue;
            }
            let end = buffer.iter().position(|byte| matches!(byte, b'\n' | b'\r'));
            if line.len() <= MAX_LINE {
                line.extend_from_slice(&buffer[..end.unwrap_or(buffer.len())]);
                // A rotation by truncation leaves as many NULs as the file had bytes. One stays, because in a table they
                // are damage.
                let nuls = line.iter().take_while(|byte| **byte == 0).count();
                line.drain(..nuls.saturating_sub(1));
            }
            self.after_return = end.is_some_and(|end| buffer[end] == b'\r');
            let taken = end.map_or(buffer.len(), |end| end + 1);
            self.input.consume(taken);
            if end.is_some() {
                return Ok(Some(line));
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn lines(bytes: &[u8]) -> Vec<String> {
        let mut lines = Lines::new(Box::new(bytes), None).expect("a text");
        let next = || lines.next().expect("readable").map(|line| line.text);
        std::iter::from_fn(next).collect()
    }

    fn utf16(text: &str, order: fn(u16) -> [u8; 2]) -> Vec<u8> {
        text.encode_utf16().flat_map(order).collect()
    }

    #[test]
    fn encoding_and_line_endings_do_not_change_the_text() {
        let text = "J\u{f6}rg,a@b.org\r\nAnn,c@d.org";
        let marked = format!("\u{feff}{text}");
        for bytes in [
            text.as_bytes().to_owned(),
            marked.as_bytes().to_owned(),
            b"J\xf6rg,a@b.org\rAnn,c@d.org\r".to_vec(),
            b"J\xf6rg,a@b.org\nAnn,c@d.org\n".to_vec(),
            utf16(&marked, u16::to_le_bytes),
            utf16(&marked, u16::to_be_bytes),
            utf16(text, u16::to_le_bytes),
            utf16(text, u16::to_be_bytes),
        ] {
            assert_eq!(
                lines(&bytes),
                ["J\u{f6}rg,a@b.org", "Ann,c@d.org"],
                "{bytes:?}"
            );
        }
        let joined = "\u{feff}a@b.org\n\u{feff}c@d.org\n".as_bytes();
        assert_eq!(lines(joined), ["a@b.org", "c@d.org"]);
        assert_eq!(lines(b"a\n\n\r\nb"), ["a", "", "", "b"]);
    }

    #[test]
    fn an_unsupported_format_is_named_in_the_error() {
        for (bytes, expected) in [
            (&b"PK\x03\x04\x14"[..], "save the sheet as CSV"),
            (b"[{\"email\": \"a@b.org\"}]", "JSON"),
            (b"BZh91AY&SY", "bzip2"),
            (b"\xfd7zXZ\0", "xz"),
            (b"\x28\xb5\x2f\xfd\x24", "zstd"),
        ] {
            let error = Lines::new(Box::new(bytes), None).err().expect("refused");
            assert!(error.to_string().contains(expected), "{error}");
        }
        let long = vec![b'x'; 2 << 20];
        let mut lines = Lines::new(Box::new(&long[..]), None).expect("a text");
        assert!(lines.next().is_err());
    }
}
