//! The log lines that record logins, refusals, searches, views of content, exports and changes.
//!
//! The route decides whether a request is logged, so a new `POST` route counts as a change without further code. A
//! line never has the URL, the query or a form's values, which may hold a recipient, a reason or a token.

use std::net::IpAddr;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

use axum::extract::MatchedPath;
use axum::http::request::Parts;
use axum::http::{Method, StatusCode};
use axum::response::Response;
use tokio_util::sync::CancellationToken;
use url::form_urlencoded;
use uuid::Uuid;

use super::guard::LOGIN;
use crate::render::page::ConsolePage;
use nuncio_telemetry::AUDIT_TARGET;

/// The refusals that are logged in each [`REFUSAL_WINDOW`]. Anyone who can reach the console can cause them.
const MAX_REFUSALS: u64 = 30;
const REFUSAL_WINDOW: Duration = Duration::from_mins(1);

/// The parameters with which a page finds one customer.
const SEARCH_FILTERS: [&str; 4] = ["key_prefix", "metadata", "search", "stream"];

/// A response's extension: who has logged in.
#[derive(Clone)]
pub struct LoggedIn(pub String);

/// The ids of the messages that a request concerned. A redirect has them as an extension.
#[derive(Clone, Debug)]
pub struct AuditedIds(String);

impl<T: ToString> FromIterator<T> for AuditedIds {
    fn from_iter<I: IntoIterator<Item = T>>(ids: I) -> Self {
        Self(Vec::from_iter(ids.into_iter().map(|id| id.to_string())).join(","))
    }
}

#[derive(Default)]
pub struct AuditLog {
    /// The refusals in this window. Those of known users have their own limit, so that strangers cannot displace them.
    anonymous_refusals: AtomicU64,
    user_refusals: AtomicU64,
}

impl AuditLog {
    pub fn begin(&self, request: &Parts, peer: IpAddr) -> AuditEntry<'_> {
        let route = request.extensions.get::<MatchedPath>().cloned();
        let pattern = route.as_ref().map(MatchedPath::as_str);
        let query = request.uri.query().unwrap_or_default();
        AuditEntry {
            log: self,
            action: pattern.and_then(|route| action(&request.method, route, query)),
            id: pattern.and_then(|route| path_id(route, request.uri.path())),
            // A client can make up any other.
            method: [Method::GET, Method::HEAD, Method::POST]
                .into_iter()
                .find(|it| *it == request.method),
            route,
            peer: peer.to_canonical(),
            user: None,
            status: None,
        }
    }

    /// Ends a window of refusals periodically, until `stop`.
    pub async fn run(&self, stop: CancellationToken) {
        let window = || stop.run_until_cancelled(tokio::time::sleep(REFUSAL_WINDOW));
        while window().await.is_some() {
            self.end_window();
        }
    }

    /// Logs how many refusals were left out.
    pub fn end_window(&self) {
        let count: u64 = [&self.anonymous_refusals, &self.user_refusals]
            .iter()
            .map(|it| it.swap(0, Ordering::Relaxed).saturating_sub(MAX_REFUSALS))
            .sum();
        if count > 0 {
            tracing::info!(target: AUDIT_TARGET, action = "refusals_omitted", count, "console audit");
        }
    }
}

/// One request. It is logged when dropped, because a client that disconnects cancels the handler, but not always its
/// change.
pub struct AuditEntry<'a> {
    log: &'a AuditLog,
    action: Option<&'static str>,
    method: Option<Method>,
    route: Option<MatchedPath>,
    id: Option<String>,
    peer: IpAddr,
    /// `None` until the request is authenticated. Empty for a local user without a name.
    pub user: Option<String>,
    status: Option<StatusCode>,
}

