//! Python, Node.js and Mailpit for the few tests that need them, installed on demand.

use std::path::{Path, PathBuf};
use std::process::Stdio;

use tokio::process::Command;

use super::paths;

/// The path of a script that installs or runs a third-party tool, which only extended tests may use.
pub fn script(name: &str) -> PathBuf {
    assert!(
        std::env::var_os("NUNCIO_TEST_WITHOUT_TOOLS").is_none(),
        "this test needs scripts/{name}: add it to tests/it/extended.txt"
    );
    paths::repository().join("scripts").join(name)
}

/// Installs a tool unless it is present. A failure fails the test: no test is skipped for a missing tool.
pub async fn require(tool: &str) {
    let mut script = Command::new(script("test-tools"));
    let status = script.arg(tool).stdin(Stdio::null()).status().await;
    let status = status.expect("scripts/test-tools can be run");
    assert!(status.success(), "{tool} could not be installed");
}

/// A Python interpreter that can import the tests' PyPI packages.
pub async fn python() -> Command {
    require("python").await;
    let mut python = Command::new("python3");
    python
        .env("PYTHONPATH", paths::repository().join("target/python"))
        .kill_on_drop(true);
    python
}

/// A tool such as Mailpit or kustomize, as installed for the tests, or else from the `PATH`.
pub async fn program(tool: &str) -> Command {
    require(tool).await;
    let installed = paths::repository().join(format!("target/{tool}/bin/{tool}"));
    let mut program = Command::new(if installed.exists() {
        installed
    } else {
        tool.into()
    });
    program.stdin(Stdio::null()).kill_on_drop(true);
    program
}

pub async fn mailpit() -> Command {
    program("mailpit").await
}

/// A command that runs a Node.js module, which can import the tests' npm packages.
pub async fn node(module: &Path) -> Command {
    require("node").await;
    // ES modules resolve imports relative to their own location.
    let name = module.file_name().expect("a file name");
    let copy = paths::repository().join("target/node").join(name);
    std::fs::copy(module, &copy).expect("the module can be copied");
    let mut node = Command::new("node");
    node.arg(copy).kill_on_drop(true);
    node
}
