//! Text encodings and compression.

use std::io::Write as _;

use flate2::Compression;
use flate2::write::{DeflateEncoder, GzEncoder, ZlibEncoder};

use super::*;

fn gzip(text: &[u8]) -> Vec<u8> {
    let mut packed = GzEncoder::new(Vec::new(), Compression::default());
    packed.write_all(text).expect("in memory");
    packed.finish().expect("in memory")
}

fn zlib(text: &[u8]) -> Vec<u8> {
    let mut packed = ZlibEncoder::new(Vec::new(), Compression::default());
    packed.write_all(text).expect("in memory");
    packed.finish().expect("in memory")
}

fn deflate(text: &[u8]) -> Vec<u8> {
    let mut packed = DeflateEncoder::new(Vec::new(), Compression::default());
    packed.write_all(text).expect("in memory");
    packed.finish().expect("in memory")
}

fn packed_with(encoding: &str) -> Envelope {
    Envelope {
        content_encoding: Some(encoding.into()),
        ..Envelope::default()
    }
}

fn detail(body: &[u8], envelope: &Envelope) -> (&'static str, String) {
    reason_in("sms", body, envelope);
    let error = decode(&channel("sms"), body, envelope).expect_err("it cannot be read");
    (error.reason, error.detail)
}

fn utf16(text: &[u8]) -> Vec<u8> {
    let text = std::str::from_utf8(text).expect("UTF-8");
    text.encode_utf16().flat_map(u16::to_le_bytes).collect()
}

#[test]
fn a_utf8_byte_order_mark_is_ignored() {
    let marked = [b"\xef\xbb\xbf", &sms(json!({}))[..]].concat();
    assert_eq!(reason("sms", &marked), "");
    for (packed, encoding) in [(gzip(&marked), "gzip"), (deflate(&marked), "deflate")] {
        assert_eq!(reason_in("sms", &packed, &packed_with(encoding)), "");
    }
    assert_eq!(reason("sms", b"\xef\xbb\xbf"), "not_json");
}

#[test]
fn a_compressed_message_is_decompressed() {
    let text = sms(json!({}));
    for (packed, encoding) in [
        (gzip(&text), "gzip"),
        (gzip(&text), "GZIP"),
        (gzip(&text), "x-gzip"),
        (gzip(&text), ""),
        (zlib(&text), "deflate"),
        (zlib(&text), "utf-8"),
        (deflate(&text), "deflate"),
        // Decompressed in transit, with the property left unchanged.
        (text.clone(), "gzip"),
        (text.clone(), "deflate"),
        (text.clone(), "br"),
        (text.clone(), "utf-8"),
        (text.clone(), "8bit"),
    ] {
        let reason = reason_in("sms", &packed, &packed_with(encoding));
        assert_eq!(reason, "", "{encoding} {:?}", &packed[..2]);
    }
}

#[test]
fn a_decompression_failure_is_explained() {
    let text = sms(json!({}));
    let damaged = |name: &str| format!("compressed with {name}, but corrupt or truncated");
    let packed = gzip(&text);
    let cut = &packed[..packed.len() - 9];
    assert_eq!(
        detail(cut, &packed_with("gzip")),
        ("not_json", damaged("gzip"))
    );
    let mut changed = zlib(&text);
    changed[20] ^= 0x55;
    assert_eq!(
        detail(&changed, &Envelope::default()),
        ("not_json", damaged("deflate"))
    );
    let longer = [&zlib(&text)[..], b"more"].concat();
    assert_eq!(
        detail(&longer, &packed_with("deflate")).1,
        "trailing bytes after the compressed data"
    );
    assert_eq!(
        detail(b"\x1b\x03\x00\xf8", &packed_with("br")).1,
        "compressed with br, which is not supported: use gzip or deflate"
    );
}

#[test]
fn a_body_that_decompresses_past_the_limit_is_refused() {
    let padded = |size: usize| {
        let mut text = sms(json!({}));
        text.resize(size, b' ');
        text
    };
    for pack in [gzip, zlib, deflate] {
        let packed = packed_with("deflate");
        assert_eq!(
            reason_in("sms", &pack(&padded(MAX_BODY_BYTES)), &packed),
            ""
        );
        let over = pack(&padded(MAX_BODY_BYTES + 1));
        assert_eq!(reason_in("sms", &over, &packed), "too_large");
        // Truncated, which only a full decompression would notice.
        let large = pack(&vec![b' '; 16 * MAX_BODY_BYTES]);
        let begun = &large[..large.len() / 2];
        assert_eq!(reason_in("sms", begun, &packed), "too_large");
    }
}

#[test]
fn a_non_utf8_encoding_is_named() {
    let text = sms(json!({"text": "Grüße"}));
    let wide = utf16(&text);
    let marked = [b"\xff\xfe", &wide[..]].concat();
    for body in [wide, marked] {
        let error = detail(&body, &Envelope::default());
        assert_eq!(error, ("not_json", "not UTF-8: this is UTF-16".into()));
    }
    let latin1: Vec<u8> = std::str::from_utf8(&text)
        .expect("UTF-8")
        .chars()
        .map(|c| u8::try_from(u32::from(c)).expect("a character of Latin-1"))
        .collect();
    let position = 1 + latin1.iter().position(|byte| *byte == 0xfc).expect("an ü");
    assert_eq!(
        detail(&latin1, &Envelope::default()).1,
        format!("not UTF-8 at byte {position}: another encoding, such as Windows-1252")
    );
}
