//! The files of attachments, stored once per hash: see `migrations/schema/03_content.sql`.

use std::collections::BTreeMap;

use bytes::Bytes;
use sqlx::Connection as _;
use uuid::Uuid;

use super::claim::NewClaim;
use super::{Ledger, LedgerError, to_usize};
use nuncio_domain::message::attachment::Attachment;

/// Notifications whose rows one statement compares with their files.
const SCAN_PAGE: i64 = 2000;

/// Notifications whose files one statement deletes. Each may have 40 MB.
const RELEASE_BATCH: usize = 20;

/// Due rows that one search for small ones reads. They are the newest, so that a login code passes a backlog of any
/// length.
const MAX_SEARCHED_ROWS: i64 = 2000;

/// The size of a due row.
pub struct DueSize {
    pub id: Uuid,
    pub provider: String,
    /// Of the content and the attachments.
    pub bytes: usize,
    pub attachment_bytes: usize,
}

impl Ledger {
    /// Stores the files of a batch. Call it before every try of the claim. Restores the missing files of an existing
    /// notification. Makes no query for a batch without files.
    pub async fn store_attachments(&self, batch: &[NewClaim]) -> Result<(), LedgerError> {
        let (mut ids, mut used_hashes, mut sizes) = (Vec::new(), Vec::new(), Vec::new());
        let mut files = BTreeMap::new();
        for notification in batch.iter().map(|claim| &claim.notification) {
            for attachment in &notification.content.attachments {
                let Some(bytes) = &attachment.bytes else {
                    continue;
                };
                ids.push(notification.id);
                used_hashes.push(&attachment.sha256[..]);
                sizes.push(i32::try_from(attachment.size).unwrap_or(i32::MAX));
                files.insert(&attachment.sha256[..], &bytes[..]);
            }
        }
        if ids.is_empty() {
            return Ok(());
        }
        let (hashes, contents): (Vec<&[u8]>, Vec<&[u8]>) = files.into_iter().unzip();
        self.run(async |connection| {
            sqlx::query!(
                "select store_attachments($1, $2, $3, $4, $5)::text",
                &ids,
                &used_hashes as &[&[u8]],
                &sizes,
                &hashes as &[&[u8]],
                &contents as &[&[u8]],
            )
            .fetch_one(&mut *connection)
            .await?;
            // Otherwise every connection of the pool keeps a buffer for the largest message.
            connection.shrink_buffers();
            Ok(())
        })
        .await
    }

    /// Loads the bytes of attachments. Returns `false` if a file is missing or has the wrong size.
    pub async fn load_attachments(
        &self,
        attachments: &mut [Attachment],
    ) -> Result<bool, LedgerError> {
        let hashes: Vec<&[u8]> = attachments.iter().map(|one| &one.sha256[..]).collect();
        let rows = self.run(async |connection| {
            let rows = sqlx::query!(
                "select sha256, content from attachment_file where sha256 = any($1)",
                &hashes as &[&[u8]],
            )
            .fetch_all(&mut *connection)
            .await?;
            connection.shrink_buffers();
            Ok(rows)
        });
        let rows = rows.await?.into_iter();
        let files: BTreeMap<_, _> = rows
            .map(|row| (row.sha256, Bytes::from(row.content)))
            .collect();
        for attachment in attachments.iter_mut() {
            let file = files.get(&attachment.sha256[..]);
            attachment.bytes = file.filter(|file| file.len() == attachment.size).cloned();
        }
        Ok(attachments.iter().all(|one| one.bytes.is_some()))
    }

    /// The size of each row that [`Ledger::claim_due`] would claim next, in order. Locks nothing.
    ///
    /// With `smaller_than`, only rows of fewer bytes, among the 2,000 newest.
    pub async fn due_sizes(
        &self,
        channel: &str,
        unavailable: &[&str],
        limit: usize,
        smaller_than: Option<usize>,
    ) -> Result<Vec<DueSize>, LedgerError> {
        let query = sqlx::query!(
            r#"with sized as not materialized (
                select id, provider, due_at, octet_length(content) as content,
                    (select coalesce(sum(size), 0) from attachment where notification_id = e.id) as files
                from entry e
                where due_at <= now() and (phase = 'queued') is true and channel = $1
                    and (doubt_since is null or provider <> all($2)) and delivery is null
             )
             select id as "id!", provider as "provider!", content + files as "bytes!", files as "files!" from (
                (select * from sized where (select $4::int8 is null) order by due_at limit $3)
                union all
                (select * from (select * from sized where (select $4 is not null) order by due_at desc limit $5) newest
                 where content + files < $4 order by due_at limit $3)
             ) found"#,
            channel,
            unavailable as &[&str],
            i64::try_from(limit).unwrap_or(i64::MAX),
            smaller_than.and_then(|bytes| i64::try_from(bytes).ok()),
            MAX_SEARCHED_ROWS,
        );
        let rows = self.fetch_all(query).await?.into_iter().map(|row| DueSize {
            id: row.id,
            provider: row.provider,
            bytes: to_usize(row.bytes),
            attachment_bytes: to_usize(row.files),
        });
        Ok(rows.collect())
    }

    /// Deletes the files that these notifications no longer list, unless others use them. Returns how many.
    pub async fn release_attachments(&self, ids: &[Uuid]) -> Result<u64, LedgerError> {
        let mut deleted = 0;
        for batch in ids.chunks(RELEASE_BATCH) {
            let files = self.run(async |connection| {
                sqlx::query_scalar!(r#"select release_attachments($1) as "files!""#, batch)
                    .fetch_one(connection)
                    .await
            });
            deleted += files.await?.unsigned_abs();
        }
        Ok(deleted)
    }

    /// Deletes all unused files: those of pruned rows, of rows that an earlier release erased, and of messages that
    /// never became rows. Returns how many.
    pub async fn prune_attachments(&self) -> Result<u64, LedgerError> {
        let (mut deleted, mut after) = (0, Uuid::nil());
        loop {
            let page = self.run(async |connection| {
                sqlx::query!(
                    r#"select notification_id, exists (
                        select from attachment a where a.notification_id = page.notification_id
                            and is_unused_attachment(a.notification_id, a.sha256, a.stored_at)) as "has_unused!"
                     from (
                        select distinct notification_id from attachment
                        where notification_id > $1 order by notification_id limit $2) page
                     order by notification_id"#,
                    after,
                    SCAN_PAGE,
                )
                .fetch_all(connection)
                .await
            });
            let page = page.await?;
            let Some(last) = page.last() else {
                return Ok(deleted);
            };
            after = last.notification_id;
            let unused = page.iter().filter(|row| row.has_unused);
            let ids: Vec<Uuid> = unused.map(|row| row.notification_id).collect();
            deleted += self.release_attachments(&ids).await?;
        }
    }
}
