//! The page of one notification.

use std::sync::Arc;

use axum::extract::{Path, State};
use minijinja::context;
use minijinja::value::Serde;
use serde::Serialize;
use uuid::Uuid;

use super::Console;
use super::forms::form::AuthorizedForm;
use super::render::page::{ConsoleError, ConsolePage, is_json};
use nuncio_domain::message::identity::notification_of;
use nuncio_domain::message::notification::Content;
use nuncio_health::explain::actions::{OperatorAction, actions, fence};
use nuncio_health::explain::timeline::{TimelineEntry, timeline};
use nuncio_health::explain::{Explanation, ExplanationJson};
use nuncio_ledger::query::row::Row;
use nuncio_ops::applications;
use nuncio_ops::outcome::OutcomeSummary;
use nuncio_output::format;
use nuncio_output::rich_text::RichText;
use nuncio_settings::visibility::ContentSource;

#[derive(Serialize)]
struct NotificationPage<'a> {
    #[serde(flatten)]
    explanation: ExplanationJson<'a>,
    #[serde(skip_serializing_if = "is_json")]
    request_lines: Vec<RichText>,
    #[serde(skip_serializing_if = "is_json")]
    outcome: OutcomeSummary,
    facts: Vec<(&'static str, RichText)>,
    events: Vec<TimelineEntry>,
    ways: Vec<OperatorAction>,
    /// The labelled values of extended content, if the content is shown.
    extended: Vec<(&'static str, &'a str)>,
    content_hidden: bool,
    remarks: Vec<RichText>,
    notice: Option<&'a str>,
    /// The form field that makes a decision conditional: see [`fence`].
    seen: &'static str,
}

pub(super) async fn show(
    State(console): State<Arc<Console>>,
    Path(id): Path<String>,
) -> Result<ConsolePage, ConsoleError> {
    let row = console.row(&id).await?;
    console.notification_page(row, None, None).await
}

/// Shows content and recipient, and records that in the history. Requires the role `act`.
pub(super) async fn reveal(
    State(console): State<Arc<Console>>,
    Path(id): Path<String>,
    AuthorizedForm(form): AuthorizedForm,
) -> Result<ConsolePage, ConsoleError> {
    let row = console.row(&id).await?;
    console.require_visible(ContentSource::Channel(&row.channel))?;
    let content = console.ledger.reveal(row.id, &form.user.name).await?;
    let content = content.ok_or_else(|| ConsoleError::not_found("It has just been pruned."))?;
    console.notification_page(row, Some(content), None).await
}

impl Console {
    /// Finds a notification by any of its send keys.
    pub(super) async fn row(&self, id: &str) -> Result<Row, ConsoleError> {
        let none = || ConsoleError::not_found("There is no such notification, or it was pruned.");
        let id = Uuid::try_parse(id).map_err(|_| none())?;
        let row = applications::row(&self.ledger, notification_of(id)).await?;
        row.ok_or_else(none)
    }

    /// A notification's page, with the error of a decision if it was refused.
    pub(super) async fn notification_page(
        &self,
        row: Row,
        content: Option<Content>,
        notice: Option<&str>,
    ) -> Result<ConsolePage, ConsoleError> {
        let explanation = Explanation::read(&self.ledger, &self.names, row, content).await?;
        let row = &explanation.row;
        let recipient_link = self.recipient_link(row).await?;
        let extended = explanation.content.iter().flat_map(|it| &it.extended);
        let page = NotificationPage {
            explanation: explanation.json(),
            request_lines: explanation.requests.lines(row),
            outcome: OutcomeSummary::of(row, &explanation.requests),
            facts: explanation.details(),
            extended: extended.flat_map(|more| more.labelled()).collect(),
            events: timeline(row, &explanation.requests, &explanation.history),
            ways: actions(&explanation),
            content_hidden: self
                .ledger
                .hides_content(ContentSource::Channel(&row.channel)),
            remarks: explanation.remarks(),
            notice,
            seen: fence(row).0,
        };
        Ok(
            ConsolePage::new("notification", format::key(&row.key), page)
                .at(format!("/notifications/{}", row.id))
                .with_context(context! { incidents => Serde(self.incidents_of(row).await?), logs => Serde(self.logs.deciding([row])), recipient_link => Serde(recipient_link) }),
        )
    }
}
