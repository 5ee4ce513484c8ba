//! Deterministic Jinja templates over a message's variables.

use std::collections::BTreeSet;
use std::sync::{Arc, LazyLock};

use minijinja::value::{Enumerator, Object, Value};
use minijinja::{AutoEscape, Environment, Error, ErrorKind, Expression, UndefinedBehavior};
use percent_encoding::{AsciiSet, NON_ALPHANUMERIC, utf8_percent_encode};
use secrecy::{ExposeSecret as _, SecretString};

use nuncio_domain::message::notification::Content;
use nuncio_toml::ParseContext;
use nuncio_toml::secret::{is_variable, placeholder, variable, variable_inside};
use nuncio_toml::secret_file;
use nuncio_toml::values::nearest;

/// Variables that every template has.
pub(super) static MESSAGE: LazyLock<Vec<&str>> = LazyLock::new(|| {
    let rest = [
        "to_name",
        "from_address",
        "from_name",
        "message_id",
        "attachments",
        "headers",
        "metadata",
        "expires_at",
        "expires_at_unix",
        "is_unicode",
    ];
    [
        &["send_key", "to", "to_digits"][..],
        &Content::FIELDS,
        &rest,
    ]
    .concat()
});

/// The variable of `send` that contains a secret: the webhook URL with its token.
pub(super) const RECEIPTS_URL: &[&str] = &["receipts_url"];

/// The time range of a lookup or a listing.
pub(super) const TIMES: &[&str] = &["after", "before", "after_unix", "before_unix"];

/// The paging variables of a listing.
pub(super) const PAGES: &[&str] = &["page_size", "cursor", "page", "offset"];

/// The template environment. It has no function that reads a clock or a random number.
static PLAIN: LazyLock<Environment<'static>> = LazyLock::new(|| {
    let mut environment = Environment::new();
    environment.set_undefined_behavior(UndefinedBehavior::Strict);
    environment.set_auto_escape_callback(|_| AutoEscape::None);
    environment.add_filter("json", |value: &Value| {
        serde_json::to_string(value).map_err(|_| Error::from(ErrorKind::BadSerialization))
    });
    environment.add_filter("urlencode", |value: &Value| {
        percent_encode(&value.to_string())
    });
    environment
});

/// Like [`PLAIN`], but every inserted value is percent-encoded, so none can add a path segment, parameter or host.
static URLS: LazyLock<Environment<'static>> = LazyLock::new(|| {
    let mut environment = PLAIN.clone();
    environment.remove_filter("urlencode"); // It would encode twice.
    environment.set_formatter(|out, _, value| {
        if value.is_undefined() || value.is_none() {
            return Err(ErrorKind::UndefinedError.into());
        }
        Ok(out.write_str(&percent_encode(&value.to_string()))?)
    });
    environment
});

const NAME: &str = "template";

/// Encodes everything except the unreserved characters of RFC 3986, which is safe in a path, a query and a form.
pub(super) fn percent_encode(text: &str) -> String {
    const ENCODED: &AsciiSet = &NON_ALPHANUMERIC
        .remove(b'-')
        .remove(b'.')
        .remove(b'_')
        .remove(b'~');
    utf8_percent_encode(text, ENCODED).to_string()
}

/// One compiled template.
pub(crate) struct Template {
    form: TemplateKind,
    /// The variables that it reads, such as `to` and `metadata.order`.
    names: BTreeSet<String>,
    source: String,
}

enum TemplateKind {
    /// No placeholder at all.
    Constant(String),
    /// Exactly one `{{ name }}` or `{{ name.part }}`: the common case, which needs no evaluation.
    Name(Vec<String>),
    /// Exactly one `{{ … }}`: keeps the value's type, and may have no value.
    Single(Expression<'static, 'static>),
    /// Text with placeholders.
    Text(Box<Environment<'static>>),
    /// A secret, with its name in the file.
    Secret(String, SecretString),
}

/// How secrets are rendered.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum Secrets {
    /// The value, for the provider.
    Revealed,
    /// The name, for the hash, which must survive a rotation.
    Named,
}

