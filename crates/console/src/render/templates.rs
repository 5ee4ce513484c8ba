//! The HTML templates: whole pages in `pages/`, and the components that they share in `parts/`.

use std::sync::LazyLock;

use minijinja::{AutoEscape, Environment, Error, State, Value, context};

use super::filters;

macro_rules! templates {
    ($($directory:literal: [$($name:literal),+ $(,)?]),+ $(,)?) => {
        &[$($(($name, include_str!(concat!("../", $directory, "/", $name, ".html")))),+),+]
    };
}

/// Names and sources.
pub const SOURCES: &[(&str, &str)] = templates! {
    "pages": [
        "audit", "channel", "decision", "findings", "found", "frame", "inbox", "inbox_message", "incident", "list", "login",
        "notification", "person", "plan", "quarantine", "quarantined", "reconciliation", "reconciliations", "refusal",
        "runbook", "start", "stats", "suppression", "workers",
    ],
    "parts": ["address", "balance", "bulk", "chart", "controls", "delivery", "example", "figures", "filter", "history", "logs", "next", "number", "pager", "problem", "providers", "reason", "step", "tabs", "troubles", "verdict"],
};

static TEMPLATES: LazyLock<Environment<'static>> = LazyLock::new(|| {
    let mut environment = Environment::new();
    environment.set_auto_escape_callback(|_| AutoEscape::Html);
    filters::add_to(&mut environment);
    environment.add_filter("part", part);
    for &(name, source) in SOURCES {
        // A unit test checks that every template compiles.
        if let Err(error) = environment.add_template(name, source) {
            tracing::error!(name, %error, "cannot compile a console template");
        }
    }
    environment
});

pub fn render(template: &str, context: Value) -> Result<String, Error> {
    TEMPLATES.get_template(template)?.render(context)
}

/// `value|part("name")` renders a component with the fields of `value`, and the page's session and clock.
fn part(state: &State<'_, '_>, value: Value, name: &str) -> Result<Value, Error> {
    let context = context! {
        form => state.lookup("form").unwrap_or_default(),
        now => state.lookup("now").unwrap_or_default(),
        may_act => state.lookup("may_act").unwrap_or_default(),
        has_to_say => state.lookup("has_to_say").unwrap_or_default(),
        shown_at => state.lookup("shown_at").unwrap_or_default(),
        path => state.lookup("path").unwrap_or_default(),
        ..value
    };
    render(name, context).map(Value::from_safe_string)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn every_template_compiles() {
        for (name, _) in SOURCES {
            assert!(TEMPLATES.get_template(name).is_ok(), "{name}");
        }
    }
}
