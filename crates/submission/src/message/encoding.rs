//! Decodes transfer encodings, charsets, encoded words and flowed text.

use std::borrow::Cow;

use base64::Engine as _;
use base64::alphabet::STANDARD;
use base64::engine::GeneralPurpose;
use base64::engine::general_purpose::NO_PAD;
use encoding_rs::{Encoding, WINDOWS_1252};

use super::invalid;
use nuncio_engine::intake::decode::Rejection;
use nuncio_engine::intake::decode::attachments::BASE64;

/// What a mail program would show.
pub(super) struct Decoded<T> {
    pub(super) value: T,
    /// The input was valid, so nothing was replaced, skipped or guessed.
    pub(super) is_exact: bool,
}

impl<T> Decoded<T> {
    pub(super) fn exact(self) -> Option<T> {
        self.is_exact.then_some(self.value)
    }
}

/// Foreign characters are skipped, and decoding continues after padding.
pub(super) fn decode_base64(encoded: &[u8]) -> Decoded<Vec<u8>> {
    const LENIENT: GeneralPurpose =
        GeneralPurpose::new(&STANDARD, NO_PAD.with_decode_allow_trailing_bits(true));
    let mut joined = Vec::with_capacity(encoded.len());
    for line in encoded.split(u8::is_ascii_whitespace) {
        joined.extend_from_slice(line);
    }
    let exact = BASE64.decode(&joined);
    let is_exact = exact.is_ok();
    let value = exact.unwrap_or_else(|_| {
        joined.retain(|byte| byte.is_ascii_alphanumeric() || b"+/=".contains(byte));
        let runs = joined.split(|&byte| byte == b'=');
        let runs = runs.map(|run| &run[..run.len() - usize::from(run.len() % 4 == 1)]);
        runs.flat_map(|run| LENIENT.decode(run)).flatten().collect()
    });
    Decoded { value, is_exact }
}

/// Bytes that should have been escaped are kept.
pub(super) fn decode_quoted_printable(encoded: &[u8]) -> Decoded<Vec<u8>> {
    let (mut value, mut is_exact) = (Vec::with_capacity(encoded.len()), true);
    for line in encoded.split_inclusive(|&byte| byte == b'\n') {
        let text = line.trim_ascii_end();
        let continued = text.strip_suffix(b"=");
        is_exact &= unescape(continued.unwrap_or(text), &mut value);
        if continued.is_none() && line.ends_with(b"\n") {
            value.extend_from_slice(b"\r\n");
        }
    }
    Decoded { value, is_exact }
}

/// Returns whether every `=` began an escape.
fn unescape(text: &[u8], bytes: &mut Vec<u8>) -> bool {
    let (mut pieces, mut is_exact) = (text.split(|&byte| byte == b'='), true);
    bytes.extend_from_slice(pieces.next().unwrap_or_default());
    for piece in pieces {
        let escaped = <[u8; 1] as hex::FromHex>::from_hex(piece.get(..2).unwrap_or_default());
        is_exact &= escaped.is_ok();
        bytes.extend(escaped.unwrap_or(*b"="));
        bytes.extend_from_slice(escaped.map_or(piece, |_| &piece[2..]));
    }
    is_exact
}

/// As in mail programs, a byte order mark overrides the charset, and ISO-8859-1 means Windows-1252.
pub(super) fn decode_charset<'b>(charset: &str, bytes: &'b [u8]) -> Decoded<Cow<'b, str>> {
    let label = charset.split('(').next().unwrap_or_default(); // A comment may follow.
    let label = label.trim_end().trim_matches('"').to_ascii_lowercase();
    // ASCII is the default, so it is also the label of UTF-8 that was sent without one.
    let is_default = ["", "us-ascii", "ascii", "ansi_x3.4-1968"].contains(&&*label);
    let declared = Encoding::for_label_no_replacement(label.as_bytes()).filter(|_| !is_default);
    let (value, has_errors) = match Encoding::for_bom(bytes).or(declared.zip(Some(0))) {
        Some((encoding, mark)) => encoding.decode_without_bom_handling(&bytes[mark..]),
        None => (guess_charset(bytes), str::from_utf8(bytes).is_err()),
    };
    let is_exact = !has_errors && (is_default || declared.is_some());
    Decoded { value, is_exact }
}

/// Refuses text that leaves ASCII in a 7-bit charset without a decoder, and so would arrive garbled. Decoding it would
/// change the key of an email that an earlier release accepted.
pub(super) fn check_charset(label: &str, text: &str) -> Result<(), Rejection> {
    let label = label.to_ascii_lowercase().replace("utf7", "utf-7");
    let names = ["utf-7", "hz-gb-2312", "iso-2022-kr", "iso-2022-cn"];
    let Some(name) = names.into_iter().find(|name| label.contains(name)) else {
        return Ok(());
    };
    let has_shift = match name {
        "utf-7" => text.split('+').skip(1).any(is_utf7_shift),
        "hz-gb-2312" => text.contains("~{"),
        _ => text.contains('\u{e}'),
    };
    if has_shift {
        return Err(invalid(format!(
            "the charset {name} is not supported: use UTF-8"
        )));
    }
    Ok(())
}

