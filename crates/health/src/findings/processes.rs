//! The finding about a rotated database login that running processes cannot use.

use std::collections::BTreeSet;

use super::findings::HealthFinding;
use nuncio_domain::health::FindingCode;
use nuncio_ledger::process::processes::ProcessRecord;
use nuncio_output::format;

pub(super) fn finding(processes: &[ProcessRecord]) -> Option<HealthFinding> {
    let (mut keys, mut hosts) = (BTreeSet::new(), BTreeSet::new());
    for process in processes.iter().filter(|it| it.is_running()) {
        for section in &process.failing_logins {
            keys.insert(format!("`{}.url`", format::name(section)));
            hosts.insert(format::name(&process.host));
        }
    }
    let host = hosts.first()?;
    let keys = Vec::from_iter(keys).join(", ");
    let text = [
        "A new database login keeps failing".to_owned(),
        format!(
            "nuncio cannot use the login in the file of {keys}, and still uses the previous one, so do not delete that user yet. For the cause, search the log on {host} for \"the new login is refused\"."
        ),
        "nuncio check".to_owned(),
    ];
    Some(HealthFinding::new(FindingCode::LoginFailing, text))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_a_running_process_with_a_failing_login_is_reported() {
        for (sections, stopped, expected) in [
            (&[][..], false, false),
            (&["database"], false, true),
            (&["database"], true, false),
        ] {
            let process = ProcessRecord {
                stopped,
                failing_logins: sections.iter().map(|&it: &&str| it.to_owned()).collect(),
                ..ProcessRecord::default()
            };
            assert_eq!(finding(&[process]).is_some(), expected, "{sections:?}");
        }
    }
}
