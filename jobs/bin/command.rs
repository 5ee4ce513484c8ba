//! A command of `nuncio` under a name of its own. A program and not a link, since `cargo install` makes no links; a
//! small one, since it has nothing of nuncio in it.

use std::io::Write as _;
use std::os::unix::process::CommandExt as _;
use std::process::{Command, ExitCode};

/// As the jobs end when something of ours is not to be had.
const COULD_NOT_WORK: u8 = 2;

/// Becomes `nuncio`, which is installed beside this program, with all that was given.
pub fn run(command: &str) -> ExitCode {
    let nuncio = match std::env::current_exe() {
        Ok(own) => own.with_file_name("nuncio"),
        Err(_) => "nuncio".into(),
    };
    let given = std::env::args_os().skip(1);
    let error = Command::new(&nuncio).arg(command).args(given).exec();
    // Without a reader there is nobody to tell.
    let _ = writeln!(
        std::io::stderr(),
        "{command}: cannot start {}, of which it is a part: {error}",
        nuncio.display()
    );
    ExitCode::from(COULD_NOT_WORK)
}
