//! What workers have noticed about RabbitMQ, so that commands and the console can report it too.

use chrono::{DateTime, Utc};

use crate::{Ledger, LedgerError};
use nuncio_domain::health::FindingCode;

/// An alarm, a refused declaration, a blocked queue, or an object that was recreated.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct BrokerIncident {
    pub code: FindingCode,
    pub channel: Option<String>,
    pub detail: String,
}

impl BrokerIncident {
    pub fn new(code: FindingCode, channel: Option<&str>, detail: impl ToString) -> Self {
        Self {
            code,
            channel: channel.map(str::to_owned),
            detail: detail.to_string(),
        }
    }
}

impl Ledger {
    /// Replaces this process's incidents, which expire after a minute. Recreated objects stay for a day.
    pub async fn record_broker_incidents(
        &self,
        incidents: &[BrokerIncident],
    ) -> Result<(), LedgerError> {
        let codes = Vec::from_iter(incidents.iter().map(|one| one.code.as_str()));
        let channels = Vec::from_iter(incidents.iter().map(|one| one.channel.as_deref()));
        let details = Vec::from_iter(incidents.iter().map(|one| &*one.detail));
        let query = sqlx::query!(
            "with deleted as (
                delete from broker_incident where row_id = any(array(
                    select row_id from broker_incident
                    where expires_at <= now() or process = $1 and code <> $2 for update skip locked))
             )
             insert into broker_incident (process, code, channel, detail, expires_at)
             select $1, code, channel, detail,
                now() + case when code = $2 then interval '24 hours' else interval '1 minute' end
             from unnest($3::text[], $4::text[], $5::text[]) as incident (code, channel, detail)",
            self.process.text(),
            FindingCode::TopologyRecreated.as_str(),
            &codes as &[&str],
            &channels as &[Option<&str>],
            &details as &[&str],
        );
        self.execute(query).await?;
        Ok(())
    }

    /// The unacknowledged incidents of these channels and of the whole broker, each with the time of its last report.
    pub async fn broker_incidents(
        &self,
        channels: &[String],
    ) -> Result<Vec<(BrokerIncident, DateTime<Utc>)>, LedgerError> {
        let query = sqlx::query!(
            r#"select code, channel, detail, max(seen_at) as "seen_at!" from broker_incident i
             where expires_at > now() and (channel is null or channel = any($1))
                and seen_at > all(select at from acknowledgement where code = i.code and channel is not distinct from i.channel)
             group by 1, 2, 3 order by 1, 2, 3"#,
            channels,
        );
        let incidents = self.fetch_all(query).await?.into_iter().filter_map(|row| {
            let code = FindingCode::from_name(&row.code)?;
            let incident = BrokerIncident::new(code, row.channel.as_deref(), row.detail);
            Some((incident, row.seen_at))
        });
        Ok(incidents.collect())
    }
}
