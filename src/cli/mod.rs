//! The command line: arguments, dispatch, prompts, output and exit codes.

mod ack;
mod block;
mod check;
mod check_account;
pub mod decisions;
mod dev;
mod events;
pub mod exit;
pub mod explain;
mod export;
pub mod filter;
pub mod find;
mod findings;
pub mod forget;
mod help;
mod init;
pub mod list;
mod migrate;
mod operator_args;
mod outbox;
mod pause;
mod preview;
mod provider_list;
mod providers;
mod publish;
mod quarantine;
mod redrive;
pub mod resolve;
mod restored;
pub mod stats;
mod status;
pub mod suppress;
pub mod terminal;
mod token;
mod workers;

use std::io::{self, BufRead, IsTerminal};
use std::path::PathBuf;
use std::process::ExitCode;

use self::exit::{SOFTWARE, USAGE};
use self::help::CommandGroup;
use self::operator_args::{OperatorArg, OptionalOperatorArg, ViewerArg};
use crate::app::{self, Role};
use crate::cli::terminal::Terminal;
use crate::dev::DevArgs;
use crate::jobs::{prune, reconcile};
use crate::simulation::demo::{self, DemoArgs};
use crate::simulation::plan::{self, PlanArgs};
use clap::{CommandFactory as _, FromArgMatches as _, Parser, Subcommand};
use nuncio_config::{self as config, Config, ConfigErrors, Loader, Needs, Outline};
use nuncio_ledger::Ledger;
use nuncio_ops::{self as ops, OpsError};
use nuncio_output::terminal::{print_result, print_stderr, sanitize_lines};
use nuncio_runtime::signals::stop_on_signal;
use nuncio_sandbox::{self as sandbox, SandboxArgs};
use nuncio_telemetry as telemetry;
use tokio_util::sync::CancellationToken;

const DEFAULT_CONFIG: &str = "nuncio.toml";

/// Sends SMS and email through your providers, and records every attempt in Postgres.
#[derive(Parser)]
#[command(version = env!("NUNCIO_VERSION"), propagate_version = true, max_term_width = 100)]
#[command(after_help = exit::HELP)]
struct Cli {
    /// Configuration file.
    #[arg(
        long,
        global = true,
        env = "NUNCIO_CONFIG",
        default_value = DEFAULT_CONFIG
    )]
    config: PathBuf,
    #[command(subcommand)]
    command: Command,
}

