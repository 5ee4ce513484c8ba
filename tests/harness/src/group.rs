//! A process group for workers.
//!
//! Tests suspend workers. When the shell that started the tests exits, the kernel sends SIGHUP and SIGCONT to any
//! orphaned process group with a stopped member, which would resume or end the worker early. A separate group under
//! this process is not orphaned until this process exits.

use std::os::unix::process::CommandExt as _;
use std::process::{Child, Command, Stdio};
use std::sync::OnceLock;

/// The group of all workers of this process, for `Command::process_group`.
pub(super) fn of_workers() -> i32 {
    static KEEPER: OnceLock<Child> = OnceLock::new();
    let id = KEEPER.get_or_init(spawn_leader).id();
    i32::try_from(id).expect("a pid fits in i32")
}

/// Starts the group leader, which kills the group when its standard input closes. This process holds that pipe open, so
/// no worker outlives the tests, however they end.
fn spawn_leader() -> Child {
    Command::new("sh")
        .args(["-c", "trap '' HUP; cat >/dev/null; kill -KILL 0"])
        .process_group(0)
        .stdin(Stdio::piped())
        .stdout(Stdio::null())
        .stderr(Stdio::null())
        .spawn()
        .expect("sh can be started")
}
