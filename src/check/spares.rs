//! What a channel loses without a spare or receipts, and what a spare risks.

use serde::Serialize;

use super::CheckReport;
use nuncio_config::{Channel, Config};
use nuncio_domain::evidence::capability::ReceiptSupport;
use nuncio_domain::message::notification::Kind;
use nuncio_provider::Provider;
use nuncio_provider::facts::InboundTexts;

pub(crate) const WITHOUT_SPARE: &str = "in an outage, messages wait or expire";
pub(crate) const WITHOUT_RECEIPTS: &str = "late and failed deliveries go unnoticed";

/// Something that a channel lacks.
#[derive(Serialize)]
#[serde(transparent)]
pub(crate) struct Limitation {
    /// A clause of the channel's one line.
    #[serde(skip)]
    pub(super) summary: String,
    pub(super) text: String,
}

pub(super) fn limitations(channel: &Channel) -> Vec<Limitation> {
    let mut lines = Vec::new();
    let mut add = |summary: &str, text| {
        lines.push(Limitation {
            summary: summary.to_owned(),
            text,
        })
    };
    let has_spare = channel.providers.len() > 1;
    if !has_spare {
        add("no spare", format!("no spare: {WITHOUT_SPARE}"));
    }
    let silent = channel.providers.iter().filter(|it| !has_receipts(it));
    let silent = silent.map(|it| &*it.name).collect::<Vec<_>>().join(", ");
    if !silent.is_empty() {
        let summary = format!("no receipts from {silent}");
        add(&summary, format!("{summary}: {WITHOUT_RECEIPTS}"));
    }
    let keys = match (
        channel.resends.undelivered,
        channel.resends.undelivered_after,
    ) {
        (false, None) => return lines,
        (true, None) => "`resend.undelivered` does",
        (false, Some(_)) => "`resend.undelivered_after` does",
        (true, Some(_)) => "`resend.undelivered` and `resend.undelivered_after` do",
    };
    if !silent.is_empty() {
        add(
            "so no delivery resends there",
            format!("{keys} nothing without receipts, for messages sent through {silent}"),
        );
    } else if !has_spare && channel.resends.undelivered {
        add(
            "so delivery resends only after account failures",
            "without a spare, it resends only what fails because of the account".to_owned(),
        );
    } else if !has_spare {
        add(
            "so no delivery resends",
            format!("{keys} nothing without a spare"),
        );
    }
    lines
}

/// Warns of channels whose spare would reach people who opted out at another provider.
pub(super) fn check_opt_outs(config: &Config, report: &mut CheckReport) {
    for channel in config
        .channels
        .iter()
        .filter(|it| it.providers.len() > 1 && !it.ignores_suppression)
    {
        for provider in &channel.providers {
            if provider.has_opt_outs_reconciled() {
                continue;
            }
            let name = &provider.name;
            let has_webhook = match channel.kind {
                Kind::Sms => provider.facts.inbound_texts != InboundTexts::Unsupported,
                Kind::Email => provider.adapter.transport().is_none(),
            };
            if has_webhook && has_receipts(provider) {
                let what = format!("whether {name} posts the opt-outs of {}", channel.name);
                report.skip(what, "the account's webhook settings decide that");
                continue;
            }
            let remedy = if has_webhook {
                "set up its `receipts`"
            } else {
                "import any that it keeps with `nuncio suppress`"
            };
            report.warnings.push(format!(
                "channel {} has a spare, and opt-outs at {name} cannot reach nuncio, so a failover sends to people \
                 who opted out there: {remedy}, or give the channel one provider",
                channel.name
            ));
        }
    }
}

fn has_receipts(provider: &Provider) -> bool {
    provider.adapter.capability().receipts != ReceiptSupport::None
}
