//! Warnings about protections that a file lacks. Each states what following it costs.
//!
//! `amqp_message_id_last` and `decode_ce_headers` are never advised: they change keys, and so resend messages.

use nuncio_config::purpose::{Condition, Purpose};
use nuncio_config::timeout::TIMEOUT_WITHOUT_SPARE;
use nuncio_config::{Channel, Config, LEASE_MARGIN};
use nuncio_domain::duration::format_duration;
use nuncio_domain::evidence::controls::AbsenceTrust;
use nuncio_provider::Provider;
use nuncio_provider::email::EmailFeature;
use nuncio_provider::facts::SuppressionScope;

pub(super) fn warnings(config: &Config) -> Vec<String> {
    let of_file = [
        missing_purposes,
        missing_protections,
        unused_listings,
        short_timeouts,
    ];
    let of_channels = config
        .channels
        .iter()
        .flat_map(|channel| match channel.purpose {
            Some(Purpose::Codes) => for_codes(channel),
            Some(Purpose::Marketing) => for_marketing(channel),
            Some(Purpose::Transactional) | None => Vec::new(),
        });
    of_file
        .iter()
        .filter_map(|advise| advise(config))
        .chain(config.channels.iter().filter_map(|it| missing_rate(it)))
        .chain(of_channels)
        .chain(config.channels.iter().filter_map(|it| visible_copies(it)))
        .chain(config.channels.iter().filter_map(|it| lost_schedule(it)))
        .collect()
}

