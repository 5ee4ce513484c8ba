//! docs/reference/metrics.md, from the registry and its declarations.
//!
//! A scrape omits every family that has no series yet. So names and descriptions come from the registry's `Debug` output,
//! which has them all, and types and labels from the source.

use nuncio::telemetry::metrics::Metrics;

use super::{assert_current, capture, regex, row, table_header};

const SOURCES: &str = concat!(env!("CARGO_MANIFEST_DIR"), "/crates/telemetry/src/metrics");

#[test]
fn the_reference_of_metrics_is_current() {
    let metrics = Metrics::new();
    // Their types do not name their labels, so they need a series.
    let _ = (metrics.http.listener("probes"), metrics.smtp.errors(451));
    let (registry, scrape) = (format!("{metrics:?}"), metrics.text());
    let sources: Vec<String> = std::fs::read_dir(SOURCES)
        .expect("a directory")
        .map(|entry| std::fs::read_to_string(entry.expect("an entry").path()).expect("a file"))
        .collect();

    let descriptor = regex(r#"Descriptor \{ name: "(\w+)", help: "(.*?)\.", unit"#);
    let mut rows = Vec::new();
    for (_, [name, help]) in descriptor.captures_iter(&registry).map(|it| it.extract()) {
        let declared = declared_type(name, &sources).unwrap_or_else(|| panic!("{name}: no type"));
        let kind = capture("(Counter|Gauge|Histogram)", declared).expect("a known type");
        let suffix = if kind == "Counter" { "_total" } else { "" };
        let name = format!("nuncio_{name}{suffix}");
        let labels = labels(&name, declared, &sources.concat(), &scrape);
        rows.push(row(&[
            &format!("`{name}`"),
            &kind.to_lowercase(),
            &labels,
            help,
        ]));
    }
    assert!(rows.len() > 50, "has the format changed? {registry}");
    assert_eq!(rows.len(), registry.matches("Descriptor {").count());
    rows.sort();
    let header = table_header(&["metric", "type", "labels", "meaning"]);
    assert_current("docs/reference/metrics.md", &(header + &rows.concat()));
}

/// The Rust type of the field that `metrics!` or a call of `register` gives this name.
fn declared_type<'a>(name: &str, sources: &'a [String]) -> Option<&'a str> {
    let quoted = format!("\"{name}\",");
    let mut candidates = sources.iter().filter(|source| source.contains(&quoted));
    candidates.find_map(|source| {
        capture(&format!(": (.*) => {quoted}"), source).or_else(|| {
            let call = format!(r"register\(\s*{quoted}(?s:.*?)\.([a-z_]+)\.clone\(\)");
            capture(&format!(" {}: (.*),", capture(&call, source)?), source)
        })
    })
}

fn labels(name: &str, declared: &str, source: &str, scrape: &str) -> String {
    let Some(set) = capture("<([^,>]+)", declared).filter(|set| *set != "NoLabels") else {
        return String::new();
    };
    let set = regex::escape(set);
    let list = capture(&format!(r"(?m)(?:^    |struct ){set} \{{([^}}]*)"), source)
        .or_else(|| capture(&format!(r"{name}\{{([^}}]*)"), scrape))
        .unwrap_or_else(|| panic!("the labels of {name} are unknown: give it a series above"));
    let names = regex("///.*|pub |[:=][^,]*|,").replace_all(list, " ");
    Vec::from_iter(names.split_whitespace().map(|label| format!("`{label}`"))).join(", ")
}
