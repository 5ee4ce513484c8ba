//! The metrics that a text names, with the labels that it gives them.

use regex::Regex;

/// A metric as a query or a document names it.
#[derive(Debug)]
pub struct Named {
    pub name: String,
    /// Labels, each with the values that must exist; none where any will do.
    pub labels: Vec<(String, Vec<String>)>,
}

/// All in a text.
pub fn metrics(text: &str) -> Vec<Named> {
    let metric = Regex::new(r"\b(nuncio_[a-z_]+)\b(?:\{([^}]*)\})?").expect("a pattern");
    let found = metric.captures_iter(text).map(|found| Named {
        name: found[1].to_owned(),
        labels: found
            .get(2)
            .map_or_else(Vec::new, |inner| labels(inner.as_str())),
    });
    found.collect()
}

fn labels(inner: &str) -> Vec<(String, Vec<String>)> {
    let label = Regex::new(r#"([a-z_]+)(?:(=~|!~|!=|=)"([^"]*)")?"#).expect("a pattern");
    let found = label.captures_iter(inner).map(|found| {
        let values = match found.get(2).map(|sign| sign.as_str()) {
            Some("=" | "=~") => found[3].split('|').map(str::to_owned).collect(),
            _ => Vec::new(),
        };
        (found[1].to_owned(), values)
    });
    found.collect()
}

/// Labels that an expression groups or joins by, or that a text repeats.
pub fn labels_used(text: &str) -> Vec<String> {
    let lists = Regex::new(r"\b(?:by|on) \(([^)]+)\)").expect("a pattern");
    let repeated = Regex::new(r"\{\{ ?(?:\$labels\.)?([a-z_]+) ?\}\}").expect("a pattern");
    let lists = lists.captures_iter(text).map(|found| found[1].to_owned());
    let repeated = repeated
        .captures_iter(text)
        .map(|found| found[1].to_owned());
    let names = lists.chain(repeated);
    let names = names.flat_map(|list| list.split(", ").map(str::to_owned).collect::<Vec<_>>());
    names.collect()
}

#[test]
fn a_query_and_a_table_name_metrics_in_their_ways() {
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
