//! What Docker sends to the build of the image.

use std::path::{Path, PathBuf};

const SENT: &str = include_str!("../../../../.dockerignore");

/// The sources of the program with this extension, without those of its tests.
fn sources(folder: &Path, wanted: &str) -> Vec<PathBuf> {
    let entries = std::fs::read_dir(folder).expect("a folder");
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

/// The files whose text a source puts into the program.
fn included(source: &Path) -> Vec<PathBuf> {
    let text = std::fs::read_to_string(source).expect("a text");
    let program = text.split("\nmod tests {").next().unwrap_or_default();
    let names = program.split("include_str!(").skip(1);
    names
        .flat_map(|rest| match rest.split('"').nth(1) {
            // A macro builds the names of the templates beside it.
            _ if rest.starts_with("concat!") => sources(&source.with_file_name(""), "html"),
            name => Vec::from_iter(name.map(|name| source.with_file_name(name))),
        })
        .map(|file| file.canonicalize().expect("it is there"))
        .collect()
}

#[test]
fn the_image_is_built_with_every_file_that_the_program_includes() {
    let root = Path::new(env!("CARGO_MANIFEST_DIR"));
    let root = root.canonicalize().expect("a folder");
    let sent: Vec<_> = SENT
        .lines()
        .filter_map(|line| line.strip_prefix('!'))
        .map(|name| root.join(name))
        .collect();
    let files: Vec<_> = sources(&root.join("src"), "rs")
        .iter()
        .flat_map(|source| included(source))
        .collect();
    assert!(files.len() > 10, "found only {files:?}");
    for file in files {
        let is_sent = sent.iter().any(|sent| file.starts_with(sent));
        assert!(is_sent, ".dockerignore leaves out {}", file.display());
    }
}
