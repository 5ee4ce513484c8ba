//! The first page of `nuncio --help`: commands grouped by purpose.

use std::fmt::Write as _;

use clap::Command;

/// A command's group, stored as its `display_order`.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum CommandGroup {
    /// Services, jobs and their setup.
    Run = 1000,
    /// Read-only commands.
    Inspect,
    /// Operator actions.
    Decide,
    /// Tools for evaluation and testing.
    TryOut,
}

/// In display order.
const GROUPS: [(CommandGroup, &str); 4] = [
    (CommandGroup::Run, "Run"),
    (CommandGroup::Inspect, "Inspect"),
    (CommandGroup::Decide, "Decide"),
    (CommandGroup::TryOut, "Try out"),
];

const FIRST_STEPS: &str = "\
New to nuncio? Start with `nuncio dev`, which needs no configuration and no provider account.
Then `nuncio init` writes a configuration for your providers, and `nuncio run` sends through them.";

/// Lists a program's commands by group. Ungrouped commands come last.
#[must_use]
pub fn in_groups(program: Command) -> Command {
    let header = *program.get_styles().get_header();
    let mut page =
        format!("{{about-with-newline}}\n{FIRST_STEPS}\n\n{{usage-heading}} {{usage}}\n");
    for (group, heading) in GROUPS {
        let commands = program.get_subcommands();
        let commands = commands.filter(|command| command.get_display_order() == group as usize);
        section(&mut page, &program, heading, commands);
    }
    section(&mut page, &program, "More", without_group(&program));
    // Writing to a string cannot fail.
    let _ = write!(
        page,
        "\n{header}Options:{header:#}\n{{options}}{{after-help}}"
    );
    program.help_template(page)
}

/// Commands that have no group.
pub fn without_group(program: &Command) -> impl Iterator<Item = &Command> {
    program.get_subcommands().filter(|command| {
        let has = |(group, _): &(CommandGroup, _)| command.get_display_order() == *group as usize;
        !GROUPS.iter().any(has)
    })
}

fn section<'a>(
    page: &mut String,
    program: &Command,
    heading: &str,
    commands: impl Iterator<Item = &'a Command>,
) {
    let styles = program.get_styles();
    let (header, literal) = (styles.get_header(), styles.get_literal());
    let names = program
        .get_subcommands()
        .map(|command| command.get_name().len());
    let width = names.max().unwrap_or(0);
    let mut commands = commands.filter(|command| !command.is_hide_set()).peekable();
    if commands.peek().is_none() {
        return;
    }
    let _ = write!(page, "\n{header}{heading}:{header:#}\n");
    for command in commands {
        let (name, about) = (command.get_name(), command.get_about());
        let about = about.map(ToString::to_string).unwrap_or_default();
        let _ = writeln!(page, "  {literal}{name:width$}{literal:#}  {about}");
    }
}
