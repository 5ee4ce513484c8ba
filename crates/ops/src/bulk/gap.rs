//! Compares the rows of a gap with the logs of their channel's providers. Any of those may have sent a row, so it is resent
//! only if every log lacks it.

use std::collections::{HashMap, HashSet};

use uuid::Uuid;

use super::listing::{ProviderLogs, describe_hold};
use crate::OpsError;
use crate::decision::{Declined, Remedy};
use nuncio_domain::evidence::absence_hold::{AbsenceHold, HoldReason};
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

const OUTDATED: &str = "A newer notification of their stream may have been sent in the gap. Close them, or resend them \
    without the log, with `nuncio resolve`.";

const CHANGED_ACCOUNT: &str = "Since the gap in the ledger, the channel has lost a provider or changed an account, which may \
    have sent them. Search that log yourself, then resend them.";

const UNKNOWN_CHANNEL: &str = "Their channel is not in this configuration, so the logs of its other providers cannot be \
    read. Use the configuration that has it.";

/// Why the logs do not prove that a row is unsent. The most decisive sorts first.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum Obstacle {
    /// This provider's log has it.
    Sent(String),
    /// No option overrides this reason.
    Blocked(String),
    /// The log says nothing about it. An operator can do without that log.
    Unchecked { provider: String, why: String },
    /// This provider's log lacks it, but may be behind. An operator can vouch for the log.
    Unproven(String),
}

impl Obstacle {
    /// `if_unchecked`: the remedies for a log that says nothing, which depend on the decision.
    pub(super) fn decline(&self, if_unchecked: &'static [Remedy]) -> Declined {
        let remedies: &[Remedy] = match self {
            Self::Sent(_) | Self::Blocked(_) => &[],
            Self::Unchecked { .. } => if_unchecked,
            Self::Unproven(_) => &[Remedy::TrustLog],
        };
        Declined::new(self.describe(), remedies)
    }

    fn describe(&self) -> String {
        match self {
            Self::Sent(provider) => {
                format!(
                    "{} sent them in a gap of the ledger.",
                    format::name(provider)
                )
            }
            Self::Blocked(why) => why.clone(),
            Self::Unchecked { provider, why } => format!(
                "{} may have sent them in a gap of the ledger, and {why}.",
                format::name(provider)
            ),
            Self::Unproven(provider) => format!(
                "The log of {} lacks them, but nothing shows that it is current, as when a spare is idle.",
                format::name(provider)
            ),
        }
    }

    fn of_hold(provider: &Provider, hold: &AbsenceHold) -> Self {
        let (provider, why) = (provider.name.to_string(), describe_hold(hold));
        match hold.reason {
            HoldReason::NoLaterControl => Self::Unproven(provider),
            HoldReason::IncompleteListing
            | HoldReason::MissingControl
            | HoldReason::LookupFailed
            | HoldReason::Unlisted => Self::Unchecked {
                provider,
                why: why + ". Check that its credentials may read the log, and try again",
            },
            HoldReason::ClosedWindow
            | HoldReason::SenderQueue
            | HoldReason::Replaced
            | HoldReason::SimilarRecord
            | HoldReason::Refused
            | HoldReason::Unsendable => Self::Blocked(format!(
                "{} may have sent them in a gap of the ledger, and {why}. Try again later, or see `nuncio explain`.",
                format::name(&provider)
            )),
        }
    }

