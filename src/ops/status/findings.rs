//! Applies the rules of [`crate::domain::health`] to a status snapshot, and describes each finding.

use chrono::{DateTime, Utc};
use serde::Serialize;

use super::{StatusSnapshot, outboxes};
use crate::config::ConfiguredNames;
use crate::domain::capability::ReceiptSupport;
use crate::domain::health::backlog::Progress;
use crate::domain::health::rates::{self, RateFinding, Sample};
use crate::domain::health::runs::{self, STATS_STALE_AFTER};
use crate::domain::health::{FindingCode, Level};
use crate::domain::quota::Quota;
use crate::domain::reconciliation::Reconciliation;
use crate::ledger::claim::quota::BudgetUsage;
use crate::ledger::control::log_controls::MissingControl;
use crate::output::format::{self, number};

/// A health rule that applies.
#[derive(Clone, Debug, Serialize)]
pub(crate) struct HealthFinding {
    pub code: FindingCode,
    pub level: Level,
    pub channel: Option<String>,
    pub provider: Option<String>,
    pub country: Option<String>,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub outbox: Option<String>,
    /// The affected messages, out of `total`.
    pub count: u64,
    pub total: u64,
    /// The start of the period that the counts cover.
    pub since: Option<DateTime<Utc>>,
    pub headline: String,
    pub details: String,
    /// The command to run next.
    pub command: String,
    pub runbook: &'static str,
}

impl HealthFinding {
    pub(super) fn new(
        code: FindingCode,
        level: Level,
        [headline, details, command]: [String; 3],
    ) -> Self {
        Self {
            code,
            level,
            channel: None,
            provider: None,
            country: None,
            outbox: None,
            count: 0,
            total: 0,
            since: None,
            headline,
            details,
            command,
            runbook: runbook(code),
        }
    }
}

const fn runbook(code: FindingCode) -> &'static str {
    match code {
        FindingCode::Undelivered => "runbook.md#task-messages-are-not-being-delivered",
        FindingCode::OutboxUnreadable | FindingCode::OutboxDelayed => {
            "runbook.md#task-an-outbox-is-not-relayed"
        }
        FindingCode::Refusals => "runbook.md#task-most-messages-are-refused",
        FindingCode::Budget => "runbook.md#task-a-budget-is-running-out",
        FindingCode::BacklogExpiring => "runbook.md#task-a-backlog-will-expire",
        FindingCode::Bounces | FindingCode::Complaints => {
            "runbook.md#task-bounces-or-complaints-are-high"
        }
        FindingCode::ReceiptsStopped => "runbook.md#task-receipts-were-lost",
        FindingCode::BrokenGuarantee | FindingCode::LogDiscrepancies => {
            "runbook.md#task-the-log-or-the-bill-differs-from-the-ledger"
        }
        FindingCode::ReconcileStale | FindingCode::ReconcileIncomplete => {
            "runbook.md#task-continuous-reconciliation-is-failing"
        }
        FindingCode::LogUnreliable => "runbook.md#task-a-log-does-not-show-accepted-messages",
        FindingCode::StatsStale => "runbook.md#task-statistics-are-stale",
    }
}

impl StatusSnapshot {
    /// All findings, critical ones first. Empty unless the section `Health` was loaded.
    pub(crate) fn findings(&self, names: &ConfiguredNames) -> Vec<HealthFinding> {
        let Some(now) = self.health.now else {
            return Vec::new();
        };
        let posts_receipts = |provider: &str| {
            (names.capabilities.get(provider)).is_none_or(|of| of.receipts != ReceiptSupport::None)
        };
        let rates = rates::evaluate(&self.health.cohorts, now, posts_receipts);
        let mut all: Vec<_> = rates.iter().map(|one| rate(one, now)).collect();
        let channels = names.channels.iter();
        all.extend(channels.filter_map(|channel| self.backlog(names, channel, now)));
        let budgets = self.health.budgets.iter();
        all.extend(
            budgets.filter_map(|(channel, quota, usage)| budget(channel, *quota, *usage, now)),
        );
        for provider in &names.providers {
            let found = self.health.history_of(names, provider).evaluate(now);
            all.extend(
                found.map(|(code, level, run)| reconciliation(code, level, provider, run, now)),
            );
        }
        all.extend(self.health.outboxes.iter().filter_map(outboxes::finding));
        all.extend(self.health.missing_controls.iter().map(unreliable_log));
        let stale = (self.health.counted_until).filter(|at| now - *at > STATS_STALE_AFTER);
        all.extend(stale.map(|at| stale_stats(at, now)));
        all.sort_by_key(|one| (one.level, one.code));
        all
    }

