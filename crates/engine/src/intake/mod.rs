//! The path of a message into the ledger, whatever its transport: decode, validate, claim.
//!
//! The broker passes batches to [`batch`]; the HTTP API and outboxes go through [`submit`], and commands without
//! a broker through [`direct`]. A [`raw`] message is
//! [`decode`]d, [`prepare`]d with its first request, `place`d, and written by [`persist`]. A message with
//! several recipients becomes `copies` instead of being placed.

pub mod batch;
pub mod cancel;
mod conflict;
pub mod copies;
pub mod decode;
pub mod direct;
mod dropped;
pub mod envelope;
pub mod former_key;
pub mod manual;
#[cfg(test)]
mod overrides_tests;
pub mod peek;
pub mod persist;
mod place;
pub mod prepare;
pub mod progress;
pub mod quarantined_key;
pub mod raw;
pub mod refusals;
#[cfg(test)]
pub(crate) mod rules_tests;
mod spans;
pub mod submit;
pub mod summary;

/// The reason for a valid message that an operator removed from its queue.
pub const TAKEN_OUT: &str = "taken_out";

/// Every quarantine reason, as stored in the ledger and used in metrics.
pub const REASONS: [&str; 21] = [
    "bad_content",
    "bad_key",
    "bad_recipient",
    "bad_stream",
    "bad_time",
    "fault_of_nuncio",
    "key_conflict",
    "missing_key",
    "no_form",
    "no_rule",
    "not_json",
    "nul_character",
    "render_failed",
    TAKEN_OUT,
    "too_large",
    "too_many_segments",
    "too_old_to_know",
    "unknown_channel",
    "unknown_version",
    "unstorable",
    "wrong_shape",
];

#[cfg(test)]
mod tests {
    use super::REASONS;

    #[test]
    fn the_manual_explains_each_reason() {
        let manual = nuncio_test_files::read("docs/reference/messages.md");
        let (_, table) = manual
            .split_once("| reason | what is wrong |")
            .expect("a table");
        let rows = table
            .lines()
            .skip(2)
            .map_while(|row| row.strip_prefix("| `"));
        let mut explained: Vec<&str> = rows.filter_map(|row| row.split('`').next()).collect();
        explained.sort_unstable();
        assert_eq!(explained, REASONS);
    }
}
