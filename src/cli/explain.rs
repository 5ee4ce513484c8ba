//! `nuncio explain`.

use std::collections::{BTreeMap, BTreeSet};

use clap::Args;
use comfy_table::{Table, presets};
use serde::Serialize;

use crate::cli::ViewerArg;
use crate::cli::exit::{DONE, NOT_FOUND};
use crate::cli::terminal::Terminal;
use nuncio_config::ConfiguredNames;
use nuncio_domain::message::identity::notification_id;
use nuncio_domain::message::notification::Content;
use nuncio_domain::phase::Phase;
use nuncio_health::explain::actions::actions;
use nuncio_health::explain::elsewhere::{Elsewhere, ElsewhereJson};
use nuncio_health::explain::timeline::timeline;
use nuncio_health::explain::{self, Explanation, ExplanationJson, describe_rule};
use nuncio_health::list::table_rows;
use nuncio_ledger::Ledger;
use nuncio_ledger::operator::pauses::PauseTarget;
use nuncio_ledger::query::row::{HistoryEntry, Row};
use nuncio_ledger::traffic::intake_refusals::DROPPED_EVENT;
use nuncio_ops::applications::{COPIES_MAY_BE_LOST, may_lack_copies};
use nuncio_ops::outages::{Outages, describe_pause_with_command};
use nuncio_ops::outcome::OutcomeSummary;
use nuncio_ops::queues::BrokerConfigLoader;
use nuncio_ops::requests::RequestList;
use nuncio_ops::restored::unrecorded_gap_warning;
use nuncio_ops::row_table::row_table_with;
use nuncio_ops::status_lines::status_lines;
use nuncio_ops::{OpsError, names};
use nuncio_output::rich_text::RichText;
use nuncio_output::table::indented;
use nuncio_output::{format, json};

/// Only this many of the newest send keys are listed.
const MAX_SEND_KEYS: usize = 5;

const BY_MESSAGE_ID: &str = "An email is not found by its Message-ID. Use its Idempotency-Key, or \
    `nuncio find RECIPIENT`. The id in the reply `250 queued as ID` is that of the first recipient's copy.\n";

/// Show one notification: its status, its history, and what you can do about it.
#[derive(Clone, Debug, Args)]
pub struct ExplainArgs {
    /// The notification's key, one of its send keys, or a provider's id for it.
    pub key: String,
    /// Its channel. [default: every channel that is configured or has open notifications]
    #[arg(long, value_name = "NAME")]
    pub channel: Option<String>,
    /// Also show the content and the recipient. The history records that you saw them.
    #[arg(long)]
    pub content: bool,
    #[command(flatten)]
    viewer: ViewerArg,
    /// Print JSON.
    #[arg(long)]
    pub json: bool,
}

#[derive(Serialize)]
struct ExplainOutput<'a> {
    notifications: Vec<ExplanationJson<'a>>,
    #[serde(skip_serializing_if = "Option::is_none")]
    elsewhere: Option<ElsewhereJson<'a>>,
    #[serde(skip_serializing_if = "Option::is_none")]
    warning: Option<&'a str>,
}

/// Explains every notification with this key. If there is none, says where else the message may be and exits with
/// [`NOT_FOUND`].
///
/// # Errors
/// When `--content` lacks a valid name, or the ledger or the terminal fails.
pub async fn run(
    ledger: &Ledger,
    names: &ConfiguredNames,
    config: BrokerConfigLoader<'_>,
    args: &ExplainArgs,
    terminal: &mut Terminal<'_>,
) -> Result<u8, OpsError> {
    let channel = args.channel.as_deref();
    let unrecorded_gap = unrecorded_gap_warning(ledger).await?;
    let mut rows = explain::rows(ledger, names, &args.key, channel).await?;
    if rows.is_empty() {
        rows = ledger
            .rows_by_id(ledger.find_by_provider_id(&args.key).await?)
            .await?;
        rows.retain(|row| channel.is_none_or(|name| name == row.channel));
    }
    let warning = unrecorded_gap.or(gap_warning(ledger, &args.key, &rows).await?);
    let note = warning.map(|warning| format!("Note: {warning}.\n"));
    let summaries = match args.json || args.content {
        true => Vec::new(),
        false => summarize_messages(ledger, &mut rows).await?,
    };
    let mut found = Vec::new();
    for row in rows {
        let content = match args.content {
            true => {
                let by = args.viewer.name("--content")?;
                ledger.reveal(row.id, &by).await?
            }
            false => None,
        };
        found.push(Explanation::read(ledger, names, row, content).await?);
    }
    if !found.is_empty() || !summaries.is_empty() {
        terminal.print(&match args.json {
            true => json::print(&ExplainOutput {
                notifications: found.iter().map(Explanation::json).collect(),
                elsewhere: None,
                warning,
            }),
            false => {
                let explanations = found.iter().map(render).chain(summaries);
                Vec::from_iter(note.into_iter().chain(explanations)).join("\n")
            }
        })?;
        return Ok(DONE);
    }
    names::require_exist(ledger, names, channel, None).await?;
    let configured = names.channels.keys().map(String::as_str);
    let channels = channel.map_or(configured.collect(), |name| vec![name]);
    let elsewhere = Elsewhere::read(ledger, names, config, &args.key, &channels).await?;
    if args.json {
        terminal.print_json(&ExplainOutput {
            notifications: Vec::new(),
            elsewhere: Some(elsewhere.json()),
            warning,
        })?;
        return Ok(NOT_FOUND);
    }
    terminal.print(&not_found(&args.key, &channels))?;
    terminal.print(&note.unwrap_or_default())?;
    // Mail libraries report a Message-ID with or without its angle brackets.
    if args.key.contains('@') {
        terminal.print(BY_MESSAGE_ID)?;
        if args.key.starts_with('<') && elsewhere.quarantine.with_key.is_empty() {
            return Ok(NOT_FOUND);
        }
        terminal.print("If this is a key:\n")?;
    }
    terminal.print(&render_elsewhere(&elsewhere))?;
    for pause in Outages::read(ledger).await?.pauses {
        if pause.part == PauseTarget::Channel && channels.contains(&&*pause.name) {
            terminal.print(&format!("{}\n", describe_pause_with_command(&pause)))?;
        }
    }
    Ok(NOT_FOUND)
}

