//! Configuration errors, each with its location in the file.

use std::cell::RefCell;
use std::fmt;

use thiserror::Error;

/// One configuration error.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct ConfigError {
    /// 1-based line, or zero if the error has no location.
    pub line: usize,
    /// 1-based column, in characters.
    pub column: usize,
    /// Path of the key, such as `providers.gateway.send.url`. Empty for the file as a whole.
    pub path: String,
    /// The cause and the remedy. Never contains a secret.
    pub message: String,
}

/// Every error in one configuration file, sorted by line.
#[derive(Clone, Debug, Error, PartialEq, Eq)]
pub struct ConfigErrors {
    /// The file name, as given.
    pub file: String,
    /// At least one, if this is returned as an error.
    pub errors: Vec<ConfigError>,
}

impl fmt::Display for ConfigErrors {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        for error in &self.errors {
            f.write_str(&self.file)?;
            if error.line > 0 {
                write!(f, ":{}:{}", error.line, error.column)?;
            }
            if !error.path.is_empty() {
                write!(f, ": {}", error.path)?;
            }
            writeln!(f, ": {}", error.message)?;
        }
        match self.errors.len() {
            1 => f.write_str("1 error in the configuration"),
            many => write!(f, "{many} errors in the configuration"),
        }
    }
}

/// A byte offset and a key path.
#[derive(Clone, Debug)]
pub struct KeyLocation {
    pub offset: usize,
    pub path: String,
}

/// Collects errors, so that parsing continues after the first.
#[derive(Default)]
pub struct ErrorCollector {
    errors: RefCell<Vec<(KeyLocation, String)>>,
    /// The path of each setting whose value comes from the environment, and the variable's name.
    variables: RefCell<Vec<(String, String)>>,
}

impl ErrorCollector {
    pub fn add(&self, location: &KeyLocation, message: impl Into<String>) {
        let mut message: String = message.into();
        let variables = self.variables.borrow();
        let own = variables.iter().filter(|(path, _)| *path == location.path);
        let names = Vec::from_iter(own.map(|(_, name)| name.as_str()));
        if !names.is_empty() {
            // Parsers quote a value only after these words.
            message.truncate(message.find(", found ").unwrap_or(message.len()));
            message += &format!(" (from the environment variable {})", names.join(" or "));
        }
        self.errors.borrow_mut().push((location.clone(), message));
    }

    /// Makes later errors of a setting name this variable instead of its value, which may be a misplaced secret.
    pub fn name_variable(&self, path: &str, name: &str) {
        self.variables
            .borrow_mut()
            .push((path.to_owned(), name.to_owned()));
    }

    /// Resolves the offsets to lines and columns of `text`.
    pub fn into_errors(self, file: &str, text: &str) -> ConfigErrors {
        let mut errors: Vec<_> = self
            .errors
            .into_inner()
            .into_iter()
            .map(|(location, message)| {
                let (line, column) = line_and_column(text, location.offset);
                ConfigError {
                    line,
                    column,
                    path: location.path,
                    message,
                }
            })
            .collect();
        errors.sort();
        errors.dedup();
        ConfigErrors {
            file: file.to_owned(),
            errors,
        }
    }
}

fn line_and_column(text: &str, offset: usize) -> (usize, usize) {
    let before = text.get(..offset).unwrap_or(text);
    let line_start = before.rfind('\n').map_or(0, |newline| newline + 1);
    let line = before.matches('\n').count() + 1;
    (line, before[line_start..].chars().count() + 1)
}