/// Commands without a doc comment take their help from their argument struct.
#[derive(Subcommand)]
#[expect(clippy::large_enum_variant, reason = "a process has one")]
enum Command {
    /// Run the worker. Start as many processes as you need.
    #[command(display_order = CommandGroup::Run as usize)]
    Run {
        /// Roles of this process, separated by commas.
        #[arg(
            long,
            value_enum,
            value_delimiter = ',',
            default_value = "worker,resolver,receipts,intake,outbox,events,console"
        )]
        role: Vec<Role>,
    },
    #[command(display_order = CommandGroup::Run as usize)]
    Init(init::InitArgs),
    #[command(display_order = CommandGroup::Run as usize)]
    Check(check::CheckArgs),
    #[command(display_order = CommandGroup::Run as usize)]
    Reconcile(reconcile::ReconcileArgs),
    #[command(display_order = CommandGroup::Run as usize)]
    Prune(prune::PruneArgs),
    /// Print the completion script for a shell.
    #[command(display_order = CommandGroup::Run as usize)]
    Completions {
        /// The shell.
        shell: clap_complete::Shell,
    },
    #[command(display_order = CommandGroup::TryOut as usize)]
    Dev(DevArgs),
    #[command(display_order = CommandGroup::TryOut as usize)]
    Preview(preview::PreviewArgs),
    #[command(display_order = CommandGroup::TryOut as usize)]
    Publish(publish::PublishArgs),
    #[command(display_order = CommandGroup::Inspect as usize)]
    Status(status::StatusArgs),
    #[command(display_order = CommandGroup::Inspect as usize)]
    List(list::ListArgs),
    #[command(display_order = CommandGroup::Inspect as usize)]
    Explain(explain::ExplainArgs),
    #[command(display_order = CommandGroup::Inspect as usize)]
    Find(find::FindArgs),
    #[command(display_order = CommandGroup::Inspect as usize)]
    Stats(stats::StatsArgs),
    #[command(display_order = CommandGroup::Inspect as usize)]
    Findings(findings::FindingsArgs),
    #[command(display_order = CommandGroup::Decide as usize)]
    Resolve(resolve::ResolveArgs),
    #[command(display_order = CommandGroup::Decide as usize)]
    Decisions(decisions::DecisionsArgs),
    #[command(display_order = CommandGroup::Decide as usize)]
    Cancel(resolve::CancelArgs),
    #[command(display_order = CommandGroup::Decide as usize)]
    Quarantine(quarantine::QuarantineArgs),
    #[command(display_order = CommandGroup::Decide as usize)]
    Suppress(suppress::SuppressArgs),
    #[command(display_order = CommandGroup::Decide as usize)]
    Redrive(redrive::RedriveArgs),
    #[command(display_order = CommandGroup::Decide as usize)]
    Events(events::EventsArgs),
    #[command(display_order = CommandGroup::Decide as usize)]
    Forget(forget::ForgetArgs),
    #[command(display_order = CommandGroup::Decide as usize)]
    Restored(restored::RestoredArgs),
    #[command(display_order = CommandGroup::Run as usize)]
    Migrate(migrate::MigrateArgs),
    #[command(display_order = CommandGroup::Run as usize)]
    Outbox(outbox::OutboxArgs),
    #[command(display_order = CommandGroup::Run as usize)]
    Token(token::TokenArgs),
    #[command(display_order = CommandGroup::TryOut as usize)]
    Sandbox(SandboxArgs),
    #[command(display_order = CommandGroup::TryOut as usize)]
    Demo(DemoArgs),
    #[command(display_order = CommandGroup::TryOut as usize)]
    Plan(PlanArgs),
    #[command(display_order = CommandGroup::Inspect as usize)]
    Providers(providers::ProvidersArgs),
    #[command(display_order = CommandGroup::Inspect as usize)]
    Workers(workers::WorkersArgs),
    #[command(display_order = CommandGroup::Decide as usize)]
    Pause(pause::PauseArgs),
    #[command(display_order = CommandGroup::Decide as usize)]
    Resume(pause::ResumeArgs),
    #[command(display_order = CommandGroup::Decide as usize)]
    Block(block::BlockArgs),
    #[command(display_order = CommandGroup::Decide as usize)]
    Ack(ack::AckArgs),
}

/// Commands that change something without asking. They accept `--yes` like the others.
const WITHOUT_PROMPT: [&str; 11] = [
    "init",
    "migrate",
    "outbox",
    "reconcile",
    "prune",
    "publish",
    "decisions",
    "redrive",
    "providers",
    "resume",
    "ack",
];

fn program() -> clap::Command {
    let yes = clap::Arg::new("yes")
        .long("yes")
        .action(clap::ArgAction::SetTrue)
        .global(true)
        .help("Has no effect: this command never asks for confirmation");
    Cli::command().mut_subcommands(
        |command| match WITHOUT_PROMPT.contains(&command.get_name()) {
            true => command.arg(&yes),
            false => command,
        },
    )
}

/// Runs the command in the process's arguments.
pub fn main() -> ExitCode {
    let input = help::in_groups(program()).try_get_matches();
    let cli = match input.and_then(|input| Cli::from_arg_matches(&input)) {
        Ok(cli) => cli,
        Err(error) => return report_parse_error(&error),
    };
    let runtime = match tokio::runtime::Builder::new_multi_thread()
        .enable_all()
        .build()
    {
        Ok(runtime) => runtime,
        Err(error) => return fail(&error, 1),
    };
    runtime.block_on(command(cli))
}