/// Warns if the message with this key seems cancelled, but may have been sent.
async fn gap_warning(
    ledger: &Ledger,
    key: &str,
    rows: &[Row],
) -> Result<Option<&'static str>, OpsError> {
    let copies = rows
        .iter()
        .filter(|row| row.message_key.as_deref() == Some(key));
    for channel in copies.map(|row| &row.channel).collect::<BTreeSet<_>>() {
        let copies: Vec<&Row> = rows.iter().filter(|row| row.channel == *channel).collect();
        if copies.iter().all(|row| row.phase == Phase::Cancelled)
            && may_lack_copies(ledger, notification_id(channel, key), copies).await?
        {
            return Ok(Some(COPIES_MAY_BE_LOST));
        }
    }
    Ok(None)
}

/// Removes the copies of each message that has several, and renders one line for each.
async fn summarize_messages(ledger: &Ledger, rows: &mut Vec<Row>) -> Result<Vec<String>, OpsError> {
    let messages = rows
        .iter()
        .filter_map(|row| Some((row.channel.clone(), row.message_key.clone()?)));
    let mut summaries = Vec::new();
    for (channel, key) in messages.collect::<BTreeMap<_, _>>() {
        let is_copy = |row: &Row| row.channel == channel;
        if rows.iter().filter(|row| is_copy(row)).count() < 2 {
            continue;
        }
        let copies: Vec<Row> = rows.extract_if(.., |row| is_copy(row)).collect();
        let ids: Vec<_> = copies.iter().map(|row| row.id).collect();
        let requests = ledger.requests(&ids).await?;
        let mut counts: BTreeMap<&str, usize> = BTreeMap::new();
        for row in &copies {
            let own = RequestList::new(row, requests.get(&row.id).cloned().unwrap_or_default());
            *counts
                .entry(OutcomeSummary::of(row, &own).label)
                .or_default() += 1;
        }
        let counts: Vec<_> = counts
            .iter()
            .map(|(label, count)| format!("{count} {}", label.to_lowercase()))
            .collect();
        let rule = ledger
            .content_origin(copies[0].id, |_| Vec::new())
            .await?
            .rendered_by;
        let mut origin = rule.map_or(String::new(), |it| {
            format!("  rule  {}\n", describe_rule(&it))
        });
        for line in ledger.history(notification_id(&channel, &key)).await? {
            if line.event == DROPPED_EVENT {
                origin += &format!("  dropped  {}\n", line.detail);
            }
        }
        summaries.push(format!(
            "{} on {}: {} copies ({})\n{origin}\n{}\nFor one copy's details: nuncio explain KEY\n",
            format::key(&key),
            format::name(&channel),
            copies.len(),
            counts.join(", "),
            indented(&row_table_with(
                &table_rows(&copies, &[], false),
                &requests,
                false
            )),
        ));
    }
    Ok(summaries)
}

fn render(explanation: &Explanation) -> String {
    let row = &explanation.row;
    let mut text = render_details(
        row,
        &explanation.requests,
        explanation.details(),
        &explanation.history,
        explanation.content.as_ref(),
    );
    for remark in explanation.remarks() {
        text += &format!("\n{remark}\n");
    }
    if let Some(step) = &explanation.next_step {
        text += &format!("\n{}", step.render());
    }
    text += "\nWhat you can do\n";
    for action in actions(explanation) {
        text += &format!("  {}\n", action.description);
        text.extend(
            action
                .command(row)
                .map(|command| format!("    {command}\n")),
        );
    }
    text
}

