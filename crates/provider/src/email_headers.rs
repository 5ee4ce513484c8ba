//! Additional email headers.

use std::collections::BTreeMap;

use serde::Serialize;

use super::Message;
use nuncio_domain::message::email_headers::find;

/// Marks an email as automated, which suppresses out-of-office and other automatic replies (RFC 3834).
const AUTO_SUBMITTED: (&str, &str) = ("Auto-Submitted", "auto-generated");

/// A header in the format that Postmark and SES expect.
#[derive(Serialize)]
#[serde(rename_all = "PascalCase")]
pub struct HeaderLine<'a> {
    pub(super) name: &'a str,
    pub(super) value: &'a str,
}

impl<'a> Message<'a> {
    /// The additional headers, by name.
    #[must_use]
    pub fn headers(&self) -> BTreeMap<&'a str, &'a str> {
        let own = &self.content.headers;
        let (name, value) = AUTO_SUBMITTED;
        let adds_header = self.auto_submitted && find(own, name).is_none();
        let own = own.iter().map(|(name, value)| (&**name, &**value));
        adds_header
            .then_some((name, value))
            .into_iter()
            .chain(own)
            .collect()
    }

    /// The additional headers as a list.
    #[must_use]
    pub fn header_list(&self) -> Vec<HeaderLine<'a>> {
        let lines = self.headers().into_iter();
        lines
            .map(|(name, value)| HeaderLine { name, value })
            .collect()
    }
}

#[cfg(test)]
mod tests {
    use uuid::Uuid;

    use super::Message;
    use crate::bytes_tests::EVERY_KIND;
    use crate::settings::parse;
    use crate::{Provider, SERVICES};
    use nuncio_domain::message::email_headers;
    use nuncio_domain::message::notification::{Content, Kind};

    fn sent(provider: &Provider, headers: &[(&str, &str)], unsubscribe: Option<&str>) -> String {
        let headers = headers.iter();
        let headers = headers.map(|(name, value)| ((*name).to_owned(), (*value).to_owned()));
        let content = Content {
            subject: Some("News".into()),
            text: Some("Hello".into()),
            from: Some("news@example.com".into()),
            headers: email_headers::read(headers.collect(), unsubscribe).expect("right"),
            ..Content::default()
        };
        let request = provider.request(&Message {
            send_key: Uuid::nil(),
            kind: Kind::Email,
            to: "ann@example.org",
            content: &content,
            default_from: None,
            expires_at: None,
            auto_submitted: false,
            untracked: false,
            overrides: &[],
            validity: None,
        });
        let body = request.expect("it has a form").body;
        String::from_utf8_lossy(&body).into_owned()
    }

    #[test]
    fn every_email_service_gets_the_headers_and_auto_submitted() {
        let providers = parse(EVERY_KIND).unwrap_or_else(|errors| panic!("{errors}"));
        let services = SERVICES.iter();
        for (kind, _) in services.filter(|(_, service)| service.carries == [Kind::Email]) {
            let provider = providers.iter().find(|provider| *provider.name == **kind);
            let provider = provider.expect("there is one of every kind");
            let plain = sent(provider, &[], None);
            for part in ["Auto-Submitted", "auto-generated"] {
                assert!(plain.contains(part), "{kind}: {plain}");
            }
            let own = [("X-Campaign", "spring"), ("auto-submitted", "auto-replied")];
            let whole = sent(provider, &own, Some("https://example.com/u"));
            for part in [
                "List-Unsubscribe-Post",
                "One-Click",
                "X-Campaign",
                "auto-replied",
            ] {
                assert!(whole.contains(part), "{kind}: no {part} in {whole}");
            }
            assert!(!whole.contains("auto-generated"), "{kind}: {whole}");
        }
    }

    #[test]
    fn auto_submitted_can_be_disabled() {
        let settings =
            "[providers.p]\nkind = \"resend\"\napi_key = \"hush\"\nauto_submitted = false";
        let providers = parse(settings).unwrap_or_else(|errors| panic!("{errors}"));
        let sent = sent(&providers[0], &[], None);
        assert!(!sent.contains("headers"), "{sent}");
    }
}
