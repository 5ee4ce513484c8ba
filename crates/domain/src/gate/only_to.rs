//! A channel's recipient allowlist (`only_to`), for example in staging.

use std::collections::BTreeSet;

use rlibphonenumber::Region;

use crate::message::notification::Kind;
use crate::recipient;

/// A channel's `only_to`.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct OnlyTo {
    /// Canonical and lower-cased: a listed address matches in any case.
    recipients: BTreeSet<String>,
    /// Email domains in canonical form.
    domains: BTreeSet<String>,
}

impl OnlyTo {
    /// Parses phone numbers, email addresses and email domains (`example.org` or `@example.org`).
    ///
    /// # Errors
    /// The position of the invalid entry and the reason. Not the entry itself, which may be personal data.
    pub fn read(kind: Kind, entries: &[String], region: Option<Region>) -> Result<Self, String> {
        let mut only = Self {
            recipients: BTreeSet::new(),
            domains: BTreeSet::new(),
        };
        for (number, entry) in (1..).zip(entries) {
            let invalid = |why: &str| format!("entry {number} {why}");
            let domain = entry.trim().trim_start_matches('@');
            if kind == Kind::Email && !domain.contains('@') {
                // A domain has one form in every address.
                let address = recipient::read(kind, &format!("x@{domain}"), None, true);
                let address =
                    address.map_err(|_| invalid("is neither an email address nor a domain"))?;
                only.domains.insert(address[2..].to_owned());
            } else {
                let canonical = recipient::read(kind, entry, region, true);
                let canonical = canonical.map_err(invalid)?;
                only.recipients.insert(canonical.to_lowercase());
            }
        }
        Ok(only)
    }

    /// Whether a canonical recipient is allowed.
    #[must_use]
    pub fn allows(&self, recipient: &str) -> bool {
        let domain = recipient.rsplit_once('@').map(|(_, domain)| domain);
        self.recipients.contains(&recipient.to_lowercase())
            || domain.is_some_and(|domain| self.domains.contains(domain))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn only(kind: Kind, entries: &[&str]) -> OnlyTo {
        let entries: Vec<String> = entries.iter().map(|&entry| entry.to_owned()).collect();
        OnlyTo::read(kind, &entries, recipient::region("GB")).expect("readable")
    }

    #[test]
    fn a_number_matches_however_it_is_written() {
        let only = only(Kind::Sms, &["07700 900123"]);
        assert!(only.allows("+447700900123"));
        assert!(!only.allows("+447700900124"));
    }

    #[test]
    fn a_domain_entry_matches_only_addresses_in_that_domain() {
        let only = only(
            Kind::Email,
            &["@Example.org", "bücher.example", "ann@example.com"],
        );
        for allowed in [
            "x@example.org",
            "x@xn--bcher-kva.example",
            "ann@example.com",
            "Ann@example.com",
        ] {
            assert!(only.allows(allowed), "{allowed}");
        }
        for other in [
            "bob@example.com",
            "x@sub.example.org",
            "x@notexample.org",
            "example.org",
        ] {
            assert!(!only.allows(other), "{other}");
        }
    }

    #[test]
    fn an_empty_list_allows_no_recipient() {
        assert!(!only(Kind::Email, &[]).allows("ann@example.org"));
    }

    #[test]
    fn an_invalid_entry_is_reported_by_position_and_not_by_value() {
        for (kind, right, invalid) in [
            (Kind::Sms, "+442079460018", "07700 900123"),
            (Kind::Email, "example.org", "+447700900123 x"),
        ] {
            let refused = OnlyTo::read(kind, &[right.to_owned(), invalid.to_owned()], None);
            let message = refused.expect_err(invalid);
            assert!(
                message.starts_with("entry 2 ") && !message.contains("900123"),
                "{message}"
            );
        }
    }
}
