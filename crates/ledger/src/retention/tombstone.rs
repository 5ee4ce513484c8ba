//! The tombstone that replaces erased content: keyed hashes of the recipient and the content. The key stays known, and a
//! redelivered message is recognized as a duplicate.
//!
//! The row's recipient is empty, as when it is cancelled before its message arrives. Every worker version treats a
//! message for such a row as a duplicate, and the ledger never lets it be sent.

use std::borrow::Cow;
use std::collections::BTreeMap;

use serde::{Deserialize, Serialize};
use sha2::{Digest, Sha256};

use crate::claim::content::{ERASED_SENDER, HEADERS, store_rendered_by};
use crate::suppression::key::ListKey;
use nuncio_domain::evidence::scope_header::ScopeHeader;
use nuncio_domain::gate::consent::normalize_sender;
use nuncio_domain::message::notification::{Content, Kind};
use nuncio_domain::message::segments::segments;

/// Half of a hash, in hexadecimal digits.
const HALF: usize = 32;

/// The keyed hashes, in hexadecimal.
#[derive(Debug, Deserialize, Serialize, PartialEq, Eq)]
#[serde(deny_unknown_fields)]
pub struct Tombstone {
    /// Of the recipient, as on the suppression list.
    erased: String,
    kind: Kind,
    /// Of the recipient and the visible content. A repeat must match one half. The second half ignores Content-IDs, and
    /// for an event it is of the recipient and the event's time.
    content: String,
    /// The key's fingerprint, which shows whether the other hashes were made with the current key.
    key: String,
}

impl Tombstone {
    pub fn of(key: &ListKey, to: &str, content: &Content) -> Self {
        let mut hash = hex::encode(key.hash_bytes(&content_hash(to, content)));
        if let Some(time) = content.event_time {
            let event = key.hash_bytes(format!("\0event\0{to}\0{time}").as_bytes());
            hash.replace_range(HALF.., &hex::encode(event)[HALF..]);
        } else if let Cow::Owned(numbered) = content.with_numbered_files() {
            let numbered = key.hash_bytes(&content_hash(to, &numbered));
            hash.replace_range(HALF.., &hex::encode(numbered)[HALF..]);
        }
        Self {
            erased: hex::encode(key.hash(to)),
            kind: Kind::of(to),
            content: hash,
            key: hex::encode(key.fingerprint()),
        }
    }

    /// Parses a row's content; `None` if it was erased neither on request nor by `keep_content`.
    pub fn read(content: &[u8]) -> Option<Self> {
        let expired = || Some(ErasedContent::read(content)?.content_erased);
        serde_json::from_slice(content).ok().or_else(expired)
    }

    /// Serializes it as a row's content.
    pub fn stored(&self) -> Vec<u8> {
        // Serializing a struct of strings cannot fail.
        serde_json::to_vec(self).unwrap_or_default()
    }

    /// Whether a message provably differs from the erased one.
    pub fn differs_from(&self, key: &ListKey, to: &str, content: &Content) -> bool {
        let arrived = Self::of(key, to, content);
        self.key == arrived.key
            && self.content.get(..HALF) != arrived.content.get(..HALF)
            && self.content.get(HALF..) != arrived.content.get(HALF..)
    }

    pub fn has_recipient(&self, key: &ListKey, to: &str) -> bool {
        self.erased == hex::encode(key.hash(to))
    }

    /// Whether it can be compared with other tombstones of this key.
    pub fn is_made_with(&self, key: &ListKey) -> bool {
        self.key == hex::encode(key.fingerprint())
    }

    /// Enough of a hash to tell two contents apart.
    pub fn fingerprint(&self) -> String {
        self.content.chars().take(16).collect()
    }
}

/// What `keep_content` leaves of a row's content. The recipient stays. SQL recognizes it by the first field, and finds
/// the metadata at the end, as in other content.
#[derive(Deserialize, Serialize)]
#[serde(deny_unknown_fields)]
pub(crate) struct ErasedContent {
    content_erased: Tombstone,
    /// Of an SMS, for statistics.
    pub segments: u32,
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    pub metadata: BTreeMap<String, String>,
}

impl ErasedContent {
    pub fn of(key: &ListKey, to: &str, mut content: Content) -> Self {
        if let Some(from) = content
            .from
            .as_deref()
            .filter(|_| Kind::of(to) == Kind::Sms)
        {
            content
                .metadata
                .insert(ERASED_SENDER.into(), hash_sender(key, from));
        }
        store_rendered_by(&mut content);
        let kept: BTreeMap<_, _> = ScopeHeader::find_all(&content)
            .map(|(header, value)| (header.erased_name(), value))
            .collect();
        if !kept.is_empty() {
            // Serializing strings cannot fail.
            let kept = serde_json::to_string(&kept).unwrap_or_default();
            content.metadata.insert(HEADERS.into(), kept);
        }
        let text = content.text.as_deref();
        Self {
            content_erased: Tombstone::of(key, to, &content),
            segments: text
                .filter(|_| Kind::of(to) == Kind::Sms)
                .map_or(0, segments),
            metadata: content.metadata,
        }
    }

