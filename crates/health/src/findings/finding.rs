//! The list of everything that is wrong. If accepted messages are not reaching people, or evidence that was configured
//! has stopped, there is a finding; on a healthy day there is none.

use chrono::{DateTime, Utc};
use serde::Serialize;

use super::{
    StatusSnapshot, database, evidence, gaps, losses, outboxes, pumping, repeats, resends, routes,
};
use nuncio_config::ConfiguredNames;
use nuncio_domain::evidence::capability::ReceiptSupport;
use nuncio_domain::evidence::reconciliation::Reconciliation;
use nuncio_domain::health::rates::{self, RateFinding, Sample};
use nuncio_domain::health::runs::{self, STATS_STALE_AFTER};
use nuncio_domain::health::urgency::Extent;
use nuncio_domain::health::{FindingCode, Level};
use nuncio_output::format::{self, number};
use nuncio_output::rich_text::RichText;

/// A health rule that applies.
#[derive(Clone, Debug, PartialEq, Serialize)]
pub struct HealthFinding {
    pub code: FindingCode,
    pub level: Level,
    pub channel: Option<String>,
    pub provider: Option<String>,
    pub country: Option<String>,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub domain: Option<String>,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub prefix: Option<String>,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub outbox: Option<String>,
    /// The cause of the doubt, of the provider's outage, or of the loss. For a gap, `unacknowledged`.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub cause: Option<String>,
    /// The file and line of the template or rule that failed.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub location: Option<String>,
    /// The key of one affected notification.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub example: Option<String>,
    /// For an exhausted budget: the messages that wait, and those of them that will expire before it resets. For a
    /// failing channel: those that wait for a retry.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub waiting: Option<u64>,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub expiring: Option<u64>,
    /// The affected messages, out of `total`.
    pub count: u64,
    pub total: u64,
    /// The start of the period that the counts cover.
    pub since: Option<DateTime<Utc>>,
    pub headline: String,
    pub details: RichText,
    /// The command to run next.
    pub command: String,
    pub runbook: &'static str,
}

impl HealthFinding {
    pub(super) fn new(code: FindingCode, [headline, details, command]: [String; 3]) -> Self {
        Self::with_times(code, headline, details.into(), command)
    }

    /// For details with times, which the console also shows in the operator's time zone.
    pub(super) fn with_times(
        code: FindingCode,
        headline: String,
        details: RichText,
        command: String,
    ) -> Self {
        Self {
            code,
            level: code.level(Extent::default()),
            channel: None,
            provider: None,
            country: None,
            domain: None,
            prefix: None,
            outbox: None,
            cause: None,
            location: None,
            example: None,
            waiting: None,
            expiring: None,
            count: 0,
            total: 0,
            since: None,
            headline,
            details,
            command,
            runbook: code.definition().runbook,
        }
    }

    /// Sets the level of a finding whose rule has a threshold for each.
    pub(super) fn rated(self, level: Level) -> Self {
        let extent = Extent {
            is_severe: level == Level::Critical,
            ..Extent::default()
        };
        Self {
            level: self.code.level(extent),
            ..self
        }
    }

    pub fn is_acknowledgeable(&self) -> bool {
        if self.code == FindingCode::LedgerGap {
            return self.cause.as_deref() == Some(gaps::UNACKNOWLEDGED);
        }
        // Held messages are a present state. Only the rate at which they arrive is about the past.
        self.code.definition().is_acknowledgeable
            && (self.code, self.level) != (FindingCode::Quarantined, Level::Warning)
    }

    /// Attributes the finding to `count` messages of a channel.
    pub(super) fn on_channel(self, channel: &str, count: u64) -> Self {
        Self {
            channel: Some(channel.to_owned()),
            count,
            total: count,
            ..self
        }
    }
}

impl StatusSnapshot {
    /// The findings of the sections that were loaded, critical ones first.
    pub fn findings(&self, names: &ConfiguredNames) -> Vec<HealthFinding> {
        let mut all = self.interruptions(names);
        all.extend(self.database.iter().flat_map(database::findings));
        all.extend(self.stalls(names));
        all.extend(self.intake_findings(names));
        all.extend(super::logins::finding(&self.processes));
        all.extend(self.delivery_findings(names));
        let levels = Vec::from_iter(all.iter().map(|one| one.code.level(self.extent(one, &all))));
        for (finding, level) in all.iter_mut().zip(levels) {
            finding.level = level;
        }
        all.sort_by_key(|one| (one.level, one.code));
        all
    }

