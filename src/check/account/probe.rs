//! Sends one test message and collects the evidence, with the functions that workers use.

use std::cell::RefCell;
use std::collections::BTreeSet;
use std::time::Duration;

use chrono::{DateTime, Utc};
use tokio::time::{Instant, sleep};
use uuid::Uuid;

use super::assessment::{Assessment, Assumption, AssumptionVerdict};
use super::message::TestMessage;
use super::verdict::{Copies, Judge, TOO_MANY_RECORDS};
use super::watch::{MAX_INTERVAL, Observation, Polled, Watcher};
use nuncio_domain::evidence::capability::ReceiptSupport;
use nuncio_domain::evidence::log_record::LogRecord;
use nuncio_domain::evidence::matching::MAX_CLOCK_SKEW;
use nuncio_domain::evidence::receipt::Delivery;
use nuncio_domain::send::outcome::{Doubt, NotSent, Outcome};
use nuncio_engine::receipts::REJECTION_REASONS;
use nuncio_engine::worker::limiter::Limiters;
use nuncio_engine::worker::request::attempt;
use nuncio_ledger::Ledger;
use nuncio_ledger::reconcile::test_messages::TestMessageIds;
use nuncio_output::terminal::print_stderr;
use nuncio_provider::client::Client;
use nuncio_provider::listing::PageQuery;
use nuncio_provider::log::{LookupFailure, LookupRecords};
use nuncio_provider::{LookupQuery, log};
use nuncio_resolver::reconcile::LogPager;
use nuncio_telemetry::metrics::{ByProviderReason, Metrics};

/// How often a request is made again after a response that only asks to wait, and the pause if it names none.
const MAX_RETRIES: u32 = 5;
const RETRY_PAUSE: Duration = Duration::from_secs(1);

/// The most pages of one listing. Its period is minutes long, but some providers filter by day.
const MAX_PAGES: u32 = 100;

/// The limit for receipts that have no reference, and therefore no `within`.
const RECEIPT_LIMIT: Duration = Duration::from_mins(15);

/// How soon a final delivery status is expected. It is awaited for twice as long, and some carriers never report one.
const FINAL_STATUS_LIMIT: Duration = Duration::from_secs(30);

/// The test of one provider.
pub(super) struct Probe<'a> {
    pub message: &'a TestMessage<'a>,
    pub ledger: &'a Ledger,
    pub client: &'a Client,
    pub limiters: &'a Limiters,
    pub metrics: &'a Metrics,
    pub watcher: &'a Watcher,
}

/// An accepted test message.
struct Sent {
    provider_id: Option<String>,
    requested_at: DateTime<Utc>,
    /// The time of the response, from which its age counts.
    at: Instant,
    /// The highest delivery status in its receipts and the listing, with the provider's error code.
    status: RefCell<Option<(Delivery, Option<String>)>>,
}

impl Sent {
    fn observe(&self, status: Option<(Delivery, Option<String>)>) {
        self.status.replace_with(|known| known.take().max(status));
    }

    /// Whether it has a delivery status that is not final.
    fn is_under_way(&self) -> bool {
        matches!(
            *self.status.borrow(),
            Some((Delivery::Accepted | Delivery::Forwarded, _))
        )
    }
}

