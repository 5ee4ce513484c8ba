//! No decision depends on a worker's wall clock.

use nuncio_test_files::{read, sources};

/// The files that may read the wall clock, each with its reason.
const ALLOWED: &[(&str, &str)] = &[
    (
        "src/app/alerts.rs",
        "the times of an alert that the ledger cannot record",
    ),
    (
        "crates/health/src/alerts/poster.rs",
        "the retries of such an alert",
    ),
    ("src/app/counters.rs", "a metric: when the process started"),
    (
        "src/check/account/message.rs",
        "the expiry of a test message",
    ),
    (
        "src/check/account/probe.rs",
        "the search period for a test message",
    ),
    ("src/check/certificate.rs", "a warning about an expiry"),
    (
        "src/check/providers.rs",
        "a lookup that only tests connectivity",
    ),
    ("crates/console/src/access/session.rs", "session expiry"),
    (
        "crates/console/src/render/notice.rs",
        "how long a page shows the result of a form",
    ),
    (
        "crates/engine/src/events/webhook.rs",
        "a signature's timestamp",
    ),
    (
        "crates/import/src/proof/mod.rs",
        "the year of a log line that has none",
    ),
    (
        "crates/engine/src/worker/closed_window.rs",
        "a guess at which claims need no turn, until the gate has read the database's clock",
    ),
    (
        "src/cli/publish.rs",
        "a message's creation time, by the publisher's clock",
    ),
    (
        "crates/ops/src/time.rs",
        "the default date for a time given without one",
    ),
    ("src/preview/mod.rs", "the expiry check of a preview"),
    (
        "crates/provider/src/request.rs",
        "a signature that the provider compares with its own clock",
    ),
    (
        "crates/provider/src/adapters/smtp/relay.rs",
        "the Date header of an email",
    ),
    (
        "crates/engine/src/receipts/parse.rs",
        "the age limit of a receipt's signature",
    ),
    (
        "crates/resolver/src/scheduler.rs",
        "a metric: when the last pass succeeded",
    ),
    (
        "crates/telemetry/src/traces/mod.rs",
        "the start time of a span",
    ),
];

const CLOCK_CALLS: [&str; 3] = ["SystemTime::now", "Utc::now", "Local::now"];

/// Code that does not run in a worker: the sandbox is a provider, with its own clock.
const EXEMPT: [&str; 2] = ["crates/sandbox", "src/simulation"];

#[test]
fn only_allowlisted_files_read_the_wall_clock() {
    let readers: Vec<String> = sources()
        .into_iter()
        .filter(|path| CLOCK_CALLS.iter().any(|call| read(path).contains(call)))
        .filter(|path| !EXEMPT.iter().any(|part| path.starts_with(part)))
        .collect();
    let mut allowed: Vec<&str> = ALLOWED.iter().map(|(path, _)| *path).collect();
    allowed.sort_unstable();
    assert_eq!(readers, allowed);
}
