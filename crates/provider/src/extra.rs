//! `[providers.NAME.extra]`: further fields of a built-in adapter's request, such as tags and India's DLT ids.
//!
//! Each adapter lists the fields that it permits. None may affect recipient, sender, text, timing, stream, test mode or
//! suppression, since the gate and the lookups would not know.

use std::collections::BTreeMap;

use reqwest::header::CONTENT_TYPE;
use serde_json::{Value, json};
use toml_span::value::ValueInner;
use url::form_urlencoded;
use uuid::Uuid;

use super::adapters::http::template::Template;
use super::adapters::prelude::REFERENCE;
use super::{RenderError, Request};
use nuncio_toml::{Section, inner, values};

/// A field that an adapter permits.
pub struct ExtraField {
    /// Its name in a form, or its path in JSON, separated by slashes. The last part is its key in `extra`.
    path: &'static str,
    shape: FieldShape,
    rule: ValueRule,
}

/// How many values a field takes besides nuncio's reference, and in which format.
#[derive(Clone, Copy)]
pub(super) enum FieldShape {
    Single,
    /// An array of at most so many strings, or a repeated field of a form.
    List(usize),
    /// An object.
    Map {
        max: usize,
        names: ValueRule,
    },
    /// An array of objects, with the name and the value under these two keys.
    Pairs {
        max: usize,
        names: ValueRule,
        keys: [&'static str; 2],
    },
}

/// What a vendor accepts as a value. Numbers are the maximum of characters.
#[derive(Clone, Copy)]
pub(super) enum ValueRule {
    Text(usize),
    Ascii(usize),
    /// ASCII letters, digits, `_` and `-`.
    Word(usize),
    /// An unnamed tag beside nuncio's reference, which only its format distinguishes.
    WithoutUuid(usize),
    OneOf(&'static [&'static str]),
}

impl ValueRule {
    /// The error does not contain `text`.
    fn check(self, text: &str) -> Result<(), String> {
        let is_separator = |c: char| !c.is_ascii_alphanumeric() && c != '-';
        let (max, what, is_valid) = match self {
            Self::OneOf(choices) if choices.contains(&text) => return Ok(()),
            Self::OneOf(choices) => return Err(format!("expected {}", choices.join(" or "))),
            Self::Text(max) => (max, "characters", true),
            Self::Ascii(max) => (max, "ASCII characters", text.is_ascii()),
            Self::Word(max) => (
                max,
                "ASCII letters, digits, _ or -",
                text.chars().all(|c| c == '_' || !is_separator(c)),
            ),
            Self::WithoutUuid(max) => (
                max,
                "characters without a UUID",
                text.split(is_separator)
                    .all(|word| word.parse::<Uuid>().is_err()),
            ),
        };
        if is_valid && (1..=max).contains(&text.chars().count()) && !text.contains(char::is_control)
        {
            return Ok(());
        }
        Err(format!("expected one line of 1 to {max} {what}"))
    }
}

impl ExtraField {
    pub(super) const fn new(path: &'static str, shape: FieldShape, rule: ValueRule) -> Self {
        Self { path, shape, rule }
    }

    pub(super) const fn single(path: &'static str, rule: ValueRule) -> Self {
        Self::new(path, FieldShape::Single, rule)
    }

    fn key(&self) -> &'static str {
        self.path.rsplit('/').next().unwrap_or(self.path)
    }

    fn read(&'static self, value: ValueInner<'_>) -> Result<Vec<ExtraValue>, String> {
        let (max, values) = match self.shape {
            FieldShape::Single => (1, vec![self.read_value("", value)?]),
            FieldShape::List(max) => (
                max,
                values::one_or_more(value, |item| self.read_value("", item))?,
            ),
            FieldShape::Map { max, names } | FieldShape::Pairs { max, names, .. } => {
                let ValueInner::Table(table) = value else {
                    return Err("expected a table, such as { campaign = \"spring\" }".into());
                };
                let pairs = table.into_iter().map(|(key, value)| {
                    if key.name.eq_ignore_ascii_case(REFERENCE) {
                        return Err(format!(
                            "`{REFERENCE}` holds nuncio's reference: choose another name"
                        ));
                    }
                    let value = names
                        .check(&key.name)
                        .and_then(|()| self.read_value(&key.name, inner(value)));
                    value.map_err(|error| format!("{:?}: {error}", key.name))
                });
                (max, pairs.collect::<Result<_, _>>()?)
            }
        };
        if values.len() > max {
            return Err(format!(
                "expected at most {max} values, found {}",
                values.len()
            ));
        }
        Ok(values)
    }

    fn read_value(&'static self, name: &str, value: ValueInner<'_>) -> Result<ExtraValue, String> {
        let template = Template::parse(&values::string(value)?, &[&["metadata"]])?;
        // An invalid constant or default would fail every message.
        if let Ok(Some(text)) = template.text(&variables(&BTreeMap::new()))
            && !text.is_empty()
        {
            self.rule.check(&text)?;
        }
        Ok(ExtraValue {
            field: self,
            name: name.to_owned(),
            template,
        })
    }
}

