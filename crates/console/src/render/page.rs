//! Pages and error responses. A page is one serializable value, returned as JSON or rendered through a template.

use axum::http::header::{ACCEPT, CONTENT_TYPE, LOCATION, RETRY_AFTER};
use axum::http::{HeaderMap, HeaderValue, StatusCode};
use axum::response::{IntoResponse, Response};
use minijinja::context;
use minijinja::value::Serde;
use serde::Serialize;

use super::templates::render;
use crate::access::audit_log::AuditedIds;
use crate::access::auth::{AuthMethod, ConsoleUser};
use nuncio_config::console::ConsoleRole;
use nuncio_ledger::LedgerError;
use nuncio_ops::OpsError;
use nuncio_output::rich_text::RichText;

/// How soon the browser should update a page.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize)]
#[serde(rename_all = "snake_case")]
enum Refresh {
    Never,
    /// It shows the current state. `console.js` updates it.
    Live,
    /// It shows work in progress, and reloads even without JavaScript.
    Progress,
}

/// A page before content negotiation. It travels in the response's extensions until the guard renders it.
#[derive(Clone, Debug)]
pub struct ConsolePage {
    pub status: StatusCode,
    template: &'static str,
    /// Selects the entry in the navigation.
    section: &'static str,
    title: String,
    json: serde_json::Value,
    /// The same value for the template, where rich text keeps its timestamps.
    context: minijinja::Value,
    refresh: Refresh,
    /// For the audit log, if they are not in the path.
    pub audited_ids: Option<AuditedIds>,
    /// Replaces [`PageFrame::url`].
    url: Option<String>,
}

/// What a request adds to its page.
pub struct PageFrame<'a> {
    pub user: Option<&'a ConsoleUser>,
    /// Where a login or a form returns to.
    pub url: String,
    pub is_post: bool,
    pub notice: Option<String>,
    pub has_inbox: bool,
}

impl ConsolePage {
    pub fn new(template: &'static str, title: impl Into<String>, value: impl Serialize) -> Self {
        Self {
            status: StatusCode::OK,
            template,
            section: template,
            title: title.into(),
            json: serde_json::to_value(&value).unwrap_or_default(),
            context: Serde(&value).into(),
            refresh: Refresh::Never,
            audited_ids: None,
            url: None,
        }
    }

    /// Only for responses to GET, since the browser requests the same URL again.
    pub fn live(mut self) -> Self {
        self.refresh = Refresh::Live;
        self
    }

    pub fn in_progress(mut self) -> Self {
        self.refresh = Refresh::Progress;
        self
    }

    pub fn in_section(mut self, section: &'static str) -> Self {
        self.section = section;
        self
    }

    /// Adds values for the template that are not part of the JSON.
    pub fn with_context(mut self, extra: minijinja::Value) -> Self {
        self.context = context! { ..extra, ..self.context };
        self
    }

    /// Names the URL at which `GET` shows this page.
    pub fn at(mut self, url: String) -> Self {
        self.url = Some(url);
        self
    }

    /// The title, and the values for the template.
    pub fn into_values(self) -> (String, minijinja::Value) {
        (self.title, self.context)
    }

    pub fn with_status(mut self, status: StatusCode) -> Self {
        self.status = status;
        self
    }

    /// Renders the page as JSON, or as HTML for this operator.
    pub fn render(self, as_json: bool, frame: PageFrame<'_>) -> Response {
        if as_json {
            let kind = HeaderValue::from_static("application/json");
            let body = self.json.to_string() + "\n";
            return (self.status, [(CONTENT_TYPE, kind)], body).into_response();
        }
        let user = frame.user;
        let session = context! {
            form => Serde(user.map(|user| &user.csrf_token)),
            path => self.url.unwrap_or(frame.url),
            may_act => user.is_some_and(ConsoleUser::may_act),
            has_to_say => user.is_some_and(|user| user.by == AuthMethod::Machine),
        };
        let body = render(
            self.template,
            context! { ..session.clone(), ..self.context },
        );
        let framed = body.and_then(|body| {
            let outer = context! {
                body,
                has_inbox => frame.has_inbox,
                is_post => frame.is_post,
                notice => Serde(&frame.notice),
                section => self.section,
                title => self.title,
                refresh => Serde(self.refresh),
                operator => Serde(user.map(|user| &user.name)),
                can_log_out => user.is_some_and(|user| user.by == AuthMethod::Cookie),
                ..session
            };
            render("frame", outer)
        });
        let kind = HeaderValue::from_static("text/html; charset=utf-8");
        match framed {
            Ok(html) => (self.status, [(CONTENT_TYPE, kind)], html).into_response(),
            Err(error) => {
                tracing::error!(%error, page = self.template, "cannot render a console page");
                StatusCode::INTERNAL_SERVER_ERROR.into_response()
            }
        }
    }
}

