//! The HMAC key of the suppression list.
//!
//! It is generated on first use and never changes, since another key would invalidate every entry. Until then the ledger
//! holds nothing that would conflict with restoring a backup. Anyone with the whole database has the key, and can try
//! every phone number. If the configuration has a secret, the first `nuncio run` with it seals (encrypts) the key.
//! The secret can change: any configured secret opens the key, and each `nuncio run` seals it with its first.

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};

use aws_lc_rs::aead::{Aad, CHACHA20_POLY1305, LessSafeKey, NONCE_LEN, Nonce, UnboundKey};
use secrecy::{ExposeSecret, SecretSlice, SecretString};
use sha2::{Digest, Sha256};
use uuid::Uuid;

use crate::{Ledger, LedgerError};
use nuncio_runtime::lock::Mutex;

/// SHA-256's block size in bytes, to which an HMAC key is padded.
const BLOCK: usize = 64;

/// Suffixes to try when unsealing: earlier versions kept the trailing newline of a mounted secret.
const LINE_ENDS: [&str; 4] = ["", "\n", "\r\n", "\n\n"];

/// The list's key, as RFC 2104's inner and outer padded keys.
#[derive(Debug)]
pub struct ListKey {
    inner: SecretSlice<u8>,
    outer: SecretSlice<u8>,
    /// The key's fingerprint is recorded in `suppression_fit`.
    is_recorded: AtomicBool,
}

impl ListKey {
    pub fn new(key: &[u8]) -> Self {
        let block = |pad: u8| {
            let mut block = vec![pad; BLOCK];
            for (byte, of_key) in block.iter_mut().zip(key) {
                *byte ^= of_key;
            }
            block.into()
        };
        Self {
            inner: block(0x36),
            outer: block(0x5c),
            is_recorded: AtomicBool::new(false),
        }
    }

    /// Equals the SQL function `suppression_hash` of a canonical address.
    pub fn hash(&self, address: &str) -> Vec<u8> {
        self.hash_bytes(address.to_ascii_lowercase().as_bytes())
    }

    /// An HMAC under this key.
    pub fn hash_bytes(&self, bytes: &[u8]) -> Vec<u8> {
        let inner = Sha256::new_with_prefix(self.inner());
        let inner = inner.chain_update(bytes).finalize();
        let outer = Sha256::new_with_prefix(self.outer());
        outer.chain_update(inner).finalize().to_vec()
    }

    /// The key's fingerprint: the hash of the empty string.
    pub(crate) fn fingerprint(&self) -> Vec<u8> {
        self.hash("")
    }

    pub(crate) fn inner(&self) -> &[u8] {
        self.inner.expose_secret()
    }

    pub(crate) fn outer(&self) -> &[u8] {
        self.outer.expose_secret()
    }
}

#[derive(Clone, Debug, PartialEq, Eq)]
struct StoredKey {
    key: Vec<u8>,
    /// `None` if the key is not sealed.
    nonce: Option<Vec<u8>>,
}

impl StoredKey {
    fn sealed(key: &[u8], secret: &SecretString) -> Option<Self> {
        let mut nonce = [0; NONCE_LEN];
        nonce.copy_from_slice(&Uuid::new_v4().as_bytes()[..NONCE_LEN]);
        let mut sealed = key.to_vec();
        let nonce_once = Nonce::assume_unique_for_key(nonce);
        cipher(secret)?
            .seal_in_place_append_tag(nonce_once, Aad::empty(), &mut sealed)
            .ok()?;
        Some(Self {
            key: sealed,
            nonce: Some(nonce.to_vec()),
        })
    }

    /// Unseals the key; `None` if it was sealed with none of these secrets.
    fn open(&self, secrets: &[SecretString]) -> Option<Vec<u8>> {
        if self.nonce.is_none() {
            return Some(self.key.clone());
        }
        secrets.iter().find_map(|secret| self.decrypt(secret))
    }

