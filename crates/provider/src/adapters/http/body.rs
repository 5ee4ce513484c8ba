//! Request bodies: JSON, form, or text.

use std::collections::BTreeMap;

use minijinja::Value;
use serde::Serialize;
use toml_span::value::ValueInner;

use super::template::{Secrets, Template, percent_encode};
use nuncio_toml::{KeyLocation, ParseContext, Section, inner, values};

pub(super) enum BodyTemplate {
    None,
    Json(Json),
    Form(Vec<(String, Template)>),
    Text {
        template: Template,
        content_type: String,
    },
}

/// A JSON value whose strings are templates.
pub(super) enum Json {
    Fixed(serde_json::Value),
    Text(Template),
    Array(Vec<Json>),
    Object(BTreeMap<String, Json>),
}

/// A [`Json`] with its values filled in.
#[derive(Serialize)]
#[serde(untagged)]
enum Rendered<'a> {
    Fixed(&'a serde_json::Value),
    Text(Value),
    Array(Vec<Rendered<'a>>),
    Object(BTreeMap<&'a str, Rendered<'a>>),
}

impl BodyTemplate {
    /// Reads at most one of `json`, `form` and `body`.
    pub(super) fn read(section: &mut Section<'_, '_>, variables: &[&[&str]]) -> Option<Self> {
        let provided: Vec<_> = ["json", "form", "body"]
            .into_iter()
            .filter(|name| section.has(name))
            .collect();
        if let [_, second, ..] = provided[..] {
            section.error(
                second,
                format!("a request has one body: {}", provided.join(" or ")),
            );
        }
        let reading = section.context;
        let location = section.location("json");
        let json = section
            .take("json")
            .map(|value| read_json(reading, &location, value, variables));
        let form = section
            .section("form")
            .map(|form| read_form(form, variables));
        let content_type = section.optional("content_type", values::line);
        let text = section.optional("body", |value| {
            Template::parse(&values::raw_string(value)?, variables)
        });
        if provided == ["body"] && content_type.is_none() {
            section.error("content_type", "is missing: `body` requires it");
        }
        if provided != ["body"] && content_type.is_some() {
            section.error(
                "content_type",
                "only applies to `body`; json and form set their own",
            );
        }
        match (json, form, text) {
            (Some(json), _, _) => Some(Self::Json(json?)),
            (_, Some(form), _) => Some(Self::Form(form?)),
            (_, _, Some(template)) => Some(Self::Text {
                template,
                content_type: content_type?,
            }),
            (None, None, None) => provided.is_empty().then_some(Self::None),
        }
    }

    /// The value of the Content-Type header.
    pub(super) fn content_type(&self) -> Option<&str> {
        match self {
            Self::None => None,
            Self::Json(_) => Some("application/json"),
            Self::Form(_) => Some("application/x-www-form-urlencoded"),
            Self::Text { content_type, .. } => Some(content_type),
        }
    }

    /// Whether a template in it meets a condition.
    pub(super) fn any_template(&self, condition: &dyn Fn(&Template) -> bool) -> bool {
        match self {
            Self::None => false,
            Self::Json(json) => json.any_template(condition),
            Self::Form(fields) => fields.iter().any(|(_, template)| condition(template)),
            Self::Text { template, .. } => condition(template),
        }
    }

    pub(super) fn render(&self, variables: &Value, secrets: Secrets) -> Result<Vec<u8>, String> {
        match self {
            Self::None => Ok(Vec::new()),
            Self::Json(json) => {
                let value = json.render(variables, secrets)?;
                // Large enough for most bodies, to avoid reallocation.
                let mut body = Vec::with_capacity(512);
                match serde_json::to_writer(&mut body, &value) {
                    Ok(()) => Ok(body),
                    Err(_) => Err("cannot be serialized as JSON".to_owned()),
                }
            }
            Self::Form(fields) => {
                let mut pairs = Vec::with_capacity(fields.len());
                for (name, template) in fields {
                    if let Some(value) = template.field(variables, secrets)? {
                        pairs.push(format!(
                            "{}={}",
                            percent_encode(name),
                            percent_encode(&value.to_string())
                        ));
                    }
                }
                Ok(pairs.join("&").into_bytes())
            }
            Self::Text { template, .. } => {
                Ok(template.text(variables)?.unwrap_or_default().into_bytes())
            }
        }
    }
}

impl Json {
    fn any_template(&self, condition: &dyn Fn(&Template) -> bool) -> bool {
        match self {
            Self::Fixed(_) => false,
            Self::Text(template) => condition(template),
            Self::Array(items) => items.iter().any(|item| item.any_template(condition)),
            Self::Object(fields) => fields.values().any(|field| field.any_template(condition)),
        }
    }

    /// `None` for a placeholder without a value: the field, or the element, is left out.
    fn render(&self, variables: &Value, secrets: Secrets) -> Result<Option<Rendered<'_>>, String> {
        Ok(match self {
            Self::Fixed(value) => Some(Rendered::Fixed(value)),
            Self::Text(template) => template.field(variables, secrets)?.map(Rendered::Text),
            Self::Array(items) => {
                let mut array = Vec::with_capacity(items.len());
                for item in items {
                    array.extend(item.render(variables, secrets)?);
                }
                Some(Rendered::Array(array))
            }
            Self::Object(fields) => {
                let mut object = BTreeMap::new();
                for (name, field) in fields {
                    if let Some(value) = field.render(variables, secrets)? {
                        object.insert(name.as_str(), value);
                    }
                }
                Some(Rendered::Object(object))
            }
        })
    }
}