/// For `skip_serializing_if`, on fields that only templates need.
pub fn is_json<T>(_: &T) -> bool {
    !minijinja::value::serializing_for_value()
}

/// For `skip_serializing_if`, on fields that only JSON has.
pub fn is_html<T>(value: &T) -> bool {
    !is_json(value)
}

impl IntoResponse for ConsolePage {
    fn into_response(self) -> Response {
        let mut response = self.status.into_response();
        response.extensions_mut().insert(self);
        response
    }
}

/// Whether the client accepts JSON.
pub fn wants_json(headers: &HeaderMap) -> bool {
    accepts(headers, "application/json")
}

/// Whether the client names this media type in `Accept`.
pub fn accepts(headers: &HeaderMap, media_type: &str) -> bool {
    let accepted = headers.get(ACCEPT).and_then(|accept| accept.to_str().ok());
    accepted.is_some_and(|accept| accept.contains(media_type))
}

/// Redirects after a POST, so that reloading does not repeat the action.
pub fn redirect(path: &str) -> Response {
    let path = HeaderValue::try_from(path).unwrap_or(HeaderValue::from_static("/"));
    (StatusCode::SEE_OTHER, [(LOCATION, path)]).into_response()
}

/// An error response.
#[derive(Clone, Debug)]
pub struct ConsoleError {
    status: StatusCode,
    detail: RichText,
    /// The name and context of a component that lets the operator correct the request.
    form: Option<(&'static str, minijinja::Value)>,
}

impl ConsoleError {
    pub fn new(status: StatusCode, detail: impl Into<RichText>) -> Self {
        let detail = detail.into();
        Self {
            status,
            detail,
            form: None,
        }
    }

    /// Shows a form below the message, if correcting or repeating the request can help.
    pub fn with_form(mut self, part: &'static str, context: minijinja::Value) -> Self {
        let can_retry =
            [StatusCode::BAD_REQUEST, StatusCode::SERVICE_UNAVAILABLE].contains(&self.status);
        self.form = can_retry.then_some((part, context));
        self
    }

    pub fn detail(&self) -> String {
        self.detail.for_console()
    }

    pub fn is_bad_request(&self) -> bool {
        self.status == StatusCode::BAD_REQUEST
    }

    pub fn not_found(detail: &str) -> Self {
        Self::new(StatusCode::NOT_FOUND, detail)
    }

    pub fn bad_request(detail: impl Into<RichText>) -> Self {
        Self::new(StatusCode::BAD_REQUEST, detail)
    }
}

impl From<LedgerError> for ConsoleError {
    fn from(error: LedgerError) -> Self {
        tracing::warn!(%error, "a console query failed");
        let detail = format!(
            "The ledger query failed: {error}. While the database is unreachable, workers accept no new messages. \
             Those already accepted are not lost."
        );
        Self::new(StatusCode::SERVICE_UNAVAILABLE, detail)
    }
}

impl From<OpsError> for ConsoleError {
    fn from(error: OpsError) -> Self {
        match error {
            OpsError::Ledger(error) => error.into(),
            OpsError::Usage(message) => Self::bad_request(message),
            OpsError::Options(message) => Self::bad_request(message),
            OpsError::Unreachable(_)
            | OpsError::Unsure { .. }
            | OpsError::Open(_)
            | OpsError::Broker(_)
            | OpsError::Redrive(_)
            | OpsError::Terminal(_)
            | OpsError::Unprotected(_)
            | OpsError::Config(_) => Self::new(StatusCode::SERVICE_UNAVAILABLE, error.to_string()),
        }
    }
}

#[derive(Serialize)]
struct ErrorPage<'a> {
    status: u16,
    title: &'a str,
    detail: &'a RichText,
}

impl IntoResponse for ConsoleError {
    fn into_response(self) -> Response {
        let title = match self.status {
            StatusCode::BAD_REQUEST => "Invalid request",
            StatusCode::FORBIDDEN => "Not allowed",
            StatusCode::SERVICE_UNAVAILABLE => "Temporarily unavailable",
            other => other.canonical_reason().unwrap_or("Request failed"),
        };
        let value = ErrorPage {
            status: self.status.as_u16(),
            title,
            detail: &self.detail,
        };
        let (retry_part, retry) = self.form.unwrap_or_default();
        let mut response = ConsolePage::new("refusal", title, value)
            .with_context(context! { retry_part, retry })
            .with_status(self.status)
            .into_response();
        if self.status == StatusCode::SERVICE_UNAVAILABLE {
            let soon = HeaderValue::from_static("5");
            response.headers_mut().insert(RETRY_AFTER, soon);
        }
        response
    }
}

impl ConsoleUser {
    pub fn may_act(&self) -> bool {
        self.role == ConsoleRole::Act
    }
}
