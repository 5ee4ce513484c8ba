//! The tables of docs/reference/purposes.md.

use nuncio::config::purpose::{Preset, Purpose, values_of};

use super::{assert_current, row, table_header};

#[test]
fn the_purposes_page_is_current() {
    let mut page = String::new();
    for (name, purpose) in Purpose::NAMES {
        page += &format!("\n### {name}\n");
        page += &table_header(&["setting", "value", "only if"]);
        for it in values_of(*purpose) {
            let value = match it.preset {
                Preset::Text(text) => format!("`{text:?}`"),
                Preset::List(items) => format!("`{items:?}`"),
                Preset::Flag(flag) => format!("`{flag}`"),
                Preset::Expiry => "that of `expires_after`".to_owned(),
            };
            let conditions = Vec::from_iter(it.conditions.iter().map(|it| it.describe()));
            page += &row(&[&format!("`{}`", it.key), &value, &conditions.join("; ")]);
        }
    }
    assert_current("docs/reference/purposes.md", &page);
}
