//! The list's filter in a URL or form.

use std::collections::BTreeMap;

use serde_json::Value;

use super::retry::form_values;
use crate::decide::invalid;
use crate::render::links;
use crate::render::page::ConsoleError;
use nuncio_config::ConfiguredNames;
use nuncio_domain::evidence::receipt::Delivery;
use nuncio_domain::phase::Phase;
use nuncio_health::list::apply_default_range;
use nuncio_ledger::query::filter::Filter;
use nuncio_ops::bulk::includes_resendable;
use nuncio_ops::filter::{self, FilterField, NOTIFICATIONS};

/// Selects every phase. A filter without a phase selects stuck notifications instead.
pub const ANY_PHASE: (&str, &str) = ("phase", "any");

/// The filter fields that a URL may have. A recipient would stay in the browser's history: the search page takes those.
pub fn url_fields() -> impl Iterator<Item = (String, &'static FilterField)> {
    let fields = filter::fields(NOTIFICATIONS).filter(|field| field.flag != "to");
    fields.map(|field| (field.flag.replace('-', "_"), field))
}

pub fn is_filter_field(name: &str) -> bool {
    url_fields().any(|(known, _)| known == name)
}

/// The filter in a URL or form. Without a phase or delivery status it selects stuck notifications.
#[derive(Default)]
pub struct ListQuery {
    /// Names and values as they were typed.
    given: Vec<(String, String)>,
    typed: Filter,
}

impl ListQuery {
    /// Ignores empty and unknown fields.
    pub fn parse<'f>(
        fields: impl Iterator<Item = (&'f str, &'f str)>,
    ) -> Result<Self, ConsoleError> {
        let mut query = Self::default();
        for (name, value) in fields.map(|(name, value)| (name, value.trim())) {
            let field = url_fields().find(|(known, _)| known == name);
            if let Some((name, field)) = field.filter(|_| !value.is_empty()) {
                match (&*name, value) == ANY_PHASE {
                    true => (query.typed.phases, query.typed.subset) = (Phase::ALL.into(), None),
                    false => (field.set)(&mut query.typed, value)
                        .map_err(|error| invalid(&name, &error))?,
                }
                query.given.push((name, value.to_owned()));
            }
        }
        // Stuck notifications have no error code, and are few of an incident's.
        if (query.has("error") || query.has("incident"))
            && !query.has("phase")
            && !query.has("delivery")
        {
            query.typed.phases = Phase::ALL.into();
            query.given.push((ANY_PHASE.0.into(), ANY_PHASE.1.into()));
        }
        Ok(query)
    }

    fn has(&self, field: &str) -> bool {
        self.fields().any(|(name, _)| name == field)
    }

    pub fn fields(&self) -> impl Iterator<Item = (&str, &str)> {
        self.given.iter().map(|(name, value)| (&**name, &**value))
    }

    /// The URL of the list.
    pub fn href(&self) -> String {
        links::list(&self.fields().collect::<Vec<_>>())
    }

    /// The filter without the default period, for exports.
    pub fn whole_filter(&self, names: &ConfiguredNames) -> Result<Filter, ConsoleError> {
        let mut filter = filter::normalize(self.typed.clone(), names)?;
        filter.stuck = filter.phases.is_empty() && filter.deliveries.is_empty();
        Ok(filter)
    }

    /// The filter of the list on the page.
    pub fn filter(&self, names: &ConfiguredNames) -> Result<Filter, ConsoleError> {
        let mut filter = self.whole_filter(names)?;
        apply_default_range(&mut filter);
        Ok(filter)
    }

    /// The filter of a cancel. With any phase, it is that of `nuncio cancel` without `--phase`, and has no default period.
    pub fn cancel_filter(&self, names: &ConfiguredNames) -> Result<Filter, ConsoleError> {
        if !self.fields().any(|field| field == ANY_PHASE) {
            return self.filter(names);
        }
        Ok(Filter {
            phases: Vec::new(),
            ..self.whole_filter(names)?
        })
    }

    /// The typed values for the form.
    pub fn form_values(&self) -> BTreeMap<&str, Value> {
        form_values(self.fields())
    }

    /// The decisions that are possible for this list.
    pub fn decisions(&self) -> Vec<&'static str> {
        let phases = &self.typed.phases;
        let has = |phase| phases.contains(&phase);
        if !self.typed.deliveries.is_empty() {
            let has_bounces = self.typed.deliveries.contains(&Delivery::Bounced);
            return match phases.is_empty() || has(Phase::Sent) {
                true if has_bounces => vec!["lift_bounces", "resend"],
                true => vec!["resend"],
                false => Vec::new(),
            };
        }
        if self.fields().any(|field| field == ANY_PHASE) {
            return vec!["cancel"];
        }
        let mut all = Vec::new();
        if phases.is_empty() || has(Phase::Parked) || has(Phase::Sending) {
            all.push("sent");
            if phases.is_empty() || has(Phase::Parked) {
                all.push("resend");
            }
            all.push("close");
        }
        if has(Phase::Failed) && !has(Phase::Parked) || *phases == [Phase::Suppressed] {
            all.extend(["resend", "lift_bounces"]);
        }
        if has(Phase::Queued) || has(Phase::Sent) && includes_resendable(&self.typed) {
            all.push("cancel");
        }
        all
    }
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    fn query(fields: &[(&str, &str)]) -> ListQuery {
        let query = ListQuery::parse(fields.iter().copied());
        query.unwrap_or_else(|_| panic!("{fields:?} cannot be read"))
    }

    #[test]
    fn a_list_offers_the_decisions_that_its_phases_allow() {
        for (fields, expected) in [
            (&[("channel", "sms")][..], &["sent", "resend", "close"][..]),
            (&[("phase", "parked")], &["sent", "resend", "close"]),
            (&[("phase", "sending")], &["sent", "close"]),
            (&[("phase", "queued")], &["cancel"]),
            (&[("phase", "sent")], &["cancel"]),
            (&[("phase", "resend_waiting")], &["cancel"]),
            (&[("phase", "sent_twice")], &[]),
            (&[("phase", "any")], &["cancel"]),
            (&[("phase", "failed")], &["resend", "lift_bounces"]),
            (&[("phase", "suppressed")], &["resend", "lift_bounces"]),
            (&[("delivery", "bounced")], &["lift_bounces", "resend"]),
            (&[("delivery", "undelivered")], &["resend"]),
        ] {
            assert_eq!(query(fields).decisions(), expected, "{fields:?}");
        }
    }

    #[test]
    fn a_url_takes_the_filter_flags_except_for_files_and_recipients() {
        let fields = [
            ("phase", "queued"),
            ("metadata", "campaign=spring"),
            ("metadata", "team=a b"),
            ("key_prefix", " "),
            ("keys", "/etc/hostname"),
            ("to", "+442079460018"),
        ];
        let query = query(&fields);
        let filter = query.filter(&ConfiguredNames::default());
        let filter = filter.unwrap_or_else(|_| panic!("it is one"));
        assert_eq!((filter.stuck, filter.to, filter.ids), (false, None, None));
        assert_eq!(filter.metadata.len(), 2);
        assert_eq!(
            json!(query.form_values()),
            json!({ "phase": "queued", "metadata": ["campaign=spring", "team=a b"] })
        );
        for invalid in [
            &[("phase", "gone")][..],
            &[("phase", "lost,sent")],
            &[("phase", "sent"), ("phase", "due")],
            &[("phase", "--yes")],
            &[("channel", "a"), ("channel", "b")],
        ] {
            assert!(
                ListQuery::parse(invalid.iter().copied()).is_err(),
                "{invalid:?}"
            );
        }
    }
}
