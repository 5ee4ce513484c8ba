//! The stored format of a notification's content.

use std::borrow::Cow;
use std::collections::BTreeMap;

use sha2::{Digest, Sha256};

use crate::retention::tombstone::{ErasedContent, Tombstone};
use nuncio_domain::message::email_headers;
use nuncio_domain::message::notification::{Content, RenderedBy};
use nuncio_domain::message::segments::segments;
use nuncio_domain::time_zone::TimeZone;

/// The metadata key under which email headers are stored, as JSON. Extended content has them elsewhere.
pub(crate) const HEADERS: &str = "\u{1}headers";
const EVENT_TIME: &str = "\u{1}event_time";
const TIME_ZONE: &str = "\u{1}time_zone";
/// The metadata key under which `keep_content` leaves the keyed hash of an SMS's own sender. The index
/// `entry_own_sender` matches its ending.
pub(crate) const ERASED_SENDER: &str = "\u{1}from";
/// The first of these that is free holds a rule and its language, as a JSON array.
const RENDERED_BY_KEYS: [&str; 3] = [EVENT_TIME, TIME_ZONE, ERASED_SENDER];

/// A hash of the recipient and the [compared](Content::compared) content, whatever its Content-IDs.
pub fn hash(to: &str, content: &Content) -> [u8; 32] {
    exact_hash(to, &content.with_numbered_files())
}

/// What releases up to 0.8.0 use in place of [`hash`], if that differs. It covers the Content-IDs.
pub fn hash_with_ids(to: &str, content: &Content) -> Option<[u8; 32]> {
    let has_ids = content.attachments.iter().any(|it| it.content_id.is_some());
    has_ids.then(|| exact_hash(to, content))
}

fn exact_hash(to: &str, content: &Content) -> [u8; 32] {
    let mut hash = Sha256::new();
    hash.update(to);
    hash.update([0]);
    hash.update(stored(&content.compared()));
    hash.finalize().into()
}

