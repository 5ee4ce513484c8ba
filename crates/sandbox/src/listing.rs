//! `GET /messages`: the whole log by time, in pages.

use std::collections::BTreeMap;
use std::sync::Arc;

use axum::extract::{Query, State};
use axum::response::Response;
use chrono::{DateTime, Utc};
use serde::{Deserialize, Serialize};

use super::log::{LogRecord, read_log, visible_us};
use super::response::{bad_request, ok};
use super::state::Sandbox;

/// A larger `limit` is lowered to this, as real providers do.
const MAX_PAGE_SIZE: usize = 1000;

/// A record's position in the log: its time and its id.
type Position = (u64, u64);

#[derive(Debug, Deserialize)]
#[serde(deny_unknown_fields)]
pub(super) struct ListingQuery {
    /// Inclusive.
    after: Option<DateTime<Utc>>,
    /// Exclusive.
    before: Option<DateTime<Utc>>,
    limit: Option<usize>,
    cursor: Option<String>,
}

#[derive(Serialize)]
struct Page {
    records: Vec<LogRecord>,
    next: Option<String>,
}

pub(super) async fn messages(
    State(sandbox): State<Arc<Sandbox>>,
    Query(query): Query<ListingQuery>,
) -> Response {
    let Some(cursor) = query.cursor.as_deref().map_or(Some((0, 0)), parse_cursor) else {
        return bad_request("the cursor is not the `next` of a page");
    };
    sandbox.tally.listings.add();
    read_log(&sandbox, "messages", || ok(&page(&sandbox, &query, cursor))).await
}

fn parse_cursor(cursor: &str) -> Option<Position> {
    let (at_us, id) = cursor.split_once('-')?;
    Some((at_us.parse().ok()?, id.parse().ok()?))
}

/// Scans all records, because an index by time would cost memory for every message.
fn page(sandbox: &Sandbox, query: &ListingQuery, cursor: Position) -> Page {
    let limit = query.limit.unwrap_or(MAX_PAGE_SIZE).clamp(1, MAX_PAGE_SIZE);
    let us = |time: DateTime<Utc>| u64::try_from(time.timestamp_micros()).unwrap_or(0);
    let visible = visible_us(sandbox);
    let start = cursor.max((visible.start.max(query.after.map_or(0, us)), 0));
    let mut end = (visible.end.min(query.before.map_or(u64::MAX, us)), 0);
    // The first records of the range, and one more that starts the next page.
    let mut found = BTreeMap::new();
    let mut offer = |position: Position, record: &dyn Fn() -> LogRecord| {
        let is_wanted = (start..end).contains(&position);
        if is_wanted {
            found.insert(position, record());
            if found.len() > limit + 1
                && let Some((last, _)) = found.pop_last()
            {
                end = last;
            }
        }
        is_wanted
    };
    for series in sandbox.foreign.lock().iter() {
        for (reference, sent) in series.starting_at(start) {
            if !offer((sent.at_us, sent.id), &|| {
                LogRecord::new(sandbox, reference.clone(), &sent)
            }) {
                break;
            }
        }
    }
    sandbox.store.each(|name, entry| {
        for (sent, code) in entry.logged() {
            offer((sent.at_us, sent.id), &|| {
                LogRecord::new(sandbox, Some(name.to_string()), sent).refused_with(code)
            });
        }
    });
    let next = (found.len() > limit).then(|| found.pop_last()).flatten();
    Page {
        records: found.into_values().collect(),
        next: next.map(|((at_us, id), _)| format!("{at_us}-{id}")),
    }
}
