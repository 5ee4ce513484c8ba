//! Which mistakes in the file `pause` and `resume` can work around.

use toml_span::Value;

use nuncio_toml::secret::is_external;
use nuncio_toml::values::nearest;
use nuncio_toml::{ConfigErrors, join};

const DATABASE_NAMES: [&str; 3] = ["database", "db", "postgres"];
const URL_NAMES: [&str; 3] = ["url", "uri", "dsn"];

/// Whether the file may mean another database than the one that was read. After a misspelled or misplaced
/// `database.url`, `NUNCIO_DATABASE_URL` would apply, and a pause could stop staging while production sends on.
pub(super) fn may_select_another_database(text: &str, errors: &ConfigErrors) -> bool {
    let Ok(file) = toml_span::parse(text) else {
        return true;
    };
    let urls = possible_urls("", &file);
    errors.errors.iter().any(|error| {
        let table = error.path.split('.').next().unwrap_or_default();
        nearest(table, DATABASE_NAMES).is_some()
            || urls.iter().any(|url| {
                url.strip_prefix(&error.path)
                    .is_some_and(|rest| rest.is_empty() || rest.starts_with(['.', '[']))
            })
    })
}

/// The paths of the values that are a Postgres URL, or a variable or file that may hold one.
fn possible_urls(path: &str, value: &Value<'_>) -> Vec<String> {
    if let Some(table) = value.as_table() {
        return table
            .iter()
            .flat_map(|(key, it)| possible_urls(&join(path, &key.name), it))
            .collect();
    }
    if let Some(items) = value.as_array() {
        return (1..)
            .zip(items)
            .flat_map(|(number, it)| possible_urls(&format!("{path}[{number}]"), it))
            .collect();
    }
    let text = value.as_str().unwrap_or_default();
    let names = format!("{path} {text}").to_ascii_lowercase();
    let mut words = names.split(|c: char| !c.is_ascii_alphabetic());
    let is_url = text.trim().starts_with("postgres")
        || is_external(text)
            && words.any(|it| DATABASE_NAMES.contains(&it) || URL_NAMES.contains(&it));
    Vec::from_iter(is_url.then(|| path.to_owned()))
}
