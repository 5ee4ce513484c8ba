//! A channel's `purpose`: a table of values for its other keys.
//!
//! The values are inserted before the channel is read, so they are validated like explicit ones, and no worker sees
//! the difference.

use std::time::Duration;

use serde_json::{Map, Value};
use toml_span::value::ValueInner;

use super::effective::{EffectiveSettings, SettingSource};
use super::types::ReceiptsConfig;
use nuncio_domain::duration;
use nuncio_provider::settings::ProviderEntry;
use nuncio_provider::template::as_toml;
pub use nuncio_settings::channel::Purpose;
use nuncio_toml::Section;
use nuncio_toml::values::choice;

/// Every value that a purpose sets. A row's conditions see the file's keys and the rows above it.
///
/// A release may tune the times. It never changes a policy, consent or keys. Any other change needs a row in
/// `docs/operations/upgrading.md`.
pub const PURPOSE_VALUES: &[PurposeValue] = {
    use Condition::*;
    use Preset::*;
    use Purpose::*;
    #[rustfmt::skip]
    const ROWS: &[PurposeValue] = &[
        row(Codes, "policy", Text("at-least-once"), &[]),
        row(Codes, "priority", Text("high"), &[]),
        row(Codes, "expires_after", Text("10m"), &[LongerThan("resend.undelivered_after")]),
        row(Codes, "validity", Expiry, &[Has("expires_after"), ProviderTakesIt]),
        row(Codes, "latest_only", Flag(true), &[Has("expires_after")]),
        row(Codes, "resend.within", Text("20s"), &[Resends, AtLeast("resend.first"), LongerThan("resend.after_error")]),
        row(Codes, "resend.after_error", Text("4s"), &[Resends, NoSpare, ShorterThan("resend.within"), AtLeast("resend.first"), Lacks("max_possible_duplicates"), Lacks("max_sends")]),
        row(Codes, "resend.again_at", List(&["80s", "5m", "450s"]), &[Resends, NoOwnSchedule, Has("resend.within"), BeginsAfter("resend.within")]),
        row(Codes, "resend.undelivered", Flag(true), &[Resends]),
        row(Codes, "resend.undelivered_after", Text("45s"), &[Resends, ShorterThan("expires_after")]),
        row(Codes, "per_recipient", Text("15/h"), &[]),
        row(Codes, "keep_content", Text("1h"), &[]),
        row(Codes, "hide_content", Flag(true), &[]),
        row(Codes, "tracking", Flag(false), &[Email, NoPermissionNeeded]),

        row(Transactional, "policy", Text("at-least-once"), &[]),
        row(Transactional, "resend.within", Text("1m"), &[Resends, AtLeast("resend.first"), LongerThan("resend.after_error")]),
        row(Transactional, "resend.again_at", List(&["3m", "15m", "90m"]), &[Resends, NoOwnSchedule, Has("resend.within"), BeginsAfter("resend.within")]),
        row(Transactional, "resend.undelivered", Flag(true), &[Resends]),
        row(Transactional, "max_attachments", Text("7MB"), &[Email]),
        // Also beside a provider that can show the other recipients, so that each provider can stand in for the other.
        row(Transactional, "private_copies", Flag(true), &[Email, ProviderLacksMime]),

        row(Marketing, "policy", Text("at-most-once"), &[]),
        row(Marketing, "category", Text("marketing"), &[]),
        row(Marketing, "per_recipient", Text("3/d"), &[]),
        row(Marketing, "one_click_unsubscribe", Flag(true), &[Email, Has("category"), HttpsReceipts]),
    ];
    ROWS
};

/// The keys with which a file chooses the number or the times of its resends.
const SCHEDULE_KEYS: [&str; 5] = [
    "max_possible_duplicates",
    "max_sends",
    "resend.after_error",
    "resend.first",
    "resend.longest",
];

/// A purpose's rows of [`PURPOSE_VALUES`].
pub fn values_of(purpose: Purpose) -> impl Iterator<Item = &'static PurposeValue> {
    PURPOSE_VALUES
        .iter()
        .filter(move |it| it.purpose == purpose)
}

