//! The settings of a channel that depend on its providers.

use std::time::Duration;

use toml_span::value::ValueInner;

use crate::types::LEASE_MARGIN;
use nuncio_domain::duration::format_duration;
use nuncio_domain::message::copies::PrivateCopies;
use nuncio_domain::message::notification::Kind;
use nuncio_domain::recipient::mailbox;
use nuncio_provider::Provider;
use nuncio_provider::facts::{InboundTexts, SuppressionScope};
use nuncio_provider::settings::{ProviderEntries, ProviderEntry, ProviderSettings};
use nuncio_toml::values::{boolean, duration, line, nearest, string, type_name};
use nuncio_toml::{Section, inner};

/// The default lease is the request timeout plus this, so that a commit that stalls this long does not put a live
/// worker's row in doubt.
const LEASE_BEYOND_TIMEOUT: Duration = Duration::from_secs(20);
const RESOLVE_WITHIN: Duration = Duration::from_hours(1);

/// The channel's providers, in order. Unknown ones are reported and omitted.
pub(super) fn listed<'p>(
    section: &mut Section<'_, '_>,
    providers: &'p ProviderEntries,
) -> Vec<&'p ProviderEntry> {
    let names = section.required("providers", names).unwrap_or_default();
    let mut listed = Vec::new();
    for (index, name) in names.iter().enumerate() {
        if names[..index].contains(name) {
            section.error("providers", format!("{name} is listed twice"));
            continue;
        }
        let Some(provider) = providers.get(name) else {
            let mut message = format!("there is no [providers.{name}]");
            if let Some(close) = nearest(name, providers.keys().map(String::as_str)) {
                message += &format!(", did you mean `{close}`?");
            }
            section.error("providers", message);
            continue;
        };
        listed.push(provider);
    }
    listed
}

fn names(value: ValueInner<'_>) -> Result<Vec<String>, String> {
    let ValueInner::Array(items) = value else {
        return Err(format!(
            "expected an array of names, such as [\"gateway\"], found {}",
            type_name(&value)
        ));
    };
    if items.is_empty() {
        return Err("needs at least one name".into());
    }
    items.into_iter().map(|item| string(inner(item))).collect()
}

/// The listed providers, as this channel uses them. `None` if one is invalid, or lacks its secrets.
pub(super) fn usable(
    section: &mut Section<'_, '_>,
    kind: Option<Kind>,
    listed: &[&ProviderEntry],
) -> Option<Vec<Provider>> {
    for listed in listed {
        check_kind(section, kind, listed.settings.carries);
        if let Some((kind, provider)) = kind.zip(listed.provider.as_ref()) {
            check_provider(section, kind, provider);
        }
    }
    let can_show = listed.iter().any(|it| it.settings.facts.sends_mime);
    let private_copies = match section.optional("private_copies", boolean) {
        Some(true) => PrivateCopies::Configured,
        None if !can_show => PrivateCopies::Needed,
        Some(false) | None => PrivateCopies::Off,
    };
    let of_channel = |listed: &&ProviderEntry| {
        Some(Provider {
            private_copies,
            ..listed.provider.clone()?
        })
    };
    listed.iter().map(of_channel).collect()
}

fn check_kind(section: &Section<'_, '_>, kind: Option<Kind>, carries: &[Kind]) {
    if let (Some(kind), [only]) = (kind, carries)
        && kind != *only
    {
        section.error(
            "providers",
            format!("a listed provider sends {only} only, but this channel is for {kind}"),
        );
    }
}

/// A provider that carries both kinds can have settings that suit only the other.
fn check_provider(section: &Section<'_, '_>, kind: Kind, provider: &Provider) {
    let name = &provider.name;
    if kind == Kind::Email && provider.regions.is_some() {
        section.error(
            "providers",
            format!("{name} has `regions`, which only apply to SMS"),
        );
    }
    if kind == Kind::Email
        && provider
            .from
            .as_deref()
            .is_some_and(|from| Kind::of(from) != kind)
    {
        section.error(
            "providers",
            format!("the `from` of {name} is not an email address"),
        );
    }
}