    /// Whether no waiver overrides it.
    pub(super) const fn is_final(&self) -> bool {
        matches!(self, Self::Sent(_) | Self::Blocked(_))
    }
}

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
    ) -> Result<HashMap<Uuid, Declined>, OpsError> {
        let found = self.compare_gap(ledger, Some(listed), rows, is_complete);
        let reasons = found.await?.into_iter().filter_map(|(id, obstacles)| {
            let first = obstacles.into_iter().min()?;
            Some((id, first.decline(&[Remedy::ApplyExport, Remedy::SendRest])))
        });
        Ok(reasons.collect())
    }

    /// The obstacles of those rows that are in a gap, from every log but the one that is already `listed`. What a log has is
    /// marked as sent, except in a dry run.
    pub(super) async fn compare_gap(
        &self,
        ledger: &Ledger,
        listed: Option<&str>,
        rows: &[&Row],
        is_complete: bool,
    ) -> Result<HashMap<Uuid, Vec<Obstacle>>, OpsError> {
        let ids = Vec::from_iter(rows.iter().map(|row| row.id));
        let mut all = ledger.gap_doubts(&ids).await?;
        let mut obstacles = HashMap::<Uuid, Vec<Obstacle>>::new();
        let blocked = |why: &str| vec![Obstacle::Blocked(why.to_owned())];
        for channel in &*self.channels {
            let own = all.extract_if(.., |it| *it.row.channel == *channel.name);
            let mut doubts = Vec::from_iter(own);
            let is_same = has_same_accounts(ledger, channel, &doubts).await?;
            for doubt in &doubts {
                if !is_same || !channel.provider_names.contains(&doubt.provider) {
                    obstacles.insert(doubt.row.id, blocked(CHANGED_ACCOUNT));
                } else if may_be_outdated(doubt, channel) {
                    obstacles.insert(doubt.row.id, blocked(OUTDATED));
                }
            }
            for provider in &channel.providers {
                doubts.retain(|it| {
                    let known = obstacles.get(&it.row.id);
                    !known.is_some_and(|known| known.iter().any(Obstacle::is_final))
                });
                if listed == Some(&*provider.name) {
                    continue;
                }
                let found = self.ask_log(ledger, provider, &doubts, rows, is_complete);
                for (id, obstacle) in Box::pin(found).await? {
                    obstacles.entry(id).or_default().push(obstacle);
                }
            }
        }
        obstacles.extend(all.iter().map(|it| (it.row.id, blocked(UNKNOWN_CHANNEL))));
        Ok(obstacles)
    }

    async fn ask_log(
        &self,
        ledger: &Ledger,
        provider: &Provider,
        doubts: &[GapDoubt],
        rows: &[&Row],
        is_complete: bool,
    ) -> Result<HashMap<Uuid, Obstacle>, OpsError> {
        let Some(pager) = self.pager(provider) else {
            let obstacles = doubts.iter().map(|it| (it.row.id, unlisted(provider, it)));
            return Ok(obstacles.collect());
        };
        let is_trusted = is_complete || provider.trust_absence == AbsenceTrust::Always;
        let evidence = self
            .reconciler
            .gap_evidence(provider, doubts, is_trusted, self.is_dry_run)
            .await
            .map_err(|error| OpsError::Unreachable(error.to_string()))?;
        let (found, mut holds) = (evidence.found, evidence.holds);
        let mut absent = HashSet::<Uuid>::from_iter(doubts.iter().map(|it| it.row.id));
        absent.retain(|id| {
            let hold = holds.get(id);
            !found.contains(id) && hold.is_none_or(|it| it.reason == HoldReason::NoLaterControl)
        });
        if provider.trust_absence == AbsenceTrust::Never && !is_complete {
            let unproven = AbsenceHold::from(HoldReason::NoLaterControl);
            holds.extend(absent.iter().map(|id| (*id, unproven.clone())));
        }
        let absent = Vec::from_iter(rows.iter().copied().filter(|it| absent.contains(&it.id)));
        let judged = HashSet::new();
        holds.extend(self.look_up(ledger, pager, &absent, &judged).await?);
        let held = holds
            .iter()
            .map(|(id, hold)| (*id, Obstacle::of_hold(provider, hold)));
        let sent = found
            .iter()
            .map(|id| (*id, Obstacle::Sent(provider.name.to_string())));
        Ok(held.chain(sent).collect())
    }
}

/// The obstacle of a provider without a listing. The resolver's lookup comes first, if there is one.
fn unlisted(provider: &Provider, doubt: &GapDoubt) -> Obstacle {
    let name = format::name(&provider.name);
    let has_lookup = provider.adapter.capability().look_up.times().is_some();
    if has_lookup && doubt.phase != Phase::Parked {
        return Obstacle::Blocked(format!(
            "The log of {name} cannot be listed, but workers search it for each message that is due. Try again once they are parked."
        ));
    }
    Obstacle::Unchecked {
        provider: provider.name.to_string(),
        why: "its log cannot be listed".to_owned(),
    }
}
