//! The search box. It takes a key, a send key, a provider's id, or a recipient, who has a page of their own.

use std::collections::BTreeSet;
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
use super::forms::form::{AuthorizedForm, SubmittedForm};
use super::list::{self, Total};
use super::render::page::{ConsoleError, ConsolePage, redirect, wants_json};
use super::render::paging::{Pager, Paging};
use nuncio_config::visibility::ContentSource;
use nuncio_import::region::{Regions, region};
use nuncio_ledger::query::filter::Filter;
use nuncio_ops::explain;
use nuncio_ops::find::{
    FindRequest, RecipientReport, describe_duplicates, find, identify_recipient,
};
use nuncio_ops::suppress::describe_reason;
use nuncio_ops::unsearched::{Unsearched, channels_for};
use nuncio_output::rich_text::RichText;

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
    conclusion: Vec<RichText>,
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

/// The recipient's page with subjects or texts. Like other content, they require the role `act` and are audited.
pub(super) async fn reveal(
    State(console): State<Arc<Console>>,
    AuthorizedForm(form): AuthorizedForm,
) -> Result<ConsolePage, ConsoleError> {
    let to = Regions::select(None, None, &console.names)
        .search(form.get("to").unwrap_or_default(), "its country code");
    let to = to.map_err(|why| ConsoleError::bad_request(format!("The recipient {why}.")))?;
    let page = console
        .recipient_page(&to, form.get("after"), Some(&form.user.name))
        .await?;
    page.ok_or_else(|| ConsoleError::not_found("The ledger has nothing for this recipient."))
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
        let recipient =
            identify_recipient(&self.ledger, &self.names, wanted, region, "its region").await?;
        if let (Ok(to), true) = (&recipient, rows.is_empty())
            && let Some(page) = self
                .recipient_page(to, query.after.as_deref(), None)
                .await?
        {
            return Ok(page.into_response());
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
        let unsearched_lines = recipient
            .iter()
            .flat_map(|to| self.unsearched(to).lines(&Filter::for_recipient(to)));
        let unsearched_lines = Serde(Vec::from_iter(unsearched_lines));
        let number_error = Serde(recipient.err().filter(|_| is_numeric));
        let page = ConsolePage::new("found", "Find", page);
        let views = self.row_views(&rows, &[]).await?;
        Ok(
            (page.with_context(context! { search, number_error, unsearched_lines, views }))
                .into_response(),
        )
    }

    fn unsearched(&self, to: &str) -> Unsearched {
        Unsearched::on(&self.queues.latest(), &channels_for(&self.names, to))
    }

    /// The page of a canonical recipient, if the ledger knows it. With a `viewer`, it shows content.
    pub(super) async fn recipient_page(
        &self,
        to: &str,
        cursor: Option<&str>,
        viewer: Option<&str>,
    ) -> Result<Option<ConsolePage>, ConsoleError> {
        let paging = Paging::new("/find", [("q", to)], cursor);
        let request = FindRequest {
            to: to.to_owned(),
            since: None,
            until: None,
            limit: paging.limit()?,
            all_histories: false,
            unsearched: self.unsearched(to),
        };
        let mut report = find(&self.ledger, &self.names, request).await?;
        if report.is_empty() {
            return Ok(None);
        }
        let conclusion = describe_duplicates(&report.notifications);
        let paging = paging.slice(&mut report.notifications)?;
        report.more = paging.after.is_some();
        if let Some(by) = viewer {
            report.reveal(&self.ledger, by).await?;
        }
        let views = report.notifications.iter().map(|one| {
            let is_hidden = self.ledger.hides_content(ContentSource::Channel(&one.row.channel));
            context! { is_hidden, time => Serde(one.time()), outcome => Serde(one.outcome()), requests => Serde(one.resend_lines()) }
        });
        let reasons = report
            .opt_outs
            .iter()
            .flatten()
            .map(|entry| describe_reason(&entry.reason));
        let categories = report
            .allowed_channels
            .iter()
            .flatten()
            .filter_map(|name| self.names.category_of(name));
        let extra = context! {
            views => Vec::from_iter(views),
            unsearched_lines => Serde(report.describe_unsearched()),
            consent => report.describe_consent(),
            opt_out_reasons => Serde(Vec::from_iter(reasons)),
            categories => Serde(BTreeSet::from_iter(categories)),
            cursor => Serde(cursor),
            shows_content => viewer.is_some(),
        };
        let shown = report
            .notifications
            .iter()
            .filter(|it| it.summary.is_some());
        let shown = Vec::from_iter(shown.map(|it| it.row.id));
        let filter = Filter::for_recipient(to);
        let page = RecipientPage {
            total: match paging.is_only_page() {
                true => Total::exactly(report.notifications.len()),
                false => self.total(&filter).await?,
            },
            now: self.ledger.now().await?,
            conclusion,
            report,
            paging,
        };
        let mut page = ConsolePage::new("person", "Recipient", page).with_context(extra);
        page.audited_ids = viewer.map(|_| shown.into_iter().collect());
        Ok(Some(page))
    }
}
