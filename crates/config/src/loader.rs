//! Loads the file with as much as a command needs.

use std::path::Path;

use super::environment::UsedSettings;
use super::tolerance::may_select_another_database;
use super::{Config, Outline, file, outline, read};
use nuncio_toml::{self as section, ConfigErrors, Env, ParseContext, RequiredSecrets, Section};

/// The secrets and variables without which a command cannot run.
#[derive(Clone, Copy)]
pub struct Needs(pub(super) RequiredSecrets, pub(super) UsedSettings);

impl Needs {
    /// To run a worker.
    pub const ALL: Self = Self(RequiredSecrets::All, UsedSettings::All);
    /// To call providers without serving anything.
    pub const PROVIDERS: Self = Self(RequiredSecrets::All, UsedSettings::Requests);
    /// To submit messages. Of the secrets, only the URLs of the database and the broker.
    pub const INTAKE: Self = Self(RequiredSecrets::Queues, UsedSettings::Requests);
    /// To decode queued messages.
    pub const QUEUES: Self = Self(RequiredSecrets::Queues, UsedSettings::Messages);
    /// To count them.
    pub const QUEUE_DEPTHS: Self = Self(RequiredSecrets::Queues, UsedSettings::Ledger);
    /// To print requests, in which names replace the secrets. The URLs of the database and the broker are empty.
    pub const PREVIEW: Self = Self(RequiredSecrets::Names, UsedSettings::Requests);
    /// To read the settings alone.
    pub const SETTINGS: Self = Self(RequiredSecrets::Names, UsedSettings::Ledger);
    /// To validate the file. What is unavailable is listed in [`Config::unchecked_secrets`].
    pub const VALIDATION: Self = Self(RequiredSecrets::Available, UsedSettings::All);
}

/// A configuration file and its environment.
#[derive(Clone, Copy)]
pub struct Loader<'a> {
    pub path: &'a Path,
    pub env: Env<'a>,
    /// Stands in for the file's content.
    pub text: Option<&'a str>,
    /// Gets each file and template prefix that the configuration names, before that is read.
    pub watch: &'a dyn Fn(&Path),
    /// See [`Self::tolerant`].
    pub warn: Option<&'a dyn Fn(&ConfigErrors)>,
}

impl<'a> Loader<'a> {
    pub fn new(path: &'a Path, env: Env<'a>) -> Self {
        Self {
            path,
            env,
            text: None,
            warn: None,
            watch: &|_| {},
        }
    }

    /// `name` is the file name for errors.
    pub fn from_text(name: &'a str, text: &'a str, env: Env<'a>) -> Self {
        Self {
            text: Some(text),
            ..Self::new(Path::new(name), env)
        }
    }

    /// Passes errors to `warn` instead of failing, unless they could select another database. The result then has the
    /// right database and names, but must not be used to send.
    pub fn tolerant(self, warn: &'a dyn Fn(&ConfigErrors)) -> Self {
        Self {
            warn: Some(warn),
            ..self
        }
    }

    /// # Errors
    /// Every error in the file, or that it is unreadable.
    pub fn load(self, Needs(secrets, used): Needs) -> Result<Config, ConfigErrors> {
        self.parse(secrets, |file| read(file, used))
    }

    /// For commands that only use the ledger.
    pub fn outline(self) -> Result<Outline, ConfigErrors> {
        self.parse(RequiredSecrets::Database, outline::read)
    }

    fn parse<T>(
        self,
        needs: RequiredSecrets,
        read: impl FnOnce(Section<'_, '_>) -> Option<T>,
    ) -> Result<T, ConfigErrors> {
        let text = self
            .text
            .map_or_else(|| file::text(self.path), |text| Ok(text.to_owned()))?;
        let context = ParseContext {
            needs,
            watch: self.watch,
            ..ParseContext::new(self.env)
        };
        match section::parse_partial(&self.path.display().to_string(), &text, context, read) {
            (Some(value), errors) if errors.errors.is_empty() => Ok(value),
            (value, errors) => match value.zip(self.warn) {
                Some((value, warn)) if !may_select_another_database(&text, &errors) => {
                    warn(&errors);
                    Ok(value)
                }
                _ => Err(errors),
            },
        }
    }
}
