//! Each notification at the end of a round: its journal, and what the ledger has about it.

use std::collections::BTreeSet;

use chrono::{DateTime, Utc};
use nuncio::domain::evidence::receipt::Delivery;
use nuncio::domain::message::identity::notification_of;
use nuncio::domain::phase::Phase;
use serde::{Deserialize, Serialize};
use sqlx::{AssertSqlSafe, FromRow};
use uuid::Uuid;

use super::history::CaseHistory;
use super::journal::{Fact, Millis, Timeline};
use super::stage::Stage;
use super::workload::{Message, Workload};

#[derive(Serialize, Deserialize)]
pub struct Outcome {
    pub message: Message,
    pub timeline: Timeline,
    pub row: RowState,
    /// The ledger's history lines. They explain a violation, and are not judged.
    pub ledger_history: Vec<(Millis, String)>,
}

#[derive(Debug, Default, Serialize, Deserialize)]
pub struct RowState {
    /// `None` if the ledger has no row.
    pub phase: Option<Phase>,
    /// It has no row, because its message was cancelled before it arrived. `phase` is the message's.
    pub is_cancelled_ahead: bool,
    pub delivery: Option<Delivery>,
    pub possible_duplicates: i32,
    /// `resend_absent` made its first resend.
    #[serde(default)]
    pub was_first_resent_on_absence: bool,
    pub is_on_stuck_list: bool,
    /// Also without a request, as when its worker was killed after the claim.
    pub was_in_doubt: bool,
    /// It started at another provider because of its recipient's previous request.
    pub is_diverted: bool,
    /// The requests that the ledger shows as accepted or possibly sent. `None` if it is forgotten.
    pub requests: Option<Vec<RecordedRequest>>,
    /// If it can serve as a control: when its response was stored.
    pub accepted_at: Option<Millis>,
    /// By `forget` or `keep_content`.
    pub is_erased: bool,
    /// The tables that still have what was erased.
    pub traces: Vec<String>,
}

#[derive(Clone, Debug, FromRow, Serialize, Deserialize)]
pub struct RecordedRequest {
    pub is_at_spare: bool,
    pub send_key: Uuid,
    pub is_accepted: bool,
}

#[derive(FromRow)]
struct Row {
    id: Uuid,
    phase: Phase,
    delivery: Option<Delivery>,
    possible_duplicates: i32,
    was_first_resent_on_absence: bool,
    was_in_doubt: bool,
    is_diverted: bool,
    is_control: bool,
    settled_at: Option<DateTime<Utc>>,
    is_forgotten: bool,
    is_erased: bool,
}

/// Whether the row under a message's key can have stopped copies from being inserted.
pub fn is_cancelled_ahead(phase: Phase, lacks_recipient: bool) -> bool {
    lacks_recipient && phase == Phase::Cancelled
}

/// The whole ledger at the end of a round.
pub struct LedgerDump {
    rows: Vec<Row>,
    requests: Vec<RecordedRequest>,
    history: Vec<(Uuid, DateTime<Utc>, String)>,
    stuck: Vec<String>,
    /// Every row of every table as text, with the table's name.
    lines: Vec<(String, String)>,
    /// The lines of log records that a reconciliation had not matched when the final stop interrupted it.
    unmatched_records: Vec<String>,
}

impl LedgerDump {
    pub async fn read(stage: &Stage<'_>) -> Self {
        let mut session = stage.world.database.session().await;
        let rows = sqlx::query_as(
            "select id, phase, delivery, possible_duplicates, settled_at,
                (select count(*) = 1 from provider_request where notification_id = n.id
                    and resent_absent_at is not null and outcome <> 'not_sent') as was_first_resent_on_absence,
                doubt_since is not null or exists (
                    select from history where notification_id = n.id and event = 'decision') as was_in_doubt,
                exists (select from recipient_message
                    where notification_id = n.id and diverted_to is not null) as is_diverted,
                settled_by is not distinct from 'answer' and recipient <> '' as is_control,
                recipient = '' as is_forgotten, recipient = '' or is_content_erased(content) as is_erased
             from notification n",
        );
        let rows = rows
            .fetch_all(&mut session)
            .await
            .expect("the ledger can be read");
        let requests = sqlx::query_as(
            "select r.provider <> e.channel as is_at_spare, send_key, outcome = 'accepted' as is_accepted
             from entry e, notification_requests(e.id) r where outcome in ('accepted', 'unknown')",
        );
        let requests = requests.fetch_all(&mut session).await;
        let history = sqlx::query_as(
            "select notification_id, at, format('attempt %s %s: %s', attempt, event, detail) from history order by id",
        );
        let history = history.fetch_all(&mut session).await;
        let select_all = sqlx::query_scalar::<_, String>(
            "select string_agg(format('select %L, t::text from %I t', tablename, tablename), ' union all ')
             from pg_tables where schemaname = current_schema()",
        );
        let select_all = select_all
            .fetch_one(&mut session)
            .await
            .expect("the catalog can be read");
        let unmatched =
            sqlx::query_scalar("select t::text from reconcile_record t where owner is null");
        let unmatched = unmatched.fetch_all(&mut session).await;
        let lines = sqlx::query_as(AssertSqlSafe(select_all)).fetch_all(&mut session);
        Self {
            rows,
            history: history.expect("the ledger can be read"),
            requests: requests.expect("the ledger can be read"),
            lines: lines.await.expect("the ledger can be read"),
            unmatched_records: unmatched.expect("the ledger can be read"),
            stuck: stage.list("--stuck", "id").await,
        }
    }