/// One configured value of a field.
struct ExtraValue {
    field: &'static ExtraField,
    /// Empty unless the field has named values.
    name: String,
    template: Template,
}

impl ExtraValue {
    /// `None` if the message lacks the metadata, or the value is empty.
    fn render(&self, variables: &minijinja::Value) -> Result<Option<String>, String> {
        let text = self
            .template
            .text(variables)?
            .filter(|text| !text.is_empty());
        text.map(|text| self.field.rule.check(&text).map(|()| text))
            .transpose()
    }

    /// Adds the value after those that `body` has.
    fn insert(&self, body: &mut Value, text: &str) {
        let target =
            self.field
                .path
                .split('/')
                .fold(body, |parent, step| match step.parse::<usize>() {
                    Ok(index) => &mut parent[index],
                    Err(_) => &mut parent[step],
                });
        let push = |target: &mut Value, item: Value| match target.as_array_mut() {
            Some(items) => items.push(item),
            None => *target = json!([item]),
        };
        match self.field.shape {
            FieldShape::Single => *target = text.into(),
            FieldShape::Map { .. } => target[&self.name] = text.into(),
            FieldShape::List(_) => push(target, text.into()),
            FieldShape::Pairs {
                keys: [name, value],
                ..
            } => push(target, json!({ name: self.name, value: text })),
        }
    }
}

/// A provider's `extra`, in the order of its keys.
#[derive(Default)]
pub struct ExtraValues(Vec<ExtraValue>);

impl ExtraValues {
    pub(super) fn read(provider: &mut Section<'_, '_>, permitted: &'static [ExtraField]) -> Self {
        if permitted.is_empty() {
            return Self::default();
        }
        let Some(section) = provider.section("extra") else {
            return Self::default();
        };
        let fields = section.valid_entries(|key, value| {
            match permitted.iter().find(|field| field.key() == key) {
                Some(field) => field.read(value),
                None => Err(values::unknown_name(
                    "permitted field",
                    &key,
                    permitted.iter().map(ExtraField::key),
                )),
            }
        });
        Self(fields.into_iter().flatten().collect())
    }

    /// Adds the values to a request. Without any, its bytes stay as they are.
    pub(super) fn add_to(
        &self,
        mut request: Request,
        metadata: &BTreeMap<String, String>,
    ) -> Result<Request, RenderError> {
        if self.0.is_empty() {
            return Ok(request);
        }
        let variables = variables(metadata);
        let mut rendered: Vec<(&ExtraValue, String)> = Vec::new();
        for value in &self.0 {
            let invalid = |error| {
                RenderError::Message(format!(
                    "the metadata for extra.{}: {error}",
                    value.field.key()
                ))
            };
            let text = value.render(&variables).map_err(invalid)?;
            // SendGrid refuses a repeated category.
            let is_new = |text: &String| {
                !rendered.iter().any(|(other, same)| {
                    (other.field.path, &other.name, same) == (value.field.path, &value.name, text)
                })
            };
            rendered.extend(text.filter(is_new).map(|text| (value, text)));
        }
        if !rendered.is_empty() {
            let body = extended_body(&request, &rendered);
            request.body = body
                .ok_or_else(|| RenderError::Message("the request cannot carry `extra`".into()))?
                .into();
        }
        Ok(request)
    }
}

fn extended_body(request: &Request, values: &[(&ExtraValue, String)]) -> Option<Vec<u8>> {
    let content_type = request
        .headers
        .get(CONTENT_TYPE)
        .and_then(|value| value.to_str().ok())
        .unwrap_or_default();
    if content_type.contains("json") {
        let mut body = serde_json::from_slice(&request.body).ok()?;
        for (value, text) in values {
            value.insert(&mut body, text);
        }
        return serde_json::to_vec(&body).ok();
    }
    let fields = values.iter().map(|(value, text)| (value.field.path, text));
    let Some((_, boundary)) = content_type.split_once("boundary=") else {
        let fields = form_urlencoded::Serializer::new(String::new())
            .extend_pairs(fields)
            .finish();
        return Some([&request.body[..], b"&", fields.as_bytes()].concat());
    };
    // The boundary is a hash of the other parts only.
    if values.iter().any(|(_, text)| text.contains(boundary)) {
        return None;
    }
    let parts = fields.map(|(name, text)| {
        format!("--{boundary}\r\nContent-Disposition: form-data; name=\"{name}\"\r\n\r\n{text}\r\n")
    });
    Some([parts.collect::<String>().as_bytes(), &request.body].concat())
}

fn variables(metadata: &BTreeMap<String, String>) -> minijinja::Value {
    let pairs = metadata
        .iter()
        .map(|(name, value)| (name.as_str(), value.as_str()));
    minijinja::Value::from_pairs([("metadata", minijinja::Value::from_pairs(pairs))])
}

#[cfg(test)]
#[path = "extra_tests.rs"]
mod tests;
