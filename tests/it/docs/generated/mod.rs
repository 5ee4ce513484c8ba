//! The reference pages and alert rules that are generated from their definitions.

mod alerts;
mod commands;
mod findings;
mod metrics;
mod purposes;

use std::path::Path;

use regex::Regex;

use crate::harness::manual::page;

const REGENERATE: &str = "NUNCIO_UPDATE_DOCS=1 scripts/test -- docs::generated";

/// Compares, or with `NUNCIO_UPDATE_DOCS` replaces, what follows a page's handwritten introduction.
fn assert_current(path: &str, generated: &str) {
    let marker = if path.ends_with(".yaml") {
        format!("# The rest is generated: {REGENERATE}\n")
    } else {
        format!("<!-- The rest is generated: {REGENERATE} -->\n")
    };
    let current = page(path);
    let (introduction, _) = current.split_once(&marker).expect("the marker");
    let expected = format!(
        "{introduction}{marker}\n{}\n",
        generated.trim_start_matches('\n').trim_end()
    );
    if std::env::var_os("NUNCIO_UPDATE_DOCS").is_some() {
        let file = Path::new(env!("CARGO_MANIFEST_DIR")).join(path);
        // Other tests read it meanwhile, and must never see it empty.
        let new = file.with_extension("new");
        std::fs::write(&new, expected).expect("the directory is writable");
        return std::fs::rename(new, file).expect("the page is replaced");
    }
    assert!(
        current == expected,
        "{path} is stale. Run `{REGENERATE}`. First difference: {:#?}",
        current.lines().zip(expected.lines()).find(|(a, b)| a != b)
    );
}

fn regex(pattern: &str) -> Regex {
    Regex::new(pattern).expect("a valid regex")
}

/// The first group of the first match.
fn capture<'a>(pattern: &str, text: &'a str) -> Option<&'a str> {
    Some(regex(pattern).captures(text)?.get(1)?.as_str())
}

fn row(cells: &[&str]) -> String {
    let cells = cells.iter().map(|cell| {
        let words = Vec::from_iter(cell.split_whitespace());
        words.join(" ").replace('|', "\\|")
    });
    format!("| {} |\n", Vec::from_iter(cells).join(" | "))
}

fn table_header(cells: &[&str]) -> String {
    format!("\n{}{}|\n", row(cells), "|---".repeat(cells.len()))
}