async fn command(cli: Cli) -> ExitCode {
    let env = |name: &str| std::env::var(name).ok();
    let file = Loader::new(&cli.config, &env);
    // For commands that need more than the ledger only in some cases.
    let lazy = |needs| move || file.load(needs);
    // Calls `run(ledger, names, arguments.., terminal)`, the signature of most operator commands.
    macro_rules! on_ledger {
        ($run:path, $($argument:expr),+) => {
            with_ledger(file.outline(), async |ledger, outline, terminal| {
                $run(ledger, &outline.names, $($argument),+, terminal).await
            })
            .await
        };
    }
    match cli.command {
        Command::Run { role } => {
            // Before anything that takes time, so that no signal is missed.
            let stop = stop_on_signal();
            with_config(file.load(Needs::ALL), async |config| {
                run(config, &role, stop).await
            })
            .await
        }
        Command::Dev(args) => dev::run(&cli.config, args).await,
        Command::Init(args) => init::run(&cli.config, args),
        Command::Check(args) => {
            let needs = if args.without_secrets {
                Needs::VALIDATION
            } else {
                Needs::ALL
            };
            with_config(file.load(needs), async |config| {
                check::run(&config, &args).await
            })
            .await
        }
        Command::Reconcile(args) => {
            with_config(file.load(Needs::PROVIDERS), async |config| {
                reconcile::run(&config, &args).await
            })
            .await
        }
        Command::Prune(args) => {
            with_config(file.outline(), async |outline| {
                prune::run(&outline, &args).await
            })
            .await
        }
        Command::Completions { shell } => {
            let mut script = Vec::new();
            clap_complete::generate(shell, &mut program(), "nuncio", &mut script);
            print(&String::from_utf8_lossy(&script))
        }
        Command::Preview(args) => {
            with_config(file.load(Needs::PREVIEW), async |shown| {
                preview::run(&shown, &args).unwrap_or_else(|error| fail(&error, 1))
            })
            .await
        }
        Command::Publish(args) => {
            with_config(
                file.load(Needs::INTAKE),
                async |config| match publish::run(&config, &args).await {
                    Ok(output) => print(&output),
                    Err(error) => fail(&error, 1),
                },
            )
            .await
        }
        Command::Status(args) => run_list(file, args.into()).await,
        Command::List(args) => run_list(file, args).await,
        Command::Explain(args) => on_ledger!(explain::run, &lazy(Needs::QUEUES), &args),
        Command::Find(args) => on_ledger!(find::run, &lazy(Needs::QUEUES), &args),
        Command::Stats(args) => on_ledger!(stats::run, &args),
        Command::Findings(args) => on_ledger!(findings::run, &args),
        Command::Forget(args) => on_ledger!(forget::run, &lazy(Needs::QUEUES), &args),
        Command::Resolve(args) if args.calls_provider() => {
            on_ledger!(resolve::run, &lazy(Needs::PROVIDERS), &args)
        }
        Command::Resolve(args) => on_ledger!(resolve::run, &lazy(Needs::QUEUES), &args),
        Command::Decisions(args) => on_ledger!(decisions::run, &args),
        Command::Cancel(args) => on_ledger!(resolve::cancel, &lazy(Needs::QUEUES), &args),
        Command::Quarantine(args) => {
            with_ledger(file.outline(), async |ledger, outline, terminal| {
                let context = quarantine::QuarantineContext {
                    ledger,
                    names: &outline.names,
                    config: &lazy(Needs::INTAKE),
                    stop: &stop_on_signal,
                };
                quarantine::run(&context, &args, terminal).await
            })
            .await
        }
        Command::Suppress(args) => on_ledger!(suppress::run, &args),
        Command::Redrive(args) => {
            with_terminal(file.outline(), async |ledger, _, terminal| {
                let config = file.load(Needs::QUEUES)?;
                let stop = stop_on_signal();
                redrive::run(ledger, &config, &args, terminal, &stop).await
            })
            .await
        }
        Command::Events(args) => on_ledger!(events::run, &args),
        Command::Restored(args) => on_ledger!(restored::run, &lazy(Needs::PROVIDERS), &args),
        Command::Migrate(args) => {
            with_ledger(file.outline(), async |ledger, outline, terminal| {
                migrate::run(ledger, outline, &args, terminal).await
            })
            .await
        }
        Command::Outbox(args) => match outbox::run(&args, lazy(Needs::PROVIDERS)).await {
            Ok(output) => print(&output),
            Err(error) => fail(&error, 1),
        },
        Command::Token(args) => print(&token::run(&args)),
        Command::Sandbox(args) => {
            telemetry::start(config::LogFormat::Text);
            match sandbox::run(args, stop_on_signal()).await {
                Ok(()) => ExitCode::SUCCESS,
                Err(error) => fail(&error, 1),
            }
        }
        Command::Demo(args) => demo::run(&args).await,
        Command::Plan(mut args) => {
            let Some(name) = args.channel.clone() else {
                return print(&plan::run(&args));
            };
            with_config(file.load(Needs::SETTINGS), async |all| {
                let Some(channel) = all.channels.iter().find(|it| *it.name == *name) else {
                    let known = all.names.channel_names().join(", ");
                    return fail(&format!("there is no channel {name:?}; one of: {known}"), 1);
                };
                args.configure(channel);
                print(&plan::run(&args))
            })
            .await
        }
        Command::Providers(args) => match args.command {
            None => print(
                &provider_list::run(args.json, cli.config.exists().then(|| file.outline())).await,
            ),
            Some(providers::ProvidersCommand::Try(args)) => on_ledger!(providers::try_now, &args),
        },
        Command::Workers(args) => {
            with_ledger(file.outline(), async |ledger, _, terminal| {
                workers::run(ledger, &args, terminal).await
            })
            .await
        }
        Command::Block(args) => {
            with_ledger(file.outline(), async |ledger, _, terminal| {
                block::run(ledger, &args, terminal).await
            })
            .await
        }
        Command::Ack(args) => on_ledger!(ack::run, &args),
        Command::Pause(args) => {
            with_ledger(
                file.tolerant(&pause::warn).outline(),
                async |ledger, outline, terminal| {
                    let queues = || file.tolerant(&|_| {}).load(Needs::QUEUES);
                    pause::pause(ledger, &outline.names, &queues, &args, terminal).await
                },
            )
            .await
        }
        Command::Resume(args) => {
            with_ledger(
                file.tolerant(&pause::warn).outline(),
                async |ledger, outline, terminal| {
                    pause::resume(ledger, &outline.names, &args, terminal).await
                },
            )
            .await
        }
    }
}

