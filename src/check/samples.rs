//! Renders each channel's sample events, and warns of the rules, files and blocks that have no effect.

use std::collections::BTreeSet;

use super::CheckReport;
use crate::preview::{self, PreviewInput};
use nuncio_config::{Channel, Config, Sample, SampleResult};
use nuncio_domain::message::notification::{Notification, RenderedBy};
use nuncio_engine::intake::manual;
use nuncio_engine::worker::gate::region_fault;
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
    let (result, RenderedBy { rule, language }, copies) =
        apply_rules(channel, &event, &sample.origin)?;
    if result != sample.expected {
        let (result, expected) = (result.as_str(), sample.expected.as_str());
        return Err(format!(
            "expected to be {expected}, but it would be {result} by {rule}"
        ));
    }
    if result != SampleResult::Skipped {
        check_binding(channel, &sample.origin.routing_key)?;
    }
    if let Some(fault) = copies.iter().find_map(|copy| region_fault(channel, copy)) {
        return Err(format!("it would not be sent: {fault}"));
    }
    check_texts(&copies, &sample.expected_texts)?;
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

/// Also returns the notification of each recipient.
fn apply_rules(
    channel: &Channel,
    event: &str,
    origin: &EventOrigin,
) -> Result<(SampleResult, RenderedBy, Vec<Notification>), String> {
    let rejection = match manual::read(channel, event.as_bytes(), origin.clone()) {
        Ok((_, decoded)) => {
            let copies = decoded.copies();
            let rendered_by = decoded.notification.content.rendered_by;
            return Ok((SampleResult::Sent, rendered_by.unwrap_or_default(), copies));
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
    Ok((result, RenderedBy { rule, language }, Vec::new()))
}

/// Fails if the channel's queue would not get an event with this routing key. Without `bind`, the queue's bindings are
/// unknown. So is an exchange's type: an empty key stands for a fanout, and a topic pattern covers a direct exchange.
fn check_binding(channel: &Channel, routing_key: &str) -> Result<(), String> {
    let words = Vec::from_iter(routing_key.split('.'));
    let is_bound = |pattern: &str| {
        pattern.is_empty() || matches_topic(&Vec::from_iter(pattern.split('.')), &words)
    };
    if channel.bind.is_empty()
        || ["", &*channel.name, &*channel.queue].contains(&routing_key)
        || channel.bind.iter().any(|it| is_bound(&it.routing_key))
    {
        return Ok(());
    }
    Err(format!(
        "it would never arrive, because no entry of `bind` matches the routing key {routing_key:?}: \
         add one, with an empty routing key for a fanout exchange"
    ))
}

/// As in a topic exchange, `*` is one word and `#` is any number of words.
fn matches_topic(pattern: &[&str], words: &[&str]) -> bool {
    match (pattern, words) {
        (["#", rest @ ..], _) => {
            (0..=words.len()).any(|start| matches_topic(rest, &words[start..]))
        }
        ([first, rest @ ..], [word, others @ ..]) => {
            (*first == "*" || first == word) && matches_topic(rest, others)
        }
        _ => pattern.is_empty() && words.is_empty(),
    }
}

/// Ignores the whitespace around a text, which a multi-line TOML string adds.
fn check_texts(copies: &[Notification], expected: &[String]) -> Result<(), String> {
    let texts = BTreeSet::from_iter(copies.iter().map(|copy| {
        let whole = copy.content.with_whole_bodies();
        let text = whole.as_ref().and_then(|it| it.text.as_deref());
        text.unwrap_or_default().trim().to_owned()
    }));
    let expected = BTreeSet::from_iter(expected.iter().map(|it| it.trim().to_owned()));
    if expected.is_empty() || texts == expected {
        return Ok(());
    }
    let texts = Vec::from_iter(texts.iter().map(|text| format!("{text:?}")));
    Err(format!(
        "`expect_text` differs from what would be sent: {}",
        texts.join(" and ")
    ))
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
