//! A configured request: method, URL, headers, body and credentials.

use minijinja::Value;
use reqwest::Method;
use reqwest::header::{self, CONTENT_TYPE, HeaderMap, HeaderName};

use super::address::UrlTemplate;
use super::body::BodyTemplate;
use super::template::{RECEIPTS_URL, Secrets, Template};
use crate::request::header_value;
use crate::settings::CommonSettings;
use crate::token::TokenSource;
use crate::{Credentials, RenderError, Request};
use nuncio_toml::{Section, values};

/// Headers that the client sets, or that would change how the response is read.
const RESERVED_HEADERS: &[HeaderName] = &[
    header::HOST,
    header::CONTENT_LENGTH,
    header::TRANSFER_ENCODING,
    header::CONNECTION,
    header::UPGRADE,
    header::TE,
    header::TRAILER,
    header::EXPECT,
    header::ACCEPT_ENCODING,
];

const METHODS: &[(&str, Method)] = &[
    ("GET", Method::GET),
    ("POST", Method::POST),
    ("PUT", Method::PUT),
    ("PATCH", Method::PATCH),
];

/// A request with placeholders.
pub(super) struct ConfiguredRequest {
    method: Method,
    address: UrlTemplate,
    headers: Vec<(HeaderName, Template)>,
    body: BodyTemplate,
    credentials: Option<Credentials>,
}

impl ConfiguredRequest {
    /// Reads `method`, `url`, `headers` and the body.
    pub(super) fn read(
        section: &mut Section<'_, '_>,
        default: Method,
        variables: &[&[&str]],
        common: &CommonSettings,
        credentials: Option<Credentials>,
    ) -> Option<Self> {
        let method = section
            .optional("method", values::choice(METHODS))
            .unwrap_or(default);
        let address = section.required("url", |value| {
            UrlTemplate::parse(&values::string(value)?, variables, common)
        });
        let headers = match section.section("headers") {
            Some(headers) => headers.read_entries(|name, value| {
                let name = header_name(&name)?;
                Ok((
                    name,
                    Template::parse(&values::raw_string(value)?, variables)?,
                ))
            }),
            None => Some(Vec::new()),
        };
        let body = BodyTemplate::read(section, variables);
        if method == Method::GET && !matches!(body, None | Some(BodyTemplate::None)) {
            section.error("method", "a GET has no body");
        }
        Some(Self {
            method,
            address: address?,
            headers: headers?,
            body: body?,
            credentials,
        })
    }

    /// The token source, if it uses OAuth.
    pub(super) fn token_source(&self) -> Option<&TokenSource> {
        match &self.credentials {
            Some(Credentials::Token(source)) => Some(source),
            Some(Credentials::Header(..) | Credentials::Query(_) | Credentials::Signature(_))
            | None => None,
        }
    }

    /// Whether any part of the request uses one of these variables.
    pub(super) fn reads(&self, variables: &[&str]) -> bool {
        self.any_template(&|template| template.reads(variables))
    }

    /// Whether the template of the URL, a header or a field of the body meets a condition.
    pub(super) fn any_template(&self, condition: &dyn Fn(&Template) -> bool) -> bool {
        condition(self.address.template())
            || self.headers.iter().any(|(_, template)| condition(template))
            || self.body.any_template(condition)
    }

    /// The request for variables that contain no secret.
    pub(super) fn render(&self, variables: &Value) -> Result<Request, RenderError> {
        self.render_with_secrets(|_| variables.clone())
    }

    /// The request. If it contains secrets, it is rendered again with their names, for its hash.
    pub(super) fn render_with_secrets(
        &self,
        variables: impl Fn(Secrets) -> Value,
    ) -> Result<Request, RenderError> {
        let render = |secrets| self.render_once(&variables(secrets), secrets);
        let mut request = render(Secrets::Revealed)?;
        if self.body.any_template(&Template::is_secret) || self.reads(RECEIPTS_URL) {
            request.without_secrets = Some(Box::new(render(Secrets::Named)?));
        }
        Ok(request)
    }

    fn render_once(&self, variables: &Value, secrets: Secrets) -> Result<Request, RenderError> {
        let invalid =
            |part: &str, message: String| RenderError::Message(format!("{part}: {message}"));
        let mut headers = HeaderMap::new();
        if let Some(content_type) = self.body.content_type() {
            let value = header_value(content_type)
                .map_err(|error| invalid("content_type", error.to_owned()))?;
            headers.insert(CONTENT_TYPE, value);
        }
        for (name, template) in &self.headers {
            let part = || format!("header {name}");
            if let Some(text) = template
                .text(variables)
                .map_err(|error| invalid(&part(), error))?
            {
                headers.insert(
                    name,
                    header_value(&text).map_err(|error| invalid(&part(), error.to_owned()))?,
                );
            }
        }
        let body = self.body.render(variables, secrets);
        Ok(Request {
            method: self.method.clone(),
            url: self
                .address
                .render(variables)
                .map_err(|error| invalid("url", error))?,
            headers,
            credentials: self.credentials.clone(),
            body: body.map_err(|error| invalid("body", error))?.into(),
            without_secrets: None,
            own_sender: false,
            max_response_bytes: crate::client::MAX_RESPONSE_BYTES,
        })
    }
}

fn header_name(name: &str) -> Result<HeaderName, String> {
    let parsed =
        HeaderName::from_bytes(name.as_bytes()).map_err(|_| "invalid header name".to_owned())?;
    if parsed == header::AUTHORIZATION || parsed == header::PROXY_AUTHORIZATION {
        return Err(
            "credentials belong in `auth`, where rotating a secret does not change the request hash"
                .into(),
        );
    }
    if RESERVED_HEADERS.contains(&parsed) {
        return Err("this header is set by the HTTP client".into());
    }
    Ok(parsed)
}
