//! Renders claimed due rows, records requests that have changed, and hands them to the send tasks.

use std::borrow::Cow;
use std::sync::Arc;
use std::time::Instant;

use super::attachments::run_blocking;
use super::finish::finish;
use super::lane::{Job, Lane};
use super::slots::Slots;
use nuncio_config::LEASE_MARGIN;
use nuncio_domain::gate::Path;
use nuncio_domain::message::attachment::total_size;
use nuncio_domain::message::copies::PrivateCopies;
use nuncio_domain::send::choice::{Binding, Candidates};
use nuncio_domain::send::diversion::FailedRequest;
use nuncio_domain::send::outcome::{NotSent, Outcome};
use nuncio_ledger::Ledger;
use nuncio_ledger::claim::batch::OwnClaim;
use nuncio_ledger::claim::latest_only::Diversion;
use nuncio_ledger::transition::due::{DueRow, RequestRecord};
use nuncio_provider::{RenderError, Request};

/// Hands each row to the send tasks, or settles it as not sent.
pub(super) async fn dispatch(
    lane: &Lane,
    ledger: &Ledger,
    rows: Vec<DueRow>,
    claimed_at: Instant,
    mut slots: Slots,
) {
    let mut changed = Vec::new();
    let mut failed = lane.failed_requests(&rows).await;
    for mut row in rows {
        let Some(slot) = slots.take() else { break };
        // It may have to wait for the memory of the requests before it.
        if !row.notification.content.attachments.is_empty() {
            record_and_send(lane, ledger, std::mem::take(&mut changed)).await;
        }
        let failed = failed.remove(&row.claim.id);
        let (provider, prepared) = prepare(lane, ledger, &mut row, failed, claimed_at).await;
        let (request, record) = match prepared {
            Ok(prepared) => prepared,
            Err(outcome) => {
                let (notification, tried) = (&row.notification, outcome.into());
                finish(
                    lane,
                    notification,
                    row.claim,
                    provider,
                    None,
                    tried,
                    slot.permit,
                )
                .await;
                continue;
            }
        };
        let job = Job {
            path: if row.claim.in_doubt {
                Path::Resend
            } else {
                Path::DueClaim
            },
            claim: row.claim,
            provider,
            notification: Arc::new(row.notification),
            upload: slots.take_upload(&request),
            request,
            claimed_at,
            expires: row.expires,
            slot,
        };
        match record {
            Some(record) => changed.push((record, job)),
            // The receiver lives as long as the lane.
            None => drop(lane.work.send(job).await),
        }
    }
    drop(slots);
    record_and_send(lane, ledger, changed).await;
}

/// Writes the records in one statement, and then sends the jobs whose claims are still held.
async fn record_and_send(lane: &Lane, ledger: &Ledger, changed: Vec<(RequestRecord, Job)>) {
    if changed.is_empty() {
        return;
    }
    let (records, jobs): (Vec<RequestRecord>, Vec<Job>) = changed.into_iter().unzip();
    let held = ledger.record_requests(&records).await;
    if held.is_err() {
        lane.metrics.ledger_errors.inc();
    }
    for (record, mut job) in records.iter().zip(jobs) {
        let why = match &held {
            Ok(held) if held.contains(&job.claim.id) => {
                job.claim.starts_window |= record.new_key;
                drop(lane.work.send(job).await);
                continue;
            }
            // After a receipt this worker still has the lease, which only an outcome ends.
            Ok(_) => "a receipt has arrived, or the claim has ended".to_owned(),
            Err(error) => format!("cannot record the request in the ledger: {error}"),
        };
        let tried = Outcome::not_sent(NotSent::LedgerError, why).into();
        let (notification, slot) = (&job.notification, job.slot.permit);
        finish(
            lane,
            notification,
            job.claim,
            job.provider,
            None,
            tried,
            slot,
        )
        .await;
    }
}

