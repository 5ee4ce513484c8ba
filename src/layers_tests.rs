//! Modules import only what stands after them in the list of `lib.rs`, so there are no circles.

use std::path::{Path, PathBuf};

const MAP: &str = include_str!("lib.rs");

/// The list: the modules of the crate, the highest first.
fn order() -> Vec<&'static str> {
    let (_, list) = MAP.split_once("//! # Layers\n").expect("a heading");
    let lines = list.lines().skip_while(|line| !line.starts_with("//! - "));
    let lines = lines.take_while(|line| line.starts_with("//! - "));
    let names = lines.flat_map(|line| line.split('`').skip(1).step_by(2));
    names.collect()
}

fn sources(folder: &Path) -> Vec<PathBuf> {
    let entries = std::fs::read_dir(folder).expect("a folder");
    let paths = entries.map(|entry| entry.expect("an entry").path());
    paths
        .flat_map(|path| match path.is_dir() {
            true => sources(&path),
            false => vec![path],
        })
        .filter(|path| path.extension().is_some_and(|extension| extension == "rs"))
        .collect()
}

/// The modules that a line of code names.
fn named(line: &str) -> impl Iterator<Item = &str> {
    let code = if line.trim_start().starts_with("//") {
        ""
    } else {
        line
    };
    let paths = code.split("crate::").skip(1);
    paths.filter_map(|path| {
        path.split(|c: char| c != '_' && !c.is_alphanumeric())
            .next()
    })
}

#[test]
fn a_module_imports_only_those_after_it_in_the_list_of_layers() {
    let order = order();
    let position = |module: &str| order.iter().position(|listed| *listed == module);
    let declared = MAP.lines().filter_map(|line| line.strip_prefix("pub mod "));
    for module in declared {
        let module = module.trim_end_matches(';');
        assert!(position(module).is_some(), "{module} is not in the list");
    }
    let root = Path::new(env!("CARGO_MANIFEST_DIR"));
    let mut violations = Vec::new();
    for file in ["src", "jobs"]
        .iter()
        .flat_map(|it| sources(&root.join(it)))
    {
        let text = std::fs::read_to_string(&file).expect("a text");
        let file = file
            .strip_prefix(root)
            .expect("in the package")
            .display()
            .to_string();
        let module = match file.strip_prefix("src/") {
            Some(path) => path.split(['/', '.']).next().unwrap_or_default(),
            // `jobs/` is compiled as a part of this module.
            None => "cli",
        };
        // lib.rs, main.rs and the modules for tests are in no layer.
        let Some(own) = position(module) else {
            continue;
        };
        for (line, number) in text.lines().zip(1..) {
            let upwards = |used: &&str| *used != "manual" && position(used) < Some(own);
            for used in named(line).filter(upwards) {
                violations.push(format!("{file}:{number}: {module} uses {used}"));
            }
        }
    }
    assert!(violations.is_empty(), "{}", violations.join("\n"));
}
