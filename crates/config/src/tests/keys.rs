//! The example and the manual against the keys that the parser looks for.

use std::collections::{BTreeMap, BTreeSet};

use super::*;
use nuncio_toml::ParseContext;

const EXAMPLE: &str = include_str!("../../../../examples/nuncio.toml");
const REFERENCE: &str = "docs/reference/configuration.md";
const PROVIDER_PAGES: [&str; 2] = [
    "docs/reference/providers.md",
    "docs/guides/http-provider.md",
];

/// The example with its commented-out keys and tables enabled.
fn full_example() -> String {
    let is_toml = |line: &&str| line.starts_with('[') || line.split(' ').nth(1) == Some("=");
    let lines = EXAMPLE
        .lines()
        .map(|line| line.strip_prefix("# ").filter(is_toml).unwrap_or(line));
    let text = lines.collect::<Vec<_>>().join("\n");
    text.replace('…', &"ab".repeat(32))
}

fn example_env(name: &str) -> Option<String> {
    match name {
        "SHOP_DATABASE_URL" => Some("postgres://localhost/shop".into()),
        "NUNCIO_WEBHOOK_SECRET" => Some("whsec_c2VjcmV0".into()),
        _ => env(name).or_else(|| secret(name)),
    }
}

/// Each key that the parser looks for in the tables of `text`, and whether `text` sets it. `text` need not be valid.
fn known_keys(text: &str) -> BTreeMap<String, bool> {
    let mut keys = BTreeMap::new();
    let context = ParseContext::new(&example_env);
    let _ = section::parse("nuncio.toml", text, context, |file| {
        let context = file.context;
        read(file, UsedSettings::All);
        for (path, is_set) in context.known_keys.take() {
            *keys.entry(without_names(&path)).or_default() |= is_set;
        }
        Some(())
    });
    assert!(!keys.is_empty(), "not TOML: {text}");
    keys
}

/// Turns `channels.sms.kind` into `channels.NAME.kind`.
fn without_names(path: &str) -> String {
    let mut parts: Vec<&str> = path.split('.').collect();
    match parts.as_mut_slice() {
        ["channels" | "providers" | "outbox", name, ..] | [_, "tokens" | "webhooks", name, ..] => {
            *name = "NAME"
        }
        _ => {}
    }
    parts.join(".")
}

/// The keys in the first column of the reference's tables, each with its row.
fn reference_rows() -> BTreeMap<String, &'static str> {
    let mut rows = BTreeMap::new();
    for section in nuncio_test_files::read(REFERENCE).split("\n## ") {
        let prefix = match section.lines().next() {
            Some("Global settings" | "Advanced settings") => "",
            Some("`[channels.NAME]`") => "channels.NAME.",
            Some("`[providers.NAME]`") => "providers.NAME.",
            _ => continue,
        };
        for row in section.lines().filter(|line| line.starts_with("| `")) {
            let cell = row.split('|').nth(1).expect("a first cell");
            let keys = cell.split('`').skip(1).step_by(2);
            rows.extend(keys.map(|key| (format!("{prefix}{key}"), row)));
        }
    }
    rows
}

#[test]
fn the_example_loads_with_every_commented_key_enabled() {
    parse("nuncio.toml", &full_example(), &example_env).unwrap_or_else(|errors| panic!("{errors}"));
}

#[test]
fn the_example_has_every_key_of_the_reference() {
    let keys = known_keys(&full_example());
    let rows = reference_rows();
    let is_set = |row: &String| {
        let prefix = format!("{row}.");
        keys.get(row) == Some(&true) || keys.keys().any(|key| key.starts_with(&prefix))
    };
    let unknown_or_unset: Vec<_> = rows.keys().filter(|row| !is_set(row)).collect();
    assert_eq!(unknown_or_unset, [""; 0]);

    let unset = keys.iter().filter(|(_, is_set)| !**is_set);
    let unset = unset.filter(|(key, _)| !key.starts_with("providers.") && !key.contains(".rules["));
    assert_eq!(unset.map(|(key, _)| key).collect::<Vec<_>>(), [""; 0]);
}

#[test]
fn the_reference_has_every_key_outside_providers() {
    let rows = reference_rows();
    let is_documented = |key: &str| {
        let (table, name) = key.rsplit_once('.').unwrap_or(("", key));
        let in_table_row = |row: &&str| row.contains(&format!("`{name}`"));
        let in_rules_page =
            || nuncio_test_files::read("docs/guides/rules.md").contains(&format!("`{name}`"));
        rows.contains_key(key)
            || table.ends_with(']') && in_rules_page()
            || rows.keys().any(|row| row.starts_with(&format!("{key}.")))
            || rows.get(table).is_some_and(in_table_row)
    };
    let keys = known_keys(&full_example()).into_keys();
    let missing = keys.filter(|key| !key.starts_with("providers.") && !is_documented(key));
    assert_eq!(missing.collect::<Vec<_>>(), [""; 0]);
}

#[test]
fn the_manual_mentions_every_provider_key() {
    let pages = PROVIDER_PAGES.map(nuncio_test_files::read).concat();
    let blocks = pages.split("```toml\n").skip(1);
    let blocks = blocks.filter_map(|rest| rest.split("```").next());
    let example = full_example();
    let keys = blocks.chain([&*example]).flat_map(known_keys);

    let rows = reference_rows();
    let is_documented = |key: &str| {
        let name = key.rsplit('.').next().expect("a name");
        let spellings = [
            format!("`{name}`"),
            format!(".{name}`"),
            format!(" {name} = "),
            format!("\n{name} = "),
        ];
        rows.contains_key(key) || spellings.iter().any(|text| pages.contains(text))
    };
    let keys = keys.map(|(key, _)| key);
    let missing = keys.filter(|key| key.starts_with("providers.") && !is_documented(key));
    assert_eq!(missing.collect::<BTreeSet<_>>(), BTreeSet::new());
}
