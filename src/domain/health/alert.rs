//! The text of recorded findings, and when their alerts are retried.

use std::time::Duration;

use super::FindingCode;
use super::history::{FindingChange, FindingEvent, FindingKey};

/// The code of the alert from a process that cannot write to the ledger. It has no record.
pub const DATABASE_UNREACHABLE: &str = "database_unreachable";

/// The same, if it can write its heartbeat, but cannot evaluate or record findings.
pub const HEALTH_UNKNOWN: &str = "health_unknown";

/// An older change is no longer posted. This also keeps a new webhook or a restored ledger from replaying the past.
pub const MAX_ALERT_AGE: Duration = Duration::from_secs(3600);

/// The pause after this many failed posts of one alert: from 5 seconds to 5 minutes.
#[must_use]
pub fn retry_delay(failures: u32) -> Duration {
    Duration::from_secs((5 << (failures.clamp(1, 7) - 1)).min(300))
}

impl FindingChange {
    /// One line for a chat. Slack gives `&`, `<` and `>` a meaning, Mattermost also `@` and Markdown, and both link what
    /// looks like a domain. Their escapes differ, so the line has none of these, and names are code spans.
    #[must_use]
    pub fn text(&self) -> String {
        let finding = &self.finding;
        let level = finding.level.as_str().to_uppercase();
        let label = match self.event {
            FindingEvent::Began => level,
            FindingEvent::Escalated | FindingEvent::Downgraded => format!("now {level}"),
            FindingEvent::Ended => "RESOLVED".into(),
            FindingEvent::Expired => "NO LONGER MONITORED".into(),
        };
        let mut text = format!("nuncio {label}: {}", finding.key.title());
        let scope = finding.key.scope("`");
        if !scope.is_empty() {
            text += &format!(" ({scope})");
        }
        if finding.count > 0 {
            text += &format!(". Count: {}", finding.count);
            text.extend((finding.total > finding.count).then(|| format!(" of {}", finding.total)));
        }
        let began = finding.began_at.format("%F %R");
        let is_recorded = FindingCode::from_name(&finding.key.code).is_some();
        let next = if is_recorded { "list --stuck" } else { "check" };
        match finding.ended_at.map(|at| at.format("%F %R")) {
            Some(ended) => format!("{text}. From {began} to {ended} UTC. Next: `nuncio findings`"),
            None => format!("{text}. Since {began} UTC. Next: `nuncio {next}`"),
        }
    }
}

impl FindingKey {
    /// What is wrong, without names or counts.
    #[must_use]
    pub fn title(&self) -> &str {
        match self.code.as_str() {
            DATABASE_UNREACHABLE => "A process cannot write to the database",
            HEALTH_UNKNOWN => "A process cannot evaluate or record delivery health",
            code => FindingCode::from_name(code).map_or(code, |code| title(code)),
        }
    }

    /// "channel sms, country FR", with `quote` around each name. Characters that no configured name has become `?`.
    #[must_use]
    pub fn scope(&self, quote: &str) -> String {
        let names = [
            ("channel", &self.channel),
            ("provider", &self.provider),
            ("country", &self.country),
            ("outbox", &self.outbox),
        ];
        let parts = names.into_iter().filter_map(|(kind, name)| {
            let name = name
                .as_ref()?
                .replace(|c: char| !c.is_ascii_alphanumeric() && c != '-', "?");
            Some(format!("{kind} {quote}{name}{quote}"))
        });
        Vec::from_iter(parts).join(", ")
    }
}

const fn title(code: FindingCode) -> &'static str {
    match code {
        FindingCode::DatabaseReadOnly => "The database is read-only",
        FindingCode::SecondLedger => "There is more than one ledger",
        FindingCode::CommitsNotDurable => "Commits are not durable",
        FindingCode::SequencesBehind => "Sequences are behind their tables",
        FindingCode::EventsNotRecorded => "Events are not recorded",
        FindingCode::Parked => "Notifications are parked",
        FindingCode::ProviderUnavailable => "A provider is unavailable",
        FindingCode::ChannelFailing => "Requests keep failing",
        FindingCode::ProviderAvoided => "A provider is avoided",
        FindingCode::CrashLoop => "A worker is crash-looping",
        FindingCode::BrokenGuarantee => "Messages recorded as not sent were sent",
        FindingCode::LogUnreliable => "A log lacks accepted messages",
        FindingCode::OutboxUnreadable => "An outbox cannot be read",
        FindingCode::OutboxDelayed => "An outbox is delayed",
        FindingCode::Undelivered => "Messages are undelivered",
        FindingCode::ResendsWaiting => "Undelivered messages wait to be resent",
        FindingCode::LateDelivery => "Delivery is late",
        FindingCode::Deferred => "Emails are deferred",
        FindingCode::Pumping => "SMS pumping is likely",
        FindingCode::Refusals => "A provider refuses messages",
        FindingCode::Budget => "A budget is running out",
        FindingCode::BacklogExpiring => "Waiting messages will expire",
        FindingCode::Bounces => "Many emails bounce",
        FindingCode::Complaints => "Many emails are reported as spam",
        FindingCode::ReceiptsRejected => "Receipts are rejected",
        FindingCode::ReceiptsStopped => "Receipts are missing",
        FindingCode::LogDiscrepancies => "A log differs from the ledger",
        FindingCode::ReconcileStale => "Reconciliation is overdue",
        FindingCode::ReconcileIncomplete => "Reconciliation is incomplete",
        FindingCode::StatsStale => "Statistics are stale",
        FindingCode::BrokerUnreachable => "RabbitMQ is unreachable",
        FindingCode::BrokerBlocked => "RabbitMQ blocks publishing",
        FindingCode::TopologyBroken => "A queue or exchange is unusable",
        FindingCode::TopologyRecreated => "A queue or exchange was recreated",
        FindingCode::NoWorker => "Messages wait for a worker",
        FindingCode::Overdue => "Messages are overdue",
        FindingCode::Retrying => "Messages keep being retried",
        FindingCode::ResolverStalled => "The resolver is stalled",
        FindingCode::InDoubt => "Notifications are in doubt",
        FindingCode::LedgerGap => "A gap in the ledger holds messages",
        FindingCode::LookupsFailing => "A log cannot be searched",
        FindingCode::CredentialsRejected => "Credentials are rejected",
        FindingCode::AccountRestricted => "An account is restricted",
        FindingCode::Unrenderable => "Requests cannot be built",
        FindingCode::NotConfigured => "A channel or provider is not configured",
        FindingCode::DeadLetters => "Messages are dead-lettered",
        FindingCode::Dropped => "A limit or block dropped messages",
        FindingCode::Unsent => "Messages ended unsent",
        FindingCode::LongPause => "A long pause holds messages",
        FindingCode::Silent => "A channel is silent",
        FindingCode::Paused => "Sending is paused",
        FindingCode::Quarantined => "Messages are quarantined",
        FindingCode::IntakeRefused => "Messages were refused at intake",
        FindingCode::EventsLate => "Events are late",
        FindingCode::PruneOverdue => "Pruning is overdue",
    }
}
