//! `[channels.NAME]`.

mod providers;
mod retries;

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use rlibphonenumber::Region;
use toml_span::value::ValueInner;

use super::effective::EffectiveSettings;
use super::process::amqp_name;
use super::purpose::Purpose;
use super::types::{Channel, ReceiptsConfig};
use super::{ChannelSettings, consent, limits, overrides, purpose, rules, samples};
use nuncio_domain::gate::only_to::OnlyTo;
use nuncio_domain::limit::Priority;
use nuncio_domain::message::attachment::parse_max_total;
use nuncio_domain::message::notification::Kind;
use nuncio_domain::ordering::stream::Ordering;
use nuncio_domain::policy::Policy;
use nuncio_domain::recipient::{self, DefaultRegion};
use nuncio_provider::settings::ProviderEntries;
use nuncio_toml::values::{
    boolean, choice, duration, duration_or_zero, integer, name as check_name, rate, string,
    type_name,
};
use nuncio_toml::{Section, inner};

const KINDS: &[(&str, Kind)] = &[("sms", Kind::Sms), ("email", Kind::Email)];
const POLICIES: &[(&str, Policy)] = &[
    ("at-most-once", Policy::AtMostOnce),
    ("at-least-once", Policy::AtLeastOnce),
];
const ORDERINGS: &[(&str, Ordering)] = &[
    ("latest", Ordering::Latest),
    (
        "strict",
        Ordering::Strict {
            gap_timeout: GAP_TIMEOUT,
        },
    ),
];
const PRIORITIES: &[(&str, Priority)] = &[("normal", Priority::Normal), ("high", Priority::High)];
const QUEUE_TYPES: &[(&str, bool)] = &[("quorum", true), ("classic", false)];

const CONCURRENCY: usize = 64;
/// About an hour of retries with the default backoff.
const MAX_SENDS: u32 = 20;
/// A common gateway limit. A longer SMS is usually a mistake, and every segment is billed.
const MAX_SEGMENTS: u32 = 10;
/// Longer than a lease plus the settle time of most logs. By then a dead worker's rows are usually settled, and a
/// missing message is unlikely to arrive.
const GAP_TIMEOUT: Duration = Duration::from_mins(10);

/// Returns the settings of every channel, and the channels whose providers have their secrets.
pub(super) fn read_all(
    file: &mut Section<'_, '_>,
    providers: &ProviderEntries,
    receipts: Option<&ReceiptsConfig>,
) -> (BTreeMap<String, ChannelSettings>, Vec<Arc<Channel>>) {
    let id_last = file
        .optional("amqp_message_id_last", boolean)
        .unwrap_or(true);
    let Some(all) = file.section("channels") else {
        file.error(
            "channels",
            "at least one channel is required, such as [channels.sms]",
        );
        return Default::default();
    };
    let reading = all.context;
    let section_location = all.own_location();
    let entries = all.entries();
    if entries.is_empty() {
        reading.errors.add(
            &section_location,
            "at least one channel is required, such as [channels.sms]",
        );
    }
    let mut queues = BTreeMap::new();
    let (mut settings, mut channels) = (BTreeMap::new(), Vec::new());
    for (name, location, value) in entries {
        if let Err(message) = check_name(&name) {
            reading.errors.add(&location, message);
        }
        let Some(mut section) = Section::open(reading, location.path, value) else {
            continue;
        };
        let effective = EffectiveSettings::from_file(&section);
        let queue = section
            .optional("queue", amqp_name)
            .unwrap_or_else(|| format!("nuncio.{name}"));
        if let Some(other) = queues.insert(queue.clone(), name.clone()) {
            section.error("queue", format!("channel {other} already reads {queue:?}"));
        }
        let (own, channel) = read(
            &name, queue, section, effective, providers, receipts, id_last,
        );
        settings.insert(name, own);
        channels.extend(channel.map(Arc::new));
    }
    (settings, channels)
}

