//! The tokens of one-click unsubscribe links. A token is self-contained, so it outlives its notification.

use aws_lc_rs::constant_time::verify_slices_are_equal;
use base64::Engine as _;
use base64::engine::general_purpose::URL_SAFE_NO_PAD;
use uuid::Uuid;

use super::key::ListKey;
use super::{NewEntry, SuppressionCause, SuppressionList, SuppressionReason};
use crate::{Ledger, LedgerError};
use nuncio_domain::message::notification::{Kind, Notification};

/// A truncated HMAC-SHA256.
const SIGNATURE_BYTES: usize = 16;

/// No address contains NUL, so a signature is never the hash of a recipient.
const SIGNATURE_CONTEXT: &[u8] = b"\0unsubscribe\0";

const CAUSE: SuppressionCause<'static> = SuppressionCause {
    reason: SuppressionReason::OptedOut,
    // Not a valid provider name, so that no provider's opt-in lifts it.
    told_by: "unsubscribe link",
    detail: "one-click unsubscribe",
};

/// Who unsubscribes from what. Encoded as the signature followed by the fields, in base64.
#[derive(Debug, PartialEq, Eq)]
pub struct UnsubscribeToken {
    /// The recipient's hash on the suppression list.
    recipient: Vec<u8>,
    notification: Uuid,
    pub category: String,
}

impl UnsubscribeToken {
    pub fn new(key: &ListKey, notification: &Notification, category: &str) -> Self {
        Self {
            recipient: key.hash(&notification.to),
            notification: notification.id,
            category: category.to_owned(),
        }
    }

    pub fn encode(&self, key: &ListKey) -> String {
        let fields = [
            &self.recipient[..],
            &self.notification.as_bytes()[..],
            self.category.as_bytes(),
        ]
        .concat();
        URL_SAFE_NO_PAD.encode([sign(key, &fields), fields].concat())
    }

    /// `None` unless it was signed with this key.
    pub fn decode(key: &ListKey, text: &str) -> Option<Self> {
        let bytes = URL_SAFE_NO_PAD.decode(text).ok()?;
        let (signature, fields) = bytes.split_at_checked(SIGNATURE_BYTES)?;
        verify_slices_are_equal(signature, &sign(key, fields)).ok()?;
        let (recipient, rest) = fields.split_first_chunk::<32>()?;
        let (notification, category) = rest.split_first_chunk::<16>()?;
        Some(Self {
            recipient: recipient.to_vec(),
            notification: Uuid::from_bytes(*notification),
            category: String::from_utf8(category.to_vec()).ok()?,
        })
    }
}

fn sign(key: &ListKey, fields: &[u8]) -> Vec<u8> {
    let mut signature = key.hash_bytes(&[SIGNATURE_CONTEXT, fields].concat());
    signature.truncate(SIGNATURE_BYTES);
    signature
}

impl Ledger {
    /// Whether the token's recipient is on the list of its category.
    pub async fn is_unsubscribed(&self, token: &UnsubscribeToken) -> Result<bool, LedgerError> {
        let query = sqlx::query_scalar!(
            r#"select exists (select from suppression_entries($1, $2, $3)) as "is_listed!""#,
            Kind::Email.as_str(),
            token.category,
            std::slice::from_ref(&token.recipient),
        );
        self.fetch_one(query).await
    }

    /// Adds the token's recipient to the list of its category. Safe to retry after an error.
    pub async fn unsubscribe(&self, token: &UnsubscribeToken) -> Result<(), LedgerError> {
        self.key_for_entries().await?;
        let list = SuppressionList {
            kind: Kind::Email,
            category: Some(&token.category),
        };
        let entry = NewEntry {
            hash: token.recipient.clone(),
            notification: Some(token.notification),
            ..NewEntry::default()
        };
        self.add_entries(list, CAUSE, &[entry]).await?;
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_token_is_valid_only_unchanged_and_under_its_key() {
        let key = ListKey::new(b"one");
        let token = UnsubscribeToken {
            recipient: key.hash("ann@example.org"),
            notification: Uuid::from_u128(7),
            category: "marketing".into(),
        };
        let text = token.encode(&key);
        // Links in emails that were sent must keep working.
        assert_eq!(
            text,
            "xpYcSlfddkxDLHRPu3JkjRCe8QstBWDWUV_zQ4cifYA89X9PLZQcDVuuC5Cv2HECAAAAAAAAAAAAAAAAAAAAB21hcmtldGluZw"
        );
        assert_eq!(UnsubscribeToken::decode(&key, &text), Some(token));
        assert_eq!(UnsubscribeToken::decode(&ListKey::new(b"two"), &text), None);
        let mut rng = fastrand::Rng::with_seed(1);
        for index in 0..text.len() {
            assert_eq!(UnsubscribeToken::decode(&key, &text[..index]), None);
            let mut changed = text.clone();
            changed.replace_range(index..=index, &rng.alphanumeric().to_string());
            assert_eq!(
                UnsubscribeToken::decode(&key, &changed).is_some(),
                changed == text
            );
        }
    }
}