/// Renders details, status and history for a terminal. With `content`, the recipient is shown unmasked.
pub(super) fn render_details(
    row: &Row,
    requests: &RequestList,
    details: Vec<(&str, RichText)>,
    lines: &[HistoryEntry],
    content: Option<&Content>,
) -> String {
    let (key, channel) = (format::key(&row.key), format::name(&row.channel));
    let mut text = format!("{key} on {channel}\n");
    let mut field = |label: &str, value: String| text += &format!("  {label:<13} {value}\n");
    for line in requests.lines(row) {
        field("request", line.to_string());
    }
    let recipient = content.map(|_| format::name(&row.recipient));
    field(
        "to",
        recipient.unwrap_or_else(|| format::mask(&row.recipient)),
    );
    for (label, value) in details {
        field(label, value.to_string());
    }
    for generation in (1..=row.generation).rev().take(MAX_SEND_KEYS) {
        let note = match generation {
            1 if row.generation == 1 => "",
            1 => " (the first; also the id in the ledger)",
            _ if generation == row.generation => " (in use)",
            _ => "",
        };
        field("send key", format!("{}{note}", row.send_key(generation)));
    }
    if let Some(content) = content {
        let extended = content.extended.iter().flat_map(|more| more.labelled());
        let extended = extended.map(|(label, value)| (label, Some(value)));
        let mut parts: Vec<_> = content.fields().chain(extended).collect();
        // The subject and the bodies come last.
        parts.sort_by_key(|(name, _)| {
            ["subject", "text", "html", "calendar"]
                .iter()
                .position(|n| n == name)
        });
        for (label, part) in parts {
            // Quoted, so that a multi-line message cannot look like several fields.
            (part.iter()).for_each(|part| field(label, format!("{part:?}")));
        }
        for one in &content.attachments {
            let (name, size) = (&one.filename, one.size);
            field(
                "attachment",
                format!("{name:?}, {}, {size} bytes", one.sent_type()),
            );
        }
        for (name, value) in content.headers.iter() {
            field("header", format!("{name}: {value}"));
        }
        for (name, value) in content.metadata.iter() {
            field("metadata", format!("{name:?} = {value:?}"));
        }
    }
    text += "\nStatus\n";
    text.extend(
        status_lines(row, requests)
            .iter()
            .map(|line| format!("  {line}\n")),
    );
    let mut table = Table::new();
    table.load_style(presets::NOTHING);
    for entry in timeline(row, requests, lines) {
        let at = format::time(entry.at, row.now);
        table.add_row([at, entry.actor, entry.description.to_string()]);
    }
    let now = row.now.format("%Y-%m-%d %H:%M:%S");
    format!("{text}\nHistory (UTC; now {now})\n{}", indented(&table))
}

/// Names the channels that were searched, so that a wrong one is easy to spot.
pub(super) fn not_found(key: &str, channels: &[&str]) -> String {
    let channels: Vec<String> = channels.iter().map(|name| format::name(name)).collect();
    let (key, channels) = (format::key(key), channels.join(", "));
    format!(
        "No notification with the key or id {key} on {channels}. Keys must match byte for byte.\n"
    )
}

fn render_elsewhere(elsewhere: &Elsewhere) -> String {
    let (queues, quarantine) = (&elsewhere.queues, &elsewhere.quarantine);
    let mut places = String::new();
    for queue in &queues.queues {
        if let count @ 1.. = queue.own.messages {
            let (name, count) = (format::name(&queue.own.queue), format::number(count));
            places += &format!("- still in the queue {name} ({count} waiting)\n");
        }
        if let Some(dead) = &queue.dead
            && let count @ 1.. = dead.messages
        {
            let (name, count) = (format::name(&dead.queue), format::number(count));
            let channel = format::name(&dead.channel);
            places += &format!(
                "- in the dead-letter queue {name} ({count} waiting): nuncio redrive --channel {channel}\n"
            );
        }
    }
    if quarantine.with_key.is_empty() && quarantine.held > 0 {
        let count = format::number(quarantine.held);
        places += &format!("- in quarantine ({count} held): nuncio quarantine list\n");
    }
    for channel in &elsewhere.channels_with_skip_rules {
        let channel = format::name(channel);
        places += &format!(
            "- skipped by a rule, which leaves no record: nuncio preview --channel {channel} --message EVENT.json\n"
        );
    }
    let mut text = String::new();
    for (id, reason) in &quarantine.with_key {
        let reason = format::name(reason);
        text += &format!(
            "A message with this key is in quarantine ({reason}): nuncio quarantine show {id}\n"
        );
    }
    if !places.is_empty() {
        text += &format!("It may be\n{places}or it has not arrived, or was pruned.\n");
    } else if text.is_empty() {
        text += match queues.error {
            None if queues.is_without_broker() => {
                "The quarantine is empty and no broker is configured: it has not arrived, or was pruned.\n"
            }
            None if queues.unmeasured().is_empty() => {
                "The queues and the quarantine are empty: it has not arrived, or was pruned.\n"
            }
            Some(_) | None => "It has not arrived, or was pruned.\n",
        };
    }
    text.extend(queues.describe_unmeasured());
    if let Some(error) = &queues.error {
        text += &format!("It may also be in a queue, but RabbitMQ could not be queried: {error}\n");
    }
    text
}
