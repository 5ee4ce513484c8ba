//! Finds out who is meant by a phone number without a country code.

use std::collections::BTreeSet;

use chrono::{DateTime, Utc};
use rlibphonenumber::Region;

use super::{QUARANTINE_TIMEOUT, held_for, unless_sealed};
use nuncio_config::ConfiguredNames;
use nuncio_domain::recipient::{NO_COUNTRY, country};
use nuncio_import::region::{Regions, readings};
use nuncio_ledger::{Ledger, LedgerError};

/// What to do with a number that the ledger's messages do not narrow down to one country.
#[derive(Clone, Copy, PartialEq, Eq)]
pub enum Ambiguity {
    /// For a search, which changes nothing.
    PreferDefaultRegion,
    Refuse,
}

/// The canonical form of a typed recipient. Without a `region`, a national number is tried in the default region and in
/// the channels' `regions`. The inner error and `option` are those of [`Regions::search`].
#[nuncio_runtime::boxed]
pub async fn identify_recipient(
    ledger: &Ledger,
    names: &ConfiguredNames,
    text: &str,
    region: Option<Region>,
    ambiguity: Ambiguity,
    option: &str,
) -> Result<Result<String, String>, LedgerError> {
    let remedy = format!("add + and the country code, or give {option}");
    let default = match Regions::select(region, None, names).search(text, option) {
        Err(why) if why == NO_COUNTRY => Err(format!(
            "is a phone number without a country code: {remedy}"
        )),
        result => result,
    };
    let mut candidates = candidates(names, text, region);
    if candidates.len() < 2 {
        return Ok(candidates.pop_first().map_or(default, Ok));
    }
    let known = with_messages(ledger, &candidates).await?;
    let preferred = default
        .ok()
        .filter(|_| ambiguity == Ambiguity::PreferDefaultRegion);
    Ok(choose(preferred, &known).map_err(|cause| format!("{cause}: {remedy}")))
}

/// Whether anybody who can be meant by `text` has been erased since this time.
#[nuncio_runtime::boxed]
pub async fn is_erased_since(
    ledger: &Ledger,
    names: &ConfiguredNames,
    text: &str,
    region: Option<Region>,
    since: DateTime<Utc>,
) -> Result<bool, LedgerError> {
    for to in candidates(names, text, region) {
        let erasures = unless_sealed(ledger.erasures_of(&to).await)?;
        if erasures.iter().flatten().any(|it| it.at > since) {
            return Ok(true);
        }
    }
    Ok(false)
}

fn candidates(names: &ConfiguredNames, text: &str, region: Option<Region>) -> BTreeSet<String> {
    let mut all = BTreeSet::from_iter(Regions::select(region, None, names).search(text, "").ok());
    if region.is_none() {
        all.extend(readings(text, names));
    }
    all
}

/// The candidates that have notifications, or else those that have messages in quarantine.
async fn with_messages(
    ledger: &Ledger,
    candidates: &BTreeSet<String>,
) -> Result<Vec<String>, LedgerError> {
    let mut known = Vec::new();
    for to in candidates {
        if !ledger.sent_to(to, None, None, 1).await?.is_empty() {
            known.push(to.clone());
        }
    }
    if !known.is_empty() {
        return Ok(known);
    }
    let quarantined = async {
        for to in candidates {
            if !held_for(ledger, to).await?.is_empty() {
                known.push(to.clone());
            }
        }
        Ok::<_, LedgerError>(known)
    };
    // A search then reads the quarantine once more.
    let quarantined = tokio::time::timeout(QUARANTINE_TIMEOUT / 2, quarantined).await;
    quarantined.unwrap_or_else(|_| Ok(Vec::new()))
}

fn choose(preferred: Option<String>, known: &[String]) -> Result<String, String> {
    match (preferred, known) {
        (Some(to), _) if known.is_empty() || known.contains(&to) => Ok(to),
        (_, []) => {
            Err("fits several of the channels' regions, and has no messages in any".to_owned())
        }
        (_, [only]) => Ok(only.clone()),
        (_, several) => {
            let regions = Vec::from_iter(several.iter().filter_map(|to| country::of(to)));
            Err(format!("has messages in {}", regions.join(" and ")))
        }
    }
}

#[cfg(test)]
mod tests {
    use super::choose;

    #[test]
    fn the_only_number_with_messages_wins_and_only_a_preference_settles_a_tie() {
        let (gb, fr) = ("+44612345601", "+33612345601");
        for (preferred, known, expected) in [
            (Some(gb), &[][..], Some(gb)),
            (Some(gb), &[fr], Some(fr)),
            (Some(gb), &[fr, gb], Some(gb)),
            (None, &[], None),
            (None, &[fr], Some(fr)),
            (None, &[fr, gb], None),
        ] {
            let known = Vec::from_iter(known.iter().map(|to| (*to).to_owned()));
            let chosen = choose(preferred.map(str::to_owned), &known).ok();
            assert_eq!(chosen.as_deref(), expected, "{preferred:?} {known:?}");
        }
    }
}
