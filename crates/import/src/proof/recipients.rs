//! Converts the recipients in an export from the provider's format to the ledger's.

use std::collections::{HashMap, HashSet};

use rlibphonenumber::Region;

use crate::recipients::addresses::canonical;

/// Trailing digits used to match national numbers; fewer would match too many.
const SUFFIX_DIGITS: usize = 7;

/// The recipients of the notifications in doubt.
pub(super) struct KnownRecipients {
    known: HashSet<String>,
    /// Numbers by their last digits.
    by_suffix: HashMap<String, Vec<String>>,
    region: Option<Region>,
}

impl KnownRecipients {
    pub(super) fn of<'r>(
        recipients: impl Iterator<Item = &'r str>,
        region: Option<Region>,
    ) -> Self {
        let known: HashSet<String> = recipients.map(normalize_recipient).collect();
        let mut by_suffix: HashMap<String, Vec<String>> = HashMap::new();
        for to in &known {
            if let Some(end) = to
                .strip_prefix('+')
                .and_then(|digits| digits.get(digits.len().checked_sub(SUFFIX_DIGITS)?..))
            {
                by_suffix
                    .entry(end.to_owned())
                    .or_default()
                    .push(to.clone());
            }
        }
        Self {
            known,
            by_suffix,
            region,
        }
    }

    /// Whether a cell is unambiguously one of them.
    pub(super) fn is_known(&self, cell: &str) -> bool {
        self.resolve(cell)
            .is_some_and(|who| self.known.contains(&who))
    }

    /// The recipient in a cell, [normalized](normalize_recipient).
    pub(super) fn resolve(&self, cell: &str) -> Option<String> {
        if cell.len() < 5 {
            return None;
        }
        let digits: String = cell.chars().filter(char::is_ascii_digit).collect();
        let is_number = cell
            .chars()
            .all(|c| c.is_ascii_digit() || "+-/(). \u{a0}".contains(c));
        // Without its plus, or with 00 for it.
        let whole = format!("+{}", digits.strip_prefix("00").unwrap_or(&digits));
        if is_number && self.known.contains(&whole) {
            return Some(whole);
        }
        // Parsing is slow, and most lines of a large export are in E.164 and about other recipients.
        if cell == whole
            && digits.len() > SUFFIX_DIGITS
            && !self.by_suffix.contains_key(fuzzy(cell))
        {
            return Some(whole);
        }
        if let Ok((_, to)) = canonical(cell, self.region) {
            return Some(normalize_recipient(&to));
        }
        // A recipient who is not in doubt, for example after an earlier decision.
        if is_number
            && digits.len() > SUFFIX_DIGITS
            && let Ok((_, to)) = canonical(&whole, None)
        {
            return Some(normalize_recipient(&to));
        }
        // National format: 07700 900123.
        let national = digits
            .strip_prefix('0')
            .filter(|national| is_number && national.len() >= SUFFIX_DIGITS)?;
        let mut ends = self
            .by_suffix
            .get(&national[national.len() - SUFFIX_DIGITS..])?
            .iter()
            .filter(|to| to.ends_with(national));
        match (ends.next(), ends.next()) {
            (Some(only), None) => Some(only.clone()),
            _ => None,
        }
    }
}

/// Whether a cell looks like a phone number without its country code.
pub(super) fn is_national(cell: &str) -> bool {
    cell.starts_with(['0', '(']) && cell.bytes().filter(u8::is_ascii_digit).count() > SUFFIX_DIGITS
}

/// The part of a recipient that stays the same if a number is read with the wrong country code.
pub fn fuzzy(to: &str) -> &str {
    let end = to.get(to.len().saturating_sub(SUFFIX_DIGITS)..);
    end.filter(|_| !to.contains('@')).unwrap_or(to)
}

/// Normalizes for comparison: email domains ignore case, and providers lower-case the rest too.
pub fn normalize_recipient(to: &str) -> String {
    to.to_ascii_lowercase()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_recipient_is_recognized_in_every_number_format() {
        let known = ["+447700900123", "+447700900124", "Ann@example.org"];
        let known_recipients = KnownRecipients::of(known.into_iter(), None);
        for cell in [
            "+447700900123",
            "447700900123",
            "00447700900123",
            "07700 900123",
            "(+44) 7700 900123",
        ] {
            assert_eq!(
                known_recipients.resolve(cell).as_deref(),
                Some("+447700900123"),
                "{cell}"
            );
            assert!(known_recipients.is_known(cell));
        }
        assert!(known_recipients.is_known("ann@EXAMPLE.org"));
        for cell in [
            "+442079460018",
            "0.05",
            "123",
            "delivered",
            "07700 900125",
            "4.47E+11",
        ] {
            assert!(!known_recipients.is_known(cell), "{cell}");
        }
    }
}
