//! Gathers everything known about one notification.

pub mod actions;
mod delays;
pub mod elsewhere;
pub mod timeline;

use std::borrow::Cow;

use chrono::{DateTime, Utc};
use serde::Serialize;
use uuid::Uuid;

use self::delays::{budget_delay, is_overtaken, resolver_delay, worker_delay};
use super::next_step::{self, NextStep, StepKind};
use crate::step::{Since, Step};
use nuncio_config::ConfiguredNames;
use nuncio_domain::message::notification::{Content, Kind, RenderedBy};
use nuncio_domain::message::simplify::Simplification;
use nuncio_domain::phase::Phase;
use nuncio_domain::recipient::mailbox;
use nuncio_domain::sanitize::{redact_message, sanitize};
use nuncio_domain::send::outcome::{Doubt, NotSent};
use nuncio_ledger::operator::pauses::PauseTarget;
use nuncio_ledger::query::filter::Filter;
use nuncio_ledger::query::row::{ContentOrigin, HistoryEntry, Row};
use nuncio_ledger::{Ledger, LedgerError};
use nuncio_ops::json::{HistoryJson, RowJson};
use nuncio_ops::lookup;
use nuncio_ops::orphans::describe_missing_config;
use nuncio_ops::outages::{Outages, describe_pause_with_command, describe_provider};
use nuncio_ops::outcome::planned_wait;
use nuncio_ops::requests::{RequestJson, RequestList};
use nuncio_ops::resend::precedes_gap;
use nuncio_ops::status_lines::status_lines;
use nuncio_ops::suppress::{SUPPRESSED, blocks};
use nuncio_output::format;
use nuncio_output::rich_text::{RichText, text};
use nuncio_provider::ProviderSettings;
use nuncio_settings::visibility::ContentSource;

/// Finds a key or send key on one channel, or on all that are configured or have open notifications.
#[nuncio_runtime::boxed]
pub async fn rows(
    ledger: &Ledger,
    names: &ConfiguredNames,
    key: &str,
    channel: Option<&str>,
) -> Result<Vec<Row>, LedgerError> {
    if let Some(channel) = channel {
        let mut rows = lookup::find(ledger, key, &[channel]).await?;
        rows.retain(|row| channel == row.channel);
        return Ok(rows);
    }
    let configured: Vec<&str> = names.channels.keys().map(String::as_str).collect();
    let rows = lookup::find(ledger, key, &configured).await?;
    if !rows.is_empty() {
        return Ok(rows);
    }
    let orphans = ledger.orphans(names, &Filter::default()).await?;
    let channels: Vec<&str> = orphans.iter().map(|one| &*one.channel).collect();
    lookup::find(ledger, key, &channels).await
}

/// One command for each listable log that may have a parked row. A resend or a gap may have moved it from another provider.
fn reconcile_commands(names: &ConfiguredNames, row: &Row) -> Vec<Step> {
    let was_resent = row.possible_duplicates > 0;
    let first = row.first_request_at.filter(|_| !was_resent).or(row.send_at);
    let since = Since::covering(first.unwrap_or(row.accepted_at), row.now);
    names
        .providers
        .iter()
        .filter_map(|(name, provider)| provider.is_listable.then_some(name))
        .filter(|_| row.phase == Phase::Parked)
        .filter(|name| {
            **name == row.provider
                || ((was_resent || row.cause() == Some(Doubt::LedgerRestored))
                    && names.providers_of(&row.channel).contains(name))
        })
        .map(|name| Step::Reconcile {
            since,
            provider: name.clone(),
            from_file: false,
        })
        .collect()
}

/// A notification, its history, and the circumstances that affect it.
pub struct Explanation {
    pub row: Row,
    pub requests: RequestList,
    pub history: Vec<HistoryEntry>,
    pub has_channel: bool,
    /// Only for a notification in doubt.
    pub next_step: Option<NextStep>,
    /// Present only if an operator asked to see it. The recipient is then shown unmasked.
    pub content: Option<Content>,
    /// A resend would count as a possible duplicate.
    precedes_gap: bool,
    circumstances: Circumstances,
}

#[derive(Serialize)]
struct Circumstances {
    #[serde(skip_serializing_if = "Option::is_none")]
    message_id: Option<String>,
    #[serde(flatten)]
    rendered_by: Option<RenderedBy>,
    #[serde(skip_serializing_if = "Vec::is_empty")]
    simplified: Vec<Simplification>,
    unread_answer: Option<RedactedResponse>,
    /// What the configuration lacks to process it.
    orphaned: Option<String>,
    /// Why the resolver has not checked it yet.
    resolver: Option<String>,
    /// Why no worker has claimed it, if none of the other circumstances explains that.
    worker: Option<&'static str>,
    closed_provider: Option<RichText>,
    paused: Vec<RichText>,
    /// Whether the recipient is on the suppression list; `None` if the list cannot be read.
    suppressed: Option<bool>,
    /// The channel's category, if the recipient has opted out of it.
    opted_out_of: Option<String>,
    /// When the channel's exhausted budget, which holds it back, is renewed.
    over_budget_until: Option<DateTime<Utc>>,
    /// It waits for the channel's send window, or for its own hours.
    outside_send_window: bool,
    /// `latest_only` stops any further request for it.
    #[serde(skip_serializing_if = "std::ops::Not::not")]
    overtaken: bool,
    /// The commands that may still find a parked notification in a provider's log.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    reconcile: Vec<Step>,
}

