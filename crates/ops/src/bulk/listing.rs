//! Lists a provider's log for the period of some notifications in doubt, in place of its export.

use std::collections::{BTreeMap, HashSet};
use std::ops::Range;
use std::sync::Arc;

use chrono::{DateTime, TimeDelta, Utc};
use futures_util::future::join_all;
use serde::Serialize;
use uuid::Uuid;

use crate::OpsError;
use nuncio_config::{Channel, Config};
use nuncio_domain::evidence::absence_hold::{AbsenceHold, HoldReason};
use nuncio_domain::evidence::controls::AbsenceTrust;
use nuncio_domain::evidence::matching::{MAX_CLOCK_SKEW, Period};
use nuncio_domain::message::identity::notification_of;
use nuncio_domain::phase::Phase;
use nuncio_engine::worker::limiter::Limiters;
use nuncio_import::field::Field;
use nuncio_import::proof::{ListedLog, ProofFile, request_period};
use nuncio_ledger::Ledger;
use nuncio_ledger::query::row::Row;
use nuncio_output::format;
use nuncio_output::rich_text::text;
use nuncio_provider::client::Client;
use nuncio_provider::listing::{LogPage, PageQuery};
use nuncio_provider::{LookupQuery, Provider};
use nuncio_resolver::reconcile::{
    FINAL_LOOKUPS, LISTING_MARGIN, LogPager, Reconciler, listable_from,
};
use nuncio_telemetry::metrics::Metrics;

/// The records are held in memory, at about 1 kB each.
const MAX_RECORDS: usize = 200_000;

/// Ends a listing whose cursor never does.
const MAX_PAGES: usize = 10_000;

/// How much further the listing reaches each time that nothing follows the requests: 10 min, 2 h, a day, and so on.
const MARGIN_GROWTH: i32 = 12;

/// Records looked up per statement.
const ROW_BATCH: usize = 2000;

/// Access to the logs of the configured providers. Cheap to clone.
#[derive(Clone)]
pub struct ProviderLogs {
    providers: Arc<[Provider]>,
    pub(super) channels: Arc<[Arc<Channel>]>,
    client: Client,
    limiters: Limiters,
    pub(super) reconciler: Reconciler,
    /// Nothing that a listing shows is recorded.
    pub(super) is_dry_run: bool,
}

/// A provider whose log can decide about notifications in doubt.
#[derive(Serialize)]
pub struct DecidingLog {
    provider: String,
    /// When it will have settled for all of them, if it has not yet.
    settles_at: Option<DateTime<Utc>>,
}

impl ProviderLogs {
    /// `config` must have the providers' secrets.
    pub fn new(config: &Config, ledger: &Ledger, client: Client) -> Self {
        let metrics = Arc::new(Metrics::new());
        let limiters = Limiters::new(config, ledger, &metrics);
        let (ledger, channels) = (ledger.with_channels(config), &config.channels);
        let reconciler =
            Reconciler::new(ledger, client.clone(), limiters.clone(), metrics, channels);
        Self {
            providers: config.providers.clone().into(),
            channels: channels.clone().into(),
            client,
            limiters,
            reconciler,
            is_dry_run: false,
        }
    }

    pub fn with_dry_run(mut self, dry_run: bool) -> Self {
        self.is_dry_run |= dry_run;
        self
    }

    /// `None` if the provider's log cannot be listed.
    pub(super) fn pager<'a>(&'a self, provider: &'a Provider) -> Option<LogPager<'a>> {
        provider.adapter.listing()?;
        Some(LogPager {
            client: &self.client,
            provider,
            limiter: self.limiters.log(&provider.name)?,
        })
    }

