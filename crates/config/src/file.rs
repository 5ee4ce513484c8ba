//! Reads the configuration file and detects its encoding.

use std::path::Path;

use nuncio_toml::{ConfigError, ConfigErrors};

/// Reads a file in UTF-8 or UTF-16, with or without a byte-order mark.
///
/// # Errors
/// If it is unreadable or in another encoding.
pub(super) fn text(path: &Path) -> Result<String, ConfigErrors> {
    let invalid = |line, message| ConfigErrors {
        file: path.display().to_string(),
        errors: vec![ConfigError {
            line,
            column: usize::from(line > 0),
            path: String::new(),
            message,
        }],
    };
    let bytes =
        std::fs::read(path).map_err(|error| invalid(0, format!("cannot be read: {error}")))?;
    decoded(&bytes).map_err(|(line, message)| invalid(line, message.to_owned()))
}

/// The text, or the line and cause of the decoding error.
fn decoded(bytes: &[u8]) -> Result<String, (usize, &'static str)> {
    let read = match bytes {
        [0xff, 0xfe, rest @ ..] => utf16(rest, u16::from_le_bytes),
        [0xfe, 0xff, rest @ ..] => utf16(rest, u16::from_be_bytes),
        // TOML begins with an ASCII character.
        [1..=u8::MAX, 0, ..] => utf16(bytes, u16::from_le_bytes),
        [0, 1..=u8::MAX, ..] => utf16(bytes, u16::from_be_bytes),
        _ => return utf8(bytes),
    };
    read.ok_or((0, "is malformed UTF-16: save it as UTF-8"))
}

fn utf16(bytes: &[u8], unit: fn([u8; 2]) -> u16) -> Option<String> {
    let (pairs, rest) = bytes.as_chunks();
    let units: Vec<u16> = pairs.iter().copied().map(unit).collect();
    String::from_utf16(&units).ok().filter(|_| rest.is_empty())
}

fn utf8(bytes: &[u8]) -> Result<String, (usize, &'static str)> {
    let bytes = bytes.strip_prefix("\u{feff}".as_bytes()).unwrap_or(bytes);
    match std::str::from_utf8(bytes) {
        Ok(text) => Ok(text.to_owned()),
        Err(error) => {
            let before = &bytes[..error.valid_up_to()];
            let line = 1 + before.iter().filter(|byte| **byte == b'\n').count();
            Err((line, "is not UTF-8: save the file as UTF-8"))
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn utf8_and_utf16_are_read_with_or_without_a_byte_order_mark() {
        let text = "[channels.sms]\r\nfrom = \"Bücher\"\n";
        let units = || text.encode_utf16();
        let little_endian: Vec<u8> = units().flat_map(u16::to_le_bytes).collect();
        let big: Vec<u8> = units().flat_map(u16::to_be_bytes).collect();
        for bytes in [
            text.as_bytes(),
            &["\u{feff}".as_bytes(), text.as_bytes()].concat(),
            &[&[0xff, 0xfe], &little_endian[..]].concat(),
            &[&[0xfe, 0xff], &big[..]].concat(),
            &little_endian,
            &big,
        ] {
            assert_eq!(decoded(bytes).as_deref(), Ok(text), "{:?}", &bytes[..4]);
        }
        assert_eq!(decoded(b"").as_deref(), Ok(""));
    }

    #[test]
    fn a_file_in_another_encoding_is_refused_with_its_line() {
        let latin1 = b"[channels.sms]\nfrom = \"B\xfccher\"\n";
        assert_eq!(decoded(latin1).map_err(|(line, _)| line), Err(2));
        assert!(decoded(&[0xff, 0xfe, b'[', 0, b'c']).is_err());
    }
}
