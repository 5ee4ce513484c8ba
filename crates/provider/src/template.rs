//! Request templates: the provider settings that determine request bytes. They are stored, so that a replay is
//! identical after the configuration changes.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use secrecy::{ExposeSecret, SecretString};
use serde_json::{Map, Value};
use toml_span::value::{Key, ValueInner};
use url::Url;

use super::log::scope;
use super::settings::{AUTO_SUBMITTED, read};
use super::{Adapter, Provider};
use nuncio_toml::secret::variable;
use nuncio_toml::secret_file::{self, SecretFiles};
use nuncio_toml::secret_reload::{Reloadable, SecretsByPath};
use nuncio_toml::{KeyLocation, ParseContext, Section};

/// Keys that are not part of a template: those that do not affect the bytes; those that select the destination, because
/// current credentials must not go to an old address; and the name of the idempotency key, because a replay under
/// another name would be a second message.
///
/// `dedupe` is part of it: whether a request may be replayed depends on what was declared when it was made.
const EXCLUDED_KEYS: &[&str] = &[
    "allow_plain_http",
    "auth",
    "edge",
    "helo_name",
    "host",
    "idempotency_key",
    "listing",
    "lookup",
    "lookup_concurrency",
    "lookup_rate",
    "max_email_size",
    "max_emails_per_connection",
    "other_senders",
    "rate",
    "receipts",
    "reconcile_every",
    "reconcile_window",
    "region",
    "regions",
    "request_timeout",
    "resend_absent",
    "retention",
    "return_path",
    "settle",
    "shared_senders",
    "smtputf8",
    "statuses",
    "test_url",
    "trust_absence",
    "url",
];

/// The table that describes a request, and its keys that only concern responses.
const SEND: &str = "send";
const RESPONSE_KEYS: [&str; 2] = ["answers", "not_processed"];

/// A provider's request template, with the other settings needed to rebuild the provider.
#[derive(Default)]
pub struct RequestTemplate {
    template: Map<String, Value>,
    /// The rest of the table as JSON, with its secrets.
    rest: SecretString,
    /// Keys whose values are secrets.
    secret: BTreeSet<String>,
    /// The environment variables that the table names.
    env: BTreeMap<String, SecretString>,
    /// The secret files that it names, and the adapter that was rebuilt when one last changed. A stored template cannot
    /// make a worker read another file.
    reloaded: Reloadable<Option<Arc<dyn Adapter>>>,
    receipts: Option<Url>,
}

impl RequestTemplate {
    /// Splits the provider's table at `path`. `secrets` are the paths of all keys that were read as secrets.
    pub(super) fn new(
        table: Value,
        path: &str,
        secrets: &[String],
        context: &ParseContext<'_>,
        receipts: Option<Url>,
    ) -> Self {
        let own = secrets.iter().filter_map(|secret| {
            let key = secret.strip_prefix(path)?.strip_prefix('.')?;
            Some(key.split('.').next().unwrap_or(key).to_owned())
        });
        let secret: BTreeSet<String> = own.collect();
        let (form, rest) = split(table, &secret);
        let (mut env, mut files) = (BTreeMap::new(), BTreeMap::new());
        for text in rest.values().chain(form.values()).flat_map(strings) {
            if let Some(name) = variable(text) {
                env.extend(
                    (context.env)(name).map(|value| (name.to_owned(), SecretString::from(value))),
                );
            } else if let Some(path) = secret_file::path(text) {
                files.extend(
                    context
                        .files
                        .cached(path)
                        .map(|value| (path.to_owned(), value)),
                );
            }
        }
        Self {
            template: form,
            rest: Value::Object(rest).to_string().into(),
            secret,
            env,
            reloaded: Reloadable::new(files, None),
            receipts,
        }
    }

    /// The template as it is stored. Independent of key order, and free of secrets unless one was put in a non-secret
    /// key.
    #[must_use]
    pub fn as_json(&self) -> &Map<String, Value> {
        &self.template
    }

    /// Rebuilds the provider with a stored template: the old request bytes, with the current credentials and address.
    /// `None` if the kind or origin differs, or the template is invalid.
    #[must_use]
    pub fn restore(&self, form: Value) -> Option<Provider> {
        let (mut form, _) = split(form, &self.secret);
        if self.template.contains_key(AUTO_SUBMITTED) {
            form.entry(AUTO_SUBMITTED).or_insert(false.into());
        }
        let is_same = |key: &str| form.get(key) == self.template.get(key);
        if !is_same("kind") || origin(&form) != origin(&self.template) {
            return None;
        }
        // Errors are ignored: the request hash shows whether the template was restored correctly.
        self.build(form, self.reloaded.files())?.0
    }

