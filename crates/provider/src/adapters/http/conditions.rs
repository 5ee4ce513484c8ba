//! The conditions of a response rule.

use std::cell::OnceCell;
use std::fmt;
use std::ops::RangeInclusive;

use regex::Regex;
use reqwest::header::HeaderName;
use serde_json::Value;
use serde_json_path::JsonPath;
use toml_span::value::ValueInner;

use crate::Response;
use nuncio_toml::{Section, values};

/// A response that is parsed as JSON and as text at most once, however many rules inspect it.
pub(super) struct ParsedResponse<'a> {
    pub(super) response: &'a Response,
    json: OnceCell<Option<Value>>,
    text: OnceCell<String>,
}

impl<'a> ParsedResponse<'a> {
    pub(super) fn new(response: &'a Response) -> Self {
        let (json, text) = (OnceCell::new(), OnceCell::new());
        Self {
            response,
            json,
            text,
        }
    }

    /// The body as JSON, if it is JSON.
    pub(super) fn json(&self) -> Option<&Value> {
        self.json
            .get_or_init(|| serde_json::from_slice(&self.response.body).ok())
            .as_ref()
    }

    /// The body as trimmed text.
    pub(super) fn text(&self) -> &str {
        self.text.get_or_init(|| {
            String::from_utf8_lossy(&self.response.body)
                .trim()
                .to_owned()
        })
    }

    pub(super) fn header(&self, name: &HeaderName) -> Option<&str> {
        self.response.headers.get(name)?.to_str().ok()
    }
}

/// The first condition of a rule that a response fails.
#[derive(Clone, Copy)]
pub(super) enum FailedCondition<'c> {
    Status,
    Header(&'c HeaderName),
    NotJson,
    Json(&'c JsonPath),
    Text,
    NoId,
}

impl fmt::Display for FailedCondition<'_> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Status => f.write_str("the status differs"),
            Self::Header(name) => write!(f, "the header {name} is missing or different"),
            Self::NotJson => f.write_str("the body is not JSON"),
            Self::Json(path) => write!(f, "{path} is missing or different"),
            Self::Text => f.write_str("`text` does not match"),
            Self::NoId => f.write_str("the id is missing"),
        }
    }
}

/// Conditions, all of which must hold.
pub(super) struct Conditions {
    /// Empty matches any status.
    pub(super) status: Vec<RangeInclusive<u16>>,
    json: JsonConditions,
    header: Vec<(HeaderName, Vec<String>)>,
    text: Option<Regex>,
}

impl Conditions {
    /// Reads `status`, `json`, `header` and `text`.
    pub(super) fn read(section: &mut Section<'_, '_>) -> Self {
        let status = section.optional("status", |value| values::one_or_more(value, status));
        let json = section.section("json").map(JsonConditions::read);
        let header = section.section("header").map(read_headers);
        let text = section.optional("text", |value| {
            let regex = Regex::new(&values::string(value)?)
                .map_err(|error| format!("bad regex: {}", last_line(&error)))?;
            if regex.is_match("") {
                return Err("matches an empty body: use a more specific pattern".into());
            }
            Ok(regex)
        });
        Self {
            status: status.unwrap_or_default(),
            json: json.unwrap_or_default(),
            header: header.unwrap_or_default(),
            text,
        }
    }

    /// Whether there is a condition on the body.
    pub(super) fn checks_body(&self) -> bool {
        !self.json.0.is_empty() || self.text.is_some()
    }

    /// Whether there is a condition on a header.
    pub(super) fn checks_header(&self) -> bool {
        !self.header.is_empty()
    }

    /// Whether a 2xx response can match.
    pub(super) fn include_success(&self) -> bool {
        self.status.is_empty()
            || self
                .status
                .iter()
                .any(|range| *range.start() < 300 && *range.end() >= 200)
    }

    /// Whether the response matches.
    pub(super) fn hold(&self, seen: &ParsedResponse<'_>) -> bool {
        self.first_failure(seen).is_none()
    }

