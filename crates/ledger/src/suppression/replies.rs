//! Reads and erases the replies that [`Ledger::record_inbound_text`] has kept.
//!
//! An erasure leaves the row with its id, so that a repeated webhook is still recognized.

use std::time::Duration;

use chrono::{DateTime, Utc};
use serde::Serialize;

use crate::named_query::named_query;
use crate::operator::bulk_action::{BulkAction, BulkKind};
use crate::query::filter::{Moment, moment_params};
use crate::{Ledger, LedgerError, seconds};
use nuncio_settings::visibility::ContentSource;

/// Long enough to look into a complaint about a monthly campaign.
const KEEP_REPLIES: Duration = Duration::from_hours(30 * 24);

/// Rows in one statement of [`Ledger::erase_expired_replies`].
const EXPIRY_BATCH: u32 = 1000;

/// A text that a recipient sent to one of our numbers.
#[derive(Clone, Debug, Serialize)]
pub struct Reply {
    #[serde(skip)]
    id: Vec<u8>,
    #[serde(skip)]
    channels: Vec<String>,
    pub received_at: DateTime<Utc>,
    /// Our number.
    pub number: Option<String>,
    /// Only after [`Ledger::reveal_replies`].
    #[serde(skip_serializing_if = "Option::is_none")]
    pub text: Option<String>,
}

impl Ledger {
    /// Up to `limit` replies from a canonical number, newest first, without their texts.
    pub async fn replies_from(
        &self,
        sender: &str,
        since: Option<Moment>,
        until: Option<Moment>,
        limit: u32,
    ) -> Result<Vec<Reply>, LedgerError> {
        let hash = self.list_key().await?.hash(sender);
        let ((since, since_ago), (until, until_ago)) = (moment_params(since), moment_params(until));
        let query = named_query!(
            "list replies" as Reply,
            {
                "sender": "bytea" = &hash[..],
                "keep": "float8" = seconds(KEEP_REPLIES),
                "since": "timestamptz" = since,
                "since_ago": "float8" = since_ago,
                "until": "timestamptz" = until,
                "until_ago": "float8" = until_ago,
                "max_rows": "bigint" = i64::from(limit),
            },
            r#"select id, channels as "channels!", received_at, own_number as number, null::text as "text?"
            from arg, inbound_text t
            where t.sender = arg.sender and reply is not null
                and received_at >= greatest(now() - make_interval(secs => keep), since, now() - make_interval(secs => since_ago))
                and received_at < coalesce(until, now() - make_interval(secs => until_ago), 'infinity')
            order by received_at desc, id limit (select max_rows from arg)"#
        );
        self.fetch_all(query).await
    }

    /// Adds the texts that this handle does not hide, and records in the audit log that the operator `by` has seen them.
    pub async fn reveal_replies(&self, replies: &mut [Reply], by: &str) -> Result<(), LedgerError> {
        let is_hidden = |name: &String| self.hides_content(ContentSource::Channel(name));
        let visible = replies
            .iter()
            .filter(|it| !it.channels.iter().any(is_hidden));
        let ids = Vec::from_iter(visible.map(|it| it.id.clone()));
        if ids.is_empty() {
            return Ok(());
        }
        let action = BulkAction::new(BulkKind::ViewReplies, by, "");
        self.record_bulk_action(&action, ids.len() as u64).await?;
        let query = sqlx::query!(
            "select id, reply from inbound_text where id = any($1)",
            &ids
        );
        for row in self.fetch_all(query).await? {
            if let Some(reply) = replies.iter_mut().find(|it| it.id == row.id) {
                reply.text = row.reply;
            }
        }
        Ok(())
    }

    /// How many replies from a canonical number are stored, including expired ones that await their erasure.
    pub async fn count_replies(&self, sender: &str) -> Result<i64, LedgerError> {
        let hash = self.list_key().await?.hash(sender);
        let query = sqlx::query_scalar!(
            r#"select count(*) as "count!" from inbound_text where sender = $1 and reply is not null"#,
            &hash[..],
        );
        self.fetch_one(query).await
    }

    /// Erases the replies from a canonical number, and returns how many. Safe to retry after an error.
    pub async fn erase_replies(&self, sender: &str) -> Result<u64, LedgerError> {
        let hash = self.list_key().await?.hash(sender);
        let query = sqlx::query!(
            "update inbound_text set sender = null, own_number = null, channels = null, reply = null
             where sender = $1 and reply is not null",
            &hash[..],
        );
        self.execute(query).await
    }

    /// Erases a batch of replies that are older than 30 days. Returns whether there may be more.
    pub async fn erase_expired_replies(&self) -> Result<bool, LedgerError> {
        let query = sqlx::query!(
            "update inbound_text set sender = null, own_number = null, channels = null, reply = null
             where id in (select id from inbound_text
                where reply is not null and received_at < now() - make_interval(secs => $1) limit $2)",
            seconds(KEEP_REPLIES),
            i64::from(EXPIRY_BATCH),
        );
        Ok(self.execute(query).await? >= u64::from(EXPIRY_BATCH))
    }
}
