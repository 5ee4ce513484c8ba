//! The region rule for phone numbers without a country code that operators type or import.
//!
//! The candidate regions are the first of these that applies:
//!
//! 1. `--region`, or the console's region field;
//! 2. the `default_region` of the selected channel;
//! 3. with no channel selected, the `default_region` of every channel.
//!
//! Files, `nuncio suppress` and erasure need the candidates to [agree](Regions::agreed). A [search](Regions::search)
//! also accepts a number that is valid in only one of them. `nuncio find`, and the console's search box and
//! suppression page, also try the [`readings`] in the channels' `regions`.

use std::collections::BTreeSet;

use rlibphonenumber::Region;

use super::recipients::addresses::canonical;
use nuncio_config::ConfiguredNames;
use nuncio_domain::message::notification::Kind;
use nuncio_domain::recipient::{self, DefaultRegion};

/// The candidate regions of a command.
pub struct Regions(Vec<DefaultRegion>);

impl Regions {
    pub fn select(
        explicit: Option<Region>,
        channel: Option<&str>,
        names: &ConfiguredNames,
    ) -> Self {
        let defaults = names.channels.iter();
        let defaults = defaults.filter(|(name, _)| channel.is_none_or(|channel| channel == *name));
        Self(match explicit {
            Some(region) => vec![DefaultRegion::National(region)],
            None => defaults.filter_map(|(_, it)| it.default_region).collect(),
        })
    }

    /// The region, if all candidates are the same, and not "international".
    pub fn agreed(&self) -> Option<Region> {
        let first = *self.0.first()?;
        self.0
            .iter()
            .all(|region| *region == first)
            .then_some(first)?
            .national()
    }

    /// The canonical form of a recipient to search for. `option` is the flag that resolves an ambiguity.
    ///
    /// # Errors
    /// A predicate such as "is not a single phone number", which never repeats the recipient.
    pub fn search(&self, text: &str, option: &str) -> Result<String, String> {
        let read = |region| canonical(text, region).map(|(_, address)| address);
        let mut valid = self.0.iter().filter_map(|region| match region {
            DefaultRegion::National(region) => read(Some(*region)).ok(),
            DefaultRegion::International => {
                recipient::read_on_channel(Kind::Sms, text, Some(*region), true).ok()
            }
        });
        match valid.next() {
            Some(first) if valid.all(|other| other == first) => Ok(first),
            Some(_) => Err(format!(
                "is a different number in each channel's region: add + and the country code, or give {option}"
            )),
            None => Ok(read(self.agreed())?),
        }
    }
}

/// The recipients that `text` can be in the regions to which the channels send.
pub fn readings(text: &str, names: &ConfiguredNames) -> BTreeSet<String> {
    names
        .channels
        .values()
        .filter_map(|channel| channel.limits.regions.as_ref())
        .flat_map(|regions| &regions.0)
        .filter_map(|code| canonical(text, recipient::region(code)).ok())
        .map(|(_, address)| address)
        .collect()
}

/// Parses the value of `--region`.
pub fn region(code: &str) -> Result<Region, String> {
    recipient::region(code).ok_or_else(|| "expected two letters, such as GB".to_owned())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_international_channel_lets_only_a_search_omit_the_plus() {
        let codes = ("codes", &["p"][..], "default_region = 'international'");
        let names = ConfiguredNames::of_sms(&[codes]);
        let alone = Regions::select(None, None, &names);
        assert_eq!(alone.agreed(), None);
        assert_eq!(alone.search("4534412345", "").as_deref(), Ok("+4534412345"));
        let names = ConfiguredNames::of_sms(&[codes, ("news", &["p"], "default_region = 'US'")]);
        let mixed = Regions::select(None, None, &names);
        assert_eq!(mixed.agreed(), None);
        assert!(mixed.search("4534412345", "").is_err());
        let gb = recipient::region("GB");
        assert_eq!(Regions::select(gb, None, &names).agreed(), gb);
    }

    #[test]
    fn an_explicit_region_beats_the_channels_which_beats_the_common_one() {
        let [gb, de, fr] = ["GB", "DE", "FR"].map(recipient::region);
        let sms = ("sms", &["p"][..], "default_region = 'GB'");
        let names = ConfiguredNames::of_sms(&[sms]);
        assert_eq!(Regions::select(None, None, &names).agreed(), gb);
        let names = ConfiguredNames::of_sms(&[sms, ("berlin", &["p"], "default_region = 'DE'")]);
        for (explicit, channel, expected) in [
            (fr, Some("berlin"), fr),
            (None, Some("berlin"), de),
            (None, Some("email"), None),
            (None, None, None),
        ] {
            assert_eq!(
                Regions::select(explicit, channel, &names).agreed(),
                expected
            );
        }
    }
}
