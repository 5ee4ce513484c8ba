//! Parsers for TOML values. Errors say what was expected.

use std::collections::BTreeSet;
use std::ops::RangeInclusive;
use std::time::Duration;

use toml_span::value::ValueInner;

use super::inner;
use super::secret::{placeholder, variable};
use super::secret_file;
use nuncio_domain::duration;
use nuncio_domain::duration::DurationError;
use nuncio_domain::limit::rate::{InvalidRate, Rate};
use nuncio_domain::recipient::country;
use nuncio_domain::recipient::regions::Regions;

/// The type of a value, with its article.
pub fn type_name(value: &ValueInner<'_>) -> &'static str {
    match value {
        ValueInner::String(_) => "a string",
        ValueInner::Integer(_) => "an integer",
        ValueInner::Float(_) => "a float",
        ValueInner::Boolean(_) => "a boolean",
        ValueInner::Array(_) => "an array",
        ValueInner::Table(_) => "a table",
    }
}

fn expected<T>(what: &str, found: &ValueInner<'_>) -> Result<T, String> {
    Err(format!("expected {what}, found {}", type_name(found)))
}

/// Any string, including `env:NAME`.
pub fn raw_string(value: ValueInner<'_>) -> Result<String, String> {
    let ValueInner::String(text) = value else {
        return expected("a string", &value);
    };
    Ok(text.into_owned())
}

/// A literal string: `env:NAME` and `file:/PATH` are rejected.
pub fn string(value: ValueInner<'_>) -> Result<String, String> {
    let text = raw_string(value)?;
    match variable(&text) {
        Some(_) => Err("\"env:NAME\" is not supported for this key: write the value itself".into()),
        None if secret_file::is_reference(&text) => {
            Err("\"file:PATH\" is only supported for secrets: write the value itself".into())
        }
        None => Ok(text),
    }
}

/// A non-blank string without control characters.
pub fn line(value: ValueInner<'_>) -> Result<String, String> {
    let text = string(value)?;
    if text.trim().is_empty() || text.chars().any(char::is_control) {
        return Err("expected one line of text".into());
    }
    match placeholder(&text) {
        Some(_) => Err("has a placeholder that was not filled in".into()),
        None => Ok(text),
    }
}

/// `true` or `false`.
pub fn boolean(value: ValueInner<'_>) -> Result<bool, String> {
    let ValueInner::Boolean(truth) = value else {
        return expected("true or false", &value);
    };
    Ok(truth)
}

/// An integer within a range.
pub fn integer<'de, T>(
    range: RangeInclusive<T>,
) -> impl FnOnce(ValueInner<'de>) -> Result<T, String>
where
    T: TryFrom<i64> + PartialOrd + std::fmt::Display,
{
    move |value| {
        let ValueInner::Integer(number) = value else {
            return expected("an integer", &value);
        };
        let matching = T::try_from(number)
            .ok()
            .filter(|number| range.contains(number));
        matching.ok_or_else(|| {
            format!(
                "expected {} to {}, found {number}",
                range.start(),
                range.end()
            )
        })
    }
}

/// A positive duration with a unit.
pub fn duration(value: ValueInner<'_>) -> Result<Duration, String> {
    duration_by(duration::parse, value)
}

/// A duration with a unit that may be zero.
pub fn duration_or_zero(value: ValueInner<'_>) -> Result<Duration, String> {
    match value.as_str().map(duration::parse) {
        Some(Ok(Duration::ZERO)) => Ok(Duration::ZERO),
        Some(_) | None => duration(value),
    }
}

/// A duration that is typically days or longer.
pub fn long_duration(value: ValueInner<'_>) -> Result<Duration, String> {
    duration_by(duration::parse_long, value)
}

fn duration_by(
    read: impl Fn(&str) -> Result<Duration, DurationError>,
    value: ValueInner<'_>,
) -> Result<Duration, String> {
    const EXPECTED: &str = "a duration with a unit, such as \"500ms\", \"10s\", \"5m\" or \"24h\"";
    /// Longer durations are typos, and would eventually overflow a Postgres interval.
    const MAX_DURATION: Duration = Duration::from_hours(10 * 366 * 24);
    let ValueInner::String(text) = value else {
        return expected(EXPECTED, &value);
    };
    match read(&text) {
        Ok(Duration::ZERO) => Err("must be longer than zero".into()),
        Ok(span) if span > MAX_DURATION => Err("must not be longer than ten years".into()),
        Ok(span) => Ok(span),
        Err(DurationError::Syntax) => Err(format!("expected {EXPECTED}, found {text:?}")),
        Err(error @ DurationError::Months(_)) => Err(format!("{error}, found {text:?}")),
    }
}

/// A rate limit, such as `100/s`.
pub fn rate(value: ValueInner<'_>) -> Result<Rate, String> {
    let text = string(value)?;
    text.parse()
        .map_err(|why: InvalidRate| format!("{why}, found {text:?}"))
}

/// One or more ISO region codes.
pub fn regions(value: ValueInner<'_>) -> Result<Regions, String> {
    let codes = one_or_more(value, |code| {
        let code = string(code)?;
        country::parse(&code).map_err(|why| format!("{why}, found {code:?}"))
    });
    Ok(Regions(codes?.into_iter().collect()))
}

/// One of a fixed set of strings.
pub fn choice<'de, T: Clone>(
    choices: &'static [(&'static str, T)],
) -> impl FnOnce(ValueInner<'de>) -> Result<T, String> {
    move |value| {
        let text = string(value)?;
        if let Some((_, meaning)) = choices.iter().find(|(word, _)| *word == text) {
            return Ok(meaning.clone());
        }
        let mut list: Vec<_> = choices
            .iter()
            .map(|(word, _)| format!("\"{word}\""))
            .collect();
        let last = list.pop().unwrap_or_default();
        let list = if list.is_empty() {
            last
        } else {
            format!("{} or {last}", list.join(", "))
        };
        Err(format!("expected {list}, found {text:?}"))
    }
}