impl AuditEntry<'_> {
    pub fn finish(mut self, response: &Response) {
        self.status = Some(response.status());
        if let Some(LoggedIn(name)) = response.extensions().get::<LoggedIn>() {
            self.user = Some(name.clone());
        }
        let page = response.extensions().get::<ConsolePage>();
        let ids = page.and_then(|it| it.audited_ids.as_ref());
        if let Some(AuditedIds(ids)) = ids.or(response.extensions().get::<AuditedIds>()) {
            self.id = Some(ids.clone());
        }
    }

    /// The action to log, if a line is due.
    fn due_action(&self) -> Option<&'static str> {
        match self.status {
            Some(StatusCode::UNAUTHORIZED | StatusCode::FORBIDDEN) => {
                let refusals = match self.user.as_deref() {
                    None | Some("") => &self.log.anonymous_refusals,
                    Some(_) => &self.log.user_refusals,
                };
                (refusals.fetch_add(1, Ordering::Relaxed) < MAX_REFUSALS).then_some("refusal")
            }
            Some(StatusCode::METHOD_NOT_ALLOWED) => None,
            // A search form only redirects to the search.
            Some(StatusCode::SEE_OTHER)
                if self.action == Some("search") && self.method == Some(Method::POST) =>
            {
                None
            }
            Some(_) | None => self.action.filter(|_| self.user.is_some()),
        }
    }
}

impl Drop for AuditEntry<'_> {
    fn drop(&mut self) {
        if let Some(action) = self.due_action() {
            tracing::info!(
                target: AUDIT_TARGET,
                action,
                user = self.user.as_deref().filter(|name| !name.is_empty()),
                peer = %self.peer,
                method = self.method.as_ref().map(Method::as_str),
                route = self.route.as_ref().map(MatchedPath::as_str),
                id = self.id.as_deref(),
                status = self.status.map(|it| it.as_u16()),
                "console audit"
            );
        }
    }
}

/// `None` for a page that anyone with access may view unrecorded.
fn action(method: &Method, route: &str, query: &str) -> Option<&'static str> {
    let is_search = || {
        form_urlencoded::parse(query.as_bytes())
            .any(|(name, value)| SEARCH_FILTERS.contains(&&*name) && !value.is_empty())
    };
    Some(match route {
        "/find" => "search",
        "/list" | "/suppression" if is_search() => "search",
        "/list.csv" | "/list.xlsx" => "export",
        _ if method.is_safe() => return None,
        LOGIN => "login",
        "/logout" => "logout",
        "/suppression" => "search",
        _ if route.ends_with("/content") => "view_content",
        _ => "change",
    })
}

/// The path's `{id}`, if it has the form of one. Any other text there could be personal.
fn path_id(route: &str, path: &str) -> Option<String> {
    let mut segments = route.split('/').zip(path.split('/'));
    let (_, id) = segments.find(|(pattern, _)| *pattern == "{id}")?;
    if route.starts_with("/notifications/") {
        Uuid::try_parse(id).ok().map(|id| id.to_string())
    } else {
        id.parse::<i64>().ok().map(|id| id.to_string())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_route_selects_the_action() {
        #[rustfmt::skip]
        let table = [
            (Method::GET, "/", "", None),
            (Method::GET, "/login", "", None),
            (Method::POST, "/login", "", Some("login")),
            (Method::GET, "/find", "q=a", Some("search")),
            (Method::GET, "/list", "channel=sms&metadata=", None),
            (Method::GET, "/list", "metadata=customer%3D7", Some("search")),
            (Method::GET, "/suppression", "", None),
            (Method::GET, "/suppression", "search=x", Some("search")),
            (Method::POST, "/suppression", "", Some("search")),
            (Method::HEAD, "/list.xlsx", "", Some("export")),
            (Method::POST, "/quarantine/{id}/content", "", Some("view_content")),
            (Method::GET, "/decisions/{id}", "", None),
            (Method::POST, "/decisions/{id}", "", Some("change")),
        ];
        for (method, route, query, expected) in table {
            assert_eq!(action(&method, route, query), expected, "{method} {route}");
        }
    }

    #[test]
    fn only_a_well_formed_id_is_taken_from_a_path() {
        for (route, path, expected) in [
            ("/quarantine/{id}/drop", "/quarantine/7/drop", Some("7")),
            ("/quarantine/{id}", "/quarantine/ann@example.org", None),
            ("/notifications/{id}", "/notifications/442079460018", None),
            ("/channels/{name}", "/channels/7", None),
        ] {
            assert_eq!(path_id(route, path).as_deref(), expected, "{path}");
        }
    }
}
