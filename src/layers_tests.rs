//! The layer rules that the compiler does not enforce: those between the modules of one crate, and the domain's libraries.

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
