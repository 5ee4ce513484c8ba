//! Acknowledges findings that an operator has handled, and ended incidents that need no resend.

use chrono::{DateTime, Utc};
use uuid::Uuid;

use super::incident::resend;
use super::status::{StatusSection, StatusSnapshot};
use crate::findings::definition;
use nuncio_config::ConfiguredNames;
use nuncio_domain::health::FindingCode;
use nuncio_domain::health::acknowledgement::Acknowledgement;
use nuncio_ledger::Ledger;
use nuncio_ledger::operator::pauses::PauseTarget;
use nuncio_ledger::query::filter::Filter;
use nuncio_ops::{OpsError, names};

/// Which findings to acknowledge, by whom and why.
pub struct AckRequest<'a> {
    pub code: &'a str,
    pub channel: Option<&'a str>,
    pub provider: Option<&'a str>,
    /// When the operator saw them. What has happened since is not acknowledged.
    pub shown_at: Option<DateTime<Utc>>,
    pub by: &'a str,
    pub reason: &'a str,
}

impl AckRequest<'_> {
    /// Acknowledges the current findings that match. The result is empty if there are none.
    #[nuncio_runtime::boxed]
    pub async fn apply(
        &self,
        ledger: &Ledger,
        names: &ConfiguredNames,
    ) -> Result<Vec<Acknowledgement>, OpsError> {
        let code = self.parse_code()?;
        names::require_exist(ledger, names, self.channel, self.provider).await?;
        let sections = [
            StatusSection::Outages,
            StatusSection::Channels,
            StatusSection::Health,
        ];
        let status = StatusSnapshot::read(ledger, names, &Filter::default(), &sections).await?;
        let now = status.health.now.unwrap_or_default();
        let at = self.shown_at.map_or(now, |at| at.min(now));
        let was_shown = |since: DateTime<Utc>| self.shown_at.is_none_or(|at| since <= at);
        let mut gaps = ledger.gaps().await?;
        gaps.retain(|it| !it.nothing_lost && !it.is_acknowledged && was_shown(it.noticed_at));
        let gap_end = gaps.iter().map(|it| it.gap.until).max();
        // An acknowledged gap remains a finding while it holds messages.
        if code == FindingCode::LedgerGap && gap_end.is_none() {
            return Ok(Vec::new());
        }
        let mut acknowledged = Vec::new();
        for finding in status.findings(names) {
            if finding.code != code
                || !self.matches(finding.channel.as_deref(), finding.provider.as_deref())
            {
                continue;
            }
            let (channel, provider) = (finding.channel.as_deref(), finding.provider.as_deref());
            if self.shown_at.is_some()
                && status.health.acknowledged_at(code, channel, provider) >= Some(at)
            {
                continue;
            }
            if code == FindingCode::CategoryRenamed
                && let Some(channel) = &finding.channel
                && let Some(hold) = status.outages.pause(PauseTarget::Channel, channel)
                && let Some(change) = &hold.category_change
            {
                if !was_shown(hold.since) {
                    continue;
                }
                ledger
                    .accept_category(channel, change, self.by, self.reason)
                    .await?;
            }
            let ack = Acknowledgement {
                code,
                channel: finding.channel,
                provider: finding.provider,
                headline: finding.headline,
                at,
                by: self.by.to_owned(),
                reason: self.reason.to_owned(),
            };
            ledger.acknowledge(&ack).await?;
            if code == FindingCode::LedgerGap
                && let Some(until) = gap_end
            {
                ledger.acknowledge_gaps(until).await?;
            }
            acknowledged.push(ack);
        }
        Ok(acknowledged)
    }

    /// Whether a matching finding has been acknowledged since it was shown.
    #[nuncio_runtime::boxed]
    pub async fn is_done(&self, ledger: &Ledger) -> Result<bool, OpsError> {
        Ok(ledger.acknowledgements().await?.iter().any(|it| {
            it.code.as_str() == self.code
                && self.matches(it.channel.as_deref(), it.provider.as_deref())
                && self.shown_at.is_some_and(|at| it.at >= at)
        }))
    }

    fn matches(&self, channel: Option<&str>, provider: Option<&str>) -> bool {
        match (self.channel, self.provider) {
            (Some(_), None) => self.channel == channel,
            (None, Some(_)) => self.provider == provider,
            both => both == (channel, provider),
        }
    }

    fn parse_code(&self) -> Result<FindingCode, OpsError> {
        let problem = match FindingCode::from_name(self.code) {
            Some(code) if definition(code).is_acknowledgeable => return Ok(code),
            Some(code) => {
                format!("{code} describes a present state, and ends when its cause is fixed")
            }
            None => format!("no finding has the code {:?}", self.code),
        };
        let codes = FindingCode::ALL
            .into_iter()
            .filter(|code| definition(*code).is_acknowledgeable);
        let codes = Vec::from_iter(codes.map(FindingCode::as_str)).join(", ");
        Err(OpsError::Usage(format!(
            "{problem}; these can be acknowledged: {codes}"
        )))
    }
}

/// Stops showing the resend of an incident that is over. Returns whether it was offered, and was already over at `shown_at`.
#[nuncio_runtime::boxed]
pub async fn acknowledge_incident(
    ledger: &Ledger,
    names: &ConfiguredNames,
    id: Uuid,
    shown_at: Option<DateTime<Utc>>,
    by: &str,
    reason: &str,
) -> Result<bool, OpsError> {
    let pending = resend::pending(ledger, names).await?;
    let is_shown = pending.iter().any(|it| it.id == id && it.is_over());
    Ok(is_shown
        && ledger
            .acknowledge_incident(id, shown_at, by, reason)
            .await?)
}
