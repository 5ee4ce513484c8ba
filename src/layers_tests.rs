//! The layer rules that the compiler does not enforce: the order of crates and of one crate's modules, and the
//! domain's libraries.

use std::collections::BTreeSet;

use nuncio_test_files::{files, read};

/// The modules in the table "Layers" of a `lib.rs`, the highest first.
fn order(map: &str) -> Vec<&str> {
    let (_, table) = map.split_once("//! # Layers\n").expect("a heading");
    let rows = table.lines().filter_map(|it| it.strip_prefix("//! | [`"));
    rows.filter_map(|row| row.split('`').next()).collect()
}

/// The modules of its own crate that a line of code names.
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

/// The crates that a crate's manifest names in any table, without the prefix `nuncio-`.
fn dependencies(name: &str) -> Vec<&'static str> {
    let lines = read(&format!("crates/{name}/Cargo.toml")).lines();
    lines
        .filter(|line| !line.starts_with('#'))
        .flat_map(|line| line.split(|c: char| c != '-' && !c.is_alphanumeric()))
        .filter_map(|word| word.strip_prefix("nuncio-"))
        // The helper that reads files for tests is in no layer.
        .filter(|used| *used != name && *used != "test-files")
        .collect()
}

/// The crates whose edits rebuild a crate or its tests.
fn transitive_dependencies(name: &str) -> BTreeSet<&'static str> {
    let (mut found, mut pending) = (BTreeSet::new(), dependencies(name));
    while let Some(next) = pending.pop() {
        if found.insert(next) {
            pending.extend(dependencies(next));
        }
    }
    found
}

#[test]
fn a_crate_depends_only_on_those_below_it_and_the_ledger_on_no_adapter() {
    let rows = read("src/lib.rs").lines();
    let order: Vec<&str> = rows
        .filter_map(|row| row.strip_prefix("//! | `nuncio-")?.split('`').next())
        .collect();
    for file in files("crates") {
        if let ["crates", name, "Cargo.toml"] = Vec::from_iter(file.split('/'))[..] {
            assert!(order.contains(&name), "{name} is not in the table");
        }
    }
    for (index, name) in order.iter().enumerate() {
        for used in dependencies(name) {
            assert!(order[index..].contains(&used), "{name} depends on {used}");
        }
    }
    // These hold however the table is reordered.
    for (name, forbidden) in [
        ("ledger", "config"),
        ("ledger", "provider"),
        ("ledger", "health"),
        ("engine", "health"),
        ("config", "ledger"),
    ] {
        let reached = transitive_dependencies(name);
        assert!(!reached.contains(forbidden), "{name} reaches {forbidden}");
    }
}

#[test]
fn a_module_imports_only_those_after_it_in_the_list_of_layers() {
    let mut violations = Vec::new();
    for folder in ["src", "crates/engine/src"] {
        let map = read(&format!("{folder}/lib.rs"));
        let order = order(map);
        let position = |module: &str| order.iter().position(|listed| *listed == module);
        for module in map.lines().filter_map(|line| line.strip_prefix("pub mod ")) {
            let module = module.trim_end_matches(';');
            assert!(position(module).is_some(), "{module} is not in the table");
        }
        for file in files(folder).iter().filter(|file| file.ends_with(".rs")) {
            let module = file[folder.len() + 1..].split(['/', '.']).next();
            // lib.rs, main.rs and this file are in no layer.
            let Some(own) = module.and_then(position) else {
                continue;
            };
            for (line, number) in read(file).lines().zip(1..) {
                for used in named(line).filter(|used| position(used) < Some(own)) {
                    violations.push(format!("{file}:{number} uses {used}"));
                }
            }
        }
    }
    assert!(violations.is_empty(), "{}", violations.join("\n"));
}

#[test]
fn the_domain_depends_on_no_async_runtime_and_no_other_layer() {
    let manifest = read("crates/domain/Cargo.toml");
    let (_, rest) = manifest.split_once("\n[dependencies]\n").expect("a table");
    let (dependencies, _) = rest.split_once("\n[").expect("another table");
    for name in ["tokio", "futures", "nuncio"] {
        assert!(!dependencies.contains(name), "it depends on {name}");
    }
}
