//! The stored preview of a bulk decision. Planning may need an upload or a provider's log, so a reload cannot repeat it.

use std::sync::Arc;

use axum::Extension;
use axum::extract::{Path, State};
use axum::http::StatusCode;
use axum::response::Response;
use minijinja::context;
use minijinja::value::Serde;
use serde::{Deserialize, Serialize};
use serde_json::{Map, Value};
use uuid::Uuid;

use super::access::auth::ConsoleUser;
use super::render::page::{ConsoleError, ConsolePage, redirect};
use super::{Console, list};

#[derive(Serialize, Deserialize)]
struct StoredPreview {
    title: String,
    values: PreviewValues,
}

/// The values of `pages/plan.html`.
#[derive(Serialize, Deserialize)]
struct PreviewValues {
    /// The decision, unless there is nothing to decide.
    id: Option<i64>,
    samples: Vec<Sample>,
    #[serde(flatten)]
    others: Map<String, Value>,
}

/// Only its id is stored, because `nuncio forget` would miss its key and recipient.
#[derive(Serialize, Deserialize)]
struct Sample {
    id: Uuid,
}

impl Console {
    /// Stores the page of a plan, and redirects to it.
    pub(super) async fn redirect_to_preview(
        &self,
        page: ConsolePage,
        by: &str,
    ) -> Result<Response, ConsoleError> {
        let (title, values) = page.into_values();
        let stored = serde_json::to_value(values)
            .and_then(serde_json::from_value)
            .and_then(|values| serde_json::to_string(&StoredPreview { title, values }))
            .map_err(|error| {
                let message = format!("The preview could not be stored: {error}");
                ConsoleError::new(StatusCode::INTERNAL_SERVER_ERROR, message)
            })?;
        let id = self.ledger.store_preview(by, &stored).await?;
        Ok(redirect(&format!("/previews/{id}")))
    }
}

pub(super) async fn show(
    State(console): State<Arc<Console>>,
    Path(id): Path<Uuid>,
    Extension(user): Extension<ConsoleUser>,
) -> Result<ConsolePage, ConsoleError> {
    let ledger = &console.ledger;
    let stored = ledger.preview(id, &user.name).await?;
    let stored = stored.and_then(|json| serde_json::from_str::<StoredPreview>(&json).ok());
    let StoredPreview { title, values } = stored.ok_or_else(|| {
        ConsoleError::not_found(
            "This preview is over a day old, or another operator prepared it. Prepare a new one from the list.",
        )
    })?;
    let mut decision = None;
    if values.id.is_some() {
        decision = ledger.decisions(values.id, 1).await?.pop();
    }
    let ids = Vec::from_iter(values.samples.iter().map(|it| it.id));
    let (rows, now) = (ledger.rows_by_id(ids).await?, ledger.now().await?);
    let current = context! {
        now => Serde(now),
        previewed_at => Serde(values.others.get("now")),
        is_confirmed => decision.is_some_and(|it| it.confirmed_at.is_some()),
        samples => Serde(Vec::from_iter(rows.iter().map(list::row))),
    };
    Ok(ConsolePage::new("plan", title, values).with_context(current))
}
