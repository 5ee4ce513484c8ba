//! SMTP to any relay. No deduplication, but a stable Message-ID lets recipients detect duplicates, and a relay with an
//! HTTP search can be asked for it.
//!
//! A relay may have a lookup. After a timeout, the search begins when the wait for a late reply ends, and its `settle`
//! time is two minutes longer.
//!
//! Source: RFC 5321. The outcome is only unknown between the final dot and its reply (section 4.5.3.2.6, RFC 1047).

mod auth;
mod connection;
mod envelope;
mod mail;
mod pool;
mod refusal;
mod relay;
mod reply;
mod session;

use std::sync::Arc;
use std::time::Duration;

use url::Url;

use super::http::ConfiguredLookup;
use super::smtp_reply::{self, enhanced_code};
use crate::attachments::AttachmentLimits;
use crate::base_url::{PLAIN_HTTP_ERROR, is_transport_allowed};
use crate::details::DetailLimits;
use crate::facts::VendorFacts;
use crate::service::Service;
use crate::settings::{AdapterSetup, CommonSettings};
use crate::{Adapter, LookupQuery, LookupStep, Message, RenderError, Request, Response, Transport};
use nuncio_domain::evidence::capability::{Capability, Lookup};
use nuncio_domain::evidence::receipt::FailureCause;
use nuncio_domain::evidence::scope_header::ScopeHeader;
use nuncio_domain::message::control_headers::EVERY_VENDOR;
use nuncio_domain::message::notification::Kind;
use nuncio_domain::send::error_code::TOO_LARGE;
use nuncio_domain::send::outcome::{NotSent, Outcome};
use nuncio_toml::{Section, values};

use auth::SmtpAuth;
use mail::ReturnPath;
use refusal::RejectionScope;
pub use refusal::blames_recipient;
pub(crate) use refusal::names_sending_limit;
use relay::SmtpRelay;
use session::{SmtpConnector, is_name};

/// The retry delay after a transient rejection. Greylisting lasts some minutes, and RFC 5321 (4.5.4.1) asks for long
/// intervals.
const TRANSIENT_RETRY_DELAY: Duration = Duration::from_mins(5);

pub(crate) const SERVICE: Service = Service {
    name: "smtp",
    carries: &[Kind::Email],
    capability: Some(Capability::NONE),
    remark: "A relay may take minutes to confirm an email that it has accepted (RFC 5321 allows ten). nuncio waits \
             for two minutes beyond `request_timeout`. If messages stay in doubt, Postfix's log settles them, with `nuncio reconcile \
             --full --file`. A relay with an HTTP search can be given a `lookup`.",
    facts: VendorFacts {
        example: r#"
url = "smtp://relay.example.com:587"    # EDIT
auth = { user = "env:SMTP_USER", password = "env:SMTP_PASSWORD" }    # for OAuth, see docs/reference/providers.md
"#,
        sends_mime: true,
        // A relay can be any vendor's.
        details: DetailLimits {
            takes_name: crate::mime::is_short_mailbox,
            control_headers: EVERY_VENDOR,
            ..DetailLimits::NONE
        },
        ..VendorFacts::NONE
    },
    read,
};

struct Smtp {
    url: Url,
    relay: SmtpRelay,
    capability: Capability,
    log: Option<ConfiguredLookup>,
}

fn read(section: &mut Section<'_, '_>, common: &CommonSettings) -> AdapterSetup {
    let url = section.required("url", |value| {
        let url = Url::parse(&values::string(value)?).map_err(|error| format!("not a URL: {error}"))?;
        let is_relay = ["smtp", "smtps"].contains(&url.scheme()) && url.host().is_some();
        let is_bare = url.username().is_empty() && url.query().is_none() && url.path().len() <= 1;
        (is_relay && is_bare).then_some(url).ok_or_else(|| {
            "expected smtp://HOST:PORT (STARTTLS) or smtps://HOST:PORT (implicit TLS); credentials belong in `auth`".into()
        })
    });
    let plain = section
        .optional("plain", values::boolean)
        .unwrap_or_default();
    if plain
        && url
            .as_ref()
            .is_some_and(|url| !is_transport_allowed(url, common))
    {
        section.error("plain", PLAIN_HTTP_ERROR);
    }
    let auth = section
        .section("auth")
        .map(|auth| SmtpAuth::read(auth, common));
    let name = section.optional("helo_name", |value| {
        let name = values::string(value)?;
        let problem = "expected the name of this host, such as worker.example.com";
        is_name(&name).then_some(name).ok_or_else(|| problem.into())
    });
    let max_emails = section.optional("max_emails_per_connection", values::integer(1..=1_000_000));
    let return_path = section.optional("return_path", |value| {
        ReturnPath::parse(&values::string(value)?)
    });
    let connector = url
        .as_ref()
        .map(|url| SmtpConnector::new(url, plain, auth.flatten(), name, max_emails));
    let lookup = section.section("lookup");
    let statuses = section.section("statuses");
    if statuses.is_some() && lookup.is_none() {
        section.error(
            "statuses",
            "applies only to the records of a `lookup`: add one, or remove this",
        );
    }
    let lookup = lookup.map(|lookup| ConfiguredLookup::read_for_relay(lookup, statuses, common));
    let (look_up, log) = match lookup {
        None => (Lookup::None, None),
        Some(Some((look_up, log))) => (look_up, Some(log)),
        Some(None) => {
            return AdapterSetup {
                capability: None,
                adapter: None,
            };
        }
    };
    let capability = Capability {
        look_up,
        ..Capability::NONE
    };
    AdapterSetup::new(capability, || {
        Some(Arc::new(Smtp {
            url: url?,
            relay: SmtpRelay::new(connector?, return_path.unwrap_or_default()),
            capability,
            log,
        }))
    })
}