/// One value, or an array of them.
pub fn one_or_more<T>(
    value: ValueInner<'_>,
    read: impl Fn(ValueInner<'_>) -> Result<T, String>,
) -> Result<Vec<T>, String> {
    let ValueInner::Array(items) = value else {
        return Ok(vec![read(value)?]);
    };
    if items.is_empty() {
        return Err("must not be empty".into());
    }
    items.into_iter().map(|item| read(inner(item))).collect()
}

/// Validates the name of a channel, provider, outbox or token.
pub fn name(text: &str) -> Result<(), String> {
    let first = text.starts_with(|c: char| c.is_ascii_lowercase() || c.is_ascii_digit());
    let rest = text
        .chars()
        .all(|c| c.is_ascii_lowercase() || c.is_ascii_digit() || c == '-');
    if first && rest && text.len() <= 63 {
        return Ok(());
    }
    Err("a name must have 1 to 63 characters from a-z, 0-9 and -, and must not start with -".into())
}

/// The closest known word, ignoring case, if it is close enough to be a typo.
pub fn nearest<'k>(word: &str, known: impl IntoIterator<Item = &'k str>) -> Option<&'k str> {
    let word = word.to_lowercase();
    known
        .into_iter()
        .map(|candidate| {
            (
                strsim::levenshtein(&word, &candidate.to_lowercase()),
                candidate,
            )
        })
        .filter(|(edits, candidate)| *edits <= 1 + candidate.len().min(word.len()) / 4)
        .min_by_key(|(edits, _)| *edits)
        .map(|(_, candidate)| candidate)
}

/// The error for an unknown name, with a suggestion and the valid names.
pub fn unknown_name<'k>(
    what: &str,
    name: &str,
    known: impl IntoIterator<Item = &'k str>,
) -> String {
    let known: BTreeSet<&str> = known.into_iter().collect();
    let suggestion = nearest(name, known.iter().copied());
    let suggestion = suggestion.map_or_else(
        || ".".to_owned(),
        |close| format!(": did you mean {close}?"),
    );
    let known: Vec<&str> = known.into_iter().collect();
    let hint = match &known[..] {
        [] => "There is none".to_owned(),
        [only] => format!("There is only {only}"),
        [some @ .., last] => format!("There are {} and {last}", some.join(", ")),
    };
    format!("there is no {what} {name:?}{suggestion} {hint}")
}
