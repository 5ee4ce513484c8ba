//! Findings about routes that deliver much later, or fail much more often, than usual.
//!
//! Here `undelivered` counts the requests that fail within an hour with the cause *route* or *unclear*, even if a spare
//! then delivers the message. Only a route that usually reports quickly can be late: most of its earlier messages, not
//! counting failures, must have been reported as delivered within a minute.
//!
//! The sample leaves out channels with a `category`, resends of undelivered messages, and diverted codes.

use std::collections::BTreeMap;

use chrono::{DateTime, Utc};

use super::rule::MAX_COUNTRIES;
use crate::findings::HealthFinding;
use crate::findings::finding::percent;
use crate::status::health::HealthData;
use crate::step::{Condition, Since, Step};
use nuncio_config::ConfiguredNames;
use nuncio_domain::health::FindingCode;
use nuncio_domain::health::route::trend::Episode;
use nuncio_domain::recipient::destination::{self, OTHER};
use nuncio_domain::stats::Dimension;
use nuncio_output::format::{self, number};

/// Omits what was acknowledged, on any channel.
pub(crate) fn findings(
    health: &HealthData,
    names: &ConfiguredNames,
    now: DateTime<Utc>,
) -> Vec<HealthFinding> {
    let mut by_provider = BTreeMap::<_, Vec<_>>::new();
    for (code, route, episode) in health.routes.incidents(now) {
        let (provider, destination) = (&*route.provider, &*route.destination);
        let is_acknowledged = health.acknowledgements.iter().any(|ack| {
            (ack.code, ack.provider.as_deref()) == (code, Some(provider))
                && ack.next_minute() > episode.last_bad_at
        });
        if names.providers.contains_key(&route.provider) && !is_acknowledged {
            by_provider
                .entry((code, provider))
                .or_default()
                .push((destination, episode));
        }
    }
    let mut findings = Vec::new();
    for ((code, provider), routes) in by_provider {
        let per_finding = if routes.len() > MAX_COUNTRIES {
            routes.len()
        } else {
            1
        };
        findings.extend(
            routes
                .chunks(per_finding)
                .map(|routes| finding(code, provider, routes, now)),
        );
    }
    findings
}

fn finding(
    code: FindingCode,
    provider: &str,
    routes: &[(&str, &Episode)],
    now: DateTime<Utc>,
) -> HealthFinding {
    let (mut count, mut total, mut since) = (0, 0, now);
    for (_, episode) in routes {
        count += u64::from(episode.results.bad);
        total += u64::from(episode.results.total);
        since = since.min(episode.since);
    }
    let (destination, to) = match routes {
        [(destination, _)] => (
            *destination,
            destination::describe_route(destination).to_owned(),
        ),
        _ => (OTHER, format!("{} destinations", routes.len())),
    };
    let name = format::name(provider);
    let counts = format!(
        "{} of {} sampled messages since {}",
        number(count),
        number(total),
        format::since(since, now)
    );
    let (headline, details) = if code == FindingCode::LateDelivery {
        (
            format!("Late delivery through {name} to {to}"),
            format!(
                "{counts} were not reported as delivered within a minute, as most earlier ones were. The messages may be late or deferred, or only their receipts may be late."
            ),
        )
    } else {
        (
            format!(
                "{} undelivered through {name} to {to}",
                percent(count, total)
            ),
            format!(
                "{counts} failed for a cause other than the recipient or a filter. This includes any that a spare then delivered."
            ),
        )
    };
    let mut conditions = vec![
        Condition::Since(Since::At(since)),
        Condition::Provider(provider.to_owned()),
        Condition::By(Dimension::Error),
    ];
    if destination.contains('.') {
        conditions.push(Condition::Domain(destination.to_owned()));
    } else if destination != OTHER {
        conditions.push(Condition::Country(destination.to_owned()));
    }
    let finding = HealthFinding::new(code, headline, details, Step::Stats(conditions));
    HealthFinding {
        provider: Some(provider.to_owned()),
        count,
        total,
        since: Some(since),
        ..finding.at_destination(destination)
    }
}

impl HealthFinding {
    /// Attributes the finding to a route's country or domain: see [`destination::of_route`].
    pub(crate) fn at_destination(mut self, destination: &str) -> Self {
        if destination.contains('.') {
            self.domain = Some(destination.to_owned());
        } else if destination != OTHER {
            self.country = Some(destination.to_owned());
        }
        self
    }
}
