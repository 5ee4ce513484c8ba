//! `docs/openapi.json` describes every event, and the comparison with it detects mismatches.

use serde_json::Value;

use crate::harness::openapi::{DESCRIPTION, event_schemas, find_mismatch, types_of};

#[test]
fn every_type_of_event_is_described() {
    for name in nuncio::domain::event::types() {
        let name = Value::from(format!("nuncio.{name}"));
        assert!(
            event_schemas().any(|schema| types_of(schema).contains(&name)),
            "{name}"
        );
    }
}

#[test]
fn an_undeclared_missing_or_mistyped_field_is_a_mismatch() {
    let schema = &DESCRIPTION["components"]["schemas"]["SearchPage"];
    let page = serde_json::json!({ "notifications": [], "since": "", "next_cursor": null });
    assert_eq!(find_mismatch(schema, &page), None);
    for (name, value, expected) in [
        ("total", "1", "total: 1 is not declared"),
        ("since", "null", "since: null is not declared"),
        (
            "notifications",
            "[{}]",
            "notifications: metadata is missing",
        ),
    ] {
        let mut page = page.clone();
        page[name] = value.parse().unwrap();
        assert_eq!(find_mismatch(schema, &page).as_deref(), Some(expected));
    }
}
