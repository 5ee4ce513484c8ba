//! URLs of console pages.

use serde::Serialize;
use url::form_urlencoded::Serializer;

/// A path with a query string.
pub fn href(path: &str, params: &[(&str, &str)]) -> String {
    let query = Serializer::new(String::new()).extend_pairs(params).finish();
    match query.is_empty() {
        true => path.to_owned(),
        false => format!("{path}?{query}"),
    }
}

/// The list of notifications with this filter.
pub fn list(filter: &[(&str, &str)]) -> String {
    href("/list", filter)
}

/// One of several views of a page, rendered by `parts/tabs.html`.
#[derive(Serialize)]
pub struct Tab {
    label: String,
    href: String,
    current: bool,
}

impl Tab {
    pub fn new(label: &str, path: &str, params: &[(&str, &str)], current: bool) -> Self {
        Self {
            label: label.to_owned(),
            href: href(path, params),
            current,
        }
    }
}