    pub fn case_history(&self, workload: &Workload) -> CaseHistory {
        let history = |id: Uuid| {
            let own = self.history.iter().filter(|(owner, ..)| *owner == id);
            own.map(|(_, at, line)| (workload.journal.offset(*at), line.clone()))
                .collect()
        };
        let messages = workload.messages.iter().enumerate();
        let outcomes = messages.map(|(index, message)| Outcome {
            message: message.clone(),
            timeline: workload.journal.timeline(index),
            row: self.state(workload, index).unwrap_or_default(),
            ledger_history: history(workload.id(index)),
        });
        CaseHistory {
            channel: workload.channel.clone(),
            case: workload.case.clone(),
            start: workload.journal.time(0).timestamp_millis(),
            outcomes: outcomes.collect(),
        }
    }

    fn row(&self, id: Uuid) -> Option<&Row> {
        self.rows.iter().find(|row| row.id == id)
    }

    fn state(&self, workload: &Workload, index: usize) -> Option<RowState> {
        let Some(row) = self.row(workload.id(index)) else {
            // Every recipient from SMTP gets a row, even after a cancellation.
            let message = self
                .row(workload.message_id(index))
                .filter(|_| !workload.case.has("smtp"))?;
            return is_cancelled_ahead(message.phase, message.is_forgotten).then(|| RowState {
                phase: Some(message.phase),
                is_cancelled_ahead: true,
                ..RowState::default()
            });
        };
        let offset = |time| workload.journal.offset(time);
        Some(RowState {
            phase: Some(row.phase),
            is_cancelled_ahead: false,
            delivery: row.delivery,
            possible_duplicates: row.possible_duplicates,
            was_first_resent_on_absence: row.was_first_resent_on_absence,
            is_on_stuck_list: self.stuck.contains(&row.id.to_string()),
            was_in_doubt: row.was_in_doubt,
            is_diverted: row.is_diverted,
            requests: (!row.is_forgotten).then(|| {
                let own = self
                    .requests
                    .iter()
                    .filter(|it| notification_of(it.send_key) == row.id);
                own.cloned().collect()
            }),
            accepted_at: row.settled_at.filter(|_| row.is_control).map(offset),
            is_erased: row.is_erased,
            traces: [
                self.traces(workload, index, row),
                self.traces_of_others(workload, index),
            ]
            .concat(),
        })
    }

    /// Searches a copy for the other recipients who were forgotten while it was final.
    fn traces_of_others(&self, workload: &Workload, index: usize) -> Vec<String> {
        let timeline = workload.journal.timeline(index);
        if !timeline.restores().is_empty() || timeline.first(&Fact::Reopening).is_some() {
            return Vec::new();
        }
        let (id, mut tables) = (workload.id(index).to_string(), Vec::new());
        for (_, fact) in &timeline.0 {
            if let Fact::OtherForgotten { recipient } = fact {
                let address = workload.address(*recipient);
                let found = self
                    .lines
                    .iter()
                    .filter(|(_, line)| has_id(line, &id) && contains(line, &address));
                tables.extend(found.map(|(table, _)| format!("{table} ({address})")));
            }
        }
        tables
    }

    /// Searches for an erased message's code, and after `forget` for its recipient. While another message has the same
    /// one, only lines with the notification's id count.
    fn traces(&self, workload: &Workload, index: usize, row: &Row) -> Vec<String> {
        let message = &workload.messages[index];
        // A key that was cancelled before its message arrived has no recipient either.
        let timeline = workload.journal.timeline(index);
        let was_forgotten = row.is_forgotten && timeline.first(&Fact::Forgetting).is_some();
        let (address, id) = (workload.address(message.recipient), row.id.to_string());
        let mut tables = BTreeSet::new();
        let mut search = |secret: &str, sharers: Vec<usize>, is_erased: fn(&Row) -> bool| {
            if !is_erased(row) {
                return;
            }
            // A copy that was open still shows its other recipients. `traces_of_others` covers the final ones.
            let copies = sharers.iter().flat_map(|index| workload.copies(*index));
            let others = copies.filter(|index| !sharers.contains(index));
            let others: Vec<_> = others.map(|index| workload.id(index).to_string()).collect();
            let is_for_another = |line: &str| others.iter().any(|id| has_id(line, id));
            let mut sharers = sharers
                .into_iter()
                .filter_map(|index| self.row(workload.id(index)));
            let is_gone = sharers.all(is_erased);
            for (table, line) in &self.lines {
                // A later message brings the name of a stream back, beside the id of its newest message.
                let is_own = has_id(line, &id) && table != "stream";
                // Only `forget` erases those.
                let is_exempt = !was_forgotten && self.unmatched_records.contains(line);
                if (is_gone && !is_for_another(line) || is_own)
                    && !is_exempt
                    && contains(line, secret)
                {
                    tables.insert(table.clone());
                }
            }
        };
        let same_code = workload.select(|other| other.code == message.code);
        search(&message.code, same_code, |row| row.is_erased);
        let same_recipient = workload.select(|other| other.recipient == message.recipient);
        search(&address, same_recipient, |row| row.is_forgotten);
        tables.into_iter().collect()
    }
}

/// Whether a row refers to a notification. The keys of later copies contain the first one's id, which does not count.
fn has_id(line: &str, id: &str) -> bool {
    let mut found = line.match_indices(id);
    found.any(|(at, _)| !line[..at].ends_with("copy:"))
}

/// Whether a row has a text, in a column of text or of bytes.
fn contains(line: &str, text: &str) -> bool {
    line.contains(text) || line.contains(&hex::encode(text))
}
