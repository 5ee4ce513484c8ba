//! Names that occur in the ledger, whether or not they are still configured.

use std::collections::HashMap;

use uuid::Uuid;

use crate::{Ledger, LedgerError};

/// Names of one kind, each once.
pub type NameList = Vec<String>;

impl Ledger {
    /// The channels and providers of all notifications, read cheaply from request templates and Postgres's statistics. A
    /// rarely used name that was retired before templates were stored may be missing; `channel` itself is checked
    /// exactly.
    pub async fn known_names(
        &self,
        channel: Option<&str>,
    ) -> Result<(NameList, NameList), LedgerError> {
        let query = sqlx::query!(
            r#"
            with common as (
                select attname, unnest(most_common_vals::text::text[]) as name from pg_stats
                where tablename = 'entry' and schemaname = (select nspname from pg_namespace
                        where oid = (select relnamespace from pg_class where oid = 'entry'::regclass))
                    and attname in ('channel', 'provider')
            )
            select
                array(select channel from request_form
                    union select name from common where attname = 'channel'
                    union select $1 where exists (select from entry where channel = $1)) as "channels!",
                array(select provider from request_form
                    union select name from common where attname = 'provider') as "providers!"
            "#,
            channel,
        );
        let names = self.fetch_one(query).await?;
        Ok((names.channels, names.providers))
    }

    /// The channel of each of these notifications that exists.
    pub async fn channels_of(&self, ids: &[Uuid]) -> Result<HashMap<Uuid, String>, LedgerError> {
        let query = sqlx::query!("select id, channel from entry where id = any($1)", ids);
        let known = self.fetch_all(query).await?;
        Ok(known.into_iter().map(|row| (row.id, row.channel)).collect())
    }

    /// The queues and the reasons of quarantined messages.
    pub async fn known_in_quarantine(&self) -> Result<(NameList, NameList), LedgerError> {
        let query = sqlx::query!(
            r#"
            select array(select distinct queue from quarantine) as "queues!",
                array(select distinct reason from quarantine) as "reasons!"
            "#
        );
        let names = self.fetch_one(query).await?;
        Ok((names.queues, names.reasons))
    }
}
