//! A search in a URL. It is [sealed](crate::access::seal), because it may be a recipient.

use std::time::Duration;

use axum::RequestExt as _;
use axum::extract::Request;
use axum::http::StatusCode;
use axum::response::Response;
use bytes::Bytes;
use chrono::{DateTime, Utc};
use rlibphonenumber::Region;
use serde::{Deserialize, Serialize};
use url::form_urlencoded;

use crate::Console;
use crate::access::seal::Sealed;
use crate::render::links::href;
use crate::render::page::{ConsoleError, redirect};
use nuncio_domain::recipient;
use nuncio_ops::find::is_erased_since;

/// Longer than any key or address, and short enough for a URL.
const MAX_BYTES: usize = 2000;

/// How errors name the field for a national number's country.
pub const REGION_FIELD: &str = "its “Region”";

#[derive(Clone, Default, Serialize, Deserialize)]
pub struct Search {
    pub text: String,
    /// For a phone number without a country code.
    pub region: Option<String>,
    /// The recipient comes from a message's page, and nobody has typed it. No page may show it in full.
    pub is_masked: bool,
}

#[derive(Serialize, Deserialize)]
struct SealedSearch(Search, DateTime<Utc>);

impl Sealed for SealedSearch {
    const PARAMETER: &'static str = "search";
    /// A tab that was left open overnight still works after the login.
    const LIFETIME: Duration = Duration::from_hours(24);
}

impl Search {
    pub fn typed(text: Option<&str>, region: Option<&str>) -> Self {
        Self {
            text: text.unwrap_or_default().trim().to_owned(),
            region: region
                .map(str::trim)
                .filter(|it| !it.is_empty())
                .map(str::to_owned),
            is_masked: false,
        }
    }

    pub fn region(&self) -> Result<Option<Region>, ConsoleError> {
        let invalid = || {
            ConsoleError::bad_request("“Region” must be a country’s two-letter code, such as GB.")
        };
        let region = self.region.as_deref();
        region
            .map(|code| recipient::region(code).ok_or_else(invalid))
            .transpose()
    }
}

impl Console {
    /// The value of the parameter `search`.
    pub(crate) async fn seal_search(&self, search: Search) -> Result<String, ConsoleError> {
        if search.text.len() + search.region.as_ref().map_or(0, String::len) > MAX_BYTES {
            return Err(ConsoleError::bad_request(format!(
                "A search may have at most {MAX_BYTES} bytes."
            )));
        }
        let (key, now) = (self.signing_key.key().await?, self.ledger.now().await?);
        Ok(SealedSearch(search, now)
            .seal(&key, now)
            .unwrap_or_default())
    }

    /// Fails if the search has expired, or its recipient has since been erased.
    pub(crate) async fn open_search(&self, sealed: &str) -> Result<Search, ConsoleError> {
        let (key, now) = (self.signing_key.key().await?, self.ledger.now().await?);
        if let Some(SealedSearch(search, at)) = SealedSearch::open(&key, sealed, now) {
            let region = search.region().ok().flatten();
            if !is_erased_since(&self.ledger, &self.names, &search.text, region, at).await? {
                return Ok(search);
            }
        }
        Err(ConsoleError::new(
            StatusCode::GONE,
            "This search has expired. Search again.",
        ))
    }

    /// Redirects a submitted search form to its page. That changes and shows nothing, so it needs neither a session nor
    /// a CSRF token.
    pub(crate) async fn redirect_search(
        &self,
        request: Request,
        field: &str,
    ) -> Result<Response, ConsoleError> {
        let path = request.uri().path().to_owned();
        let body = request.extract::<Bytes, _>().await;
        let body = body.map_err(|error| ConsoleError::new(error.status(), error.body_text()))?;
        let value = |wanted: &str| {
            form_urlencoded::parse(&body)
                .find(|(name, _)| name == wanted)
                .map(|(_, value)| value.into_owned())
        };
        let search = Search::typed(value(field).as_deref(), value("region").as_deref());
        Ok(redirect(&search_url(
            &path,
            &self.seal_search(search).await?,
        )))
    }
}

pub fn search_url(path: &str, sealed: &str) -> String {
    href(path, &[(SealedSearch::PARAMETER, sealed)])
}
