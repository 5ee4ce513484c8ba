//! Forms that are shown again with an error, so that the operator can add what it asks for without retyping the rest.

use std::collections::BTreeMap;

use minijinja::context;
use minijinja::value::Serde;
use serde_json::Value;

use super::form::SubmittedForm;
use super::list_query::is_filter_field;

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
    use nuncio_import::field::Field;
    use nuncio_output::rich_text::RichText;

    #[test]
    fn every_option_that_a_bulk_error_names_has_a_field() {
        use Field::{
            Column, Complete, Dates, LeaveRest, Lines, Made, Phase, Provider, Region, Rest, Since,
            Status, Tolerance, Until, WithoutLog, Zone,
        };
        let form = include_str!("../parts/bulk.html");
        assert!(!form.contains("--"));
        for field in [
            Column, Complete, Dates, LeaveRest, Lines, Made, Phase, Provider, Region, Rest, Since,
            Status, Tolerance, Until, WithoutLog, Zone,
        ] {
            let label = RichText::from(field).for_console();
            assert!(form.contains(label.trim_matches(['“', '”'])), "{label}");
        }
    }

    /// Nothing translates a flag in a string for the console.
    #[test]
    fn messages_about_files_name_options_only_as_fields() {
        let source = nuncio_test_files::root().join("crates");
        for directory in ["import/src/proof", "import/src/sheet", "ops/src/bulk"] {
            for entry in source.join(directory).read_dir().expect("a directory") {
                let path = entry.expect("an entry").path();
                let code = std::fs::read_to_string(&path).unwrap_or_default();
                let flag = code.lines().find(|line| {
                    // A command is no option of the form, and only the command line prints the offer to trust a log.
                    let is_exempt = ["//", "`nuncio ", "`journalctl ", "To trust the log"]
                        .iter()
                        .any(|it| line.contains(it));
                    !is_exempt && (line.contains(" --") || line.contains("\"--"))
                });
                assert!(
                    flag.is_none() || path.ends_with("tests.rs"),
                    "{flag:?} in {path:?}"
                );
            }
        }
    }
}
