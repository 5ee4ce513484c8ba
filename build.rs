//! Build configuration, for both a checkout and `cargo install`.

#[path = "crates/ledger/queries.rs"]
mod queries;

use std::path::Path;
use std::process::Command;

/// Everything that is compiled into the programs.
const SOURCES: [&str; 9] = [
    "src",
    "crates",
    "jobs",
    "migrations",
    ".sqlx",
    "docs/openapi.json",
    "runbook.md",
    "Cargo.toml",
    "Cargo.lock",
];

fn main() {
    queries::choose_source();
    set_version();
    #[cfg(feature = "jemalloc")]
    configure_allocator();
}

/// The commit for `--version` comes from `NUNCIO_COMMIT`, else from the source archive, else from git.
fn set_version() {
    println!("cargo::rerun-if-env-changed=NUNCIO_COMMIT");
    let given = std::env::var("NUNCIO_COMMIT").ok();
    let commit = given
        .filter(|commit| !commit.is_empty())
        .or_else(archived_commit)
        .or_else(checked_out_commit);
    let commit = commit.map_or_else(String::new, |commit| format!(" ({commit})"));
    let version = env!("CARGO_PKG_VERSION");
    println!("cargo::rustc-env=NUNCIO_VERSION={version}{commit}");
}

/// `git archive` replaces the placeholder with the commit's hash, because .gitattributes marks this file `export-subst`.
fn archived_commit() -> Option<String> {
    let hash = "$Format:%H$";
    (!hash.starts_with('$')).then(|| hash.chars().take(10).collect())
}

/// The commit at which the sources were last compiled: a later commit that leaves them alone rebuilds nothing.
///
/// Skipped for a developer's debug builds. Checkouts made by `cargo install --git` carry cargo's marker file and never
/// change.
fn checked_out_commit() -> Option<String> {
    let is_debug = std::env::var("PROFILE").is_ok_and(|profile| profile == "debug");
    let changes = !Path::new(".cargo-ok").exists();
    // A parent directory may be an unrelated repository.
    if is_debug && changes || !Path::new(".git").exists() {
        return None;
    }
    for source in SOURCES {
        println!("cargo::rerun-if-changed={source}");
    }
    git(&[
        "describe",
        "--always",
        "--dirty",
        "--abbrev=10",
        "--exclude=*",
    ])
}

fn git(arguments: &[&str]) -> Option<String> {
    let done = Command::new("git").args(arguments).output().ok()?;
    let said = String::from_utf8(done.stdout).ok()?;
    done.status.success().then(|| said.trim().to_owned())
}

#[cfg(feature = "jemalloc")]
fn configure_allocator() {
    const SETTINGS: &str = "src/allocator.c";
    println!("cargo::rerun-if-changed={SETTINGS}");
    // Link an object rather than a library, because the linker drops unreferenced library members.
    for object in cc::Build::new().file(SETTINGS).compile_intermediates() {
        println!("cargo::rustc-link-arg={}", object.display());
    }
}
