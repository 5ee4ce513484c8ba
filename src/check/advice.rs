//! Warnings about mistakes in a file, and about decisions that only its authors can make.

use nuncio_config::purpose::{Condition, Purpose};
use nuncio_config::{Channel, Config};
use nuncio_provider::Provider;
use nuncio_provider::facts::SuppressionScope;

pub(super) fn warnings(config: &Config) -> Vec<String> {
    let of_channels = config
        .channels
        .iter()
        .flat_map(|channel| match channel.purpose {
            Some(Purpose::Codes) => for_codes(channel),
            Some(Purpose::Marketing) => for_marketing(channel),
            Some(Purpose::Transactional) | None => Vec::new(),
        });
    (open_decisions(config).into_iter())
        .chain(of_channels)
        .chain(config.channels.iter().filter_map(|it| lost_schedule(it)))
        .collect()
}

fn erases_content(config: &Config) -> bool {
    config.channels.iter().any(|it| it.keep_content.is_some())
}

/// It cannot be declined, because the file promises an erasure that is incomplete.
pub(super) fn guessable_codes(config: &Config) -> Option<String> {
    let is_reported = config
        .warnings
        .iter()
        .any(|text| text.starts_with("suppression.key:"));
    (erases_content(config) && config.suppression_key.is_empty() && !is_reported).then(|| {
        "`keep_content` is set without `suppression.key`, so anyone with a copy of the database can find an erased code \
         by hashing every possible one. `purpose = \"codes\"` sets it too. Add the key, which `suppression.key_optional` \
         does not replace: see docs/guides/suppression.md"
            .to_owned()
    })
}

/// No default suits these settings: they delete data, or need a secret.
fn open_decisions(config: &Config) -> Option<String> {
    let is_unset = |key| !config.explicit_keys.contains(key);
    let decisions = [
        (
            is_unset("retention.prune_every"),
            "`retention.prune_every` (\"24h\" deletes notifications older than `retention.keep`; with `false`, the ledger \
             grows until you run `nuncio prune`)",
        ),
        (
            is_unset("retention.quarantine"),
            "`retention.quarantine` (\"90d\" deletes quarantined messages, although they were never sent; `false` keeps \
             them for ever)",
        ),
        (
            is_unset("suppression.key")
                && is_unset("suppression.key_optional")
                && !erases_content(config),
            "`suppression.key` (a backup then hides who opted out, but no process starts without it; set \
             `suppression.key_optional = true` to do without)",
        ),
    ];
    let open = decisions.into_iter().filter(|(is_open, _)| *is_open);
    let open = Vec::from_iter(open.map(|(_, text)| text));
    (!open.is_empty()).then(|| format!("choose a value for {}", open.join("; ")))
}

/// A file that limits the number of resends, or turns their deadline off, has chosen to do without the purpose's list.
/// One that sets a time has not.
fn lost_schedule(channel: &Channel) -> Option<String> {
    let settings = &channel.effective;
    let is_lost = matches!(
        settings.left_out.get("resend.again_at"),
        Some(Condition::NoOwnSchedule | Condition::BeginsAfter(_))
    );
    let is_chosen = [
        "max_possible_duplicates",
        "max_sends",
        "resend.first",
        "resend.longest",
    ]
    .iter()
    .any(|name| settings.is_explicit(name));
    let is_off = settings.get("resend.within") == false;
    (is_lost && !is_chosen && !is_off).then(|| {
        format!(
            "channel {} sets the time of its first resend, so its purpose's later times do not apply, and a second resend \
             can wait for an hour: list the times in `resend.again_at`, or set it to `false`",
            channel.name
        )
    })
}

fn for_codes(channel: &Channel) -> Vec<String> {
    let (name, settings) = (&channel.name, &channel.effective);
    let mut warnings = Vec::new();
    let permission = channel
        .providers
        .iter()
        .find_map(|it| it.facts.untracked_permission);
    if let Some(permission) = permission.filter(|_| !settings.is_explicit("tracking")) {
        warnings.push(format!(
            "channel {name} is for codes, and click tracking may rewrite its links: allow {permission}, and then set \
             `tracking = false`. Without that permission, every email is then denied"
        ));
    }
    if let Some(unmet) = settings.left_out.get("expires_after") {
        warnings.push(format!(
            "channel {name} sends stale codes, because its purpose's expiry applies only if {}: set `expires_after`, \
             which drops late messages",
            unmet.describe()
        ));
    }
    warnings
}

fn for_marketing(channel: &Channel) -> Vec<String> {
    let name = &channel.name;
    let mut warnings = Vec::new();
    let unmet = channel.effective.left_out.get("one_click_unsubscribe");
    // A vendor's stream for campaigns adds its own unsubscribe headers.
    let has_vendor_links = channel.providers.iter().all(|provider| {
        matches!(provider.facts.suppression, SuppressionScope::Stream { .. })
            && missing_bulk_stream(channel, provider).is_none()
    });
    if let Some(unmet) = unmet.filter(|it| **it != Condition::Email && !has_vendor_links) {
        warnings.push(format!(
            "channel {name} sends campaigns without one-click unsubscribe, which mailboxes require of bulk senders. It \
             is added if {}, and nuncio must then stay reachable for the links. If the emails have their own, set \
             `one_click_unsubscribe = false`",
            unmet.describe()
        ));
    }
    for provider in &channel.providers {
        if provider.adapter.omits_headers() && channel.consent.unsubscribe_url.is_some() {
            warnings.push(format!(
                "channel {name} sends campaigns without one-click unsubscribe, because the request of {} lacks \
                 `{{{{ headers }}}}`: add it, which also forwards the producers' headers",
                provider.name
            ));
        }
        warnings.extend(missing_bulk_stream(channel, provider).map(|setting| {
            format!(
                "channel {name} sends campaigns on the transactional stream of {}, and needs a second provider with \
                 `{setting}`. Opt-outs are kept by stream, so moving at once would reach people who opted out: first \
                 import the old stream's with `nuncio suppress add --file`, give the new stream its webhook, and then \
                 move the channel",
                provider.name
            )
        }));
    }
    warnings
}

/// The setting that a campaign needs, if it is on its vendor's transactional stream.
pub(super) fn missing_bulk_stream(channel: &Channel, provider: &Provider) -> Option<String> {
    let SuppressionScope::Stream { key, default, bulk } = provider.facts.suppression else {
        return None;
    };
    let stream = provider
        .template
        .as_json()
        .get(key)
        .and_then(|it| it.as_str());
    let is_default = stream.is_none_or(|it| it.eq_ignore_ascii_case(default));
    (is_default && channel.purpose == Some(Purpose::Marketing)).then(|| format!("{key} = {bulk:?}"))
}