    fn extent(&self, finding: &HealthFinding, all: &[HealthFinding]) -> Extent {
        let (code, channel) = (finding.code, finding.channel.as_ref());
        let alike = all
            .iter()
            .filter(|one| one.code == code && one.channel.as_ref() == channel);
        let run = self
            .unsendable_runs
            .iter()
            .find(|run| Some(&run.channel) == channel);
        let since_last_send = match (code, run) {
            (FindingCode::DeadLetters, Some(run)) => run.dead,
            (FindingCode::Unrenderable, Some(run)) => run.unrenderable,
            (_, _) => 0,
        };
        let waiting = self
            .stuck
            .iter()
            .filter(|it| code == FindingCode::Parked && Some(&it.channel) == channel)
            .map(|it| it.waiting.unsigned_abs());
        Extent {
            is_severe: finding.level == Level::Critical,
            on_channel: alike
                .map(|one| one.count)
                .sum::<u64>()
                .saturating_sub(waiting.sum()),
            since_last_send: since_last_send.unsigned_abs(),
        }
    }

    /// The findings of the section `Health`.
    fn delivery_findings(&self, names: &ConfiguredNames) -> Vec<HealthFinding> {
        let Some(now) = self.health.now else {
            return Vec::new();
        };
        let posts_receipts = |provider: &str| {
            names
                .capability_of(provider)
                .is_none_or(|of| of.receipts != ReceiptSupport::None)
        };
        let acknowledgements = &self.health.acknowledgements;
        let rates = rates::evaluate(
            &self.health.cohorts,
            acknowledgements,
            &self.health.open_rates,
            now,
            posts_receipts,
        );
        let mut all: Vec<_> = rates.iter().map(|one| rate(one, now)).collect();
        all.extend(routes::findings(&self.health, names, now));
        for finding in &mut all {
            self.advise_pause(names, finding);
        }
        let channels = names.channels.keys();
        all.extend(channels.filter_map(|channel| self.backlog(names, channel, now)));
        let budgets = self.health.budgets.iter();
        all.extend(budgets.filter_map(|(channel, quota, usage)| {
            self.budget(names, channel, *quota, *usage, now)
        }));
        for outcomes in &self.health.outcomes {
            all.extend(losses::findings(&self.health, outcomes));
            all.extend(self.silent(names, outcomes, now));
        }
        for status in &self.health.evidence {
            all.extend(evidence::failing_lookups(status));
            all.extend(evidence::rejected_credentials(status));
            all.extend(evidence::restricted_account(status, &self.health));
            if posts_receipts(&status.provider) {
                all.extend(evidence::missing_receipts(status, &self.health, now));
            }
        }
        all.extend(evidence::lost_callbacks(&self.health, now));
        resends::add_rests(&mut all, &self.health, now);
        let waiting = self.health.waiting_resends.iter();
        all.extend(waiting.filter_map(|one| resends::waiting(one, now)));
        let running = self.processes.iter().filter(|one| one.is_running());
        let running_since = running.map(|one| one.started_at).min();
        for provider in names.providers.keys() {
            let history = self.health.history_of(names, provider, running_since);
            for (code, run) in history.evaluate(now) {
                let acknowledged_at = self.health.acknowledged_at(code, None, Some(provider));
                if run.is_none_or(|run| Some(runs::newest_affected(code, run)) > acknowledged_at) {
                    all.push(reconciliation(code, provider, run, now));
                }
            }
        }
        let ranges = self.health.dense_ranges.iter();
        all.extend(ranges.map(|range| pumping::finding(range, now)));
        let repeated = self.health.repeated_messages.iter();
        all.extend(repeated.filter_map(|one| repeats::finding(one, &self.health, now)));
        let rejected = self.health.rejected_requests.iter();
        all.extend(rejected.filter_map(|one| super::rejected_tokens::finding(one, now)));
        all.extend(self.health.outboxes.iter().filter_map(outboxes::finding));
        all.extend(
            self.health
                .missing_controls
                .iter()
                .map(evidence::unreliable_log),
        );
        all.extend(self.health.gaps.finding(now));
        all.extend(self.health.is_prune_overdue.then(overdue_prune));
        // A process begins to collect them when it starts.
        let first_start = self.processes.iter().map(|one| one.started_at).min();
        let expected_since = self.health.counted_until.or(first_start);
        if expected_since.is_some_and(|at| now - at > STATS_STALE_AFTER) {
            all.push(stale_stats(self.health.counted_until, now));
        }
        all
    }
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

#[expect(
    clippy::wildcard_enum_match_arm,
    reason = "a reconciliation yields four codes"
)]
fn reconciliation(
    code: FindingCode,
    provider: &str,
    run: Option<&Reconciliation>,
    now: DateTime<Utc>,
) -> HealthFinding {
    let counts = run.map(|run| run.counts).unwrap_or_default();
    let last_run = run.map_or_else(
        || "No reconciliation has finished yet".to_owned(),
        |run| {
            format!(
                "The reconciliation finished at {}",
                format::ago(run.finished_at, now)
            )
        },
    );
    let (count, headline, details) = match code {
        FindingCode::BrokenGuarantee => (
            counts.contradicted,
            format!(
                "{} recorded as not sent, but sent by {provider}",
                number(counts.contradicted)
            ),
            "They are in the provider's log, so a retry or a resend may have duplicated them."
                .to_owned(),
        ),
        FindingCode::LogDiscrepancies => {
            let count = counts.discrepancies() - counts.contradicted;
            let [only_in_log, copies, missing, segments] = [
                counts.only_in_log,
                counts.uncounted_copies,
                counts.missing,
                counts.extra_segments,
            ]
            .map(number);
            (
                count,
                format!("{} unexplained in the log of {provider}", number(count)),
                format!(
                    "Only in the log: {only_in_log}. Uncounted copies: {copies}. Sent, but not in the log: {missing}. With more segments: {segments}."
                ),
            )
        }
        FindingCode::ReconcileIncomplete => {
            let limitation = run.and_then(runs::limitation);
            (
                limitation.map_or(0, |one| one.messages),
                format!("Reconciliation of {provider} is incomplete"),
                limitation.map(|one| one.detail.clone()).unwrap_or_default(),
            )
        }
        _ => (
            0,
            format!("Reconciliation of {provider} is overdue"),
            "It needs a process with the role `resolver`.".to_owned(),
        ),
    };
    let since = run.map(|run| run.since);
    let period = since.map_or_else(|| "24h".to_owned(), |since| age(since, now));
    let mut command = format!("nuncio reconcile --full --since {period} --provider {provider}");
    if run.is_some_and(|run| run.from_file) {
        command += " --file FILE";
    }
    let text = [headline, format!("{last_run}. {details}"), command];
    HealthFinding {
        provider: Some(provider.to_owned()),
        count,
        total: counts.log_messages.max(counts.ledger_messages),
        since,
        ..HealthFinding::new(code, text)
    }
}

