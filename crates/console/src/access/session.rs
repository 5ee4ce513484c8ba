//! Session cookies. They are signed with a key that all processes read from the ledger, which otherwise records
//! only the sessions whose users have logged out.

use std::sync::Arc;
use std::time::{Duration, Instant};

use aws_lc_rs::hmac::{HMAC_SHA256, Key, sign, verify};
use chrono::{DateTime, Utc};
use uuid::Uuid;

use nuncio_ledger::{Ledger, LedgerError};
use nuncio_runtime::lock::Mutex;

/// One shift.
pub const SESSION_LIFETIME: Duration = Duration::from_hours(12);

/// A restored ledger may have a different key.
const KEY_CACHE_TTL: Duration = Duration::from_mins(1);

pub const COOKIE_NAME: &str = "nuncio-console";

/// The cached HMAC key for session cookies, CSRF tokens and [sealed values](super::seal).
pub struct SigningKey {
    ledger: Ledger,
    key: Mutex<Option<(Instant, Arc<Key>)>>,
}

impl SigningKey {
    pub fn new(ledger: Ledger) -> Self {
        let key = Mutex::default();
        Self { ledger, key }
    }

    fn cached(&self) -> Option<(Instant, Arc<Key>)> {
        let cached = self.key.lock();
        cached.clone()
    }

    pub async fn key(&self) -> Result<Arc<Key>, LedgerError> {
        if let Some((read, key)) = self.cached()
            && read.elapsed() < KEY_CACHE_TTL
        {
            return Ok(key);
        }
        let key = Arc::new(Key::new(HMAC_SHA256, &self.ledger.console_key().await?));
        let mut cached = self.key.lock();
        *cached = Some((Instant::now(), key.clone()));
        Ok(key)
    }
}

/// A session cookie's content. The signature covers the token's hash, so removing the token ends the session.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct SessionCookie {
    pub name: String,
    pub id: Uuid,
    /// Unix time.
    expires: i64,
    signature: Vec<u8>,
}

impl SessionCookie {
    /// `token` is the token's hash, or empty if no tokens are configured.
    pub fn new(key: &Key, name: &str, token: &[u8]) -> Self {
        let expires =
            Utc::now().timestamp() + i64::try_from(SESSION_LIFETIME.as_secs()).unwrap_or_default();
        let mut session = Self {
            name: name.to_owned(),
            id: Uuid::new_v4(),
            expires,
            signature: Vec::new(),
        };
        session.signature = sign(key, &session.payload(token)).as_ref().to_vec();
        session
    }

    pub fn encode(&self) -> String {
        let (name, signature) = (hex::encode(&self.name), hex::encode(&self.signature));
        format!("{name}.{}.{}.{signature}", self.id, self.expires)
    }

    /// Parses a cookie without [verifying](SessionCookie::is_valid) it.
    pub fn parse(cookie: &str) -> Option<Self> {
        let [name, id, expires, signature] = Vec::from_iter(cookie.split('.'))[..] else {
            return None;
        };
        Some(Self {
            name: String::from_utf8(hex::decode(name).ok()?).ok()?,
            id: id.parse().ok()?,
            expires: expires.parse().ok()?,
            signature: hex::decode(signature).ok()?,
        })
    }

    pub fn is_valid(&self, key: &Key, token: &[u8]) -> bool {
        self.expires_at() > Utc::now() && verify(key, &self.payload(token), &self.signature).is_ok()
    }

    pub fn expires_at(&self) -> DateTime<Utc> {
        DateTime::from_timestamp(self.expires, 0).unwrap_or_default()
    }

    fn payload(&self, token: &[u8]) -> Vec<u8> {
        // Hex encoding keeps a name from imitating the other fields.
        let (name, token) = (hex::encode(&self.name), hex::encode(token));
        format!("session {name} {} {} {token}", self.id, self.expires).into_bytes()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_cookie_is_signed_with_hmac_sha256() {
        let cookie = "616e6e.00000000-0000-0000-0000-000000000007.32503680000.97a104e698d6c92918fe09db763a048adb5c4186d71384b53eb1c91761a739c6";
        let session = SessionCookie::parse(cookie).expect("it is one");
        assert!(session.is_valid(&Key::new(HMAC_SHA256, b"one"), b"token"));
    }

    #[test]
    fn a_session_is_valid_only_for_its_token_and_key() {
        let key = Key::new(HMAC_SHA256, b"one");
        let session = SessionCookie::new(&key, "ann", b"token");
        let read = SessionCookie::parse(&session.encode()).expect("it is one");
        assert_eq!(read, session);
        assert!(read.is_valid(&key, b"token"));
        assert!(!read.is_valid(&key, b"another"));
        assert!(!read.is_valid(&Key::new(HMAC_SHA256, b"two"), b"token"));
        let longer = SessionCookie {
            expires: session.expires + 1,
            ..session.clone()
        };
        assert!(!longer.is_valid(&key, b"token"));
        let renewed = SessionCookie {
            id: Uuid::new_v4(),
            ..session.clone()
        };
        assert!(!renewed.is_valid(&key, b"token"));
        let as_bob = SessionCookie {
            name: "bob".into(),
            ..session
        };
        assert!(!as_bob.is_valid(&key, b"token"));
        for invalid in ["", "616e6e", "616e6e.1", "616e6e.x.00", "zz.1.00"] {
            assert_eq!(SessionCookie::parse(invalid), None, "{invalid}");
        }
    }
}
