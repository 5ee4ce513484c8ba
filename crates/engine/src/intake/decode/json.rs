//! JSON parsing with error messages that never reveal content.

use serde::Deserialize;
use serde_path_to_error::Segment;

use super::body::encoding_problem;
use super::string_map::SCALAR;
use super::{Rejection, VERSION, reject};

/// Reads an object.
pub(crate) fn parse<'a, T: Deserialize<'a>>(text: &'a [u8]) -> Result<T, Rejection> {
    let parsed = serde_json::from_slice(text);
    // serde would take an array too, with our fields in their order.
    let first = text.trim_ascii_start().first();
    match parsed {
        Err(error) if !error.is_data() => {
            let (line, column) = (error.line(), error.column());
            let at = format!("not valid JSON at line {line} column {column}");
            reject("not_json", encoding_problem(text).unwrap_or(at))
        }
        _ if first != Some(&b'{') => reject("wrong_shape", "not a JSON object"),
        Err(_) => Err(shape_error::<T>(text)),
        Ok(parsed) => Ok(parsed),
    }
}

/// Parses again, tracking the path to the error.
fn shape_error<'a, T: Deserialize<'a>>(text: &'a [u8]) -> Rejection {
    let mut json = serde_json::Deserializer::from_slice(text);
    match serde_path_to_error::deserialize::<_, T>(&mut json) {
        Ok(_) => Rejection::new("wrong_shape", "a value of the wrong type or format"),
        Err(error) => Rejection {
            field: field(error.path()).or_else(|| missing(&error)),
            ..Rejection::new("wrong_shape", describe(&error))
        },
    }
}

/// The name of the missing field.
fn missing(error: &serde_path_to_error::Error<serde_json::Error>) -> Option<String> {
    let message = error.inner().to_string();
    let name = message.strip_prefix("missing field `")?.split('`').next()?;
    Some(name.to_owned())
}

fn describe(error: &serde_path_to_error::Error<serde_json::Error>) -> String {
    let message = error.inner().to_string();
    let position = format!(
        "line {} column {}",
        error.inner().line(),
        error.inner().column()
    );
    let field = field(error.path());
    if message.starts_with("missing field") || message.starts_with("duplicate field") {
        return message;
    }
    if message.starts_with("unknown field") {
        let valid = expected(&message).unwrap_or_default().replace('`', "");
        return match field {
            Some(field) => match snake_case(&field) {
                ours if ours != field && message.contains(&format!("`{ours}`")) => {
                    format!("unknown field {field}: did you mean {ours}?")
                }
                _ => format!("unknown field {field}: expected {valid}"),
            },
            None => format!(
                "a field that version {VERSION} does not have, at {position}: expected {valid}"
            ),
        };
    }
    match field.zip(expected(&message).and_then(type_name)) {
        Some((field, expected)) => format!("{field} must be {expected}"),
        None => format!("a value of the wrong type or format at {position}"),
    }
}

/// The type or the fields that serde expected. The rest of its message quotes content.
fn expected(message: &str) -> Option<&str> {
    let (_, expected) = message.rsplit_once(", expected ")?;
    Some(expected.split_once(" at line ")?.0)
}

fn type_name(expected: &str) -> Option<&'static str> {
    match expected {
        "a string" => Some("a string"),
        SCALAR => Some(SCALAR),
        "a map" => Some("an object"),
        "a sequence" => Some("an array"),
        "a boolean" => Some("true or false"),
        "u64" | "i64" => Some("an integer"),
        _ => None,
    }
}

/// The path to a field, such as `metadata.order`.
fn field(path: &serde_path_to_error::Path) -> Option<String> {
    let names = path.iter().map(|segment| match segment {
        Segment::Map { key } if is_identifier(key) => Some(&**key),
        Segment::Map { .. } | Segment::Seq { .. } | Segment::Enum { .. } | Segment::Unknown => None,
    });
    let names: Vec<&str> = names.collect::<Option<_>>()?;
    (!names.is_empty()).then(|| names.join("."))
}

/// Whether a key looks like an identifier. Anything else may be content, such as an address or a phone number.
fn is_identifier(key: &str) -> bool {
    let mut letters = key.chars();
    key.len() <= 40
        && letters
            .next()
            .is_some_and(|first| first.is_ascii_alphabetic())
        && letters.all(|c| c.is_ascii_alphanumeric() || matches!(c, '_' | '-'))
        && key.bytes().filter(u8::is_ascii_digit).count() < 5
}

/// `sendAt`, `SendAt` and `send-at` as `send_at`.
fn snake_case(name: &str) -> String {
    let mut snake = String::new();
    for c in name.chars() {
        if c.is_ascii_uppercase() && !snake.is_empty() {
            snake.push('_');
        }
        snake.push(if c == '-' {
            '_'
        } else {
            c.to_ascii_lowercase()
        });
    }
    snake
}
