//! Findings about high shares of undelivered, deferred, refused or bounced messages, and of complaints.
//!
//! `undelivered` and `deferred` leave out resends of undelivered messages and diverted codes. The other findings and
//! `nuncio stats` do count these messages. `refusals` counts people: if one person asks for 30 codes to an invalid
//! number, only the latest refusal counts.

pub(crate) mod campaigns;
mod failure_run;
pub(super) mod routes;
pub(super) mod rule;
#[cfg(test)]
pub(super) mod tests;

use chrono::{DateTime, TimeDelta, Utc};

use self::rule::{MAX_WINDOW, Rate, Sampling, Scope, rule};
use crate::findings::definition::{Input, define};
use crate::findings::receipts::RECEIPT_GRACE;
use crate::findings::urgency::Urgency;
use crate::findings::{HealthFinding, Subject};
use crate::status::StatusSnapshot;
use crate::step::{Condition, PhaseFilter, Since, Step};
use nuncio_config::ConfiguredNames;
use nuncio_domain::evidence::receipt::Delivery;
use nuncio_domain::health::FindingCode;
use nuncio_domain::health::Level::{Critical, Warning};
use nuncio_domain::health::cohort::Cohort;
use nuncio_domain::stats::Dimension;
use nuncio_ledger::traffic::cohorts::{CohortPeriods, OpenRate};

/// The cohorts that the rules need.
pub const PERIODS: CohortPeriods = CohortPeriods {
    lookback: failure_run::LOOKBACK,
    by_hour: MAX_WINDOW,
    by_minute: RECEIPT_GRACE,
};

/// A deferral counts once its period began this long ago. Greylisting has passed by then.
const DEFERRAL_GRACE: TimeDelta = TimeDelta::minutes(20);

const RATES: [Rate; 5] = [UNDELIVERED, DEFERRED, REFUSALS, BOUNCES, COMPLAINTS];

const UNDELIVERED: Rate = Rate {
    code: FindingCode::Undelivered,
    rules: &[rule(Critical, 1, 20, 0.5), rule(Warning, 6, 20, 0.25)],
    scope: Scope::Route,
    sampling: Sampling::NewestOrMixedRun,
    measure: |it, _| without_rescues(it, it.undelivered, it.rescues.undelivered),
    campaign_failures: Some(|it| it.undelivered),
    describe: |it| {
        let (provider, counts, period) = (it.provider, it.counts(), it.period());
        (
            format!("{} not delivered on {}", it.share(), it.route()),
            format!("Provider {provider} reported {counts} sent {period} as undelivered."),
            it.list(Condition::Delivery(Delivery::Undelivered)),
        )
    },
};

const DEFERRED: Rate = Rate {
    code: FindingCode::Deferred,
    rules: &[rule(Critical, 6, 20, 0.5), rule(Warning, 24, 20, 0.25)],
    scope: Scope::Route,
    sampling: Sampling::Newest,
    measure: |it, now| {
        if it.start + DEFERRAL_GRACE > now {
            return (0, 0, 0);
        }
        without_rescues(it, it.deferred, it.rescues.deferred)
    },
    campaign_failures: None,
    describe: |it| {
        let (provider, counts, period) = (it.provider, it.counts(), it.period());
        let since = Condition::Since(Since::At(it.sample.since));
        (
            format!("{} deferred on {}", it.share(), it.route()),
            format!(
                "{counts} sent {period} are still deferred. Provider {provider} retries them: do not resend."
            ),
            Step::Stats(it.conditions(since, Condition::By(Dimension::Error))),
        )
    },
};

const REFUSALS: Rate = Rate {
    code: FindingCode::Refusals,
    rules: &[rule(Critical, 1, 20, 0.5)],
    scope: Scope::Route,
    sampling: Sampling::NewestOrRun,
    measure: |it, _| {
        let people = it.refused.saturating_sub(it.repeated_refusals);
        (people, it.sent, it.sent + people)
    },
    campaign_failures: Some(|it| it.refused),
    describe: |it| {
        let (provider, counts, period) = (it.provider, it.counts(), it.period());
        (
            format!("{} refused on {}", it.share(), it.route()),
            format!("Provider {provider} refused {counts} {period}. They are not retried."),
            it.list(Condition::Phase(PhaseFilter::Refused)),
        )
    },
};

/// Reported at 80 % of the rates at which Amazon SES reviews an account (5 %) and may pause it (10 %).
const BOUNCES: Rate = Rate {
    code: FindingCode::Bounces,
    rules: &[rule(Critical, 24, 50, 0.08), rule(Warning, 24, 10, 0.04)],
    scope: Scope::Domains,
    sampling: Sampling::Window,
    measure: |it, _| (it.bounced, 0, it.sent),
    campaign_failures: Some(|it| it.bounced),
    describe: |it| {
        let (counts, period) = (it.counts(), it.period());
        (
            format!("{} bounced at {}{}", it.share(), it.provider, it.route()),
            format!(
                "{counts} bounced {period}. Providers may review an account at 5 %, and suspend it at 10 %."
            ),
            it.list(Condition::Delivery(Delivery::Bounced)),
        )
    },
};

