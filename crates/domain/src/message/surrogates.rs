//! Lone surrogates in JSON. JavaScript, Java and .NET leave one when they truncate a text in the middle of an emoji.

use std::borrow::Cow;

/// The length of `\uXXXX`.
const ESCAPE_BYTES: usize = 6;

/// Rewrites each escaped lone surrogate as `\u0000`. The JSON then parses, with the same positions in its errors, and
/// intake has one rule for both characters: they are omitted from what the recipient reads, and refused elsewhere.
#[must_use]
pub fn lone_surrogates_as_nul(json: &[u8]) -> Cow<'_, [u8]> {
    let code_unit = |at: usize| {
        let digits = json.get(at..at + ESCAPE_BYTES)?.strip_prefix(br"\u")?;
        let mut bytes = [0; 2];
        hex::decode_to_slice(digits, &mut bytes).ok()?;
        Some(u16::from_be_bytes(bytes))
    };
    let (mut rewritten, mut at) = (Cow::Borrowed(json), 0);
    while let Some(rest) = json.get(at..)
        && let Some(offset) = rest.iter().position(|byte| *byte == b'\\')
    {
        at += offset;
        at += match (code_unit(at), code_unit(at + ESCAPE_BYTES)) {
            (Some(0xd800..=0xdbff), Some(0xdc00..=0xdfff)) => 2 * ESCAPE_BYTES,
            (Some(0xd800..=0xdfff), _) => {
                rewritten.to_mut()[at..at + ESCAPE_BYTES].copy_from_slice(br"\u0000");
                ESCAPE_BYTES
            }
            // The escaped character may be another backslash.
            _ => 2,
        };
    }
    rewritten
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn any_utf16_string_parses_with_nul_for_exactly_its_lone_surrogates() {
        let pieces: [(&str, &[u16]); 7] = [
            (r"\ud83d", &[0xd83d]),
            (r"\uDE00", &[0xde00]),
            (r"\u2026", &[0x2026]),
            (r"\\", &[0x5c]),
            (r"\n", &[0x0a]),
            ("ud83d", &[0x75, 0x64, 0x38, 0x33, 0x64]),
            ("😀", &[0xd83d, 0xde00]),
        ];
        let mut random = fastrand::Rng::with_seed(61);
        for _ in 0..5_000 {
            let (mut json, mut units) = (String::from('"'), Vec::new());
            for _ in 0..random.u8(..6) {
                let (text, its_units) = pieces[random.usize(..pieces.len())];
                json += text;
                units.extend_from_slice(its_units);
            }
            json.push('"');
            let expected = String::from_iter(char::decode_utf16(units).map(|c| c.unwrap_or('\0')));
            let rewritten = lone_surrogates_as_nul(json.as_bytes());
            let parsed = serde_json::from_slice::<String>(&rewritten).expect(&json);
            assert_eq!(parsed, expected, "{json}");
            let truncated = &json.as_bytes()[..random.usize(..json.len())];
            assert_eq!(lone_surrogates_as_nul(truncated).len(), truncated.len());
        }
    }
}