/// Encodes content for storage.
pub fn stored(content: &Content) -> Vec<u8> {
    let mut content = Cow::Borrowed(content);
    if !content.headers.is_empty() {
        let content = content.to_mut();
        let headers = std::mem::take(&mut content.headers);
        if let Some(extended) = &mut content.extended {
            extended.stored_headers = headers;
        } else {
            // Serializing strings cannot fail.
            let headers = serde_json::to_string(&headers).unwrap_or_default();
            content.metadata.insert(HEADERS.into(), headers);
        }
    }
    if let Some(zone) = content.time_zone {
        let metadata = &mut content.to_mut().metadata;
        metadata.insert(TIME_ZONE.into(), zone.name().into());
    }
    if let Some(time) = content.event_time {
        let metadata = &mut content.to_mut().metadata;
        metadata.insert(EVENT_TIME.into(), time.to_rfc3339());
    }
    if content.rendered_by.is_some() {
        store_rendered_by(content.to_mut());
    }
    // Large enough for nearly all messages, to avoid reallocation.
    let mut stored = Vec::with_capacity(512);
    if serde_json::to_writer(&mut stored, &*content).is_err() {
        return Vec::new();
    }
    // Stored hashes cover these bytes.
    if content.extended.is_some() && content.attachments.is_empty() {
        stored.splice(1..1, *br#""attachments":[],"#);
    }
    stored
}

/// Moves it into the metadata. Call it after adding the other reserved keys.
pub(crate) fn store_rendered_by(content: &mut Content) {
    let mut keys = RENDERED_BY_KEYS.into_iter();
    if let Some(RenderedBy { rule, language }) = content.rendered_by.take()
        && let Some(key) = keys.find(|key| !content.metadata.contains_key(*key))
    {
        let value = serde_json::json!([rule, language]).to_string();
        content.metadata.insert(key.into(), value);
    }
}

fn read_rendered_by(metadata: &BTreeMap<String, String>) -> Option<RenderedBy> {
    RENDERED_BY_KEYS.into_iter().find_map(|key| {
        let (rule, language) = serde_json::from_str(metadata.get(key)?).ok()?;
        Some(RenderedBy { rule, language })
    })
}

/// A stored value is damaged. Never quotes the value.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
#[error("its stored {0} cannot be decoded: cancel it, and publish it under a new key")]
pub struct Undecodable(pub(crate) &'static str);

/// The content of a row that is about to be sent. With an error, the content is an empty placeholder.
pub fn read_for_sending(bytes: &[u8]) -> (Content, Option<Undecodable>) {
    match read_content(bytes) {
        Ok(content) if content.has_body() => (content, None),
        // Intake accepts no message without a body.
        Ok(_) | Err(_) => (Content::default(), Some(Undecodable("content"))),
    }
}

/// Decodes what [`stored`] wrote. Erased content has at most its metadata and scope headers.
pub fn read_content(bytes: &[u8]) -> Result<Content, Undecodable> {
    let Ok(mut content) = serde_json::from_slice::<Content>(bytes) else {
        if let Some(ErasedContent { mut metadata, .. }) = ErasedContent::read(bytes) {
            let rendered_by = read_rendered_by(&metadata);
            metadata.remove(ERASED_SENDER);
            // Some releases left it in erased content.
            metadata.remove(EVENT_TIME);
            let headers = metadata.remove(HEADERS).unwrap_or_default();
            return Ok(Content {
                rendered_by,
                metadata,
                headers: serde_json::from_str(&headers).unwrap_or_default(),
                ..Content::default()
            });
        }
        return Tombstone::read(bytes)
            .map(|_| Content::default())
            .ok_or(Undecodable("content"));
    };
    let headers = content.metadata.get(HEADERS);
    let headers = headers.and_then(|headers| serde_json::from_str(headers).ok());
    // Validated like input, because a producer may have used this metadata key.
    let headers = headers.and_then(|headers| email_headers::read(headers, None).ok());
    if let Some(extended) = &mut content.extended {
        content.headers = std::mem::take(&mut extended.stored_headers);
    } else if let Some(headers) = headers.filter(|it| !email_headers::need_extended(it)) {
        content.headers = headers;
        content.metadata.remove(HEADERS);
    }
    content.rendered_by = read_rendered_by(&content.metadata);
    content.metadata.remove(ERASED_SENDER);
    let time = content.metadata.remove(EVENT_TIME);
    content.event_time = time.and_then(|time| time.parse().ok());
    let zone = content.metadata.remove(TIME_ZONE);
    content.time_zone = zone.and_then(|zone| TimeZone::named(&zone));
    Ok(content)
}

/// The segments of a stored SMS, also after `keep_content` has erased its text.
pub(crate) fn read_segments(bytes: &[u8]) -> Option<u32> {
    let erased = || Some(ErasedContent::read(bytes)?.segments);
    let text = read_content(bytes).ok()?.text;
    text.as_deref().map(segments).or_else(erased)
}

/// Decodes what `content_metadata()` returns: the end of [`stored`] content, `"metadata":{…}}`.
pub(crate) fn read_metadata(end: &[u8]) -> BTreeMap<String, String> {
    match read_content(&[b"{", end].concat()) {
        Ok(content) => content.metadata,
        Err(_) => {
            tracing::warn!("a notification's metadata cannot be decoded, and is omitted");
            BTreeMap::new()
        }
    }
}

/// One metadata pair as it is [`stored`].
fn encode_pair((name, value): &(String, String)) -> String {
    let json = |text: &str| serde_json::to_string(text).unwrap_or_default();
    format!("{}:{}", json(name), json(value))
}

/// For each pair, stored content that has only that pair.
pub(crate) fn metadata_probes(metadata: &[(String, String)]) -> Vec<Vec<u8>> {
    let content = |one| format!(r#"{{"metadata":{{{}}}}}"#, encode_pair(one)).into_bytes();
    metadata.iter().map(content).collect()
}

/// For each pair, a `LIKE` pattern for [`stored`] content that has it. Quotes inside JSON strings are escaped, so no
/// text can imitate a pair.
pub(crate) fn metadata_patterns(metadata: &[(String, String)]) -> Vec<Vec<u8>> {
    let each = metadata.iter().map(|one| {
        let literal = encode_pair(one)
            .replace('\\', r"\\")
            .replace('%', r"\%")
            .replace('_', r"\_");
        format!(r#"%"metadata":{{%{literal}%"#).into_bytes()
    });
    each.collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    fn mail() -> Content {
        Content {
            subject: Some("News".into()),
            text: Some("Hello".into()),
            metadata: [("order".to_owned(), "42".to_owned())].into(),
            ..Content::default()
        }
    }

    #[test]
    fn an_email_is_stored_with_the_bytes_of_the_first_release() {
        let first_release = br#"{"text":"Hello","subject":"News","metadata":{"order":"42"}}"#;
        assert_eq!(stored(&mail()), first_release);
        assert_eq!(read_content(first_release), Ok(mail()));
        let with_headers = Content {
            headers: [("List-Id".to_owned(), "<news.example.com>".to_owned())].into(),
            ..mail()
        };
        let bytes = stored(&with_headers);
        assert_eq!(read_content(&bytes), Ok(with_headers));
    }

    #[test]
    fn the_rule_survives_erasure_and_is_neither_compared_nor_in_the_metadata_of_events() {
        let time = Some(chrono::DateTime::UNIX_EPOCH);
        let zone = TimeZone::named("Europe/Berlin");
        for (language, event_time, time_zone) in [
            ("", None, None),
            ("de", None, zone),
            ("de", time, None),
            ("de", time, zone),
        ] {
            let rendered = Content {
                event_time,
                time_zone,
                rendered_by: Some(RenderedBy {
                    rule: "nuncio.toml:9 (channels.c.rules[1])".into(),
                    language: language.into(),
                }),
                ..mail()
            };
            assert_eq!(hash("a", &rendered), hash("a", &mail()));
            let key = crate::suppression::key::ListKey::new(&[7; 32]);
            let erased = ErasedContent::of(&key, "ann@example.org", rendered.clone());
            for bytes in [stored(&rendered), erased.stored()] {
                let read = read_content(&bytes).expect("valid content");
                assert_eq!(read.rendered_by, rendered.rendered_by);
                assert_eq!(read.metadata, mail().metadata);
            }
            assert_eq!(read_content(&stored(&rendered)).as_ref(), Ok(&rendered));
            // The rule is stored under one of these keys.
            let mut raw: Content = serde_json::from_slice(&stored(&rendered)).expect("JSON");
            for key in ["\u{1}event_time", "\u{1}time_zone", "\u{1}from"] {
                raw.metadata.remove(key);
            }
            assert_eq!(raw.metadata, mail().metadata);
        }
    }

    #[test]
    fn hours_are_stored_with_their_zone_and_are_not_compared() {
        let hours = nuncio_domain::gate::hours::Hours::parse("08:00-24:00", TimeZone::UTC);
        let bytes = stored(&Content {
            hours: hours.map(Box::new),
            ..mail()
        });
        assert_eq!(
            String::from_utf8_lossy(&bytes),
            r#"{"text":"Hello","subject":"News","hours":{"range":"08:00-24:00","time_zone":"UTC"},"metadata":{"order":"42"}}"#
        );
        let read = read_content(&bytes).expect("valid content");
        assert_eq!(stored(&read), bytes);
        assert_eq!(hash("a", &read), hash("a", &mail()));
    }

    #[test]
    fn no_field_is_stored_where_the_first_release_would_reject_it() {
        for (index, name) in Content::FIELDS.into_iter().enumerate() {
            let is_top_level = read_content(format!(r#"{{"{name}":"x"}}"#).as_bytes()).is_ok();
            let is_original = index < Content::ORIGINAL_FIELDS;
            assert_eq!(is_top_level, is_original, "store {name} like `HEADERS`");
        }
    }

    #[test]
    fn metadata_is_found_even_if_the_text_imitates_it() {
        let with_headers = Content {
            text: Some(r#"","metadata":{"order":"no"}"#.into()),
            headers: [("X-Token".to_owned(), "1".to_owned())].into(),
            ..mail()
        };
        let bytes = stored(&with_headers);
        let mark = br#""metadata":{"#;
        let start = bytes.windows(mark.len()).position(|part| part == mark);
        let notes = read_metadata(&bytes[start.expect("there are notes")..]);
        assert_eq!(notes, mail().metadata);
    }

    #[test]
    fn extended_content_starts_with_its_attachments_and_keeps_its_headers_out_of_the_metadata() {
        let extended = Content {
            extended: Some(Box::default()),
            headers: [("metadata".to_owned(), "{ü".to_owned())].into(),
            ..mail()
        };
        let bytes = stored(&extended);
        assert_eq!(
            String::from_utf8_lossy(&bytes),
            r#"{"attachments":[],"text":"Hello","subject":"News","extended":{"headers":{"metadata":"{ü"}},"metadata":{"order":"42"}}"#
        );
        assert_eq!(read_for_sending(&bytes), (extended, None));
    }

    #[test]
    fn an_invitation_alone_can_be_sent_but_a_placeholder_cannot() {
        let invitation = br#"{"attachments":[],"extended":{"calendar":"BEGIN:VCALENDAR"}}"#;
        assert_eq!(read_for_sending(invitation).1, None);
        for empty in ["{}", r#"{"attachments":[],"subject":"a","extended":{}}"#] {
            assert!(read_for_sending(empty.as_bytes()).1.is_some(), "{empty}");
        }
    }

    #[test]
    fn the_hash_ignores_headers_and_matches_the_first_release() {
        let with_headers = Content {
            headers: [("X-Token".to_owned(), "1".to_owned())].into(),
            ..mail()
        };
        let first_release = "4a058b8467083a69aa3f1ea2499d9892b7eb8a5b8853c50c3d2ceb219b742a35";
        for content in [mail(), with_headers] {
            assert_eq!(
                hex::encode(hash("ann@example.org", &content)),
                first_release
            );
        }
    }
}