async fn run_list(file: Loader<'_>, args: list::ListArgs) -> ExitCode {
    let code = with_ledger(file.outline(), async |ledger, outline, terminal| {
        let queues = async |channels: &[&str]| {
            ops::queues::fetch(&|| file.load(Needs::QUEUE_DEPTHS), channels).await
        };
        list::run(ledger, &outline.names, queues, &args, terminal).await
    })
    .await;
    // As at `/health`, an evaluation that fails is unhealthy.
    if args.exit_code && code == ExitCode::from(exit::COULD_NOT_RUN) {
        return ExitCode::from(exit::UNHEALTHY);
    }
    code
}

async fn run(config: Config, roles: &[Role], stop: CancellationToken) -> ExitCode {
    telemetry::start(config.log.format);
    let _traces = telemetry::traces::start_export();
    for warning in &config.warnings {
        tracing::warn!("{warning}");
    }
    match app::run(config, roles, stop).await {
        Ok(left) if left.panicked => ExitCode::from(SOFTWARE),
        Ok(_) => ExitCode::SUCCESS,
        Err(error @ app::StartError::Certificate(_)) => fail(&error, USAGE),
        Err(error) => fail(&error, 1),
    }
}

/// Prints the help, the version or a usage error. Errors echo arguments, so control characters are replaced first.
fn report_parse_error(error: &clap::Error) -> ExitCode {
    let input = std::env::args_os().map(|argument| argument.to_string_lossy().into_owned());
    let input: Vec<String> = input.collect();
    let harmless: Vec<String> = input.iter().map(|text| sanitize_lines(text)).collect();
    if harmless == input {
        error.exit();
    }
    if let Err(error) = help::in_groups(program()).try_get_matches_from(harmless) {
        error.exit();
    }
    fail(&error.kind(), USAGE)
}

async fn with_config<C>(
    config: Result<C, ConfigErrors>,
    run: impl AsyncFnOnce(C) -> ExitCode,
) -> ExitCode {
    match config {
        Ok(config) => run(config).await,
        Err(errors) => fail(&errors, USAGE),
    }
}

