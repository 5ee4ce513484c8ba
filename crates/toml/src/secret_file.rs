//! Secrets in files: `file:/run/secrets/name`, as Docker, Kubernetes and systemd provide them.

use std::cell::RefCell;
use std::collections::BTreeMap;
use std::fs::File;
use std::io::{self, ErrorKind, Read as _};

use secrecy::SecretString;
use toml_span::Value;

use super::secret::{placeholder, trim_newlines};

/// The largest secret, in bytes. Tokens and keys have a few kilobytes at most, so a larger file is the wrong one.
const MAX_SECRET_BYTES: u64 = 64 * 1024;

/// The secret files of one configuration, by path. Each is read once, so that all its users get the same value.
#[derive(Default)]
pub struct SecretFiles {
    secrets: RefCell<BTreeMap<String, SecretString>>,
    is_snapshot: bool,
}

impl SecretFiles {
    /// Serves only these files, and never reads the disk.
    pub fn snapshot(secrets: BTreeMap<String, SecretString>) -> Self {
        Self {
            secrets: secrets.into(),
            is_snapshot: true,
        }
    }

    /// The secret of a file that was already read.
    pub fn cached(&self, path: &str) -> Option<SecretString> {
        self.secrets.borrow().get(path).cloned()
    }

    /// # Errors
    /// The cause and remedy, without the file's content.
    pub fn read(&self, path: &str) -> Result<SecretString, String> {
        if let Some(secret) = self.cached(path) {
            return Ok(secret);
        }
        if self.is_snapshot {
            return Err(format!("the file {path} is no longer in the configuration"));
        }
        // The rest is not quoted: it may be a literal secret that happens to start with "file:".
        if !path.starts_with('/') {
            return Err(
                "\"file:\" needs an absolute path, such as \"file:/run/secrets/name\"".into(),
            );
        }
        let secret = read_secret(path).map_err(|problem| format!("the file {path} {problem}"))?;
        self.secrets
            .borrow_mut()
            .insert(path.to_owned(), secret.clone());
        Ok(secret)
    }
}

/// The path in `file:PATH`.
pub fn path(text: &str) -> Option<&str> {
    let (scheme, path) = text.trim().split_once(':')?;
    scheme.eq_ignore_ascii_case("file").then_some(path.trim())
}

/// The [`path`] of a secret, or of each one in a list.
pub fn paths(value: Option<&Value<'_>>) -> Vec<Option<String>> {
    let items = match value.and_then(Value::as_array) {
        Some(items) => Vec::from_iter(items),
        None => Vec::from_iter(value),
    };
    let paths = items.into_iter().map(|item| item.as_str().and_then(path));
    paths.map(|path| path.map(str::to_owned)).collect()
}

/// Whether a value that need not be a secret names a secret file. `file:42` and `file:/{{ name }}` do not.
pub fn is_reference(text: &str) -> bool {
    path(text).is_some_and(|path| path.starts_with('/') && !path.contains('{'))
}

/// Whether a longer string contains `file:/PATH`, where it is not substituted. `file://` URLs do not count.
pub fn has_reference_inside(text: &str) -> bool {
    text.match_indices("file:/").any(|(at, found)| {
        !text[..at].ends_with(char::is_alphanumeric)
            && text[at + found.len()..].starts_with(char::is_alphanumeric)
    })
}

pub(super) fn read_secret(path: &str) -> Result<SecretString, String> {
    let mut bytes = Vec::new();
    File::open(path)
        .and_then(|file| file.take(MAX_SECRET_BYTES + 1).read_to_end(&mut bytes))
        .map_err(|error| describe(&error))?;
    if bytes.len() as u64 > MAX_SECRET_BYTES {
        return Err(format!(
            "is larger than {} KiB: it must contain only the secret",
            MAX_SECRET_BYTES / 1024
        ));
    }
    let text = String::from_utf8(bytes)
        .ok()
        .filter(|text| !text.contains('\0'));
    let text = text.ok_or("is not UTF-8 text: save it as UTF-8")?;
    let text = text.strip_prefix('\u{feff}').unwrap_or(&text);
    if placeholder(text).is_some_and(|left| left.is_whole_value) {
        return Err("holds a placeholder that was not filled in".into());
    }
    trim_newlines(text.to_owned()).ok_or_else(|| "is empty: write the secret into it".into())
}

fn describe(error: &io::Error) -> String {
    let known = [
        (
            ErrorKind::NotFound,
            "does not exist: check the path, and that the secret is mounted",
        ),
        (
            ErrorKind::PermissionDenied,
            "is not readable: give nuncio's user read access",
        ),
        (
            ErrorKind::IsADirectory,
            "is a directory: name the file in it that holds the secret",
        ),
    ];
    match known.iter().find(|(kind, _)| *kind == error.kind()) {
        Some((_, problem)) => (*problem).to_owned(),
        None => format!("cannot be read: {error}"),
    }
}

#[cfg(test)]
mod tests {
    use nuncio_test_files::TemporaryFile;
    use secrecy::ExposeSecret as _;

    use super::*;

    fn read(content: &[u8]) -> Result<SecretString, String> {
        SecretFiles::default().read(TemporaryFile::new(content).path())
    }

    #[test]
    fn a_secret_file_is_read_without_its_byte_order_mark_and_trailing_newlines() {
        let largest = "x".repeat(64 * 1024);
        for (content, expected) in [
            ("t0ken\n", "t0ken"),
            ("\u{feff}t0ken\r\n\n", "t0ken"),
            (" one\ntwo ", " one\ntwo "),
            ("env:OTHER", "env:OTHER"),
            (&*largest, &*largest),
        ] {
            let secret = read(content.as_bytes()).expect("valid");
            assert_eq!(secret.expose_secret(), expected);
        }
    }

    #[test]
    fn an_unusable_secret_file_is_reported_without_its_content() {
        let at = |path: &str| SecretFiles::default().read(path);
        let removed = TemporaryFile::new(b"t0ken").path().to_owned();
        for (result, expected) in [
            (read(b" \n"), "is empty"),
            (read(b"t0ken\xff"), "is not UTF-8"),
            (read(b"t\x000\x00"), "is not UTF-8"),
            (read(b"${TOKEN}\n"), "placeholder"),
            (
                read("t0ken".repeat(14_000).as_bytes()),
                "larger than 64 KiB",
            ),
            (at(&removed), "does not exist"),
            (
                at(&std::env::temp_dir().to_string_lossy()),
                "is a directory",
            ),
            (at("t0ken"), "absolute path"),
        ] {
            let error = result.expect_err(expected);
            assert!(
                error.contains(expected) && !error.contains("t0ken"),
                "{error}"
            );
        }
    }

    #[test]
    fn ordinary_text_is_not_taken_for_a_secret_file() {
        assert!(is_reference(" File: /run/secrets/a"));
        assert!(has_reference_inside("Bearer file:/run/secrets/a"));
        for text in ["file:42", "file:/{{ to }}", "profile:/a", "see file:///a"] {
            assert!(!is_reference(text) && !has_reference_inside(text), "{text}");
        }
    }
}
