//! The base URL of a service's API, and the `test_url` override.

use toml_span::value::ValueInner;
use url::{Host, Url};

use super::settings::CommonSettings;
use nuncio_toml::{Section, values};

/// The base URL of a service's API.
#[derive(Clone, Debug)]
pub struct BaseUrl(Url);

impl BaseUrl {
    /// Reads `test_url`, which replaces the service's `own` URL with a fake or a staging gateway. It causes a warning
    /// at every start, because messages then reach no recipient.
    pub(crate) fn read(
        section: &mut Section<'_, '_>,
        common: &CommonSettings,
        own: &str,
    ) -> Option<Self> {
        let Some(text) = section.optional("test_url", values::string) else {
            // An invalid `test_url` has been recorded as an error.
            return Url::parse(own).ok().map(Self);
        };
        let error = match Url::parse(&text) {
            Ok(url) if !["http", "https"].contains(&url.scheme()) => "expected http:// or https://",
            Ok(url) if url.query().is_some() || url.fragment().is_some() => {
                "must not have a query or fragment"
            }
            Ok(url) if !is_transport_allowed(&url, common) => PLAIN_HTTP_ERROR,
            Ok(url) => {
                section.warn(
                    "test_url",
                    format!("requests go to {url} and not to the real service"),
                );
                return Some(Self(url));
            }
            Err(_) => "not a URL",
        };
        section.error("test_url", error);
        None
    }

    /// Appends `path`, which must not contain message data.
    #[must_use]
    pub fn at(&self, path: &str) -> Url {
        let mut url = self.0.clone();
        url.set_path(&format!("{}/{path}", self.0.path().trim_end_matches('/')));
        url
    }

    /// Appends `path` and one segment supplied by the provider. `None` if the segment would change the path's
    /// structure.
    #[must_use]
    pub fn segment(&self, path: &str, name: &str) -> Option<Url> {
        let mut url = self.at(path);
        let depth = |url: &Url| url.path_segments().map_or(0, Iterator::count);
        let below = depth(&url) + 1;
        url.path_segments_mut().ok()?.push(name);
        (depth(&url) == below && !name.is_empty()).then_some(url)
    }

    /// Resolves a URL supplied by the provider, such as the next page. It must have the same origin, because the
    /// request carries credentials.
    #[must_use]
    pub fn same_origin(&self, url: &str) -> Option<Url> {
        let url = self.0.join(url).ok()?;
        (url.origin() == self.0.origin()).then_some(url)
    }

    /// Like [`BaseUrl::at`], with a query, which may contain message data.
    #[must_use]
    pub fn query<'q>(
        &self,
        path: &str,
        query: impl IntoIterator<Item = (&'q str, &'q str)>,
    ) -> Url {
        let mut url = self.at(path);
        url.query_pairs_mut().extend_pairs(query);
        url
    }
}

/// Reads one label of a host name, such as a region.
///
/// # Errors
/// If it is not a valid label.
pub(crate) fn label(value: ValueInner<'_>, example: &str) -> Result<String, String> {
    let label = values::string(value)?;
    let is_part = |c: char| c.is_ascii_lowercase() || c.is_ascii_digit() || c == '-';
    match !label.is_empty() && label.chars().all(is_part) {
        true => Ok(label),
        false => Err(format!("expected a name such as \"{example}\"")),
    }
}

/// The error for plain HTTP to a remote host.
pub(crate) const PLAIN_HTTP_ERROR: &str = "plain http:// exposes credentials and messages to the network; use https://, or set allow_plain_http = true on the provider";

/// Plain HTTP is only allowed to loopback hosts, or with `allow_plain_http`.
pub(crate) fn is_transport_allowed(url: &Url, common: &CommonSettings) -> bool {
    url.scheme() != "http" || common.allow_plain_http || is_loopback(url)
}

/// Whether the URL has a loopback host.
pub(super) fn is_loopback(url: &Url) -> bool {
    match url.host() {
        Some(Host::Domain(name)) => name == "localhost" || name.ends_with(".localhost"),
        Some(Host::Ipv4(address)) => address.is_loopback(),
        Some(Host::Ipv6(address)) => address.is_loopback(),
        None => false,
    }
}

#[cfg(test)]
mod tests {
    use crate::settings::parse;

    /// The API host of a provider with these settings.
    fn host(lines: &str) -> Result<String, String> {
        let providers = parse(&format!("[providers.p]\n{lines}"));
        let providers = providers.map_err(|errors| errors.to_string())?;
        let request = providers[0].adapter.credentials_test();
        let url = request.expect("there is a harmless request").url;
        Ok(url.host_str().expect("a host").to_owned())
    }

    #[test]
    fn the_region_selects_the_api_host() {
        let twilio = |lines: &str| {
            host(&format!(
                "kind = \"twilio\"\naccount_sid = \"AC1\"\nsecret = \"env:S\"\n{lines}"
            ))
        };
        for (lines, expected) in [
            ("", "api.twilio.com"),
            ("region = \"ie1\"", "api.dublin.ie1.twilio.com"),
            ("edge = \"ashburn-ix\"", "api.ashburn-ix.us1.twilio.com"),
            (
                "region = \"xx9\"\nedge = \"sydney\"",
                "api.sydney.xx9.twilio.com",
            ),
        ] {
            assert_eq!(twilio(lines).as_deref(), Ok(expected));
        }
        for error in ["region = \"xx9\"", "region = \"example.com/\""] {
            assert!(twilio(error).is_err(), "{error}");
        }
        let sendgrid = "kind = \"sendgrid\"\napi_key = \"env:S\"\n";
        assert_eq!(host(sendgrid).as_deref(), Ok("api.sendgrid.com"));
        let eu = format!("{sendgrid}region = \"eu\"");
        assert_eq!(host(&eu).as_deref(), Ok("api.eu.sendgrid.com"));
    }
}
