//! Extracts metric names and labels from queries and documents.

use regex::Regex;

#[derive(Debug)]
pub struct MetricReference {
    pub name: String,
    /// Each label with the values that must exist. An empty list accepts any value.
    pub labels: Vec<(String, Vec<String>)>,
}

pub fn metrics(text: &str) -> Vec<MetricReference> {
    let metric = Regex::new(r"\b(nuncio_[a-z_]+)\b(?:\{([^}]*)\})?").expect("a valid regex");
    let found = metric.captures_iter(text).map(|found| MetricReference {
        name: found[1].to_owned(),
        labels: found
            .get(2)
            .map_or_else(Vec::new, |inner| labels(inner.as_str())),
    });
    found.collect()
}

fn labels(inner: &str) -> Vec<(String, Vec<String>)> {
    let label = Regex::new(r#"([a-z_]+)(?:(=~|!~|!=|=)"([^"]*)")?"#).expect("a valid regex");
    let found = label.captures_iter(inner).map(|found| {
        let values = match found.get(2).map(|operator| operator.as_str()) {
            Some("=" | "=~") => found[3].split('|').map(str::to_owned).collect(),
            _ => Vec::new(),
        };
        (found[1].to_owned(), values)
    });
    found.collect()
}

/// Labels that an expression groups or joins by, or that a template interpolates.
pub fn labels_used(text: &str) -> Vec<String> {
    let lists = Regex::new(r"\b(?:by|on) \(([^)]+)\)").expect("a valid regex");
    let interpolated = Regex::new(r"\{\{ ?(?:\$labels\.)?([a-z_]+) ?\}\}").expect("a valid regex");
    let lists = lists.captures_iter(text).map(|found| found[1].to_owned());
    let interpolated = interpolated
        .captures_iter(text)
        .map(|found| found[1].to_owned());
    let names = lists.chain(interpolated);
    let names = names.flat_map(|list| list.split(", ").map(str::to_owned).collect::<Vec<_>>());
    names.collect()
}

#[test]
fn metrics_and_labels_are_parsed_from_queries_and_tables() {
    let query = r#"sum by (job, le) (rate(nuncio_a_total{job=~"$job",result=~"x|y",cause!="z"}[5m])) > nuncio_b"#;
    let found = metrics(query);
    assert_eq!(
        [&*found[0].name, &*found[1].name],
        ["nuncio_a_total", "nuncio_b"]
    );
    assert_eq!(
        found[0].labels[1],
        ("result".into(), vec!["x".into(), "y".into()])
    );
    assert_eq!(found[0].labels[2], ("cause".into(), vec![]));
    assert_eq!(labels_used(query), ["job", "le"]);
    assert_eq!(
        labels_used("{{provider}}, {{ $labels.cause }}: {{ $value }}"),
        ["provider", "cause"]
    );
    let table = metrics("| `nuncio_c{channel,phase}` |");
    assert_eq!(table[0].labels[1], ("phase".into(), vec![]));
}