fn stale_stats(counted_until: Option<DateTime<Utc>>, now: DateTime<Utc>) -> HealthFinding {
    let (details, command) = match counted_until.map(|at| format::ago(at, now)) {
        Some(at) => (
            format!("Statistics were last collected at {at}. Every running process collects them."),
            "nuncio workers",
        ),
        None => (
            "No statistics are collected. Run this command as the schema's owner.".to_owned(),
            "nuncio migrate",
        ),
    };
    let text = [
        "Delivery health is unknown".to_owned(),
        details,
        command.to_owned(),
    ];
    HealthFinding::new(FindingCode::StatsStale, text)
}

fn overdue_prune() -> HealthFinding {
    let text = [
        "Old notifications are not being deleted",
        "Some have outlasted `retention.keep` by more than a week. Set `retention.prune_every`, or run `nuncio prune` daily. Both keep those whose events still wait.",
        "nuncio prune --dry-run",
    ];
    let text = text.map(str::to_owned);
    HealthFinding::new(FindingCode::PruneOverdue, text)
}

/// The start of a minute, as commands and the console's filters take it.
pub(crate) fn timestamp(at: DateTime<Utc>) -> String {
    at.format("%FT%RZ").to_string()
}

/// A value for `--since` that includes `since`, with a margin for the time it takes to run the command.
pub(crate) fn age(since: DateTime<Utc>, now: DateTime<Utc>) -> String {
    match (now - since).num_minutes().max(0) + 5 {
        minutes @ ..120 => format!("{minutes}m"),
        minutes => format!("{}h", minutes / 60 + 1),
    }
}

