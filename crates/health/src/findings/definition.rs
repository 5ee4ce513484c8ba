//! The attributes of a finding, from which the console, the CLI, the chat and `deploy/alerts.yaml` derive the rest.

use super::urgency::Urgency;
use nuncio_domain::health::FindingCode;

/// The attributes of a finding.
#[derive(Clone, Copy, Debug)]
pub struct Definition {
    pub code: FindingCode,
    /// What is wrong, without names or counts.
    pub title: &'static str,
    /// One imperative sentence that says how to end it. `{channel}`, `{provider}` and `{outbox}` stand for those of
    /// the finding. [`crate::remedy`] has more specific ones for the causes of incidents.
    pub remedy: &'static str,
    /// The link to its task.
    pub runbook: &'static str,
    pub urgency: Urgency,
    /// What a process must have read to lower or end it, besides its channel, provider and outbox.
    pub inputs: &'static [Input],
    /// It is about the past, or about a restriction that may be intended. Any other ends with the state that it describes.
    pub is_acknowledgeable: bool,
    /// `None` if it has no alert, or a handwritten one that also reads other metrics.
    pub alert: Option<AlertRule>,
    /// Replaces `alert` while the finding is critical.
    pub critical_alert: Option<AlertRule>,
}

/// The kind of a [`Source`](crate::lifecycle::Source) that not every evaluation has.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Input {
    /// A process misses the finding, or rates it lower, if it does not measure the queues.
    Queues,
    DeadLetterQueue,
    /// The finding fades when statistics are no longer collected.
    Statistics,
    /// A pause, an outage or an exhausted budget can hide the finding.
    Sending,
    /// The configuration of events.
    Events,
}

/// A generated Prometheus alert that restates a finding.
#[derive(Clone, Copy, Debug)]
pub struct AlertRule {
    pub name: &'static str,
    /// How long the finding must last before the alert fires.
    pub delay_minutes: u8,
}

pub(super) const fn define(
    code: FindingCode,
    urgency: Urgency,
    title: &'static str,
    runbook: &'static str,
) -> Definition {
    Definition {
        code,
        title,
        remedy: "",
        runbook,
        urgency,
        inputs: &[],
        is_acknowledgeable: false,
        alert: None,
        critical_alert: None,
    }
}

impl Definition {
    pub(super) const fn remedy(mut self, sentence: &'static str) -> Self {
        self.remedy = sentence;
        self
    }

    pub(super) const fn reads(mut self, inputs: &'static [Input]) -> Self {
        self.inputs = inputs;
        self
    }

    pub(super) const fn acknowledgeable(mut self) -> Self {
        self.is_acknowledgeable = true;
        self
    }

    pub(super) const fn alert(mut self, name: &'static str, delay_minutes: u8) -> Self {
        self.alert = Some(AlertRule {
            name,
            delay_minutes,
        });
        self
    }

    pub(super) const fn critical_alert(mut self, name: &'static str, delay_minutes: u8) -> Self {
        self.critical_alert = Some(AlertRule {
            name,
            delay_minutes,
        });
        self
    }
}
