//! Cleanup that runs even if the test process crashes.

use std::os::unix::process::CommandExt as _;
use std::process::{Child, Command, Stdio};

/// Runs a command after this process exits, by waiting for a pipe that this process holds open to close.
pub(super) fn run_on_exit(command: &[&str]) -> Child {
    Command::new("sh")
        // A separate process group, so that Ctrl-C does not kill the cleanup.
        .process_group(0)
        .args(["-c", "cat >/dev/null; exec \"$@\"", "sh"])
        .args(command)
        .stdin(Stdio::piped())
        .stdout(Stdio::null())
        .stderr(Stdio::null())
        .spawn()
        .expect("sh can be started")
}
