//! Files for tests: those of the repository, and a [`TemporaryFile`].
//!
//! Tests [`read`] the manual to compare it with the code, and scan the [`sources`]. They do so at run time, so that
//! editing a page recompiles nothing. Paths are relative to the [`root`].
//!
//! It depends on no other nuncio crate, so that every crate's tests can use it.

use std::path::{Path, PathBuf};

/// The top directory of the repository.
#[must_use]
pub fn root() -> &'static Path {
    let mut parents = Path::new(env!("CARGO_MANIFEST_DIR")).ancestors();
    parents.nth(2).expect("this crate is in tests/files")
}

/// The text of a file.
#[must_use]
pub fn read(path: &str) -> &'static str {
    std::fs::read_to_string(root().join(path))
        .unwrap_or_else(|error| panic!("{path}: {error}"))
        .leak()
}

/// The files at any depth below a directory, sorted.
#[must_use]
pub fn files(directory: &str) -> Vec<String> {
    let entries = root().join(directory).read_dir();
    let mut found = Vec::new();
    for entry in entries.unwrap_or_else(|error| panic!("{directory}: {error}")) {
        let entry = entry.expect("a directory entry");
        let path = format!("{directory}/{}", entry.file_name().display());
        if entry.path().is_dir() {
            found.extend(files(&path));
        } else {
            found.push(path);
        }
    }
    found.sort_unstable();
    found
}

/// The Rust and SQL files of the program and all of its crates.
#[must_use]
pub fn sources() -> Vec<String> {
    let files = ["crates", "jobs", "src"].into_iter().flat_map(files);
    files
        .filter(|path| path.ends_with(".rs") || path.ends_with(".sql"))
        .collect()
}

/// A file that is removed when dropped.
pub struct TemporaryFile(PathBuf);

impl TemporaryFile {
    #[must_use]
    pub fn new(content: &[u8]) -> Self {
        let path = std::env::temp_dir().join(format!("nuncio-secret-{}", fastrand::u64(..)));
        std::fs::write(&path, content).expect("a writable directory");
        Self(path)
    }

    #[must_use]
    pub fn path(&self) -> &str {
        self.0.to_str().expect("UTF-8")
    }
}

impl Drop for TemporaryFile {
    fn drop(&mut self) {
        let _ = std::fs::remove_file(&self.0);
    }
}
