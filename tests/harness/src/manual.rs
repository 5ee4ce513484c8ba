//! Pages of the manual, and their code blocks.

use std::path::Path;

use crate::paths;

/// Reads a page at run time, so that editing it recompiles nothing.
pub fn page(path: &str) -> &'static str {
    read(Path::new(path))
        .unwrap_or_else(|| panic!("{path} cannot be read"))
        .leak()
}

/// The contents of the page's code blocks in one language.
pub fn blocks<'a>(page: &'a str, language: &str) -> Vec<&'a str> {
    let blocks = page.split("```").skip(1).step_by(2);
    let blocks = blocks.filter_map(|block| block.strip_prefix(language)?.strip_prefix('\n'));
    blocks.collect()
}

/// Reads a file of the repository.
pub fn read(path: &Path) -> Option<String> {
    std::fs::read_to_string(paths::repository().join(path)).ok()
}
