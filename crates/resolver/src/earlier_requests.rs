//! Lookups for the earlier requests of a resent notification, and for those that a gap may hide.
//!
//! Before it resends once more, nuncio searches the logs of the earlier providers that are healthy. Before it parks or
//! closes the notification, it searches the logs of all earlier providers.

use tokio::time::timeout;
use uuid::Uuid;

use super::lookup::{Interrupted, LogSession};
use super::{Lease, Resolver};
use nuncio_config::Channel;
use nuncio_domain::evidence::capability::Lookup;
use nuncio_domain::evidence::log_record::LogRecord;
use nuncio_domain::evidence::receipt::{Delivery, FailureCause};
use nuncio_domain::evidence::resolve::{Case, Evidence, Verdict, resolve};
use nuncio_domain::message::identity::{generation_of, of_generation};
use nuncio_domain::request::{ProviderRequest, RequestOutcome};
use nuncio_domain::send::outcome::LookupResult::{self, Found, Refused};
use nuncio_ledger::LedgerError;
use nuncio_ledger::transition::takeover::StaleRow;

impl Resolver {
    /// Before a row is resent again or given up, searches for its requests under earlier send keys. If a log has one,
    /// as accepted or refused, `row` and `case` describe that request afterwards. Any other result changes nothing.
    pub(super) async fn look_up_earlier_keys(
        &self,
        row: &mut StaleRow,
        channel: &Channel,
        lease: &Lease,
        case: &mut Case,
    ) -> Result<(), LedgerError> {
        let verdict = |case: &Case| resolve(case, &channel.schedule, 1.0);
        let is_resend = matches!(verdict(case), Verdict::SendAgain { .. });
        let is_last_chance =
            is_resend || matches!(verdict(case), Verdict::Park | Verdict::Unconfirmed);
        let has_earlier_keys = row.possible_duplicates > 0 && row.generation > 1;
        if !(has_earlier_keys || row.in_gap) || row.undecodable.is_some() || !is_last_chance {
            return Ok(());
        }
        let compared = self.ledger.compared_rows(&[row.notification.id]).await?;
        let requests: Vec<_> = compared
            .iter()
            .flat_map(|it| it.current_requests())
            .collect();
        let keys = requests.chunk_by(|one, next| one.send_key == next.send_key);
        let earlier: Vec<StaleRow> = keys
            .filter_map(|requests| under_earlier_key(row, requests))
            .chain(at_unlisted_spares(row, channel))
            .collect();
        let mut refused = None;
        for earlier in earlier {
            let Some(log) = self.logs.get(&*earlier.provider) else {
                continue;
            };
            let mut found = case.clone();
            found.capability = log.provider.adapter.capability();
            // Its outage may be why the row has moved, and must not delay every resend.
            let is_skipped = log.health().is_probing()
                || is_resend && !self.breakers.is_healthy(&log.provider, None);
            if is_skipped || found.capability.look_up == Lookup::None {
                continue;
            }
            let session = LogSession {
                resolver: self,
                log,
                lease,
                progress_within: channel.resolve_within,
            };
            let search = async {
                let search = timeout(
                    log.provider.query_timeout(),
                    session.read_row(&earlier, channel),
                );
                search.await.unwrap_or(Err(Interrupted::NoPermit))
            };
            let result = match self.keep_lease(row, lease, search).await {
                Ok(result) => self.record_copies(&earlier, lease, result).await?,
                Err(Interrupted::NoPermit) => continue,
                Err(Interrupted::Ledger(error)) => return Err(error),
            };
            // As with receipts, a copy that did not arrive must not stop the one at the spare.
            if is_resend
                && row.possible_duplicates > 0
                && earlier.provider != row.provider
                && matches!(&result, Found(records) if records.iter().all(|it| is_undelivered(it) && it.cause.is_some_and(FailureCause::allows_resend)))
            {
                continue;
            }
            let is_refused = matches!(result, Refused(_));
            found.evidence = Evidence::LookUp(result);
            if matches!(verdict(&found), Verdict::Sent { .. }) {
                (*row, *case) = (earlier, found);
                return Ok(());
            }
            if is_refused {
                refused = Some((earlier, found));
            }
        }
        if let Some(refused) = refused {
            (*row, *case) = refused;
        }
        Ok(())
    }

