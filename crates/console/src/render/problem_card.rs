//! A finding as the start page shows it: a headline, details, and the next step.

use chrono::DateTime;
use serde::Serialize;

use super::control::Control;
use super::links;
use nuncio_domain::health::{FindingCode, Level};

use nuncio_health::findings::HealthFinding;
use nuncio_health::findings::backlog::overdue::IN_QUEUE;

use nuncio_health::step::Step;
use nuncio_output::rich_text::RichText;

/// What the findings cover, as shown to operators.
pub fn checks(has_broker: bool) -> Vec<&'static str> {
    let mut all = vec![
        "notifications in doubt or parked",
        "overdue messages and lasting retries",
        "unavailable providers and pauses",
        "missing and crash-looping workers",
        "channels and providers missing from the configuration",
        "messages in quarantine",
        "undelivered events",
        "unreadable or delayed outboxes",
        "delivery, deferral, refusal, bounce and complaint rates",
        "SMS to consecutive numbers",
        "identical messages to one person",
        "missing or rejected receipts, and failing lookups",
        "budgets, and backlogs that will expire",
        "messages that were lost or dropped within the last day",
        "regular channels that have stopped sending",
        "the last reconciliation",
        "messages refused over HTTP or SMTP, and rejected API tokens",
        "overdue pruning",
    ];
    all.extend(has_broker.then_some("queues and dead letters in RabbitMQ"));
    all
}

/// An entry on the start page.
#[derive(Clone, PartialEq, Serialize)]
pub struct StatusProblem {
    /// An operator must act now.
    pub urgent: bool,
    headline: String,
    #[serde(rename = "told")]
    message: RichText,
    /// The label of the link to `href`. Both are empty if there is no link.
    action: &'static str,
    href: String,
    #[serde(rename = "act")]
    button: Option<ProblemButton>,
    code: &'static str,
    command: Step,
    channel: Option<String>,
    provider: Option<String>,
    can_acknowledge: bool,
    /// A gap holds messages.
    #[serde(skip_serializing_if = "std::ops::Not::not")]
    can_send_rest: bool,
}

/// A one-button form for operators with the role `act`.
#[derive(Clone, PartialEq, Serialize)]
struct ProblemButton {
    #[serde(rename = "words")]
    label: &'static str,
    path: &'static str,
    /// The form field, `channel` or `provider`, and its value.
    part: &'static str,
    name: String,
}

impl From<HealthFinding> for StatusProblem {
    fn from(finding: HealthFinding) -> Self {
        let (action, href) = link(&finding);
        Self {
            urgent: finding.level == Level::Critical,
            action,
            href,
            button: button(&finding),
            can_acknowledge: finding.is_acknowledgeable(),
            can_send_rest: finding.code == FindingCode::LedgerGap && finding.count > 0,
            code: finding.code.as_str(),
            headline: finding.headline,
            message: finding.details,
            command: finding.command,
            channel: finding.channel,
            provider: finding.provider,
        }
    }
}

fn button(finding: &HealthFinding) -> Option<ProblemButton> {
    let Control::Button {
        label,
        path,
        mut fields,
    } = Control::new(&finding.command, DateTime::UNIX_EPOCH)
    else {
        return None;
    };
    let (part, name) = fields.pop()?;
    let is_avoided = finding.code == FindingCode::ProviderAvoided;
    Some(ProblemButton {
        label: if is_avoided { "Use again" } else { label },
        path,
        part,
        name,
    })
}

