//! A problem as the start page shows it: a headline, details, and the next step.

use serde::Serialize;

use super::links;
use crate::domain::health::{FindingCode, Level};
use crate::ledger::control::pauses::PauseTarget;
use crate::ops::status::findings::HealthFinding;
use crate::output::rich_text::RichText;

/// An entry on the start page.
#[derive(Serialize)]
pub(super) struct StatusProblem {
    /// An operator must act; otherwise it is informational.
    pub(super) urgent: bool,
    headline: String,
    #[serde(rename = "told")]
    message: RichText,
    /// The label of the link to `href`. Both are empty if there is no link.
    action: &'static str,
    href: String,
    #[serde(rename = "act")]
    button: Option<ProblemButton>,
    /// For delivery health: the finding's code, and the command that investigates it.
    code: Option<&'static str>,
    command: Option<String>,
}

/// A one-button form for operators with the role `act`.
#[derive(Serialize)]
struct ProblemButton {
    #[serde(rename = "words")]
    label: &'static str,
    path: &'static str,
    /// The form field, `channel` or `provider`, and its value.
    part: &'static str,
    name: String,
}

impl StatusProblem {
    pub(super) fn new(
        urgent: bool,
        headline: impl Into<String>,
        message: impl Into<RichText>,
    ) -> Self {
        Self {
            urgent,
            headline: headline.into(),
            message: message.into(),
            action: "",
            href: String::new(),
            button: None,
            code: None,
            command: None,
        }
    }

    pub(super) fn button(
        mut self,
        label: &'static str,
        path: &'static str,
        part: PauseTarget,
        name: &str,
    ) -> Self {
        self.button = Some(ProblemButton {
            label,
            path,
            part: part.as_str(),
            name: name.to_owned(),
        });
        self
    }

    pub(super) fn link(self, action: &'static str, href: String) -> Self {
        Self {
            action,
            href,
            ..self
        }
    }
}

impl From<HealthFinding> for StatusProblem {
    fn from(finding: HealthFinding) -> Self {
        let since = finding.since.map(|at| at.format("%F %R").to_string());
        let scope = [
            ("channel", &finding.channel),
            ("provider", &finding.provider),
            ("country", &finding.country),
            ("since", &since),
        ];
        let list = |condition| {
            let scope = (scope.iter()).filter_map(|(name, value)| Some((*name, value.as_deref()?)));
            let filter: Vec<(&str, &str)> = std::iter::once(condition).chain(scope).collect();
            ("View", links::list(&filter))
        };
        let page = |path: &str, name: &Option<String>| Some(format!("{path}/{}", name.as_ref()?));
        let (action, href) = match finding.code {
            FindingCode::Undelivered => list(("delivery", "undelivered")),
            FindingCode::Refusals => list(("phase", "failed")),
            FindingCode::Bounces => list(("delivery", "bounced")),
            FindingCode::Complaints => list(("delivery", "complained")),
            FindingCode::ReceiptsStopped => list(("phase", "sent")),
            FindingCode::LogUnreliable => {
                let provider = finding.provider.as_deref().unwrap_or_default();
                let filter = [("phase", "sending"), ("provider", provider)];
                ("View", links::list(&filter))
            }
            FindingCode::Budget | FindingCode::BacklogExpiring => {
                let href = page("/channels", &finding.channel);
                ("View channel", href.unwrap_or_default())
            }
            FindingCode::StatsStale
            | FindingCode::OutboxUnreadable
            | FindingCode::OutboxDelayed => ("View workers", "/workers".into()),
            FindingCode::BrokenGuarantee
            | FindingCode::LogDiscrepancies
            | FindingCode::ReconcileStale
            | FindingCode::ReconcileIncomplete => {
                let href = page("/reconciliation", &finding.provider);
                (
                    "View report",
                    href.unwrap_or_else(|| "/reconciliation".into()),
                )
            }
        };
        let is_urgent = finding.level == Level::Critical;
        Self {
            code: Some(finding.code.as_str()),
            command: Some(finding.command),
            ..Self::new(is_urgent, finding.headline, finding.details).link(action, href)
        }
    }
}
