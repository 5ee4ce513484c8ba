//! Plans the resend of what failed in an incident, on all its channels.

use std::collections::{HashMap, HashSet};

use uuid::Uuid;

use super::selection::{MAX_NOTIFICATIONS, rows};
use super::{BulkPlan, BulkRequest};
use crate::OpsError;
use crate::decision::{Decision, Declined, Remedy};
use nuncio_config::ConfiguredNames;
use nuncio_domain::health::incident::effect::{AffectedMessage, Effect};
use nuncio_domain::health::incident::fault::Fault;
use nuncio_domain::health::incident::{ChannelState, Incident};
use nuncio_domain::phase::Phase;
use nuncio_domain::recipient::destination::describe_route;
use nuncio_ledger::Ledger;

const RESENDABLE: [Phase; 2] = [Phase::Failed, Phase::Sent];

impl BulkPlan {
    /// Adds what certainly was not sent, or did not arrive for a cause that allows a resend. Counts the rest as refused.
    pub(super) async fn add_incident(
        &mut self,
        ledger: &Ledger,
        names: &ConfiguredNames,
        request: &BulkRequest,
        (id, only): (Uuid, Option<Effect>),
    ) -> Result<(), OpsError> {
        let incident = ledger.incident(id).await?;
        let incident = incident.ok_or_else(|| {
            OpsError::Usage("there is no such incident: `nuncio findings` lists them".into())
        })?;
        let mut messages = ledger.affected_messages(&incident).await?;
        let mut at_others =
            failures_at_other_providers(ledger, names, &incident, &messages).await?;
        if request.other_providers {
            if !matches!(incident.route(), Some((_, Some(_)))) {
                let why = "other providers can be included only in an incident about one country or mail domain";
                return Err(OpsError::Usage(why.into()));
            }
            messages.append(&mut at_others);
        }
        self.warning = route_warning(ledger, &incident).await?;
        let failed = messages.iter().filter(|it| it.has(Effect::Failed));
        let failed = Vec::from_iter(failed.map(|it| it.id));
        let repeated = ledger.find_repeats(&failed).await?.repeated;
        let by_id: HashMap<Uuid, &AffectedMessage> =
            messages.iter().map(|it| (it.id, it)).collect();
        for effect in Effect::ALL
            .into_iter()
            .filter(|effect| only.is_none_or(|only| only == *effect))
        {
            let filter = request
                .filter
                .among(messages.iter().filter(|it| it.has(effect)).map(|it| it.id));
            let has_phase =
                filter.phases.is_empty() || filter.phases.iter().any(|it| RESENDABLE.contains(it));
            if !effect.is_resendable() {
                self.skip(effect, ledger.count_rows(&filter, MAX_NOTIFICATIONS).await?);
            } else if has_phase {
                for row in rows(ledger, &filter, &RESENDABLE).await? {
                    if row.expired() {
                        self.skip(Effect::Expired, 1);
                    } else if row.behind {
                        self.skip(Effect::Overtaken, 1);
                    } else if repeated.contains(&row.id) {
                        let why =
                            "Their recipients have, or will get, the same text under another key.";
                        self.leave_out(Declined::new(why, &[]), 1);
                    } else if by_id
                        .get(&row.id)
                        .is_some_and(|it| it.has_only_failed_copies(row.possible_duplicates))
                    {
                        // nuncio's own resend has failed too. Only an operator's must not be repeated.
                        let was_resent = row.was_resent;
                        self.add_unless_resent(names, request, row, Decision::Resend, was_resent);
                    } else {
                        self.add(names, request, row, Decision::Resend);
                    }
                }
            }
        }
        let elsewhere = failures_elsewhere(ledger, &incident, &messages).await?;
        for (mut others, why) in [
            (
                elsewhere,
                Declined::new(
                    "They failed to other destinations, which this incident does not cover.",
                    &[],
                ),
            ),
            (
                at_others,
                Declined::new(
                    "They failed to the same destination in this period, at other providers.",
                    &[Remedy::OtherProviders],
                ),
            ),
        ] {
            others.retain(|it| only.is_none_or(|only| it.has(only)));
            let filter = request.filter.among(others.iter().map(|it| it.id));
            self.leave_out(why, ledger.count_rows(&filter, MAX_NOTIFICATIONS).await?);
        }
        Ok(())
    }

