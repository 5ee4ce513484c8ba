//! Parses the runbook into tasks.

use std::sync::LazyLock;

use regex::Regex;

/// A runbook section and its code blocks.
#[derive(Debug)]
pub struct Task {
    pub heading: String,
    pub steps: Vec<Step>,
}

#[derive(Debug, PartialEq)]
pub enum Step {
    /// A command, and the output fragments quoted in its comment.
    Run {
        command: String,
        quoted: Vec<String>,
    },
    /// The expected output of the preceding commands.
    Output(Vec<String>),
}

impl Task {
    /// The heading in snake case.
    pub fn test_name(&self) -> String {
        let name = self.heading.to_lowercase().replace([' ', '-'], "_");
        name.replace(|c: char| !c.is_alphanumeric() && c != '_', "")
    }

    pub fn has_commands(&self) -> bool {
        self.steps
            .iter()
            .any(|step| matches!(step, Step::Run { .. }))
    }
}

pub fn parse(page: &str) -> Vec<Task> {
    let sections = page.split("\n## ").skip(1).map(|section| {
        let (heading, text) = section.split_once('\n').unwrap_or((section, ""));
        let heading = heading.strip_prefix("Task: ").unwrap_or(heading).to_owned();
        Task {
            heading,
            steps: steps(text),
        }
    });
    sections.collect()
}

fn steps(text: &str) -> Vec<Step> {
    let mut steps = Vec::new();
    let mut lines = text.lines();
    while let Some(line) = lines.next() {
        let Some(language) = line.trim_start().strip_prefix("```") else {
            continue;
        };
        let block = lines.by_ref().take_while(|line| line.trim_start() != "```");
        let block: Vec<String> = block.map(str::to_owned).collect();
        match language {
            "sh" => steps.extend(commands(&block)),
            "" => steps.push(Step::Output(block)),
            _ => {}
        }
    }
    steps
}

/// Splits a block into commands, joining continuation lines.
fn commands(block: &[String]) -> Vec<Step> {
    let mut commands = Vec::new();
    let mut command = String::new();
    for line in block {
        match line.strip_suffix('\\') {
            Some(continued) => command += continued,
            None => {
                let joined = std::mem::take(&mut command) + line.trim();
                let (code, comment) = joined.split_once(" # ").unwrap_or((&joined, ""));
                if !code.trim().is_empty() && !code.starts_with('#') {
                    let quoted = comment.split('"').skip(1).step_by(2).map(str::to_owned);
                    let command = code.trim().to_owned();
                    commands.push(Step::Run {
                        command,
                        quoted: quoted.collect(),
                    });
                }
            }
        }
    }
    commands
}

/// Masks what differs between runs: times, durations and column widths.
pub fn normalize(line: &str) -> String {
    static TIME: LazyLock<Regex> = LazyLock::new(|| {
        Regex::new(r"(\d{4}-\d\d-\d\d )?\b\d\d:\d\d(:\d\d)?\b").expect("a valid regex")
    });
    static DURATION: LazyLock<Regex> =
        LazyLock::new(|| Regex::new(r"\b\d+ (s|min|h|days?)\b").expect("a valid regex"));
    let line = line.split_whitespace().collect::<Vec<_>>().join(" ");
    DURATION
        .replace_all(&TIME.replace_all(&line, "TIME"), "SPAN")
        .into_owned()
}

/// Commands with arguments that are quoted inline.
pub fn inline_commands(page: &str) -> Vec<&str> {
    let mut in_block = false;
    let lines = page.lines().filter(|line| {
        let is_fence = line.trim_start().starts_with("```");
        in_block ^= is_fence;
        !in_block && !is_fence
    });
    let quoted = lines.flat_map(|line| line.split('`').skip(1).step_by(2));
    let mut commands: Vec<&str> = quoted
        .filter(|quoted| quoted.starts_with("nuncio "))
        .collect();
    commands.sort_unstable();
    commands.dedup();
    commands
}

#[test]
fn a_section_is_parsed_into_commands_and_expected_output() {
    let page = "# Page\n## Task: one\nText\n   ```sh\n   # first\n   nuncio list   # \"queued, in line\"\n   \
        a b \\\n      c\n   ```\nand\n```\n X  04:12:03 (12 min)\n```\n```toml\nx = 1\n```\n## Other\n";
    let tasks = parse(page);
    assert_eq!((tasks.len(), &*tasks[0].heading), (2, "one"));
    let run = |command: &str, quoted: &[&str]| Step::Run {
        command: command.to_owned(),
        quoted: quoted.iter().map(|part| (*part).to_owned()).collect(),
    };
    let output = Step::Output(vec![" X  04:12:03 (12 min)".to_owned()]);
    assert_eq!(
        tasks[0].steps,
        [
            run("nuncio list", &["queued, in line"]),
            run("a b c", &[]),
            output
        ]
    );
    assert_eq!(normalize(" X  2026-02-11 04:12 (12 min)"), "X TIME (SPAN)");
    assert_eq!(
        inline_commands("`nuncio x y`, `nuncio`\n```sh\n`nuncio z`\n```"),
        ["nuncio x y"]
    );
}
