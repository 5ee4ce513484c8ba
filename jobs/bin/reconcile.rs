//! `reconcile`: an alias of `nuncio reconcile`.

mod command;

fn main() -> std::process::ExitCode {
    command::run("reconcile")
}
