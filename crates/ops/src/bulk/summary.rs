//! Describes a plan for the operator: counts by cause and minute, examples, and the risk of duplicates.

use std::cmp::Reverse;
use std::collections::BTreeMap;

use chrono::{DateTime, DurationRound as _, TimeDelta, Utc};
use serde::Serialize;

use super::{BulkPlan, PlannedChange, ProofReport, RestAction};
use crate::decision::{FAILED_RESEND_WARNING, Remedy};
use crate::resend::LIST_UNREAD;
use crate::row_table::row_table;
use nuncio_domain::phase::Phase;
use nuncio_domain::recipient::country;
use nuncio_domain::send::outcome::Doubt;
use nuncio_import::field::Field;
use nuncio_ledger::operator::decisions::Action;
use nuncio_ledger::query::row::Row;
use nuncio_output::rich_text::{RichText, text};
use nuncio_output::table::{indented, table};
use nuncio_output::{agree, format, plural};

/// Example notifications in the description.
const SAMPLES: usize = 3;

const MAX_GROUPS: usize = 12;

#[derive(Serialize)]
pub struct PlanGroup {
    since: DateTime<Utc>,
    why: &'static str,
    provider: String,
    decision: &'static str,
    count: usize,
}

impl BulkPlan {
    /// The text that precedes the confirmation prompt.
    pub fn render(&self) -> String {
        let mut text = String::new();
        for (reason, count) in self.refusals(Remedy::flag) {
            text += &format!("Skipping {count}: {reason}\n");
        }
        if !self.has_effect() && self.file.as_ref().is_some_and(ProofReport::is_unproven) {
            text += "Nothing can be changed yet, because the log cannot be proved current.\n";
        } else if !self.has_effect() {
            text += "No notifications to change.\n";
        } else if !self.changes.is_empty() {
            text += &indented(&self.group_table());
            text += "\nFor example:\n";
            // Resends and closes first: they carry the risk.
            let mut samples: Vec<&PlannedChange> = self.changes.iter().collect();
            samples.sort_by_key(|change| change.action == Action::Sent);
            let samples = samples.iter().take(SAMPLES);
            let samples: Vec<Row> = samples.map(|change| change.row.clone()).collect();
            let in_doubt = samples.iter().all(|row| row.in_doubt_since().is_some());
            text += &indented(&row_table(&samples, in_doubt));
        }
        if let Some(file) = &self.file {
            text += &format!("\n{}", file.render(self.now));
            text += &format!("\n{}\n", self.summary(file));
            if file.can_trust {
                text += "To trust the log instead, add --proof-complete. If it is behind, each resend is a duplicate.\n";
            }
        }
        for (provider, evidence) in &self.evidence {
            let provider = format::name(provider);
            text += &format!("\nEvidence available from {provider}: {evidence}.");
        }
        let has_found = self.gap.as_ref().is_some_and(|it| it.found > 0);
        if self.has_effect() || has_found || !self.quarantined.shared.is_empty() {
            text += &format!("\n{}\n", self.consequence());
        }
        text
    }

    /// The changes counted by minute, cause, provider and action. Causes are named by `label`.
    pub fn groups(&self, label: fn(Doubt) -> &'static str) -> Vec<PlanGroup> {
        let mut counts = BTreeMap::<_, usize>::new();
        for PlannedChange { row, action, .. } in &self.changes {
            let since = row.in_doubt_since().unwrap_or(row.accepted_at);
            let minute = since.duration_trunc(TimeDelta::minutes(1)).unwrap_or(since);
            let why = row.cause().map_or(row.phase.as_str(), label);
            *counts
                .entry((minute, why, &*row.provider, *action))
                .or_default() += 1;
        }
        let groups = counts
            .into_iter()
            .map(|((since, why, provider, action), count)| PlanGroup {
                since,
                why,
                provider: format::name(provider),
                decision: action.as_str(),
                count,
            });
        groups.collect()
    }

    fn group_table(&self) -> comfy_table::Table {
        const HEADER: [&str; 4] = ["SINCE (UTC)", "CAUSE", "PROVIDER", "NOTIFICATIONS"];
        let [since, cause, provider, count] = HEADER;
        let has_decisions = self.file.is_some() || self.gap.is_some();
        let mut table = if has_decisions {
            table([since, cause, provider, count, "DECISION"])
        } else {
            table(HEADER)
        };
        let groups = self.groups(Doubt::as_str);
        for group in groups.iter().take(MAX_GROUPS) {
            let (since, count) = (format::time(group.since, self.now), group.count.to_string());
            let decision = has_decisions.then_some(group.decision);
            table.add_row(
                [&*since, group.why, &group.provider, &count]
                    .into_iter()
                    .chain(decision),
            );
        }
        if groups.len() > MAX_GROUPS {
            table.add_row([format!("and {} more", groups.len() - MAX_GROUPS)]);
        }
        // The number that `--expect` needs.
        if groups.len() > 1 {
            table.add_row(["total", "", "", &self.changes.len().to_string()]);
        }
        table
    }