/// Even an invalid channel has settings, so that it can be paused. Stand-ins replace what could not be read.
fn read(
    name: &str,
    queue: String,
    mut own_section: Section<'_, '_>,
    mut effective: EffectiveSettings,
    entries: &ProviderEntries,
    receipts: Option<&ReceiptsConfig>,
    amqp_message_id_last: bool,
) -> (ChannelSettings, Option<Channel>) {
    let section = &mut own_section;
    let kind = section.required("kind", choice(KINDS));
    let listed = providers::listed(section, entries);
    // First, because a purpose supplies values for the other keys.
    let purpose = purpose::apply(section, &mut effective, &listed, receipts);
    let policy = policy(section, &effective);
    let provider_names = Vec::from_iter(listed.iter().map(|it| it.settings.name.to_string()));
    let overrides = overrides::read(section, kind, &provider_names, entries);
    let providers = providers::usable(section, kind, &listed);
    let (quorum, delivery_limit) = queue_type(section);
    let max_sends = section.optional("max_sends", integer(1..=1000));
    let expires_after = section.optional("expires_after", duration);
    let expires = section.is_specified("expires_after");
    let mut resends = retries::resends(section, policy, max_sends, expires_after);
    resends.spans_lifetime =
        purpose == Some(Purpose::Codes) && !effective.is_explicit("resend.again_at");
    let default_region = section.optional("default_region", region);
    let max_segments = section.optional("max_segments", integer(1..=255));
    let max_segments = max_segments.unwrap_or(MAX_SEGMENTS);
    let consent = consent::read(section, kind, receipts);
    let settings = ChannelSettings {
        name: name.into(),
        kind: kind.unwrap_or(Kind::Email),
        purpose,
        queue,
        bind: rules::bindings(section),
        has_skip_rule: rules::has_skip_rule(section),
        has_timed_rule: rules::has_timed_rule(section),
        key_optional: key_optional(section, policy),
        amqp_message_id_last,
        quorum,
        delivery_limit,
        policy: policy.unwrap_or(Policy::AtMostOnce),
        provider_names,
        concurrency: section
            .optional("concurrency", integer(1..=4096))
            .unwrap_or(CONCURRENCY),
        priority: section
            .optional("priority", choice(PRIORITIES))
            .unwrap_or_default(),
        rate: section.optional("rate", rate),
        lease: providers::lease(section, &listed),
        max_sends: max_sends.unwrap_or(MAX_SENDS),
        schedule: retries::schedule(section, policy),
        resends,
        ordering: ordering(section),
        resolve_within: providers::resolve_within(section, &listed),
        expires_after,
        latest_only: retries::latest_only(section, expires),
        default_region,
        max_segments,
        limits: limits::read(section, kind, max_segments),
        ignores_suppression: consent::ignores_suppression(section, purpose, &consent),
        consent,
        max_attachments: section.optional("max_attachments", attachment_limit),
        tracking: section.optional("tracking", boolean).unwrap_or(true),
        from: providers::sender(section, kind, &listed),
        overrides,
        only_to: only_to(
            section,
            kind,
            default_region.and_then(DefaultRegion::national),
        ),
        same_text_within: section.optional("same_text_within", duration),
        keep_content: section.optional("keep_content", duration_or_zero),
        hide_content: is_on(section, "hide_content"),
    };
    limits::check_per_stream(section, &settings);
    let rules = rules::read(section, &settings);
    let samples = samples::read(section, rules.as_ref());
    if let Some((regions, providers)) = settings.limits.regions.as_ref().zip(providers.as_ref()) {
        limits::check_served(section, regions, providers);
    }
    if purpose == Some(Purpose::Marketing) {
        providers::check_spares(section, &listed);
    }
    if settings.limits.send_window.is_some() {
        providers::require_rate(section, &listed);
    }
    reject_keys_of_other_kind(section, kind);
    own_section.finish();
    if kind == Some(Kind::Sms) {
        recipient::load_plans();
    }
    effective.add_defaults(&settings);
    let providers =
        providers.filter(|providers| !providers.is_empty() && kind.is_some() && policy.is_some());
    let channel = providers.map(|providers| Channel {
        settings: settings.clone(),
        effective: Arc::new(effective),
        providers,
        rules: rules.map(Arc::new),
        samples,
    });
    (settings, channel)
}

