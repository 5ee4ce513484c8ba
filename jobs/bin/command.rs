//! Runs a `nuncio` subcommand under its own name. This is a small wrapper binary, because `cargo install` creates no
//! symlinks.

use std::io::Write as _;
use std::os::unix::process::CommandExt as _;
use std::process::{Command, ExitCode};

/// The exit code that the jobs use when a dependency is unavailable.
const EXIT_UNAVAILABLE: u8 = 2;

/// Execs the `nuncio` installed next to this program, passing on all arguments.
pub fn run(command: &str) -> ExitCode {
    let nuncio = match std::env::current_exe() {
        Ok(own) => own.with_file_name("nuncio"),
        Err(_) => "nuncio".into(),
    };
    let arguments = std::env::args_os().skip(1);
    let error = Command::new(&nuncio).arg(command).args(arguments).exec();
    // There is nowhere else to report a failed write to stderr.
    let _ = writeln!(
        std::io::stderr(),
        "{command}: cannot start {}, of which it is a part: {error}",
        nuncio.display()
    );
    ExitCode::from(EXIT_UNAVAILABLE)
}