/// An unclassified response without the recipient and content that it may echo.
#[derive(Serialize)]
struct RedactedResponse {
    status: u16,
    headers: String,
    body: String,
}

#[derive(Serialize)]
pub struct ExplanationJson<'a> {
    requests: Vec<RequestJson<'a>>,
    #[serde(flatten)]
    row: RowJson<'a>,
    #[serde(flatten)]
    circumstances: &'a Circumstances,
    send_keys: Vec<Uuid>,
    standing: Vec<RichText>,
    #[serde(skip_serializing_if = "Option::is_none")]
    next_step: Option<&'a NextStep>,
    history: Vec<HistoryJson>,
    commands: Vec<String>,
    #[serde(skip_serializing_if = "Option::is_none")]
    content: Option<&'a Content>,
}

impl Explanation {
    #[nuncio_runtime::boxed]
    pub async fn read(
        ledger: &Ledger,
        names: &ConfiguredNames,
        row: Row,
        content: Option<Content>,
    ) -> Result<Self, LedgerError> {
        let gaps = ledger.gaps().await?;
        let requests = RequestList::read(ledger, &row).await?;
        let requests = requests.with_gaps(&row, gaps.iter().map(|it| it.gap));
        let awaits_spare = requests.has_pending();
        // Outages affect only notifications that are still to be processed.
        let outages = if row.due_at.is_some() || awaits_spare {
            Outages::read(ledger).await?
        } else {
            Outages::default()
        };
        let pauses = outages.pauses.iter().filter(|pause| match pause.part {
            PauseTarget::Provider if awaits_spare => {
                names.providers_of(&row.channel).contains(&pause.name)
            }
            _ if row.phase.is_final() && !awaits_spare => false,
            PauseTarget::Channel => pause.name == row.channel,
            PauseTarget::Provider => pause.name == row.provider,
        });
        let paused: Vec<RichText> = pauses.map(describe_pause_with_command).collect();
        let unclassified = match row.cause() {
            Some(Doubt::Unclassified)
                if !ledger.hides_content(ContentSource::Channel(&row.channel)) =>
            {
                ledger.last_unclassified(row.id).await?
            }
            _ => None,
        };
        let unread_answer = unclassified.map(|(response, content)| {
            let redact =
                |text: &str| redact_message(&sanitize(text, text.len()), &row.recipient, &content);
            RedactedResponse {
                status: response.status,
                headers: redact(&response.headers),
                body: redact(&response.body),
            }
        });
        let entries = ledger.suppression_of(Kind::of(&row.recipient), &row.recipient);
        let entries = match entries.await {
            // The rest is still useful without the list's secret.
            Err(LedgerError::WrongSuppressionSecret) => None,
            entries => Some(entries?),
        };
        let category = names.category_of(&row.channel);
        let orphaned = describe_missing_config(&row, names);
        let closed_provider = outages.provider(&row.provider).map(describe_provider);
        let over_budget_until = budget_delay(ledger, names, &row).await?;
        let is_held = orphaned.is_some()
            || closed_provider.is_some()
            || over_budget_until.is_some()
            || !paused.is_empty();
        let origin = ledger
            .content_origin(row.id, |content| simplifications(names, &row, content))
            .await?;
        let circumstances = Circumstances {
            message_id: message_id(names, &row, &origin),
            rendered_by: origin.rendered_by,
            simplified: origin.simplified,
            unread_answer,
            orphaned,
            resolver: resolver_delay(ledger, &names.channel_names(), &row).await?,
            worker: worker_delay(&row).filter(|_| !is_held),
            closed_provider,
            paused,
            suppressed: (entries.as_ref()).map(|all| all.iter().any(|entry| blocks(entry, None))),
            opted_out_of: (entries.iter().flatten())
                .filter(|entry| blocks(entry, category))
                .find_map(|entry| entry.category.clone()),
            over_budget_until,
            overtaken: entries.is_some() && is_overtaken(ledger, names, &row).await?,
            outside_send_window: planned_wait(&row) == Some(NotSent::OutsideWindow),
            reconcile: if requests.absence(&row).is_some() {
                Vec::new()
            } else {
                reconcile_commands(names, &row)
            },
        };
        Ok(Self {
            next_step: next_step::of_message(ledger, names, &row).await?,
            requests,
            history: ledger.history(row.id).await?,
            has_channel: names.channels.contains_key(&row.channel),
            precedes_gap: precedes_gap(row.settled_at, &gaps),
            row,
            content,
            circumstances,
        })
    }

