//! A private Postgres server from the installed programs. It has no TCP port, and its socket is in a private directory.
//!
//! It runs without `fsync`.

use std::path::{Path, PathBuf};
use std::process::Stdio;

use anyhow::{Context as _, anyhow, bail, ensure};
use tokio::io::{AsyncBufReadExt as _, BufReader};
use tokio::process::{Child, Command};
use url::Url;

const PROGRAMS: [&str; 3] = ["initdb", "pg_ctl", "postgres"];

/// Packages that are not on the `PATH` install into `PARENT/{PREFIX}{VERSION}/bin`.
const INSTALLATIONS: [(&str, &str); 5] = [
    ("/usr/lib/postgresql", ""),
    ("/usr", "pgsql-"),
    ("/opt/homebrew/opt", "postgresql@"),
    ("/usr/local/opt", "postgresql@"),
    ("/Applications/Postgres.app/Contents/Versions", ""),
];

/// A socket's path has at most 103 bytes on macOS, of which our directory and the socket's name take 34.
const MAX_PARENT_BYTES: usize = 69;

const REMEDY: &str = "Install Postgres 15 or later (`apt install postgresql`, `dnf install postgresql-server` or \
    `brew install postgresql@17`), set NUNCIO_POSTGRES_BIN to the directory of its `initdb`, or name a running server \
    with --database-url postgres://USER:PASSWORD@HOST/postgres";

pub(super) struct PrivateServer {
    /// `postgres.sh`.
    script: Child,
    directory: PathBuf,
}

impl PrivateServer {
    /// Starts it in a new temporary directory of this name, and returns it with its URL.
    pub async fn start(name: &str) -> anyhow::Result<(Self, Url)> {
        let programs =
            find_programs().with_context(|| format!("no Postgres server was found. {REMEDY}"))?;
        let is_root = rustix::process::geteuid().is_root();
        // Only root may be able to enter its own temporary directory.
        let parent = Some(std::env::temp_dir())
            .filter(|it| !is_root && it.is_absolute() && it.as_os_str().len() <= MAX_PARENT_BYTES);
        let directory = parent.unwrap_or_else(|| "/tmp".into()).join(name);
        let mut command = Command::new("/bin/sh");
        command
            .args(["-c", include_str!("postgres.sh"), name])
            .args([&programs, &directory])
            .current_dir("/")
            .env_clear()
            .envs(
                std::env::vars_os().filter(|(name, _)| name == "PATH" || name == "LD_LIBRARY_PATH"),
            )
            .env("LC_ALL", "C")
            // Ctrl-C must not reach it before the worker has drained.
            .process_group(0)
            .stdin(Stdio::piped())
            .stdout(Stdio::piped())
            .stderr(Stdio::piped());
        if is_root {
            let (uid, gid) = find_unprivileged_user().await?;
            command.uid(uid).gid(gid);
        }
        let mut script = command
            .spawn()
            .map_err(|error| anyhow!("cannot start Postgres: {error}. {REMEDY}"))?;
        let stdout = script.stdout.take().context("the script has no output")?;
        if BufReader::new(stdout).lines().next_line().await?.is_none() {
            let output = script.wait_with_output().await?;
            let cause = String::from_utf8_lossy(&output.stderr);
            bail!(
                "the Postgres in {} did not start:\n{cause}{REMEDY}",
                programs.display()
            );
        }
        let mut url = Url::parse("postgres://postgres@localhost:5432/postgres?sslmode=disable")?;
        url.query_pairs_mut()
            .append_pair("host", &directory.to_string_lossy());
        Ok((Self { script, directory }, url))
    }

    pub async fn stop(mut self) -> anyhow::Result<()> {
        // Waiting closes its standard input.
        self.script.wait().await?;
        ensure!(
            !self.directory.exists(),
            "cannot remove {}: delete it by hand",
            self.directory.display()
        );
        Ok(())
    }
}

/// The directory in NUNCIO_POSTGRES_BIN if that is set, or else one on the `PATH`, or else the newest installation.
fn find_programs() -> Option<PathBuf> {
    let candidates = match std::env::var_os("NUNCIO_POSTGRES_BIN") {
        Some(directory) => vec![directory.into()],
        None => std::env::split_paths(&std::env::var_os("PATH").unwrap_or_default())
            .chain(find_installations())
            .collect(),
    };
    let has_all = |directory: &&PathBuf| PROGRAMS.iter().all(|name| directory.join(name).is_file());
    candidates.iter().find(has_all)?.canonicalize().ok()
}

/// Newest first.
fn find_installations() -> impl Iterator<Item = PathBuf> {
    let mut found: Vec<(u32, PathBuf)> = Vec::new();
    for (parent, prefix) in INSTALLATIONS {
        let entries = Path::new(parent).read_dir().into_iter().flatten().flatten();
        found.extend(entries.filter_map(|entry| {
            let version = entry
                .file_name()
                .to_str()?
                .strip_prefix(prefix)?
                .parse()
                .ok()?;
            Some((version, entry.path().join("bin")))
        }));
    }
    found.sort();
    found.into_iter().rev().map(|(_, directory)| directory)
}

/// The ids of a user and their group, because Postgres refuses to run as root.
async fn find_unprivileged_user() -> anyhow::Result<(u32, u32)> {
    let id = async |flag: &str, user: &str| {
        let output = Command::new("id").args([flag, user]).output().await.ok()?;
        String::from_utf8_lossy(&output.stdout)
            .trim()
            .parse::<u32>()
            .ok()
    };
    for user in ["postgres", "nobody"] {
        if let Some(ids) = id("-u", user).await.zip(id("-g", user).await) {
            return Ok(ids);
        }
    }
    bail!(
        "Postgres does not run as root, and there is no user `postgres` or `nobody`: run as another user, or use --database-url"
    )
}
