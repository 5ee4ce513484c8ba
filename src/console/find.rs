//! The search box. It takes a key, a send key, a provider's id, or a recipient.

use std::sync::Arc;

use axum::extract::{Query, State};
use axum::http::HeaderMap;
use axum::response::{IntoResponse, Response};
use chrono::{DateTime, Utc};
use minijinja::context;
use minijinja::value::Serde;
use serde::{Deserialize, Serialize};

use super::Console;
use super::decide::invalid;
use super::forms::form::SubmittedForm;
use super::list::{self, Total};
use super::render::page::{ConsoleError, ConsolePage, is_json, redirect, wants_json};
use super::render::paging::{Pager, Paging};
use crate::import::region::{Regions, region};
use crate::ledger::query::filter::Filter;
use crate::ops::explain;
use crate::ops::find::{FindRequest, FoundNotification, RecipientReport, find};
use crate::output::rich_text::RichText;

#[derive(Deserialize)]
pub(super) struct SearchQuery {
    #[serde(default)]
    q: String,
    /// For a phone number without a country code.
    region: Option<String>,
    after: Option<String>,
}

#[derive(Serialize)]
struct FoundPage<'a> {
    now: DateTime<Utc>,
    wanted: &'a str,
    rows: Vec<list::ListRow<'a>>,
    paging: Pager,
}

#[derive(Serialize)]
struct RecipientPage {
    now: DateTime<Utc>,
    conclusion: Vec<String>,
    /// For each notification.
    #[serde(skip_serializing_if = "is_json")]
    request_lines: Vec<Vec<RichText>>,
    #[serde(flatten)]
    report: RecipientReport,
    #[serde(flatten)]
    total: Total,
    paging: Pager,
}

/// For links. The search form uses POST, because a recipient in a URL ends up in browser histories and logs.
pub(super) async fn by_address(
    State(console): State<Arc<Console>>,
    Query(query): Query<SearchQuery>,
    headers: HeaderMap,
) -> Result<Response, ConsoleError> {
    console.find(&query, wants_json(&headers)).await
}

pub(super) async fn by_form(
    State(console): State<Arc<Console>>,
    headers: HeaderMap,
    form: SubmittedForm,
) -> Result<Response, ConsoleError> {
    let field = |name| form.get(name).map(str::to_owned);
    let query = SearchQuery {
        q: field("q").unwrap_or_default(),
        region: field("region"),
        after: field("after"),
    };
    console.find(&query, wants_json(&headers)).await
}

impl Console {
    async fn find(&self, query: &SearchQuery, as_json: bool) -> Result<Response, ConsoleError> {
        let wanted = query.q.trim();
        let params = [
            Some(("q", wanted)),
            query.region.as_deref().map(|code| ("region", code)),
        ];
        let paging = Paging::new(
            "/find",
            params.into_iter().flatten(),
            query.after.as_deref(),
        );
        let search = context! { q => Serde(wanted), region => Serde(&query.region) };
        let mut rows = Vec::new();
        if !wanted.is_empty() {
            rows = explain::rows(&self.ledger, &self.names, wanted, None).await?;
        }
        if rows.is_empty() && !wanted.is_empty() {
            let selection = Filter {
                ids: Some(self.ledger.find_by_provider_id(wanted).await?),
                ..Filter::default()
            };
            rows = self.ledger.rows(&selection, paging.limit()?).await?;
        }
        let region = query.region.as_deref().map(region).transpose();
        let region = region.map_err(|error| invalid("region", &error))?;
        let recipient = Regions::select(region, None, &self.names).search(wanted, "its region");
        if let (Ok(to), true) = (&recipient, rows.is_empty())
            && let Some(page) = self.recipient_page(to, &paging).await?
        {
            return Ok(page.with_context(context! { search }).into_response());
        }
        if let ([only], false) = (&rows[..], as_json) {
            return Ok(redirect(&format!("/notifications/{}", only.id)));
        }
        let now = match rows.first() {
            Some(row) => row.now,
            None => self.ledger.now().await?,
        };
        let page = FoundPage {
            now,
            wanted,
            paging: paging.slice(&mut rows)?,
            rows: rows.iter().map(list::row).collect(),
        };
        let is_numeric = wanted.chars().all(|c| !c.is_alphabetic()) && !wanted.is_empty();
        let number_error = Serde(recipient.err().filter(|_| is_numeric));
        let page = ConsolePage::new("found", "Find", page);
        Ok((page.with_context(context! { search, number_error })).into_response())
    }

    /// The notifications of a canonical recipient, if the ledger knows it.
    async fn recipient_page(
        &self,
        to: &str,
        paging: &Paging<'_>,
    ) -> Result<Option<ConsolePage>, ConsoleError> {
        let request = FindRequest {
            to: to.to_owned(),
            since: None,
            until: None,
            limit: paging.limit()?,
            all_histories: false,
        };
        let mut report = find(&self.ledger, request).await?;
        if report.is_empty() {
            return Ok(None);
        }
        let conclusion = report.conclusion();
        let paging = paging.slice(&mut report.notifications)?;
        report.more = paging.after.is_some();
        let filter = Filter {
            to: Some(to.to_owned()),
            ..Filter::default()
        };
        let page = RecipientPage {
            total: match paging.is_only_page() {
                true => Total::exactly(report.notifications.len()),
                false => self.total(&filter).await?,
            },
            now: self.ledger.now().await?,
            request_lines: report
                .notifications
                .iter()
                .map(FoundNotification::notable_requests)
                .collect(),
            conclusion,
            report,
            paging,
        };
        Ok(Some(ConsolePage::new("person", "Recipient", page)))
    }
}
