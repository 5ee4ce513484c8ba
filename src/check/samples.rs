//! Renders each channel's sample events, and warns of the rules, files and blocks that have no effect.

use std::collections::BTreeSet;

use super::CheckReport;
use crate::preview::{self, PreviewInput};
use nuncio_config::{Channel, Config, Sample, SampleResult};
use nuncio_domain::message::notification::RenderedBy;
use nuncio_engine::intake::manual;
use nuncio_rules::{EventOrigin, Rules, advice, unused};

pub(super) fn check(config: &Config, report: &mut CheckReport) {
    let mut all_rules = Vec::new();
    for channel in &config.channels {
        if let Some(rules) = &channel.rules {
            check_samples(config, channel, rules, report);
            report.warnings.extend(advice::warnings(rules));
            all_rules.push(&**rules);
        }
    }
    report.warnings.extend(unused::warnings(&all_rules));
}

fn check_samples(config: &Config, channel: &Channel, rules: &Rules, report: &mut CheckReport) {
    if channel.samples.is_empty() {
        let name = &channel.name;
        return report.warnings.push(format!(
            "channels.{name}: its rules are untested: add [[channels.{name}.samples]] with file = \"event.json\" \
             for each type of event, and `check` renders them in every language"
        ));
    }
    // `None` once a sample has failed: it may be the one that was meant for a rule.
    let mut reached = Some(BTreeSet::new());
    for sample in &channel.samples {
        let mut what = format!("the sample {}", sample.location);
        let result = run(config, channel, rules, sample);
        match &result {
            Ok(passed) => {
                what += &format!(", {} by {}", sample.expected.as_str(), passed.rule);
                what.extend(passed.describe_languages());
                if let Some(reached) = &mut reached {
                    reached.insert(passed.rule.clone());
                }
            }
            Err(_) => reached = None,
        }
        report.record(what, result.map(drop));
    }
    for rule in &rules.rules {
        if reached
            .as_ref()
            .is_some_and(|it| !it.contains(&rule.location))
        {
            let warning = format!("no sample reaches the rule {}", rule.location);
            report.warnings.push(warning);
        }
    }
}

/// A sample that had the expected result.
struct PassedSample {
    /// The location of its rule.
    rule: String,
    /// The one that the event chose.
    language: String,
    other_languages: Vec<String>,
}

impl PassedSample {
    fn describe_languages(&self) -> Option<String> {
        let others = Vec::from_iter(self.other_languages.iter().map(|it| language_name(it)));
        let own = language_name(&self.language);
        (!others.is_empty()).then(|| format!(" in {own}; also renders in {}", others.join(", ")))
    }
}

fn run(
    config: &Config,
    channel: &Channel,
    rules: &Rules,
    sample: &Sample,
) -> Result<PassedSample, String> {
    let event = sample.read_event()?;
    let (result, RenderedBy { rule, language }) = apply_rules(channel, &event, &sample.origin)?;
    if result != sample.expected {
        let (result, expected) = (result.as_str(), sample.expected.as_str());
        return Err(format!(
            "expected to be {expected}, but it would be {result} by {rule}"
        ));
    }
    let matched = rules.rules.iter().find(|it| it.location == rule);
    let sending = matched.filter(|_| result == SampleResult::Sent);
    let languages = sending.map_or(Vec::new(), |rule| rules.possible_languages(rule));
    for language in &languages {
        let input = PreviewInput {
            message: Some(event.as_bytes()),
            origin: EventOrigin {
                forced_language: Some(language.clone()),
                ..sample.origin.clone()
            },
            ..PreviewInput::default()
        };
        preview::run(config, channel, &input)
            .map_err(|error| format!("in {}, {error}", language_name(language)))?;
    }
    Ok(PassedSample {
        rule,
        other_languages: languages.into_iter().filter(|it| *it != language).collect(),
        language,
    })
}

fn apply_rules(
    channel: &Channel,
    event: &str,
    origin: &EventOrigin,
) -> Result<(SampleResult, RenderedBy), String> {
    let rejection = match manual::read(channel, event.as_bytes(), origin.clone()) {
        Ok((_, decoded)) => {
            let rendered_by = decoded.notification.content.rendered_by;
            return Ok((SampleResult::Sent, rendered_by.unwrap_or_default()));
        }
        Err(rejection) => rejection,
    };
    let result = if rejection.is_skip() {
        SampleResult::Skipped
    } else if rejection.cancelled_key().is_some() {
        SampleResult::Cancelled
    } else {
        return Err(format!("it {}", manual::quarantined(&rejection)));
    };
    let (rule, language) = (rejection.detail, String::new());
    Ok((result, RenderedBy { rule, language }))
}

fn language_name(tag: &str) -> &str {
    if tag.is_empty() {
        "the default language"
    } else {
        tag
    }
}

#[cfg(test)]
#[path = "samples_tests.rs"]
mod tests;