    /// If the row has a request for each message that a lookup found, records all but one on the earlier requests, and
    /// returns that one as the proof. So several records remain only if they are more than nuncio sent.
    pub(super) async fn record_copies(
        &self,
        row: &StaleRow,
        lease: &Lease,
        result: LookupResult,
    ) -> Result<LookupResult, LedgerError> {
        let Found(mut records) = result else {
            return Ok(result);
        };
        // The proof must be a message that may have arrived, if there is one.
        records.sort_by_key(is_undelivered);
        if records.len() < 2 || row.possible_duplicates == 0 {
            return Ok(Found(records));
        }
        let id = row.notification.id;
        let key = of_generation(id, row.generation);
        if lease.dry_run {
            for mut requests in self.ledger.requests(&[id]).await?.into_values() {
                accept_copies(&mut requests, key, &mut records);
            }
            return Ok(Found(records));
        }
        self.ledger
            .edit_requests(&[id], &mut |requests| {
                for copy in accept_copies(&mut requests.list, key, &mut records) {
                    let provider = &row.provider;
                    requests.notes.push(format!(
                        "{provider} also has an earlier request's message ({copy})"
                    ));
                }
            })
            .await?;
        Ok(Found(records))
    }
}

/// The row as it was during these requests, which share a send key. `None` if that is the current key, or if their message
/// is known: the row is then still in doubt because that was not delivered.
fn under_earlier_key(row: &StaleRow, requests: &[&ProviderRequest]) -> Option<StaleRow> {
    let (first, last) = (requests.first()?, requests.last()?);
    let generation = generation_of(first.send_key?);
    if generation >= row.generation
        || requests
            .iter()
            .any(|it| it.outcome == RequestOutcome::Accepted)
    {
        return None;
    }
    Some(StaleRow {
        provider: first.provider.clone()?,
        generation,
        first_request_at: first.requested_at?,
        last_request_at: last.ended_at?,
        ..row.clone()
    })
}

/// The row as a gap may have sent it through the other providers whose logs the resolver does not list. A failover usually
/// starts the next send key.
fn at_unlisted_spares(row: &StaleRow, channel: &Channel) -> Vec<StaleRow> {
    let mut rows = Vec::new();
    for spare in &channel.providers {
        if row.in_gap && *spare.name != *row.provider && !spare.is_listed_after_gap() {
            let keys = 1 + u32::from(spare.adapter.capability().look_up.proves_absence());
            rows.extend((0..keys).map(|later| StaleRow {
                provider: spare.name.to_string(),
                generation: row.generation + later,
                ..row.clone()
            }));
        }
    }
    rows
}

fn is_undelivered(record: &LogRecord) -> bool {
    record.delivery == Some(Delivery::Undelivered)
}

/// Moves all `records` but one to the requests under `key`, and returns the ids of those that were new. Does nothing if
/// there are too few requests.
fn accept_copies(
    requests: &mut [ProviderRequest],
    key: Uuid,
    records: &mut Vec<LogRecord>,
) -> Vec<String> {
    let mut new = records.clone();
    new.retain(|record| {
        requests
            .iter()
            .all(|it| it.provider_id != Some(record.id()))
    });
    new.sort_by_key(|record| !is_undelivered(record));
    let open: Vec<_> = requests
        .iter_mut()
        .filter(|it| {
            it.send_key == Some(key)
                && it.outcome >= RequestOutcome::Unknown
                && it.provider_id.is_none()
        })
        .collect();
    if new.len() > open.len() {
        return Vec::new();
    }
    *records = Vec::from_iter(new.pop().or_else(|| records.first().cloned()));
    for (request, record) in open.into_iter().zip(&new) {
        request.outcome = RequestOutcome::Accepted;
        request.provider_id = Some(record.id());
        if is_undelivered(record) && request.delivery < record.delivery {
            (request.delivery, request.delivery_at) = (record.delivery, Some(record.at));
            (request.cause, request.error_code) = (record.cause, record.error_code.clone());
        }
    }
    new.iter().map(LogRecord::id).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    fn request(outcome: RequestOutcome, key: Uuid, id: Option<&str>) -> ProviderRequest {
        ProviderRequest {
            sends: 1,
            provider: Some("p".into()),
            send_key: Some(key),
            outcome,
            provider_id: id.map(Into::into),
            ..ProviderRequest::PENDING
        }
    }

    #[test]
    fn a_second_message_needs_a_second_request_under_its_key() {
        use RequestOutcome::{Accepted, NotSent, Unknown};
        let key = Uuid::nil();
        for (first, proof, recorded) in [
            (request(Unknown, key, None), "y", Some("x")),
            (request(Accepted, key, Some("y")), "x", Some("y")),
            (request(Accepted, key, Some("z")), "xy", Some("z")),
            (request(NotSent, key, None), "xy", None),
            (request(Unknown, Uuid::max(), None), "xy", None),
        ] {
            let mut requests = [first, request(Unknown, key, None)];
            let mut records = ["x", "y"].map(LogRecord::accepted).to_vec();
            accept_copies(&mut requests, key, &mut records);
            let ids: String = records.iter().map(LogRecord::id).collect();
            assert_eq!(
                (&*ids, requests[0].provider_id.as_deref()),
                (proof, recorded)
            );
        }
    }
}