/// Whether what follows a `+` is UTF-16 in base64. So is the `tag` of `ann+tag@`, hence the need for a capital or a `-`.
fn is_utf7_shift(text: &str) -> bool {
    let rest = text.trim_start_matches(|c: char| c.is_ascii_alphanumeric() || c == '/');
    let run = &text[..text.len() - rest.len()];
    let bytes = GeneralPurpose::new(&STANDARD, NO_PAD).decode(run);
    bytes.is_ok_and(|bytes| bytes.len().is_multiple_of(2))
        && (rest.starts_with('-') || run.contains(char::is_uppercase))
}

/// [`check_charset`] for the encoded words of a header value.
pub(super) fn check_word_charsets(value: &str) -> Result<(), Rejection> {
    let text = decode_words(value).value;
    let mut words = value
        .match_indices("=?")
        .filter_map(|(at, _)| split_word(&value[at + 2..]));
    words.try_for_each(|(charset, ..)| check_charset(charset, &text))
}

/// Decodes unlabelled text: as UTF-8 if any of its non-ASCII characters is valid in it, and otherwise as Windows-1252.
pub(super) fn guess_charset(bytes: &[u8]) -> Cow<'_, str> {
    match bytes.utf8_chunks().all(|chunk| chunk.valid().is_ascii()) {
        true => WINDOWS_1252.decode_without_bom_handling(bytes).0,
        false => String::from_utf8_lossy(bytes),
    }
}

/// Decodes the encoded words (RFC 2047) of a header value. Tabs become spaces.
pub(super) fn decode_words(value: &str) -> Decoded<String> {
    let (mut text, mut rest, mut is_exact) = (String::new(), value, true);
    // Some libraries split a character between words, so its first bytes wait for the next word.
    let mut pending = Vec::new();
    while let Some((before, start)) = rest.split_once("=?") {
        text += before;
        let Some((charset, is_base64, payload, after)) = split_word(start) else {
            text += "=?";
            rest = start;
            continue;
        };
        if is_base64 {
            let bytes = decode_base64(payload.as_bytes());
            is_exact &= bytes.is_exact;
            pending.extend(bytes.value);
        } else {
            is_exact &= unescape(payload.replace('_', " ").as_bytes(), &mut pending);
        }
        let next = after.trim_start_matches(' ');
        let next_word = next.strip_prefix("=?").and_then(split_word);
        let decoded = decode_charset(charset, &pending);
        if decoded.is_exact || next_word.is_none_or(|word| word.0 != charset) {
            is_exact &= decoded.is_exact;
            text += &decoded.value;
            pending.clear();
        }
        rest = if next_word.is_some() { next } else { after };
    }
    let value = (text + rest).replace('\t', " ");
    Decoded { value, is_exact }
}

/// Splits `charset?encoding?payload?=rest`. A language after the charset (RFC 2231) is ignored.
fn split_word(text: &str) -> Option<(&str, bool, &str, &str)> {
    let mut pieces = text.splitn(4, '?');
    let charset = pieces.next()?.split('*').next()?;
    let is_base64 = match pieces.next()? {
        "B" | "b" => true,
        "Q" | "q" => false,
        _ => return None,
    };
    let (payload, rest) = (pieces.next()?, pieces.next()?.strip_prefix('=')?);
    Some((charset, is_base64, payload, rest))
}

/// Joins the lines of `format=flowed` text (RFC 3676), which providers cannot label as such.
pub(super) fn unflow(flowed: &str, deletes_space: bool) -> String {
    let mut text = String::with_capacity(flowed.len());
    // The quote depth of the paragraph that the previous line left open.
    let mut open = None;
    for line in flowed.split('\n') {
        let (quotes, content) = line.split_at(line.len() - line.trim_start_matches('>').len());
        let content = content.strip_prefix(' ').unwrap_or(content);
        let is_signature = content == "-- ";
        if open != Some(quotes.len()) || is_signature {
            text.extend(open.map(|_| '\n'));
            text += quotes;
            text.extend((!quotes.is_empty() && !content.is_empty()).then_some(' '));
        }
        let continued = content.strip_suffix(' ').filter(|_| !is_signature);
        text += continued.filter(|_| deletes_space).unwrap_or(content);
        text.extend(continued.is_none().then_some('\n'));
        open = continued.map(|_| quotes.len());
    }
    // The last line has no line break.
    text.truncate(text.len() - usize::from(open.is_none()));
    text
}
