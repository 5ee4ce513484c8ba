//! Canonical recipients, so that deduplication, opt-outs, sending and lookups agree on who is meant.
//!
//! Recipients from messages, opt-out lists, commands and provider logs are all parsed here, as people type, paste and
//! export them. Unambiguous noise is stripped (`bare`); anything ambiguous is rejected.

mod bare;
pub mod country;
pub mod destination;
pub mod mailbox;
mod phone;
pub mod regions;

use rlibphonenumber::Region;

use crate::message::notification::Kind;

use bare::{bare, bare_for};
pub use phone::{
    NO_COUNTRY, is_mobile_number, is_premium_rate, is_valid_number, load_plans, parts, phone,
    region, without_rcs_prefix,
};

const NO_DEFAULT_REGION: &str = "lacks a plus: write it as +442079460018, or set the channel's default_region: \"international\" if all numbers begin with a country code, or a region such as \"GB\" if all are national";

/// How a channel reads a phone number without a plus.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum DefaultRegion {
    /// Preferably as a number of this region.
    National(Region),
    /// It always begins with its country code.
    International,
}

impl DefaultRegion {
    /// Parses the value of `default_region`.
    #[must_use]
    pub fn parse(text: &str) -> Option<Self> {
        if text.eq_ignore_ascii_case("international") {
            return Some(Self::International);
        }
        region(text).map(Self::National)
    }

    /// The region for numbers that people type or export. "international" is a promise about producers only.
    #[must_use]
    pub const fn national(self) -> Option<Region> {
        match self {
            Self::National(region) => Some(region),
            Self::International => None,
        }
    }
}

/// The canonical form of a recipient: E.164 for a phone number, [`mailbox::address`] for email.
///
/// Rows store it and the suppression list hashes it, so it must never change for any recipient.
///
/// # Errors
/// The problem and its remedy, phrased to follow the field name and without the value.
pub fn read(
    kind: Kind,
    text: &str,
    region: Option<Region>,
    smtputf8: bool,
) -> Result<String, &'static str> {
    match kind {
        Kind::Sms => phone(text, region),
        Kind::Email => mailbox::address(&bare(text)?, smtputf8),
    }
}

/// Like [`read`], for a recipient as a channel's producers write it.
///
/// # Errors
/// As [`read`].
pub fn read_on_channel(
    kind: Kind,
    text: &str,
    region: Option<DefaultRegion>,
    smtputf8: bool,
) -> Result<String, &'static str> {
    if (kind, region) == (Kind::Sms, Some(DefaultRegion::International)) {
        return phone::international_phone(text);
    }
    match read(
        kind,
        text,
        region.and_then(DefaultRegion::national),
        smtputf8,
    ) {
        Err(NO_COUNTRY) => Err(NO_DEFAULT_REGION),
        result => result,
    }
}

/// Like [`read_on_channel`], for a new message: a scheme that names another medium, such as `whatsapp:`, is rejected.
/// In an opt-out list or a log, it still identifies the person.
///
/// # Errors
/// As [`read`].
pub fn read_new(
    kind: Kind,
    text: &str,
    region: Option<DefaultRegion>,
    smtputf8: bool,
) -> Result<String, &'static str> {
    bare_for(Some(kind), text)?;
    read_on_channel(kind, text, region, smtputf8)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_address_is_extracted_from_pasted_and_exported_text() {
        for input in [
            "ann@example.org",
            " ann@EXAMPLE.org\r\n",
            "\u{a0}ann@example.org\u{3000}",
            "\u{feff}ann@example.org",
            "\u{200b}ann@example.org\u{200b}",
            "an\u{ad}n@exam\u{200b}ple.org",
            "\u{2068}ann@example.org\u{2069}",
            "'ann@example.org",
            "'ann@example.org'",
            "\"ann@example.org\"",
            "\u{201e}ann@example.org\u{201c}",
            "mailto:ann@example.org",
            "MAILTO: ann@example.org",
            "<ann@example.org>",
            "<mailto:ann@example.org>",
            "Ann <ann@example.org>",
            "\"Smith, Ann\" <ann@example.org>",
            "Smith, Ann <ann@example.org>",
            "ann@example.org <ann@example.org>",
            "ann@example.org <mailto:ann@example.org>",
            "ann@example.org;",
            "ann@example.org, ",
            "'Ann@example.org' <Ann@example.org>",
            "\"Ann <ann@example.org>\"",
        ] {
            let read = read(Kind::Email, input, None, true).map(|to| to.to_ascii_lowercase());
            assert_eq!(read.as_deref(), Ok("ann@example.org"), "{input:?}");
        }
    }

    #[test]
    fn characters_that_belong_to_an_address_are_kept() {
        for right in [
            "o'neil@example.org",
            "\"a b\"@example.org",
            "ann+news=x@example.org",
            "SRS0=ab=cd=example.net=ann@example.org",
            "a/b?c@example.org",
            "\"a|b\"@example.org",
            "ann@[192.0.2.1]",
            "ann@localhost",
            "می\u{200c}خواهم@example.org",
        ] {
            assert_eq!(
                read(Kind::Email, right, None, true).as_deref(),
                Ok(right),
                "{right}"
            );
        }
        let neil = read(Kind::Email, "'o'neil@example.org", None, false);
        assert_eq!(neil.as_deref(), Ok("o'neil@example.org"));
    }

    #[test]
    fn an_ambiguous_address_is_rejected_with_its_reason() {
        for (invalid, message) in [
            ("ann@example.org?subject=hi", "link"),
            ("mailto:ann@example.org?subject=hi", "link"),
            ("mailto:ann%2Bx@example.org", "link"),
            ("ann@example.org|2026-02-10", "\"|\""),
            ("1000|ann@example.org", "\"|\""),
            ("ann@example.org, bob@example.org", "but several"),
            ("ann@example.org bob@example.org", "but several"),
            (
                "Ann <ann@example.org>, Bob <bob@example.org>",
                "but several",
            ),
            ("bob@example.org <ann@example.org>", "but several"),
            ("<ann@example.org> <bob@example.org>", "but several"),
            ("''ann@example.org", "apostrophe"),
            ("'ann'@example.org", "apostrophe"),
            ("\u{202e}ann@example.org", "backwards"),
            ("ann @example.org", "not a single email address"),
            ("jo\u{a0}e@example.org", "not a single email address"),
            ("ann@example.org'", "not a single email address"),
            ("ann@example.org\r\nBcc: x@example.org", "but several"),
            ("", "not a single email address"),
        ] {
            let refused = read(Kind::Email, invalid, None, true).expect_err(invalid);
            assert!(refused.contains(message), "{invalid:?}: {refused}");
        }
    }

    #[test]
    fn normalizing_a_canonical_address_changes_nothing() {
        for input in ["'ann@example.org", "Ann <a@BÜCHER.example>", "<'a@b.org>"] {
            if let Ok(canonical) = read(Kind::Email, input, None, true) {
                let again = read(Kind::Email, &canonical, None, true);
                assert_eq!(again.as_ref(), Ok(&canonical), "{input}");
            }
        }
    }
}
