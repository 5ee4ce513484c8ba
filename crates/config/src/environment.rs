//! `env:NAME` in settings that are not secrets, but differ between deployments.
//!
//! Values are substituted before the file is read. So they are validated, and stored in request templates and scopes,
//! exactly like literals.

use std::collections::BTreeSet;

use secrecy::ExposeSecret as _;
use toml_span::Value;
use toml_span::value::{Table, ValueInner};

use nuncio_toml::secret::{secret, variable};
use nuncio_toml::{KeyLocation, ParseContext, RequiredSecrets, Section, join};

/// The settings that a command uses, and whose variables must therefore be set. Each level includes the earlier ones.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum UsedSettings {
    /// None that can come from a variable.
    Ledger,
    /// Senders, `only_to` and `vars`.
    Messages,
    /// The providers' URLs and accounts, and `receipts.url`.
    Requests,
    /// Listeners, token hashes, and the URLs of the console and of webhooks.
    All,
}

/// How a variable is read. A variant's text is a valid value, which stands in for a missing one.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Format {
    /// A bare port means every interface.
    Address,
    /// A path or query may follow the variable's name.
    Url(&'static str),
    /// Separated by commas.
    List(Option<&'static str>),
    Sender,
    Text(&'static str),
}

const WEB_URL: Format = Format::Url("https://localhost");
const ZERO_HASH: &str = "0000000000000000000000000000000000000000000000000000000000000000";

/// Every setting that accepts a variable.
fn find_setting(path: &[&str]) -> Option<(Format, UsedSettings)> {
    use UsedSettings::{All, Messages, Requests};
    Some(match path {
        ["http" | "intake" | "receipts" | "console", "listen"]
        | ["intake", "smtp", "listen" | "listen_tls"] => (Format::Address, All),
        ["intake" | "console", "tokens", _, "sha256"] => (Format::List(Some(ZERO_HASH)), All),
        ["console", "url"] | ["events", "webhook", "url"] | ["events", "webhooks", _, "url"] => {
            (WEB_URL, All)
        }
        ["receipts", "url"]
        | ["providers", _, "test_url"]
        | ["providers", _, "send" | "lookup" | "listing", "url"]
        | ["providers", _, .., "auth", "oauth", "token_url"] => (WEB_URL, Requests),
        ["providers", _, "url"] => (Format::Url("smtp://localhost"), Requests),
        ["providers", _, "account_sid" | "api_key_sid"] => (Format::Text("AC0"), Requests),
        ["providers", _, "domain" | "host"] => (Format::Text("localhost"), Requests),
        ["providers", _, "receipts", "topic"] => {
            (Format::Text("arn:aws:sns:us-east-1:0:none"), Requests)
        }
        ["channels" | "providers", _, "from"] | ["channels", _, "from", _] => {
            (Format::Sender, Messages)
        }
        ["channels", _, "only_to"] => (Format::List(None), Messages),
        ["channels", _, "vars", _] => (Format::Text("unset"), Messages),
        _ => return None,
    })
}

/// Replaces the variables of a file's settings. Returns those that [`RequiredSecrets::Available`] did without.
pub(super) fn substitute(file: &mut Section<'_, '_>, used: UsedSettings) -> Vec<String> {
    let mut substitution = Substitution {
        context: file.context,
        used,
        unchecked: BTreeSet::new(),
    };
    substitution.visit_table(&[], &mut file.table);
    Vec::from_iter(substitution.unchecked)
}

struct Substitution<'r> {
    context: &'r ParseContext<'r>,
    used: UsedSettings,
    unchecked: BTreeSet<String>,
}

impl Substitution<'_> {
    fn visit_table(&mut self, parent: &[&str], table: &mut Table<'_>) {
        table.retain(|key, value| self.visit(&[parent, &[&*key.name]].concat(), value));
    }

    /// Returns `false` if the value is missing and has no stand-in, so that its key must be removed.
    fn visit(&mut self, path: &[&str], value: &mut Value<'_>) -> bool {
        let offset = value.span.start;
        let mut inner = value.take();
        let mut is_kept = true;
        if let ValueInner::Table(table) = &mut inner {
            self.visit_table(path, table);
        } else if let Some((format, level)) = find_setting(path) {
            let path = path
                .iter()
                .fold(String::new(), |path, name| join(&path, name));
            let location = KeyLocation { offset, path };
            let mut expand = |item: &ValueInner<'_>| {
                let texts = self.expand(variable(item.as_str()?)?, format, level, &location);
                is_kept &= !texts.is_empty();
                Some(Vec::from_iter(
                    texts
                        .into_iter()
                        .map(|text| Value::new(ValueInner::String(text.into()))),
                ))
            };
            let is_list = matches!(format, Format::List(_));
            if is_list && let ValueInner::Array(items) = &mut inner {
                let expanded = items
                    .drain(..)
                    .flat_map(|item| expand(item.as_ref()).unwrap_or_else(|| vec![item]));
                *items = expanded.collect();
            } else if let Some(mut items) = expand(&inner) {
                inner = match &mut items[..] {
                    [only] if !is_list => only.take(),
                    _ => ValueInner::Array(items),
                };
            }
        }
        value.set(inner);
        is_kept
    }

    /// The values for what follows `env:`, or else the stand-in, if there is one.
    fn expand(
        &mut self,
        reference: &str,
        format: Format,
        level: UsedSettings,
        location: &KeyLocation,
    ) -> Vec<String> {
        let end = reference
            .find(['/', '?'])
            .filter(|_| matches!(format, Format::Url(_)));
        let (name, suffix) = reference.split_at(end.unwrap_or(reference.len()));
        let is_validation = self.context.needs == RequiredSecrets::Available;
        match self.read(name, format, suffix) {
            Ok(values) => {
                self.context.errors.name_variable(&location.path, name);
                return values;
            }
            Err(_) if is_validation => {
                self.unchecked.insert(name.to_owned());
            }
            Err(message) if level <= self.used => self.context.errors.add(location, message),
            Err(_) => {}
        }
        Vec::from_iter(match format {
            Format::Address => Some("127.0.0.1:0".to_owned()),
            Format::Url(text) | Format::Text(text) => Some(format!("{text}{suffix}")),
            Format::List(text) => text.map(str::to_owned),
            // Samples need a sender, but `explain` must not show an invented one.
            Format::Sender => is_validation.then(|| format!("{name}@example.invalid")),
        })
    }

    fn read(&self, name: &str, format: Format, suffix: &str) -> Result<Vec<String>, String> {
        let value = secret(format!("env:{name}"), self.context.env)?;
        let value = value.expose_secret().trim();
        Ok(vec![match format {
            Format::Address if value.parse::<u16>().is_ok() => format!("0.0.0.0:{value}"),
            // Otherwise the file would be invalid for commands that do without the variable.
            Format::Url(_) if value.contains('{') => {
                return Err(format!(
                    "the environment variable {name} has a placeholder: write those in the file, as in \"env:{name}/send?to={{{{ to }}}}\""
                ));
            }
            Format::Url(_) if suffix.starts_with('/') => {
                format!("{}{suffix}", value.trim_end_matches('/'))
            }
            Format::List(_) => {
                let items = value
                    .split(',')
                    .map(str::trim)
                    .filter(|item| !item.is_empty());
                let items = Some(Vec::from_iter(items.map(str::to_owned)))
                    .filter(|items| !items.is_empty());
                return items.ok_or_else(|| format!("the environment variable {name} is empty"));
            }
            Format::Address | Format::Url(_) | Format::Sender | Format::Text(_) => {
                format!("{value}{suffix}")
            }
        }])
    }
}
