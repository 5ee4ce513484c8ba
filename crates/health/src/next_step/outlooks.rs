//! Reads the [`Outlook`] of notifications in doubt. It needs no secret, so commands and processes agree.

use std::collections::{BTreeSet, HashMap};
use std::time::Duration;

use uuid::Uuid;

use nuncio_config::ConfiguredNames;
use nuncio_domain::evidence::absence_hold::AbsenceHold;
use nuncio_domain::evidence::absent_resend::{AbsenceCase, AbsenceObstacle};
use nuncio_domain::evidence::capability::Capability;
use nuncio_domain::evidence::controls::AbsenceTrust;
use nuncio_domain::evidence::outlook::{DoubtState, Outlook};
use nuncio_domain::phase::Phase;
use nuncio_import::proof::request_period;
use nuncio_ledger::doubt::absent::AbsenceCandidate;
use nuncio_ledger::doubt::waits::DoubtWait;
use nuncio_ledger::operator::pauses::PauseTarget;
use nuncio_ledger::query::row::Row;
use nuncio_ledger::restore::doubts::GapDoubt;
use nuncio_ledger::{Ledger, LedgerError};
use nuncio_ops::outages::Outages;
use nuncio_provider::ProviderSettings;
use nuncio_resolver::gap::may_be_outdated;

pub(super) struct RowOutlook {
    pub outlook: Outlook,
    pub row: Row,
    /// Why `resend_absent` does not apply to it, although its provider has the setting.
    pub obstacle: Option<AbsenceObstacle>,
    pub hold: Option<AbsenceHold>,
    /// For a row of a gap.
    pub gap: Option<GapLogs>,
}

/// The providers whose logs decide about a row of a gap.
pub(super) struct GapLogs {
    pub providers: Vec<String>,
    /// Those that have accepted no message since.
    pub idle: Vec<String>,
}

/// Omits the rows that are neither parked nor with the resolver.
pub(super) async fn read(
    ledger: &Ledger,
    names: &ConfiguredNames,
    mut rows: Vec<Row>,
) -> Result<Vec<RowOutlook>, LedgerError> {
    rows.retain(|row| {
        matches!(row.phase, Phase::Sending | Phase::Parked) && row.in_doubt_since().is_some()
    });
    if rows.is_empty() {
        return Ok(Vec::new());
    }
    let ids: Vec<Uuid> = rows.iter().map(|row| row.id).collect();
    let providers: BTreeSet<String> = rows.iter().map(|row| row.provider.clone()).collect();
    let mut candidates = HashMap::new();
    for provider in providers {
        let found = ledger
            .absence_candidates(&provider, &[], Duration::ZERO, &ids)
            .await?;
        candidates.extend(found.into_iter().map(|it| (it.id, it)));
    }
    let holds = ledger.absence_holds(&ids).await?;
    let waits = ledger.doubt_waits(&ids).await?;
    let waits: HashMap<Uuid, DoubtWait> = waits.into_iter().map(|it| (it.id, it)).collect();
    let gaps = ledger.gap_doubts(&ids).await?;
    let gaps: HashMap<Uuid, GapDoubt> = gaps.into_iter().map(|it| (it.row.id, it)).collect();
    let cancelled = ledger.find_cancelled(&ids).await?;
    let outages = Outages::read(ledger).await?;
    let processes = ledger.processes().await?;
    let has_resolver = processes
        .iter()
        .any(|it| it.is_running() && it.roles.split(',').any(|role| role == "resolver"));
    let outlooks = rows.into_iter().map(|row| {
        let wait = waits.get(&row.id).copied().unwrap_or_default();
        let (channel, gap) = (names.channels.get(&row.channel), gaps.get(&row.id));
        let own = std::slice::from_ref(&row.provider);
        let providers = gap.map_or(own, |_| names.providers_of(&row.channel));
        let settings = providers.iter().filter_map(|it| names.providers.get(it));
        let capability = names
            .capability_of(&row.provider)
            .unwrap_or(Capability::NONE);
        let (first, last) = request_period(&row);
        let stored = holds.get(&row.id).filter(|_| gap.is_none());
        let automatic = candidates
            .get(&row.id)
            .and_then(|it| absence_case(names, it, &row.provider));
        let automatic = automatic.map(|case| case.decides_in().map(|_| case.settle_time()));
        let can_prove = |provider: &ProviderSettings| {
            let times = provider.capability.and_then(|it| it.look_up.times());
            provider.is_listable
                && provider.trust_absence != AbsenceTrust::Never
                && times.is_none_or(|(_, retention)| row.now < first + retention)
        };
        let is_provable = settings.clone().all(can_prove)
            && providers.contains(&row.provider)
            && !gap
                .zip(channel)
                .is_some_and(|(gap, it)| may_be_outdated(gap, it));
        let logs = gap.map(|gap| GapLogs {
            providers: providers.to_vec(),
            idle: providers
                .iter()
                .filter(|it| !gap.accepting.contains(it))
                .cloned()
                .collect(),
        });
        let has_own_evidence = match gap {
            Some(gap) => {
                let settles_at = settings.clone().map(|it| gap.period.1 + it.listing_settle);
                gap.noticed_at.is_some() && gap.checked_at < settles_at.max()
            }
            None => capability.dedupe.window().is_some() || capability.look_up.proves_absence(),
        };
        let state = DoubtState {
            now: row.now,
            cause: row.cause(),
            check_at: (row.phase == Phase::Sending).then_some(row.due_at.unwrap_or(row.now)),
            is_in_gap: gap.is_some(),
            is_outdated: row.expired()
                || row.behind
                || row.content_erased
                || cancelled.contains(&row.id),
            is_channel_unknown: channel.is_none(),
            is_resolvable: has_own_evidence || channel.is_some_and(|it| it.allows_duplicates()),
            is_paused: outages.pause(PauseTarget::Channel, &row.channel).is_some()
                || outages
                    .pause(PauseTarget::Provider, &row.provider)
                    .is_some(),
            has_resolver,
            log_settles_at: settings
                .map(|it| last + it.listing_settle)
                .max()
                .filter(|_| is_provable),
            automatic_at: automatic.and_then(Result::ok).map(|settle| last + settle),
            hold: stored.map(|it| it.hold.reason),
            waits_until: stored.and_then(|it| it.waits_until),
            has_later_acceptance: logs
                .as_ref()
                .map_or(wait.has_later_acceptance, |it| it.idle.is_empty()),
            resend_at: wait.resend_at,
            is_resend_held: wait.is_resend_held,
        };
        RowOutlook {
            outlook: state.outlook(),
            row,
            obstacle: automatic.and_then(Result::err),
            hold: stored.map(|it| it.hold.clone()),
            gap: logs,
        }
    });
    Ok(outlooks.collect())
}

/// The conditions of `resend_absent`, if it applies. This assumes that the provider's account has not changed.
fn absence_case(
    names: &ConfiguredNames,
    candidate: &AbsenceCandidate,
    name: &str,
) -> Option<AbsenceCase> {
    let channel = names.channels.get(&candidate.channel)?;
    let provider = names.providers.get(name).filter(|it| it.resends_absent())?;
    Some(AbsenceCase {
        history: candidate.history_within(channel.limits.send_window.as_ref()),
        policy: channel.policy,
        max_sends: channel.max_sends,
        max_possible_duplicates: channel.resends.absent_limit(),
        capability: provider.capability?,
        trust_absence: provider.trust_absence,
        listing_settle: provider.listing_settle,
        is_in_scope: candidate.scope.is_some()
            && channel.provider_names.iter().any(|it| it == name),
    })
}
