//! Loads and validates the team's configuration, and notices when it or a template changes.

use std::cell::RefCell;
use std::collections::BTreeMap;
use std::path::{Path, PathBuf};
use std::time::{Duration, SystemTime};

use crate::check;
use nuncio_config::{self as config, Config};

/// Files are polled, which also works in a container's mounted folder. A change must rest for as long, because editors
/// write in several steps.
const POLL_INTERVAL: Duration = Duration::from_millis(200);

/// They may name production's servers.
const IGNORED_VARIABLES: [&str; 2] = ["NUNCIO_DATABASE_URL", "NUNCIO_AMQP_URL"];

/// The errors of a configuration, or of its sample events.
#[derive(Debug, thiserror::Error)]
#[error("{0}")]
pub struct InvalidConfig(String);

/// A configuration file, and the files that it names.
pub struct ConfigSource {
    path: PathBuf,
    /// The configuration to use until the file exists.
    fallback: Option<String>,
    /// What the last load read or missed, as it was just before.
    read: BTreeMap<PathBuf, FileState>,
}

#[derive(PartialEq)]
struct FileState {
    /// The time of the last change, and the size. `None` if it is no file.
    version: Option<(SystemTime, u64)>,
    /// The templates that have the path as their prefix.
    templates: Vec<String>,
}

impl FileState {
    fn of(path: &Path) -> Self {
        let file = path.metadata().ok().filter(|it| it.is_file());
        Self {
            version: file.and_then(|it| Some((it.modified().ok()?, it.len()))),
            templates: config::template_suffixes(path),
        }
    }
}

impl ConfigSource {
    /// Without a `fallback`, the file must exist.
    #[must_use]
    pub fn new(path: PathBuf, fallback: Option<String>) -> Self {
        let read = BTreeMap::new();
        Self {
            path,
            fallback,
            read,
        }
    }

    /// `None` while the fallback is in use.
    pub(super) fn file(&self) -> Option<&Path> {
        self.fallback.is_none().then_some(&self.path)
    }

    /// Validates like `nuncio check --offline --without-secrets`.
    pub(super) async fn load(&mut self) -> Result<Config, InvalidConfig> {
        let config = self.parse()?;
        let tests = check::run(&config, true).await.tests.into_iter();
        let errors: Vec<String> = tests
            .filter_map(|test| Some(format!("{}: {}", test.what, test.error?)))
            .collect();
        if errors.is_empty() {
            Ok(config)
        } else {
            Err(InvalidConfig(errors.join("\n")))
        }
    }

    fn parse(&mut self) -> Result<Config, InvalidConfig> {
        let read = RefCell::new(BTreeMap::new());
        let watch = |path: &Path| {
            let mut read = read.borrow_mut();
            read.entry(path.to_owned())
                .or_insert_with(|| FileState::of(path));
        };
        watch(&self.path);
        self.fallback
            .take_if(|_| self.path.symlink_metadata().is_ok());
        let env = |name: &str| {
            std::env::var(name)
                .ok()
                .filter(|_| !IGNORED_VARIABLES.contains(&name))
        };
        let loader = config::Loader {
            text: self.fallback.as_deref(),
            watch: &watch,
            ..config::Loader::new(&self.path, &env)
        };
        let config = loader.load(config::Needs::VALIDATION);
        self.read = read.into_inner();
        config.map_err(|errors| InvalidConfig(errors.to_string()))
    }

    /// Waits until a file differs from what the last load read.
    pub(super) async fn changed(&self) {
        let poll = || Vec::from_iter(self.read.keys().map(|path| FileState::of(path)));
        let mut previous = poll();
        loop {
            tokio::time::sleep(POLL_INTERVAL).await;
            let current = poll();
            if current == previous && current.iter().ne(self.read.values()) {
                return;
            }
            previous = current;
        }
    }
}
