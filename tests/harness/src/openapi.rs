//! Compares real responses and events with `docs/openapi.json`. Unlike a JSON Schema validator, it rejects fields that are
//! not declared, which a generated client would drop.

use std::sync::LazyLock;

use serde_json::Value;

use crate::paths;

pub static DESCRIPTION: LazyLock<Value> = LazyLock::new(|| {
    let text = std::fs::read(paths::repository().join("docs/openapi.json"));
    let description = serde_json::from_slice(&text.expect("a file")).expect("JSON");
    expand(&description, &description)
});

/// Merges the target of each `$ref`, and the parts of each `allOf`, into the object that has it.
pub fn expand(value: &Value, root: &Value) -> Value {
    if let Some(items) = value.as_array() {
        return items.iter().map(|item| expand(item, root)).collect();
    }
    let Some(fields) = value.as_object() else {
        return value.clone();
    };
    let mut expanded: Value = fields
        .iter()
        .map(|(name, field)| (name.clone(), expand(field, root)))
        .collect();
    let mut parts = list(&expanded["allOf"]).to_vec();
    if let Some(reference) = value["$ref"].as_str() {
        parts.push(expand(
            root.pointer(&reference[1..]).expect(reference),
            root,
        ));
    }
    for (name, field) in parts.iter().filter_map(Value::as_object).flatten() {
        match (&mut expanded[name], field.clone()) {
            (Value::Object(own), Value::Object(more)) => own.extend(more),
            (Value::Array(own), Value::Array(more)) => own.extend(more),
            (own, field) if own.is_null() => *own = field,
            (_, _) => {}
        }
    }
    expanded
}

/// `path` is that of the request.
pub fn assert_response(method: &str, path: &str, status: u16, body: &Value) {
    let paths = &DESCRIPTION["paths"];
    let item = match path {
        "/v1/openapi.json" => return,
        "/v1/notifications" if body["results"].is_array() => &paths["/v1/notifications/batch"],
        _ => paths.get(path).unwrap_or(&paths["/v1/notifications/{id}"]),
    };
    let response = &item[method.to_lowercase()]["responses"][status.to_string()];
    let mismatch = find_mismatch(schema_of(response), body);
    assert_eq!(mismatch, None, "{status} for {method} {path}: {body}");
}

/// An event has the same body at a webhook and at the exchange.
pub fn assert_event(event: &Value) {
    let schema = event_schemas().find(|schema| types_of(schema).contains(&event["type"]));
    let schema = schema.unwrap_or_else(|| panic!("{} is not described", event["type"]));
    assert_eq!(find_mismatch(schema, event), None, "{event}");
}

pub fn event_schemas() -> impl Iterator<Item = &'static Value> {
    let webhooks = DESCRIPTION["x-webhooks"].as_object().expect("webhooks");
    webhooks
        .values()
        .map(|webhook| schema_of(&webhook["post"]["requestBody"]))
}

pub fn types_of(schema: &Value) -> &[Value] {
    list(&schema["properties"]["type"]["enum"])
}

fn schema_of(body: &Value) -> &Value {
    let content = body["content"]
        .as_object()
        .and_then(|content| content.values().next());
    &content.expect("the status is described")["schema"]
}

fn list(value: &Value) -> &[Value] {
    value.as_array().map_or(&[], Vec::as_slice)
}

pub fn find_mismatch(schema: &Value, value: &Value) -> Option<String> {
    if let Some(choices) = schema["oneOf"].as_array() {
        let matches = choices
            .iter()
            .any(|choice| find_mismatch(choice, value).is_none());
        return (!matches).then(|| "matches no alternative".into());
    }
    let kind = Value::from(match value {
        Value::Null => "null",
        Value::Bool(_) => "boolean",
        Value::Number(_) => "integer",
        Value::String(_) => "string",
        Value::Array(_) => "array",
        Value::Object(_) => "object",
    });
    let has_type = schema["type"] == kind || list(&schema["type"]).contains(&kind);
    if !has_type
        || schema
            .get("enum")
            .is_some_and(|all| !list(all).contains(value))
    {
        return Some(format!("{value} is not declared"));
    }
    let mut required = list(&schema["required"]).iter().filter_map(Value::as_str);
    if let Some(name) = required.find(|name| value.get(name).is_none()) {
        return Some(format!("{name} is missing"));
    }
    let mut fields = value.as_object().into_iter().flatten();
    let in_field = fields.find_map(|(name, field)| {
        let schema = schema["properties"]
            .get(name)
            .unwrap_or(&schema["additionalProperties"]);
        Some(format!("{name}: {}", find_mismatch(schema, field)?))
    });
    in_field.or_else(|| {
        list(value)
            .iter()
            .find_map(|item| find_mismatch(&schema["items"], item))
    })
}