/// "100 %", "4.2 %", "0.08 %".
pub(super) fn percent(count: u64, total: u64) -> String {
    let percent = 100.0 * count as f64 / total.max(1) as f64;
    let decimals = usize::from(percent < 10.0) + usize::from(percent < 1.0);
    format!("{percent:.decimals$} %")
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::next_step::posted_command;
    use nuncio_domain::health::Level::{Critical, Warning};
    use nuncio_engine::broker::queue_depth::QueueDepth;
    use nuncio_ledger::unsent::missing_template::MissingTemplate;
    use nuncio_ledger::unsent::unsendable::UnsendableRun;
    use nuncio_ops::queues::ChannelQueues;

    #[test]
    fn a_post_takes_no_command_that_releases_messages_or_names_a_domain_or_a_number() {
        for (command, is_posted) in [
            (
                "nuncio list --country FR --ended-since 2026-02-11T04:12Z",
                true,
            ),
            ("nuncio list --domain ann.example", false),
            ("nuncio list --prefix +4477009", false),
            ("nuncio resume --channel news", false),
        ] {
            let finding = HealthFinding::new(
                FindingCode::Undelivered,
                ["", "", command].map(str::to_owned),
            );
            assert_eq!(posted_command(&finding).is_some(), is_posted, "{command}");
        }
    }

    #[test]
    fn set_aside_messages_are_critical_above_64_on_a_channel_or_from_five_with_none_sent_since() {
        let names = ConfiguredNames::of_sms(&[("sms", &["a", "b"], "")]);
        // The unrenderable messages of two providers, dead letters, and the run of each kind on a channel.
        for (unrenderable, dead, run, expected) in [
            (
                [("sms", 60), ("sms", 4)],
                64,
                ("sms", 4, 4),
                [Warning, Warning],
            ),
            (
                [("sms", 60), ("sms", 5)],
                1,
                ("sms", 0, 0),
                [Critical, Warning],
            ),
            (
                [("sms", 60), ("mail", 5)],
                65,
                ("mail", 0, 5),
                [Warning, Critical],
            ),
            (
                [("sms", 3), ("sms", 2)],
                5,
                ("sms", 5, 0),
                [Critical, Warning],
            ),
            (
                [("sms", 3), ("sms", 2)],
                5,
                ("sms", 0, 5),
                [Warning, Critical],
            ),
            (
                [("sms", 3), ("sms", 2)],
                5,
                ("mail", 5, 5),
                [Warning, Warning],
            ),
            (
                [("sms", 3), ("sms", 1)],
                4,
                ("sms", 5, 5),
                [Warning, Warning],
            ),
        ] {
            let mut status = StatusSnapshot::default();
            for ((channel, rows), provider) in unrenderable.into_iter().zip(["a", "b"]) {
                status.missing_templates.push(MissingTemplate {
                    channel: channel.into(),
                    provider: provider.into(),
                    rows,
                    since: DateTime::UNIX_EPOCH,
                    key: "k".into(),
                    now: DateTime::UNIX_EPOCH,
                });
            }
            let own = QueueDepth::empty(&"sms".into(), "sms");
            status.queues.queues.push(ChannelQueues {
                dead: Some(QueueDepth {
                    messages: dead,
                    ..own.clone()
                }),
                own,
                is_missing: false,
                skip_dead_until: None,
                expires_after: None,
            });
            status.unsendable_runs.push(UnsendableRun {
                channel: run.0.into(),
                unrenderable: run.1,
                dead: run.2,
            });
            let findings = status.findings(&names);
            let levels = [FindingCode::Unrenderable, FindingCode::DeadLetters].map(|code| {
                let mut on_sms = findings
                    .iter()
                    .filter(|one| one.channel.as_deref() == Some("sms"));
                on_sms.find(|one| one.code == code).map(|one| one.level)
            });
            assert_eq!(
                levels,
                expected.map(Some),
                "{unrenderable:?} {dead} {run:?}"
            );
        }
    }
}
