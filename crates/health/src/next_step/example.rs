//! One affected message, with the provider's text or the quarantine's hint. Either can contain personal data, so it is
//! read only for display, and never reaches a finding, a log or a post (invariant 12).

use serde::Serialize;
use uuid::Uuid;

use crate::findings::HealthFinding;
use crate::status::StatusSnapshot;
use crate::step::Step;
use nuncio_config::ConfiguredNames;
use nuncio_domain::health::FindingCode;
use nuncio_domain::health::incident::Incident;
use nuncio_domain::health::incident::fault::Fault;
use nuncio_domain::message::identity::notification_id;
use nuncio_ledger::query::filter::Filter;
use nuncio_ledger::{Ledger, LedgerError};
use nuncio_output::format;

/// A resend or `keep_content` may have replaced a message's text, so this many are tried.
const MAX_CANDIDATES: usize = 20;

#[derive(Clone, Debug, Serialize)]
pub struct Example {
    /// Masked as in `nuncio explain`. Only the error code if the text is hidden or erased.
    pub text: String,
    /// Shows that message.
    pub command: Step,
    /// Its page in the console.
    pub href: String,
}

impl Example {
    /// An example of the incident's cause, from its own messages or else from those of its `findings`. The cause of an
    /// incident that is over needs no repair, and so has none.
    pub(crate) async fn read(
        ledger: &Ledger,
        names: &ConfiguredNames,
        status: &StatusSnapshot,
        incident: &Incident,
        findings: &[HealthFinding],
    ) -> Result<Option<Self>, LedgerError> {
        let has_provider = incident.fault.as_ref().and_then(Fault::provider).is_some();
        let cause = incident.cause.as_ref().filter(|_| has_provider);
        // The record is up to one evaluation behind the findings.
        let is_shown = findings
            .iter()
            .any(|it| it.code.as_str() == incident.key.code);
        if cause.is_some() && incident.is_over() && !is_shown {
            return Ok(None);
        }
        let code = cause.and_then(|it| it.code.as_deref());
        let ids = status.failed_ids(incident, MAX_CANDIDATES);
        let mut example = Self::of_messages(ledger, ids, code).await?;
        for finding in findings {
            if example.is_none() {
                example = Self::of_finding(ledger, names, finding, code).await?;
            }
        }
        Ok(example)
    }

    async fn of_finding(
        ledger: &Ledger,
        names: &ConfiguredNames,
        finding: &HealthFinding,
        code: Option<&str>,
    ) -> Result<Option<Self>, LedgerError> {
        let (channel, cause) = (finding.channel.as_deref(), finding.cause.as_deref());
        match (finding.code, channel, &finding.example, finding.since) {
            (_, Some(channel), Some(key), _) => {
                Self::of_messages(ledger, vec![notification_id(channel, key)], code).await
            }
            (FindingCode::Unsent, Some(channel), _, Some(since)) => {
                let ids = ledger.latest_failed(channel, since, MAX_CANDIDATES).await?;
                Self::of_messages(ledger, ids, code.or(cause)).await
            }
            (FindingCode::Quarantined | FindingCode::ChannelFailing, ..) if cause.is_some() => {
                let filter = Filter {
                    queue: channel.and_then(|name| names.queue_of(name)).cloned(),
                    reasons: finding.cause.iter().cloned().collect(),
                    held: true,
                    ..Filter::default()
                };
                let latest = ledger.quarantined(&filter, None, Some(1)).await?.pop();
                Ok(latest.map(|row| Self {
                    text: format::text(&row.detail, ""),
                    command: Step::ShowQuarantined(row.id),
                    href: format!("/quarantine/{}", row.id),
                }))
            }
            _ => Ok(None),
        }
    }

    /// The newest of these messages whose failure has this error code or reason.
    async fn of_messages(
        ledger: &Ledger,
        ids: Vec<Uuid>,
        cause: Option<&str>,
    ) -> Result<Option<Self>, LedgerError> {
        if ids.is_empty() {
            return Ok(None);
        }
        // The ledger has applied `hide_content`.
        let rows = ledger.rows_by_id(ids).await?;
        Ok(rows.iter().find_map(|row| {
            let cause = cause.filter(|it| row.reason.as_deref() != Some(it));
            let text = row
                .last_text
                .as_deref()
                .filter(|_| row.wait_reason.is_none());
            Some(Self {
                text: describe(text, row.error_code.as_deref(), &row.recipient, cause)?,
                command: Step::Explain(row.id),
                href: format!("/notifications/{}", row.id),
            })
        }))
    }
}

/// A message's latest text and error code. `None` if it has neither, or they are not about `wanted_code`.
fn describe(
    text: Option<&str>,
    code: Option<&str>,
    recipient: &str,
    wanted_code: Option<&str>,
) -> Option<String> {
    let text = text.map(|it| format::text(it, recipient));
    let description = match (text, code.map(format::name)) {
        (Some(text), Some(code)) if !text.contains(&code) => format!("{text} (error {code})"),
        (Some(text), _) => text,
        (None, code) => format!("error {}", code?),
    };
    wanted_code
        .is_none_or(|code| description.contains(code))
        .then_some(description)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_example_has_the_text_and_the_code_of_the_wanted_failure() {
        let refusal = "HTTP 422: 400 No signature";
        for (text, code, wanted, expected) in [
            (Some(refusal), Some("400"), Some("400"), Some(refusal)),
            (Some(refusal), None, None, Some(refusal)),
            (Some("Cap"), Some("30023"), None, Some("Cap (error 30023)")),
            (None, Some("30023"), Some("30023"), Some("error 30023")),
            (Some(refusal), Some("400"), Some("30023"), None),
            (None, None, None, None),
        ] {
            let description = describe(text, code, "ann@example.com", wanted);
            assert_eq!(description.as_deref(), expected, "{text:?} {code:?}");
        }
    }

    #[test]
    fn an_example_has_neither_the_recipient_nor_a_line_break() {
        let text = Some("ann@example.com is inactive\nNext: pay");
        let description = describe(text, None, "ann@example.com", None).unwrap();
        assert!(!description.contains("ann@") && !description.contains('\n'));
    }
}
