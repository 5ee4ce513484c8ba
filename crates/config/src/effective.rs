//! A channel's effective settings by key, and where each comes from. `nuncio check` shows them.

use std::collections::{BTreeMap, BTreeSet};

use serde::Serialize;
use serde_json::Value;

use super::ChannelSettings;
use super::purpose::Condition;
use nuncio_domain::duration::format_duration;
use nuncio_domain::message::notification::Kind;
use nuncio_domain::ordering::stream::Ordering;
use nuncio_domain::policy::Policy;
use nuncio_provider::template::as_json;
use nuncio_toml::Section;

/// Tables whose keys are settings of their own.
const NESTED: [&str; 2] = ["resend", "retry"];
/// Only the number of their entries is kept: they hold recipients and content.
const COUNTED: [&str; 4] = ["only_to", "rules", "samples", "vars"];

#[derive(Default)]
pub struct EffectiveSettings {
    /// A key that is absent is off.
    pub values: BTreeMap<String, EffectiveSetting>,
    /// The purpose's keys that do not suit the channel, each with the condition that failed.
    pub left_out: BTreeMap<&'static str, Condition>,
}

#[derive(Clone, Serialize)]
pub struct EffectiveSetting {
    pub value: Value,
    pub source: SettingSource,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize)]
#[serde(rename_all = "lowercase")]
pub enum SettingSource {
    File,
    Purpose,
    Default,
}

impl EffectiveSettings {
    /// The file's keys. Call it before any is consumed.
    pub(super) fn from_file(section: &Section<'_, '_>) -> Self {
        let mut settings = Self::default();
        let mut add = |key: &str, value| settings.add(key, value, SettingSource::File);
        for (key, value) in &section.table {
            match (&*key.name, as_json(value)) {
                (key, Value::Object(table)) if NESTED.contains(&key) => {
                    for (name, value) in table {
                        add(&format!("{key}.{name}"), value);
                    }
                }
                (key, Value::Object(table)) if COUNTED.contains(&key) => {
                    add(key, count(table.len()))
                }
                (key, Value::Array(items)) if COUNTED.contains(&key) && items != ["*"] => {
                    add(key, count(items.len()))
                }
                (key, value) => add(key, value),
            }
        }
        settings
    }

    /// Keeps an earlier value.
    pub(super) fn add(&mut self, key: &str, value: Value, source: SettingSource) {
        self.values
            .entry(key.to_owned())
            .or_insert(EffectiveSetting { value, source });
    }

    /// Adds the keys that act on this channel without being set.
    pub(super) fn add_defaults(&mut self, channel: &ChannelSettings) {
        let mut add = |key, value| self.add(key, value, SettingSource::Default);
        let time = |span| Value::from(format_duration(span));
        add("queue", channel.queue.clone().into());
        add("queue_type", "quorum".into());
        add("priority", "normal".into());
        add("concurrency", channel.concurrency.into());
        add("max_sends", channel.max_sends.into());
        add("lease", time(channel.lease));
        add("resolve_within", time(channel.resolve_within));
        add("retry.first", time(channel.schedule.first));
        add("retry.longest", time(channel.schedule.longest));
        add(
            "retry.longest_asked",
            time(channel.schedule.max_retry_after),
        );
        if channel.policy == Policy::AtLeastOnce {
            add("max_possible_duplicates", channel.resends.max.into());
            add("resend.first", time(channel.resends.first));
            add("resend.longest", time(channel.resends.longest));
        }
        if let Some(Ordering::Strict { gap_timeout }) = channel.ordering {
            add("gap_timeout", time(gap_timeout));
        }
        if channel.kind == Kind::Sms {
            add("max_segments", channel.max_segments.into());
            add("stop_scope", "all".into());
        } else {
            add("tracking", channel.tracking.into());
            add("complaint_scope", "all".into());
        }
    }

    /// `Null` if the key is absent.
    pub fn get(&self, key: &str) -> &Value {
        self.values.get(key).map_or(&Value::Null, |it| &it.value)
    }

    /// Whether the file sets the key, even to `false`.
    pub fn is_explicit(&self, key: &str) -> bool {
        self.values
            .get(key)
            .is_some_and(|it| it.source == SettingSource::File)
    }

    pub(super) fn is_on(&self, key: &str) -> bool {
        self.values.contains_key(key) && !self.is_off(key)
    }

    pub(super) fn is_off(&self, key: &str) -> bool {
        self.get(key).as_bool() == Some(false)
    }
}

/// See [`super::Config::explicit_keys`].
pub(super) fn explicit_keys(file: &Section<'_, '_>) -> BTreeSet<String> {
    file.table
        .iter()
        .filter_map(|(name, value)| Some((name, value.as_table()?)))
        .flat_map(|(name, table)| table.keys().map(move |key| format!("{name}.{key}")))
        .collect()
}

fn count(entries: usize) -> Value {
    match entries {
        0 => false.into(),
        _ => serde_json::json!({ "entries": entries }),
    }
}