    /// `None` unless the key is sealed with this secret.
    fn decrypt(&self, secret: &SecretString) -> Option<Vec<u8>> {
        let (nonce, secret) = (self.nonce.as_ref()?, secret.expose_secret());
        LINE_ENDS.iter().find_map(|end| {
            let nonce = Nonce::try_assume_unique_for_key(nonce).ok()?;
            let mut key = self.key.clone();
            let secret = format!("{secret}{end}").into();
            let unsealed = cipher(&secret)?.open_in_place(nonce, Aad::empty(), &mut key);
            Some(unsealed.ok()?.to_vec())
        })
    }
}

fn cipher(secret: &SecretString) -> Option<LessSafeKey> {
    let key = Sha256::digest(secret.expose_secret());
    let key = UnboundKey::new(&CHACHA20_POLY1305, &key).ok()?;
    Some(LessSafeKey::new(key))
}

/// The cached key, and the secrets that open it.
#[derive(Debug)]
pub(crate) struct KeyRing {
    secrets: Vec<SecretString>,
    key: Mutex<Option<Arc<ListKey>>>,
}

impl KeyRing {
    pub(crate) fn new(secrets: Vec<SecretString>) -> Self {
        let key = Mutex::default();
        Self { secrets, key }
    }

    /// Clears the cache, because the ledger may have another key now.
    pub(crate) fn clear(&self) {
        *self.key.lock() = None;
    }
}

impl Ledger {
    /// Checks, before any claim, that this process can read the suppression list. Changes nothing.
    ///
    /// # Errors
    /// [`LedgerError::WrongSuppressionSecret`], [`LedgerError::SuppressionKeyMismatch`], or the database fails.
    pub async fn open_suppression_list(&self) -> Result<(), LedgerError> {
        match self.stored_key().await? {
            Some(stored) => self.unsealed(&stored).await.map(|_| ()),
            None => self.require_empty_list().await,
        }
    }

    /// Seals the key with the first secret, if there is one. From then on the list cannot be read without that secret.
    ///
    /// # Errors
    /// As [`Ledger::open_suppression_list`].
    pub async fn seal_suppression_list(&self) -> Result<(), LedgerError> {
        let Some(stored) = self.stored_key().await? else {
            return Ok(());
        };
        let secrets = &self.key_ring.secrets;
        let key = stored
            .open(secrets)
            .ok_or(LedgerError::WrongSuppressionSecret)?;
        if let Some(secret) = secrets.first()
            && stored.decrypt(secret).is_none()
        {
            let sealed =
                StoredKey::sealed(&key, secret).ok_or(LedgerError::WrongSuppressionSecret)?;
            self.replace_key(&stored, &sealed).await?;
            if stored.nonce.is_some() {
                tracing::info!(
                    "sealed the suppression list's key with the first secret of suppression.key"
                );
            }
        }
        Ok(())
    }

    /// The key: cached, and generated if there is none.
    pub async fn list_key(&self) -> Result<Arc<ListKey>, LedgerError> {
        if let Some(key) = &*self.key_ring.key.lock() {
            return Ok(key.clone());
        }
        let stored = match self.stored_key().await? {
            Some(stored) => stored,
            None => {
                self.require_empty_list().await?;
                self.generate_key().await?;
                self.seal_suppression_list().await?;
                let made = self.stored_key().await?;
                made.ok_or(LedgerError::Database(sqlx::Error::RowNotFound))?
            }
        };
        let key = Arc::new(self.unsealed(&stored).await?);
        Ok(self.key_ring.key.lock().insert(key).clone())
    }