    /// "639 sent, 160 to resend, 1 newer than the file: untouched, 0 unmatched".
    pub fn summary(&self, file: &ProofReport) -> String {
        let mut parts = vec![format!("{} sent", self.count(Action::Sent))];
        parts.push(match file.rest {
            RestAction::Resend => format!("{} to resend", self.count(Action::Resend)),
            RestAction::Close => format!("{} closed", self.count(Action::Close)),
            RestAction::Leave => format!("{} left as they are", file.failed + file.absent),
        });
        if file.blocked > 0 && file.rest != RestAction::Close {
            parts.push(format!("{} closed", self.count(Action::Close)));
        }
        let [newer, older] =
            ["newer", "older"].map(|age| format!("{age} than the {}", file.noun()));
        let untouched = [
            (file.newer, &*newer),
            (file.older, &*older),
            (file.behind_last_line, "after its last line"),
            (file.unverified, "not in a file of failures only"),
            (file.unclear.len(), "unclear"),
        ];
        let untouched = untouched.iter().filter(|(count, _)| *count > 0);
        parts.extend(untouched.map(|(count, why)| format!("{count} {why}: untouched")));
        parts.push(format!("{} unmatched", file.unmatched_lines.len()));
        parts.join(", ")
    }

    /// The effect on recipients, and what could not be checked.
    pub fn consequence(&self) -> String {
        let mut parts = vec![self.effect()];
        let is_mixed =
            self.resends_failed() && self.changes.iter().any(|it| it.row.phase == Phase::Sent);
        if is_mixed {
            parts = vec![format!(
                "Some were not sent, and the provider reports the others as not delivered. Any that did arrive will be duplicated. {FAILED_RESEND_WARNING}"
            )];
        }
        parts.extend(self.count_failures("Reasons", |row| {
            row.error_code.as_deref().or(row.reason.as_deref())
        }));
        parts.extend(self.count_failures("Countries", |row| country::of(&row.recipient)));
        if let count @ 1.. = self.in_flight.len() {
            parts.push(format!(
                "{count} in flight may still be sent, but will not be retried or resent."
            ));
        }
        if let count @ 1.. = self.future_resends.len() {
            let text = agree(
                count,
                "is already sent has no final receipt. It will not be resent if its",
                "are already sent have no final receipt. They will not be resent if their",
            );
            parts.push(format!("{count} that {text} delivery fails."));
        }
        let search = self.resend_search.as_ref();
        if let count @ 1.. = self.ended.len() + self.found_ended {
            parts.push(format!(
                "{count} that {} failed, suppressed or undelivered can no longer be resent afterwards.",
                agree(count, "is", "are")
            ));
        } else if search.is_some_and(|it| it.finds_ended) {
            parts.push("Matching notifications that are failed, suppressed or undelivered can no longer be resent afterwards.".to_owned());
        }
        if self.in_broker > 0 {
            parts.push(format!(
                "RabbitMQ holds {}. Those that match will be taken out and cancelled, and the others stay.",
                plural(self.in_broker, "message")
            ));
        }
        parts.extend(self.warning.clone());
        if search.is_some_and(|it| !it.skips_future_resends) {
            parts.push("Matching notifications that are already sent will not be resent if their delivery fails.".to_owned());
        }
        if self.has_paused_resends {
            parts.push(
                "The channel is paused, so its resends go out when the pause ends.".to_owned(),
            );
        }
        parts.extend(self.quarantined.describe());
        if let Some(first) = self.unknown_keys.first() {
            let keys = plural(self.unknown_keys.len(), "unknown key");
            parts.push(format!(
                "{keys}, such as {}, will be cancelled in advance: nothing that arrives under such a key is sent.",
                format::key(first)
            ));
        }
        parts.extend(self.is_list_unread.then(|| LIST_UNREAD.to_owned()));
        parts.join(" ").trim_start().to_owned()
    }

    /// "Countries: GB (12), FR (1).", for the failed notifications that are resent. `None` if none has a value.
    fn count_failures(&self, title: &str, value: fn(&Row) -> Option<&str>) -> Option<String> {
        let mut counts = BTreeMap::<_, usize>::new();
        for PlannedChange { row, action, .. } in &self.changes {
            if let (Phase::Failed, Action::Resend, Some(value)) = (row.phase, action, value(row)) {
                *counts.entry(value).or_default() += 1;
            }
        }
        let mut counts = Vec::from_iter(counts);
        counts.sort_by_key(|(_, count)| Reverse(*count));
        let named = counts.iter().take(MAX_GROUPS);
        let mut parts = Vec::from_iter(
            named.map(|(value, count)| format!("{} ({count})", format::name(value))),
        );
        if counts.len() > MAX_GROUPS {
            parts.push(format!("and {} more", counts.len() - MAX_GROUPS));
        }
        (!parts.is_empty()).then(|| format!("{title}: {}.", parts.join(", ")))
    }

