//! Queries by recipient, for `find` and `forget`.

use std::collections::{BTreeMap, HashMap};

use chrono::{DateTime, Utc};
use serde::Serialize;
use sha2::{Digest, Sha256};
use uuid::Uuid;

use super::filter::Moment;
use super::search::IndexedConditions;
use super::time_ranges::TimeRangeCursor;
use crate::claim::content::read_content;
use crate::retention::tombstone::Tombstone;
use crate::schema::indexes::BY_RECIPIENT;
use crate::suppression::key::ListKey;
use crate::{Ledger, LedgerError};
use nuncio_domain::message::notification::{Content, Kind};
use nuncio_domain::phase::Phase;

/// Contents in one statement: each may have 256 KiB.
const PAGE: usize = 200;

/// A hash of the visible content; equal for equal texts on all channels.
pub type TextHash = [u8; 32];

/// An erasure on request.
#[derive(Clone, Debug, PartialEq, Eq, Serialize)]
pub struct Erasure {
    pub at: DateTime<Utc>,
    #[serde(rename = "by")]
    pub actor: String,
    pub reason: String,
    /// How many notifications were erased.
    pub notifications: i64,
}

impl Ledger {
    /// Up to `limit` notifications to a canonical recipient, on all channels, newest first. Scans the whole period unless
    /// the index `entry_recipient` exists.
    pub async fn sent_to(
        &self,
        recipient: &str,
        since: Option<Moment>,
        until: Option<Moment>,
        limit: u32,
    ) -> Result<Vec<Uuid>, LedgerError> {
        let to = IndexedConditions {
            to: Some(recipient),
            ..IndexedConditions::default()
        };
        if !self.valid_indexes(&[BY_RECIPIENT]).await?.is_empty() {
            return self.newest_with(to, (since, until), limit).await;
        }
        let mut pages = TimeRangeCursor::of(since, until);
        let mut ids = Vec::new();
        while ids.len() < limit as usize
            && let Some(page) = self.next_page(&mut pages).await?
        {
            ids.extend(self.newest_with(to, page, limit).await?);
        }
        ids.truncate(limit as usize);
        Ok(ids)
    }

    /// The text hashes of one recipient's notifications. Erased content is compared by its tombstone, and is omitted if
    /// that was not made with `key`. Undecodable content is omitted too.
    pub async fn text_hashes(
        &self,
        ids: &[Uuid],
        to: &str,
        key: Option<&ListKey>,
    ) -> Result<HashMap<Uuid, TextHash>, LedgerError> {
        let (mut texts, mut by_tombstone, mut erased) =
            (HashMap::new(), HashMap::new(), Vec::new());
        for page in ids.chunks(PAGE) {
            let rows = self.run(async |connection| {
                sqlx::query!("select id, content from entry where id = any($1)", page)
                    .fetch_all(connection)
                    .await
            });
            for row in rows.await? {
                if let Some(content) = read_content(&row.content).ok().filter(Content::has_body) {
                    let hash = hash_text(&content);
                    texts.insert(row.id, hash);
                    by_tombstone.extend(
                        key.map(|key| (Tombstone::of(key, to, &content).fingerprint(), hash)),
                    );
                } else if let Some(tombstone) = Tombstone::read(&row.content)
                    && key.is_some_and(|key| tombstone.is_made_with(key))
                {
                    erased.push((row.id, tombstone.fingerprint()));
                }
            }
        }
        for (id, fingerprint) in erased {
            let known = by_tombstone.get(&fingerprint).copied();
            texts.insert(
                id,
                known.unwrap_or_else(|| Sha256::digest(fingerprint).into()),
            );
        }
        Ok(texts)
    }

    /// How many of these there are in each channel and phase.
    pub async fn count_by_phase(
        &self,
        ids: &[Uuid],
    ) -> Result<BTreeMap<(String, Phase), i64>, LedgerError> {
        let query = sqlx::query!(
            r#"select channel as "channel!", phase as "phase!: Phase", count(*) as "rows!"
               from notification where id = any($1) group by 1, 2"#,
            ids,
        );
        let rows = self.fetch_all(query).await?;
        let counts = rows.into_iter();
        Ok(counts
            .map(|row| ((row.channel, row.phase), row.rows))
            .collect())
    }

    /// The earlier erasures of a recipient, newest first.
    pub async fn erasures_of(&self, recipient: &str) -> Result<Vec<Erasure>, LedgerError> {
        let key = self.list_key().await?;
        let query = sqlx::query_as!(
            Erasure,
            "select at, actor, reason, notifications from erasure
             where kind = $1 and recipient = $2 order by at desc",
            Kind::of(recipient).as_str(),
            key.hash(recipient),
        );
        self.fetch_all(query).await
    }
}

fn hash_text(content: &Content) -> TextHash {
    let calendar = content.extended.as_ref().and_then(|it| it.calendar.clone());
    let parts = [&content.text, &content.subject, &content.html, &calendar];
    let parts = parts.map(|part| part.as_deref().unwrap_or_default());
    let mut hash = Sha256::new();
    for part in parts {
        hash.update((part.len() as u64).to_be_bytes());
        hash.update(part);
    }
    for attachment in &content.attachments {
        hash.update(attachment.sha256);
    }
    hash.finalize().into()
}
