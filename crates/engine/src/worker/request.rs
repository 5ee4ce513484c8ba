//! One request to a provider, and the classification of its response. Shared by the sender and the resolver.

use std::panic::AssertUnwindSafe;
use std::time::Instant;

use futures_util::FutureExt as _;

use nuncio_domain::message::notification::Notification;
use nuncio_domain::sanitize::{redact_message, sanitize};
use nuncio_domain::send::outcome::{Blame, Doubt, Outcome, UnclassifiedResponse};
use nuncio_ledger::suppression::SuppressionReason;
use nuncio_provider::client::{Client, Exchange, LateResponse, RequestFailure};
use nuncio_provider::response::MAX_TEXT_CHARS;
use nuncio_provider::{Provider, Request, Response};
use nuncio_telemetry::metrics::{ByProvider, Metrics};

/// The outcome of an attempt, and the response if no rule matched it.
pub struct AttemptResult {
    pub outcome: Outcome,
    /// The status of the response, if there was one.
    pub status: Option<u16>,
    /// Boxed, since it is rare.
    pub unclassified: Option<Box<UnclassifiedResponse>>,
    /// After a timeout: the request, if its response may still come.
    pub overdue: Option<Box<OverdueRequest>>,
}

/// A request that has timed out, and whose connection is still open.
pub struct OverdueRequest {
    pub began: Instant,
    own_sender: bool,
    response: LateResponse,
}

impl OverdueRequest {
    /// Waits for the response, or for the end of the connection. `None` if neither comes.
    pub async fn result(self, provider: &Provider) -> Option<AttemptResult> {
        Some(classify_exchange(
            provider,
            self.response.await?,
            self.own_sender,
        ))
    }
}

impl From<Outcome> for AttemptResult {
    fn from(outcome: Outcome) -> Self {
        Self {
            outcome,
            status: None,
            unclassified: None,
            overdue: None,
        }
    }
}

impl AttemptResult {
    /// As [`Outcome::redacted`]. The unclassified response stays intact, since it is stored beside the message itself.
    #[must_use]
    pub fn redacted(self, notification: &Notification) -> Self {
        Self {
            outcome: self.outcome.redacted(notification),
            ..self
        }
    }
}

/// Makes one request to a provider and classifies the result. All sends go through here.
///
/// A panic leaves the attempt in doubt, since the request may have been made. It ends neither the send task, which
/// would not be replaced, nor the resolver's pass.
///
/// Not an `async fn`, whose future would hold the request twice.
pub fn attempt(
    client: &Client,
    provider: &Provider,
    request: Request,
    metrics: &Metrics,
) -> impl Future<Output = AttemptResult> {
    let began = Instant::now();
    let own_sender = request.own_sender;
    let tried = async move {
        let limit = provider.request_timeout;
        let had_no_effect = |response: &Response| {
            matches!(provider.adapter.outcome(response), Outcome::NotSent { .. })
        };
        let adapter = provider.current_adapter();
        let Exchange { result, late } = match adapter.transport() {
            None => {
                let client = client.connecting_as_for(provider.query_timeout());
                let result = client.send(request, limit, &had_no_effect).await;
                Exchange { result, late: None }
            }
            Some(carrier) => carrier.exchange(&request, limit).await,
        };
        let overdue = late.map(|response| OverdueRequest {
            began,
            own_sender,
            response,
        });
        AttemptResult {
            overdue: overdue.map(Box::new),
            ..classify_exchange(provider, result, own_sender)
        }
    };
    // Unwind safe: everything that a panic could leave inconsistent is dropped.
    let tried = AssertUnwindSafe(tried).catch_unwind();
    tried.map(move |tried| {
        metrics
            .request_seconds
            .get_or_create(&ByProvider {
                provider: (&provider.name).into(),
            })
            .observe(began.elapsed().as_secs_f64());
        tried.unwrap_or_else(|_| {
            let outcome = Outcome::Unknown {
                cause: Doubt::Unclassified,
                check_after: None,
                text: "nuncio panicked while sending; this is a bug, see the log".into(),
            };
            outcome.into()
        })
    })
}

fn classify_exchange(
    provider: &Provider,
    result: Result<Response, RequestFailure>,
    own_sender: bool,
) -> AttemptResult {
    match result {
        Ok(response) => classify(
            provider,
            &Response {
                own_sender,
                ..response
            },
        ),
        Err(failure) => Outcome::from(failure).into(),
    }
}

/// Classifies a provider's response.
#[must_use]
pub fn classify(provider: &Provider, response: &Response) -> AttemptResult {
    let outcome = provider.outcome(response);
    let unclassified = matches!(
        outcome,
        Outcome::Unknown {
            cause: Doubt::Unclassified,
            ..
        }
    );
    AttemptResult {
        outcome,
        status: Some(response.status),
        unclassified: unclassified.then(|| Box::new(response.to_stored())),
        overdue: None,
    }
}

/// Why a refusal suppresses the recipient, if it does.
pub(crate) fn suppression_reason(
    provider: &Provider,
    outcome: &Outcome,
) -> Option<SuppressionReason> {
    match outcome {
        Outcome::Refused {
            opted_out: true, ..
        } => Some(SuppressionReason::OptedOut),
        Outcome::Refused {
            blames: Blame::Recipient | Blame::Message,
            error_code: Some(code),
            ..
        } if provider.adapter.is_hard_bounce(code) => Some(SuppressionReason::Bounced),
        Outcome::Accepted { .. }
        | Outcome::Refused { .. }
        | Outcome::NotSent { .. }
        | Outcome::Unknown { .. } => None,
    }
}

/// Counts a response that no rule matches. Logs only the first per provider, since later messages get the same one.
pub fn report_unclassified(
    metrics: &Metrics,
    provider: &Provider,
    response: &UnclassifiedResponse,
    notification: &Notification,
) {
    let label = ByProvider {
        provider: (&provider.name).into(),
    };
    let before = metrics.unread_answers.get_or_create(&label).inc();
    if before == 0 {
        let body = sanitize(&response.body, MAX_TEXT_CHARS);
        let body = redact_message(&body, &notification.to, &notification.content);
        tracing::error!(
            provider = %provider.name,
            status = response.status,
            "no rule matches the response {body:?}; until a matching rule is configured, messages that get it are in doubt, and may be parked"
        );
    }
}
