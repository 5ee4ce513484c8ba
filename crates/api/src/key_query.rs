//! `?channel=…&key=…`: names a notification by its key.

use std::sync::Arc;

use percent_encoding::percent_decode_str;
use serde::Deserialize;

use super::Api;
use super::callers::ApiCaller;
use super::problem::Problem;
use super::request_body::resolve_channel;
use nuncio_domain::message::identity::notification_id;
use nuncio_engine::intake::decode::MAX_NAME_BYTES;

#[derive(Deserialize)]
pub(super) struct KeyQuery {
    channel: Option<String>,
    /// With `+` read as a space.
    key: Option<String>,
}

impl KeyQuery {
    /// The channel and the key. `query` is the undecoded query.
    ///
    /// Generated clients write a space as `+`, and people leave a plus sign as it is. Guessing could cancel the wrong
    /// notification, so a key with `+` is accepted only if exactly one of the two spellings is in the ledger, or
    /// else in the quarantine.
    pub(super) async fn resolve(
        self,
        api: &Api,
        caller: &ApiCaller,
        query: Option<&str>,
    ) -> Result<(Arc<str>, String), Problem> {
        let bad_key = |detail: &str| Problem::bad_key(detail).with("field", "key");
        let channel = resolve_channel(caller, self.channel.as_deref())?;
        let is_valid =
            |key: &String| (1..=MAX_NAME_BYTES).contains(&key.len()) && !key.contains('\0');
        let key = self.key.filter(is_valid).ok_or_else(|| {
            bad_key(&format!(
                "?key= is required: 1 to {MAX_NAME_BYTES} bytes without U+0000"
            ))
        })?;
        let Some(literal) = query
            .and_then(literal_key)
            .filter(|literal| *literal != key)
        else {
            return Ok((channel, key));
        };
        let spellings = [key, literal].map(|key| (notification_id(&channel, &key), key));
        let mut known = Vec::new();
        for (id, _) in &spellings {
            known.extend(api.reads.copies_of(&[*id], 1).await?.first().map(|_| *id));
        }
        if known.is_empty() {
            for (id, _) in &spellings {
                known.extend(api.reads.quarantine_status(*id).await?.map(|_| *id));
            }
        }
        let mut existing = spellings.into_iter().filter(|(id, _)| known.contains(id));
        let found = match (existing.next(), existing.next()) {
            (Some((_, key)), None) => return Ok((channel, key)),
            (Some(_), Some(_)) => "both spellings exist",
            (None, _) => "neither spelling exists",
        };
        Err(bad_key(&format!(
            "+ is ambiguous in a key, and {found}: use %2B for a plus sign or %20 for a space"
        )))
    }
}

/// The key with `+` read as a plus sign.
fn literal_key(query: &str) -> Option<String> {
    let decode = |text| percent_decode_str(text).decode_utf8_lossy();
    let mut pairs = query.split('&').filter_map(|pair| pair.split_once('='));
    let (_, key) = pairs.find(|(name, _)| decode(name) == "key")?;
    Some(decode(key).into_owned())
}
