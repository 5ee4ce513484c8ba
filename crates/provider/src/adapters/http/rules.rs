//! Classifies a response: by the configured rules first, then by HTTP semantics.

use std::ops::RangeInclusive;

use crate::Response;
use crate::response::clean_id;
use nuncio_domain::send::outcome::{Doubt, NotSent, Outcome};
use nuncio_toml::{Section, values};

use super::conditions::{Conditions, FailedCondition, ParsedResponse, status};
use super::extract::Extractor;

/// A rule's `means`.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Means {
    Accepted,
    Already,
    Refused,
    OptedOut,
    NotSent(NotSent),
    Unknown(Doubt),
}

const MEANS: &[(&str, Means)] = &[
    ("accepted", Means::Accepted),
    ("already", Means::Already),
    ("refused", Means::Refused),
    ("opted-out", Means::OptedOut),
    ("not-processed", Means::NotSent(NotSent::NotProcessed)),
    ("throttled", Means::NotSent(NotSent::Throttled)),
    ("account", Means::NotSent(NotSent::Account)),
    ("in-progress", Means::Unknown(Doubt::InProgress)),
    ("mismatch", Means::Unknown(Doubt::KeyMismatch)),
    ("replayed-failure", Means::Unknown(Doubt::ReplayedFailure)),
    ("unknown", Means::Unknown(Doubt::ServerError)),
];

/// The rules, in order, and the statuses that the provider documents as "not processed".
pub(super) struct ResponseRules {
    rules: Vec<Rule>,
    not_processed: Vec<RangeInclusive<u16>>,
}

struct Rule {
    conditions: Conditions,
    means: Means,
    id: Option<Extractor>,
    detail: Option<Extractor>,
    error_code: Option<Extractor>,
}

impl ResponseRules {
    /// Reads `answers` and `not_processed`.
    pub(super) fn read(section: &mut Section<'_, '_>) -> Option<Self> {
        let not_processed = section.optional("not_processed", |value| {
            values::one_or_more(value, refusal_status)
        });
        let sections = section.sections("answers");
        let rules: Vec<_> = sections.into_iter().map(Rule::read).collect();
        if !rules
            .iter()
            .flatten()
            .any(|rule| rule.means == Means::Accepted)
            && rules.iter().all(Option::is_some)
        {
            section.error(
                "answers",
                "no rule has means = \"accepted\": nothing would ever count as sent",
            );
        }
        let rules = rules.into_iter().collect::<Option<_>>()?;
        Some(Self {
            rules,
            not_processed: not_processed.unwrap_or_default(),
        })
    }

    /// Classifies a response.
    pub(super) fn outcome(&self, response: &Response) -> Outcome {
        let seen = ParsedResponse::new(response);
        for rule in &self.rules {
            if let Ok(outcome) = rule.apply(&seen) {
                return outcome;
            }
        }
        match response.status {
            429 if self.is_not_processed(429) => response.not_sent(NotSent::Throttled, ""),
            status if self.is_not_processed(status) => response.not_sent(NotSent::NotProcessed, ""),
            _ => response.undocumented(""),
        }
    }

    /// Explains [`ResponseRules::outcome`]: one line per rule that was evaluated.
    pub(super) fn reasons(&self, response: &Response) -> Vec<String> {
        let seen = ParsedResponse::new(response);
        let mut reasons = Vec::new();
        for (rule, number) in self.rules.iter().zip(1..) {
            let named = MEANS.iter().find(|(_, means)| *means == rule.means);
            let name = named.map_or("", |(name, _)| name);
            match rule.apply(&seen) {
                Ok(_) => {
                    reasons.push(format!("rule {number} matches: {name}"));
                    return reasons;
                }
                Err(why) => reasons.push(format!("rule {number} ({name}) does not match: {why}")),
            }
        }
        let status = response.status;
        reasons.push(match self.is_not_processed(status) {
            true => format!("`not_processed` includes {status}"),
            false => format!("no rule matches, so the status decides: {status}"),
        });
        reasons
    }

    fn is_not_processed(&self, status: u16) -> bool {
        self.not_processed
            .iter()
            .any(|range| range.contains(&status))
    }
}