/// Chooses the provider and renders the request of a claimed row. If it differs from the ledger's record (another
/// configuration, provider or send key), it comes with a new record, which must be written first.
/// A new provider gets a new send key, since its log says nothing about the previous provider.
async fn prepare(
    lane: &Lane,
    ledger: &Ledger,
    row: &mut DueRow,
    failed: Option<FailedRequest>,
    claimed_at: Instant,
) -> (usize, Result<(Request, Option<RequestRecord>), Outcome>) {
    let providers = &lane.channel.providers;
    let OwnClaim {
        id,
        attempt,
        in_doubt,
        ..
    } = row.claim;
    // Before the first attempt the row is bound to no provider, whichever was available when it arrived. A row of
    // a gap is in doubt even then.
    let turn = providers
        .iter()
        .position(|provider| (attempt > 1 || in_doubt) && *provider.name == *row.provider);
    let binding = |row: &DueRow| Binding {
        turn,
        resend: in_doubt.then_some(row.claim.resend),
        is_routed: row.is_routed,
    };
    let index = Candidates(&lane.candidates_for(row)).own(binding(row));
    if in_doubt && turn.is_none() {
        let left = format!("{} is no longer a provider of this channel", row.provider);
        return (index, Err(Outcome::not_sent(NotSent::ProviderLeft, left)));
    }
    if let Some(error) = &row.undecodable {
        tracing::error!(%id, channel = %lane.channel.name, %error, "notification held: its stored content cannot be decoded");
        return (
            index,
            Err(Outcome::not_sent(NotSent::Undecodable, error.to_string())),
        );
    }
    let attachments = &mut row.notification.content.attachments;
    let size = total_size(attachments);
    let loaded = lane
        .attachments
        .load(ledger, attachments, claimed_at + LEASE_MARGIN);
    let memory = match loaded.await {
        Ok(memory) => memory,
        Err(error) => return (index, Err(error.into())),
    };
    row.claim.resend.is_deduplicated =
        in_doubt && run_blocking(size, || is_deduplicated(lane, index, row));
    // Loading the attachments may have taken long.
    let candidates = lane.candidates_for(row);
    let mut choice = Candidates(&candidates).for_claim(binding(row));
    if let Some(failed) = &failed
        && let Some(failed) = providers.iter().position(|it| *it.name == *failed.provider)
    {
        Candidates(&candidates).divert(&mut choice, failed);
    }
    let has_trial = lane.take_trial(&choice).await;
    let (index, rendered) = run_blocking(size, || {
        let other = choice
            .alternatives(has_trial)
            .find_map(|other| Some((other, Ok(render(lane, other, row).ok()?))));
        other.unwrap_or_else(|| (choice.own, render(lane, choice.own, row)))
    });
    if in_doubt {
        let mut spares = Candidates(&candidates).spares(index).into_iter();
        row.claim.fallback = run_blocking(size, || {
            spares.find(|spare| render(lane, *spare, row).is_ok())
        });
    }
    let (request, hash, new_key) = match rendered {
        Ok(rendered) => rendered,
        Err(error) => {
            return (
                index,
                Err(Outcome::not_sent(NotSent::Unrenderable, error.to_string())),
            );
        }
    };
    let request = memory.transfer(&mut row.notification.content.attachments, request);
    row.claim.resend.is_deduplicated &= !new_key;
    row.claim.send_key = row
        .notification
        .send_key(row.generation + u32::from(new_key));
    let name = &providers[index].name;
    let failed = failed.filter(|_| choice.is_diversion(index));
    let note = match &failed {
        Some(FailedRequest {
            provider, result, ..
        }) => Some(format!(
            "the recipient's previous request at {provider} {result}, so this one starts at {name}"
        )),
        None => (in_doubt && **name != *row.provider).then(|| {
            format!(
                "in doubt at {}, so the resend goes to {name} under a new key",
                row.provider
            )
        }),
    };
    let has_changed = row.request_hash.is_none() || new_key || failed.is_some();
    let record = has_changed.then(|| RequestRecord {
        id,
        attempt,
        provider: name.clone(),
        hash,
        new_key,
        note,
        diversion: failed.map(|failed| Diversion {
            recipient: row.notification.to.clone(),
            after: failed.notification,
            counts_as_rescue: failed.counts_as_rescue,
        }),
    });
    (index, Ok((request, record)))
}

/// Whether its provider would recognize the request as a repeat for as long as the lease lasts.
fn is_deduplicated(lane: &Lane, own: usize, row: &DueRow) -> bool {
    let window = lane.channel.providers[own]
        .adapter
        .capability()
        .dedupe
        .window();
    window
        .zip(row.key_age)
        .is_some_and(|(window, age)| age + lane.channel.lease <= window)
        && render(lane, own, row).is_ok_and(|(.., new_key)| !new_key)
}

/// The request and its hash, and whether it needs a new send key because another request was recorded for this one.
fn render(
    lane: &Lane,
    provider: usize,
    row: &DueRow,
) -> Result<(Request, [u8; 32], bool), RenderError> {
    let mut provider = Cow::Borrowed(&lane.channel.providers[provider]);
    let is_same_provider = *row.provider == *provider.name;
    // A row in doubt has already been tried there as a private copy, if it needs to be one.
    if row.claim.in_doubt && is_same_provider {
        provider.to_mut().private_copies = PrivateCopies::Configured;
    }
    let message = |generation| lane.channel.message(&row.notification, generation);
    let request = provider.request(&message(row.generation))?;
    let hash = request.hash();
    let keeps_key = match &row.request_hash {
        Some(known) => is_same_provider && known[..] == hash,
        // Only a new key keeps the request to the earlier provider in doubt.
        None => is_same_provider || !row.claim.in_doubt,
    };
    if keeps_key {
        return Ok((request, hash, false));
    }
    let request = provider.request(&message(row.generation + 1))?;
    let hash = request.hash();
    Ok((request, hash, true))
}