impl Probe<'_> {
    /// Assesses every assumption, in the order of [`Assumption`].
    pub(super) async fn run(&self) -> Vec<Assessment> {
        let (judge, capability) = (self.judge(), self.message.provider.adapter.capability());
        if let Some(blocked) = &self.message.blocked {
            return judge.not_accepted(&blocked.clone().into());
        }
        let requested_at = Utc::now();
        let before = match capability.look_up.proves_absence() {
            true => self.look_up(requested_at).await,
            false => Ok(Vec::new()),
        };
        let first = self.send(false).await;
        let Outcome::Accepted {
            provider_id,
            already: false,
        } = &first
        else {
            return judge.not_accepted(&first);
        };
        let sent = Sent {
            provider_id: provider_id.clone(),
            requested_at,
            at: Instant::now(),
            status: RefCell::default(),
        };
        let repeat = match capability.dedupe.window() {
            Some(_) => Some((self.send(true).await, Instant::now())),
            None => None,
        };
        let ((log, in_log), (listing, in_listing), receipt) = tokio::join!(
            self.test_log(&sent, &before),
            self.test_listing(&sent),
            self.test_receipt(&sent),
        );
        let repeated_key = match repeat {
            None => Assumption::RepeatedKey.not_applicable("nuncio does not rely on it"),
            Some((repeat, at)) => {
                let assess = |copies| judge.repeat(sent.provider_id.as_deref(), &repeat, copies);
                let by_response = assess(Copies::NoLog);
                // By recipient, a second record may be any other message.
                let in_log = in_log.filter(|_| capability.look_up.proves_absence());
                if by_response.result == AssumptionVerdict::Contradicted {
                    by_response
                } else if let Some(lag) = in_log {
                    assess(
                        self.copies(at, lag, async || self.poll_log(&sent).await)
                            .await,
                    )
                } else if let Some(lag) = in_listing {
                    let poll = async || self.poll_listing(&sent, true).await;
                    assess(self.copies(at, lag, poll).await)
                } else {
                    by_response
                }
            }
        };
        if sent.is_under_way() {
            self.await_final_status(&sent, receipt.seconds.is_some())
                .await;
        }
        let accepted = judge.accepted(sent.status.take());
        vec![accepted, log, listing, repeated_key, receipt]
    }

    /// The first receipt or record often says only that the message is under way.
    async fn await_final_status(&self, sent: &Sent, has_receipt: bool) {
        let names = (
            Some(self.message.notification.id),
            sent.provider_id.as_deref(),
        );
        let poll = async || {
            let found = match has_receipt {
                true => self.poll_receipt(sent, names).await?,
                false => self.poll_listing(sent, false).await?,
            };
            Ok(if sent.is_under_way() {
                Vec::new()
            } else {
                found
            })
        };
        self.watch("delivery status", sent.at, FINAL_STATUS_LIMIT, poll)
            .await;
    }

    async fn send(&self, is_repeat: bool) -> Outcome {
        let (provider, stop) = (self.message.provider, &self.watcher.stop);
        let mut retries = 0;
        loop {
            let _permit = match self.limiters.send(&provider.name) {
                Some(limiter) => stop.run_until_cancelled(limiter.acquire()).await,
                None => None,
            };
            let request = match self.message.request(self.ledger).await {
                _ if stop.is_cancelled() => {
                    return Outcome::not_sent(NotSent::ShuttingDown, String::new());
                }
                Ok(Ok(request)) => request,
                Ok(Err(blocked)) => return blocked.into(),
                Err(error) => return Outcome::not_sent(NotSent::LedgerError, error.to_string()),
            };
            let mut result = attempt(self.client, provider, request, self.metrics).await;
            if let Some(overdue) = result.overdue.take() {
                let late = stop.run_until_cancelled(overdue.result(provider)).await;
                result = late.flatten().unwrap_or(result);
            }
            let outcome = result.outcome.redacted(&self.message.notification);
            self.record(&outcome).await;
            let pause = match outcome {
                Outcome::NotSent {
                    cause: NotSent::Throttled,
                    retry_after,
                    ..
                } if retries < MAX_RETRIES => retry_after,
                Outcome::Unknown {
                    cause: Doubt::InProgress,
                    check_after,
                    ..
                } if retries < MAX_RETRIES && is_repeat => check_after,
                Outcome::Accepted { .. }
                | Outcome::Refused { .. }
                | Outcome::NotSent { .. }
                | Outcome::Unknown { .. } => return outcome,
            };
            retries += 1;
            let pause = pause.unwrap_or(RETRY_PAUSE).min(MAX_INTERVAL);
            stop.run_until_cancelled(sleep(pause)).await;
        }
    }

    /// Lets a reconciliation recognize the message. The test goes on without that, as on a ledger that is not migrated.
    async fn record(&self, outcome: &Outcome) {
        let ids = TestMessageIds {
            send_key: self.message.message().send_key,
            provider_id: match outcome {
                Outcome::Accepted { provider_id, .. } => provider_id.clone(),
                Outcome::Unknown { .. } => None,
                Outcome::Refused { .. } | Outcome::NotSent { .. } => return,
            },
        };
        if let Err(error) = self.ledger.record_test_message(&ids).await {
            print_stderr(&format_args!(
                "cannot record the test message, so a reconciliation will report it: {error}"
            ));
        }
    }

    /// The assessment, and the log's lag if it has the message. `before` is the lookup before it was sent.
    async fn test_log(
        &self,
        sent: &Sent,
        before: &LookupRecords,
    ) -> (Assessment, Option<Duration>) {
        let lookup = self.message.provider.adapter.capability().look_up;
        let assessment = match lookup.times() {
            None => Assumption::Log.not_applicable("the provider has no lookup"),
            Some(_) if before.as_ref().is_ok_and(|it| !it.is_empty()) => {
                self.judge().invented_record()
            }
            Some(_) if lookup.is_by_recipient() && sent.provider_id.is_none() => {
                Assumption::Log.unidentifiable()
            }
            Some((settle, _)) => {
                let seen = self.watch("log", sent.at, settle, async || self.poll_log(sent).await);
                let seen = seen.await;
                let mut assessment = self.judge().in_log(Assumption::Log, &seen);
                if let Err(LookupFailure { text, .. }) = before
                    && assessment.result == AssumptionVerdict::Confirmed
                {
                    assessment = Judge::unproven_absence(assessment, text);
                }
                return (assessment, seen.found_at.map(|age| age.max(settle)));
            }
        };
        (assessment, None)
    }

    async fn poll_log(&self, sent: &Sent) -> Polled {
        let lookup = self.message.provider.adapter.capability().look_up;
        match self.look_up(sent.requested_at).await {
            Ok(mut records) => {
                // Neither another message to this recipient nor a refused repeat is evidence.
                records.retain(|it| {
                    it.provider_id == sent.provider_id || !(it.rejected || lookup.is_by_recipient())
                });
                Ok(records.iter().map(LogRecord::id).collect())
            }
            Err(LookupFailure { retry_after, text }) => {
                sleep(retry_after.unwrap_or_default().min(MAX_INTERVAL)).await;
                Err(text)
            }
        }
    }

    async fn look_up(&self, from: DateTime<Utc>) -> LookupRecords {
        let provider = self.message.provider;
        let _permit = match self.limiters.log(&provider.name) {
            Some(limiter) => Some(limiter.acquire().await),
            None => None,
        };
        let query = LookupQuery {
            message: self.message.message(),
            from,
            until: Utc::now(),
        };
        log::look_up(self.client, provider, &query).await
    }

    /// The assessment, and the listing's lag if it has the message.
    async fn test_listing(&self, sent: &Sent) -> (Assessment, Option<Duration>) {
        let listing = self.message.provider.adapter.listing();
        let assessment = match listing.map(|listing| listing.properties()) {
            None => Assumption::Listing.not_applicable("the provider's log cannot be listed"),
            Some(log) if log.is_paid => Assumption::Listing.not_applicable(
                "the provider bills listings, so only `nuncio reconcile --full` makes one",
            ),
            Some(log) if !log.has_reference && sent.provider_id.is_none() => {
                Assumption::Listing.unidentifiable()
            }
            Some(log) => {
                let poll = async || self.poll_listing(sent, false).await;
                let seen = self.watch("listing", sent.at, log.settle, poll).await;
                let assessment = self.judge().in_log(Assumption::Listing, &seen);
                return (assessment, seen.found_at.map(|age| age.max(log.settle)));
            }
        };
        (assessment, None)
    }

    /// The ids of the message and its copies, once a record names it as reconciliation requires. With
    /// `needs_all`, an incomplete listing is an error even then: a copy may be in the rest.
    async fn poll_listing(&self, sent: &Sent, needs_all: bool) -> Polled {
        let (provider, send_key) = (self.message.provider, self.message.message().send_key);
        let listing = provider.adapter.listing();
        let (listing, limiter) = (listing.zip(self.limiters.log(&provider.name)))
            .ok_or("the provider's log cannot be listed")?;
        let pager = LogPager {
            client: self.client,
            provider,
            limiter,
        };
        let period = sent.requested_at - MAX_CLOCK_SKEW..Utc::now();
        let (mut ids, mut is_named, mut cursor) = (BTreeSet::new(), false, None::<String>);
        let mut is_complete = true;
        for _ in 0..MAX_PAGES {
            let query = PageQuery {
                period: &period,
                cursor: cursor.as_deref(),
            };
            let page = pager.page(&query).await?;
            is_complete &= !page.truncated;
            let records = page
                .records
                .into_iter()
                .filter(|it| period.contains(&it.at));
            // A rejected record under another id is the repeat, which was not sent.
            for record in records.filter(|it| !it.rejected || it.provider_id == sent.provider_id) {
                let is_identified = match listing.properties().has_reference {
                    true => record.reference == Some(send_key),
                    false => record.provider_id == sent.provider_id,
                };
                is_named |= is_identified;
                if is_identified {
                    sent.observe(record.delivery.map(|it| (it, record.error_code)));
                }
                if is_identified || record.text.as_ref() == Some(&self.message.text) {
                    let id = record.provider_id.unwrap_or_else(|| send_key.to_string());
                    ids.insert((id, listing.repeats_ids().then_some(record.at)));
                }
            }
            cursor = page.next;
            if cursor.is_none() {
                break;
            }
        }
        match (is_named, is_complete && cursor.is_none()) {
            (true, is_all) if is_all || !needs_all => {
                Ok(ids.into_iter().map(|(id, _)| id).collect())
            }
            (_, true) => Ok(Vec::new()),
            (_, false) => Err(TOO_MANY_RECORDS.into()),
        }
    }

    /// Reads a log again once a copy from the repeat would be in it: after `settle`, or the measured delay if
    /// that is longer.
    async fn copies(
        &self,
        repeated: Instant,
        lag: Duration,
        poll: impl AsyncFn() -> Polled,
    ) -> Copies {
        let name = format!("a second copy in the log of {}", self.message.provider.name);
        if !self.watcher.wait_for_age(&name, repeated, lag).await {
            return Copies::Unknown;
        }
        let seen = self.watcher.watch(name, repeated, lag, poll).await;
        seen.found_at
            .map_or(Copies::Unknown, |_| Copies::Ids(seen.entries))
    }

    async fn test_receipt(&self, sent: &Sent) -> Assessment {
        let provider = self.message.provider;
        let support = provider.adapter.capability().receipts;
        // A receipt must have what workers would match it by.
        let by_id = (None, sent.provider_id.as_deref());
        let required = match support {
            ReceiptSupport::None => {
                return Assumption::Receipt.not_applicable("receipts are not configured");
            }
            ReceiptSupport::ById if by_id.1.is_none() => {
                return Assumption::Receipt.unidentifiable();
            }
            ReceiptSupport::ById => by_id,
            ReceiptSupport::ByReference { .. } => (Some(self.message.notification.id), None),
        };
        let find = async |names| self.poll_receipt(sent, names).await;
        let limit = support.settle_within().unwrap_or(RECEIPT_LIMIT);
        let seen = self.watch("receipt", sent.at, limit, async || find(required).await);
        let seen = seen.await;
        let lacks_reference = required != by_id
            && find(by_id).await.is_ok_and(|found| !found.is_empty())
            && find(required).await.is_ok_and(|found| found.is_empty());
        let rejected = REJECTION_REASONS.into_iter().find(|reason| {
            let label = ByProviderReason {
                provider: (&provider.name).into(),
                reason: (*reason).into(),
            };
            self.metrics.receipts_refused.get_or_create(&label).get() > 0
        });
        self.judge().receipt(&seen, lacks_reference, rejected)
    }

    /// The delivery status in the receipts that have this notification id or provider id.
    async fn poll_receipt(
        &self,
        sent: &Sent,
        (id, provider_id): (Option<Uuid>, Option<&str>),
    ) -> Polled {
        let provider = self.message.provider;
        let age = sent.at.elapsed() + provider.request_timeout + MAX_INTERVAL;
        let found = (self.ledger).find_unmatched_receipt(&provider.name, id, provider_id, age);
        let found = found.await.map_err(|error| error.to_string())?;
        sent.observe(found.clone());
        Ok(found.iter().map(|(it, _)| it.to_string()).collect())
    }

    async fn watch(
        &self,
        source: &str,
        sent: Instant,
        limit: Duration,
        poll: impl AsyncFn() -> Polled,
    ) -> Observation {
        let name = format!("the {source} of {}", self.message.provider.name);
        self.watcher.watch(name, sent, limit, poll).await
    }

    fn judge(&self) -> Judge<'_> {
        let message = self.message;
        Judge {
            provider: &message.provider.name,
            kind: message.provider_kind(),
            facts: message.provider.facts,
            channel: &message.channel.name,
            dedupe: message.provider.adapter.capability().dedupe,
            repeats_ids: message
                .provider
                .adapter
                .listing()
                .is_some_and(|it| it.repeats_ids()),
            receipts: message.provider.adapter.capability().receipts,
            send_key: message.message().send_key.to_string(),
        }
    }
}
