//! What the documents say of tests and of each other is so.

use std::collections::BTreeSet;
use std::path::{Path, PathBuf};

const INVARIANTS: usize = 12;

fn read(path: &Path) -> Option<String> {
    std::fs::read_to_string(Path::new(env!("CARGO_MANIFEST_DIR")).join(path)).ok()
}

/// A page's text.
pub fn page(path: &str) -> String {
    read(Path::new(path)).unwrap_or_else(|| panic!("{path} cannot be read"))
}

/// Every Markdown page of the manual, relative to the repository.
fn pages() -> Vec<PathBuf> {
    let root = Path::new(env!("CARGO_MANIFEST_DIR"));
    let mut pages = Vec::new();
    let mut folders = vec![PathBuf::new()];
    while let Some(folder) = folders.pop() {
        for entry in std::fs::read_dir(root.join(&folder)).expect("a folder") {
            let path = folder.join(entry.expect("an entry").file_name());
            if path.extension().is_some_and(|extension| extension == "md") {
                pages.push(path);
            } else if path.starts_with("docs") && root.join(&path).is_dir() {
                folders.push(path);
            }
        }
    }
    pages
}

/// The items of a page's lists that begin with a few words in bold, each with what is below it.
fn items(page: &str) -> Vec<String> {
    let mut items: Vec<String> = Vec::new();
    for line in page.lines() {
        let (mark, _) = line.split_once(" **").unwrap_or_default();
        let is_item = mark == "-" || mark.trim_end_matches('.').parse::<u8>().is_ok();
        match items.last_mut() {
            _ if is_item => items.push(line.to_owned()),
            Some(item) if line.starts_with(' ') => *item += line,
            _ => {}
        }
    }
    items
}

/// What stands in backquotes as `path/of/a/file.rs::name_of_a_test`.
fn named(text: &str) -> BTreeSet<(&str, &str)> {
    let quoted = text.split('`').skip(1).step_by(2);
    quoted
        .filter_map(|quoted| quoted.split_once(".rs::"))
        .collect()
}

/// Whether a file has such a test: a function, or a line of a macro that makes tests.
fn has_test(file: &str, name: &str) -> bool {
    let Some(source) = read(Path::new(file)) else {
        return false;
    };
    let made_by_a_macro = format!("{name}: ");
    source.contains("#[test]") && source.contains(&format!("fn {name}()"))
        || source.contains("#[tokio::test") && source.contains(&format!("fn {name}()"))
        || source
            .lines()
            .any(|line| line.trim_start().starts_with(&made_by_a_macro))
}

#[test]
fn every_test_that_a_document_names_exists() {
    let mut missing = Vec::new();
    let mut found = 0;
    for path in pages() {
        let text = read(&path).unwrap_or_default();
        for (file, name) in named(&text) {
            found += 1;
            if !has_test(&format!("{file}.rs"), name) {
                missing.push(format!("{}: {file}.rs::{name}", path.display()));
            }
        }
    }
    assert!(
        missing.is_empty(),
        "named, and not there:\n{}",
        missing.join("\n")
    );
    assert!(
        found > 100,
        "{found} names only: are they still written that way?"
    );
}

#[test]
fn every_known_failure_and_every_invariant_has_a_test() {
    let cases = items(&page("docs/internals/cases.md"));
    assert!(cases.len() > 40, "{} cases only", cases.len());
    let proof = page("docs/internals/proof.md");
    let invariants = proof
        .split("\n## ")
        .find(|section| section.starts_with("Invariants"))
        .map(items)
        .expect("a section on invariants");
    assert_eq!(invariants.len(), INVARIANTS);
    for item in cases.iter().chain(&invariants) {
        assert!(!named(item).is_empty(), "no test: {item}");
    }
}

/// As GitHub names a heading in an address.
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
pub fn leads_to_a_heading(page: &Path, heading: &str) -> bool {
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
fn every_link_between_documents_leads_to_a_file_and_a_heading() {
    let mut broken = Vec::new();
    for path in pages() {
        let text = read(&path).unwrap_or_default();
        let links = text.split("](").skip(1);
        let links = links.filter_map(|rest| rest.split_once(')'));
        for (link, _) in links.filter(|(link, _)| !link.contains("://")) {
            let (file, heading) = link.split_once('#').unwrap_or((link, ""));
            let folder = path.parent().unwrap_or(Path::new(""));
            let target = match file {
                "" => path.clone(),
                file => folder.join(file),
            };
            if !leads_to_a_heading(&target, heading) {
                broken.push(format!("{}: {link}", path.display()));
            }
        }
    }
    assert!(broken.is_empty(), "leads nowhere:\n{}", broken.join("\n"));
}
