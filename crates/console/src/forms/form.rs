//! Extractors for submitted forms. They verify the CSRF token, the user's role and the field names.

use std::sync::Arc;

use axum::RequestExt as _;
use axum::extract::{FromRequest, Request};
use axum::http::StatusCode;
use axum::http::header::CONTENT_TYPE;
use bytes::Bytes;
use serde_json::Value;
use url::form_urlencoded;

use super::upload::{self, UploadedFile};
use crate::Console;
use crate::access::auth::ConsoleUser;
use crate::render::page::ConsoleError;
use nuncio_toml::values::unknown_name;

/// The allowed form fields. Others are rejected, since a misspelled field would look like an omitted one.
const FIELDS: [&str; 54] = [
    "after",
    "again",
    "as_new",
    "attempt",
    "category",
    "cause",
    "channel",
    "code",
    "country",
    "decision",
    "delivery",
    "encoding",
    "end",
    "error",
    "expect",
    "fault",
    "file",
    "form",
    "id",
    "incident",
    "key",
    "key_prefix",
    "metadata",
    "other_providers",
    "phase",
    "proof",
    "proof_column",
    "proof_complete",
    "proof_dates",
    "proof_lines",
    "proof_made",
    "proof_status",
    "proof_tolerance",
    "proof_zone",
    "provider",
    "provider_id",
    "q",
    "reason",
    "region",
    "rest",
    "search",
    "send_at",
    "sends",
    "shown_at",
    "since",
    "stream",
    "suppressed_by",
    "target",
    "then",
    "to",
    "token",
    "until",
    "who",
    "without_log",
];

/// A form or JSON object from an authenticated user, with a verified CSRF token.
pub struct SubmittedForm {
    pub user: ConsoleUser,
    fields: Vec<(String, String)>,
    pub file: Option<UploadedFile>,
}

/// A [`SubmittedForm`] from a user with the `act` role.
pub struct AuthorizedForm(pub SubmittedForm);

impl SubmittedForm {
    pub fn fields(&self) -> impl Iterator<Item = (&str, &str)> {
        self.fields.iter().map(|(name, value)| (&**name, &**value))
    }

    /// The first non-empty value of a field, trimmed.
    pub fn get(&self, name: &str) -> Option<&str> {
        self.all(name).next()
    }

    pub fn all(&self, name: &str) -> impl Iterator<Item = &str> {
        let named = self.fields.iter().filter(move |(field, _)| field == name);
        named
            .map(|(_, value)| value.trim())
            .filter(|value| !value.is_empty())
    }
}

impl FromRequest<Arc<Console>> for SubmittedForm {
    type Rejection = ConsoleError;

    async fn from_request(request: Request, console: &Arc<Console>) -> Result<Self, ConsoleError> {
        let user = request.extensions().get::<ConsoleUser>().cloned();
        let kind = request.headers().get(CONTENT_TYPE);
        let kind = kind.and_then(|kind| kind.to_str().ok()).unwrap_or_default();
        let kind = kind.to_owned();
        let (fields, file) = if kind.starts_with("multipart/form-data") {
            let form = upload::read(&kind, request.into_limited_body()).await;
            let form = form.map_err(upload::rejection)?;
            (form.fields, form.file)
        } else {
            let body = Bytes::from_request(request, console).await;
            let body =
                body.map_err(|error| ConsoleError::new(error.status(), error.body_text()))?;
            if kind.starts_with("application/json") {
                (json_fields(&body)?, None)
            } else {
                (form_urlencoded::parse(&body).into_owned().collect(), None)
            }
        };
        let user =
            user.ok_or_else(|| ConsoleError::new(StatusCode::UNAUTHORIZED, "Log in first."))?;
        let submitted = Self { user, fields, file };
        let key = console.signing_key.key().await?;
        let token = submitted.get("form").unwrap_or_default();
        if !submitted.user.accepts_csrf_token(&key, token) {
            let message = "The CSRF token is missing or outdated; nothing was changed. Go back, reload the page and try again.";
            return Err(ConsoleError::new(StatusCode::FORBIDDEN, message));
        }
        let is_known =
            |name: &str| FIELDS.contains(&name) || super::list_query::is_filter_field(name);
        if let Some((name, _)) = submitted.fields().find(|(name, _)| !is_known(name)) {
            return Err(ConsoleError::bad_request(unknown_name(
                "field", name, FIELDS,
            )));
        }
        Ok(submitted)
    }
}

impl FromRequest<Arc<Console>> for AuthorizedForm {
    type Rejection = ConsoleError;

    async fn from_request(request: Request, console: &Arc<Console>) -> Result<Self, ConsoleError> {
        // Check the role before the body is read.
        if let Some(user) = request.extensions().get::<ConsoleUser>()
            && !user.may_act()
        {
            let message = match user.name.is_empty() {
                true => "Enter your name first: it is recorded with every decision.".to_owned(),
                false => format!(
                    "{} has read-only access. Roles are set in nuncio's configuration.",
                    user.name
                ),
            };
            return Err(ConsoleError::new(StatusCode::FORBIDDEN, message));
        }
        SubmittedForm::from_request(request, console)
            .await
            .map(Self)
    }
}

fn json_fields(body: &[u8]) -> Result<Vec<(String, String)>, ConsoleError> {
    let invalid = || {
        ConsoleError::bad_request("Expected a JSON object of strings, numbers, or arrays of these.")
    };
    let Ok(Value::Object(fields)) = serde_json::from_slice(body) else {
        return Err(invalid());
    };
    let text = |value: Value| match value {
        Value::String(text) => Ok(text),
        Value::Bool(_) | Value::Number(_) => Ok(value.to_string()),
        Value::Null => Ok(String::new()),
        Value::Array(_) | Value::Object(_) => Err(invalid()),
    };
    let mut all = Vec::new();
    for (name, value) in fields {
        if let Value::Array(values) = value {
            for value in values {
                all.push((name.clone(), text(value)?));
            }
        } else {
            all.push((name, text(value)?));
        }
    }
    Ok(all)
}

#[cfg(test)]
mod tests {
    use super::FIELDS;
    use crate::render::templates::SOURCES;

    #[test]
    fn every_field_of_a_posted_form_is_allowed() {
        let forms = SOURCES
            .iter()
            .flat_map(|(_, html)| html.split(" method=\"post\"").skip(1));
        let forms = forms.filter_map(|rest| rest.split("</form>").next());
        let inputs = forms.flat_map(|form| form.split(" name=\"").skip(1));
        let names = inputs.filter_map(|rest| rest.split('"').next());
        // Some names are template variables.
        let names: Vec<&str> = names.filter(|name| !name.contains('{')).collect();
        assert!(names.len() > 20, "{names:?}");
        for name in names {
            assert!(FIELDS.contains(&name), "{name}");
        }
    }
}
