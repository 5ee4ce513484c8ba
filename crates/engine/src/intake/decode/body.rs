//! Decompresses a message body and strips its byte order mark.

use std::borrow::Cow;
use std::io::Read;

use flate2::bufread::{DeflateDecoder, MultiGzDecoder, ZlibDecoder};
use serde::de::IgnoredAny;

use super::{Rejection, reject};

/// .NET and PowerShell write it before UTF-8, but JSON does not allow it.
const BYTE_ORDER_MARK: &[u8] = b"\xef\xbb\xbf";

/// Content encodings that are recognized but not supported.
const UNSUPPORTED_ENCODINGS: [&str; 9] = [
    "br", "zstd", "compress", "lz4", "snappy", "bzip2", "xz", "lzma", "lzo",
];

/// The text of a body with the given content encoding. `limit` applies before and after decompression.
pub fn text<'b>(
    limit: usize,
    body: &'b [u8],
    encoding: Option<&str>,
) -> Result<Cow<'b, [u8]>, Rejection> {
    Ok(match decompress(limit, body, encoding)? {
        Cow::Borrowed(text) => Cow::Borrowed(strip_bom(text)),
        Cow::Owned(text) => match text.strip_prefix(BYTE_ORDER_MARK) {
            Some(rest) => Cow::Owned(rest.to_vec()),
            None => Cow::Owned(text),
        },
    })
}

fn strip_bom(text: &[u8]) -> &[u8] {
    text.strip_prefix(BYTE_ORDER_MARK).unwrap_or(text)
}

/// Decompresses a body. A gzip or zlib header takes precedence over `encoding`. A body that is declared as compressed
/// but is valid JSON was decompressed in transit.
pub fn decompress<'b>(
    limit: usize,
    body: &'b [u8],
    encoding: Option<&str>,
) -> Result<Cow<'b, [u8]>, Rejection> {
    if body.len() > limit {
        return Err(too_large(body.len(), limit));
    }
    let named = encoding.unwrap_or_default().trim();
    let is_named = |name: &&str| named.eq_ignore_ascii_case(name);
    let is_json = || serde_json::from_slice::<IgnoredAny>(strip_bom(body)).is_ok();
    let mut rest = body;
    let unpacked = match body {
        [0x1f, 0x8b, ..] => read_limited(limit, "gzip", MultiGzDecoder::new(&mut rest)),
        [0x78, 0x01 | 0x5e | 0x9c | 0xda, ..] => {
            read_limited(limit, "deflate", ZlibDecoder::new(&mut rest))
        }
        // .NET leaves out zlib's header.
        _ if is_named(&"deflate") && !is_json() => {
            read_limited(limit, "deflate", DeflateDecoder::new(&mut rest))
        }
        _ => {
            return match UNSUPPORTED_ENCODINGS.iter().find(|name| is_named(name)) {
                Some(name) if !is_json() => reject(
                    "not_json",
                    format!("compressed with {name}, which is not supported: use gzip or deflate"),
                ),
                Some(_) | None => Ok(Cow::Borrowed(body)),
            };
        }
    };
    match unpacked {
        Ok(_) if !rest.is_empty() => reject("not_json", "trailing bytes after the compressed data"),
        unpacked => unpacked.map(Cow::Owned),
    }
}

/// The rejection for an oversized body.
pub(crate) fn too_large(bytes: usize, limit: usize) -> Rejection {
    let detail = format!("{bytes} bytes; the limit is {limit}");
    Rejection::new("too_large", detail)
}

/// Reads at most one byte past the limit, because a few bytes may decompress to gigabytes.
fn read_limited(limit: usize, name: &str, packed: impl Read) -> Result<Vec<u8>, Rejection> {
    let mut text = Vec::new();
    match packed.take(limit as u64 + 1).read_to_end(&mut text) {
        Ok(_) if text.len() > limit => reject(
            "too_large",
            format!("decompresses to more than the limit of {limit} bytes"),
        ),
        Ok(_) => Ok(text),
        Err(_) => reject(
            "not_json",
            format!("compressed with {name}, but corrupt or truncated"),
        ),
    }
}

/// Explains a body that is empty or not UTF-8.
pub(crate) fn encoding_problem(text: &[u8]) -> Option<String> {
    if text.trim_ascii().is_empty() {
        return Some("an empty message".into());
    }
    let wide = match text {
        [0xff, 0xfe, 0, 0, ..] | [0, 0, 0xfe, 0xff, ..] | [_, 0, 0, 0, ..] | [0, 0, 0, _, ..] => {
            Some("UTF-32")
        }
        [0xff, 0xfe, ..] | [0xfe, 0xff, ..] | [b'{', 0, ..] | [0, b'{', ..] => Some("UTF-16"),
        _ => None,
    };
    if let Some(name) = wide {
        return Some(format!("not UTF-8: this is {name}"));
    }
    let error = std::str::from_utf8(text).err()?;
    // A truncated last character is not an encoding problem.
    error.error_len()?;
    let position = error.valid_up_to() + 1;
    Some(format!(
        "not UTF-8 at byte {position}: another encoding, such as Windows-1252"
    ))
}
