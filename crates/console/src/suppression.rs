//! The suppression page: counts, lookup, adding and removing.

use std::sync::Arc;

use axum::extract::{FromRequest as _, Query, Request, State};
use axum::http::HeaderMap;
use axum::response::{IntoResponse, Response};
use chrono::{DateTime, Utc};
use minijinja::context;
use minijinja::value::Serde;
use rlibphonenumber::Region;
use serde::{Deserialize, Serialize};

use super::decide::{shown_at, text};
use super::forms::form::{AuthorizedForm, SubmittedForm};
use super::forms::retry::reason_form;
use super::forms::search::{REGION_FIELD, Search, search_url};
use super::render::page::{ConsoleError, ConsolePage, wants_json};
use super::render::paging::{Pager, Paging};
use super::{Console, find};
use nuncio_import::recipients::addresses::canonical;
use nuncio_import::region::Regions;
use nuncio_ledger::operator::bulk_action::{BulkAction, BulkKind};
use nuncio_ledger::suppression::{SuppressionGroup, SuppressionList};
use nuncio_ops::OpsError;
use nuncio_ops::find::{Ambiguity, identify_recipient};
use nuncio_ops::suppress::{self, ListChange, ListUpdate, SuppressRequest, SuppressionStatus};

const PATH: &str = "/suppression";

#[derive(Deserialize)]
pub(super) struct SuppressionQuery {
    /// The sealed address to look up.
    search: Option<String>,
    after: Option<String>,
}

/// Whom a request is about.
struct Recipient {
    search: Search,
    /// The text and the region to parse.
    to: String,
    region: Option<Region>,
}

#[derive(Serialize)]
struct SuppressionPage<'a> {
    now: DateTime<Utc>,
    /// The number of entries in all groups.
    count: i64,
    groups: Vec<SuppressionGroup>,
    paging: Pager,
    /// Unmasked: the operator typed it, and the next form needs it.
    asked: Option<TypedAddress<'a>>,
    found: Option<SuppressionStatus>,
    categories: Vec<&'a str>,
    notice: Option<&'a str>,
}

#[derive(Serialize)]
struct TypedAddress<'a> {
    to: &'a str,
    region: Option<&'a str>,
}

pub(super) async fn list(
    State(console): State<Arc<Console>>,
    Query(query): Query<SuppressionQuery>,
) -> Result<ConsolePage, ConsoleError> {
    let Some(sealed) = query.search else {
        return console
            .suppression(None, None, query.after.as_deref())
            .await;
    };
    let search = console.open_search(&sealed).await?;
    if search.is_masked {
        return Err(ConsoleError::not_found("There is no such page."));
    }
    let page = async {
        let recipient = console.recipient(search.clone(), false).await?;
        console.suppression(Some(&recipient), None, None).await
    };
    page.await.map_err(|error| {
        let typed = context! { to => Serde(&search.text), region => Serde(&search.region) };
        error.with_form("address", typed)
    })
}

pub(super) async fn lookup(
    State(console): State<Arc<Console>>,
    request: Request,
) -> Result<Response, ConsoleError> {
    if !wants_json(request.headers()) {
        return console.redirect_search(request, "to").await;
    }
    let form = SubmittedForm::from_request(request, &console).await?;
    let recipient = console.recipient_in(&form, true).await?;
    Ok(console
        .suppression(Some(&recipient), None, None)
        .await?
        .into_response())
}

pub(super) async fn add(
    State(console): State<Arc<Console>>,
    headers: HeaderMap,
    AuthorizedForm(form): AuthorizedForm,
) -> Result<Response, ConsoleError> {
    let as_json = wants_json(&headers);
    let recipient = console.recipient_in(&form, as_json).await?;
    let added = console.change(&form, &recipient, ListChange::Add).await;
    let retry = reason_form(&form, "/suppression/add", "Opt out");
    let notice = match (
        added.map_err(|error| error.with_form("reason", retry))?,
        category(&form),
    ) {
        (true, Some(_)) => "Added. The recipient gets no more messages of this category.",
        (true, None) => "Added. The recipient gets no more messages.",
        (false, _) => "The recipient was already on the list.",
    };
    console
        .respond_to_change(&form, recipient, notice, as_json)
        .await
}

pub(super) async fn remove(
    State(console): State<Arc<Console>>,
    headers: HeaderMap,
    AuthorizedForm(form): AuthorizedForm,
) -> Result<Response, ConsoleError> {
    let as_json = wants_json(&headers);
    let recipient = console.recipient_in(&form, as_json).await?;
    let retry = reason_form(&form, "/suppression/remove", "Remove");
    let notice = console.remove_opt_out(&form, &recipient).await;
    let notice = notice.map_err(|error| error.with_form("reason", retry))?;
    console
        .respond_to_change(&form, recipient, &notice, as_json)
        .await
}

fn category(form: &SubmittedForm) -> Option<&str> {
    form.get("category").filter(|name| !name.is_empty())
}

impl Console {
    /// The recipient that a form names: sealed in `search`, or typed in `to` and `region`.
    async fn recipient_in(
        &self,
        form: &SubmittedForm,
        as_json: bool,
    ) -> Result<Recipient, ConsoleError> {
        let search = match form.get("search").filter(|_| !as_json) {
            Some(sealed) => self.open_search(sealed).await?,
            None => Search::typed(form.get("to"), form.get("region")),
        };
        let typed = context! { to => Serde(form.get("to")), region => Serde(form.get("region")) };
        self.recipient(search, as_json)
            .await
            .map_err(|error| error.with_form("address", typed))
    }

