//! Acknowledged findings. A new acknowledgement replaces the earlier ones of its finding, so the table stays small.

use super::bulk_action::{BulkAction, BulkKind};
use crate::{Ledger, LedgerError};
use nuncio_domain::health::FindingCode;
use nuncio_domain::health::acknowledgement::Acknowledgement;

impl Ledger {
    /// Stores an acknowledgement together with its audit entry.
    pub async fn acknowledge(&self, ack: &Acknowledgement) -> Result<(), LedgerError> {
        let subject = format!("{} ({})", ack.code, ack.headline);
        let action = BulkAction::new(BulkKind::Ack, &ack.by, &ack.reason).on_items(&[&subject]);
        let query = sqlx::query_scalar!(
            "with replaced as (
                delete from acknowledgement
                where code = $1 and channel is not distinct from $2 and provider is not distinct from $3 and at < $5
             ), inserted as (
                insert into acknowledgement (code, channel, provider, headline, at, actor, reason)
                values ($1, $2, $3, $4, $5, $6, $7)
             )
             select record_bulk_action($8, 1, null, null)",
            ack.code.as_str(),
            ack.channel,
            ack.provider,
            ack.headline,
            ack.at,
            ack.by,
            ack.reason,
            action.param(),
        );
        self.fetch_one(query).await?;
        Ok(())
    }

    /// All acknowledgements, newest first.
    pub async fn acknowledgements(&self) -> Result<Vec<Acknowledgement>, LedgerError> {
        let query = sqlx::query!(
            "select distinct code, channel, provider, headline, at, actor, reason from acknowledgement
             order by at desc, headline"
        );
        let all = self.fetch_all(query).await?.into_iter().filter_map(|row| {
            Some(Acknowledgement {
                code: FindingCode::from_name(&row.code)?,
                channel: row.channel,
                provider: row.provider,
                headline: row.headline,
                at: row.at,
                by: row.actor,
                reason: row.reason,
            })
        });
        Ok(all.collect())
    }
}
