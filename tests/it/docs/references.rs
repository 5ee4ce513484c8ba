//! The tests and links that the documentation cites exist.

use std::collections::BTreeSet;
use std::path::{Path, PathBuf};

use crate::harness::manual::{page, read};

const INVARIANTS: usize = 12;

/// The pages that are kept beside the suites that they describe.
const SUITE_PAGES: [&str; 4] = [
    "benches/README.md",
    "tests/README.md",
    "tests/chaos/README.md",
    "tests/model/README.md",
];

/// Every Markdown page of the manual and of the suites, relative to the repository.
pub fn pages() -> Vec<PathBuf> {
    let root = Path::new(env!("CARGO_MANIFEST_DIR"));
    let mut pages = Vec::from(SUITE_PAGES.map(PathBuf::from));
    for path in &pages {
        assert!(root.join(path).is_file(), "{} is missing", path.display());
    }
    let mut directories = vec![PathBuf::new()];
    while let Some(directory) = directories.pop() {
        for entry in std::fs::read_dir(root.join(&directory)).expect("a readable directory") {
            let path = directory.join(entry.expect("an entry").file_name());
            if path.extension().is_some_and(|extension| extension == "md") {
                pages.push(path);
            } else if path.starts_with("docs") && root.join(&path).is_dir() {
                directories.push(path);
            }
        }
    }
    pages
}

/// `…` stands for omitted text.
pub fn assert_quotes(quoted: &str, printed: &str) {
    let mut rest = printed;
    for part in quoted.split(['\n', '…']) {
        let found = rest.split_once(part);
        (_, rest) = found.unwrap_or_else(|| panic!("no {part:?} in:\n{printed}"));
    }
}

/// The list items that begin with bold text, each with its continuation lines.
fn items(page: &str) -> Vec<String> {
    let mut items: Vec<String> = Vec::new();
    for line in page.lines() {
        let (marker, _) = line.split_once(" **").unwrap_or_default();
        let is_item = marker == "-" || marker.trim_end_matches('.').parse::<u8>().is_ok();
        match items.last_mut() {
            _ if is_item => items.push(line.to_owned()),
            Some(item) if line.starts_with(' ') => *item += line,
            _ => {}
        }
    }
    items
}

/// Citations of the form `path/to/file.rs::test_name`, in backticks.
fn cited_tests(text: &str) -> BTreeSet<(&str, &str)> {
    let quoted = text.split('`').skip(1).step_by(2);
    quoted
        .filter_map(|quoted| quoted.split_once(".rs::"))
        .collect()
}

/// Whether a file defines the test, as a function or through a macro.
fn has_test(file: &str, name: &str) -> bool {
    let Some(source) = read(Path::new(file)) else {
        return false;
    };
    let macro_entry = format!("{name}: ");
    source.contains("#[test]") && source.contains(&format!("fn {name}()"))
        || source.contains("#[tokio::test") && source.contains(&format!("fn {name}()"))
        || source
            .lines()
            .any(|line| line.trim_start().starts_with(&macro_entry))
}

#[test]
fn every_test_cited_in_the_docs_exists() {
    let mut missing = Vec::new();
    let mut found = 0;
    for path in pages() {
        let text = read(&path).unwrap_or_default();
        for (file, name) in cited_tests(&text) {
            found += 1;
            if !has_test(&format!("{file}.rs"), name) {
                missing.push(format!("{}: {file}.rs::{name}", path.display()));
            }
        }
    }
    assert!(
        missing.is_empty(),
        "cited tests do not exist:\n{}",
        missing.join("\n")
    );
    assert!(
        found > 100,
        "only {found} citations: has their format changed?"
    );
}

#[test]
fn every_known_failure_and_every_invariant_has_a_test() {
    let cases = items(page("tests/README.md"));
    assert!(cases.len() > 40, "only {} cases", cases.len());
    let proof = page("docs/internals/proof.md");
    let invariants = proof
        .split("\n## ")
        .find(|section| section.starts_with("Invariants"))
        .map(items)
        .expect("a section on invariants");
    assert_eq!(invariants.len(), INVARIANTS);
    for item in cases.iter().chain(&invariants) {
        assert!(!cited_tests(item).is_empty(), "no test: {item}");
    }
}

/// The anchor that GitHub generates for a heading.
fn anchor(heading: &str) -> String {
    let letters = heading.trim().to_lowercase();
    let letters = letters.chars().filter_map(|c| match c {
        ' ' => Some('-'),
        '-' | '_' => Some(c),
        c => c.is_alphanumeric().then_some(c),
    });
    letters.collect()
}

/// Whether a file exists and, unless `heading` is empty, has that heading or an explicit `<a id>` anchor.
pub fn link_resolves(page: &Path, heading: &str) -> bool {
    if heading.is_empty() {
        return Path::new(env!("CARGO_MANIFEST_DIR")).join(page).is_file();
    }
    read(page).is_some_and(|page| {
        let headings = page.lines().filter(|line| line.starts_with('#'));
        let mut anchors = headings.map(|line| anchor(line.trim_start_matches('#')));
        anchors.any(|anchor| anchor == heading) || page.contains(&format!("<a id=\"{heading}\">"))
    })
}

#[test]
fn every_link_between_documents_resolves() {
    let mut broken = Vec::new();
    for path in pages() {
        let text = read(&path).unwrap_or_default();
        let links = text.split("](").skip(1);
        let links = links.filter_map(|rest| rest.split_once(')'));
        for (link, _) in links.filter(|(link, _)| !link.contains("://")) {
            let (file, heading) = link.split_once('#').unwrap_or((link, ""));
            let directory = path.parent().unwrap_or(Path::new(""));
            let target = match file {
                "" => path.clone(),
                file => directory.join(file),
            };
            if !link_resolves(&target, heading) {
                broken.push(format!("{}: {link}", path.display()));
            }
        }
    }
    assert!(broken.is_empty(), "broken links:\n{}", broken.join("\n"));
}
