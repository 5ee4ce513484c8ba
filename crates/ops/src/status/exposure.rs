//! The finding about an API without tokens behind a proxy.

use chrono::TimeDelta;

use super::findings::HealthFinding;
use nuncio_domain::health::FindingCode;
use nuncio_ledger::process::processes::ProcessRecord;

/// It ends sooner with the process, which must restart for a new configuration.
const LASTS: TimeDelta = TimeDelta::days(1);

pub(super) fn finding(processes: &[ProcessRecord]) -> Option<HealthFinding> {
    let is_exposed = |one: &ProcessRecord| {
        one.is_running() && one.forwarded_at.is_some_and(|at| one.now - at < LASTS)
    };
    let text = [
        "The API has no tokens, and is reached through a proxy",
        "It served a request with a forwarding header or in HTTP/1.0. Whoever can reach that proxy can send messages. Give the applications tokens, or set `intake.local_only = true`.",
        "nuncio token NAME",
    ];
    processes
        .iter()
        .any(is_exposed)
        .then(|| HealthFinding::new(FindingCode::ApiExposed, text.map(str::to_owned)))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_finding_lasts_a_day_unless_the_process_ends() {
        for (hours_ago, stopped, expected) in [
            (None, false, false),
            (Some(23), false, true),
            (Some(24), false, false),
            (Some(0), true, false),
        ] {
            let mut process = ProcessRecord {
                stopped,
                ..ProcessRecord::default()
            };
            process.forwarded_at = hours_ago.map(|hours| process.now - TimeDelta::hours(hours));
            assert_eq!(finding(&[process]).is_some(), expected, "{hours_ago:?}");
        }
    }
}