    /// [`timeline::details`], an email's Message-ID and simplifications, and an event's rule.
    pub fn details(&self) -> Vec<(&'static str, RichText)> {
        let mut fields = timeline::details(&self.row, &self.requests, &self.history);
        let id = self.circumstances.message_id.clone();
        fields.extend(id.map(|id| ("Message-ID", id.into())));
        let changes = self.circumstances.simplified.iter();
        fields.extend(changes.map(|change| ("simplified", change.describe().into())));
        let rule = self.circumstances.rendered_by.as_ref().map(describe_rule);
        fields.extend(rule.map(|rule| ("rule", rule.into())));
        fields
    }

    /// One paragraph for each circumstance that applies.
    pub fn remarks(&self) -> Vec<RichText> {
        let all = &self.circumstances;
        let response = all.unread_answer.as_ref().map(|response| {
            let RedactedResponse { status, body, .. } = response;
            format!("No rule in the configuration matches this response: HTTP {status}\n  {body}")
        });
        let mut remarks = Vec::from_iter(response.map(RichText::verbatim));
        remarks.extend(
            all.orphaned
                .iter()
                .chain(&all.resolver)
                .map(|it| it.as_str().into()),
        );
        remarks.extend(all.worker.map(RichText::from));
        remarks.extend(all.closed_provider.iter().chain(&all.paused).cloned());
        remarks.extend((all.suppressed == Some(true)).then(|| SUPPRESSED.into()));
        remarks.extend(all.opted_out_of.as_deref().map(|category| {
            let category = format::name(category);
            text![
                format!("The recipient has opted out of the category {category}"),
                RichText::by_interface(
                    format!(": see `nuncio suppress show TO --category {category}`."),
                    ". Search for the recipient to see when and how."
                ),
            ]
        }));
        remarks.extend(all.over_budget_until.map(|at| {
            let at = RichText::ago(at, self.row.now);
            text![
                "The channel's `budget` is exhausted. Unless it is raised, nothing is sent until ",
                at,
                "."
            ]
        }));
        if all.overtaken {
            remarks.push("A newer message to its recipient has overtaken it (`latest_only`), so no further request is made.".into());
        }
        // Such a step reads the log of the last provider, but an earlier request may have gone to another.
        let reads_log = self
            .next_step
            .as_ref()
            .is_some_and(|step| step.kind != StepKind::Review);
        if reads_log && self.row.possible_duplicates == 0 {
            return remarks;
        }
        remarks.extend(all.reconcile.iter().map(|command| {
            text![
                "The provider's log may show it by now. Before you decide, ",
                RichText::by_interface(
                    format!("run `{command}`."),
                    "reconcile it: the runbook's task on parked messages shows how."
                ),
            ]
        }));
        remarks
    }

    pub fn json(&self) -> ExplanationJson<'_> {
        let row = &self.row;
        let actions = actions::actions(self);
        let mut row_json = RowJson::from(row);
        if self.content.is_some() {
            row_json.to.clone_from(&row.recipient);
        }
        ExplanationJson {
            requests: self.requests.json(),
            row: row_json,
            circumstances: &self.circumstances,
            send_keys: (1..=row.generation).map(|n| row.send_key(n)).collect(),
            standing: status_lines(row, &self.requests),
            next_step: self.next_step.as_ref(),
            history: (self.history.iter().map(|line| HistoryJson::new(line, row))).collect(),
            commands: actions.iter().filter_map(|one| one.command(row)).collect(),
            content: self.content.as_ref(),
        }
    }
}

fn default_sender<'a>(
    names: &'a ConfiguredNames,
    row: &Row,
    provider: &'a ProviderSettings,
) -> Option<&'a str> {
    match names.channels.get(&row.channel) {
        Some(channel) => provider.default_sender(&channel.overrides, channel.from.as_deref()),
        None => provider.from.as_deref(),
    }
}

/// The stored simplifications, and the changes to details that the row's provider needs.
fn simplifications(names: &ConfiguredNames, row: &Row, content: &Content) -> Vec<Simplification> {
    let stored = content.simplifications();
    let Some(provider) = names.providers.get(&row.provider) else {
        return stored.to_vec();
    };
    let default = default_sender(names, row, provider);
    provider
        .fit(Cow::Borrowed(content), stored, &row.recipient, default)
        .changes
}

/// The application's Message-ID, or else the one that nuncio writes for an SMTP relay. Other providers choose their own.
fn message_id(names: &ConfiguredNames, row: &Row, origin: &ContentOrigin) -> Option<String> {
    if row.content_erased || row.has_no_recipient() || Kind::of(&row.recipient) != Kind::Email {
        return None;
    }
    let id = origin.message_id.clone().or_else(|| {
        let provider = names.providers.get(&row.provider);
        let provider = provider.filter(|it| it.kind == "smtp")?;
        let default = default_sender(names, row, provider);
        let from = mailbox::effective_sender(origin.from.as_deref(), default)?;
        let (_, domain) = mailbox::split(from).1.rsplit_once('@')?;
        Some(format!("<{}@{domain}>", row.send_key(row.generation)))
    });
    id.map(|id| format::text(&id, &row.recipient))
}

pub fn describe_rule(RenderedBy { rule, language }: &RenderedBy) -> String {
    let rule = sanitize(rule, rule.len());
    if language.is_empty() {
        format!("{rule}, default language")
    } else {
        format!("{rule}, language {}", format::name(language))
    }
}
