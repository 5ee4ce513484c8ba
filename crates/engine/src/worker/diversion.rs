//! Collects the facts for a [diversion](nuncio_domain::send::diversion).

use std::collections::HashMap;

use uuid::Uuid;

use super::lane::Lane;
use nuncio_domain::request::ProviderRequest;
use nuncio_domain::send::diversion::{FailedRequest, MissingReceipt};
use nuncio_ledger::LedgerError;
use nuncio_ledger::transition::due::DueRow;

impl Lane {
    /// For the rows that have had no attempt: the request whose provider each should leave. After an error they take
    /// their usual route.
    pub(super) async fn failed_requests(&self, rows: &[DueRow]) -> HashMap<Uuid, FailedRequest> {
        self.read_failed_requests(rows).await.unwrap_or_else(|error| {
            self.metrics.ledger_errors.inc();
            tracing::warn!(channel = %self.channel.name, %error, "cannot read the recipients' earlier messages");
            HashMap::new()
        })
    }

    async fn read_failed_requests(
        &self,
        rows: &[DueRow],
    ) -> Result<HashMap<Uuid, FailedRequest>, LedgerError> {
        let (channel, ledger) = (&self.channel, &self.ledger);
        let Some(look_back) = self.terms.diversion_look_back else {
            return Ok(HashMap::new());
        };
        let new: Vec<_> = rows
            .iter()
            .filter(|row| row.claim.attempt == 1 && !row.claim.in_doubt)
            .map(|row| &row.notification)
            .collect();
        if new.is_empty() {
            return Ok(HashMap::new());
        }
        let histories = ledger
            .recipient_histories(&channel.name, &new, look_back)
            .await?;
        let timer = match channel.resend_timer() {
            Some(wait) if !histories.is_empty() => {
                let mut uptimes = ledger.receipt_uptimes().await?;
                for rest in ledger.timer_rests().await? {
                    uptimes.remove(&rest.provider);
                }
                Some((wait, ledger.route_profiles().await?, uptimes))
            }
            Some(_) | None => None,
        };
        let failed = new.into_iter().filter_map(|notification| {
            let missing_receipt = |request: &ProviderRequest| {
                let (Some((wait, routes, uptimes)), Some(provider)) = (&timer, &request.provider)
                else {
                    return MissingReceipt::Meaningless;
                };
                let (since, to) = (uptimes.get(provider).copied(), &notification.to);
                // Pumping goes to new routes, and must not move a whole country to the spare.
                let is_allowed = channel.limits.regions.is_some();
                if since.is_none() || since > request.requested_at {
                    MissingReceipt::Meaningless
                } else if routes.usually_reports_within(provider, to, *wait)
                    || is_allowed && routes.lacks_history(provider, to)
                {
                    MissingReceipt::BlamesRoute
                } else {
                    MissingReceipt::Suspicious
                }
            };
            let history = histories.get(&notification.id)?;
            Some((notification.id, history.failed_request(missing_receipt)?))
        });
        Ok(failed.collect())
    }
}