/// Refuses a campaign's provider whose opt-outs nuncio cannot learn of, if another provider could take over its recipients.
pub(super) fn check_spares(section: &Section<'_, '_>, listed: &[&ProviderEntry]) {
    let all = || listed.iter().map(|it| &it.settings);
    for provider in all() {
        let shares_recipients = |other: &ProviderSettings| {
            let regions = provider.regions.as_ref().zip(other.regions.as_ref());
            other.name != provider.name && regions.is_none_or(|(a, b)| !a.0.is_disjoint(&b.0))
        };
        let keeps_opt_outs = provider.facts.suppression != SuppressionScope::Unknown;
        let reports_them = provider.has_receipts || provider.has_opt_outs_reconciled();
        if keeps_opt_outs && !reports_them && all().any(shares_recipients) {
            let name = &provider.name;
            let or_log = if provider.facts.inbound_texts == InboundTexts::WebhookOrLog {
                "remove its `reconcile_every = false`, "
            } else {
                ""
            };
            section.error(
                "providers",
                format!(
                    "opt-outs at {name} cannot reliably reach nuncio, so a failover would send campaigns to people who \
                     opted out there: {or_log}set up [providers.{name}.receipts], or give the channel one provider. \
                     See docs/guides/suppression.md#opt-outs-and-spares"
                ),
            );
        }
    }
}

/// Requires the `rate` without which a provider's own queue defeats the channel's `send_window`.
pub(super) fn require_rate(section: &Section<'_, '_>, listed: &[&ProviderEntry]) {
    let queueing = listed.iter().find(|it| it.settings.kind == "twilio");
    if let Some(provider) = queueing.filter(|_| !section.is_specified("rate")) {
        section.error(
            "rate",
            format!(
                "is required with a `send_window`: {} accepts texts faster than a number can send them, so they would \
                 leave its queue after the window closes. Set it to the segments that the number can send, such as \
                 \"1/s\". See docs/guides/campaign.md#typical-rates",
                provider.settings.name
            ),
        );
    }
}

/// Reads `from`, unless that is a table.
pub(super) fn sender(
    section: &mut Section<'_, '_>,
    kind: Option<Kind>,
    listed: &[&ProviderEntry],
) -> Option<String> {
    let from = section.optional("from", line)?;
    let smtputf8 = listed.iter().all(|listed| listed.settings.smtputf8);
    let from = mailbox::sender(kind.unwrap_or(Kind::Sms), &from, smtputf8)
        .map_err(|error| section.error("from", error))
        .ok()?;
    check_other_senders(section, listed, &from);
    Some(from)
}

/// A reconciliation ignores the messages of `other_senders`, so our own sender there would hide a leaked key.
fn check_other_senders(section: &Section<'_, '_>, listed: &[&ProviderEntry], from: &str) {
    for provider in listed.iter().filter_map(|it| it.provider.as_ref()) {
        if provider.from.is_none() && mailbox::has_sender(&provider.other_senders, from) {
            let name = &provider.name;
            let remedy = "list only senders of other applications there, or use `shared_senders`";
            section.error(
                "from",
                format!("is in the `other_senders` of {name}: {remedy}"),
            );
        }
    }
}

/// Reads `lease`, which must outlast a request to any of the providers.
pub(super) fn lease(section: &mut Section<'_, '_>, listed: &[&ProviderEntry]) -> Duration {
    let timeouts = listed.iter().map(|listed| listed.settings.request_timeout);
    let request_timeout = timeouts.max().unwrap_or_default();
    let lease = section
        .optional("lease", duration)
        .unwrap_or(request_timeout + LEASE_BEYOND_TIMEOUT);
    if !listed.is_empty() && lease <= request_timeout + LEASE_MARGIN {
        section.error(
            "lease",
            format!(
                "{} must be more than {} longer than the provider's request timeout, {}",
                format_duration(lease),
                format_duration(LEASE_MARGIN),
                format_duration(request_timeout)
            ),
        );
    }
    lease
}

/// Reads `resolve_within`. A failing lookup is abandoned after that time, so the log must have settled by then.
pub(super) fn resolve_within(section: &mut Section<'_, '_>, listed: &[&ProviderEntry]) -> Duration {
    let resolve_within = section
        .optional("resolve_within", duration)
        .unwrap_or(RESOLVE_WITHIN);
    let times = |listed: &&ProviderEntry| listed.settings.capability?.look_up.times();
    let settle = listed
        .iter()
        .filter_map(times)
        .map(|(settle, _)| settle)
        .max();
    if let Some(settle) = settle.filter(|settle| *settle >= resolve_within) {
        section.error("resolve_within", format!(
            "{} must be longer than the provider's settle time, {}, or nuncio gives up before the provider's log is complete",
            format_duration(resolve_within), format_duration(settle)
        ));
    }
    resolve_within
}
