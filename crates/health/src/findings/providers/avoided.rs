//! Findings about the providers and routes that channels avoid.

use crate::findings::definition::define;
use crate::findings::urgency::Urgency;
use crate::findings::{HealthFinding, Subject};
use crate::status::StatusSnapshot;
use crate::step::Step;
use nuncio_config::ConfiguredNames;
use nuncio_domain::health::FindingCode;
use nuncio_domain::recipient::destination::describe_route;
use nuncio_ledger::availability::routes::{AvoidedRoute, FailingProvider};
use nuncio_ops::outages::Outages;
use nuncio_output::format;
use nuncio_output::rich_text::{RichText, text};

pub(in crate::findings) const SUBJECT: Subject = Subject {
    definitions: &[
        define(
            FindingCode::ProviderAvoided,
            Urgency::Warning,
            "A provider is avoided",
            "runbook.md#task-a-provider-is-unavailable",
        )
        // A provider that recovers at once is used again within a quarter of an hour.
        .alert("NuncioProviderAvoided", 15)
        .remedy("Ask {provider} to repair the fault, or register your sender for that destination, and only then use it again."),
    ],
    evaluate,
};

fn evaluate(status: &StatusSnapshot, names: &ConfiguredNames) -> Vec<HealthFinding> {
    findings(&status.outages, names)
}

/// Omits what an earlier configuration has left behind.
pub fn findings(outages: &Outages, names: &ConfiguredNames) -> Vec<HealthFinding> {
    let providers = outages
        .failing
        .iter()
        .filter(|it| names.has_spare(&it.provider));
    let routes = outages.avoided_routes.iter().filter(|it| {
        names
            .providers_of(&it.route.channel)
            .contains(&it.route.provider)
    });
    providers
        .filter_map(provider)
        .chain(routes.map(route))
        .collect()
}

fn provider(failing: &FailingProvider) -> Option<HealthFinding> {
    let (avoidance, now) = (failing.record.avoidance?, failing.now);
    let next = if !avoidance.responds {
        "it must pass a test that sends nothing".to_owned()
    } else if avoidance.trials_from > now {
        format!(
            "single messages try it in {}",
            format::span(avoidance.trials_from - now)
        )
    } else {
        "single messages try it".to_owned()
    };
    let details = text![
        "Its errors or timeouts left requests in doubt, so channels have preferred any healthy spare since ",
        RichText::since(avoidance.since, now),
        format!(
            ". They return by themselves: {next}. Try it sooner only if you know that it has recovered."
        ),
    ];
    Some(finding(&failing.provider, "", details))
}

fn route(
    AvoidedRoute {
        route, until, now, ..
    }: &AvoidedRoute,
) -> HealthFinding {
    let details = text![
        "Receipts show that its sender cannot reach this destination, or that only a spare delivers there promptly. \
         Or it is a spare whose account may not send there: a trial, or a country that is not enabled. \
         The channel prefers its other providers, if it has any, until ",
        RichText::ago(*until, *now),
        ".",
    ];
    let scope = format!(
        " on {} to {}",
        format::name(&route.channel),
        describe_route(&route.country)
    );
    HealthFinding {
        channel: Some(route.channel.clone()),
        ..finding(&route.provider, &scope, details).at_destination(&route.country)
    }
}

fn finding(provider: &str, scope: &str, details: RichText) -> HealthFinding {
    let name = format::name(provider);
    let headline = format!("Provider {name} is avoided{scope}");
    let command = Step::TryProvider(provider.to_owned());
    HealthFinding {
        provider: Some(provider.to_owned()),
        ..HealthFinding::new(FindingCode::ProviderAvoided, headline, details, command)
    }
}
