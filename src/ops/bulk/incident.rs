//! Plans the resend of what failed in an incident, on all its channels.

use std::collections::HashSet;

use uuid::Uuid;

use super::plan::{MAX_NOTIFICATIONS, rows};
use super::{BulkPlan, BulkRequest};
use crate::config::ConfiguredNames;
use crate::domain::health::incident::Incident;
use crate::domain::health::incident::effect::{AffectedMessage, Effect};
use crate::domain::health::incident::fault::Fault;
use crate::domain::phase::Phase;
use crate::ledger::Ledger;
use crate::ops::OpsError;
use crate::ops::decision::{Decision, Declined};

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
        let messages = ledger.affected_messages(&incident).await?;
        self.route_warning = route_warning(ledger, &incident).await?;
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
                    } else {
                        self.add(names, request, row, Decision::Resend);
                    }
                }
            }
        }
        let mut others = failures_elsewhere(ledger, &incident, &messages).await?;
        others.retain(|it| only.is_none_or(|only| it.has(only)));
        let filter = request.filter.among(others.iter().map(|it| it.id));
        self.leave_out(
            "They failed to other destinations, which this incident does not cover.",
            ledger.count_rows(&filter, MAX_NOTIFICATIONS).await?,
        );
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
        self.leave_out(why, count);
    }

    fn leave_out(&mut self, why: &'static str, count: usize) {
        if count > 0 {
            *self.refused.entry(Declined::new(why, &[])).or_default() += count;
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
    let own: HashSet<Uuid> = own.iter().map(|it| it.id).collect();
    let mut messages = ledger.affected_messages(&wide).await?;
    messages.retain(|it| !own.contains(&it.id) && it.effect().is_some_and(Effect::is_resendable));
    Ok(messages)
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
    let subject = incident.subject().replace('`', "");
    Ok((!is_back).then(|| format!("Warning: {subject} has delivered nothing since its last failure, so these may fail again.")))
}
