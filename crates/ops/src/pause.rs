//! Pauses and resumes a channel or a provider for all workers.

use chrono::{DateTime, Utc};

use super::time::TimeSpec;
use super::{OpsError, names};
use crate::outages::{Outages, describe_pause_with_command};
use nuncio_config::ConfiguredNames;
use nuncio_ledger::operator::pauses::{Pause, PauseTarget};
use nuncio_ledger::{Ledger, LedgerError};
use nuncio_output::format;

/// A validated pause that has not been applied yet.
pub struct PausePlan<'a> {
    pub part: PauseTarget,
    pub name: &'a str,
    /// `None`: until it is resumed.
    pub until: Option<DateTime<Utc>>,
    /// The database's clock.
    pub now: DateTime<Utc>,
}

impl<'a> PausePlan<'a> {
    /// Checks that the target exists and that the end is in the future.
    #[nuncio_runtime::boxed]
    pub async fn new(
        ledger: &Ledger,
        names: &ConfiguredNames,
        (part, name): (PauseTarget, &'a str),
        end: Option<TimeSpec>,
    ) -> Result<Self, OpsError> {
        check_exists(ledger, names, part, name).await?;
        let now = ledger.now().await?;
        let until = end.map(|end| {
            end.upcoming(now).ok_or_else(|| {
                let now = format::time(now, now);
                OpsError::Usage(format!("that time is in the past: it is now {now} (UTC)"))
            })
        });
        Ok(Self {
            part,
            name,
            until: until.transpose()?,
            now,
        })
    }

    #[nuncio_runtime::boxed]
    pub async fn apply(&self, ledger: &Ledger, by: &str, reason: &str) -> Result<(), LedgerError> {
        (ledger.pause(self.part, self.name, self.until, by, reason)).await
    }
}

/// Whether `present` lasts longer than a pause that ends at `until`, which then does not change when sending resumes.
pub fn outlasts(present: &Pause, until: Option<DateTime<Utc>>) -> bool {
    present.category_change.is_none()
        && until.is_some_and(|until| present.until.is_none_or(|end| end > until))
}

/// Ends operators' pauses, except those that began after `shown_at`, and returns whether there was one. Refuses a channel
/// that is held for its category.
#[nuncio_runtime::boxed]
pub async fn resume(
    ledger: &Ledger,
    (part, name): (PauseTarget, &str),
    shown_at: Option<DateTime<Utc>>,
    by: &str,
    reason: Option<&str>,
) -> Result<bool, OpsError> {
    let outages = Outages::read(ledger).await?;
    if let Some(hold) = outages
        .pause(part, name)
        .filter(|it| it.category_change.is_some())
    {
        return Err(OpsError::Usage(
            describe_pause_with_command(hold).to_string(),
        ));
    }
    Ok(ledger.resume((part, name), shown_at, by, reason).await?)
}

/// Fails with a usage error if neither the configuration nor the ledger has this channel or provider.
#[nuncio_runtime::boxed]
pub async fn check_exists(
    ledger: &Ledger,
    names: &ConfiguredNames,
    part: PauseTarget,
    name: &str,
) -> Result<(), OpsError> {
    let named = |wanted| (part == wanted).then_some(name);
    names::require_exist(
        ledger,
        names,
        named(PauseTarget::Channel),
        named(PauseTarget::Provider),
    )
    .await
}

/// The channels that stop sending if this channel or provider is paused.
pub fn affected_channels<'n>(
    names: &'n ConfiguredNames,
    part: PauseTarget,
    name: &'n str,
) -> Vec<&'n str> {
    if part == PauseTarget::Channel {
        return vec![name];
    }
    let channels = names.channels.values();
    let stopped = channels.filter(|channel| channel.provider_names == [name]);
    stopped.map(|channel| &*channel.name).collect()
}
