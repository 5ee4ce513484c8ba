//! Stages the period's notifications and the log's records.
//!
//! Records with the same provider id are one message. At Infobip, records with the same id and different times are
//! separate copies.

use std::collections::{HashMap, HashSet};
use std::time::Duration;

use chrono::{DateTime, Utc};
use sha2::{Digest, Sha256};
use tokio::time::timeout;

use super::checkpoint::Checkpoint;
use super::scope::LISTING_MARGIN;
use super::{LogPager, Purpose, ReconcileError, ReconcileProgress, Reconciler, RecordSource, Run};
use nuncio_domain::evidence::log_record::LogRecord;
use nuncio_domain::evidence::matching::MAX_CLOCK_SKEW;
use nuncio_domain::message::identity::notification_of;
use nuncio_domain::sanitize::sanitize;
use nuncio_domain::send::error_code;
use nuncio_domain::stored_text::LINE_IDENTITY;
use nuncio_ledger::reconcile::staging::{NewRecord, RowSelection};
use nuncio_provider::Provider;
use nuncio_provider::listing::{LogPage, PageQuery};

/// The longest id, address or sender, in bytes.
const MAX_NAME: usize = 320;

/// The characters of a text that are compared: more than the longest SMS.
const MAX_TEXT: usize = 2000;

/// The most records per statement.
const STAGE_BATCH: usize = 5000;

impl Run<'_> {
    /// Stages whatever the checkpoint lacks.
    pub(super) async fn collect(
        &self,
        state: &mut Checkpoint,
        source: RecordSource,
        progress: &impl Fn(ReconcileProgress),
    ) -> Result<(), ReconcileError> {
        let started = self.reconciler.ledger.now().await?;
        self.scan(state, started, progress).await?;
        match source {
            RecordSource::Listing => self.list(state, progress).await?,
            RecordSource::Export(file) => self.import(state, file, progress).await?,
        }
        // The log may have messages that were accepted while it was listed.
        state.scan = Some(state.scanned_at.unwrap_or(state.started_at) - MAX_CLOCK_SKEW);
        self.scan(state, started, progress).await?;
        if self.gap.is_some() {
            self.reconciler.ledger.stage_new_owners(self.claim).await?;
            state.scanned_at = Some(started);
            self.save(state).await?;
        }
        Ok(())
    }

    async fn scan(
        &self,
        state: &mut Checkpoint,
        now: DateTime<Utc>,
        progress: &impl Fn(ReconcileProgress),
    ) -> Result<(), ReconcileError> {
        let (channels, period) = (
            related_channels(self.reconciler, self.provider),
            state.listed.clone(),
        );
        // A request from long before the period may explain a line that has waited in a queue.
        let margin = LISTING_MARGIN + state.export.map(|it| it.queue_wait).unwrap_or_default();
        let selection = RowSelection {
            provider: &self.provider.name,
            channels: &channels,
            // A log's retention must not hide that notifications were not compared.
            period: &(period.start.min(state.period.start) - margin..period.end),
            accepted_by: self
                .gap
                .as_ref()
                .map_or(period.end, |_| period.end.max(now)),
        };
        while let Some(after) = state.scan {
            progress(ReconcileProgress::Scanning);
            let ledger = &self.reconciler.ledger;
            let page = ledger.stage_rows(self.claim, selection, after).await?;
            if page.next.is_none() {
                ledger.stage_delivery_resends(self.claim, selection).await?;
            }
            state.scan = page.next;
            state.earliest = state.earliest.or(page.earliest);
            self.save(state).await?;
        }
        Ok(())
    }

    async fn list(
        &self,
        state: &mut Checkpoint,
        progress: &impl Fn(ReconcileProgress),
    ) -> Result<(), ReconcileError> {
        let Some(limiter) = self.reconciler.limiters.log(&self.provider.name) else {
            state.failure = Some("the provider is not configured".to_owned());
            return Ok(());
        };
        let pager = LogPager {
            client: &self.reconciler.client,
            provider: self.provider,
            limiter,
        };
        let page_time = self.gap.as_ref().map_or(Duration::MAX, |it| it.page_time);
        let (mut cursors, mut deferred) = (HashSet::new(), Vec::new());
        while !state.is_listed && !state.listed.is_empty() {
            progress(ReconcileProgress::Listed(state.records));
            let query = PageQuery {
                period: &state.listed,
                cursor: state.cursor.as_deref(),
            };
            let page = match cursors.insert(query.cursor.map(Sha256::digest)) {
                true => timeout(page_time, pager.page(&query))
                    .await
                    .unwrap_or_else(|_| Err("the provider returned no page in time".to_owned())),
                false => Err("the provider returned the same cursor twice".to_owned()),
            };
            match page {
                Ok(mut page) => {
                    state.cursor = page.next.take();
                    let inbound = std::mem::take(&mut page.inbound);
                    deferred.extend(self.apply_keywords(state, inbound).await?);
                    self.stage(state, page).await?;
                }
                Err(error) => (state.cursor, state.failure) = (None, Some(sanitize(error, 300))),
            }
            state.pages_left = state.pages_left.saturating_sub(1);
            state.truncated |= state.pages_left == 0 && state.cursor.take().is_some();
            state.is_listed = state.cursor.is_none();
            if state.is_listed {
                let texts = std::mem::take(&mut deferred);
                self.apply_deferred(state, texts).await?;
            }
            self.save(state).await?;
            // Leaves at least half of a limited rate to the resolver's lookups.
            if let (Purpose::Continuous(_), Some(rate)) = (self.purpose, limiter.rate())
                && !state.is_listed
            {
                let pause = Duration::try_from_secs_f64(2.0 / rate).unwrap_or_default();
                tokio::time::sleep(pause).await;
            }
        }
        Ok(())
    }

    pub(super) async fn stage(
        &self,
        state: &mut Checkpoint,
        page: LogPage,
    ) -> Result<(), ReconcileError> {
        state.unreadable += u64::from(page.unreadable);
        state.truncated |= page.truncated;
        // A statement can merge each identity only once, so repeats go into later rounds.
        let mut rounds: Vec<Vec<NewRecord>> = Vec::new();
        let mut repeats: HashMap<String, usize> = HashMap::new();
        let repeats_ids = (self.provider.adapter.listing()).is_some_and(|it| it.repeats_ids());
        for record in page.records {
            state.records += 1;
            if let Some(export) = &mut state.export {
                let (first, last) = export.lines.unwrap_or((record.at, record.at));
                export.lines = Some((first.min(record.at), last.max(record.at)));
            }
            if !state.listed.contains(&record.at) {
                continue;
            }
            let mut record = new_record(record, state.export.map(|_| state.records), repeats_ids);
            // A gap's listing is kept for hours, and the send key is all that identifies this record.
            record
                .content
                .take_if(|_| self.gap.is_some() && record.reference.is_some());
            if state.export.is_some_and(|export| export.is_relay_log) {
                // Its lines are merged already, and another email may have the same queue id.
                record.identity = format!("{}\n{}", record.identity, state.records);
                record.is_relayed = true;
            }
            let round = repeats.entry(record.identity.clone()).or_default();
            rounds.resize_with(rounds.len().max(*round + 1), Vec::new);
            rounds[*round].push(record);
            *round += 1;
        }
        let (ledger, provider) = (&self.reconciler.ledger, &self.provider.name);
        for records in rounds.iter().flat_map(|round| round.chunks(STAGE_BATCH)) {
            for (identity, index) in ledger.stage_records(self.claim, provider, records).await? {
                state.has_withheld = true;
                state.withheld.add(identity, &records[index]);
            }
        }
        Ok(())
    }

    async fn save(&self, state: &Checkpoint) -> Result<(), ReconcileError> {
        let (ledger, json) = (&self.reconciler.ledger, state.to_json());
        match ledger.renew_run(self.claim, Some(&json)).await? {
            true => Ok(()),
            false => Err(ReconcileError::TakenOver),
        }
    }
}

