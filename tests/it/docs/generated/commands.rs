//! docs/reference/commands.md, from the output of `--help`.

use std::collections::{BTreeMap, HashMap};
use std::process::Command;

use super::{assert_current, capture, row, table_header};

/// Every command has these, so the introduction describes them.
const COMMON: [&str; 4] = ["help", "--config <CONFIG>", "-h, --help", "-V, --version"];

/// The description of a `--yes` that is accepted and ignored. The introduction covers it.
const NO_EFFECT: &str = "Has no effect: this command never asks for confirmation";

/// Options that many commands have with this description. The page describes them once, and each command names them.
const SHARED: [(&str, &str); 4] = [
    ("--json", "Print JSON"),
    ("--by <NAME>", "Your name. [default: your login name]"),
    ("--yes", "Do not ask for confirmation"),
    ("--dry-run", "Show the plan without changing anything"),
];

/// Fewer options are easier to read in place than behind a link.
const MIN_REPEATED: usize = 4;

/// The first command that has each option with that description.
type FirstUses = HashMap<(String, String), String>;

#[test]
fn the_reference_of_commands_is_current() {
    let (mut index, mut commands) = (String::new(), String::new());
    let mut first_uses = FirstUses::new();
    for section in Help::of("").sections {
        if section.title == "Exit codes" {
            index += &format!("\n## Exit codes\n{}", section.table());
        } else {
            let links = section
                .names()
                .map(|name| format!("[{name}](#nuncio-{name})"));
            index += &format!(
                "- {}: {}\n",
                section.title,
                Vec::from_iter(links).join(", ")
            );
            commands.extend(section.names().map(|name| render(name, &mut first_uses)));
        }
    }
    index += "\n## Shared options\n";
    index += &table_header(&["options", "meaning"]);
    for (name, description) in SHARED {
        index += &row(&[&format!("`{name}`"), description]);
    }
    assert_current("docs/reference/commands.md", &(index + &commands));
}

/// A command and its subcommands.
fn render(command: &str, first_uses: &mut FirstUses) -> String {
    let help = Help::of(command);
    let level = if command.contains(' ') { "###" } else { "##" };
    let mut text = format!(
        "\n{level} nuncio {command}\n\n{}\n\n```text\n{}\n```\n",
        help.description, help.usage
    );
    let mut subcommands = String::new();
    let mut shared = Vec::new();
    for mut section in help.sections {
        if section.title == "Commands" {
            subcommands.extend(
                section
                    .names()
                    .map(|name| render(&format!("{command} {name}"), first_uses)),
            );
        } else {
            shared.extend(section.take_shared());
            section.link_repeated(command, first_uses);
            if !section.entries.is_empty() {
                text += &section.table();
            }
        }
    }
    if !shared.is_empty() {
        let names = shared.join("`, `");
        text += &format!("\n[Shared options](#shared-options): `{names}`.\n");
    }
    text + &subcommands
}

struct Help {
    description: String,
    usage: String,
    sections: Vec<Section>,
}

struct Section {
    title: String,
    /// Each name with its description.
    entries: Vec<(String, String)>,
}

impl Help {
    fn of(command: &str) -> Self {
        let output = Command::new(env!("CARGO_BIN_EXE_nuncio"))
            .args(command.split_whitespace())
            .arg("--help")
            .env_clear()
            // Detached from any terminal, whose width would change the wrapping.
            .stdin(std::process::Stdio::null())
            .output()
            .expect("nuncio runs");
        assert!(output.status.success(), "{command}: {output:?}");
        Self::parse(&String::from_utf8_lossy(&output.stdout))
    }

    fn parse(help: &str) -> Self {
        let (description, rest) = help.split_once("\n\nUsage: ").expect("a usage");
        let (usage, rest) = rest.split_once("\n\n").expect("options");
        let mut description = description.to_owned();
        let mut sections: Vec<Section> = Vec::new();
        for line in rest.lines().filter(|line| !line.trim().is_empty()) {
            if line.starts_with(' ') {
                sections.last_mut().expect("a title").push(line);
            } else if let Some(title) = line.strip_suffix(':') {
                sections.push(Section {
                    title: title.into(),
                    entries: Vec::new(),
                });
            } else {
                description += &format!("\n{line}");
            }
        }
        sections.retain_mut(|section| {
            // The padding before a description differs between commands, and would hide that they share an option.
            for (_, description) in &mut section.entries {
                *description = description.trim().to_owned();
            }
            section.entries.retain(|(name, description)| {
                !COMMON.contains(&name.as_str()) && description.as_str() != NO_EFFECT
            });
            !section.entries.is_empty()
        });
        Self {
            description,
            usage: usage.replace("\n       ", "\n"),
            sections,
        }
    }
}

impl Section {
    fn push(&mut self, line: &str) {
        let text = line.trim();
        // clap indents names by up to 6 columns, and wraps free text without further indentation.
        let is_name = text.contains("  ") || text.starts_with(['-', '<', '[']);
        match self.entries.last_mut() {
            Some((_, description)) if line.starts_with("       ") || !is_name => {
                let is_list =
                    text == "Possible values:" || capture(r"^- ([\w-]+):", text).is_some();
                *description += if is_list { "<br>" } else { " " };
                *description += text;
            }
            _ => {
                let (name, description) = text.split_once("  ").unwrap_or((text, ""));
                self.entries.push((name.into(), description.into()));
            }
        }
    }

    fn names(&self) -> impl Iterator<Item = &str> {
        self.entries.iter().map(|(name, _)| name.as_str())
    }

    /// Removes the options that are in [`SHARED`], and returns their names.
    fn take_shared(&mut self) -> Vec<String> {
        let (shared, own): (Vec<_>, Vec<_>) = self.entries.drain(..).partition(|it| {
            SHARED
                .iter()
                .any(|&(name, text)| it.0 == name && it.1 == text)
        });
        self.entries = own;
        shared.into_iter().map(|(name, _)| name).collect()
    }

    /// Replaces the options that an earlier command has described with one row that names them.
    fn link_repeated(&mut self, command: &str, first_uses: &mut FirstUses) {
        let mut shared = BTreeMap::<String, Vec<String>>::new();
        for entry in self.entries.iter().filter(|it| it.0.starts_with("--")) {
            let first = first_uses.entry(entry.clone()).or_insert(command.into());
            shared
                .entry(first.clone())
                .or_default()
                .push(entry.0.clone());
        }
        shared.retain(|first, names| first != command && names.len() >= MIN_REPEATED);
        for (first, names) in shared {
            self.entries.retain(|(name, _)| !names.contains(name));
            let flags = Vec::from_iter(names.iter().filter_map(|it| it.split(' ').next()));
            let link = format!(
                "As for [`nuncio {first}`](#nuncio-{})",
                first.replace(' ', "-")
            );
            self.entries.push((flags.join("`, `"), link));
        }
    }

    fn table(&self) -> String {
        let mut table = table_header(&[&self.title.to_lowercase(), "meaning"]);
        for (name, description) in &self.entries {
            table += &row(&[&format!("`{name}`"), description]);
        }
        table
    }
}
