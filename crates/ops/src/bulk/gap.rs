//! The part of a decision from a listing that concerns the rows of a gap. Any of a channel's providers may have sent them,
//! so they are resent only if the logs of the others lack them too.

use std::collections::{HashMap, HashSet};

use uuid::Uuid;

use super::listing::{ProviderLogs, describe_hold};
use crate::OpsError;
use nuncio_config::Channel;
use nuncio_domain::evidence::absence_hold::HoldReason;
use nuncio_domain::evidence::controls::AbsenceTrust;
use nuncio_domain::phase::Phase;
use nuncio_domain::send::outcome::Doubt;
use nuncio_ledger::Ledger;
use nuncio_ledger::query::filter::Filter;
use nuncio_ledger::query::row::Row;
use nuncio_ledger::restore::doubts::GapDoubt;
use nuncio_output::format;
use nuncio_provider::Provider;
use nuncio_resolver::gap::{has_same_accounts, may_be_outdated};

const OUTDATED: &str = "A newer notification of their stream may have been sent in the gap. Close them, or use --resend \
    without the log.";

const CHANGED_ACCOUNT: &str = "Since the gap in the ledger, the channel has lost a provider or changed an account, which may \
    have sent them. Search that log yourself, then use --resend without the log.";

const UNKNOWN_CHANNEL: &str = "Their channel is not in this configuration, so the logs of its other providers cannot be \
    read. Use the configuration that has it.";

/// The matching rows that a gap has left queued, and whose resend nobody has decided.
pub(super) async fn undecided(ledger: &Ledger, filter: &Filter) -> Result<Vec<Row>, OpsError> {
    let is_selected = (filter.phases.is_empty() || filter.phases.contains(&Phase::Queued))
        && filter.cause.is_none_or(|it| it == Doubt::LedgerRestored);
    if !is_selected || ledger.gaps().await?.iter().all(|it| it.nothing_lost) {
        return Ok(Vec::new());
    }
    let filter = Filter {
        cause: Some(Doubt::LedgerRestored),
        ..filter.clone()
    };
    let mut rows = super::selection::rows(ledger, &filter, &[Phase::Queued]).await?;
    rows.retain(|row| {
        row.sends == 0 && row.possible_duplicates == 0 && row.due_at.is_some() && !row.expired()
    });
    Ok(rows)
}

impl ProviderLogs {
    /// Why some of these rows, which the log of `listed` lacks, must not be resent.
    pub(super) async fn gap_obstacles(
        &self,
        ledger: &Ledger,
        listed: &str,
        rows: &[&Row],
        is_complete: bool,
    ) -> Result<HashMap<Uuid, String>, OpsError> {
        let ids = Vec::from_iter(rows.iter().map(|row| row.id));
        let (mut all, mut obstacles) = (ledger.gap_doubts(&ids).await?, HashMap::new());
        for channel in &*self.channels {
            let own = all.extract_if(.., |it| *it.row.channel == *channel.name);
            let mut doubts = Vec::from_iter(own);
            let is_same = has_same_accounts(ledger, channel, &doubts).await?;
            for doubt in &doubts {
                if !is_same || !channel.provider_names.contains(&doubt.provider) {
                    obstacles.insert(doubt.row.id, CHANGED_ACCOUNT.to_owned());
                } else if may_be_outdated(doubt, channel) {
                    obstacles.insert(doubt.row.id, OUTDATED.to_owned());
                }
            }
            for provider in channel.providers.iter().filter(|it| *it.name != *listed) {
                doubts.retain(|it| !obstacles.contains_key(&it.row.id));
                let found = self.ask_other(ledger, channel, provider, &doubts, rows, is_complete);
                obstacles.extend(found.await?);
            }
        }
        obstacles.extend(all.iter().map(|it| (it.row.id, UNKNOWN_CHANNEL.to_owned())));
        Ok(obstacles)
    }

    async fn ask_other(
        &self,
        ledger: &Ledger,
        channel: &Channel,
        provider: &Provider,
        doubts: &[GapDoubt],
        rows: &[&Row],
        is_complete: bool,
    ) -> Result<HashMap<Uuid, String>, OpsError> {
        let name = format::name(&provider.name);
        let all = |why: String| doubts.iter().map(|it| (it.row.id, why.clone())).collect();
        let Some(pager) = self.pager(provider) else {
            return Ok(all(format!(
                "{name} may have sent them in a gap of the ledger, and its log cannot be listed. Apply its export with \
                 `nuncio reconcile --full --provider {name} --file FILE`, then use --resend without the log."
            )));
        };
        let is_trusted = match provider.trust_absence {
            AbsenceTrust::Never if !is_complete => {
                return Ok(all(format!(
                    "{name} may have sent them in a gap of the ledger, and has `trust_absence = \"never\"`. If its log is \
                     complete by now, confirm that with --proof-complete."
                )));
            }
            AbsenceTrust::Never | AbsenceTrust::Checked => is_complete,
            AbsenceTrust::Always => true,
        };
        let evidence = self
            .reconciler
            .gap_evidence(provider, doubts, is_trusted, self.is_dry_run)
            .await
            .map_err(|error| OpsError::Unreachable(error.to_string()))?;
        let mut holds = evidence.holds;
        let mut absent = HashSet::<Uuid>::from_iter(doubts.iter().map(|it| it.row.id));
        absent.retain(|id| !evidence.found.contains(id) && !holds.contains_key(id));
        let absent = Vec::from_iter(rows.iter().copied().filter(|it| absent.contains(&it.id)));
        let judged = HashSet::new();
        holds.extend(self.look_up(ledger, pager, &absent, &judged).await?);
        let mut obstacles = HashMap::from_iter(holds.into_iter().map(|(id, hold)| {
            let why = if hold.reason == HoldReason::NoLaterControl {
                format!(
                    "The log of {name} lacks them, but shows no later message, so it may be behind. If it is complete by \
                     now, confirm that with --proof-complete."
                )
            } else {
                format!(
                    "{name} may have sent them in a gap of the ledger, and {}. Try again later.",
                    describe_hold(&hold)
                )
            };
            (id, why)
        }));
        let channel = format::name(&channel.name);
        let sent =
            format!("{name}, another provider of {channel}, sent them in a gap of the ledger.");
        obstacles.extend(evidence.found.into_iter().map(|id| (id, sent.clone())));
        Ok(obstacles)
    }
}