impl Template {
    /// Like [`Template::parse`], but the whole field may be a secret, `env:NAME` or `file:/PATH`. A tag such as
    /// `env:prod` is not one, unless that variable exists.
    pub(super) fn or_secret(
        source: &str,
        variables: &[&[&str]],
        reading: &ParseContext<'_>,
    ) -> Result<Self, String> {
        let is_secret = |name: &str| is_variable(name) || (reading.env)(name).is_some();
        if variable(source).is_some_and(is_secret) || secret_file::is_reference(source) {
            let secret = reading.secret(source.to_owned())?;
            return Ok(Self {
                form: TemplateKind::Secret(source.to_owned(), secret),
                names: BTreeSet::new(),
                source: source.to_owned(),
            });
        }
        match placeholder(source).filter(|left| left.is_whole_value && !source.contains("{{")) {
            Some(left) => Err(left.message()),
            None => Self::parse(source, variables),
        }
    }

    /// Compiles a template for a header, body or field, and test-renders it.
    pub(crate) fn parse(source: &str, variables: &[&[&str]]) -> Result<Self, String> {
        without_variable(source)?;
        let single = source.strip_circumfix("{{", "}}");
        let compiled = single.map(|inner| PLAIN.compile_expression_owned(inner.to_owned()));
        if let Some(Ok(expression)) = compiled {
            let names: BTreeSet<_> = expression.undeclared_variables(true).into_iter().collect();
            let name = single.map(str::trim).filter(|name| names.contains(*name));
            let form = match name {
                Some(name) => TemplateKind::Name(name.split('.').map(str::to_owned).collect()),
                None => TemplateKind::Single(expression),
            };
            let source = source.to_owned();
            return Self {
                form,
                names,
                source,
            }
            .checked(variables);
        }
        Self::compile(&PLAIN, source)?.checked(variables)
    }

    /// Compiles a template for a URL.
    pub(super) fn parse_url(source: &str, variables: &[&[&str]]) -> Result<Self, String> {
        without_variable(source)?;
        Self::compile(&URLS, source)?.checked(variables)
    }

    fn compile(base: &Environment<'static>, source: &str) -> Result<Self, String> {
        if !["{{", "{%", "{#"].iter().any(|mark| source.contains(mark)) {
            if source.contains("}}") && source.matches('{').count() < source.matches('}').count() {
                return Err("bad template: a placeholder begins with {{".into());
            }
            return Ok(Self {
                form: TemplateKind::Constant(source.to_owned()),
                names: BTreeSet::new(),
                source: source.to_owned(),
            });
        }
        let mut environment = base.clone();
        environment
            .add_template_owned(NAME, source.to_owned())
            .map_err(|error| explain(&error))?;
        let names = environment
            .get_template(NAME)
            .map_err(|error| explain(&error))?
            .undeclared_variables(true);
        Ok(Self {
            form: TemplateKind::Text(Box::new(environment)),
            names: names.into_iter().collect(),
            source: source.to_owned(),
        })
    }

    fn checked(self, variables: &[&[&str]]) -> Result<Self, String> {
        for name in &self.names {
            let root = name.split('.').next().unwrap_or(name);
            let known = || variables.iter().flat_map(|list| list.iter().copied());
            if known().any(|variable| variable == root)
                || PLAIN.globals().any(|(global, _)| global == root)
            {
                continue;
            }
            let hint = match nearest(root, known()) {
                Some(close) => format!("did you mean `{close}`?"),
                None => format!("expected one of {}", known().collect::<Vec<_>>().join(", ")),
            };
            return Err(format!("unknown variable `{root}`, {hint}"));
        }
        match self.evaluate(&sample()) {
            Ok(_) => Ok(self),
            Err(error) => Err(explain(&error)),
        }
    }

    /// Whether it has no placeholders.
    pub(super) fn is_constant(&self) -> bool {
        matches!(self.form, TemplateKind::Constant(_))
    }

    /// Whether its source has this text. Like the keys of a map, it is case-sensitive.
    pub(super) fn mentions(&self, text: &str) -> bool {
        self.source.contains(text)
    }

    /// Whether it reads one of these variables.
    pub(super) fn reads(&self, variables: &[&str]) -> bool {
        self.names
            .iter()
            .any(|name| variables.contains(&name.as_str()))
    }

