//! Gathers evidence about a row in doubt, by replaying its request or from the provider's log.

use std::sync::OnceLock;
use std::time::{Duration, Instant};

use super::api_outage::api_status;
use super::replay::{Announcement, limit_to_window};
use super::{Lease, RATE_LIMIT_WAIT, Resolver};
use nuncio_config::Channel;
use nuncio_domain::evidence::capability::{Capability, Lookup};
use nuncio_domain::evidence::controls::{AbsenceTrust, ControlResult};
use nuncio_domain::evidence::resolve::{Case, Evidence, Verdict, resolve};
use nuncio_domain::gate::{Path, final_phase};
use nuncio_domain::message::attachment::total_size;
use nuncio_domain::message::notification::Notification;
use nuncio_domain::ordering::stream::Ordering;
use nuncio_domain::policy::Policy;
use nuncio_domain::send::outcome::Doubt;
use nuncio_domain::send::resends::ApiStatus;
use nuncio_engine::worker::attachments::{LoadError, run_blocking};
use nuncio_engine::worker::gate::Gate;
use nuncio_ledger::LedgerError;
use nuncio_ledger::availability::api_outage::ApiRecord;
use nuncio_ledger::claim::gate::Snapshot;
use nuncio_ledger::transition::takeover::StaleRow;
use nuncio_provider::client::LATE_RESPONSE_WAIT;
use nuncio_provider::log::hiding_header;
use nuncio_provider::{Provider, Request};

/// What can be known of a row only with its attachments.
#[derive(Default)]
struct Rendered<'c> {
    request: Option<Request>,
    /// The other providers that its resend may use while they are healthy.
    spares: Vec<&'c Provider>,
}

impl Resolver {
    /// Gathers evidence until [`resolve`] needs no more. Also returns whether a request was made. A dry run makes no
    /// replay. `None`: there was no memory for the row's attachments, and nothing was done.
    pub(super) async fn decide(
        &self,
        row: &StaleRow,
        channel: &Channel,
        lease: &Lease,
    ) -> Result<Option<(Case, bool)>, LedgerError> {
        let rendered = match self.load_request(row, channel, lease.since).await {
            Ok(rendered) => rendered,
            Err(LoadError::Missing) => Rendered::default(),
            Err(LoadError::Busy) => return Ok(None),
            Err(LoadError::Ledger(error)) => return Err(error),
        };
        let mut gate = self.gate(row, channel, lease);
        let gathered = self.gather(row, channel, lease, rendered, &mut gate).await;
        gate.refund_unused_budget().await;
        gathered.map(Some)
    }

    async fn gather(
        &self,
        row: &StaleRow,
        channel: &Channel,
        lease: &Lease,
        Rendered { request, spares }: Rendered<'_>,
        gate: &mut Gate<'_>,
    ) -> Result<(Case, bool), LedgerError> {
        let provider = self.providers.get(&*row.provider);
        let size = total_size(&row.notification.content.attachments);
        let mut case = run_blocking(size, || case(row, channel, provider, request.as_ref()));
        case.has_spare = spares
            .iter()
            .any(|spare| self.breakers.is_healthy(spare, Some(&row.notification)));
        self.apply_gap_listings(&mut case, row, channel).await?;
        case.has_recovered = self.has_recovered(row, &spares);
        case.provider_is_failing =
            provider.is_some_and(|own| !self.breakers.is_healthy(own, Some(&row.notification)));
        let api = if case.scheduled_resends() > 0 {
            self.ledger.api_record(&row.provider).await?
        } else {
            ApiRecord::default()
        };
        case.api = api_status(api, row, case.request_time(), channel.max_sends);
        // Only a replay needs it, and it may hold memory for attachments.
        let request = request.filter(|_| case.capability.dedupe.window().is_some());
        if row.undecodable.is_some() {
            // It can be neither resent nor recognised by its text.
            case.policy = Policy::AtMostOnce;
            if case.capability.look_up.is_by_recipient() {
                case.capability.look_up = Lookup::None;
            }
        }
        gate.inspect().await?;
        let mut is_quota_read = false;
        let mut needs_lookup = case.needs_lookup_before_replay();
        let mut announced = None;
        let mut requested = false;
        loop {
            self.refresh(&mut case, gate, lease);
            let gathered = match (resolve(&case, &channel.schedule, 1.0), provider, &request) {
                (Verdict::Replay, ..) if needs_lookup => {
                    needs_lookup = false;
                    let found = Box::pin(self.look_up_before_replay(row, channel, lease)).await?;
                    found.map_or(Evidence::None, Evidence::LookUp)
                }
                (Verdict::Replay, Some(provider), Some(request)) => {
                    if let Some(admission) = announced.take() {
                        requested = true;
                        limit_to_window(gate, &case, lease);
                        let replay =
                            self.replay(row, provider, request, admission, gate, &mut case);
                        Evidence::Replay(replay.await?)
                    } else {
                        match self.announce(row, provider, request, lease, gate).await? {
                            Announcement::Made(admission) => announced = Some(admission),
                            Announcement::Delayed(why) => case.evidence = Evidence::Replay(why),
                            Announcement::Blocked => {}
                            Announcement::NotHeld => return Ok((case, false)),
                        }
                        // That took time, so decide again.
                        continue;
                    }
                }
                (Verdict::LookUp, ..) => {
                    announced = None;
                    let Some(lookup) = self.look_up(row, channel, lease, &mut case).await? else {
                        break;
                    };
                    Evidence::LookUp(lookup)
                }
                // Read only now, since the quota may be free again after a wait. A blocked resend must not be counted.
                (Verdict::SendAgain { .. }, ..) if !is_quota_read => {
                    gate.inspect_recipient_quota().await?;
                    is_quota_read = true;
                    continue;
                }
                (Verdict::Wait { .. }, ..) => break,
                _ => return Ok((case, requested)),
            };
            case.evidence = gathered;
        }
        if !lease.dry_run {
            self.record_wait(row, &case, &spares, api).await?;
        }
        Ok((case, requested))
    }

