//! The search box. It takes a key, a send key, a provider's id, or a recipient, who has a page of their own.

use std::collections::BTreeSet;
use std::sync::Arc;

use axum::extract::{FromRequest as _, Query, Request, State};
use axum::http::HeaderMap;
use axum::response::{IntoResponse, Response};
use chrono::{DateTime, Utc};
use minijinja::context;
use minijinja::value::Serde;
use serde::{Deserialize, Serialize};

use super::Console;
use super::forms::form::{AuthorizedForm, SubmittedForm};
use super::forms::search::{REGION_FIELD, Search, search_url};
use super::list::{self, Total};
use super::render::page::{ConsoleError, ConsolePage, redirect, wants_json};
use super::render::paging::{Pager, Paging};
use nuncio_domain::message::identity::notification_id;
use nuncio_health::explain;
use nuncio_import::recipients::addresses::canonical;
use nuncio_import::region::Regions;
use nuncio_ledger::query::filter::Filter;
use nuncio_ledger::query::row::Row;
use nuncio_ops::find::{
    Ambiguity, FindRequest, RecipientReport, describe_duplicates, find, identify_recipient,
};
use nuncio_ops::suppress::describe_reason;
use nuncio_ops::unsearched::{Unsearched, channels_for};
use nuncio_output::rich_text::RichText;
use nuncio_settings::visibility::ContentSource;

pub(super) const PATH: &str = "/find";

#[derive(Deserialize)]
pub(super) struct SearchQuery {
    /// Sealed. It replaces `q` and `region`, which are for scripts and for links to a key.
    search: Option<String>,
    q: Option<String>,
    region: Option<String>,
    after: Option<String>,
}

#[derive(Serialize)]
struct FoundPage<'a> {
    now: DateTime<Utc>,
    wanted: &'a str,
    rows: Vec<list::ListRow<'a>>,
    quarantined: Vec<QuarantinedKey>,
    paging: Pager,
}

/// A message with the wanted key that never became a notification.
#[derive(Serialize)]
struct QuarantinedKey {
    id: i64,
    channel: String,
    reason: String,
    /// `held` or `dropped`.
    state: String,
}

/// A requested page of a search.
struct SearchPage<'a> {
    search: Search,
    sealed: String,
    cursor: Option<&'a str>,
    /// A script has named the search in plain text, and gets links of the same kind.
    has_plain_links: bool,
}

impl SearchPage<'_> {
    fn url(&self) -> String {
        search_url(PATH, &self.sealed)
    }

    fn paging(&self) -> Paging<'_> {
        let params = if self.has_plain_links {
            [
                Some(("q", &*self.search.text)),
                self.search.region.as_deref().map(|code| ("region", code)),
            ]
        } else {
            [Some(("search", &*self.sealed)), None]
        };
        Paging::new(PATH, params.into_iter().flatten(), self.cursor)
    }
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

pub(super) async fn show(
    State(console): State<Arc<Console>>,
    Query(query): Query<SearchQuery>,
    headers: HeaderMap,
) -> Result<Response, ConsoleError> {
    let typed = Search::typed(query.q.as_deref(), query.region.as_deref());
    let (sealed, as_json) = (query.search.as_deref(), wants_json(&headers));
    let page = console
        .search_page(sealed, typed, query.after.as_deref(), as_json)
        .await?;
    console.find(&page, as_json).await
}

/// The search form uses POST, because a recipient in a URL ends up in browser histories and logs.
pub(super) async fn submit(
    State(console): State<Arc<Console>>,
    request: Request,
) -> Result<Response, ConsoleError> {
    if !wants_json(request.headers()) {
        return console.redirect_search(request, "q").await;
    }
    let form = SubmittedForm::from_request(request, &console).await?;
    let typed = Search::typed(form.get("q"), form.get("region"));
    let page = console
        .search_page(None, typed, form.get("after"), true)
        .await?;
    console.find(&page, true).await
}