    /// Builds the provider from a template and secret files. Also returns the first error.
    fn build(
        &self,
        form: Map<String, Value>,
        files: SecretsByPath,
    ) -> Option<(Option<Provider>, Option<String>)> {
        let mut table: Map<String, Value> = serde_json::from_str(self.rest.expose_secret()).ok()?;
        for (key, value) in form {
            match (table.get_mut(&key), value) {
                (Some(Value::Object(rest)), Value::Object(form)) => rest.extend(form),
                (_, value) => {
                    table.insert(key, value);
                }
            }
        }
        let env = |name: &str| Some(self.env.get(name)?.expose_secret().to_owned());
        let reading = ParseContext {
            files: SecretFiles::snapshot(files),
            ..ParseContext::new(&env)
        };
        let location = KeyLocation {
            offset: 0,
            path: String::new(),
        };
        let section = Section::open(&reading, String::new(), as_toml(Value::Object(table)))?;
        let provider = read(String::new(), location, section, self.receipts.clone()).provider;
        let errors = reading.errors.into_errors("", "");
        let error = errors.errors.into_iter().next();
        Some((
            provider,
            error.map(|it| format!("{}: {}", it.path, it.message)),
        ))
    }
}

impl Provider {
    /// The adapter with the current secrets. Use it for whatever sends credentials or verifies a request.
    #[must_use]
    pub fn current_adapter(&self) -> Arc<dyn Adapter> {
        (self.template.reloaded.get()).unwrap_or_else(|| self.adapter.clone())
    }

    /// Rebuilds the adapter if one of its secret files has changed. The template stays, and so do request hashes.
    pub fn reload_secrets(&self) {
        let (template, section) = (&self.template, format!("providers.{}", self.name));
        template.reloaded.reload(&section, |files| {
            let built = template.build(template.template.clone(), files.clone());
            match built.unwrap_or_default() {
                // The scope of this process's requests was stored at its start.
                (Some(new), None) if scope(&new, None) != scope(self, None) => {
                    Err("it belongs to another account or region: restart to use it".into())
                }
                (Some(new), None) => Ok(Some(new.adapter)),
                (_, error) => Err(error.unwrap_or_default()),
            }
        });
    }
}

/// Splits a table into the template and the other settings.
fn split(table: Value, secret: &BTreeSet<String>) -> (Map<String, Value>, Map<String, Value>) {
    let Value::Object(table) = table else {
        return Default::default();
    };
    let (mut form, mut rest) = (Map::new(), Map::new());
    for (key, value) in table {
        if key == SEND
            && let Value::Object(send) = value
        {
            let (responses, request): (Map<_, _>, Map<_, _>) = send
                .into_iter()
                .partition(|(key, _)| RESPONSE_KEYS.contains(&&**key));
            form.insert(key.clone(), request.into());
            rest.insert(key, responses.into());
        } else if EXCLUDED_KEYS.contains(&&*key) || secret.contains(&key) {
            rest.insert(key, value);
        } else {
            form.insert(key, value);
        }
    }
    (form, rest)
}

/// The origin of `send.url`, which cannot contain placeholders.
fn origin(form: &Map<String, Value>) -> Option<url::Origin> {
    let url = form.get(SEND)?.get("url")?.as_str()?;
    let fixed = url.split(['{', '?', '#']).next().unwrap_or(url);
    Some(Url::parse(fixed).ok()?.origin())
}

/// Every string in a value.
fn strings(value: &Value) -> Vec<&str> {
    match value {
        Value::String(text) => vec![text.as_str()],
        Value::Array(items) => items.iter().flat_map(strings).collect(),
        Value::Object(fields) => fields.values().flat_map(strings).collect(),
        Value::Null | Value::Bool(_) | Value::Number(_) => Vec::new(),
    }
}

/// Converts TOML to JSON. NaN and infinities become null.
pub fn as_json(value: &toml_span::Value<'_>) -> Value {
    // The parser never yields an empty value, and `as_ref` would panic on one.
    if value.pointer("").is_none() {
        return Value::Null;
    }
    match value.as_ref() {
        ValueInner::String(text) => Value::from(&**text),
        ValueInner::Integer(number) => Value::from(*number),
        ValueInner::Float(number) => Value::from(*number),
        ValueInner::Boolean(truth) => Value::from(*truth),
        ValueInner::Array(items) => items.iter().map(as_json).collect(),
        ValueInner::Table(table) => table
            .iter()
            .map(|(key, value)| (key.name.to_string(), as_json(value)))
            .collect(),
    }
}

pub fn as_toml(value: Value) -> toml_span::Value<'static> {
    toml_span::Value::new(match value {
        Value::Null => ValueInner::Float(f64::NAN),
        Value::Bool(truth) => ValueInner::Boolean(truth),
        Value::Number(number) => match number.as_i64() {
            Some(number) => ValueInner::Integer(number),
            None => ValueInner::Float(number.as_f64().unwrap_or(f64::NAN)),
        },
        Value::String(text) => ValueInner::String(text.into()),
        Value::Array(items) => ValueInner::Array(items.into_iter().map(as_toml).collect()),
        Value::Object(fields) => ValueInner::Table(
            fields
                .into_iter()
                .map(|(name, value)| {
                    let key = Key {
                        name: name.into(),
                        span: toml_span::Span::default(),
                    };
                    (key, as_toml(value))
                })
                .collect(),
        ),
    })
}

#[cfg(test)]
#[path = "template_tests.rs"]
mod tests;
