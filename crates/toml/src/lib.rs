//! The TOML reader. Each key is consumed once, and leftover keys are reported as unknown.
//!
//! It works on `toml-span` values instead of deriving `Deserialize`, because serde stops at the first error. This
//! reader reports every error at once with its line and column, including rules that span several keys. Methods that
//! return `None` for an invalid value have already recorded the error.
//!
//! It may depend on `nuncio-domain` and `nuncio-runtime`. It knows no settings: those are in `nuncio-config` and
//! `nuncio-provider`. Start with [`parse`] and [`Section`].

mod error;
pub mod secret;
pub mod secret_file;
mod secret_keys;
pub mod secret_reload;
pub mod values;

use std::cell::RefCell;
use std::collections::{BTreeMap, BTreeSet};
use std::path::{Path, PathBuf};

use secrecy::SecretString;
use toml_span::Value;
use toml_span::value::{Key, Table, ValueInner};

pub use error::KeyLocation;
pub use error::{ConfigError, ConfigErrors};

use error::ErrorCollector;
use secret_file::SecretFiles;

/// Reads an environment variable.
pub type Env<'a> = &'a dyn Fn(&str) -> Option<String>;

/// The state that all tables of a file share during parsing.
pub struct ParseContext<'a> {
    /// The file, and the offsets of its line ends.
    pub file: PathBuf,
    pub line_ends: Vec<usize>,
    pub errors: ErrorCollector,
    /// Logged at every start.
    pub warnings: RefCell<Vec<String>>,
    /// The paths of all keys that were read as secrets.
    pub secrets: RefCell<Vec<String>>,
    /// The secrets that [`RequiredSecrets::Available`] had to do without, as `env:NAME` or `file:PATH`.
    pub unchecked: RefCell<BTreeSet<String>>,
    pub env: Env<'a>,
    /// Called with each result of [`Self::locate`].
    pub watch: &'a dyn Fn(&Path),
    pub files: SecretFiles,
    pub needs: RequiredSecrets,
    /// The path of each key that was looked for, and whether the file has it. Tests compare the manual with these.
    pub known_keys: RefCell<Vec<(String, bool)>>,
}

/// Which secrets must be available.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum RequiredSecrets {
    /// Every secret.
    All,
    /// None. Those that are available are validated, and the others are replaced by a stand-in.
    Available,
    /// Only the database URL. Parts that need another missing secret are omitted.
    Database,
    /// None. Provider secrets are replaced by their names; parts that need other secrets are
    /// omitted.
    Names,
    /// The URLs of the database and the broker. Provider secrets are replaced by their names; parts that need another
    /// missing secret are omitted.
    Queues,
}

impl RequiredSecrets {
    /// Whether the secret at `path` is replaced by its name.
    fn has_name_for(self, path: &str) -> bool {
        matches!(self, Self::Names | Self::Queues) && path.starts_with("providers.")
    }
}

impl<'a> ParseContext<'a> {
    pub fn new(env: Env<'a>) -> Self {
        Self {
            file: PathBuf::new(),
            line_ends: Vec::new(),
            errors: ErrorCollector::default(),
            warnings: RefCell::default(),
            secrets: RefCell::default(),
            unchecked: RefCell::default(),
            env,
            watch: &|_| {},
            files: SecretFiles::default(),
            needs: RequiredSecrets::All,
            known_keys: RefCell::default(),
        }
    }

    /// A key's location for errors at run time, such as `nuncio.toml:9 (channels.sms.rules[1].to)`.
    pub fn describe(&self, key: &KeyLocation) -> String {
        let line = 1 + self.line_ends.partition_point(|end| *end < key.offset);
        let file = self.file.file_name().unwrap_or_default().display();
        format!("{file}:{line} ({})", key.path)
    }

    /// Resolves a path that is relative to the configuration file.
    pub fn locate(&self, relative: &str) -> PathBuf {
        let path = self.file.parent().unwrap_or(Path::new("")).join(relative);
        (self.watch)(&path);
        path
    }