    pub fn read(content: &[u8]) -> Option<Self> {
        serde_json::from_slice(content).ok()
    }

    pub fn stored(&self) -> Vec<u8> {
        // Serializing strings and numbers cannot fail.
        serde_json::to_vec(self).unwrap_or_default()
    }
}

/// The keyed hash of an SMS's own sender, by which a later STOP to that number finds the channel.
pub(crate) fn hash_sender(key: &ListKey, from: &str) -> String {
    hex::encode(key.hash(&format!("\0from\0{}", normalize_sender(from))))
}

/// A hash of what makes two messages the same: see [`Content::compared`].
fn content_hash(to: &str, content: &Content) -> [u8; 32] {
    let content = content.compared();
    let mut hash = Sha256::new_with_prefix(to);
    for (index, (name, part)) in content.fields().enumerate() {
        let part = part.unwrap_or_default();
        if index >= Content::ORIGINAL_FIELDS {
            // Stored hashes predate this field, so it counts only when present.
            if part.is_empty() {
                continue;
            }
            hash.update(name);
        }
        // The length prefix keeps the encoding unambiguous.
        hash.update((part.len() as u64).to_be_bytes());
        hash.update(part);
    }
    if !content.attachments.is_empty() {
        // Serializing strings and numbers cannot fail.
        hash.update(serde_json::to_vec(&content.attachments).unwrap_or_default());
    }
    if let Some(extended) = &content.extended {
        hash.update(serde_json::to_vec(extended).unwrap_or_default());
    }
    hash.finalize().into()
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::claim::content::{read_content, read_metadata};

    #[test]
    fn the_content_hash_is_the_released_one() {
        let stored = r#"{"text":"t","subject":"s","from":"f","reply_to":"r"}"#;
        let content = serde_json::from_str(stored).expect("valid content");
        let released = "47e5ba6cab51466d97c4cb1c9c7e1ef7831d984b56d08c9ed48524bd68847721";
        assert_eq!(
            hex::encode(content_hash("ann@example.org", &content)),
            released
        );
    }

    #[test]
    fn an_erased_message_id_stays_known_and_is_not_in_the_metadata_of_events() {
        let stored = r#"{"text":"t","extended":{"message_id":"<1@shop.example>"},"metadata":{"order":"42"}}"#;
        let content: Content = serde_json::from_str(stored).expect("valid content");
        let metadata = content.metadata.clone();
        let erased =
            ErasedContent::of(&ListKey::new(&[7; 32]), "ann@example.org", content).stored();
        let content = read_content(&erased).expect("erased content");
        let headers = Vec::from_iter(ScopeHeader::find_all(&content).map(|found| found.0));
        assert_eq!(headers, [ScopeHeader::MessageId]);
        let erased = String::from_utf8(erased).expect("JSON");
        let end = &erased[erased.find("\"metadata\"").expect("metadata")..];
        assert_eq!(read_metadata(end.as_bytes()), metadata);
    }

    #[test]
    fn a_tombstone_distinguishes_a_duplicate_from_another_message() {
        let key = ListKey::new(&[7; 32]);
        let text = |text: &str| Content {
            text: Some(text.into()),
            ..Content::default()
        };
        let erased = Tombstone::of(&key, "+442079460018", &text("Hello"));
        let stored = erased.stored();
        assert_eq!(Tombstone::read(&stored).as_ref(), Some(&erased));
        assert!(!String::from_utf8_lossy(&stored).contains("442079460018"));
        let with_notes = Content {
            subject: Some(String::new()),
            metadata: [("trace".to_owned(), "1".to_owned())].into(),
            ..text("Hello")
        };
        assert!(!erased.differs_from(&key, "+442079460018", &with_notes));
        assert!(erased.differs_from(&key, "+442079460018", &text("Hello!")));
        assert!(erased.differs_from(&key, "+442079460019", &text("Hello")));
        // Under another key the hashes cannot be compared, so there is no conflict.
        let other = ListKey::new(&[8; 32]);
        assert!(!erased.differs_from(&other, "+442079460018", &text("Hello!")));
        assert_eq!(Tombstone::read(br#"{"text":"Hello"}"#), None);
        assert_eq!(Tombstone::read(b"{}"), None);
    }
}
