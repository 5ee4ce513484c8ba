//! Provider capabilities according to their public documentation (as of 2026-11): the services that nuncio has an
//! adapter for, and others for comparison.
//!
//! Settle times are mostly undocumented: where the note says "assumed", measure before you rely on
//! it, and give the real one with `--look-up`.

use std::time::Duration;

use serde::Serialize;

use nuncio_domain::evidence::capability::{Dedupe, Lookup};
use nuncio_provider::SERVICES;

/// One provider's promises.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize)]
pub struct CatalogueEntry {
    /// Its name on the command line.
    pub name: &'static str,
    /// What it does with a second request under the same key.
    pub dedupe: Dedupe,
    /// How its log can be searched.
    pub lookup: Lookup,
    /// What to know before trusting these numbers.
    pub note: &'static str,
}

const DAY: Duration = Duration::from_hours(24);
const TEN_MINUTES: Duration = Duration::from_mins(10);

/// Providers that the declarative `http` provider would have to describe.
const OTHERS: [CatalogueEntry; 7] = [
    entry(
        "sinch",
        Dedupe::None,
        exact(14),
        "The settle time is assumed.",
    ),
    entry(
        "telnyx",
        Dedupe::None,
        fuzzy(10),
        "The settle time and the retention are assumed.",
    ),
    entry(
        "plivo",
        Dedupe::None,
        Lookup::None,
        "Its list has no filter by recipient.",
    ),
    entry(
        "messagebird",
        Dedupe::None,
        fuzzy(30),
        "The settle time and the retention are assumed.",
    ),
    entry(
        "sparkpost",
        Dedupe::Replay { window: DAY },
        exact(10),
        "The settle time is assumed.",
    ),
    entry(
        "mailjet",
        Dedupe::None,
        exact(30),
        "The settle time and the retention are assumed.",
    ),
    entry(
        "mailersend",
        Dedupe::None,
        Lookup::None,
        "Its activity can be listed by date only.",
    ),
];

/// Every provider whose promises are known.
pub fn catalogue() -> impl Iterator<Item = CatalogueEntry> {
    let services = SERVICES.iter().filter_map(|(name, service)| {
        let capability = service.capability?;
        Some(entry(
            name,
            capability.dedupe,
            capability.look_up,
            service.remark,
        ))
    });
    services.chain(OTHERS)
}

const fn entry(
    name: &'static str,
    dedupe: Dedupe,
    lookup: Lookup,
    note: &'static str,
) -> CatalogueEntry {
    CatalogueEntry {
        name,
        dedupe,
        lookup,
        note,
    }
}

const fn exact(days: u32) -> Lookup {
    Lookup::ByReference {
        settle: TEN_MINUTES,
        retention: DAY.saturating_mul(days),
    }
}

const fn fuzzy(days: u32) -> Lookup {
    Lookup::ByRecipient {
        settle: TEN_MINUTES,
        retention: DAY.saturating_mul(days),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn every_known_promise_can_be_given_on_the_command_line_too() {
        for known in catalogue() {
            assert_eq!(
                known.dedupe.to_string().parse(),
                Ok(known.dedupe),
                "{}",
                known.name
            );
            assert_eq!(
                known.lookup.to_string().parse(),
                Ok(known.lookup),
                "{}",
                known.name
            );
        }
    }
}