    /// Resolves `file:PATH`, `env:NAME` or a literal.
    pub fn resolve(&self, text: String) -> Result<SecretString, String> {
        let may_be_absent = self.needs == RequiredSecrets::Available && secret::is_external(&text);
        let reference = may_be_absent.then(|| text.trim().to_owned());
        let read = match secret_file::path(&text) {
            Some(path) => self.files.read(path),
            None => secret::secret(text, self.env),
        };
        match (read, reference) {
            (Err(_), Some(reference)) => {
                self.unchecked.borrow_mut().insert(reference);
                Ok(secret::LITERAL.into())
            }
            (read, _) => read,
        }
    }

    /// Resolves a secret whose format is not validated. One that is missing but not required reads as empty.
    pub fn secret(&self, text: String) -> Result<SecretString, String> {
        if matches!(self.needs, RequiredSecrets::Names | RequiredSecrets::Queues) {
            return secret::name_of(text, self.env);
        }
        match self.resolve(text) {
            Err(_) if self.needs == RequiredSecrets::Database => Ok(SecretString::default()),
            read => read,
        }
    }

    /// Records that a secret is unavailable, if it is required.
    pub fn missing_secret(&self, location: &KeyLocation, message: impl Into<String>) {
        let is_needed = match self.needs {
            RequiredSecrets::All | RequiredSecrets::Available => true,
            RequiredSecrets::Queues => ["database", "broker"]
                .iter()
                .any(|section| location.path.starts_with(section)),
            RequiredSecrets::Database => location.path.starts_with("database"),
            RequiredSecrets::Names => false,
        };
        if is_needed {
            self.errors.add(location, message);
        }
    }
}

/// Parses `text` and passes the root table to `read`. `name` is the file name for errors.
///
/// # Errors
/// Every error in the file.
pub fn parse<T>(
    name: &str,
    text: &str,
    reading: ParseContext<'_>,
    read: impl FnOnce(Section<'_, '_>) -> Option<T>,
) -> Result<T, ConfigErrors> {
    let (value, errors) = parse_partial(name, text, reading, read);
    value.filter(|_| errors.errors.is_empty()).ok_or(errors)
}

/// Like [`parse`], but returns what was read in spite of the errors, of which there may be none.
pub fn parse_partial<T>(
    name: &str,
    text: &str,
    mut reading: ParseContext<'_>,
    read: impl FnOnce(Section<'_, '_>) -> Option<T>,
) -> (Option<T>, ConfigErrors) {
    reading.file = name.into();
    reading.line_ends = text.match_indices('\n').map(|(end, _)| end).collect();
    let file = match toml_span::parse(text) {
        Ok(value) => Section::open(&reading, String::new(), value),
        Err(error) => {
            let location = KeyLocation {
                offset: error.span.start,
                path: String::new(),
            };
            reading
                .errors
                .add(&location, format!("invalid TOML: {error}"));
            None
        }
    };
    let read = file.and_then(read);
    (read, reading.errors.into_errors(name, text))
}

/// One table of the file.
pub struct Section<'r, 'de> {
    pub context: &'r ParseContext<'r>,
    path: String,
    offset: usize,
    pub table: Table<'de>,
    /// The offset of each value, kept after its key is consumed.
    offsets: BTreeMap<String, usize>,
    known: Vec<&'static str>,
}

impl<'r, 'de> Section<'r, 'de> {
    /// Opens a table. Any other type of value is an error.
    pub fn open(reading: &'r ParseContext<'r>, path: String, value: Value<'de>) -> Option<Self> {
        let offset = value.span.start;
        let value = inner(value);
        let ValueInner::Table(table) = value else {
            let message = format!("expected a table, found {}", values::type_name(&value));
            reading.errors.add(&KeyLocation { offset, path }, message);
            return None;
        };
        let offsets = table
            .iter()
            .map(|(k, v)| (k.name.to_string(), v.span.start))
            .collect();
        Some(Self {
            context: reading,
            path,
            offset,
            table,
            offsets,
            known: Vec::new(),
        })
    }