/// Runs an operator command, after checking that the database is reachable.
async fn with_ledger(
    outline: Result<Outline, ConfigErrors>,
    run: impl AsyncFnOnce(&Ledger, &Outline, &mut Terminal<'_>) -> Result<u8, OpsError>,
) -> ExitCode {
    with_terminal(outline, async |ledger, outline, terminal| {
        ledger
            .check_reachable()
            .await
            .map_err(OpsError::Unreachable)?;
        run(ledger, outline, terminal).await
    })
    .await
}

/// Runs an operator command, without connecting to the database first.
async fn with_terminal(
    outline: Result<Outline, ConfigErrors>,
    run: impl AsyncFnOnce(&Ledger, &Outline, &mut Terminal<'_>) -> Result<u8, OpsError>,
) -> ExitCode {
    let outline = match outline {
        Ok(outline) => outline,
        Err(errors) => return fail(&errors, USAGE),
    };
    let ledger = match Ledger::open(&outline) {
        Ok(ledger) => ledger,
        Err(error) => return fail(&error, exit::COULD_NOT_RUN),
    };
    on_terminal(async |terminal| run(&ledger, &outline, terminal).await).await
}

/// Runs a command on this process's standard streams.
async fn on_terminal(run: impl AsyncFnOnce(&mut Terminal<'_>) -> Result<u8, OpsError>) -> ExitCode {
    let (mut out, mut input) = (io::stdout().lock(), io::stdin().lock());
    let (interactive, piped) = match io::stdin().is_terminal() {
        true => (Some(&mut input as &mut dyn BufRead), None),
        false => (None, Some(&mut input as &mut dyn BufRead)),
    };
    let mut terminal = Terminal {
        out: &mut out,
        input: interactive.filter(|_| io::stdout().is_terminal()),
        piped,
    };
    match run(&mut terminal).await {
        Ok(code) => ExitCode::from(code),
        Err(error) => fail(&error, exit::code(&error)),
    }
}

fn print(text: &str) -> ExitCode {
    print_result(&text, 0)
}

fn fail(error: &dyn std::fmt::Display, code: u8) -> ExitCode {
    print_stderr(&format_args!("nuncio: {error}"));
    ExitCode::from(code)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn every_command_accepts_yes_unless_it_changes_nothing_or_is_a_server() {
        let exempt = "run dev sandbox demo completions preview plan token status list show explain find findings stats workers help";
        let mut program = program();
        program.build();
        let mut commands: Vec<_> = program.get_subcommands().collect();
        while let Some(command) = commands.pop() {
            let name = command.get_name();
            if exempt.split(' ').all(|exempt| exempt != name) {
                commands.extend(command.get_subcommands());
                let has_yes = command.get_arguments().any(|it| it.get_id() == "yes");
                assert!(has_yes || command.has_subcommands(), "{name}");
            }
        }
    }

    #[test]
    fn the_short_help_of_resolve_has_examples_and_only_common_options() {
        let [short, long] = ["-h", "--help"].map(|flag| {
            let help = program().try_get_matches_from(["nuncio", "resolve", flag]);
            help.expect_err("the help").to_string()
        });
        assert!(
            short.contains("Examples:") && short.contains("--rest <WHAT>"),
            "{short}"
        );
        assert!(
            !short.contains("--proof-zone") && long.contains("--proof-zone"),
            "{short}"
        );
    }

    #[test]
    fn a_listing_without_a_reason_does_not_ask_for_a_file() {
        let line = "nuncio resolve --channel sms --proof-listing --proof-complete --rest resend";
        let error = program().try_get_matches_from(line.split(' '));
        let error = error.expect_err("the reason is missing").to_string();
        assert!(error.contains(":\n  --reason <TEXT>\n\n"), "{error}");
    }

    #[test]
    fn resolve_rejects_the_options_of_a_proof_that_it_would_ignore() {
        for (flags, is_valid) in [
            ("--resend --rest resend", false),
            ("--resend --proof-complete", false),
            ("--close --proof-zone UTC", false),
            ("--sent --proof log --proof-lines 3", false),
            ("--cancel --region GB", false),
            ("--lift-bounces --rest close", false),
            ("--proof-listing --proof-tolerance 5m", false),
            ("--proof-listing --proof-complete --rest close", true),
            ("--proof-file log.csv --proof-zone UTC --rest close", true),
        ] {
            let line = format!("nuncio resolve --channel sms --reason why {flags}");
            let error = program().try_get_matches_from(line.split(' ')).err();
            let conflict = (!is_valid).then_some(clap::error::ErrorKind::ArgumentConflict);
            assert_eq!(error.map(|error| error.kind()), conflict, "{flags}");
        }
    }

    #[test]
    fn the_help_has_each_command_in_one_of_its_groups() {
        let cli = program();
        cli.clone().debug_assert();
        let strays = help::without_group(&cli).map(clap::Command::get_name);
        let strays: Vec<&str> = strays.collect();
        assert!(
            strays.is_empty(),
            "#[command(display_order = Group::… as usize)] is missing: {strays:?}"
        );
    }
}