/// The recipient's page with subjects or texts. Like other content, they require the role `act` and are audited.
pub(super) async fn reveal(
    State(console): State<Arc<Console>>,
    headers: HeaderMap,
    AuthorizedForm(form): AuthorizedForm,
) -> Result<ConsolePage, ConsoleError> {
    let typed = Search::typed(form.get("to"), None);
    let page = console
        .search_page(
            form.get("search"),
            typed,
            form.get("after"),
            wants_json(&headers),
        )
        .await?;
    let to =
        Regions::select(None, None, &console.names).search(&page.search.text, "its country code");
    let to = to.map_err(|why| ConsoleError::bad_request(format!("The recipient {why}.")))?;
    let page = console
        .recipient_page(&to, &page, Some(&form.user.name))
        .await?;
    page.ok_or_else(unknown_recipient)
}

fn unknown_recipient() -> ConsoleError {
    ConsoleError::not_found("The ledger has nothing for this recipient.")
}

impl Console {
    /// The `sealed` search if there is one, and otherwise the `typed` one.
    async fn search_page<'a>(
        &self,
        sealed: Option<&str>,
        typed: Search,
        cursor: Option<&'a str>,
        as_json: bool,
    ) -> Result<SearchPage<'a>, ConsoleError> {
        let has_plain_links = as_json && sealed.is_none();
        let (search, sealed) = match sealed {
            Some(sealed) => (self.open_search(sealed).await?, sealed.to_owned()),
            None => (typed.clone(), self.seal_search(typed).await?),
        };
        Ok(SearchPage {
            search,
            sealed,
            cursor,
            has_plain_links,
        })
    }

    async fn find(
        &self,
        request: &SearchPage<'_>,
        as_json: bool,
    ) -> Result<Response, ConsoleError> {
        let (search, paging) = (&request.search, request.paging());
        let wanted = &*search.text;
        if search.is_masked {
            let page = self.recipient_page(wanted, request, None).await?;
            return Ok(page.ok_or_else(unknown_recipient)?.into_response());
        }
        let typed = context! { q => Serde(wanted), region => Serde(&search.region) };
        let region = search
            .region()
            .map_err(|error| error.with_form("number", typed.clone()))?;
        let mut rows = self.rows_with_id(wanted, paging.limit()?).await?;
        let quarantined = self.quarantined_with_key(wanted, &rows).await?;
        let ambiguity = Ambiguity::PreferDefaultRegion;
        let recipient = identify_recipient(
            &self.ledger,
            &self.names,
            wanted,
            region,
            ambiguity,
            REGION_FIELD,
        )
        .await?;
        // A key can be an address. A script that names a key expects its rows.
        if let Ok(to) = &recipient
            && (rows.is_empty() || !as_json)
            && let Some(page) = self.recipient_page(to, request, None).await?
        {
            rows.retain(|row| !row.recipient.eq_ignore_ascii_case(to));
            let with_key = Serde(Vec::from_iter(rows.iter().map(list::row)));
            return Ok(page.with_context(context! { with_key }).into_response());
        }
        if let ([only], false) = (&rows[..], as_json)
            && quarantined.is_empty()
        {
            return Ok(redirect(&format!("/notifications/{}", only.id)));
        }
        let page = FoundPage {
            now: self.ledger.now().await?,
            wanted,
            paging: paging.slice(&mut rows)?,
            rows: rows.iter().map(list::row).collect(),
            quarantined,
        };
        let is_numeric = wanted.chars().all(|c| !c.is_alphabetic()) && !wanted.is_empty();
        let unsearched_lines = recipient
            .iter()
            .flat_map(|to| self.unsearched(to).lines(&Filter::for_recipient(to)));
        let unsearched_lines = Serde(Vec::from_iter(unsearched_lines));
        let is_recipient = is_numeric || recipient.is_ok();
        let number_error = Serde(recipient.err().filter(|_| is_numeric));
        let page = ConsolePage::new("found", "Find", page).at(request.url());
        let views = self.row_views(&rows, &[]).await?;
        let extra = context! { typed, is_recipient, number_error, unsearched_lines, views };
        Ok(page.with_context(extra).into_response())
    }

    /// The notifications with this key, send key or provider's id.
    async fn rows_with_id(&self, wanted: &str, limit: u32) -> Result<Vec<Row>, ConsoleError> {
        if wanted.is_empty() {
            return Ok(Vec::new());
        }
        let rows = explain::rows(&self.ledger, &self.names, wanted, None).await?;
        if !rows.is_empty() {
            return Ok(rows);
        }
        let selection = Filter {
            ids: Some(self.ledger.find_by_provider_id(wanted).await?),
            ..Filter::default()
        };
        Ok(self.ledger.rows(&selection, limit).await?)
    }

    /// Looks on the channels without such a row. Bodies are not searched, which would let a user guess hidden content.
    async fn quarantined_with_key(
        &self,
        key: &str,
        rows: &[Row],
    ) -> Result<Vec<QuarantinedKey>, ConsoleError> {
        let mut found = Vec::new();
        for channel in self.names.channel_names() {
            if rows.iter().all(|row| row.channel != channel)
                && let Some(status) = self
                    .ledger
                    .quarantine_status(notification_id(&channel, key))
                    .await?
            {
                found.push(QuarantinedKey {
                    id: status.id,
                    channel,
                    reason: status.reason,
                    state: status.state,
                });
            }
        }
        Ok(found)
    }

    /// The URL of the page of a notification's recipient, unless it has none or that was erased.
    pub(super) async fn recipient_link(&self, row: &Row) -> Result<Option<String>, ConsoleError> {
        if canonical(&row.recipient, None).is_err() {
            return Ok(None);
        }
        let search = Search {
            text: row.recipient.clone(),
            region: None,
            is_masked: true,
        };
        Ok(Some(search_url(PATH, &self.seal_search(search).await?)))
    }

    fn unsearched(&self, to: &str) -> Unsearched {
        Unsearched::on(&self.queues.latest(), &channels_for(&self.names, to))
    }

    /// The page of a canonical recipient, if the ledger knows it. With a `viewer`, it shows content.
    async fn recipient_page(
        &self,
        to: &str,
        page: &SearchPage<'_>,
        viewer: Option<&str>,
    ) -> Result<Option<ConsolePage>, ConsoleError> {
        let (paging, is_masked) = (page.paging(), page.search.is_masked);
        let request = FindRequest {
            to: to.to_owned(),
            since: None,
            until: None,
            limit: paging.limit()?,
            all_histories: false,
            unsearched: self.unsearched(to),
        };
        // Read first, so that the page has every opt-out up to this time, which its form may remove.
        let now = self.ledger.now().await?;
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
        if is_masked {
            report.mask();
        }
        // The forms name the person that the page shows, whatever the typed number may come to mean.
        let shown_person = Search {
            text: to.to_owned(),
            region: None,
            is_masked,
        };
        let search = self.seal_search(shown_person).await?;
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
            search,
            is_masked,
            cursor => Serde(page.cursor),
            shows_content => viewer.is_some(),
        };
        let shown = report
            .notifications
            .iter()
            .filter(|it| it.summary.is_some());
        let shown = Vec::from_iter(shown.map(|it| it.row.id));
        let filter = Filter::for_recipient(to);
        let url = page.url();
        let page = RecipientPage {
            total: match paging.is_only_page() {
                true => Total::exactly(report.notifications.len()),
                false => self.total(&filter).await?,
            },
            now,
            conclusion,
            report,
            paging,
        };
        let mut page = ConsolePage::new("person", "Recipient", page)
            .at(url)
            .with_context(extra);
        page.audited_ids = viewer.map(|_| shown.into_iter().collect());
        Ok(Some(page))
    }
}
