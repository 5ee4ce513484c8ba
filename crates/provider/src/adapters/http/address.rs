//! URL templates. No inserted value can change the origin or the path's structure.

use minijinja::Value;
use url::Url;

use super::template::Template;
use crate::base_url::{PLAIN_HTTP_ERROR, is_transport_allowed};
use crate::settings::CommonSettings;

/// A URL template whose scheme, host and port are fixed.
pub(super) struct UrlTemplate {
    template: Template,
    /// The origin that every rendered URL must have.
    fixed: Url,
    /// The rendered URL, if it has no placeholders.
    constant: Option<Url>,
}

impl UrlTemplate {
    /// Compiles and validates a URL template.
    pub(super) fn parse(
        source: &str,
        variables: &[&[&str]],
        common: &CommonSettings,
    ) -> Result<Self, String> {
        let head = source
            .find(['{', '?', '#'])
            .map_or(source, |end| &source[..end]);
        let placeholder = source[head.len()..].starts_with('{');
        let path_begun = head
            .split_once("://")
            .is_some_and(|(_, rest)| rest.contains('/'));
        if placeholder && !path_begun {
            return Err("scheme, host and port must be literal, without a placeholder".into());
        }
        let fixed = Url::parse(head).map_err(|error| format!("not a URL: {error}"))?;
        if !["http", "https"].contains(&fixed.scheme()) {
            return Err(format!(
                "expected https:// or http://, found {}:",
                fixed.scheme()
            ));
        }
        if !fixed.username().is_empty() || fixed.password().is_some() {
            return Err("credentials belong in `auth`, not in the URL".into());
        }
        if source.contains('#') && !source.contains("{#") {
            return Err("a fragment never reaches the provider".into());
        }
        if !is_transport_allowed(&fixed, common) {
            return Err(PLAIN_HTTP_ERROR.into());
        }
        let template = Template::parse_url(source, variables)?;
        let is_constant = template.is_constant();
        let mut address = Self {
            template,
            fixed,
            constant: None,
        };
        if is_constant {
            address.constant = Some(address.render(&Value::UNDEFINED)?);
        }
        Ok(address)
    }

    pub(super) const fn template(&self) -> &Template {
        &self.template
    }

    /// The URL for one message.
    pub(super) fn render(&self, variables: &Value) -> Result<Url, String> {
        if let Some(url) = &self.constant {
            return Ok(url.clone());
        }
        let text = self.template.text(variables)?.unwrap_or_default();
        let url = Url::parse(&text).map_err(|error| format!("not a URL: {error}"))?;
        // Values are percent-encoded, so only `.` and `..` could still change the path.
        if url.origin() != self.fixed.origin()
            || slashes_in_path(&text) != url.path().matches('/').count()
        {
            return Err("a value would change the URL's host or path structure".into());
        }
        Ok(url)
    }
}

fn slashes_in_path(url: &str) -> usize {
    let path = url.split_once("://").map_or(url, |(_, rest)| rest);
    let path = path.split(['?', '#']).next().unwrap_or(path);
    path.matches('/').count().max(1)
}