fn read_json(
    reading: &ParseContext<'_>,
    location: &KeyLocation,
    value: toml_span::Value<'_>,
    variables: &[&[&str]],
) -> Option<Json> {
    Some(match inner(value) {
        ValueInner::String(source) => match Template::or_secret(&source, variables, reading) {
            Ok(template) => Json::Text(template),
            Err(message) => {
                reading.errors.add(location, message);
                return None;
            }
        },
        ValueInner::Integer(number) => Json::Fixed(number.into()),
        ValueInner::Float(number) => Json::Fixed(number.into()),
        ValueInner::Boolean(truth) => Json::Fixed(truth.into()),
        ValueInner::Array(items) => {
            let items: Vec<_> = items
                .into_iter()
                .map(|item| read_json(reading, location, item, variables))
                .collect();
            Json::Array(items.into_iter().collect::<Option<_>>()?)
        }
        table @ ValueInner::Table(_) => {
            let section =
                Section::open(reading, location.path.clone(), toml_span::Value::new(table))?;
            let fields: Vec<_> = section
                .entries()
                .into_iter()
                .map(|(name, location, value)| {
                    (name, read_json(reading, &location, value, variables))
                })
                .collect();
            Json::Object(
                fields
                    .into_iter()
                    .map(|(name, field)| Some((name, field?)))
                    .collect::<Option<_>>()?,
            )
        }
    })
}

fn read_form(section: Section<'_, '_>, variables: &[&[&str]]) -> Option<Vec<(String, Template)>> {
    let reading = section.context;
    let template = |value: ValueInner<'_>| {
        let source = match value {
            ValueInner::Integer(number) => number.to_string(),
            ValueInner::Boolean(truth) => truth.to_string(),
            ValueInner::String(source) => source.into_owned(),
            ValueInner::Float(_) | ValueInner::Array(_) | ValueInner::Table(_) => {
                return Err("expected a string, an integer, true or false".into());
            }
        };
        Template::or_secret(&source, variables, reading)
    };
    let fields = section.read_entries(|name, value| {
        let templates = values::one_or_more(value, template)?.into_iter();
        Ok(templates.map(move |template| (name.clone(), template)))
    });
    Some(fields?.into_iter().flatten().collect())
}
