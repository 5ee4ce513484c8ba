//! Classifies a response and predicts the next step.

use serde::Serialize;

use nuncio_config::Channel;
use nuncio_domain::duration::format_duration;
use nuncio_domain::phase::Phase;
use nuncio_domain::policy::Policy;
use nuncio_domain::send::attribution::{Attribution, Hint, RUN_LENGTH};
use nuncio_domain::send::breaker::{Availability, HealthSignal, TripCause, health_signal};
use nuncio_domain::send::outcome::{Doubt, NotSent, Outcome, describe, label};
use nuncio_domain::send::route;
use nuncio_domain::send::settle::{Attempt, settle};
use nuncio_engine::worker::request::classify;
use nuncio_provider::guarantees::settlement_steps;
use nuncio_provider::{Provider, Response};

/// How nuncio classifies the response to a first request, and what it would do next.
#[derive(Serialize)]
pub struct ResponsePreview {
    status: u16,
    /// The `means` of a rule with this outcome.
    pub(crate) means: &'static str,
    #[serde(rename = "outcome")]
    label: &'static str,
    pub(crate) provider_id: Option<String>,
    #[serde(rename = "said")]
    pub(crate) detail: String,
    pub(crate) reasons: Vec<String>,
    pub(crate) next: Vec<String>,
    #[serde(skip)]
    pub(crate) is_accepted: bool,
    /// No rule matches the response.
    #[serde(skip)]
    pub(crate) is_unclassified: bool,
}

impl ResponsePreview {
    pub(super) fn new(channel: &Channel, provider: &Provider, response: &Response) -> Self {
        let result = classify(provider, response);
        let outcome = &result.outcome;
        Self {
            status: response.status,
            means: means(outcome),
            label: label(outcome),
            provider_id: match outcome {
                Outcome::Accepted { provider_id, .. } => provider_id.clone(),
                Outcome::Refused { .. } | Outcome::NotSent { .. } | Outcome::Unknown { .. } => None,
            },
            detail: describe(outcome).1,
            reasons: provider.adapter.reasons(response),
            next: next(channel, provider, outcome),
            is_accepted: matches!(outcome, Outcome::Accepted { .. }),
            is_unclassified: result.unclassified.is_some(),
        }
    }
}

/// The `means` value for an outcome. Part of the JSON output.
fn means(outcome: &Outcome) -> &'static str {
    match outcome {
        Outcome::Accepted { already: false, .. } => "accepted",
        Outcome::Accepted { already: true, .. } => "already",
        Outcome::Refused {
            opted_out: true, ..
        } => "opted-out",
        Outcome::Refused { .. } => "refused",
        Outcome::NotSent {
            cause: NotSent::Throttled,
            ..
        } => "throttled",
        Outcome::NotSent {
            cause: NotSent::Account | NotSent::Unattributed | NotSent::RefusalRun,
            ..
        } => "account",
        // No response has a further cause than `NotProcessed` or `Deferred`.
        Outcome::NotSent { .. } => "not-processed",
        Outcome::Unknown { cause, .. } => match cause {
            Doubt::Unclassified => "no rule fits",
            Doubt::InProgress => "in-progress",
            Doubt::KeyMismatch => "mismatch",
            Doubt::ReplayedFailure => "replayed-failure",
            Doubt::Timeout
            | Doubt::ConnectionLost
            | Doubt::ServerError
            | Doubt::WorkerLost
            | Doubt::LedgerRestored => "unknown",
        },
    }
}

/// What follows this outcome of a first request, assuming that all providers are available.
fn next(channel: &Channel, provider: &Provider, outcome: &Outcome) -> Vec<String> {
    let providers = &channel.providers;
    let index = providers.iter().position(|used| used.name == provider.name);
    let another = || route::after(&vec![Availability::Available; providers.len()], index?);
    let hint = Hint::of(outcome);
    let outcome = &match hint {
        Some(Hint::Route) => {
            Attribution::Message.apply(outcome.clone(), false, another().is_some())
        }
        Some(_) | None => outcome.clone(),
    };
    let attempt = Attempt {
        number: 1,
        sends: 1,
        max_sends: channel.max_sends,
        in_doubt: false,
        provider: index.unwrap_or_default(),
        another: match outcome {
            Outcome::NotSent { .. } => another(),
            Outcome::Accepted { .. } | Outcome::Refused { .. } | Outcome::Unknown { .. } => None,
        },
    };
    let change = settle(attempt, outcome, &channel.schedule, 1.0);
    let mut next = vec![match (change.to, change.next_provider) {
        (Phase::Sent, _) => "it is recorded as sent".to_owned(),
        (Phase::Queued, Some(index)) => {
            format!(
                "it fails over to {} immediately, under a new key",
                providers[index].name
            )
        }
        (Phase::Queued, None) => {
            let pause = format_duration(change.wait.unwrap_or_default());
            format!("it is retried after {pause}")
        }
        (Phase::Suppressed, _) => {
            "it fails permanently, and the recipient is added to the suppression list".to_owned()
        }
        (Phase::Parked, _) => "it is parked for an operator".to_owned(),
        (Phase::Sending, _) => in_doubt(channel, provider, outcome),
        _ => "it fails permanently".to_owned(),
    }];
    let name = &provider.name;
    match health_signal(outcome) {
        HealthSignal::Trips(TripCause::Throttled) => {
            next.push(format!(
                "requests to {name} slow down, and stop for the duration of a Retry-After"
            ));
        }
        HealthSignal::Trips(_) => next.push(format!(
            "{name} is unavailable until it accepts one of the periodic test messages"
        )),
        HealthSignal::Healthy | HealthSignal::Failure | HealthSignal::NoSignal => {}
    }
    if matches!(hint, Some(Hint::Sender | Hint::Ambiguous)) {
        next.push(format!(
            "the same refusal for {RUN_LENGTH} recipients in a row can make {name} unavailable"
        ));
    }
    next
}

fn in_doubt(channel: &Channel, provider: &Provider, outcome: &Outcome) -> String {
    let is_unclassified = matches!(
        outcome,
        Outcome::Unknown {
            cause: Doubt::Unclassified,
            ..
        }
    );
    let end = match channel.policy {
        Policy::AtLeastOnce if is_unclassified && channel.providers.len() > 1 => {
            "a healthy spare sends it once more, perhaps as a duplicate; without one it is parked"
        }
        _ if is_unclassified => "it is parked for an operator until a rule matches the response",
        Policy::AtMostOnce => "it is parked for an operator",
        Policy::AtLeastOnce => "it is sent again, perhaps as a duplicate",
    };
    match settlement_steps(&provider.adapter.capability()).join(", then ") {
        none if none.is_empty() => format!("it is in doubt, and nothing can settle that: {end}"),
        ways => format!("it is in doubt: nuncio {ways}; if that settles nothing, {end}"),
    }
}