    fn effect(&self) -> String {
        if let Some(gap) = &self.gap {
            return self.describe_gap(gap);
        }
        let again = self.count(Action::Resend);
        let count = self.changes.len();
        let has_sent = |phase| self.changes.iter().any(|change| change.row.phase == phase);
        if let Some(file) = &self.file {
            let (noun, recipients_get) = (file.noun(), recipients_get(again));
            return match (again, file.failed) {
                (0, _) => "No recipient gets a duplicate.".to_owned(),
                (_, failed) if failed == again => {
                    format!("{recipients_get} a message that the {noun} reports as not delivered.")
                }
                _ if file.is_trusted => format!(
                    "You are trusting the log without proof that it is current: if it is behind, up to {recipients_get} a duplicate."
                ),
                _ => format!(
                    "{} of these {} missing from the {noun}, although it covers their period: if it is wrong, up to \
                     {recipients_get} a duplicate.",
                    file.absent.min(again),
                    agree(file.absent.min(again), "is", "are")
                ),
            };
        }
        match self.changes.first().map(|change| change.action) {
            Some(Action::Resend) if has_sent(Phase::Sent) => {
                "The provider accepted these, and reports them as not delivered. Any that did arrive will be duplicated."
                    .to_owned()
            }
            Some(Action::Resend) if self.resends_failed() => FAILED_RESEND_WARNING.to_owned(),
            Some(Action::Resend) => {
                format!("These may have been sent: up to {} a duplicate.", recipients_get(count))
            }
            Some(Action::Cancel) => {
                let doubtful = self.changes.iter().filter(|it| it.row.in_doubt_since().is_some() || it.row.phase == Phase::Sent);
                match doubtful.count() {
                    0 => "These will not be sent.".to_owned(),
                    some => format!("These will not be sent; {some} of them may have been sent before."),
                }
            }
            Some(Action::Close) => "These may have been sent. They will not be sent again.".to_owned(),
            Some(Action::Sent) => "These will count as sent, and will not be sent again.".to_owned(),
            Some(Action::LiftBounces) => {
                "Their recipients get messages again, unless they opted out, complained or were added manually. Releases up to 0d731e0 did not record an opt-out or manual entry that followed the bounce. Nothing is resent yet."
                    .to_owned()
            }
            None => String::new(),
        }
    }

    /// The confirmation question.
    pub fn question(&self) -> String {
        self.action_label() + "?"
    }

    /// What confirming does, for a button.
    pub fn action_label(&self) -> String {
        let count = |action| Some(self.count(action)).filter(|count| *count > 0);
        let ended = self.ended.len() + self.found_ended;
        let parts = [
            count(Action::Sent)
                .map(|count| format!("mark {} as sent", plural(count, "notification"))),
            count(Action::Resend)
                .map(|count| format!("send {} again", plural(count, "notification"))),
            count(Action::Close).map(|count| format!("close {}", plural(count, "notification"))),
            count(Action::Cancel).map(|count| format!("cancel {}", plural(count, "notification"))),
            count(Action::LiftBounces).map(|count| format!("lift {}", plural(count, "bounce"))),
            (self.opt_outs() > 0).then(|| format!("record {}", plural(self.opt_outs(), "opt-out"))),
            (!self.in_flight.is_empty())
                .then(|| format!("stop the retries of {} in flight", self.in_flight.len())),
            (!self.future_resends.is_empty()).then(|| {
                format!(
                    "stop the resends of {}",
                    plural(self.future_resends.len(), "sent notification")
                )
            }),
            (ended > 0).then(|| {
                format!(
                    "prevent the resend of {}",
                    plural(ended, "ended notification")
                )
            }),
            (self.in_broker > 0)
                .then(|| format!("cancel the matches among {} in RabbitMQ", self.in_broker)),
            (!self.unknown_keys.is_empty()).then(|| {
                let keys = plural(self.unknown_keys.len(), "unknown key");
                format!("cancel {keys} in advance")
            }),
            (!self.quarantined.ids.is_empty())
                .then(|| format!("drop {} from quarantine", self.quarantined.ids.len())),
        ];
        let parts: Vec<String> = parts.into_iter().flatten().collect();
        let mut label = parts.join(" and ");
        if let Some(initial) = label.get_mut(..1) {
            initial.make_ascii_uppercase();
        }
        label
    }
}

