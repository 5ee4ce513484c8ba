//! Warnings about vendors whose handling of senders, unsubscribes or tracking defeats a configuration.

use std::collections::{BTreeMap, BTreeSet};

use super::CheckReport;
use nuncio_config::Config;
use nuncio_domain::message::notification::Kind;
use nuncio_domain::recipient::mailbox::sender_key;
use nuncio_provider::facts::SuppressionScope;

/// Shorter senders are short codes, which a different vendor may host in each country.
const MIN_NUMBER_DIGITS: usize = 9;

pub(super) fn warnings(config: &Config) -> Vec<String> {
    let mut warnings = Vec::new();
    let mut by_sender: BTreeMap<_, Vec<&str>> = BTreeMap::new();
    for channel in &config.channels {
        for provider in &channel.providers {
            // `shared_senders` warns of the others.
            let from = channel
                .sender_at(provider)
                .filter(|_| !channel.ignores_suppression);
            let blocks_sender = channel.kind == Kind::Email
                && provider.facts.suppression == SuppressionScope::Sender;
            if let Some(from) = from.filter(|_| blocks_sender) {
                let channels = by_sender
                    .entry((provider.kind, sender_key(from)))
                    .or_default();
                channels.push(&channel.name);
            }
            if let Some(caveat) = provider.facts.one_click_caveat
                && channel.consent.unsubscribe_url.is_some()
            {
                warnings.push(format!(
                    "channel {} sends one-click links through {}, and {caveat}",
                    channel.name, provider.name
                ));
            }
        }
    }
    for ((vendor, sender), mut channels) in by_sender {
        channels.dedup();
        if channels.len() > 1 {
            warnings.push(format!(
                "channels {} send as {sender} through {vendor}, which blocks that sender for a recipient who \
                 unsubscribes, so an opt-out from one stops them all: give each channel its own `from`",
                channels.join(", ")
            ));
        }
    }
    warnings
}

/// Warns of a phone number that is the sender at several vendors. Sender names can be registered with each.
pub(super) fn shared_numbers(config: &Config) -> Vec<String> {
    let mut by_number: BTreeMap<String, BTreeMap<&str, BTreeSet<&str>>> = BTreeMap::new();
    for channel in &config.channels {
        // The vendor behind an `http` provider is unknown.
        for provider in channel.providers.iter().filter(|it| it.kind != "http") {
            let sender = sender_key(channel.sender_at(provider).unwrap_or_default());
            if sender.len() >= MIN_NUMBER_DIGITS && sender.bytes().all(|it| it.is_ascii_digit()) {
                let vendors = by_number.entry(sender).or_default();
                vendors
                    .entry(provider.kind)
                    .or_default()
                    .insert(&channel.name);
            }
        }
    }
    by_number.retain(|_, vendors| vendors.len() > 1);
    let mut warnings = Vec::new();
    for (number, vendors) in by_number {
        let vendors = vendors.into_iter().map(|(vendor, channels)| {
            format!("{vendor} ({})", Vec::from_iter(channels).join(", "))
        });
        warnings.push(format!(
            "the number {number} is the sender at {}, but only one vendor can host it, and another may refuse its \
             messages: give each provider its own number with `from.PROVIDER`",
            Vec::from_iter(vendors).join(" and ")
        ));
    }
    warnings
}

pub(super) fn list_remaining_tracking(config: &Config, report: &mut CheckReport) {
    for channel in config.channels.iter().filter(|channel| !channel.tracking) {
        for provider in &channel.providers {
            if let Some(permission) = provider.facts.untracked_permission {
                let what = format!(
                    "the permission {permission}, without which {} denies every email of {}",
                    provider.name, channel.name
                );
                report.skip(what, "only sending on that channel would verify it");
            }
            if let Some(tracking) = provider.adapter.remaining_tracking() {
                let what = format!("{tracking} by {} on {}", provider.name, channel.name);
                report.skip(what, "only the account's settings can turn it off");
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use crate::check;
    use nuncio_config as config;

    /// The warnings and untested items of an offline check of the channels `codes` and `news`.
    async fn warnings(kind: &str, news: &str) -> Vec<String> {
        let channel = "kind = \"email\"\npolicy = \"at-most-once\"\nproviders = [\"p\"]";
        let text = format!(
            "[receipts]\nurl = \"https://hooks.example.com\"\n\
             [channels.codes]\n{channel}\nfrom = \"shop@example.com\"\n\
             [channels.news]\n{channel}\ncategory = \"news\"\n{news}\n\
             [providers.p]\nkind = \"{kind}\"\napi_key = \"env:KEY\"\n"
        );
        let env = |name: &str| match name {
            "NUNCIO_DATABASE_URL" => Some("postgres://localhost/nuncio".to_owned()),
            "NUNCIO_AMQP_URL" => Some("amqp://localhost".to_owned()),
            name => (name == "KEY").then(|| "hush".to_owned()),
        };
        let config = config::parse("nuncio.toml", &text, &env);
        let config = config.unwrap_or_else(|errors| panic!("{errors}"));
        let report = check::run(&config, true).await;
        assert!(report.ok);
        let mut warnings = report.warnings;
        warnings.extend(report.not_tested.into_iter().map(|it| it.what));
        let advice = check::advice::warnings(&config);
        warnings.retain(|it| !config.warnings.contains(it) && !advice.contains(it));
        warnings
    }

    #[tokio::test]
    async fn channels_that_share_a_sender_through_brevo_get_a_warning() {
        let shared = "from = \"News <Shop@example.com>\"";
        let found = warnings("brevo", shared).await;
        assert_eq!(found.len(), 1, "{found:?}");
        assert!(found[0].starts_with("channels codes, news send as shop@example.com"));
        let own = "from = \"news@example.com\"";
        assert_eq!(warnings("brevo", own).await, [""; 0]);
        assert_eq!(warnings("resend", shared).await, [""; 0]);
    }

    #[tokio::test]
    async fn tracking_that_only_the_account_can_turn_off_is_listed() {
        let found = warnings("resend", "tracking = false").await;
        assert_eq!(found, ["open and click tracking by p on news"]);
        assert_eq!(warnings("sendgrid", "tracking = false").await, [""; 0]);
    }

    #[tokio::test]
    async fn one_click_links_through_sendgrid_get_a_warning() {
        let one_click = "one_click_unsubscribe = true";
        let found = warnings("sendgrid", one_click).await;
        assert_eq!(found.len(), 1, "{found:?}");
        assert!(found[0].starts_with("channel news sends one-click links through p"));
        assert_eq!(warnings("sendgrid", "").await, [""; 0]);
        assert_eq!(warnings("resend", one_click).await, [""; 0]);
    }
}
