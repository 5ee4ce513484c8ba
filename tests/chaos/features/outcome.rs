//! Each notification at the end of a round: its journal, and what the ledger has about it.

use std::collections::BTreeSet;
use std::ops::Range;

use chrono::{DateTime, Utc};
use nuncio::domain::phase::Phase;
use sqlx::{AssertSqlSafe, FromRow};
use uuid::Uuid;

use super::journal::{Millis, Timeline};
use super::stage::Stage;
use super::workload::{Message, Workload};

pub struct Outcome {
    pub message: Message,
    pub timeline: Timeline,
    pub row: RowState,
}

#[derive(Debug, Default)]
pub struct RowState {
    /// `None` if the ledger has no row.
    pub phase: Option<Phase>,
    pub possible_duplicates: i32,
    pub is_on_stuck_list: bool,
    /// Also without a request, as when its worker was killed after the claim.
    pub was_in_doubt: bool,
    /// If it can serve as a control: from its first claim until its response was stored.
    pub accepted: Option<Range<Millis>>,
    /// By `forget` or `keep_content`.
    pub is_erased: bool,
    /// The tables that still have what was erased.
    pub traces: Vec<String>,
}

#[derive(FromRow)]
struct Row {
    id: Uuid,
    phase: Phase,
    possible_duplicates: i32,
    was_in_doubt: bool,
    is_control: bool,
    first_request_at: Option<DateTime<Utc>>,
    settled_at: Option<DateTime<Utc>>,
    is_forgotten: bool,
    is_erased: bool,
}

/// The whole ledger at the end of a round.
pub struct LedgerDump {
    rows: Vec<Row>,
    stuck: Vec<String>,
    /// Every row of every table as text, with the table's name.
    lines: Vec<(String, String)>,
}

impl LedgerDump {
    pub async fn read(stage: &Stage<'_>) -> Self {
        let mut session = stage.world.database.session().await;
        let rows = sqlx::query_as(
            "select id, phase, possible_duplicates, first_request_at, settled_at,
                doubt_since is not null or exists (
                    select from history where notification_id = n.id and event = 'decision') as was_in_doubt,
                settled_by is not distinct from 'answer' and recipient <> '' as is_control,
                recipient = '' as is_forgotten, recipient = '' or is_content_erased(content) as is_erased
             from notification n",
        );
        let rows = rows
            .fetch_all(&mut session)
            .await
            .expect("the ledger can be read");
        let select_all = sqlx::query_scalar::<_, String>(
            "select string_agg(format('select %L, t::text from %I t', tablename, tablename), ' union all ')
             from pg_tables where schemaname = current_schema()",
        );
        let select_all = select_all
            .fetch_one(&mut session)
            .await
            .expect("the catalog can be read");
        let lines = sqlx::query_as(AssertSqlSafe(select_all)).fetch_all(&mut session);
        Self {
            rows,
            lines: lines.await.expect("the ledger can be read"),
            stuck: stage.list("--stuck", "id").await,
        }
    }

    pub fn outcomes(&self, workload: &Workload) -> Vec<Outcome> {
        let messages = workload.messages.iter().enumerate();
        let outcomes = messages.map(|(index, message)| Outcome {
            message: message.clone(),
            timeline: workload.journal.timeline(index),
            row: self.state(workload, index).unwrap_or_default(),
        });
        outcomes.collect()
    }

    fn row(&self, id: Uuid) -> Option<&Row> {
        self.rows.iter().find(|row| row.id == id)
    }

    fn state(&self, workload: &Workload, index: usize) -> Option<RowState> {
        let row = self.row(workload.id(index))?;
        let period = row
            .first_request_at
            .zip(row.settled_at)
            .filter(|_| row.is_control);
        let offset = |time| workload.journal.offset(time);
        Some(RowState {
            phase: Some(row.phase),
            possible_duplicates: row.possible_duplicates,
            is_on_stuck_list: self.stuck.contains(&row.id.to_string()),
            was_in_doubt: row.was_in_doubt,
            accepted: period.map(|(start, end)| offset(start)..offset(end)),
            is_erased: row.is_erased,
            traces: self.traces(workload, &workload.messages[index], row),
        })
    }

    /// Searches for an erased message's code, and after `forget` for its recipient. While another message has the same
    /// one, only lines with the notification's id count.
    fn traces(&self, workload: &Workload, message: &Message, row: &Row) -> Vec<String> {
        let (address, id) = (workload.address(message.recipient), row.id.to_string());
        let mut tables = BTreeSet::new();
        let mut search = |secret: &str, sharers: Vec<usize>, is_erased: fn(&Row) -> bool| {
            if !is_erased(row) {
                return;
            }
            let mut sharers = sharers
                .into_iter()
                .filter_map(|index| self.row(workload.id(index)));
            let is_gone = sharers.all(is_erased);
            let forms = [secret.to_owned(), hex::encode(secret)];
            for (table, line) in &self.lines {
                // A later message brings the name of a stream back, beside the id of its newest message.
                let is_own = line.contains(&id) && table != "stream";
                if (is_gone || is_own) && forms.iter().any(|form| line.contains(form)) {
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
