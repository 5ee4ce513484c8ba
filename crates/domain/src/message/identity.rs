//! Derived identifiers: the notification id and the send key.

use sha2::{Digest, Sha256};
use uuid::{Builder, Uuid};

/// The idempotency key and reference that the provider receives.
///
/// A lower-case hyphenated UUID (version 8) from a SHA-256 of channel and key, so a key's length and characters never
/// reach a provider. Its 36 characters fit every known reference field (the shortest has 40). The last four are the
/// generation, from 1 to [`GENERATIONS`], so any send key identifies its row.
///
/// Keys are compared byte for byte: two Unicode spellings of one word are two keys.
#[must_use]
pub fn send_key(channel: &str, key: &str, generation: u32) -> Uuid {
    let mut hash = Sha256::new();
    // lengths first, so that ("a", "bc") and ("ab", "c") differ
    hash.update((channel.len() as u64).to_be_bytes());
    hash.update(channel.as_bytes());
    hash.update((key.len() as u64).to_be_bytes());
    hash.update(key.as_bytes());
    let digest: [u8; 32] = hash.finalize().into();
    let mut first = [0; 16];
    first.copy_from_slice(&digest[..16]);
    of_generation(Builder::from_custom_bytes(first).into_uuid(), generation)
}

/// The highest generation that a send key can name; the ledger has no row beyond it.
pub const GENERATIONS: u32 = u16::MAX as u32;

/// The ledger's primary key: the send key of generation 1. One index serves both the uniqueness
/// of (channel, key) and the lookup by reference.
#[must_use]
pub fn notification_id(channel: &str, key: &str) -> Uuid {
    send_key(channel, key, 1)
}

/// The ledger's primary key of the notification that has this send key, of whatever generation.
#[must_use]
pub fn notification_of(send_key: Uuid) -> Uuid {
    of_generation(send_key, 1)
}

#[must_use]
pub fn generation_of(send_key: Uuid) -> u32 {
    let [.., high, low] = send_key.into_bytes();
    u32::from(u16::from_be_bytes([high, low]))
}

/// The send key of another generation of the same notification.
#[must_use]
pub fn of_generation(send_key: Uuid, generation: u32) -> Uuid {
    let [.., high, low] = generation.min(GENERATIONS).to_be_bytes();
    let mut bytes = send_key.into_bytes();
    [bytes[14], bytes[15]] = [high, low];
    Uuid::from_bytes(bytes)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_send_key_is_a_lower_case_hyphenated_uuid_that_never_changes() {
        let key = send_key("sms", "order/42:shipped", 1);
        assert_eq!(key.to_string(), "1445da01-3fe1-86b4-8a97-707d52970001");
    }

    #[test]
    fn every_send_key_of_a_notification_names_its_row() {
        let id = notification_id("sms", "order/42:shipped");
        for generation in [1, 2, 256, GENERATIONS] {
            let key = send_key("sms", "order/42:shipped", generation);
            assert_eq!(notification_of(key), id, "{generation}");
            assert_eq!(generation_of(key), generation);
            assert_eq!(key == id, generation == 1);
        }
        assert!(send_key("sms", "a", 2).to_string().ends_with("0002"));
    }

    #[test]
    fn hostile_keys_stay_distinct() {
        let long = "x".repeat(255);
        let keys = [
            format!("{long}a"),
            format!("{long}b"),
            "clé-☃".into(),
            "a\r\nX-Evil: 1".into(),
            " a ".into(),
            "a".into(),
            "é".into(),
            "e\u{301}".into(),
        ];
        let ids: std::collections::HashSet<_> = keys.iter().map(|k| send_key("c", k, 1)).collect();
        assert_eq!(ids.len(), keys.len());
        assert_ne!(send_key("ab", "c", 1), send_key("a", "bc", 1));
        assert_ne!(send_key("a", "b", 1), send_key("a", "b", 2));
    }
}