    /// The location of a key's value, or of the table if the key is absent.
    pub fn location(&self, name: &str) -> KeyLocation {
        KeyLocation {
            offset: self.offsets.get(name).copied().unwrap_or(self.offset),
            path: join(&self.path, name),
        }
    }

    /// The location of the table.
    pub fn own_location(&self) -> KeyLocation {
        KeyLocation {
            offset: self.offset,
            path: self.path.clone(),
        }
    }

    /// Records an error for a key.
    pub fn error(&self, name: &str, message: impl Into<String>) {
        self.context.errors.add(&self.location(name), message);
    }

    /// Records a warning for a key.
    pub fn warn(&self, name: &str, message: impl std::fmt::Display) {
        let warning = format!("{}: {message}", join(&self.path, name));
        self.context.warnings.borrow_mut().push(warning);
    }

    /// Whether the key is present and not yet consumed.
    pub fn has(&self, name: &str) -> bool {
        self.record_known(name);
        self.table.contains_key(name)
    }

    fn record_known(&self, name: &str) {
        let key = (join(&self.path, name), self.is_specified(name));
        self.context.known_keys.borrow_mut().push(key);
    }

    /// Whether the key is in the file, consumed or not.
    pub fn is_specified(&self, name: &str) -> bool {
        self.offsets.contains_key(name)
    }

    /// Whether the key is present and holds a table.
    pub fn has_table(&self, name: &str) -> bool {
        self.table
            .get(name)
            .is_some_and(|value| value.as_table().is_some())
    }

