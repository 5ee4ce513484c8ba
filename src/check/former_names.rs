//! Warns about channels and providers that the ledger has used recently and the file lacks.

use nuncio_config::ConfiguredNames;
use nuncio_ledger::query::filter::Filter;
use nuncio_ledger::unsent::former_names::{CHANNEL_DAYS, PROVIDER_DAYS};
use nuncio_ledger::unsent::orphans::summarize;
use nuncio_ledger::{Ledger, LedgerError};
use nuncio_output::format;

const TASK: &str = "See runbook.md#task-rename-a-channel-or-provider";

pub(super) async fn warnings(
    names: &ConfiguredNames,
    ledger: &Ledger,
) -> Result<Vec<String>, LedgerError> {
    let mut warnings = Vec::new();
    for channel in ledger.recent_channels().await? {
        if !names.channels.contains_key(&channel) {
            warnings.push(format!(
                "channel {} was in use within the last {CHANNEL_DAYS} days, and this file lacks it. Unless another process \
                 serves it, messages that name it are not sent, and its queue is left unread if no other channel has \
                 that `queue`. {TASK}",
                format::name(&channel)
            ));
        }
    }
    for provider in ledger.recent_providers().await? {
        if !names.providers.contains_key(&provider) {
            let name = format::name(&provider);
            warnings.push(format!(
                "provider {name} was in use within the last {PROVIDER_DAYS} days, and this file lacks it. Unless another \
                 process serves it, receipts and STOP replies to /receipts/{name} are lost, and its messages in doubt \
                 are parked. {TASK}"
            ));
        }
    }
    let orphans = ledger.orphans(names, &Filter::default()).await?;
    warnings.extend(summarize(&orphans).iter().map(ToString::to_string));
    Ok(warnings)
}