fn policy(section: &mut Section<'_, '_>, effective: &EffectiveSettings) -> Option<Policy> {
    // An invalid purpose has its own error.
    if !section.has("policy") && !effective.is_on("purpose") {
        section.error(
            "policy",
            "is missing: set it, or a `purpose` such as \"transactional\"",
        );
    }
    section.optional("policy", choice(POLICIES))
}

/// Whether the queue is a quorum queue, and its delivery limit.
fn queue_type(section: &mut Section<'_, '_>) -> (bool, Option<u32>) {
    let quorum = section
        .optional("queue_type", choice(QUEUE_TYPES))
        .unwrap_or(true);
    let delivery_limit = section.optional("delivery_limit", integer(1..=1_000_000));
    if !quorum && section.is_specified("delivery_limit") {
        section.error(
            "delivery_limit",
            "only applies to queues of type \"quorum\": a classic queue does not count deliveries",
        );
    }
    (quorum, delivery_limit)
}

fn reject_keys_of_other_kind(section: &Section<'_, '_>, kind: Option<Kind>) {
    let (other_kind, keys) = match kind {
        Some(Kind::Sms) => ("email", ["max_attachments", "private_copies", "tracking"]),
        Some(Kind::Email) => ("sms", ["default_region", "max_segments", "regions"]),
        None => return,
    };
    for key in keys.into_iter().filter(|key| section.is_specified(key)) {
        section.error(
            key,
            format!("only applies to channels of kind {other_kind:?}"),
        );
    }
}

/// Reads a flag that is off by default.
fn is_on(section: &mut Section<'_, '_>, key: &'static str) -> bool {
    section.optional(key, boolean).unwrap_or_default()
}

fn attachment_limit(value: ValueInner<'_>) -> Result<usize, String> {
    let ValueInner::String(text) = &value else {
        let found = type_name(&value);
        return Err(format!(
            "expected a size such as \"7MB\" or \"500KB\", found {found}"
        ));
    };
    parse_max_total(text)
}

fn key_optional(section: &mut Section<'_, '_>, policy: Option<Policy>) -> bool {
    let is_on = is_on(section, "key_optional");
    if is_on && policy == Some(Policy::AtMostOnce) {
        section.error(
            "key_optional",
            "needs policy = \"at-least-once\": without a key, a sender's retry is sent again",
        );
    }
    is_on
}

fn only_to(
    section: &mut Section<'_, '_>,
    kind: Option<Kind>,
    region: Option<Region>,
) -> Option<OnlyTo> {
    let entries = section.optional("only_to", recipients)?;
    // Lets production share a file with staging, because a variable must not be empty.
    if entries == ["*"] {
        return None;
    }
    let only_to = OnlyTo::read(kind?, &entries, region);
    only_to
        .map_err(|error| section.error("only_to", error))
        .ok()
}

fn recipients(value: ValueInner<'_>) -> Result<Vec<String>, String> {
    let ValueInner::Array(items) = value else {
        return Err(format!(
            "expected an array, such as [\"+447700900123\"] or [\"example.org\"], found {}",
            type_name(&value)
        ));
    };
    items.into_iter().map(|item| string(inner(item))).collect()
}

fn region(value: ValueInner<'_>) -> Result<DefaultRegion, String> {
    let code = string(value)?;
    DefaultRegion::parse(&code).ok_or_else(|| {
        format!("expected a two-letter region code, such as \"GB\", or \"international\", found {code:?}")
    })
}

fn ordering(section: &mut Section<'_, '_>) -> Option<Ordering> {
    let ordering = section.optional("ordering", choice(ORDERINGS));
    let provided = section.optional("gap_timeout", duration);
    match (ordering, provided) {
        (Some(Ordering::Strict { gap_timeout }), provided) => Some(Ordering::Strict {
            gap_timeout: provided.unwrap_or(gap_timeout),
        }),
        (ordering, provided) => {
            if provided.is_some() {
                section.error("gap_timeout", "only applies to ordering = \"strict\"");
            }
            ordering
        }
    }
}