    /// Returns a value without consuming it.
    pub fn peek(&self, name: &str) -> Option<&Value<'de>> {
        self.table.get(name)
    }

    /// Sets or removes `KEY` or `TABLE.KEY`, as if the file had been written so.
    pub fn replace(&mut self, path: &'static str, value: Option<Value<'de>>) {
        replace(&mut self.table, path, value);
        if self.table.contains_key(path) {
            self.offsets.insert(path.to_owned(), self.offset);
        } else {
            self.offsets.remove(path);
        }
    }

    /// Consumes a raw value, and registers the key for suggestions.
    pub fn take(&mut self, name: &'static str) -> Option<Value<'de>> {
        self.record_known(name);
        self.known.push(name);
        self.table.remove(name)
    }

    /// Reads an optional key.
    pub fn optional<T>(
        &mut self,
        name: &'static str,
        read: impl FnOnce(ValueInner<'de>) -> Result<T, String>,
    ) -> Option<T> {
        let value = self.take(name)?;
        match read(inner(value)) {
            Ok(value) => Some(value),
            Err(message) => {
                self.error(name, message);
                None
            }
        }
    }

    /// Accepts `true` for a former flag whose behaviour is now the only one, and refuses `false` with the `remedy`. The
    /// key is not a known one, so it is neither suggested nor documented.
    pub fn always_on(&mut self, name: &str, remedy: &str) {
        let value = self.table.remove(name);
        match value.map(|value| values::boolean(inner(value))) {
            None | Some(Ok(true)) => {}
            Some(Ok(false)) => self.error(
                name,
                format!("can no longer be turned off: remove this key, and {remedy}"),
            ),
            Some(Err(message)) => self.error(name, message),
        }
    }

    /// Reads a required key.
    pub fn required<T>(
        &mut self,
        name: &'static str,
        read: impl FnOnce(ValueInner<'de>) -> Result<T, String>,
    ) -> Option<T> {
        if !self.has(name) {
            self.known.push(name);
            self.error(name, "is missing");
            return None;
        }
        self.optional(name, read)
    }

    /// Reads an optional table.
    pub fn section(&mut self, name: &'static str) -> Option<Section<'r, 'de>> {
        let path = join(&self.path, name);
        let value = self.take(name)?;
        Section::open(self.context, path, value)
    }

    /// Reads an optional array of tables.
    pub fn sections(&mut self, name: &'static str) -> Vec<Section<'r, 'de>> {
        let Some(value) = self.take(name) else {
            return Vec::new();
        };
        let ValueInner::Array(items) = inner(value) else {
            self.error(name, "expected an array of tables ([[…]])");
            return Vec::new();
        };
        let path = |index: usize| format!("{}[{index}]", join(&self.path, name));
        let open = |(index, item)| Section::open(self.context, path(index + 1), item);
        items.into_iter().enumerate().filter_map(open).collect()
    }

    /// The remaining entries of a table with user-defined keys. Sorted by key, so that reordering the file changes
    /// nothing.
    pub fn entries(self) -> Vec<(String, KeyLocation, Value<'de>)> {
        let path = self.path;
        self.table
            .into_iter()
            .map(|(key, value)| {
                let location = KeyLocation {
                    offset: value.span.start,
                    path: join(&path, &key.name),
                };
                (key.name.into_owned(), location, value)
            })
            .collect()
    }

    /// Reads every entry of a table with user-defined keys. Records all errors, and returns `None` if there was any.
    pub fn read_entries<T>(
        self,
        read: impl Fn(String, ValueInner<'de>) -> Result<T, String>,
    ) -> Option<Vec<T>> {
        let count = self.table.len();
        Some(self.valid_entries(read)).filter(|valid| valid.len() == count)
    }

    /// Like [`Self::read_entries`], but returns the valid entries even if others have errors.
    pub fn valid_entries<T>(
        self,
        read: impl Fn(String, ValueInner<'de>) -> Result<T, String>,
    ) -> Vec<T> {
        let problems = &self.context.errors;
        let entries = self.entries().into_iter();
        let entries = entries.filter_map(|(name, location, value)| {
            read(name, inner(value))
                .map_err(|message| problems.add(&location, message))
                .ok()
        });
        entries.collect()
    }

    /// Reads each table of a table with user-defined names. One with an invalid name is reported and not read.
    pub fn read_tables<T>(
        self,
        check_name: impl Fn(&str) -> Result<(), String>,
        read: impl Fn(String, Self) -> Option<T>,
    ) -> Vec<Option<T>> {
        let context = self.context;
        let tables = self.entries().into_iter().map(|(name, location, value)| {
            check_name(&name)
                .map_err(|error| context.errors.add(&location, error))
                .ok()?;
            read(name, Section::open(context, location.path, value)?)
        });
        tables.collect()
    }

    /// Reports every unconsumed key as unknown.
    pub fn finish(self) {
        for Key { name, span } in self.table.keys() {
            let location = KeyLocation {
                offset: span.start,
                path: join(&self.path, name),
            };
            let mut message = String::from("unknown key");
            if let Some(close) = values::nearest(name, self.known.iter().copied()) {
                message += &format!(", did you mean `{close}`?");
            }
            self.context.errors.add(&location, message);
        }
    }
}

fn replace<'de>(table: &mut Table<'de>, path: &'static str, value: Option<Value<'de>>) {
    let key = |name: &'static str| Key {
        name: name.into(),
        span: toml_span::Span::default(),
    };
    if let Some((name, rest)) = path.split_once('.') {
        let parent = table
            .entry(key(name))
            .or_insert_with(|| Value::new(ValueInner::Table(Table::new())));
        let mut content = parent.take();
        // Any other type is reported when it is read.
        if let ValueInner::Table(table) = &mut content {
            replace(table, rest, value);
        }
        parent.set(content);
    } else if let Some(value) = value {
        table.insert(key(path), value);
    } else {
        table.remove(path);
    }
}

/// Strips the span. The parser never yields an empty value; it would read as an empty array, which every key rejects.
pub fn inner(mut value: Value<'_>) -> ValueInner<'_> {
    if value.pointer("").is_none() {
        return ValueInner::Array(Vec::new());
    }
    value.take()
}

/// The path of a key in the table at `path`.
pub fn join(path: &str, name: &str) -> String {
    let bare = !name.is_empty()
        && name
            .chars()
            .all(|c| c.is_ascii_alphanumeric() || "-_".contains(c));
    let name = if bare {
        name.to_owned()
    } else {
        format!("{name:?}")
    };
    if path.is_empty() {
        name
    } else {
        format!("{path}.{name}")
    }
}