/// The value that a purpose gives a key, unless the file sets that key or a condition fails.
pub struct PurposeValue {
    pub purpose: Purpose,
    pub key: &'static str,
    pub preset: Preset,
    pub conditions: &'static [Condition],
}

const fn row(
    purpose: Purpose,
    key: &'static str,
    preset: Preset,
    conditions: &'static [Condition],
) -> PurposeValue {
    PurposeValue {
        purpose,
        key,
        preset,
        conditions,
    }
}

#[derive(Clone, Copy, PartialEq, Eq)]
pub enum Preset {
    Text(&'static str),
    List(&'static [&'static str]),
    Flag(bool),
    /// The channel's `expires_after`, as a table of the providers that take it as a `validity`.
    Expiry,
}

/// What a value needs of its channel. A comparison with a key holds if that key is not set.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Condition {
    Email,
    Resends,
    NoSpare,
    NoOwnSchedule,
    Has(&'static str),
    Lacks(&'static str),
    ShorterThan(&'static str),
    LongerThan(&'static str),
    AtLeast(&'static str),
    BeginsAfter(&'static str),
    ProviderTakesIt,
    ProviderLacksMime,
    NoPermissionNeeded,
    HttpsReceipts,
}

impl Condition {
    /// A clause that follows "if".
    #[must_use]
    pub fn describe(self) -> String {
        match self {
            Self::Email => "the channel sends email".into(),
            Self::Resends => "the channel may resend in doubt".into(),
            Self::NoSpare => "the channel has no spare".into(),
            Self::NoOwnSchedule => {
                format!("the file sets none of `{}`", SCHEDULE_KEYS.join("`, `"))
            }
            Self::Has(key) => format!("the channel has `{key}`"),
            Self::Lacks(key) => format!("the channel has no `{key}`"),
            Self::ShorterThan(key) => format!("it is shorter than `{key}`"),
            Self::LongerThan(key) => format!("it is longer than `{key}`"),
            Self::AtLeast(key) => format!("it is at least `{key}`"),
            Self::BeginsAfter(key) => format!("it begins later than `{key}`"),
            Self::ProviderTakesIt => {
                "the provider supports and advises that time, and has no `validity` of its own"
                    .into()
            }
            Self::ProviderLacksMime => "a provider can send only private copies".into(),
            Self::NoPermissionNeeded => "no provider needs a permission for it, as SES does".into(),
            Self::HttpsReceipts => "`receipts.url` is an https:// URL".into(),
        }
    }

    /// A clause that follows "left out because".
    #[must_use]
    pub fn describe_unmet(self) -> String {
        match self {
            Self::Email => "the channel sends SMS".into(),
            Self::Resends => "the channel never resends in doubt".into(),
            Self::NoSpare => "the channel has a spare".into(),
            Self::NoOwnSchedule => "the file sets its own number or times of resends".into(),
            Self::Has(key) => Self::Lacks(key).describe(),
            Self::Lacks(key) => Self::Has(key).describe(),
            Self::ShorterThan(key) => format!("it would not be shorter than `{key}`"),
            Self::LongerThan(key) => format!("it would not be longer than `{key}`"),
            Self::AtLeast(key) => format!("it would be shorter than `{key}`"),
            Self::BeginsAfter(key) => format!("it would not begin later than `{key}`"),
            Self::ProviderTakesIt => {
                "each provider has its own `validity`, or does not support or advise that time"
                    .into()
            }
            Self::ProviderLacksMime => "every provider can show the other recipients".into(),
            Self::NoPermissionNeeded => "a provider needs a permission for it".into(),
            Self::HttpsReceipts => "`receipts.url` is not an https:// URL".into(),
        }
    }
}

/// Reads `purpose`, and inserts its values into the section. `settings` has the file's keys, and gains the purpose's.
pub(super) fn apply(
    section: &mut Section<'_, '_>,
    settings: &mut EffectiveSettings,
    providers: &[&ProviderEntry],
    receipts: Option<&ReceiptsConfig>,
) -> Option<Purpose> {
    let purpose = section.optional("purpose", parse)??;
    for row in PURPOSE_VALUES {
        // A policy cannot be off, and for the others `false` differs from an absent key.
        let keeps_false = ["policy", "private_copies", "tracking"].contains(&row.key);
        if settings.is_off(row.key) && !keeps_false {
            section.replace(row.key, None);
        }
    }
    for row in values_of(purpose) {
        if settings.is_explicit(row.key) {
            continue;
        }
        let channel = ChannelFacts {
            settings,
            providers,
            receipts,
        };
        let value = match row.preset {
            Preset::Text(text) => text.into(),
            Preset::List(items) => items.into(),
            Preset::Flag(flag) => flag.into(),
            Preset::Expiry => channel.validities().into(),
        };
        if let Some(unmet) = row
            .conditions
            .iter()
            .find(|it| !channel.meets(**it, &value))
        {
            settings.left_out.insert(row.key, *unmet);
        } else {
            section.replace(row.key, Some(as_toml(value.clone())));
            settings.add(row.key, value, SettingSource::Purpose);
        }
    }
    Some(purpose)
}

fn parse(value: ValueInner<'_>) -> Result<Option<Purpose>, String> {
    match value.as_bool() {
        Some(false) => Ok(None),
        Some(true) => Err("expected a name such as \"codes\", or false".into()),
        None => choice(Purpose::NAMES)(value).map(Some),
    }
}

struct ChannelFacts<'a> {
    settings: &'a EffectiveSettings,
    providers: &'a [&'a ProviderEntry],
    receipts: Option<&'a ReceiptsConfig>,
}

impl ChannelFacts<'_> {
    fn meets(&self, condition: Condition, value: &Value) -> bool {
        let settings = self.settings;
        let compare = |key| Some(as_duration(value)?.cmp(&as_duration(settings.get(key))?));
        let mut vendors = self.providers.iter().map(|it| it.settings.facts);
        match condition {
            Condition::Email => settings.get("kind") == "email",
            Condition::Resends => {
                settings.get("policy") == "at-least-once"
                    && settings.get("max_possible_duplicates") != 0
                    && settings.get("max_sends") != 1
            }
            Condition::NoSpare => self.providers.len() == 1,
            Condition::NoOwnSchedule => !SCHEDULE_KEYS.iter().any(|key| settings.is_explicit(key)),
            Condition::Has(key) => settings.is_on(key),
            Condition::Lacks(key) => !settings.is_on(key),
            Condition::ShorterThan(key) => compare(key).is_none_or(|it| it.is_lt()),
            Condition::LongerThan(key) => compare(key).is_none_or(|it| it.is_gt()),
            Condition::AtLeast(key) => compare(key).is_none_or(|it| it.is_ge()),
            Condition::BeginsAfter(key) => self.meets(Condition::LongerThan(key), &value[0]),
            Condition::ProviderTakesIt => value.as_object().is_some_and(|it| !it.is_empty()),
            Condition::ProviderLacksMime => vendors.any(|it| !it.sends_mime),
            Condition::NoPermissionNeeded => vendors.all(|it| it.untracked_permission.is_none()),
            Condition::HttpsReceipts => self.receipts.is_some_and(|it| it.url.scheme() == "https"),
        }
    }

    fn validities(&self) -> Map<String, Value> {
        let expiry = self.settings.get("expires_after");
        let of_provider = |entry: &&ProviderEntry| {
            let provider = &entry.settings;
            let limits = provider.facts.validity.as_ref()?;
            let seconds = limits.check(as_duration(expiry)?).ok()?;
            (seconds >= limits.advised_min && provider.validity.is_none())
                .then(|| (provider.name.to_string(), expiry.clone()))
        };
        self.providers.iter().filter_map(of_provider).collect()
    }
}

fn as_duration(value: &Value) -> Option<Duration> {
    duration::parse(value.as_str()?).ok()
}