    fn backlog(
        &self,
        names: &ConfiguredNames,
        channel: &str,
        now: DateTime<Utc>,
    ) -> Option<HealthFinding> {
        let progress = self.progress(names, channel, now)?;
        let waiting = self.waiting_messages(channel);
        let (level, count) = waiting.expiring(progress)?;
        let in_ledger: u64 = waiting.in_ledger.iter().map(|(_, count)| count).sum();
        let mut parts = Vec::new();
        if let Some(first) = waiting.in_ledger.iter().map(|(left, _)| *left).min() {
            let (count, first) = (number(in_ledger), format::span(first));
            parts.push(format!(
                "{count} wait in the ledger, and the first expires in {first}."
            ));
        }
        if let Some(left) = (waiting.queue_lifetime(progress)).filter(|_| waiting.in_queue > 0) {
            let (count, left) = (number(waiting.in_queue), format::span(left));
            parts.push(format!(
                "{count} wait in RabbitMQ, and may have only {left} left."
            ));
        }
        let stop = self.outages.stop_of(names, channel);
        let (cause, command) = match (progress, stop.map(|stop| stop.pause)) {
            (_, None) if self.health.exhausted_budget(channel).is_some() => {
                ("Its budget is exhausted.".into(), usage_command(channel))
            }
            (Progress::Sending(rate), _) => (
                format!("The channel sends {} a minute.", number(rate)),
                format!("nuncio stats --since 15m --channel {channel} --by provider"),
            ),
            (_, Some(Some(pause))) => (
                format!("The {} is paused.", pause.part.as_str()),
                format!("nuncio resume --{} {}", pause.part.as_str(), pause.name),
            ),
            (
                Progress::Stopped {
                    remaining: Some(_), ..
                },
                None,
            ) => (
                "Its providers are rate limiting requests.".into(),
                format!("nuncio list --channel {channel}"),
            ),
            (_, Some(None)) => ("No provider is available.".into(), "nuncio check".into()),
            (_, None) => (
                "No worker consumes the queue.".into(),
                "nuncio workers".into(),
            ),
        };
        parts.push(cause);
        let headline = format!("Up to {} will expire on {channel}", number(count));
        let text = [headline, parts.join(" "), command];
        Some(HealthFinding {
            channel: Some(channel.to_owned()),
            count,
            total: in_ledger + waiting.in_queue,
            ..HealthFinding::new(FindingCode::BacklogExpiring, level, text)
        })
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
    let mut filter = format!("--since {}", age(since, now));
    let mut route = String::new();
    if let Some(channel) = channel {
        filter += &format!(" --channel {channel}");
        route += channel;
    }
    filter += &format!(" --provider {provider}");
    if let Some(country) = country {
        filter += &format!(" --country {country}");
        route += &format!(" to {country}");
    }
    let by_error = format!("nuncio stats {filter} --by error");
    let by_channel = format!("nuncio stats {filter} --by channel");
    let text = match code {
        FindingCode::Refusals => [
            format!("{share} refused on {route}"),
            format!("Provider {provider} refused {counts} {period}. They are not retried."),
            by_error,
        ],
        FindingCode::Bounces => [
            format!("{share} bounced at {provider}"),
            format!(
                "{counts} bounced {period}. Providers may review an account at 5 %, and suspend it at 10 %."
            ),
            by_channel,
        ],
        FindingCode::Complaints => [
            format!("{share} spam complaints at {provider}"),
            format!(
                "{counts} were reported as spam {period}. Providers may review an account at 0.1 %, and suspend it at 0.5 %."
            ),
            by_channel,
        ],
        FindingCode::ReceiptsStopped => [
            format!("Receipts from {provider} have stopped"),
            format!(
                "{counts} sent {period} have no receipt. Failed deliveries and opt-outs go unnoticed."
            ),
            format!("nuncio reconcile --full {filter}"),
        ],
        _ => [
            format!("{share} undelivered on {route}"),
            format!("Provider {provider} reported {counts} sent {period} as undelivered."),
            by_error,
        ],
    };
    HealthFinding {
        channel: channel.map(str::to_owned),
        provider: Some(provider.to_owned()),
        country: country.map(str::to_owned),
        count,
        total,
        since: Some(since),
        ..HealthFinding::new(code, level, text)
    }
}

#[expect(
    clippy::wildcard_enum_match_arm,
    reason = "a reconciliation yields four codes"
)]
fn reconciliation(
    code: FindingCode,
    level: Level,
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
            let [only_in_log, copies, missing] =
                [counts.only_in_log, counts.uncounted_copies, counts.missing].map(number);
            (
                count,
                format!("{} unexplained in the log of {provider}", number(count)),
                format!(
                    "Only in the log: {only_in_log}. Uncounted copies: {copies}. Sent, but not in the log: {missing}."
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
    let command = format!("nuncio reconcile --full --since {period} --provider {provider}");
    let text = [headline, format!("{last_run}. {details}"), command];
    HealthFinding {
        provider: Some(provider.to_owned()),
        count,
        total: counts.log_messages.max(counts.ledger_messages),
        since,
        ..HealthFinding::new(code, level, text)
    }
}

fn unreliable_log(MissingControl { provider, since }: &MissingControl) -> HealthFinding {
    let text = [
        format!("The log of {provider} does not show messages that it accepted"),
        "Notifications in doubt cannot be proved unsent, so after `resolve_within` their policy decides. Likely causes: \
         the lookup reads another account, stream or domain; the provider changed its filter; the log lags by more than \
         `settle`; or it keeps records for less than `retention`."
            .to_owned(),
        format!("nuncio check --provider {provider} --send-to ADDRESS"),
    ];
    HealthFinding {
        provider: Some(provider.clone()),
        since: Some(*since),
        ..HealthFinding::new(FindingCode::LogUnreliable, Level::Critical, text)
    }
}

fn budget(
    channel: &str,
    quota: Quota,
    usage: BudgetUsage,
    now: DateTime<Utc>,
) -> Option<HealthFinding> {
    let (count, total) = (usage.used.unsigned_abs(), u64::from(quota.limit));
    let level = quota.level(count, usage.is_exhausted)?;
    let headline = match level {
        Level::Critical => format!("The budget of {channel} is exhausted"),
        Level::Warning => format!(
            "{} of the budget of {channel} is used",
            percent(count, total)
        ),
    };
    let details = format!(
        "{} of {} are used, and it resets in {}. Messages that do not fit wait until then, or until workers restart with a higher `budget`.",
        number(count),
        number(total),
        format::span(usage.resets_at - now)
    );
    Some(HealthFinding {
        channel: Some(channel.to_owned()),
        count,
        total,
        since: Some(usage.resets_at - quota.period),
        ..HealthFinding::new(
            FindingCode::Budget,
            level,
            [headline, details, usage_command(channel)],
        )
    })
}

fn usage_command(channel: &str) -> String {
    format!("nuncio stats --since 24h --channel {channel} --by country")
}

fn stale_stats(counted_until: DateTime<Utc>, now: DateTime<Utc>) -> HealthFinding {
    let at = format::ago(counted_until, now);
    let text = [
        "Delivery health is unknown".to_owned(),
        format!("Statistics were last collected at {at}. Every running process collects them."),
        "nuncio workers".to_owned(),
    ];
    HealthFinding::new(FindingCode::StatsStale, Level::Warning, text)
}

/// A value for `--since` that includes `since`, with a margin for the time it takes to run the command.
fn age(since: DateTime<Utc>, now: DateTime<Utc>) -> String {
    match (now - since).num_minutes().max(0) + 5 {
        minutes @ ..120 => format!("{minutes}m"),
        minutes => format!("{}h", minutes / 60 + 1),
    }
}

/// "100 %", "4.2 %", "0.08 %".
fn percent(count: u64, total: u64) -> String {
    let percent = 100.0 * count as f64 / total.max(1) as f64;
    let decimals = usize::from(percent < 10.0) + usize::from(percent < 1.0);
    format!("{percent:.decimals$} %")
}
