//! Values that are rebuilt when their secret files change.

use std::collections::BTreeMap;
use std::sync::{PoisonError, RwLock};

use secrecy::{ExposeSecret as _, SecretString};

use super::secret_file::read_secret;
use nuncio_runtime::lock::Mutex;

/// Secrets by the path of their file.
pub type SecretsByPath = BTreeMap<String, SecretString>;

/// A value, and the secrets that it was built from. Only [`Reloadable::reload`] reads the disk.
#[derive(Default)]
pub struct Reloadable<T> {
    current: RwLock<(SecretsByPath, T)>,
    /// The problems of the last reload, which have been logged.
    problems: Mutex<Vec<String>>,
}

impl<T: Clone> Reloadable<T> {
    pub fn new(files: SecretsByPath, value: T) -> Self {
        Self {
            current: RwLock::new((files, value)),
            problems: Mutex::default(),
        }
    }

    pub fn get(&self) -> T {
        let current = self.current.read().unwrap_or_else(PoisonError::into_inner);
        current.1.clone()
    }

    pub fn files(&self) -> SecretsByPath {
        let current = self.current.read().unwrap_or_else(PoisonError::into_inner);
        current.0.clone()
    }

    /// Reads the files, and calls `build` if one has changed. Contents are compared, so it does not matter whether a
    /// file was overwritten, renamed or reached through another link. `section` names the value in the log.
    pub fn reload(&self, section: &str, build: impl FnOnce(&SecretsByPath) -> Result<T, String>) {
        let (mut files, mut has_changed, mut problems) = (self.files(), false, Vec::new());
        for (path, secret) in files.iter_mut().filter(|(path, _)| !is_stream(path)) {
            match read_secret(path) {
                Ok(read) => {
                    has_changed |= read.expose_secret() != secret.expose_secret();
                    *secret = read;
                }
                Err(problem) => problems.push(format!("the file {path} {problem}")),
            }
        }
        match has_changed.then(|| build(&files)) {
            Some(Ok(value)) => {
                *self.current.write().unwrap_or_else(PoisonError::into_inner) = (files, value);
                tracing::info!(section, "secrets reloaded");
            }
            Some(Err(problem)) => problems.push(problem),
            None => {}
        }
        let mut logged = self.problems.lock();
        for error in problems.iter().filter(|problem| !logged.contains(problem)) {
            tracing::warn!(section, %error, "cannot reload a secret: keeping the previous value");
        }
        *logged = problems;
    }
}

/// A pipe or a terminal yields its secret once, and a second read could block forever.
fn is_stream(path: &str) -> bool {
    std::fs::metadata(path).is_ok_and(|file| !file.is_file() && !file.is_dir())
}