    /// The value; `None` when the whole template is one placeholder without a value.
    ///
    /// An error names the missing variable, and never contains a value.
    pub(super) fn value(&self, variables: &Value) -> Result<Option<Value>, String> {
        self.evaluate(variables).map_err(|error| {
            let unset = self.names.iter().filter(|name| is_unset(variables, name));
            let unset: Vec<_> = unset.map(|name| format!("`{name}`")).collect();
            if unset.is_empty() {
                error.kind().to_string()
            } else {
                format!("the message has no {}", unset.join(", "))
            }
        })
    }

    /// [`Template::value`] as text.
    pub(crate) fn text(&self, variables: &Value) -> Result<Option<String>, String> {
        Ok(self.value(variables)?.map(|value| value.to_string()))
    }

    /// [`Template::value`] for a field that may be a secret.
    pub(super) fn field(
        &self,
        variables: &Value,
        secrets: Secrets,
    ) -> Result<Option<Value>, String> {
        if let (TemplateKind::Secret(_, secret), Secrets::Revealed) = (&self.form, secrets) {
            return Ok(Some(Value::from(secret.expose_secret())));
        }
        self.value(variables)
    }

    /// Whether it is a secret.
    pub(super) fn is_secret(&self) -> bool {
        matches!(self.form, TemplateKind::Secret(..))
    }

    fn evaluate(&self, variables: &Value) -> Result<Option<Value>, Error> {
        match &self.form {
            TemplateKind::Constant(text) | TemplateKind::Secret(text, _) => {
                Ok(Some(Value::from(text.as_str())))
            }
            TemplateKind::Name(path) => {
                let value = path
                    .iter()
                    .try_fold(variables.clone(), |value, part| value.get_attr(part))?;
                Ok(some(value))
            }
            TemplateKind::Single(expression) => Ok(some(expression.eval(variables.clone())?)),
            TemplateKind::Text(environment) => {
                let text = environment.get_template(NAME)?.render(variables.clone())?;
                Ok(Some(Value::from(text)))
            }
        }
    }
}

/// Rejects `env:NAME` and `file:/PATH` inside a longer string, where it would be sent literally.
fn without_variable(source: &str) -> Result<(), String> {
    let is_file = secret_file::is_reference(source) || secret_file::has_reference_inside(source);
    let variable = variable_inside(source).map(|name| format!("env:{name}"));
    match variable.or_else(|| is_file.then(|| "file:/PATH".to_owned())) {
        Some(reference) => Err(format!(
            "{reference} is not replaced here: put the secret in `auth`, or make it a whole field of `form` or `json`"
        )),
        None => Ok(()),
    }
}

fn some(value: Value) -> Option<Value> {
    (!value.is_undefined() && !value.is_none()).then_some(value)
}

fn is_unset(variables: &Value, name: &str) -> bool {
    name.split('.')
        .try_fold(variables.clone(), |value, part| value.get_attr(part).ok())
        .is_none_or(|value| value.is_undefined())
}

/// Describes a compile error. Contains no message data.
fn explain(error: &Error) -> String {
    match error.detail() {
        Some(detail) => format!("bad template: {}: {detail}", error.kind()),
        None => format!("bad template: {}", error.kind()),
    }
}

/// A value for every variable, to find a misspelled filter before the first message.
fn sample() -> Value {
    let names = MESSAGE
        .iter()
        .chain(RECEIPTS_URL)
        .chain(TIMES)
        .chain(PAGES)
        .map(|name| match *name {
            "headers" | "metadata" => (*name, Value::from_object(AnyName)),
            "attachments" => (*name, Value::from(vec![Value::from_object(AnyName)])),
            "page_size" | "page" | "offset" | "after_unix" | "before_unix" => {
                (*name, Value::from(1))
            }
            name => (name, Value::from("1")),
        });
    Value::from_pairs(names)
}

/// A sample map that has every key.
#[derive(Debug)]
struct AnyName;

impl Object for AnyName {
    fn get_value(self: &Arc<Self>, _: &Value) -> Option<Value> {
        Some(Value::from("1"))
    }

    fn enumerate(self: &Arc<Self>) -> Enumerator {
        Enumerator::Empty
    }
}
