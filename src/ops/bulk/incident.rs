//! Plans the resend of what failed in an incident, on all its channels.

use uuid::Uuid;

use super::plan::{MAX_NOTIFICATIONS, rows};
use super::{BulkPlan, BulkRequest};
use crate::config::ConfiguredNames;
use crate::domain::health::incident::effect::Effect;
use crate::domain::phase::Phase;
use crate::domain::recipient::country;
use crate::ledger::Ledger;
use crate::ops::OpsError;
use crate::ops::decision::{Decision, Declined};

const RESENDABLE: [Phase; 2] = [Phase::Failed, Phase::Sent];

const OTHER_COUNTRY: &str = "They are for another country than the incident's.";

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
        // An incident that began on the whole channel may have narrowed to one country since.
        let is_one_country = incident
            .findings
            .iter()
            .all(|it| it.key.code != incident.key.code || it.key.country == incident.key.country);
        let only_country = incident.key.country.as_deref().filter(|_| is_one_country);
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
                    if only_country.is_some_and(|code| country::of(&row.recipient) != Some(code)) {
                        *self
                            .refused
                            .entry(Declined::new(OTHER_COUNTRY, &[]))
                            .or_default() += 1;
                    } else if row.expired() {
                        self.skip(Effect::Expired, 1);
                    } else if row.behind {
                        self.skip(Effect::Overtaken, 1);
                    } else {
                        self.add(names, request, row, Decision::Resend);
                    }
                }
            }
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
        if count > 0 {
            *self.refused.entry(Declined::new(why, &[])).or_default() += count;
        }
    }
}