impl Adapter for Smtp {
    fn capability(&self) -> Capability {
        self.capability
    }

    fn request(&self, message: &Message<'_>) -> Result<Request, RenderError> {
        mail::request(&self.url, &self.relay.return_path, message)
    }

    fn keeps_return_path(&self) -> bool {
        self.relay.return_path == ReturnPath::Submitted
    }

    fn honours_consent_in(&self, _header: &str) -> bool {
        true
    }

    fn attachment_limits(&self) -> Option<AttachmentLimits> {
        Some(AttachmentLimits::NONE)
    }

    /// The status is the SMTP reply code.
    fn outcome(&self, response: &Response) -> Outcome {
        let reply = String::from_utf8_lossy(&response.body);
        let first_word = reply.split_whitespace().next().unwrap_or_default();
        let later = |cause| Outcome::NotSent {
            cause,
            retry_after: Some(TRANSIENT_RETRY_DELAY),
            text: response.text(""),
        };
        let outcome = match (response.status, RejectionScope::of(response)) {
            (200..=299, RejectionScope::Email) => Outcome::Accepted {
                provider_id: reply::queue_id(&response.body),
                already: false,
            },
            // A daily quota does not recover at a lower rate.
            (400..=499, RejectionScope::Account)
                if response.text("").to_lowercase().contains("daily") =>
            {
                response.not_sent(NotSent::Account, "")
            }
            // The next email would get the same reply: a relay limit, or a failed DNS lookup of our host.
            (400..=499, RejectionScope::Account) => response.not_sent(NotSent::Throttled, ""),
            (400..=499, RejectionScope::Sender) if !response.own_sender => {
                response.not_sent(NotSent::Throttled, "")
            }
            (400..=499, RejectionScope::Recipient) => later(NotSent::Deferred),
            (400..=499, _) => later(NotSent::NotProcessed),
            (500..=599, RejectionScope::Email) if first_word == TOO_LARGE => {
                response.unroutable("")
            }
            (500..=599, RejectionScope::Email) if refusal::is_specific(&reply) => {
                if smtp_reply::cause(&reply) == Some(FailureCause::Recipient) {
                    response.bad_recipient("")
                } else {
                    response.blocked("")
                }
            }
            (500..=599, RejectionScope::Email) => response.refused(""),
            // Without the reply's code, which could be taken for a hard bounce of the recipient.
            (500..=599, RejectionScope::Sender) if refusal::is_bad_mailbox(first_word) => {
                return response.bad_sender("");
            }
            (500..=599, RejectionScope::Sender) => response.bad_sender(""),
            (500..=599, RejectionScope::Account) => response.not_sent(NotSent::Account, ""),
            // This may apply to one recipient or to all; the next emails will show which.
            (500..=599, RejectionScope::Relaying) => response.not_sent(NotSent::NotProcessed, ""),
            _ => response.undocumented(""),
        };
        outcome.with_error_code(enhanced_code(first_word).unwrap_or_default())
    }

    fn look_up(&self, lookup: &LookupQuery<'_>, responses: &[Response]) -> LookupStep {
        match &self.log {
            Some(log) => log.next_step(lookup, responses),
            None => LookupStep::failed("no lookup is configured"),
        }
    }

    /// The relay can be any vendor's.
    fn is_hidden_by(&self, _header: ScopeHeader, _value: &str) -> bool {
        self.log.is_some()
    }

    fn transport(&self) -> Option<&dyn Transport> {
        Some(&self.relay)
    }

    fn is_hard_bounce(&self, error_code: &str) -> bool {
        refusal::is_bad_mailbox(error_code)
    }

    fn is_connection_limit(&self, text: &str) -> bool {
        refusal::is_concurrency_limit(text)
    }
}
