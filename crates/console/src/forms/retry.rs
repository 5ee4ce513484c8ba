//! Forms that are shown again with an error, so that the operator can add what it asks for without retyping the rest.

use std::collections::BTreeMap;

use minijinja::context;
use minijinja::value::Serde;
use serde_json::Value;

use super::form::SubmittedForm;
use super::list_query::is_filter_field;

/// The flags that messages about a bulk decision name, each with the start of its label in `parts/bulk.html`, and
/// those that errors of a list's filter name.
const FIELD_LABELS: [(&str, &str); 20] = [
    ("--rest", "The rest"),
    ("--proof-complete", "It lists every message"),
    ("--without-log", "Send without the log of"),
    ("--proof-made", "When it was created"),
    ("--proof-zone", "Time zone"),
    ("--proof-status", "Status meanings"),
    ("--proof-column", "Columns"),
    ("--proof-tolerance", "How far its times may be off"),
    ("--proof-dates", "Date order"),
    ("--proof-lines", "Number of lines"),
    ("--region", "Region"),
    ("--encoding", "Encoding"),
    ("--provider", "Provider"),
    ("--phase", "Phase"),
    ("--cause", "Cause"),
    ("--since", "Since"),
    ("--until", "Until"),
    ("--delivery", "Delivery"),
    ("--ended-since", "Sent or ended since"),
    ("--stuck", "stuck"),
];

/// Names the form's fields in a message that was written for the command line. It takes text, not HTML.
pub fn with_field_labels(text: &str) -> String {
    let relabel =
        |text: String, (flag, label): (&str, &str)| text.replace(flag, &format!("“{label}”"));
    FIELD_LABELS.into_iter().fold(text.to_owned(), relabel)
}

/// Submitted values by field name. `metadata` is a list, and the values of other repeated fields are joined.
pub fn form_values<'f>(
    fields: impl Iterator<Item = (&'f str, &'f str)>,
) -> BTreeMap<&'f str, Value> {
    let mut all: BTreeMap<&str, Vec<&str>> = BTreeMap::new();
    for (name, value) in fields.filter(|(_, value)| !value.trim().is_empty()) {
        all.entry(name).or_default().push(value);
    }
    let values = all.into_iter().map(|(name, values)| match name {
        "metadata" => (name, values.into()),
        "phase" | "delivery" => (name, values.join(",").into()),
        _ => (name, values.join("\n").into()),
    });
    values.collect()
}

/// The context of `parts/bulk.html` for a submitted bulk decision.
pub fn bulk_form(form: &SubmittedForm) -> minijinja::Value {
    let fields = |is_filter| {
        // The page supplies the CSRF token, so a stored preview has none.
        let fields = form.fields().filter(|(name, _)| *name != "form");
        form_values(fields.filter(move |(name, _)| is_filter_field(name) == is_filter))
    };
    context! {
        decision => Serde(form.get("decision")),
        wanted => Serde(fields(true)),
        given => Serde(fields(false)),
        expanded => true,
    }
}

/// The context of `parts/reason.html`, for a form whose other fields were hidden.
pub fn reason_form(form: &SubmittedForm, action: &str, button: &str) -> minijinja::Value {
    let hidden = Vec::from_iter(form.fields().filter(|(name, _)| *name != "reason"));
    context! { action, button, hidden => Serde(hidden), reason => form.get("reason").unwrap_or_default() }
}

#[cfg(test)]
mod tests {
    use super::FIELD_LABELS;
    use nuncio_ledger::operator::decisions::Action;

    /// Finds the flags in the string literals of the code behind a bulk decision.
    #[test]
    fn every_option_that_a_bulk_error_names_has_a_field() {
        let form = include_str!("../parts/bulk.html");
        let source = nuncio_test_files::root().join("crates");
        let mut checked = 0;
        for directory in ["ops/src/bulk", "import/src/proof", "import/src/sheet"] {
            for entry in source.join(directory).read_dir().expect("a directory") {
                let path = entry.expect("an entry").path();
                let code = std::fs::read_to_string(&path).unwrap_or_default();
                let lines = code.lines().filter(|line| !line.trim().starts_with("//"));
                // A whole command line is not an option of the form.
                let lines = lines
                    .filter_map(|line| line.split("`nuncio ").next()?.split("`journalctl ").next());
                for word in lines.flat_map(|line| line.split([' ', '"', '('])) {
                    let Some(flag) = word.strip_prefix("--") else {
                        continue;
                    };
                    let mut flag = flag.split(|c: char| c != '-' && !c.is_ascii_lowercase());
                    let name = flag.next().unwrap_or_default().replace('-', "_");
                    let has_field = form.contains(&format!("name=\"{name}\""))
                        && FIELD_LABELS
                            .iter()
                            .any(|(flag, label)| word.starts_with(flag) && form.contains(label));
                    // Each decision has a form of its own on the list.
                    let is_decision = Action::from_name(&name).is_some();
                    assert!(
                        has_field || is_decision || name.is_empty(),
                        "{word} in {path:?}"
                    );
                    checked += 1;
                }
            }
        }
        assert!(checked > 10, "only {checked} flags were found");
    }
}
