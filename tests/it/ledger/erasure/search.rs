//! Searches every column of every table for a secret, and for unkeyed hashes of it.

use std::collections::{BTreeMap, BTreeSet};

use base64::prelude::{BASE64_STANDARD, BASE64_URL_SAFE, Engine as _};
use sqlx::{AssertSqlSafe, PgPool};

const COLUMNS: &str = "
    select table_name || '.' || column_name, format(
        case when udt_name = 'bytea'
            then 'select string_agg(encode(%1$I, ''hex'') || '' '' || encode(%1$I, ''escape''), '' '') from %2$I'
            else 'select string_agg(%1$I::text, '' '') from %2$I' end, column_name, table_name)
    from information_schema.columns join information_schema.tables using (table_schema, table_name)
    where table_schema = 'public' and table_type = 'BASE TABLE'";

/// All values of a ledger as text in lower case, by column.
pub struct Dump(BTreeMap<String, String>);

impl Dump {
    pub async fn read(pool: &PgPool) -> Self {
        let columns: Vec<(String, String)> = sqlx::query_as(COLUMNS).fetch_all(pool).await.unwrap();
        let mut dump = BTreeMap::new();
        for (column, query) in columns {
            let values = sqlx::query_scalar(AssertSqlSafe(query)).persistent(false);
            let values: Option<String> = values.fetch_one(pool).await.unwrap();
            dump.insert(column, values.unwrap_or_default().to_lowercase());
        }
        Self(dump)
    }

    /// The columns that contain the secret, in any escaping.
    pub fn columns_with(&self, secret: &str) -> BTreeSet<&str> {
        let escapings = escapings(secret);
        self.columns(|_, values| escapings.iter().any(|form| values.contains(form)))
    }

    /// The columns with a value that follows from the secret alone, whatever the hash function: a ledger with the `same`
    /// secret and another key has it too, and one with an `other` secret has it nowhere. The same column would not do:
    /// a queue holds ids that all three ledgers share, and may be drained in only one of them.
    pub fn columns_with_hashes(&self, same: &Self, other: &Self) -> BTreeSet<&str> {
        // A 32-bit hash has at least eight digits, nearly always. Histograms and fractions have runs of zeros.
        let is_hash = |word: &&str| word.len() >= 8 && !word.contains("0000");
        let is_in_other = |hash: &str| other.0.values().any(|values| values.contains(hash));
        self.columns(|column, values| {
            let mut hashes = values
                .split(|c: char| !c.is_ascii_hexdigit())
                .filter(is_hash);
            hashes.any(|hash| same.0[column].contains(hash) && !is_in_other(hash))
        })
    }

    fn columns(&self, matches: impl Fn(&str, &str) -> bool) -> BTreeSet<&str> {
        let found = self.0.iter().filter(|(name, values)| matches(name, values));
        found.map(|(name, _)| name.as_str()).collect()
    }
}

/// The spellings of an ASCII secret, in lower case.
fn escapings(secret: &str) -> Vec<String> {
    let each = |escape: fn(u8) -> String| secret.bytes().map(escape).collect::<String>();
    let mut forms = vec![
        secret.to_owned(),
        each(|byte| format!("{byte:02x}")),
        each(|byte| format!("%{byte:02x}")),
        each(|byte| format!("={byte:02x}")),
        each(|byte| format!("\\u{byte:04x}")),
        each(|byte| format!("&#{byte};")),
    ];
    // It may begin at any offset of a base64 block.
    for offset in 0..3 {
        let blocks = &secret[offset..][..(secret.len() - offset) / 3 * 3];
        forms.extend([
            BASE64_STANDARD.encode(blocks),
            BASE64_URL_SAFE.encode(blocks),
        ]);
    }
    forms.iter().map(|form| form.to_lowercase()).collect()
}
