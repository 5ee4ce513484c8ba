//! The history of incidents.

use std::sync::Arc;

use axum::extract::{Query, State};
use chrono::{DateTime, Utc};
use serde::Serialize;

use super::Console;
use super::channels::PeriodQuery;
use super::render::links::Tab;
use super::render::page::{ConsoleError, ConsolePage};
use super::render::period::Period;
use nuncio_health::finding_history::{self, FindingHistory};
use nuncio_ledger::LedgerError;

/// More than a bad month has. The page says if there are more.
const MAX_FINDINGS: u32 = 200;

#[derive(Serialize)]
struct FindingsPage {
    now: DateTime<Utc>,
    periods: Vec<Tab>,
    #[serde(flatten)]
    history: FindingHistory,
}

pub(super) async fn list(
    State(console): State<Arc<Console>>,
    Query(query): Query<PeriodQuery>,
) -> Result<ConsolePage, ConsoleError> {
    let period = Period::parse(query.period.as_deref())?;
    let now = console.ledger.now().await?;
    let page = FindingsPage {
        now,
        periods: period.tabs("/findings", &[]),
        history: console.finding_history(period, now).await?,
    };
    Ok(ConsolePage::new("findings", "Incidents", page).live())
}

impl Console {
    pub(super) async fn finding_history(
        &self,
        period: Period,
        now: DateTime<Utc>,
    ) -> Result<FindingHistory, LedgerError> {
        finding_history::read(&self.ledger, period.start(now), now, MAX_FINDINGS).await
    }
}
