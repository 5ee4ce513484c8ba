//! The Docker build context.

use std::path::{Path, PathBuf};

const DOCKERIGNORE: &str = include_str!("../../../../.dockerignore");
const MANIFEST: &str = include_str!("../../../../Cargo.toml");

/// Whether the context has this file or directory, given by its path in the repository.
fn is_in_context(path: &Path) -> bool {
    DOCKERIGNORE
        .lines()
        .filter_map(|line| line.strip_prefix('!'))
        .any(|allowed| path.starts_with(allowed))
}

/// Source files with this extension, excluding tests.
fn sources(directory: &Path, wanted: &str) -> Vec<PathBuf> {
    let entries = std::fs::read_dir(directory).expect("a readable directory");
    let entries = entries.map(|entry| entry.expect("an entry"));
    let paths = entries
        .filter(|entry| !entry.file_name().to_string_lossy().contains("tests"))
        .map(|entry| entry.path());
    paths
        .flat_map(|path| match path.is_dir() {
            true => sources(&path, wanted),
            false => vec![path],
        })
        .filter(|path| {
            path.extension()
                .is_some_and(|extension| extension == wanted)
        })
        .collect()
}

/// The files that a source file embeds with `include_str!`.
fn included(source: &Path) -> Vec<PathBuf> {
    let text = std::fs::read_to_string(source).expect("a readable file");
    let program = text.split("\nmod tests {").next().unwrap_or_default();
    let names = program.split("include_str!(").skip(1);
    names
        .flat_map(|rest| match rest.split('"').nth(1) {
            // A macro builds the names of the templates beside it.
            _ if rest.starts_with("concat!") => sources(&source.with_file_name(""), "html"),
            name => Vec::from_iter(name.map(|name| source.with_file_name(name))),
        })
        .map(|file| file.canonicalize().expect("the file exists"))
        .collect()
}

#[test]
fn the_docker_context_has_every_embedded_file() {
    let root = Path::new(env!("CARGO_MANIFEST_DIR"));
    let root = root.canonicalize().expect("a readable directory");
    let files: Vec<_> = ["crates", "jobs", "src"]
        .into_iter()
        .flat_map(|directory| sources(&root.join(directory), "rs"))
        .flat_map(|source| included(&source))
        .collect();
    assert!(files.len() > 10, "found only {files:?}");
    for file in files {
        let file = file.strip_prefix(&root).expect("a file of the repository");
        assert!(is_in_context(file), ".dockerignore excludes {file:?}");
    }
}

#[test]
fn the_docker_context_has_every_workspace_member() {
    let (_, rest) = MANIFEST.split_once("\nmembers = [").expect("members");
    let (members, _) = rest.split_once(']').expect("the end of the list");
    for member in members.split('"').skip(1).step_by(2).map(Path::new) {
        assert!(is_in_context(member), ".dockerignore excludes {member:?}");
    }
}