fn missing_rate(channel: &Channel) -> Option<String> {
    let provider = channel.providers.iter().find(|it| it.kind == "twilio")?;
    (channel.limits.send_window.is_some() && channel.rate.is_none()).then(|| {
        format!(
            "channel {} has a `send_window` but no `rate`. {} accepts texts faster than a number can send them, so they \
             may leave its queue after the window closes, and cannot be cancelled: set the channel's `rate` to the \
             segments that its number can send, such as \"1/s\". See docs/guides/campaign.md",
            channel.name, provider.name
        )
    })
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

fn missing_purposes(config: &Config) -> Option<String> {
    let lacking = config
        .channels
        .iter()
        .filter(|it| !it.effective.is_explicit("purpose"));
    let names = list(lacking.map(|it| it.name.to_string()), ", ")?;
    Some(format!(
        "no `purpose` on {names}: set \"codes\", \"transactional\" or \"marketing\" to get its protections, or \
         `purpose = false`. A purpose may send counted duplicates, erase content, drop reset links or messages over a \
         limit, and change the bytes of a waiting request. Your own settings override it, so also review `policy` \
         and `per_recipient`: see docs/reference/purposes.md"
    ))
}

fn missing_protections(config: &Config) -> Option<String> {
    let is_open = config
        .intake
        .as_ref()
        .is_some_and(|it| it.listen.is_some() && it.callers.is_empty());
    let is_unset = |key| !config.explicit_keys.contains(key);
    let protections = [
        (
            is_unset("retention.prune_every"),
            "`retention.prune_every = \"24h\"` (the ledger stops growing, because it deletes notifications older than \
             `retention.keep`; set `false` if `nuncio prune` does that)",
        ),
        (
            is_unset("retention.quarantine"),
            "`retention.quarantine = \"90d\"` (quarantined messages and their recipients are then deleted, although they \
             were never sent; set `false` to keep them for ever)",
        ),
        (
            is_open && is_unset("intake.local_only"),
            "`intake.local_only = true` (the API, which has no tokens, then refuses requests through a proxy, also \
             your own; set `false` to serve them)",
        ),
        (
            is_unset("suppression.key")
                && is_unset("suppression.key_optional")
                && !erases_content(config),
            "`suppression.key` (a backup then hides who opted out, but no process \
             starts without it; set `suppression.key_optional = true` to do without)",
        ),
        (
            is_unset("suppression.strict_import"),
            "`suppression.strict_import = true` (an ambiguous file of opt-outs is then refused, so give scheduled imports \
             --where or --all-rows first; set `false` to import it with a warning)",
        ),
    ];
    let missing = protections
        .into_iter()
        .filter(|(is_missing, _)| *is_missing);
    let missing = list(missing.map(|(_, text)| text.to_owned()), "; ")?;
    Some(format!(
        "the file lacks protections that `nuncio init` writes: {missing}"
    ))
}

fn unused_listings(config: &Config) -> Option<String> {
    let lacking = |lacks: fn(&Provider) -> bool| {
        let is_free = |it: &Provider| {
            it.adapter
                .listing()
                .is_some_and(|log| !log.properties().is_paid)
        };
        let providers = config
            .providers
            .iter()
            .filter(|it| is_free(it) && lacks(it));
        list(providers.map(|it| it.name.to_string()), ", ")
    };
    let resend = lacking(|it| it.resend_absent.is_none() && it.trust_absence != AbsenceTrust::Never).map(|names| {
        format!(
            "`resend_absent = true` on {names} (a message in doubt that the log lacks is then resent once, even under \
             at-most-once, and arrives twice if the log has delayed only its record)"
        )
    });
    let reconcile = lacking(|it| !it.has_explicit_reconcile).map(|names| {
        format!(
            "`reconcile_every = \"1h\"` on {names} (uncounted copies and a leaked key are then reported, and so are \
             other applications' messages until you set `other_senders` or `shared_senders`)"
        )
    });
    let missing = list(resend.into_iter().chain(reconcile), "; ")?;
    Some(format!(
        "nuncio can list a provider's log at no charge: set {missing}. To do without a setting, set it to `false`"
    ))
}

fn short_timeouts(config: &Config) -> Option<String> {
    let short = config.providers.iter().filter(|provider| {
        let mut used = config.channels.iter().flat_map(|it| &it.providers);
        !provider.has_explicit_timeout
            && provider.request_timeout < TIMEOUT_WITHOUT_SPARE
            && used.any(|it| it.name == provider.name)
            && !config.names.has_spare(&provider.name)
    });
    let names = list(short.map(|it| it.name.to_string()), ", ")?;
    let [timeout, lease, window] = [
        TIMEOUT_WITHOUT_SPARE,
        TIMEOUT_WITHOUT_SPARE + LEASE_MARGIN,
        2 * TIMEOUT_WITHOUT_SPARE,
    ]
    .map(format_duration);
    Some(format!(
        "without a spare, giving up on a slow response only causes doubt and duplicates: set `request_timeout = \
         \"{timeout}\"` on {names}. A hung request or a crash then delays its message for longer. If they are set, \
         `shutdown_grace` must exceed {timeout}, `lease` must exceed {lease}, and `dedupe.window` must be at least {window}"
    ))
}

/// The setting only permits private copies where a provider cannot do otherwise, but its name suggests more.
fn visible_copies(channel: &Channel) -> Option<String> {
    let shows_all = channel.providers.iter().all(|it| it.facts.sends_mime);
    (shows_all && channel.effective.get("private_copies") == true).then(|| {
        format!(
            "`private_copies = true` hides nobody on channel {}: all of its providers can show To and Cc, so recipients \
             see each other. To hide them, put them in `bcc` or send separate messages, and remove the setting",
            channel.name
        )
    })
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
    if !settings.is_explicit("ignores_suppression") {
        warnings.push(format!(
            "channel {name} is for codes, so an opt-out locks a person out: set `ignores_suppression = true`, which \
             also sends to those who opted out or bounced, or `false`"
        ));
    }
    if !settings.is_explicit("hide_content") {
        warnings.push(format!(
            "channel {name} is for codes, and whoever may act in the console can read them: set `hide_content = true`, \
             which also hides providers' error texts there, or `false`"
        ));
    }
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
    if channel.ignores_suppression {
        warnings.push(format!(
            "channel {name} is for marketing and has `ignores_suppression = true`, so its campaigns also go to people who \
             have opted out: remove that setting"
        ));
    }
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
        // An `http` provider has this feature exactly if its template reads `headers`.
        let drops_headers =
            provider.kind == "http" && !provider.adapter.supports(EmailFeature::Sender);
        if drops_headers && channel.consent.unsubscribe_url.is_some() {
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

/// `None` without items.
fn list(items: impl Iterator<Item = String>, separator: &str) -> Option<String> {
    Some(Vec::from_iter(items).join(separator)).filter(|it| !it.is_empty())
}
