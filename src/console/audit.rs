//! The audit page: what operators changed and viewed.

use std::sync::Arc;

use axum::extract::{Query, State};
use chrono::{DateTime, Utc};
use serde::{Deserialize, Serialize};

use super::Console;
use super::page::{ConsoleError, ConsolePage};
use super::problems::query;
use crate::ledger::control::audit::AuditEntry;
use crate::output::format;

const MAX_ROWS: u32 = 200;

#[derive(Deserialize)]
pub(super) struct AuditQuery {
    by: Option<String>,
}

#[derive(Serialize)]
struct AuditPage {
    now: DateTime<Utc>,
    by: Option<String>,
    most: u32,
    deeds: Vec<AuditRow>,
}

#[derive(Serialize)]
struct AuditRow {
    #[serde(flatten)]
    entry: AuditEntry,
    href: String,
}

pub(super) async fn list(
    State(console): State<Arc<Console>>,
    Query(AuditQuery { by }): Query<AuditQuery>,
) -> Result<ConsolePage, ConsoleError> {
    let by = by.filter(|by| !by.trim().is_empty());
    let entries = console
        .ledger
        .audit_log(by.as_deref(), None, MAX_ROWS)
        .await?;
    let rows = entries.into_iter().map(|mut entry| {
        let href = format!("/decisions?{}", query(&[("by", &entry.actor)]));
        entry.actor = format::name(&entry.actor);
        entry.detail = format::text(&entry.detail, "");
        AuditRow { entry, href }
    });
    let page = AuditPage {
        now: console.ledger.now().await?,
        by,
        most: MAX_ROWS,
        deeds: rows.collect(),
    };
    Ok(ConsolePage::new("audit", "Decisions", page))
}
