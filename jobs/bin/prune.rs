//! `prune`: an alias of `nuncio prune`.

mod command;

fn main() -> std::process::ExitCode {
    command::run("prune")
}