    /// Updates what may change while evidence is gathered.
    fn refresh(&self, case: &mut Case, gate: &Gate<'_>, lease: &Lease) {
        case.since_read = lease.since.elapsed();
        case.overtaken = gate.snapshot.has_newer;
        case.paused =
            self.breakers.channel_paused(&gate.channel.name).is_some() || gate.is_outside_hours();
        if let Some(phase) = gate.check().err().and_then(|b| final_phase(b.cause)) {
            case.block(phase);
        }
    }

    /// [`Resolver::request`] with the row's attachments, if a request can be built.
    async fn load_request<'c>(
        &self,
        row: &StaleRow,
        channel: &'c Channel,
        since: Instant,
    ) -> Result<Rendered<'c>, LoadError> {
        let provider = self.providers.get(&*row.provider);
        let Some(provider) = provider.filter(|_| row.undecodable.is_none()) else {
            return Ok(Rendered::default());
        };
        let mut notification = row.notification.clone();
        let attachments = &mut notification.content.attachments;
        let memory = self
            .attachments
            .load(&self.ledger, attachments, since + RATE_LIMIT_WAIT)
            .await?;
        let size = total_size(attachments);
        let message = channel.message(&notification, row.generation);
        let may_move = channel.policy == Policy::AtLeastOnce && !row.is_pinned;
        let spares = channel
            .providers
            .iter()
            .filter(|spare| {
                may_move
                    && spare.name != provider.name
                    && spare.serves(&notification)
                    && !row.refused_by.iter().any(|name| **name == *spare.name)
                    && !self.breakers.is_route_failing(spare, &notification)
                    && run_blocking(size, || spare.request(&message).is_ok())
            })
            .collect();
        let request = self
            .request(row, &notification, channel, provider, since)
            .await?;
        let request =
            request.map(|request| memory.transfer(&mut notification.content.attachments, request));
        Ok(Rendered { request, spares })
    }

    /// The request with the claimed bytes, even after a configuration change, if the provider would deduplicate it.
    /// Otherwise the request by the current configuration, if any. `since`: a moment before the row was taken over.
    async fn request(
        &self,
        row: &StaleRow,
        notification: &Notification,
        channel: &Channel,
        provider: &Provider,
        since: Instant,
    ) -> Result<Option<Request>, LedgerError> {
        let (generation, hash) = (row.generation, row.request_hash.as_deref());
        let message = channel.message(notification, generation);
        let size = total_size(&notification.content.attachments);
        let present = run_blocking(size, || provider.request(&message).ok());
        // Without a hash no request was made.
        let Some(hash) = hash else {
            return Ok(present);
        };
        let is_unchanged = run_blocking(size, || {
            present.as_ref().is_some_and(|r| r.hash()[..] == *hash)
        });
        let dedupes = provider.adapter.capability().dedupe.window().is_some();
        if is_unchanged || !dedupes {
            return Ok(present);
        }
        let earlier =
            self.templates
                .request(hash, channel, provider, notification, generation, since);
        Ok(earlier.await?.or(present))
    }

    fn gate<'a>(&'a self, row: &'a StaleRow, channel: &'a Channel, lease: &'a Lease) -> Gate<'a> {
        Gate {
            ledger: &self.ledger,
            breakers: &self.breakers,
            metrics: &self.metrics,
            stop: &lease.stop,
            channel,
            provider: self.providers.get(&*row.provider),
            notification: &row.notification,
            path: Path::Replay,
            is_bound_resend: false,
            attempt: row.attempt,
            sends: row.sends,
            lease_ends: lease.until,
            expires: row
                .expires_in
                .and_then(|left| lease.since.checked_add(left)),
            snapshot: Snapshot {
                cancelled: row.cancelled,
                suppressed: row.suppressed,
                superseded: row.behind,
                ..Snapshot::of_claim(lease.since)
            },
            region_fault: OnceLock::new(),
        }
    }
}

