//! A request as it would be sent, with secrets replaced by their names.

use std::collections::BTreeMap;
use std::fmt;

use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;
use reqwest::header::HeaderValue;
use serde::{Serialize, Serializer};

use nuncio_domain::message::notification::{Content, Kind};
use nuncio_domain::message::segments::{is_gsm, segments};
use nuncio_provider::{Credentials, Request};
use nuncio_toml::secret::with_names;

/// A request that is safe to print.
#[derive(Serialize)]
pub struct RequestPreview {
    /// `None` for SMTP, which has no method.
    method: Option<String>,
    url: String,
    #[serde(serialize_with = "as_object")]
    headers: Vec<(String, String)>,
    body: String,
    /// The email that the body has in base64.
    #[serde(skip_serializing_if = "Option::is_none")]
    email: Option<String>,
}

fn as_object<S: Serializer>(
    headers: &[(String, String)],
    serializer: S,
) -> Result<S::Ok, S::Error> {
    let headers: BTreeMap<_, _> = headers.iter().cloned().collect();
    headers.serialize(serializer)
}

impl RequestPreview {
    /// `request` must have been built with names instead of secrets.
    pub(super) fn new(request: Request) -> Self {
        let body = with_names(&String::from_utf8_lossy(&request.body));
        let is_http = request.url.scheme().starts_with("http");
        let own = request.headers.clone();
        // A signature computed from a name is meaningless, so it is masked.
        let is_signed = matches!(request.credentials, Some(Credentials::Signature(_)));
        let mut fetched = None;
        if let Some(Credentials::Token(source)) = &request.credentials {
            fetched = Some(("authorization".to_owned(), format!("Bearer *** ({source})")));
        }
        let sent = request.into_reqwest();
        let headers = sent.headers().iter();
        let headers = headers.map(|(name, value)| {
            let value = match is_signed && !own.contains_key(name) {
                true => "***".to_owned(),
                false => plain(value),
            };
            (name.to_string(), value)
        });
        let mut url = sent.url().clone();
        if url.password().is_some() {
            // Fails only for URLs that cannot have a password.
            let _ = url.set_password(Some("***"));
        }
        Self {
            method: is_http.then(|| sent.method().to_string()),
            url: with_names(url.as_str()),
            headers: headers.chain(fetched).collect(),
            email: raw_email(&body),
            body,
        }
    }
}

impl fmt::Display for RequestPreview {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        if let Some(method) = &self.method {
            write!(f, "{method} ")?;
        }
        f.write_str(&self.url)?;
        for (name, value) in &self.headers {
            write!(f, "\n{name}: {value}")?;
        }
        // A terminal would interpret the carriage returns of an email.
        for text in [&self.body].into_iter().chain(&self.email) {
            match text.replace("\r\n", "\n").trim_end() {
                "" => {}
                text => write!(f, "\n\n{text}")?,
            }
        }
        Ok(())
    }
}

/// Decodes the MIME of a request to SES.
fn raw_email(body: &str) -> Option<String> {
    let body: serde_json::Value = serde_json::from_str(body).ok()?;
    let data = body.pointer("/Content/Raw/Data")?.as_str()?;
    String::from_utf8(STANDARD.decode(data).ok()?).ok()
}

/// Renders a header value. Basic authentication is decoded to show the names.
fn plain(value: &HeaderValue) -> String {
    let value = String::from_utf8_lossy(value.as_bytes());
    let pair = value.strip_prefix("Basic ");
    let pair = pair.and_then(|pair| STANDARD.decode(pair).ok());
    match pair {
        Some(pair) => format!(
            "Basic base64({})",
            with_names(&String::from_utf8_lossy(&pair))
        ),
        None => with_names(&value),
    }
}

/// The billable size of a message.
pub struct MessageSize {
    /// SMS only.
    pub(super) segments: Option<u32>,
    pub(crate) summary: String,
}

impl MessageSize {
    pub(super) fn of(kind: Kind, content: &Content, request: &Request) -> Self {
        let text = content.text.as_deref().unwrap_or_default();
        if kind == Kind::Email {
            return Self {
                segments: None,
                summary: format!("{} bytes", request.body.len()),
            };
        }
        let segments = segments(text);
        let mut summary = format!("{} characters, {segments} SMS", text.chars().count());
        // One such character more than halves the capacity of a segment.
        if let Some(other) = text.chars().find(|c| !is_gsm(&c.to_string())) {
            summary +=
                &format!(" of 70 characters instead of 160, because {other:?} is not in GSM-7");
        }
        Self {
            segments: Some(segments),
            summary,
        }
    }
}
