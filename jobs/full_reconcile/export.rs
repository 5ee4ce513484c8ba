//! Writes the findings to files.

use std::fs::OpenOptions;
use std::io::{self, Write as _};
use std::os::unix::fs::OpenOptionsExt as _;
use std::path::Path;

use super::FullReport;
use super::text::utc;
use nuncio_domain::evidence::reconciliation::Finding;
use nuncio_output::{csv, workbook};

const HEADER: [&str; 12] = [
    "provider",
    "finding",
    "time_utc",
    "channel",
    "key",
    "notification_id",
    "phase",
    "sender",
    "country",
    "expected",
    "messages",
    "provider_ids",
];

/// # Errors
/// A message that names the file.
pub(super) fn write(
    report: &FullReport,
    csv: Option<&Path>,
    xlsx: Option<&Path>,
) -> Result<(), String> {
    let rows = || {
        let providers = report.providers.iter();
        providers.flat_map(|it| it.findings.iter().map(|one| row(&it.report.provider, one)))
    };
    if let Some(path) = csv {
        let lines = std::iter::once(HEADER.map(str::to_owned).to_vec()).chain(rows());
        let text: String = lines.map(|cells| csv::line(&cells)).collect();
        create(path, Ok(text.into_bytes()))?;
    }
    if let Some(path) = xlsx {
        let bytes = workbook::render("findings", &HEADER, &rows().collect::<Vec<_>>());
        create(path, bytes)?;
    }
    Ok(())
}

fn row(provider: &str, finding: &Finding) -> Vec<String> {
    let text = |cell: &Option<String>| cell.clone().unwrap_or_default();
    vec![
        provider.to_owned(),
        finding.kind.as_str().to_owned(),
        utc(finding.at),
        text(&finding.channel),
        text(&finding.key),
        text(&finding.notification_id.map(|id| id.to_string())),
        text(&finding.phase),
        text(&finding.sender),
        text(&finding.country),
        finding.expected.to_string(),
        finding.messages.to_string(),
        finding.provider_ids.join(" "),
    ]
}

/// An existing file may be evidence, so it is never replaced. Keys may be personal data.
fn create(path: &Path, bytes: io::Result<Vec<u8>>) -> Result<(), String> {
    let mut options = OpenOptions::new();
    options.write(true).create_new(true).mode(0o600);
    let written = bytes.and_then(|bytes| options.open(path)?.write_all(&bytes));
    written.map_err(|error| format!("cannot write {}: {error}", path.display()))
}