/// "1 recipient gets", "2 recipients get".
fn recipients_get(count: usize) -> String {
    let verb = agree(count, "gets", "get");
    format!("{} {verb}", plural(count, "recipient"))
}

impl ProofReport {
    pub fn render(&self, now: DateTime<Utc>) -> RichText {
        let time = |at| RichText::time(at, now);
        let period = (self.times)
            .map(|(first, last)| text![", from ", time(first), " to ", time(last), " (UTC)"]);
        let mut text = RichText::default();
        if !self.is_listing {
            text = text.then(". Read: ");
            for (index, column) in self.read.iter().enumerate() {
                text = text.then(text![if index > 0 { "; " } else { "" }, column.clone()]);
            }
        }
        text = text.then(".\n");
        if self.inbound > 0 {
            text = text.then(format!(
                "Inbound lines and automatic replies skipped: {}.\n",
                self.inbound
            ));
        }
        if self.controls > 0 {
            text = text.then(format!(
                "It lists the {} in the period that it covers.\n",
                plural(self.controls, "confirmed notification")
            ));
        }
        if !self.others.is_empty() {
            let others = self
                .others
                .iter()
                .map(|(phase, count)| format!("{count} {phase}"));
            let others: Vec<String> = others.collect();
            text = text.then(format!(
                "It also lists notifications outside this decision: {}.\n",
                others.join(", ")
            ));
        }
        if let count @ 1.. = self.blocked {
            text = text.then(format!(
                "{count} were refused because of an opt-out or a filter. They are closed, and never resent.\n"
            ));
        }
        if let count @ 1.. = self.undelivered {
            text = text.then(text![
                format!("{count} were accepted and did not arrive. "),
                "They are marked as sent and undelivered, so a later ",
                Field::Rest,
                " skips them, and the channel's `resend` setting applies.\n"
            ]);
        }
        if let count @ 1.. = self.opt_outs.len() {
            text = text.then(format!(
                "The recipients of {count} have opted out, and are put on the suppression list.\n"
            ));
        }
        if let count @ 1.. = self.other_opt_outs {
            text = text.then(text![
                format!("It has {count} opt-outs that are not recorded, "),
                "because they match no notification or sender of yours, ",
                "or because the file's provider is unknown: name it with ",
                Field::Provider,
                "\n"
            ]);
        }
        if !self.sent_twice.is_empty() {
            text = text.then(format!(
                "It lists {} notifications more than once: they were sent twice.\n",
                self.sent_twice.len()
            ));
        }
        if self.is_listing && !self.unclear.is_empty() {
            let count = self.unclear.len();
            text = text.then(format!(
                "{count} are unclear: a record may be about them, or about another message to the same recipient.\n"
            ));
        } else if !self.unclear.is_empty() {
            text = text.then(text![
                format!("{} are unclear: ", self.unclear.len()),
                "a line may be about them, or about another message to the same recipient, ",
                "or its error code is unreadable. If the file's times are off, use ",
                Field::Zone,
                " or ",
                Field::Tolerance,
                "; to ignore its text, subject or sender, use an option such as ",
                Field::Column,
                " text=none.\n"
            ]);
        }
        if let Some(why) = &self.without_times {
            text = text.then(text![
                "Some lines can only be matched by recipient and time, which is not possible: ",
                why.clone(),
                ".\n"
            ]);
        }
        let lines = format!("The {} has {} message records", self.noun(), self.lines);
        let mut text = text![lines, period.unwrap_or_default(), text];
        let skips_newer = self.newer > 0 && self.rest != RestAction::Leave;
        if let Some(at) = self.settles_at {
            let wait = format::span(at - now);
            text = text![
                text,
                "What the log lacks can be decided once it has settled: try again at ",
                time(at),
                format!(" (UTC), in {wait}.\n")
            ];
        } else if skips_newer && self.is_listing {
            let (count, provider) = (self.newer, format::name(&self.provider));
            let why = if self.can_trust {
                format!(
                    "{provider} has accepted no message since. Publish any message through it, and try again"
                )
            } else {
                format!(
                    "it does not show the messages that {provider} has accepted since. It may be behind, so try again later"
                )
            };
            text = text.then(format!(
                "The log lacks {count}, but cannot be proved current: {why}.\n"
            ));
        } else if let Some(until) = self.until.filter(|_| skips_newer) {
            let why = " (UTC) count as newer: the provider may not have logged them yet when the file was created.\n";
            text = text![text, "Requests after ", time(until), why];
        }
        if skips_newer && self.is_guessed {
            text = text.then(text![
                "The time of its last line is taken as its creation time. ",
                "If it was created later, give ",
                Field::Made,
                ", and fewer count as newer.\n"
            ]);
        }
        text
    }
}
