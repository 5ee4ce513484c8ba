//! Pages of the manual for unit tests. They are read at run time, so that editing one recompiles nothing.

pub fn page(path: &str) -> &'static str {
    let text = std::fs::read_to_string(format!("{}/{path}", env!("CARGO_MANIFEST_DIR")));
    text.unwrap_or_else(|error| panic!("{path}: {error}"))
        .leak()
}