/// Reported at 80 % of the rates at which Amazon SES reviews an account (0.1 %) and may pause it (0.5 %).
const COMPLAINTS: Rate = Rate {
    code: FindingCode::Complaints,
    rules: &[rule(Critical, 24, 10, 0.004), rule(Warning, 24, 5, 0.0008)],
    scope: Scope::Account,
    sampling: Sampling::Window,
    measure: |it, _| (it.complained, 0, it.sent),
    campaign_failures: Some(|it| it.complained),
    describe: |it| {
        let (counts, period) = (it.counts(), it.period());
        (
            format!("{} spam complaints at {}", it.share(), it.provider),
            format!(
                "{counts} were reported as spam {period}. Providers may review an account at 0.1 %, and suspend it at 0.5 %."
            ),
            it.list(Condition::Delivery(Delivery::Complained)),
        )
    },
};

pub(super) const SUBJECT: Subject = Subject {
    definitions: &[
        define(
            FindingCode::Undelivered,
            Urgency::ByRule,
            "Messages are undelivered",
            "runbook.md#task-messages-are-not-being-delivered",
        )
        .reads(&[Input::Statistics])
        .acknowledgeable()
        .alert("NuncioUndelivered", 2)
        .remedy("Ask {provider} to repair its delivery, and quote the error code of the undelivered messages."),
        define(
            FindingCode::LateDelivery,
            Urgency::Warning,
            "Delivery is late",
            "runbook.md#task-delivery-is-late",
        )
        .acknowledgeable()
        .alert("NuncioLateDelivery", 5)
        .remedy("Send yourself a message on this route, and report the delay to {provider}, or repair its receipts if the message is prompt."),
        define(
            FindingCode::Deferred,
            Urgency::ByRule,
            "Emails are deferred",
            "runbook.md#task-a-mailbox-provider-defers-or-bounces-email",
        )
        .reads(&[Input::Statistics])
        .acknowledgeable()
        .alert("NuncioDeferred", 2)
        .remedy("Pause bulk email, and correct the SPF, DKIM and DMARC records of your sender's domain."),
        define(
            FindingCode::Refusals,
            Urgency::ByRule,
            "A provider refuses messages",
            "runbook.md#task-most-messages-are-refused",
        )
        .reads(&[Input::Statistics])
        .acknowledgeable()
        .alert("NuncioRefusals", 2)
        .critical_alert("NuncioMostRefused", 2)
        .remedy("Correct what {provider} names in its refusals, such as the `from` of the channel or its messages, or a country that your account has not enabled."),
        define(
            FindingCode::Bounces,
            Urgency::ByRule,
            "Many emails bounce",
            "runbook.md#task-bounces-or-complaints-are-high",
        )
        .reads(&[Input::Statistics])
        .acknowledgeable()
        .alert("NuncioReputationAtRisk", 5)
        .remedy("Stop sending to the list that bounces, and verify addresses before you use them."),
        define(
            FindingCode::Complaints,
            Urgency::ByRule,
            "Many emails are reported as spam",
            "runbook.md#task-bounces-or-complaints-are-high",
        )
        .reads(&[Input::Statistics])
        .acknowledgeable()
        .alert("NuncioReputationAtRisk", 5)
        .remedy("Stop the emails that people report as spam, and send only to those who asked for them."),
    ],
    evaluate,
};

fn evaluate(status: &StatusSnapshot, names: &ConfiguredNames) -> Vec<HealthFinding> {
    let Some(now) = status.health.now else {
        return Vec::new();
    };
    let mut all = Vec::new();
    for rate in &RATES {
        all.extend(rate.findings(&status.health, now));
    }
    all.extend(routes::findings(&status.health, names, now));
    for finding in &mut all {
        status.advise_pause(names, finding);
    }
    all
}

/// Whether `refusals` may apply, so that it matters how many different people were refused.
pub(crate) fn has_many_refusals(cohorts: &[Cohort], open: &[OpenRate], now: DateTime<Utc>) -> bool {
    cohorts.iter().any(|it| it.refused > 0)
        && !REFUSALS.evaluate(cohorts, &[], open, now).is_empty()
}

fn without_rescues(cohort: &Cohort, bad: u64, bad_rescues: u64) -> (u64, u64, u64) {
    (
        bad.saturating_sub(bad_rescues),
        cohort.delivered.saturating_sub(cohort.rescues.delivered),
        cohort.sent.saturating_sub(cohort.rescues.sent),
    )
}
