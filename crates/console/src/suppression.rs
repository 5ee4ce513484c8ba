//! The suppression page: counts, lookup, adding and removing.

use std::sync::Arc;

use axum::extract::{Query, State};
use chrono::{DateTime, Utc};
use minijinja::context;
use minijinja::value::Serde;
use rlibphonenumber::Region;
use serde::Serialize;

use super::Console;
use super::decide::text;
use super::forms::form::{AuthorizedForm, SubmittedForm};
use super::render::page::{ConsoleError, ConsolePage};
use super::render::paging::{PageQuery, Pager, Paging};
use nuncio_import::region::{Regions, region};
use nuncio_ledger::suppression::SuppressionGroup;
use nuncio_ops::OpsError;
use nuncio_ops::suppress::{self, ListChange, ListUpdate, SuppressRequest, SuppressionStatus};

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
    Query(page): Query<PageQuery>,
) -> Result<ConsolePage, ConsoleError> {
    console.suppression(None, None, page.after.as_deref()).await
}

pub(super) async fn lookup(
    State(console): State<Arc<Console>>,
    form: SubmittedForm,
) -> Result<ConsolePage, ConsoleError> {
    let page = console.suppression(Some(&form), None, None).await;
    page.map_err(|error| with_address(error, &form))
}

pub(super) async fn add(
    State(console): State<Arc<Console>>,
    AuthorizedForm(form): AuthorizedForm,
) -> Result<ConsolePage, ConsoleError> {
    let added = console.change(&form, ListChange::Add).await;
    let notice = match added.map_err(|error| with_address(error, &form))? {
        true if category(&form).is_some() => {
            "Added. The recipient gets no more messages of this category."
        }
        true => "Added. The recipient gets no more messages.",
        false => "The recipient was already on the list.",
    };
    console.page_after_change(&form, notice).await
}

pub(super) async fn remove(
    State(console): State<Arc<Console>>,
    AuthorizedForm(form): AuthorizedForm,
) -> Result<ConsolePage, ConsoleError> {
    let removed = console.change(&form, ListChange::Remove).await;
    let notice = match removed.map_err(|error| with_address(error, &form))? {
        true if category(&form).is_some() => "Removed the opt-out from this category.",
        true => "Removed. The recipient gets new messages again.",
        false => "The recipient was not on the list.",
    };
    console.page_after_change(&form, notice).await
}

fn category(form: &SubmittedForm) -> Option<&str> {
    form.get("category").filter(|name| !name.is_empty())
}

fn with_address(error: ConsoleError, form: &SubmittedForm) -> ConsoleError {
    let typed = context! { to => Serde(form.get("to")), region => Serde(form.get("region")) };
    error.with_form("address", typed)
}

impl Console {
    fn region(&self, code: Option<&str>) -> Result<Option<Region>, ConsoleError> {
        let explicit = code
            .map(region)
            .transpose()
            .map_err(ConsoleError::bad_request)?;
        Ok(Regions::select(explicit, None, &self.names).agreed())
    }

    /// Returns whether the list changed.
    async fn change(&self, form: &SubmittedForm, change: ListChange) -> Result<bool, ConsoleError> {
        let reason = text(form, "reason", "The reason")?;
        suppress::check_category(category(form), self.ledger.consent().categories())?;
        let request = SuppressRequest {
            change,
            category: category(form),
            dry_run: false,
            region: self.region(form.get("region"))?,
            list_refused: false,
            by: &form.user.name,
            reason: &reason,
        };
        let mut update = ListUpdate::new(&self.ledger, request);
        update
            .addresses(&[form.get("to").unwrap_or_default().to_owned()])
            .await?;
        match update.parser.errors.first() {
            Some(error) => Err(OpsError::Usage(format!("the address {}", error.why)).into()),
            None => Ok(update.changed > 0),
        }
    }

    /// The page that the form was on.
    async fn page_after_change(
        &self,
        form: &SubmittedForm,
        notice: &str,
    ) -> Result<ConsolePage, ConsoleError> {
        if let (Some("recipient"), Some(to)) = (form.get("then"), form.get("to"))
            && let Some(page) = self.recipient_page(to, None, None).await?
        {
            let notice =
                "Saved. It applies to this number or address, and to no other of the same person.";
            return Ok(page.with_context(context! { notice }));
        }
        self.suppression(Some(form), Some(notice), None).await
    }

    async fn suppression(
        &self,
        form: Option<&SubmittedForm>,
        notice: Option<&str>,
        after: Option<&str>,
    ) -> Result<ConsolePage, ConsoleError> {
        let asked = form.and_then(|form| {
            let (to, region) = (form.get("to")?, form.get("region"));
            Some(TypedAddress { to, region })
        });
        let found = match &asked {
            Some(typed) => Some(
                suppress::status(&self.ledger, typed.to, self.region(typed.region)?, None).await?,
            ),
            None => None,
        };
        let mut groups = self.ledger.suppressions().await?;
        let count = groups.iter().map(|group| group.people).sum();
        let paging = Paging::new("/suppression", [], after).slice(&mut groups)?;
        for group in &mut groups {
            group.reason = suppress::describe_reason(&group.reason).to_owned();
        }
        let page = SuppressionPage {
            now: self.ledger.now().await?,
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
