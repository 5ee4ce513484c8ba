//! Finds out who is meant by a phone number without a country code.

use rlibphonenumber::Region;

use nuncio_config::ConfiguredNames;
use nuncio_domain::recipient::country;
use nuncio_import::region::{Regions, readings};
use nuncio_ledger::{Ledger, LedgerError};

/// The canonical recipient of a search that changes nothing. Without a `region`, a number that has no messages in the default
/// region is tried in the channels' `regions`. The inner error and `option` are those of [`Regions::search`].
#[nuncio_runtime::boxed]
pub async fn identify_recipient(
    ledger: &Ledger,
    names: &ConfiguredNames,
    text: &str,
    region: Option<Region>,
    option: &str,
) -> Result<Result<String, String>, LedgerError> {
    let default = Regions::select(region, None, names).search(text, option);
    let mut candidates = readings(text, names);
    candidates.extend(default.clone());
    if region.is_some() {
        return Ok(default);
    } else if candidates.len() < 2 {
        return Ok(candidates.pop_first().map_or(default, Ok));
    }
    let mut known = Vec::new();
    for to in candidates {
        if !ledger.sent_to(&to, None, None, 1).await?.is_empty() {
            known.push(to);
        }
    }
    Ok(match &known[..] {
        _ if default
            .as_ref()
            .is_ok_and(|to| known.is_empty() || known.contains(to)) =>
        {
            default
        }
        [] => Err(format!(
            "has no messages in any of the channels' regions: add + and the country code, or give {option}"
        )),
        [only] => Ok(only.clone()),
        several => {
            let regions =
                Vec::from_iter(several.iter().filter_map(|to| country::of(to))).join(" and ");
            Err(format!(
                "has messages in {regions}: add + and the country code, or give {option}"
            ))
        }
    })
}
