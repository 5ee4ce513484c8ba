//! No wall clock of a worker enters a decision.

use std::path::{Path, PathBuf};

/// Where the product reads a wall clock, and why it may.
const READ: &[(&str, &str)] = &[
    ("src/app/counters.rs", "a metric: when the process started"),
    (
        "src/check/account/message.rs",
        "the expiry of a test message",
    ),
    (
        "src/check/account/probe.rs",
        "the period in which a test message is sought",
    ),
    (
        "src/check/providers.rs",
        "a look-up that only tries whether the provider answers",
    ),
    ("src/console/session.rs", "until when a person is logged in"),
    (
        "src/events/webhook.rs",
        "a signature that says when it was made",
    ),
    (
        "src/cli/publish.rs",
        "when a message was made, by the clock of whoever publishes it",
    ),
    (
        "src/ops/time.rs",
        "the day of a time that a person types without one",
    ),
    (
        "src/preview/mod.rs",
        "whether a message would be too late, of which only a preview is shown",
    ),
    (
        "src/provider/request.rs",
        "a signature that the provider compares with its own clock",
    ),
    (
        "src/provider/adapters/smtp/relay.rs",
        "the Date line of a mail",
    ),
    (
        "src/receipts/parse.rs",
        "how old the signature of a receipt may be",
    ),
    (
        "src/resolver/scheduler.rs",
        "a metric: when the last pass succeeded",
    ),
];

/// Ways to read one.
const WAYS: [&str; 3] = ["SystemTime::now", "Utc::now", "Local::now"];

/// Parts that run in no worker: the sandbox is a provider, with clocks of its own.
const ELSEWHERE: [&str; 1] = ["src/simulation"];

#[test]
fn the_wall_clock_is_read_only_where_it_decides_nothing() {
    let root = Path::new(env!("CARGO_MANIFEST_DIR"));
    let mut read: Vec<String> = sources(&root.join("src"))
        .into_iter()
        .filter(|path| {
            let text = std::fs::read_to_string(path).expect("a source can be read");
            WAYS.iter().any(|way| text.contains(way))
        })
        .map(|path| {
            let path = path.strip_prefix(root).expect("it is below");
            path.to_str().expect("its name is text").to_owned()
        })
        .filter(|path| !ELSEWHERE.iter().any(|part| path.starts_with(part)))
        .collect();
    read.sort_unstable();
    let mut allowed: Vec<&str> = READ.iter().map(|(path, _)| *path).collect();
    allowed.sort_unstable();
    assert_eq!(read, allowed);
}

fn sources(folder: &Path) -> Vec<PathBuf> {
    let entries = std::fs::read_dir(folder).expect("a folder can be read");
    let paths = entries.map(|entry| entry.expect("an entry").path());
    paths
        .flat_map(|path| {
            if path.is_dir() {
                sources(&path)
            } else {
                vec![path]
            }
        })
        .filter(|path| path.extension().is_some_and(|ending| ending == "rs"))
        .collect()
}