fn case(
    row: &StaleRow,
    channel: &Channel,
    provider: Option<&Provider>,
    request: Option<&Request>,
) -> Case {
    // A provider that is no longer configured cannot be asked.
    let mut capability = provider.map_or(Capability::NONE, |p| p.adapter.capability());
    // A relay can still accept the email for as long as its connection is open.
    if let Lookup::ByReference { settle, .. } = &mut capability.look_up
        && row.cause == Doubt::Timeout
        && provider.is_some_and(|p| p.adapter.transport().is_some())
    {
        *settle += LATE_RESPONSE_WAIT;
    }
    let mut providers = channel.providers.iter();
    let is_channel_provider = providers.any(|provider| *provider.name == *row.provider);
    // A newer state of its stream may have been sent in the gap, and lost with it.
    let may_be_outdated = row.in_gap
        && channel.ordering == Some(Ordering::Latest)
        && row.notification.stream.is_some();
    Case {
        // Only another provider could resend it, and that is an operator's decision.
        policy: match is_channel_provider && !may_be_outdated {
            true => channel.policy,
            false => Policy::AtMostOnce,
        },
        capability,
        evidence: row.delivery.map_or(Evidence::None, Evidence::Receipt),
        cause: row.cause,
        key_age: row.key_age,
        since_read: Duration::ZERO,
        last_request_age: row.last_request_age,
        doubt_age: row.doubt_age,
        failing_for: Duration::ZERO,
        expired: false,
        superseded: false,
        overtaken: false,
        suppressed: false,
        cancelled: false,
        paused: false,
        // A worker that is lost before it records the hash has made no request, so any bytes may use the key.
        request_unchanged: match &row.request_hash {
            None => row.in_gap || request.is_some(),
            Some(hash) => request.is_some_and(|r| r.hash()[..] == hash[..]),
        },
        older_key_in_doubt: row.older_key_in_doubt,
        in_gap: row.in_gap,
        awaits_logs: None,
        awaits_listing: false,
        is_listed: false,
        other_scope: (row.scope.as_ref().zip(provider))
            .is_some_and(|(then, provider)| *then != channel.log_scope(provider)),
        hidden_by: provider.and_then(|p| hiding_header(p, &row.notification.content)),
        trust_absence: provider.map_or(AbsenceTrust::Never, |p| p.trust_absence),
        controls: ControlResult::None,
        sends_left: row.sends < channel.max_sends,
        possible_duplicates: row.possible_duplicates,
        first_resend_at: row.first_resend_at,
        was_resent_absent: row.was_resent_absent,
        resends: channel.resends,
        lifetime: row
            .expires_in
            .map(|left| left.saturating_add(row.doubt_age)),
        has_spare: false,
        provider_is_failing: false,
        has_recovered: false,
        api: ApiStatus::Normal,
        // The send key may be older than the claim that was lost.
        lost_lease: if row.cause == Doubt::WorkerLost {
            row.key_age.saturating_sub(row.doubt_age).min(channel.lease)
        } else {
            Duration::ZERO
        },
        replay_exhausted: row.replay_exhausted,
        empty_reads: row.empty_reads,
        checks: row.checks,
        request_timeout: provider.map_or(Duration::ZERO, |p| p.request_timeout),
        resolve_within: channel.resolve_within,
    }
}
