//! The workers page.

use std::sync::Arc;

use axum::extract::State;
use chrono::{DateTime, Utc};
use minijinja::context;
use serde::Serialize;

use super::Console;
use super::render::page::{ConsoleError, ConsolePage};
use nuncio_health::workers::{ProcessJson, WorkerReport, current};

#[derive(Serialize)]
struct WorkersPage<'a> {
    now: DateTime<Utc>,
    shown: Vec<ProcessJson<'a>>,
    /// A message for each crash loop.
    told: Vec<String>,
    #[serde(flatten)]
    report: WorkerReport<'a>,
}

pub(super) async fn list(State(console): State<Arc<Console>>) -> Result<ConsolePage, ConsoleError> {
    let (all, now) = (
        console.ledger.processes().await?,
        console.ledger.now().await?,
    );
    let (report, shown) = (WorkerReport::new(&all), current(&all).into_iter());
    let page = WorkersPage {
        now,
        shown: shown.map(|one| ProcessJson::new(one, &all)).collect(),
        told: report.restarting.iter().map(ToString::to_string).collect(),
        report,
    };
    let workers = all.iter().filter(|one| one.is_running_worker()).count();
    Ok(ConsolePage::new("workers", "Workers", page)
        .with_context(context! { workers })
        .live())
}