impl Rule {
    fn read(mut section: Section<'_, '_>) -> Option<Self> {
        let mut conditions = Conditions::read(&mut section);
        let means = section.required("means", values::choice(MEANS));
        let pick = |value| Extractor::parse(&values::string(value)?);
        let id = section.optional("id", pick);
        let words = section.optional("text_of", pick);
        let error_code = section.optional("error_code", pick);
        if let Some(means) = means {
            if error_code.is_some() && !matches!(means, Means::Refused | Means::OptedOut) {
                section.error(
                    "error_code",
                    "only applies to \"refused\" and \"opted-out\"",
                );
            }
            let wants_id = id.is_some() || conditions.has_group("id");
            if let Err(message) = check_proof(&conditions, means, wants_id) {
                section.error("means", message);
            }
            if means == Means::Accepted && conditions.status.is_empty() {
                conditions.status.push(200..=299);
            }
        }
        section.finish();
        Some(Self {
            conditions,
            means: means?,
            id,
            detail: words,
            error_code,
        })
    }

    /// The outcome, if the rule matches. An accepting rule that names an id only matches if the id is present.
    fn apply(&self, seen: &ParsedResponse<'_>) -> Result<Outcome, FailedCondition<'_>> {
        if let Some(mismatch) = self.conditions.first_failure(seen) {
            return Err(mismatch);
        }
        let caught = || self.conditions.capture("id", seen).map(str::to_owned);
        let id = match &self.id {
            Some(pick) => pick.from(seen),
            None => caught(),
        };
        let id = id.and_then(|id| clean_id(&id));
        if id.is_none() && self.needs_id() {
            return Err(FailedCondition::NoId);
        }
        let code = match &self.error_code {
            Some(field) => field.from(seen),
            None => self
                .conditions
                .capture("error_code", seen)
                .map(str::to_owned),
        };
        Ok(outcome(self, id, seen).with_error_code(&code.unwrap_or_default()))
    }

    /// Whether the id is part of the proof.
    fn needs_id(&self) -> bool {
        let named = self.id.is_some() || self.conditions.has_group("id");
        match self.means {
            Means::Accepted => named,
            // A non-2xx status or a body condition is proof without the id.
            Means::Already => self.conditions.include_success() && !self.conditions.checks_body(),
            Means::Refused | Means::OptedOut | Means::NotSent(_) | Means::Unknown(_) => false,
        }
    }
}

/// A 2xx status alone proves nothing: several providers report errors in a 200.
fn check_proof(conditions: &Conditions, means: Means, wants_id: bool) -> Result<(), String> {
    let proof = conditions.checks_body() || wants_id;
    match means {
        Means::Accepted if !proof => {
            Err("\"accepted\" needs proof: an `id`, or a `json` or `text` condition that only a success matches".into())
        }
        Means::Already if !proof && conditions.include_success() => {
            Err("\"already\" needs proof: an `id`, a `json` or `text` condition, or a non-2xx `status`".into())
        }
        Means::Unknown(Doubt::ServerError) | Means::Accepted | Means::Already => Ok(()),
        Means::Refused | Means::OptedOut | Means::NotSent(_) | Means::Unknown(_)
            if conditions.include_success() && !conditions.checks_body() && !conditions.checks_header() =>
        {
            Err("a 2xx status alone proves nothing: add a `json`, `text` or `header` condition".into())
        }
        Means::Refused | Means::OptedOut | Means::NotSent(_) | Means::Unknown(_) => Ok(()),
    }
}

fn refusal_status(value: toml_span::value::ValueInner<'_>) -> Result<RangeInclusive<u16>, String> {
    let range = status(value)?;
    if *range.start() < 400 {
        return Err("only a 4xx or 5xx can mean \"not processed\"".into());
    }
    Ok(range)
}

fn outcome(rule: &Rule, id: Option<String>, seen: &ParsedResponse<'_>) -> Outcome {
    let (means, response) = (rule.means, seen.response);
    let words = rule.detail.as_ref().and_then(|words| words.from(seen));
    let words = words.as_deref().unwrap_or_default();
    match means {
        Means::Accepted | Means::Already => Outcome::Accepted {
            provider_id: id,
            already: means == Means::Already,
        },
        // A rule that names the error classifies it. One with only a status is a catch-all.
        Means::Refused if rule.conditions.checks_body() || rule.conditions.checks_header() => {
            response.invalid(words)
        }
        Means::Refused => response.refused(words),
        Means::OptedOut => response.opted_out(words),
        Means::NotSent(cause) => response.not_sent(cause, words),
        Means::Unknown(cause) => response.unknown(cause, words),
    }
}
