//! Findings about high shares of undelivered, deferred, refused or bounced messages, and of complaints.

pub(crate) mod campaigns;
pub(super) mod routes;

use chrono::{DateTime, Utc};

use crate::findings::definition::{Input, define};
use crate::findings::finding::{age, percent, timestamp};
use crate::findings::receipts::posts_receipts;
use crate::findings::urgency::Urgency;
use crate::findings::{HealthFinding, Subject};
use crate::status::StatusSnapshot;
use nuncio_config::ConfiguredNames;
use nuncio_domain::health::FindingCode;
use nuncio_domain::health::rates::{self, RateFinding, Sample};
use nuncio_output::format::{self, number};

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
    let mut all = by_rule(status, names, now);
    all.retain(|it| it.code != FindingCode::ReceiptsStopped);
    all.extend(routes::findings(&status.health, names, now));
    for finding in &mut all {
        status.advise_pause(names, finding);
    }
    all
}

/// The findings of the rate rules, among them `receipts_stopped`.
pub(super) fn by_rule(
    status: &StatusSnapshot,
    names: &ConfiguredNames,
    now: DateTime<Utc>,
) -> Vec<HealthFinding> {
    let health = &status.health;
    let rates = rates::evaluate(
        &health.cohorts,
        &health.acknowledgements,
        &health.open_rates,
        now,
        |provider: &str| posts_receipts(names, provider),
    );
    rates.iter().map(|one| rate(one, now)).collect()
}

#[expect(
    clippy::wildcard_enum_match_arm,
    reason = "only rate rules yield a `RateFinding`"
)]
fn rate(finding: &RateFinding<'_>, now: DateTime<Utc>) -> HealthFinding {
    let RateFinding {
        code,
        channel,
        provider,
        country,
        domain,
        sample,
    } = *finding;
    let Sample {
        level,
        count,
        total,
        since,
    } = sample;
    let share = percent(count, total);
    let counts = format!("{} of {} messages", number(count), number(total));
    let period = format!("since {}", format::since(since, now));
    let mut filter = String::new();
    let mut route = String::new();
    if let Some(channel) = channel {
        filter += &format!(" --channel {channel}");
        route += channel;
    }
    filter += &format!(" --provider {provider}");
    for (flag, name) in [("country", country), ("domain", domain)] {
        if let Some(name) = name {
            filter += &format!(" --{flag} {name}");
            route += &format!(" to {name}");
        }
    }
    let start = timestamp(since);
    let list = |condition| format!("nuncio list {condition}{filter} --ended-since {start}");
    let text = match code {
        FindingCode::Refusals => [
            format!("{share} refused on {route}"),
            format!("Provider {provider} refused {counts} {period}. They are not retried."),
            list("--phase refused"),
        ],
        FindingCode::Deferred => [
            format!("{share} deferred on {route}"),
            format!(
                "{counts} sent {period} are still deferred. Provider {provider} retries them: do not resend."
            ),
            format!("nuncio stats --since {start}{filter} --by error"),
        ],
        FindingCode::Bounces => [
            format!("{share} bounced at {provider}{route}"),
            format!(
                "{counts} bounced {period}. Providers may review an account at 5 %, and suspend it at 10 %."
            ),
            list("--delivery bounced"),
        ],
        FindingCode::Complaints => [
            format!("{share} spam complaints at {provider}"),
            format!(
                "{counts} were reported as spam {period}. Providers may review an account at 0.1 %, and suspend it at 0.5 %."
            ),
            list("--delivery complained"),
        ],
        FindingCode::ReceiptsStopped => [
            format!("Receipts from {provider} have stopped"),
            format!(
                "{counts} sent {period} have no receipt. Failed deliveries and opt-outs go unnoticed."
            ),
            format!(
                "nuncio reconcile --full --since {}{filter}",
                age(since, now)
            ),
        ],
        _ => [
            format!("{share} not delivered on {route}"),
            format!("Provider {provider} reported {counts} sent {period} as undelivered."),
            list("--delivery undelivered"),
        ],
    };
    HealthFinding {
        channel: channel.map(str::to_owned),
        provider: Some(provider.to_owned()),
        country: country.map(str::to_owned),
        domain: domain.map(str::to_owned),
        count,
        total,
        since: Some(since),
        ..HealthFinding::new(code, text).rated(level)
    }
}
