//! Values that travel in a URL, encrypted and authenticated. A browser's history or a proxy's log cannot read them, a
//! crafted link cannot forge them, and every process can open them without storing anything.

use std::time::Duration;

use aws_lc_rs::aead::{AES_256_GCM, Aad, NONCE_LEN, Nonce, RandomizedNonceKey};
use aws_lc_rs::hmac::{Key, sign};
use base64::Engine as _;
use base64::engine::general_purpose::URL_SAFE_NO_PAD;
use chrono::{DateTime, Utc};
use serde::Serialize;
use serde::de::DeserializeOwned;

pub trait Sealed: Serialize + DeserializeOwned {
    /// The URL parameter. Each has its own key, so a value cannot pass for one of another type.
    const PARAMETER: &'static str;
    const LIFETIME: Duration;

    /// `None` only if the system has no randomness.
    fn seal(&self, key: &Key, now: DateTime<Utc>) -> Option<String> {
        let mut bytes = serde_json::to_vec(&(now + Self::LIFETIME, self)).ok()?;
        let nonce = cipher(key, Self::PARAMETER)?
            .seal_in_place_append_tag(Aad::empty(), &mut bytes)
            .ok()?;
        let nonce: &[u8; NONCE_LEN] = nonce.as_ref();
        Some(URL_SAFE_NO_PAD.encode([&nonce[..], &bytes[..]].concat()))
    }

    /// `None` if it has expired, or was not sealed with this key.
    fn open(key: &Key, sealed: &str, now: DateTime<Utc>) -> Option<Self> {
        let mut bytes = URL_SAFE_NO_PAD.decode(sealed).ok()?;
        let (nonce, rest) = bytes.split_first_chunk_mut::<NONCE_LEN>()?;
        let plain = cipher(key, Self::PARAMETER)?
            .open_in_place(Nonce::assume_unique_for_key(*nonce), Aad::empty(), rest)
            .ok()?;
        let (expires_at, value): (DateTime<Utc>, Self) = serde_json::from_slice(plain).ok()?;
        (now < expires_at).then_some(value)
    }
}

fn cipher(key: &Key, parameter: &str) -> Option<RandomizedNonceKey> {
    let derived = sign(key, format!("seal {parameter}").as_bytes());
    RandomizedNonceKey::new(&AES_256_GCM, derived.as_ref()).ok()
}

#[cfg(test)]
mod tests {
    use aws_lc_rs::hmac::HMAC_SHA256;
    use serde::Deserialize;

    use super::*;
    use crate::render::notice::Notice;

    #[derive(Debug, PartialEq, Serialize, Deserialize)]
    struct Address(String);

    impl Sealed for Address {
        const PARAMETER: &'static str = "to";
        const LIFETIME: Duration = Duration::from_hours(1);
    }

    #[test]
    fn a_sealed_value_is_unreadable_and_opens_only_unchanged_in_time_and_as_its_own_type() {
        let (key, now) = (Key::new(HMAC_SHA256, b"one"), DateTime::UNIX_EPOCH);
        let address = Address("ann@example.org".into());
        let sealed = address.seal(&key, now).expect("it is sealed");
        let bytes = URL_SAFE_NO_PAD.decode(&sealed).expect("base64");
        assert!(!String::from_utf8_lossy(&bytes).contains("example"));
        assert_eq!(Address::open(&key, &sealed, now), Some(address));
        assert_eq!(Address::open(&key, &sealed, now + Address::LIFETIME), None);
        assert_eq!(
            Address::open(&Key::new(HMAC_SHA256, b"two"), &sealed, now),
            None
        );
        assert!(Notice::open(&key, &sealed, now).is_none());
        for index in 0..bytes.len() {
            let mut changed = bytes.clone();
            changed[index] ^= 1;
            for invalid in [&changed[..], &bytes[..index]] {
                assert_eq!(
                    Address::open(&key, &URL_SAFE_NO_PAD.encode(invalid), now),
                    None
                );
            }
        }
    }
}
