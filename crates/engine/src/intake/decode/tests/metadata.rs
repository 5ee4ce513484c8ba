//! Metadata as PHP, SQL and other producers write it.

use super::*;
use crate::intake::peek::PeekedFields;

fn with_metadata(metadata: &str) -> Vec<u8> {
    format!(r#"{{"key":"{KEY}","to":"{TO}","text":"{TEXT}","metadata": {metadata} }}"#).into_bytes()
}

#[test]
fn an_empty_array_is_an_empty_object() {
    let read = read("sms", &sms(json!({"metadata": [], "headers": []})));
    assert!(read.expect("valid").content.metadata.is_empty());
}

#[test]
fn a_metadata_value_keeps_its_json_text() {
    let mut random = fastrand::Rng::with_seed(29);
    let numbers = (0..200).map(|_| format!("{}.{}0", random.i128(..), random.u64(..)));
    let mut table: Vec<_> = numbers
        .map(|number| (number.clone(), Some(number)))
        .collect();
    for (value, expected) in [
        ("42", Some("42")),
        ("true", Some("true")),
        (r#""a\u00e9""#, Some("aé")),
        ("null", None),
    ] {
        table.push((value.to_owned(), expected.map(str::to_owned)));
    }
    for (value, expected) in table {
        let body = with_metadata(&format!(r#"{{"order": {value} }}"#));
        let metadata = read("sms", &body).expect("valid").content.metadata;
        assert_eq!(metadata.get("order"), expected.as_ref(), "{value}");
        assert_eq!(
            PeekedFields::read(&body).expect("JSON").metadata(),
            metadata
        );
    }
}