/// The channels of the provider's kinds. Their messages reach its log by failover, or through a shared account.
pub(super) fn related_channels(reconciler: &Reconciler, provider: &Provider) -> Vec<String> {
    let all = || reconciler.channels.iter();
    let own = all().filter(|it| it.providers.iter().any(|it| it.name == provider.name));
    let kinds: Vec<_> = own.map(|channel| channel.kind).collect();
    let related = all().filter(|channel| kinds.is_empty() || kinds.contains(&channel.kind));
    related.map(|channel| channel.name.to_string()).collect()
}

/// Without an id or reference, each `line` of an export is a message, and equal records of a listing are repeats.
fn new_record(record: LogRecord, line: Option<u64>, repeats_ids: bool) -> NewRecord {
    let name = |name: &Option<String>| {
        let name = name.as_ref().map(|name| sanitize(name, MAX_NAME));
        name.filter(|name| !name.is_empty())
    };
    let id = name(&record.provider_id);
    let identity = match (&id, record.reference, line) {
        (Some(id), ..) if repeats_ids && !record.rejected => {
            format!("{id}\n{}", record.at.timestamp_millis())
        }
        (Some(id), ..) => id.clone(),
        (None, Some(reference), _) => match name(&record.segment_id) {
            Some(segment) => format!("{reference} {segment}"),
            None => reference.to_string(),
        },
        (None, None, Some(line)) => format!("{LINE_IDENTITY}{line}"),
        (None, None, None) => {
            let fields = format!("{:?}", (&record.to, &record.text, record.at));
            hex::encode(&Sha256::digest(fields)[..16])
        }
    };
    let storable = |text: &String| text.chars().filter(|c| *c != '\0').take(MAX_TEXT).collect();
    NewRecord {
        identity,
        has_id: id.is_some(),
        is_relayed: false,
        is_rejected: record.rejected,
        reference: record.reference,
        named: record.reference.map(notification_of),
        recipient: name(&record.to).map(|to| to.to_ascii_lowercase()),
        content: record.text.as_ref().map(storable),
        sender: name(&record.from),
        at: record.at,
        delivery: record.delivery.map(|delivery| delivery.as_str()),
        error_code: record.error_code.as_deref().and_then(error_code::clean),
        cause: record.cause.map(|cause| cause.as_str()),
        opted_out: record.opted_out,
        segments: record.segments.and_then(|count| count.try_into().ok()),
        cost_micros: record.cost.as_ref().map(|cost| cost.micros),
        currency: record.cost.map(|cost| cost.currency),
    }
}