/// The label and the URL of the page that shows more.
fn link(finding: &HealthFinding) -> (&'static str, String) {
    let scope = [
        ("channel", &finding.channel),
        ("provider", &finding.provider),
        ("country", &finding.country),
        ("domain", &finding.domain),
        ("prefix", &finding.prefix),
    ];
    let filtered = |conditions: &[(&str, &str)]| {
        let mut filter = conditions.to_vec();
        filter.extend((scope.iter()).filter_map(|(name, value)| Some((*name, value.as_deref()?))));
        links::list(&filter)
    };
    let since = finding.since.map(|at| at.format("%F %R").to_string());
    let (since, cause) = (
        since.unwrap_or_default(),
        finding.cause.as_deref().unwrap_or_default(),
    );
    let list =
        |(name, value): (&str, &str)| ("View", filtered(&[(name, value), ("since", &since)]));
    let ended = |conditions: &[(&str, &str)]| {
        (
            "View",
            filtered(&[conditions, &[("ended_since", &*since)]].concat()),
        )
    };
    let page = |path: &str, name: &Option<String>| Some(format!("{path}/{}", name.as_ref()?));
    match finding.code {
        FindingCode::Undelivered => ended(&[("delivery", "undelivered")]),
        FindingCode::ResendsWaiting => ("View", filtered(&[("phase", "resend_waiting")])),
        FindingCode::Deferred => list(("delivery", "forwarded")),
        FindingCode::Pumping | FindingCode::RepeatedMessages => list(("phase", "any")),
        FindingCode::Refusals => ended(&[("phase", "refused")]),
        FindingCode::Bounces => ended(&[("delivery", "bounced")]),
        FindingCode::Complaints => ended(&[("delivery", "complained")]),
        FindingCode::LateDelivery
        | FindingCode::ReceiptsStopped
        | FindingCode::ReceiptsRejected => list(("phase", "sent")),
        FindingCode::Parked => ("Decide", filtered(&[("cause", cause)])),
        FindingCode::InDoubt => ("Decide", filtered(&[("phase", "resolving")])),
        FindingCode::Dropped => ended(&[("phase", "suppressed"), ("error", cause)]),
        FindingCode::Unsent => ended(&[("phase", "lost")]),
        FindingCode::LogUnreliable
        | FindingCode::LookupsFailing
        | FindingCode::CredentialsRejected
        | FindingCode::ResolverStalled => ("View", filtered(&[("phase", "resolving")])),
        FindingCode::Overdue if cause != IN_QUEUE => ("View", filtered(&[("phase", "due")])),
        FindingCode::ProviderAvoided | FindingCode::AccountRestricted => {
            ("View", filtered(&[("phase", "any")]))
        }
        FindingCode::Retrying => ("View", filtered(&[("phase", "retrying")])),
        FindingCode::LedgerGap if finding.count == 0 => ("", String::new()),
        FindingCode::ProviderUnavailable
        | FindingCode::Paused
        | FindingCode::CategoryRenamed
        | FindingCode::LedgerGap => ("View queued", filtered(&[("phase", "queued")])),
        FindingCode::NotConfigured if finding.provider.is_some() => ("View", filtered(&[])),
        FindingCode::NotConfigured => ("View", filtered(&[("phase", "queued,sending,parked")])),
        FindingCode::Unrenderable | FindingCode::ChannelFailing if finding.example.is_some() => {
            let key = finding.example.as_deref().unwrap_or_default();
            ("View example", links::href("/find", &[("q", key)]))
        }
        FindingCode::Unrenderable
        | FindingCode::ChannelFailing
        | FindingCode::Budget
        | FindingCode::Silent
        | FindingCode::Overdue
        | FindingCode::LongPause
        | FindingCode::BacklogExpiring
        | FindingCode::DeadLetters => {
            let href = page("/channels", &finding.channel);
            ("View channel", href.unwrap_or_default())
        }
        FindingCode::StatsStale
        | FindingCode::NoWorker
        | FindingCode::CrashLoop
        | FindingCode::LoginFailing
        | FindingCode::ForeignConsumers
        | FindingCode::OutboxUnreadable
        | FindingCode::OutboxDelayed => ("View workers", "/workers".into()),
        FindingCode::BrokenGuarantee
        | FindingCode::LogDiscrepancies
        | FindingCode::ReconcileStale
        | FindingCode::ReconcileIncomplete => {
            let href = page("/reconciliation", &finding.provider);
            (
                "View report",
                href.unwrap_or_else(|| "/reconciliation".into()),
            )
        }
        FindingCode::Quarantined => ("View quarantine", "/quarantine".into()),
        FindingCode::BrokerUnreachable
        | FindingCode::BrokerBlocked
        | FindingCode::QueueBlocked
        | FindingCode::TopologyBroken
        | FindingCode::TopologyRecreated
        | FindingCode::IntakeRefused
        | FindingCode::TokenRejected
        | FindingCode::PruneOverdue
        | FindingCode::LostCallbacks
        | FindingCode::EventsLate
        | FindingCode::DatabaseReadOnly
        | FindingCode::SecondLedger
        | FindingCode::CommitsNotDurable
        | FindingCode::SequencesBehind
        | FindingCode::EventsNotRecorded => ("", String::new()),
    }
}