    /// The key for claiming existing rows. `None` if the ledger is empty; no key is generated then.
    pub async fn key_for_rows(&self) -> Result<Option<Arc<ListKey>>, LedgerError> {
        let is_read = self.key_ring.key.lock().is_some();
        if !is_read && self.stored_key().await?.is_none() {
            let rows = self.run(async |connection| {
                sqlx::query_scalar!(r#"select exists (select from entry) as "some!""#)
                    .fetch_one(connection)
                    .await
            });
            if !rows.await? {
                return Ok(None);
            }
        }
        self.list_key().await.map(Some)
    }

    /// Unseals the key, and checks that the list was written with it.
    async fn unsealed(&self, stored: &StoredKey) -> Result<ListKey, LedgerError> {
        let secrets = &self.key_ring.secrets;
        let key = ListKey::new(
            &stored
                .open(secrets)
                .ok_or(LedgerError::WrongSuppressionSecret)?,
        );
        let query = sqlx::query_scalar!(
            r#"select not exists (select from suppression_fit where hash <> $1) as "is_match!""#,
            key.fingerprint(),
        );
        if !self.fetch_one(query).await? {
            self.require_empty_list().await?;
        }
        Ok(key)
    }

    /// The key for new entries. Records its fingerprint, replacing an earlier one if the list is empty.
    pub(crate) async fn key_for_entries(&self) -> Result<Arc<ListKey>, LedgerError> {
        let key = self.list_key().await?;
        if !key.is_recorded.load(Ordering::Relaxed) {
            self.run(async |connection| {
                sqlx::query!(
                    "with others as (
                        delete from suppression_fit where hash <> $1 and not exists (select from suppression)
                            and not exists (select from category_suppression)
                     )
                     insert into suppression_fit values ($1) on conflict (hash) do nothing",
                    key.fingerprint(),
                )
                .execute(connection)
                .await
            })
            .await?;
            key.is_recorded.store(true, Ordering::Relaxed);
        }
        Ok(key)
    }

    async fn stored_key(&self) -> Result<Option<StoredKey>, LedgerError> {
        let query = sqlx::query_as!(
            StoredKey,
            "select key, nonce from suppression_key where one"
        );
        self.fetch_optional(query).await
    }

    /// Refuses if the list has entries: its key is lost, an operator may be about to restore it, and no other key can
    /// read them.
    async fn require_empty_list(&self) -> Result<(), LedgerError> {
        let query = sqlx::query_scalar!(
            r#"select exists (select from suppression) or exists (select from category_suppression) as "some!""#
        );
        match self.fetch_one(query).await? {
            true => Err(LedgerError::SuppressionKeyMismatch),
            false => Ok(()),
        }
    }

    /// Safe against concurrent calls.
    async fn generate_key(&self) -> Result<(), LedgerError> {
        let query =
            sqlx::query!("insert into suppression_key default values on conflict do nothing");
        self.execute(query).await?;
        Ok(())
    }

    /// Does nothing if another process sealed it first.
    async fn replace_key(&self, stored: &StoredKey, sealed: &StoredKey) -> Result<(), LedgerError> {
        let query = sqlx::query!(
            "update suppression_key set key = $1, nonce = $2 where one and key = $3",
            sealed.key,
            sealed.nonce,
            stored.key,
        );
        self.execute(query).await?;
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_key_that_0_10_0_sealed_opens() {
        // From tests/releases/92026ec/ledger.sql.
        let key = "52820e91b889112ea52c8e42f172db8212d059d863195527f2335bb4632af350b58adc10986cc7f9426052deab7b1aca";
        let stored = StoredKey {
            key: hex::decode(key).expect("hex"),
            nonce: hex::decode("31d50a0d75e84ed3b18cb946").ok(),
        };
        let unsealed = stored.open(&["0123456789abcdef0123456789abcdef".into()]);
        assert_eq!(
            hex::encode(unsealed.expect("it opens")),
            "38bf775a240fb145cfd13d3dfc8abd716f85c9ccaf0c437c8a5568f69adec411"
        );
    }

    #[test]
    fn a_key_that_was_sealed_with_a_line_end_still_opens_and_no_other_secret_opens_it() {
        let secret: SecretString = "0123456789abcdef0123456789abcdef".into();
        for end in LINE_ENDS {
            let mounted = format!("{}{end}", secret.expose_secret()).into();
            let stored = StoredKey::sealed(b"the list's key", &mounted).expect("sealed");
            let unsealed = stored.open(&["another".into(), secret.clone()]);
            assert_eq!(unsealed.as_deref(), Some(&b"the list's key"[..]), "{end:?}");
            assert_eq!(stored.open(&["another".into()]), None);
            assert_eq!(stored.open(&[]), None);
        }
    }
}
