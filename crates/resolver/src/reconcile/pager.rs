//! Fetches a page, a message or a lookup of a provider's log within its rate limit.

use std::panic::{AssertUnwindSafe, catch_unwind};
use std::sync::Arc;
use std::time::Duration;

use nuncio_domain::evidence::log_record::LogRecord;
use nuncio_domain::limit::Feedback;
use nuncio_engine::worker::limiter::Limiter;
use nuncio_output::format;
use nuncio_provider::client::Client;
use nuncio_provider::listing::{LogPage, PageQuery, SendQueue};
use nuncio_provider::log::LogReader;
use nuncio_provider::{LookupQuery, LookupStep, Provider, Request, Response};

/// A page takes longer than a send, so `request_timeout` is raised to this.
const MIN_TIMEOUT: Duration = Duration::from_mins(1);

/// The pause after the first failure of a page. It doubles with each further one.
const FIRST_BACKOFF: Duration = Duration::from_millis(250);

/// Failures of one page that are retried, which bridges an outage of about 30 s.
const MAX_RETRIES: u32 = 7;

/// Throttled requests for one page that are retried. The limiter slows down with each.
const MAX_THROTTLED: u32 = 100;

/// The longest `Retry-After` to wait for. Some limits are hourly.
const MAX_PAUSE: Duration = Duration::from_hours(1);

const PANICKED: &str = "nuncio panicked while reading a page; this is a bug";

/// Reads pages of a provider's log.
#[derive(Clone, Copy)]
pub struct LogPager<'a> {
    pub client: &'a Client,
    pub provider: &'a Provider,
    /// The limiter of its log, which lookups share.
    pub limiter: &'a Arc<Limiter>,
}

impl LogPager<'_> {
    /// Fetches a page.
    ///
    /// # Errors
    /// Why the page cannot be read, without recipients or secrets.
    #[nuncio_runtime::boxed]
    pub async fn page(&self, query: &PageQuery<'_>) -> Result<LogPage, String> {
        let adapter = self.provider.current_adapter();
        let listing = adapter.listing();
        let listing = listing.ok_or("the provider's log cannot be listed")?;
        let parse = |response: &Response| listing.page(query, response);
        self.fetch(|| listing.request(query), parse).await
    }

    /// Fetches a message by its id. `None` if the provider has no such message.
    pub(super) async fn message(
        &self,
        queue: &dyn SendQueue,
        id: &str,
    ) -> Result<Option<LogRecord>, String> {
        let parse = |response: &Response| queue.message(response);
        self.fetch(|| queue.message_request(id), parse).await
    }

    /// Looks a message up. Only throttling is retried, or hundreds of lookups would each wait out an outage.
    pub(super) async fn look_up(&self, query: &LookupQuery<'_>) -> Result<Vec<LogRecord>, String> {
        let mut reader = LogReader::new(self.provider, query);
        loop {
            let step = catch_unwind(AssertUnwindSafe(|| reader.next_step()));
            let request = match step.map_err(|_| PANICKED)? {
                LookupStep::Done(result) => return result.map_err(|failure| failure.text),
                LookupStep::Request(request) => *request,
            };
            let keep = |response: &Response| Ok(response.clone());
            let response = self.fetch_within(reader.time_left(), 0, || Ok(request.clone()), keep);
            reader.push(response.await?, Duration::ZERO);
        }
    }

    async fn fetch<T>(
        &self,
        request: impl Fn() -> Result<Request, String>,
        parse: impl Fn(&Response) -> Result<T, String>,
    ) -> Result<T, String> {
        let timeout = self.provider.request_timeout.max(MIN_TIMEOUT);
        self.fetch_within(timeout, MAX_RETRIES, request, parse)
            .await
    }

    /// Takes one permit per request. Throttling is retried, and so are up to `max_retries` server errors and timeouts.
    async fn fetch_within<T>(
        &self,
        timeout: Duration,
        max_retries: u32,
        request: impl Fn() -> Result<Request, String>,
        parse: impl Fn(&Response) -> Result<T, String>,
    ) -> Result<T, String> {
        let (mut failures, mut throttled) = (0, 0);
        loop {
            let pause = self.limiter.paused_for();
            if pause > MAX_PAUSE {
                let pause = format::duration(pause);
                return Err(format!("the provider allows no request for {pause}"));
            }
            let request = request()?;
            let slot = self.provider.read_slots.acquire(None).await;
            let permit = self.limiter.acquire().await;
            let result = self.client.exchange(request, timeout).await;
            drop(slot);
            let error = match result {
                Ok(response) => match (response.status, response.retry_after()) {
                    (429, retry_after) | (503, retry_after @ Some(_)) => {
                        permit.finish(Feedback::Throttled { retry_after });
                        throttled += 1;
                        if throttled > MAX_THROTTLED {
                            return Err("the provider throttled every request".to_owned());
                        }
                        tokio::time::sleep(FIRST_BACKOFF * throttled.min(20)).await;
                        continue;
                    }
                    (status @ (408 | 500..), _) => format!("HTTP {status}"),
                    _ => {
                        permit.finish(Feedback::Served);
                        let page = catch_unwind(AssertUnwindSafe(|| parse(&response)));
                        return page.unwrap_or_else(|_| Err(PANICKED.to_owned()));
                    }
                },
                Err(failure) => failure.to_string(),
            };
            drop(permit);
            if failures == max_retries {
                return Err(error);
            }
            tokio::time::sleep(FIRST_BACKOFF * (1 << failures)).await;
            failures += 1;
        }
    }
}
