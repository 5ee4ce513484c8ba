//! Findings about notifications that the configuration cannot send or settle.

use crate::findings::definition::define;
use crate::findings::urgency::Urgency;
use crate::findings::{HealthFinding, Subject};
use crate::status::StatusSnapshot;
use crate::step::Step;
use nuncio_config::ConfiguredNames;
use nuncio_domain::health::FindingCode;
use nuncio_domain::message::identity::notification_id;
use nuncio_ledger::operator::pauses::PauseTarget;
use nuncio_ledger::unsent::missing_template::MissingTemplate;
use nuncio_ledger::unsent::orphans::{self, OrphanSummary};
use nuncio_output::format::{self, number};
use nuncio_output::rich_text::{RichText, text};

pub(super) const SUBJECT: Subject = Subject {
    definitions: &[
        define(
            FindingCode::Unrenderable,
            Urgency::ByCount,
            "Requests cannot be built",
            "runbook.md#task-no-request-can-be-built-for-messages",
        )
        .alert("NuncioNoRequestBuilt", 0)
        .remedy("Give the missing field a default in the request template of {provider}, and restart the workers."),
        define(
            FindingCode::NotConfigured,
            Urgency::Critical,
            "A channel or provider is not configured",
            "runbook.md#task-a-channel-or-provider-is-not-configured-any-more",
        )
        .remedy("Put the removed channel or provider back into the configuration, or cancel its messages."),
    ],
    evaluate,
};

fn evaluate(status: &StatusSnapshot, _: &ConfiguredNames) -> Vec<HealthFinding> {
    let mut all = Vec::from_iter(status.missing_templates.iter().map(unrenderable));
    all.extend(
        orphans::summarize(&status.orphans)
            .iter()
            .map(not_configured),
    );
    all
}

fn unrenderable(group: &MissingTemplate) -> HealthFinding {
    let (channel, provider) = (format::name(&group.channel), format::name(&group.provider));
    let details = text![
        format!("No request can be built for provider {provider} since "),
        RichText::since(group.since, group.now),
        RichText::verbatim(format!(
            ". The history of {} shows why.",
            format::key(&group.key)
        )),
    ];
    let headline = format!("{} cannot be sent on {channel}", number(group.rows));
    let command = Step::Explain(notification_id(&group.channel, &group.key));
    let finding = HealthFinding::new(FindingCode::Unrenderable, headline, details, command);
    HealthFinding {
        provider: Some(group.provider.clone()),
        example: Some(group.key.clone()),
        ..finding.on_channel(&group.channel, group.rows.unsigned_abs())
    }
}

fn not_configured(summary: &OrphanSummary<'_>) -> HealthFinding {
    let headline = format!(
        "Missing configuration for {}",
        format::name(summary.channel)
    );
    let command = match summary.provider {
        Some(provider) => Step::StatusOf(PauseTarget::Provider, provider.to_owned()),
        None => Step::StatusOf(PauseTarget::Channel, summary.channel.to_owned()),
    };
    let details = summary.message() + ".";
    let finding = HealthFinding::new(FindingCode::NotConfigured, headline, details, command);
    HealthFinding {
        provider: summary.provider.map(str::to_owned),
        ..finding.on_channel(summary.channel, summary.count().unsigned_abs())
    }
}