    fn skip(&mut self, effect: Effect, count: usize) {
        let why = match effect {
            Effect::Waiting => "They still wait, or are in doubt: nuncio is working on them.",
            Effect::Parked | Effect::Unconfirmed => "They are in doubt, and may have been sent.",
            Effect::Refused => {
                "They were refused, or did not arrive for a cause that a resend would not avoid."
            }
            Effect::Expired => "They have expired.",
            Effect::Cancelled => "They were cancelled.",
            Effect::Overtaken => "A newer message has overtaken them.",
            Effect::Late | Effect::Duplicate | Effect::Failed | Effect::Undelivered => return,
        };
        self.leave_out(Declined::new(why, &[]), count);
    }

    fn leave_out(&mut self, why: Declined, count: usize) {
        if count > 0 {
            *self.refused.entry(why).or_default() += count;
        }
    }
}

/// What a route's incident would resend besides its `own` messages, if it covered all the provider's destinations.
async fn failures_elsewhere(
    ledger: &Ledger,
    incident: &Incident,
    own: &[AffectedMessage],
) -> Result<Vec<AffectedMessage>, OpsError> {
    let Some((provider, Some(_))) = incident.route() else {
        return Ok(Vec::new());
    };
    let mut wide = incident.clone();
    wide.fault = Some(Fault::Route {
        provider: provider.to_owned(),
        destination: None,
    });
    Ok(further_failures(
        ledger.affected_messages(&wide).await?,
        own,
    ))
}

/// The same for the route's destination at the other providers, such as a second stream of the same account.
async fn failures_at_other_providers(
    ledger: &Ledger,
    names: &ConfiguredNames,
    incident: &Incident,
    own: &[AffectedMessage],
) -> Result<Vec<AffectedMessage>, OpsError> {
    let Some((provider, Some(destination))) = incident.route() else {
        return Ok(Vec::new());
    };
    // The route to "other destinations" has one name for SMS and email.
    let kinds = Vec::from_iter(
        incident
            .channels
            .keys()
            .filter_map(|name| Some(names.channels.get(name)?.kind)),
    );
    let (mut shifted, mut messages) = (incident.clone(), Vec::new());
    // Another vendor has other codes for the same cause.
    shifted.selects_by_cause = false;
    for other in names.providers.keys().filter(|name| *name != provider) {
        shifted.fault = Some(Fault::Route {
            provider: other.clone(),
            destination: Some(destination.to_owned()),
        });
        shifted.channels = names
            .channels
            .iter()
            .filter(|(_, it)| it.provider_names.contains(other) && kinds.contains(&it.kind))
            .map(|(name, _)| (name.clone(), ChannelState::default()))
            .collect();
        if !shifted.channels.is_empty() {
            messages.extend(ledger.affected_messages(&shifted).await?);
        }
    }
    Ok(further_failures(messages, own))
}

/// The resendable messages that are not among `own`, each once.
fn further_failures(
    mut messages: Vec<AffectedMessage>,
    own: &[AffectedMessage],
) -> Vec<AffectedMessage> {
    let mut seen: HashSet<Uuid> = own.iter().map(|it| it.id).collect();
    messages.retain(|it| seen.insert(it.id) && it.effect().is_some_and(Effect::is_resendable));
    messages
}

/// Warns until an incident's route has recovered, or its latest result is a success.
async fn route_warning(ledger: &Ledger, incident: &Incident) -> Result<Option<String>, OpsError> {
    let Some((provider, to)) = incident.route().filter(|_| incident.recovered_at.is_none()) else {
        return Ok(None);
    };
    let results = ledger.route_results(provider, incident.began_at).await?;
    let is_back = results
        .iter()
        .filter(|it| to.is_none_or(|to| to == it.destination))
        .take_while(|it| it.failure.is_none())
        .any(|it| it.disproves(&incident.key.code));
    let subject = match to.filter(|_| incident.fault.is_some()) {
        Some(to) => format!("{provider}'s route to {}", describe_route(to)),
        None => provider.to_owned(),
    };
    Ok((!is_back).then(|| format!("Warning: {subject} has delivered nothing since its last failure, so these may fail again.")))
}