    /// The logs that can decide about some of these rows.
    pub fn deciding<'r>(&self, rows: impl IntoIterator<Item = &'r Row>) -> Vec<DecidingLog> {
        let mut times = BTreeMap::<&str, Option<DateTime<Utc>>>::new();
        for row in rows {
            let provider = self.providers.iter().find(|it| *it.name == *row.provider);
            if matches!(row.phase, Phase::Sending | Phase::Parked)
                && row.in_doubt_since().is_some()
                && let Some(listing) = provider.and_then(|it| it.adapter.listing())
            {
                let at = request_period(row).1 + listing.properties().settle;
                let latest = times.entry(&row.provider).or_default();
                *latest = (*latest).max((at > row.now).then_some(at));
            }
        }
        times
            .into_iter()
            .map(|(name, settles_at)| DecidingLog {
                provider: name.to_owned(),
                settles_at,
            })
            .collect()
    }

    /// Lists the log around `requests`, as far as the first later control. It does not look for one if the operator
    /// says that the log `is_complete`.
    pub(super) async fn read(
        &self,
        ledger: &Ledger,
        name: &str,
        requests: Period,
        is_complete: bool,
        now: DateTime<Utc>,
    ) -> Result<(LogPager<'_>, ProofFile), OpsError> {
        let provider = self.providers.iter().find(|it| *it.name == *name);
        let properties = provider.and_then(|it| Some(it.adapter.listing()?.properties()));
        let Some((pager, properties)) = provider.and_then(|it| self.pager(it)).zip(properties)
        else {
            let name = format::name(name);
            return Err(OpsError::Usage(format!(
                "the log of {name} cannot be listed: use its export"
            )));
        };
        let provider = pager.provider;
        let start = (requests.0 - LISTING_MARGIN).max(listable_from(provider, now));
        let mut margin = LISTING_MARGIN;
        let (log, end) = loop {
            let end = (requests.1.max(start) + margin).min(now);
            let log = list(pager, start..end + MAX_CLOCK_SKEW).await?;
            if is_complete
                || end == now
                || has_control_after(ledger, name, &log, requests.1).await?
            {
                break (log, end);
            }
            margin = margin * MARGIN_GROWTH;
        };
        let is_whole = !log.truncated && log.unreadable == 0;
        let problem = if !is_whole {
            Some(text![
                "the provider withheld records, or some could not be read. Use its export, or ",
                Field::LeaveRest
            ])
        } else if provider.trust_absence == AbsenceTrust::Never && !is_complete {
            Some(text![
                "the provider has `trust_absence = \"never\"`. If its log is complete by now, confirm that with ",
                Field::Complete,
                "; otherwise use ",
                Field::LeaveRest
            ])
        } else {
            None
        };
        // A record may be dated before its request.
        let start = start + MAX_CLOCK_SKEW;
        let listing = ListedLog {
            period: (start, end.max(start)),
            settle: TimeDelta::from_std(properties.settle).unwrap_or_default(),
            has_references: properties.has_reference,
            is_whole,
            problem,
        };
        Ok((pager, ProofFile::of_listing(log.records, listing, now)))
    }

    /// The rows that a final lookup keeps from being resent. It ignores the records whose ids are `listed`. A lookup by send
    /// key would find only what a listing has.
    pub(super) async fn look_up(
        &self,
        ledger: &Ledger,
        pager: LogPager<'_>,
        rows: &[&Row],
        listed: &HashSet<&str>,
    ) -> Result<Vec<(Uuid, AbsenceHold)>, OpsError> {
        let mut holds = Vec::new();
        if !pager
            .provider
            .adapter
            .capability()
            .look_up
            .is_by_recipient()
        {
            return Ok(holds);
        }
        for batch in rows.chunks(FINAL_LOOKUPS) {
            let lookups: Vec<_> = batch
                .iter()
                .map(|row| self.look_up_row(ledger, pager, row, listed))
                .collect();
            for (row, hold) in batch.iter().zip(join_all(lookups).await) {
                holds.extend(hold?.map(|hold| (row.id, hold)));
            }
        }
        Ok(holds)
    }

    async fn look_up_row(
        &self,
        ledger: &Ledger,
        pager: LogPager<'_>,
        row: &Row,
        listed: &HashSet<&str>,
    ) -> Result<Option<AbsenceHold>, OpsError> {
        let Some(channel) = self.channels.iter().find(|it| *it.name == *row.channel) else {
            return Ok(Some(HoldReason::LookupFailed.into()));
        };
        let Some(notification) = ledger.sendable_notification(row.id).await? else {
            return Ok(Some(HoldReason::Unsendable.into()));
        };
        let query = LookupQuery {
            message: channel.message(&notification, row.generation),
            from: request_period(row).0,
            until: row.now,
        };
        Ok(pager
            .final_lookup(ledger, &notification, &query, listed)
            .await?)
    }
}

/// "the log has a record that could be the message (SM81f3)".
pub(super) fn describe_hold(hold: &AbsenceHold) -> String {
    let record = hold
        .record
        .as_deref()
        .map(|id| format!(" ({})", format::name(id)));
    format!("{}{}", hold.reason.describe(), record.unwrap_or_default())
}

/// Whether the log shows a control that was requested after this time.
async fn has_control_after(
    ledger: &Ledger,
    provider: &str,
    log: &LogPage,
    time: DateTime<Utc>,
) -> Result<bool, OpsError> {
    let later = Vec::from_iter(log.records.iter().filter(|it| it.at > time));
    for batch in later.chunks(ROW_BATCH) {
        let ids: Vec<_> = batch
            .iter()
            .filter_map(|it| Some((it.provider_id.as_deref()?, it.to.as_deref())))
            .collect();
        let owners = ledger.record_owners(provider, &ids).await?;
        let named: Vec<Uuid> = batch
            .iter()
            .filter_map(|it| it.reference)
            .map(notification_of)
            .chain(owners.into_iter().map(|(_, id)| id))
            .collect();
        let rows = ledger.compared_rows(&named).await?;
        if rows.iter().any(|row| {
            row.is_answered && row.provider == provider && row.first_request_at > Some(time)
        }) {
            return Ok(true);
        }
    }
    Ok(false)
}

/// All pages of a period, as one.
async fn list(pager: LogPager<'_>, period: Range<DateTime<Utc>>) -> Result<LogPage, OpsError> {
    let (name, mut all) = (format::name(&pager.provider.name), LogPage::default());
    for _ in 0..MAX_PAGES {
        let query = PageQuery {
            period: &period,
            cursor: all.next.as_deref(),
        };
        let page = pager.page(&query).await.map_err(|error| {
            let error = format::text(&error, "");
            OpsError::Unreachable(format!("the log of {name} could not be listed: {error}"))
        })?;
        all.records.extend(
            page.records
                .into_iter()
                .filter(|it| period.contains(&it.at)),
        );
        all.unreadable += page.unreadable;
        all.truncated |= page.truncated;
        all.next = page.next;
        if all.records.len() > MAX_RECORDS {
            break;
        } else if all.next.is_none() {
            return Ok(all);
        }
    }
    Err(OpsError::Options(text![
        format!("the log of {name} is too long for this period: narrow the selection with "),
        Field::Since,
        " and ",
        Field::Until
    ]))
}
