//! The audit page: what operators changed and viewed.

use std::sync::Arc;

use axum::extract::{Query, State};
use chrono::{DateTime, Utc};
use serde::{Deserialize, Serialize};

use super::Console;
use super::render::links;
use super::render::page::{ConsoleError, ConsolePage};
use super::render::paging::{Pager, Paging, invalid_cursor};
use nuncio_ledger::operator::audit::{AuditCursor, AuditEntry};
use nuncio_output::format;

/// More than other lists have, because clients that do not page rely on this many.
const PAGE_SIZE: u32 = 200;

#[derive(Deserialize)]
pub(super) struct AuditQuery {
    by: Option<String>,
    after: Option<String>,
}

#[derive(Serialize)]
struct AuditPage {
    now: DateTime<Utc>,
    by: Option<String>,
    most: u32,
    deeds: Vec<AuditRow>,
    paging: Pager,
}

#[derive(Serialize)]
struct AuditRow {
    #[serde(flatten)]
    entry: AuditEntry,
    href: String,
}

pub(super) async fn list(
    State(console): State<Arc<Console>>,
    Query(AuditQuery { by, after }): Query<AuditQuery>,
) -> Result<ConsolePage, ConsoleError> {
    let by = by.filter(|by| !by.trim().is_empty());
    let params = by.as_deref().map(|by| ("by", by));
    let mut paging = Paging::new("/decisions", params, after.as_deref());
    paging.size = PAGE_SIZE as usize;
    let before = paging
        .position::<String>()?
        .map(|text| text.parse::<AuditCursor>());
    let before = before.transpose().map_err(|_| invalid_cursor())?;
    let mut entries = console
        .ledger
        .audit_log(by.as_deref(), before, PAGE_SIZE + 1)
        .await?;
    let paging = paging.cut(&mut entries, |entry| entry.cursor);
    let rows = entries.into_iter().map(|mut entry| {
        let href = links::href("/decisions", &[("by", &entry.actor)]);
        entry.actor = format::name(&entry.actor);
        entry.detail = format::text(&entry.detail, "");
        AuditRow { entry, href }
    });
    let page = AuditPage {
        now: console.ledger.now().await?,
        by,
        most: PAGE_SIZE,
        paging,
        deeds: rows.collect(),
    };
    Ok(ConsolePage::new("audit", "Decisions", page).live())
}
