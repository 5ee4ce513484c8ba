//! Keys whose values are secrets.

use secrecy::{ExposeSecret as _, SecretString};
use toml_span::Value;

use super::{RequiredSecrets, Section, secret, values};

impl Section<'_, '_> {
    /// Reads a required secret: a literal, `env:NAME` or `file:PATH`.
    pub fn secret(&mut self, name: &'static str) -> Option<SecretString> {
        let path = self.location(name).path;
        self.context.secrets.borrow_mut().push(path);
        let text = self.required(name, values::raw_string)?;
        self.resolve_secret(name, text)
    }

    /// Reads one secret, or a list of those that are valid together during a rotation.
    pub fn secrets(&mut self, name: &'static str) -> Option<Vec<SecretString>> {
        let path = self.location(name).path;
        self.context.secrets.borrow_mut().push(path);
        let texts = self.required(name, |value| values::one_or_more(value, values::raw_string))?;
        let secrets = texts
            .into_iter()
            .map(|text| self.resolve_secret(name, text));
        // Collected twice, so that every error is reported.
        secrets.collect::<Vec<_>>().into_iter().collect()
    }

    /// The variable that a secret names, if it is not set. An empty one is set: something failed to fill it in.
    pub fn unset_variable(&self, name: &str) -> Option<&str> {
        let text = self.peek(name)?.as_str()?;
        // `--without-secrets` runs elsewhere than the workers, and lists the secret as not tested.
        let is_expected =
            secret::is_external(text) && self.context.needs != RequiredSecrets::Available;
        secret::variable(text)
            .filter(|variable| is_expected && (self.context.env)(variable).is_none())
    }

    fn resolve_secret(&self, name: &str, text: String) -> Option<SecretString> {
        let read = match self.context.needs {
            needs if needs.has_name_for(&self.path) => secret::name_of(text, self.context.env),
            RequiredSecrets::Names => return None,
            RequiredSecrets::All
            | RequiredSecrets::Available
            | RequiredSecrets::Database
            | RequiredSecrets::Queues => self.context.resolve(text),
        };
        read.map_err(|message| self.context.missing_secret(&self.location(name), message))
            .ok()
    }

    /// Extracts a non-secret part, such as a region, without consuming the secret. A missing secret is reported when it
    /// is consumed.
    pub fn inspect_secret<T>(
        &self,
        name: &str,
        read: impl FnOnce(&str) -> Result<T, String>,
    ) -> Option<T> {
        let text = self.peek(name).and_then(Value::as_str)?;
        let secret = self.context.resolve(text.to_owned()).ok();
        let secret = secret.filter(|secret| !secret::is_stand_in(secret))?;
        read(secret.expose_secret())
            .map_err(|message| self.malformed_secret(name, message))
            .ok()
    }

    /// Records that a secret is malformed, unless it was replaced by its name.
    pub fn malformed_secret(&self, name: &str, message: impl Into<String>) {
        if self.context.needs != RequiredSecrets::Names
            && !self.context.needs.has_name_for(&self.path)
        {
            self.error(name, message);
        }
    }

    /// Reads a [`Section::secret`] and converts it.
    pub fn secret_as<T, E: std::fmt::Display>(
        &mut self,
        name: &'static str,
        form: impl FnOnce(&SecretString) -> Result<T, E>,
    ) -> Option<T> {
        let secret = self.secret(name)?;
        form(&secret)
            .map_err(|error| self.error(name, error.to_string()))
            .ok()
    }
}