    /// Reads a national number as the search does, but never prefers one of several countries. Like a command, a
    /// script tries only the default region.
    async fn recipient(&self, search: Search, as_json: bool) -> Result<Recipient, ConsoleError> {
        let explicit = search.region()?;
        let region = Regions::select(explicit, None, &self.names).agreed();
        let mut to = search.text.clone();
        if !as_json {
            let found = identify_recipient(
                &self.ledger,
                &self.names,
                &to,
                explicit,
                Ambiguity::Refuse,
                REGION_FIELD,
            )
            .await?;
            let found =
                found.map_err(|why| ConsoleError::bad_request(format!("The address {why}.")))?;
            // Otherwise the typed text stays, so that stray characters in it are still refused.
            if !canonical(&to, region).is_ok_and(|(_, address)| address == found) {
                to = found;
            }
        }
        Ok(Recipient { search, to, region })
    }

    /// Returns the notice, which names the opt-outs that remain. With `shown_at`, a newer opt-out is one of them.
    async fn remove_opt_out(
        &self,
        form: &SubmittedForm,
        recipient: &Recipient,
    ) -> Result<String, ConsoleError> {
        let (ledger, category) = (&self.ledger, category(form));
        let (shown_at, mut is_removed) = (shown_at(form)?, false);
        if let Some(shown_at) = shown_at {
            let reason = text(form, "reason", "The reason")?;
            let action = BulkAction::new(BulkKind::SuppressRemove, &form.user.name, &reason);
            let (kind, address) = canonical(&recipient.to, recipient.region)
                .map_err(|why| ConsoleError::bad_request(format!("The address {why}.")))?;
            let list = SuppressionList { kind, category };
            ledger
                .unsuppress_shown(list, &address, shown_at, &action)
                .await?;
        } else {
            is_removed = self.change(form, recipient, ListChange::Remove).await?;
        }
        let status = suppress::status(ledger, &recipient.to, recipient.region, None).await?;
        let (mut remaining, mut is_renewed) = (Vec::new(), false);
        for entry in &status.entries {
            let is_named = entry.category.as_deref() == category;
            if let Some(until) = entry.until {
                // This request or an earlier one from the same page has removed it.
                is_removed |= is_named && shown_at.is_some_and(|at| until >= at);
            } else {
                is_renewed |= is_named;
                remaining.push(entry.category.as_deref().unwrap_or("all messages"));
            }
        }
        let result = if is_renewed {
            "Nothing was changed: the recipient has opted out again, and that newer opt-out stays."
        } else if is_removed {
            "Removed."
        } else {
            "The recipient was not on the list."
        };
        Ok(if remaining.is_empty() {
            format!("{result} The recipient gets new messages again.")
        } else {
            format!("{result} Still opted out of: {}.", remaining.join(", "))
        })
    }

    /// Returns whether the list changed.
    async fn change(
        &self,
        form: &SubmittedForm,
        recipient: &Recipient,
        change: ListChange,
    ) -> Result<bool, ConsoleError> {
        let reason = text(form, "reason", "The reason")?;
        suppress::check_category(category(form), self.ledger.consent().categories())?;
        let request = SuppressRequest {
            change,
            category: category(form),
            dry_run: false,
            region: recipient.region,
            list_refused: false,
            by: &form.user.name,
            reason: &reason,
        };
        let mut update = ListUpdate::new(&self.ledger, request);
        update
            .addresses(std::slice::from_ref(&recipient.to))
            .await?;
        match update.parser.errors.first() {
            Some(error) => Err(OpsError::Usage(format!("the address {}", error.why)).into()),
            None => Ok(update.changed > 0),
        }
    }

    /// The suppression page as JSON, or a redirect to the page that the form was on.
    async fn respond_to_change(
        &self,
        form: &SubmittedForm,
        recipient: Recipient,
        notice: &str,
        as_json: bool,
    ) -> Result<Response, ConsoleError> {
        if as_json {
            return Ok(self
                .suppression(Some(&recipient), Some(notice), None)
                .await?
                .into_response());
        }
        let sealed = self.seal_search(recipient.search).await?;
        if form.get("then") != Some("recipient") {
            return self
                .redirect_with_notice(&search_url(PATH, &sealed), notice)
                .await;
        }
        let notice = format!(
            "{notice} It applies to this number or address, and to no other of the same person."
        );
        self.redirect_with_notice(&search_url(find::PATH, &sealed), &notice)
            .await
    }

    async fn suppression(
        &self,
        recipient: Option<&Recipient>,
        notice: Option<&str>,
        after: Option<&str>,
    ) -> Result<ConsolePage, ConsoleError> {
        let recipient = recipient.filter(|it| !it.to.is_empty());
        let asked = recipient.map(|it| TypedAddress {
            to: &it.search.text,
            region: it.search.region.as_deref(),
        });
        // Read first, so that the page has every opt-out up to this time, which its forms may remove.
        let now = self.ledger.now().await?;
        let found = match recipient {
            Some(it) => Some(suppress::status(&self.ledger, &it.to, it.region, None).await?),
            None => None,
        };
        let mut groups = self.ledger.suppressions().await?;
        let count = groups.iter().map(|group| group.people).sum();
        let paging = Paging::new(PATH, [], after).slice(&mut groups)?;
        for group in &mut groups {
            group.reason = suppress::describe_reason(&group.reason).to_owned();
        }
        let page = SuppressionPage {
            now,
            count,
            groups,
            paging,
            asked,
            found,
            categories: self.ledger.consent().categories().into_iter().collect(),
            notice,
        };
        Ok(ConsolePage::new("suppression", "Suppression list", page))
    }
}