    pub(super) fn first_failure(&self, seen: &ParsedResponse<'_>) -> Option<FailedCondition<'_>> {
        let is_status = |range: &RangeInclusive<u16>| range.contains(&seen.response.status);
        if !self.status.is_empty() && !self.status.iter().any(is_status) {
            return Some(FailedCondition::Status);
        }
        let differs = |(name, allowed): &&(HeaderName, Vec<String>)| {
            let value = seen.header(name);
            !value.is_some_and(|value| allowed.iter().any(|a| a.eq_ignore_ascii_case(value)))
        };
        if let Some((name, _)) = self.header.iter().find(differs) {
            return Some(FailedCondition::Header(name));
        }
        if !self.json.0.is_empty() {
            let Some(json) = seen.json() else {
                return Some(FailedCondition::NotJson);
            };
            if let Some(path) = self.json.unmet(json) {
                return Some(FailedCondition::Json(path));
            }
        }
        let text = self.text.as_ref();
        text.filter(|regex| !regex.is_match(seen.text()))
            .map(|_| FailedCondition::Text)
    }

    /// The capture of a named group of `text`.
    pub(super) fn capture<'s>(&self, group: &str, seen: &'s ParsedResponse<'_>) -> Option<&'s str> {
        let regex = self.text.as_ref().filter(|_| self.has_group(group))?;
        Some(regex.captures(seen.text())?.name(group)?.as_str())
    }

    /// Whether `text` has a group of this name.
    pub(super) fn has_group(&self, group: &str) -> bool {
        self.text
            .as_ref()
            .is_some_and(|regex| regex.capture_names().flatten().any(|name| name == group))
    }
}

/// JSONPaths, and the values that every node they select must have.
#[derive(Default)]
pub(super) struct JsonConditions(Vec<(JsonPath, Vec<Value>)>);

impl JsonConditions {
    /// Reads a table of JSONPath = value or array of values.
    pub(super) fn read(section: Section<'_, '_>) -> Self {
        Self(section.valid_entries(|path, value| {
            Ok((json_path(&path)?, values::one_or_more(value, scalar)?))
        }))
    }

    /// Whether every path selects at least one node, and only expected values. So a message with one rejected segment
    /// does not match as accepted.
    pub(super) fn hold(&self, json: &Value) -> bool {
        self.unmet(json).is_none()
    }

    /// Whether every path selects a node, with any value.
    pub(super) fn are_present(&self, json: &Value) -> bool {
        let mut paths = self.0.iter();
        paths.all(|(path, _)| !path.query(json).is_empty())
    }

    /// The first path that selects nothing, or a node with another value.
    fn unmet(&self, json: &Value) -> Option<&JsonPath> {
        let is_unmet = |(path, allowed): &&(JsonPath, Vec<Value>)| {
            let nodes = path.query(json);
            let is_allowed = |node: &&Value| allowed.iter().any(|value| same(value, node));
            nodes.is_empty() || !nodes.iter().all(is_allowed)
        };
        self.0.iter().find(is_unmet).map(|(path, _)| path)
    }
}

/// A status, or a class such as `2xx`.
pub(super) fn status(value: ValueInner<'_>) -> Result<RangeInclusive<u16>, String> {
    let class = value
        .as_str()
        .and_then(|text| text.strip_suffix("xx")?.parse::<u16>().ok());
    match class {
        Some(class @ 1..=5) => Ok(class * 100..=class * 100 + 99),
        _ if matches!(value, ValueInner::Integer(_)) => {
            values::integer(100..=599)(value).map(|one| one..=one)
        }
        _ => Err("expected a status such as 202, or a class such as \"2xx\"".into()),
    }
}

/// Compiles a JSONPath.
pub(super) fn json_path(text: &str) -> Result<JsonPath, String> {
    JsonPath::parse(text).map_err(|error| format!("bad JSONPath {text:?}: {error}"))
}

fn scalar(value: ValueInner<'_>) -> Result<Value, String> {
    match value {
        ValueInner::String(text) => Ok(text.into_owned().into()),
        ValueInner::Integer(number) => Ok(number.into()),
        ValueInner::Float(number) => Ok(number.into()),
        ValueInner::Boolean(truth) => Ok(truth.into()),
        ValueInner::Array(_) | ValueInner::Table(_) => {
            Err("expected a string, a number, true or false".into())
        }
    }
}

/// 0 equals 0.0, but not "0".
fn same(expected: &Value, found: &Value) -> bool {
    expected == found || matches!((expected.as_f64(), found.as_f64()), (Some(a), Some(b)) if a == b)
}

fn read_headers(section: Section<'_, '_>) -> Vec<(HeaderName, Vec<String>)> {
    section.valid_entries(|name, value| {
        let name = HeaderName::from_bytes(name.as_bytes()).map_err(|_| "invalid header name")?;
        Ok((name, values::one_or_more(value, values::string)?))
    })
}

/// A regex error spans several lines; the last one has the cause.
fn last_line(error: &regex::Error) -> String {
    let text = error.to_string();
    let last = text.lines().last().unwrap_or_default();
    last.trim_start_matches("error: ").to_owned()
}
