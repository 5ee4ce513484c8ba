//! A channel's `[[samples]]`: events that `nuncio check` renders.

use std::path::PathBuf;

use nuncio_rules::{CLOUD_EVENT_PREFIXES, EventOrigin, Rules};
use nuncio_toml::values::{choice, line, one_or_more, raw_string};
use nuncio_toml::{Section, inner};

/// An event, and what the rules should do with it.
#[derive(Clone)]
pub struct Sample {
    /// The file, line and path of its table.
    pub location: String,
    pub path: PathBuf,
    pub origin: EventOrigin,
    pub expected: SampleResult,
    /// The distinct texts of its copies, in any order. Empty if any text will do.
    pub expected_texts: Vec<String>,
}

#[derive(Clone, Copy, PartialEq, Eq)]
pub enum SampleResult {
    Sent,
    Skipped,
    Cancelled,
}

impl SampleResult {
    pub const fn as_str(self) -> &'static str {
        match self {
            Self::Sent => "sent",
            Self::Skipped => "skipped",
            Self::Cancelled => "cancelled",
        }
    }
}

const RESULTS: &[(&str, SampleResult)] = &[
    (SampleResult::Sent.as_str(), SampleResult::Sent),
    (SampleResult::Skipped.as_str(), SampleResult::Skipped),
    (SampleResult::Cancelled.as_str(), SampleResult::Cancelled),
];

impl Sample {
    /// Only `check` reads the file, so workers start without it.
    pub fn read_event(&self) -> Result<String, String> {
        super::rules::read_file(&self.path)
    }
}

/// Call it after [`super::rules::read`]. `rules` is `None` also for a command that needs no templates.
pub(super) fn read(channel: &mut Section<'_, '_>, rules: Option<&Rules>) -> Vec<Sample> {
    if channel.has("samples") && !channel.is_specified("rules") {
        channel.error("samples", "are events, so the channel needs `rules`");
    }
    let sections = channel.sections("samples").into_iter();
    let samples = rules.map(|rules| sections.filter_map(|it| sample(it, rules)).collect());
    samples.unwrap_or_default()
}

fn sample(mut section: Section<'_, '_>, rules: &Rules) -> Option<Sample> {
    let context = section.context;
    let file = section.required("file", line);
    let expected = section.optional("expect", choice(RESULTS));
    let expected = expected.unwrap_or(SampleResult::Sent);
    let texts = section.optional("expect_text", |value| one_or_more(value, raw_string));
    if texts.is_some() && expected != SampleResult::Sent {
        section.error("expect_text", "needs expect = \"sent\"");
    }
    let mut origin = EventOrigin {
        routing_key: section
            .optional("routing_key", raw_string)
            .unwrap_or_default(),
        ..EventOrigin::default()
    };
    let headers = section.section("headers").map(Section::entries);
    for (name, location, value) in headers.unwrap_or_default() {
        let added =
            raw_string(inner(value)).and_then(|it| add_header(&mut origin, rules, &name, it));
        if let Err(problem) = added {
            context.errors.add(&location, problem);
        }
    }
    let location = context.describe(&section.own_location());
    section.finish();
    Some(Sample {
        location,
        path: context.locate(&file?),
        origin,
        expected,
        expected_texts: texts.unwrap_or_default(),
    })
}

/// Refuses a header that the transports would drop.
fn add_header(
    origin: &mut EventOrigin,
    rules: &Rules,
    name: &str,
    value: String,
) -> Result<(), String> {
    let name = name.to_ascii_lowercase();
    let mut prefixes = CLOUD_EVENT_PREFIXES.iter();
    let attribute = prefixes.find_map(|prefix| name.strip_prefix(&prefix.to_ascii_lowercase()));
    if let Some(attribute) = attribute {
        origin.attributes.insert(attribute.into(), value.clone());
    }
    if rules.event_headers.contains(&name) {
        origin.headers.insert(name, value);
    } else if attribute.is_none() {
        return Err(
            "rules would not see this header: add it to the channel's `event_headers`".into(),
        );
    }
    Ok(())
}
