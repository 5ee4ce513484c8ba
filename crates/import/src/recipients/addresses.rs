//! Parses phone numbers and email addresses into the canonical form that intake stores.

use std::collections::{BTreeMap, BTreeSet, HashSet};

use rlibphonenumber::Region;
use sha2::{Digest as _, Sha256};

use super::stray::{STRAY_TEXT, has_stray_text};
use nuncio_domain::message::notification::Kind;
use nuncio_domain::recipient;

/// Positions listed for each cause of error.
const MAX_LISTED: usize = 5;

/// Addresses in canonical form, each once.
pub type AddressBatch = BTreeMap<Kind, BTreeSet<String>>;

/// Parses and deduplicates addresses. It keeps only hashes: a million recipients take 36 MB.
#[derive(Debug, Default)]
pub struct AddressParser {
    region: Option<Region>,
    /// For removals, which must reach entries that were added by error.
    pub allows_stray_text: bool,
    /// Rows that were not selected.
    pub skipped: u64,
    /// Half of the SHA-256 of each.
    seen: HashSet<[u8; 16]>,
    /// Grouped by cause, in order of first occurrence.
    pub errors: Vec<InputError>,
    /// The position and cause of every error, if requested.
    pub refused: Option<Vec<(u64, &'static str)>>,
}

/// The inputs that were refused for one cause.
#[derive(Debug, PartialEq, Eq)]
pub struct InputError {
    /// A predicate that follows "line 5".
    pub why: &'static str,
    pub(crate) count: u64,
    /// The first few positions.
    pub(crate) first: Vec<u64>,
}

impl AddressParser {
    pub fn new(region: Option<Region>, list_refused: bool) -> Self {
        Self {
            region,
            refused: list_refused.then(Vec::new),
            ..Self::default()
        }
    }

    /// Parses the input at position `number`, and adds it to the batch unless it is a duplicate. Returns its canonical
    /// form; blank input is ignored.
    pub fn read(&mut self, number: u64, text: &str, batch: &mut AddressBatch) -> Option<String> {
        if text.trim().is_empty() {
            return None;
        }
        match canonical(text, self.region) {
            Ok((kind, address))
                if !self.allows_stray_text && has_stray_text(text, kind, &address, self.region) =>
            {
                self.refuse(number, STRAY_TEXT);
                None
            }
            Ok((kind, address)) => {
                // The suppression list ignores case too.
                let hash = Sha256::digest(address.to_ascii_lowercase());
                let half = std::array::from_fn(|i| hash[i]);
                if self.seen.insert(half) {
                    batch.entry(kind).or_default().insert(address.clone());
                }
                Some(address)
            }
            Err(why) => {
                self.refuse(number, why);
                None
            }
        }
    }

    pub(crate) fn refuse(&mut self, number: u64, why: &'static str) {
        if let Some(refused) = &mut self.refused {
            refused.push((number, why));
        }
        let known = self.errors.iter().position(|error| error.why == why);
        let at = known.unwrap_or_else(|| {
            let (count, first) = (0, Vec::new());
            self.errors.push(InputError { why, count, first });
            self.errors.len() - 1
        });
        let error = &mut self.errors[at];
        error.count += 1;
        if error.first.len() < MAX_LISTED {
            error.first.push(number);
        }
    }

    /// The number of distinct recipients.
    pub fn recipients(&self) -> u64 {
        self.seen.len() as u64
    }
}

impl InputError {
    /// Such as "lines 3, 5 and 19 more: each is not UTF-8".
    pub fn format(&self, what: &str) -> String {
        let why = self.why;
        if let [only] = self.first[..] {
            return format!("{what} {only} {why}.\n");
        }
        let named: Vec<String> = self.first.iter().map(u64::to_string).collect();
        let more = self.count - named.len() as u64;
        let more = match more {
            0 => String::new(),
            more => format!(" and {more} more"),
        };
        let s = if what.ends_with('s') { "es" } else { "s" };
        format!("{what}{s} {}{more}: each {why}.\n", named.join(", "))
    }
}

/// The kind of channel for an address, and its canonical form.
pub fn canonical(text: &str, region: Option<Region>) -> Result<(Kind, String), &'static str> {
    if text.contains(char::REPLACEMENT_CHARACTER) {
        // The original character is unknown, and the rest is a different address.
        return Err("has a character that was lost in an encoding conversion");
    }
    let text = strip_link_query(text);
    let kind = Kind::of(text);
    // Whether the provider takes letters beyond ASCII does not matter for suppression.
    Ok((kind, recipient::read(kind, text, region, true)?))
}

/// Strips the query from `ann@example.org?subject=unsubscribe`, so that opt-outs from mailto links match. Intake refuses
/// the same text as a producer's error.
fn strip_link_query(text: &str) -> &str {
    match text.rsplit_once('?') {
        Some((address, rest))
            if address.contains('@') && rest.contains('=') && !rest.contains('@') =>
        {
            address
        }
        Some(_) | None => text,
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::region::region;

    #[test]
    fn recipients_are_deduplicated_and_errors_are_grouped_by_cause() {
        let mut parser = AddressParser::new(region("GB").ok(), true);
        let mut batch = AddressBatch::new();
        let texts = [
            "020 7946 0018",
            "",
            "+442079460018 ",
            "Ann@BÜCHER.example",
            "112",
            "x",
            "a\u{fffd}@b.org",
        ];
        for (number, text) in (1..).zip(texts) {
            parser.read(number, text, &mut batch);
        }
        let recipients = |kind| batch[&kind].iter().collect::<Vec<_>>();
        assert_eq!(recipients(Kind::Sms), ["+442079460018"]);
        assert_eq!(recipients(Kind::Email), ["Ann@xn--bcher-kva.example"]);
        assert_eq!(parser.recipients(), 2);
        let numbers: Vec<u64> = parser
            .refused
            .iter()
            .flatten()
            .map(|(number, _)| *number)
            .collect();
        assert_eq!(numbers, [5, 6, 7]);
        let messages: Vec<String> = parser.errors.iter().map(|m| m.format("line")).collect();
        assert!(
            messages[0].starts_with("lines 5, 6: each is not a single phone number"),
            "{messages:?}"
        );
        assert!(
            messages[1].starts_with("line 7 has a character"),
            "{messages:?}"
        );

        for number in 10..20 {
            parser.refuse(number, "is late");
        }
        assert_eq!(
            parser.errors[2].format("address"),
            "addresses 10, 11, 12, 13, 14 and 5 more: each is late.\n"
        );
    }
}
