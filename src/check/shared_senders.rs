//! Warnings about login codes that share a vendor's suppression list or queue with other messages.

use super::CheckReport;
use super::advice::missing_bulk_stream;
use nuncio_config::{Channel, Config};
use nuncio_domain::limit::Priority;
use nuncio_domain::message::notification::Kind;
use nuncio_domain::policy::Policy;
use nuncio_domain::recipient::mailbox::sender_key;
use nuncio_provider::facts::SuppressionScope;
use nuncio_provider::{Credentials, Provider};

pub(super) fn check(config: &Config, report: &mut CheckReport) {
    for channel in config.channels.iter().filter(|it| is_urgent(it)) {
        for provider in &channel.providers {
            let others = config.channels.iter().map(|it| &**it).filter(|other| {
                other
                    .providers
                    .iter()
                    .any(|its| share_scope((channel, provider), (other, its)))
            });
            let others: Vec<&Channel> = others.collect();
            report
                .warnings
                .extend(shared_list(channel, provider, &others));
            report
                .warnings
                .extend(shared_queue(channel, provider, &others));
            if channel.ignores_suppression
                && provider.facts.suppression == SuppressionScope::SenderList
            {
                let what = format!(
                    "whether the sender of {} has its own opt-out list at {}",
                    channel.name, provider.name
                );
                report.skip(what, "the account's settings assign it");
            }
        }
    }
}

fn is_urgent(channel: &Channel) -> bool {
    channel.ignores_suppression || channel.priority == Priority::High
}

fn shared_list(channel: &Channel, provider: &Provider, others: &[&Channel]) -> Option<String> {
    let blocks = |other: &Channel| channel.ignores_suppression && !other.ignores_suppression;
    // A campaign on the wrong stream has its own advice, which is to move.
    let staying = names(others, |other| {
        blocks(other) && missing_bulk_stream(other, provider).is_none()
    });
    let staying = staying
        .map(|it| format!(". Leave {it} in place, where the opt-outs are"))
        .unwrap_or_default();
    let others = names(others, blocks)?;
    let remedy = match provider.facts.suppression {
        SuppressionScope::Unknown | SuppressionScope::Account => return None,
        SuppressionScope::Sender | SuppressionScope::SenderList => {
            "a new sender (`from`)".to_owned()
        }
        SuppressionScope::Domain { key } | SuppressionScope::Stream { key, .. } => {
            format!("a second provider with a new `{key}`")
        }
    };
    let (name, provider) = (&channel.name, &provider.name);
    Some(format!(
        "channel {name} shares the suppression list of {provider} with {others}, so an opt-out there blocks it in \
         spite of `ignores_suppression`: move {name} to {remedy}{staying}"
    ))
}

fn shared_queue(channel: &Channel, provider: &Provider, others: &[&Channel]) -> Option<String> {
    let campaigns = names(others, |other| {
        let is_campaign = other.consent.category.is_some() || other.policy == Policy::AtMostOnce;
        other.kind == Kind::Sms && is_campaign && !is_urgent(other)
    })?;
    let (name, provider) = (&channel.name, &provider.name);
    Some(format!(
        "channel {name} shares its sender at {provider} with {campaigns}, so it waits behind a campaign in the \
         vendor's queue: move {name} to a new sender. Until then, keep the campaign channel's `rate` below the \
         sender's limit, such as \"45/m\" for one segment a second"
    ))
}

/// The names of the matching channels, if there are any.
fn names(channels: &[&Channel], matches: impl Fn(&Channel) -> bool) -> Option<String> {
    let names = channels.iter().filter(|it| matches(it)).map(|it| &*it.name);
    Some(names.collect::<Vec<_>>().join(", ")).filter(|names| !names.is_empty())
}

/// Whether two channels are in one scope of a vendor's suppression list, and a setting could separate them.
fn share_scope(
    (channel, provider): (&Channel, &Provider),
    (other, its): (&Channel, &Provider),
) -> bool {
    let is_same = |key: &str, default: &str| {
        let [a, b] = [provider, its].map(|it| it.template.as_json().get(key)?.as_str());
        a.unwrap_or(default)
            .eq_ignore_ascii_case(b.unwrap_or(default))
    };
    let token = |it: &Provider| {
        let Credentials::Header(_, token) = it.adapter.credentials_test()?.credentials? else {
            return None;
        };
        Some(token)
    };
    provider.kind == its.kind
        && match provider.facts.suppression {
            SuppressionScope::Unknown | SuppressionScope::Account => false,
            SuppressionScope::Sender | SuppressionScope::SenderList => {
                let sender = channel.sender_at(provider).map(sender_key);
                sender.is_some() && sender == other.sender_at(its).map(sender_key)
            }
            SuppressionScope::Domain { key } => is_same(key, ""),
            SuppressionScope::Stream { key, default, .. } => {
                is_same(key, default) && token(provider) == token(its)
            }
        }
}
