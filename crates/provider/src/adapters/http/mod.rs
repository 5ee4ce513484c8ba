//! The `http` provider: any gateway, described in the configuration.
//!
//! See `docs/guides/http-provider.md`. Templates and rules are compiled when the file is read, so `nuncio check` finds
//! errors before the first message does.

mod address;
mod auth;
mod body;
mod call;
mod conditions;
mod extract;
mod fields;
mod listing;
mod lookup;
pub(super) mod oauth;
mod paging;
mod receipt_auth;
mod receipts;
mod records;
mod rules;
pub(crate) mod template;
#[cfg(test)]
mod tests;
mod variables;

use std::borrow::Cow;
use std::sync::Arc;

use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;
use std::time::Duration;

use reqwest::Method;

use crate::attachments::AttachmentLimits;
use crate::credentials::CredentialsFault;
use crate::details::DetailLimits;
use crate::email::EmailFeature;
use crate::facts::VendorFacts;
use crate::listing::LogListing;
use crate::service::Service;
use crate::settings::{AdapterSetup, CommonSettings};
use crate::token::TokenSource;
use crate::{
    Adapter, BasicAuth, Credentials, LookupQuery, LookupStep, Message, RenderError, Request,
    Response, WebhookAction, WebhookError, WebhookRequest, webhook,
};
use nuncio_domain::evidence::capability::{Capability, Dedupe, Lookup, ReceiptSupport};
use nuncio_domain::evidence::scope_header::ScopeHeader;
use nuncio_domain::message::control_headers::{EVERY_VENDOR, is_control};
use nuncio_domain::message::notification::Kind;
use nuncio_domain::send::outcome::Outcome;
use nuncio_toml::{Section, values};

use call::ConfiguredRequest;
use fields::StatusMap;
use listing::ConfiguredListing;
pub(super) use lookup::ConfiguredLookup;
use receipts::ConfiguredReceipts;
use rules::ResponseRules;
use template::{MESSAGE, RECEIPTS_URL, Secrets, Template};

/// Any gateway, as the configuration describes it.
pub(crate) const SERVICE: Service = Service {
    name: "http",
    carries: &[Kind::Sms, Kind::Email],
    capability: None,
    remark: "any HTTP API, described in the configuration",
    facts: VendorFacts {
        example: r#"
auth = { bearer = "env:GATEWAY_TOKEN" }

# Describe your gateway's request and responses: docs/guides/http-provider.md.
[providers.http.send]
url = "https://gateway.example.com/send"    # EDIT
json = { from = "{{ from }}", to = "{{ to }}", text = "{{ text }}" }    # EDIT
answers = [{ id = "$.id", means = "accepted" }]    # EDIT
"#,
        // The adapter omits those that no template names.
        details: DetailLimits {
            control_headers: EVERY_VENDOR,
            ..DetailLimits::NONE
        },
        ..VendorFacts::NONE
    },
    read,
};

struct HttpProvider {
    call: ConfiguredRequest,
    rules: ResponseRules,
    log: Option<ConfiguredLookup>,
    listing: Option<ConfiguredListing>,
    receipts: Option<ConfiguredReceipts>,
    capability: Capability,
}

impl HttpProvider {
    /// Whether a template picks this header of the email by its name. Only then is the API known to read it.
    fn names_header(&self, name: &str) -> bool {
        self.call
            .any_template(&|it| it.reads(&["headers"]) && it.mentions(name))
    }
}

impl Adapter for HttpProvider {
    fn capability(&self) -> Capability {
        self.capability
    }

    fn request(&self, message: &Message<'_>) -> Result<Request, RenderError> {
        let is_omitted = |name: &String| is_control(name) && !self.names_header(name);
        let mut content = Cow::Borrowed(message.content);
        if content.headers.keys().any(is_omitted) {
            content.to_mut().headers.retain(|name, _| !is_omitted(name));
        }
        let message = &Message {
            content: &content,
            ..*message
        };
        let files = message.attachments(|file, bytes| (file, STANDARD.encode(bytes)))?;
        let url = |secrets| self.receipts.as_ref()?.url(secrets);
        let variables = |secrets| variables::of_message(message, &files, url(secrets));
        let request = self.call.render_with_secrets(variables)?;
        // A template may use only the first attachment, or only the names.
        let has_file = |base64: &str| String::from_utf8_lossy(&request.body).contains(base64);
        match files.iter().position(|(_, base64)| !has_file(base64)) {
            None => Ok(request),
            Some(index) => Err(RenderError::Message(format!(
                "its `json` or `body` omits the content of attachments[{index}]"
            ))),
        }
    }

    fn supports(&self, feature: EmailFeature) -> bool {
        match feature {
            EmailFeature::MessageId => false,
            EmailFeature::SeveralReplyTo => self.call.reads(&["reply_to"]),
            EmailFeature::Calendar => self.call.reads(&["attachments"]),
            EmailFeature::EmptyFiles => true,
        }
    }

    fn omits_headers(&self) -> bool {
        !self.call.reads(&["headers"])
    }

    fn honours_consent_in(&self, header: &str) -> bool {
        self.names_header(header)
    }

    fn attachment_limits(&self) -> Option<AttachmentLimits> {
        self.call
            .reads(&["attachments"])
            .then_some(AttachmentLimits::NONE)
    }

    fn outcome(&self, response: &Response) -> Outcome {
        self.rules.outcome(response)
    }

    /// Only a token request is known to have no side effects.
    fn credentials_test(&self) -> Option<Request> {
        self.call.token_source().and_then(TokenSource::test)
    }

    fn check_credentials(&self, response: &Response) -> Result<(), String> {
        let source = self.call.token_source();
        source.map_or(Ok(()), |source| source.is_granted(response))
    }

    /// A token server rejects a client or a grant with either status (RFC 6749, section 5.2).
    fn credentials_fault(&self, response: &Response) -> CredentialsFault {
        match response.status {
            400 | 401 => CredentialsFault::Rejected,
            _ => CredentialsFault::Inconclusive,
        }
    }

    fn reasons(&self, response: &Response) -> Vec<String> {
        self.rules.reasons(response)
    }

    fn look_up(&self, lookup: &LookupQuery<'_>, responses: &[Response]) -> LookupStep {
        match &self.log {
            Some(log) => log.next_step(lookup, responses),
            None => LookupStep::failed("no lookup is configured"),
        }
    }

    /// The service can be any vendor. The application's Message-ID matters only if it may replace the send key.
    fn is_hidden_by(&self, header: ScopeHeader, _value: &str) -> bool {
        let reads_both = |it: &Template| it.reads(&["message_id"]) && it.reads(&["send_key"]);
        header != ScopeHeader::MessageId || self.call.any_template(&reads_both)
    }

    fn listing(&self) -> Option<&dyn LogListing> {
        Some(self.listing.as_ref()?)
    }

    fn basic_auth(&self) -> Option<&BasicAuth> {
        self.receipts.as_ref()?.header_auth()
    }

    fn receipts(&self, webhook: &WebhookRequest<'_>) -> Result<WebhookAction, WebhookError> {
        let receipts = self.receipts.as_ref().ok_or(WebhookError::NotConfigured)?;
        receipts.parse(webhook).map(WebhookAction::Receipts)
    }
}

/// Reads `dedupe`, `auth`, `send`, `lookup`, `statuses`, `listing` and `receipts`.
fn read(section: &mut Section<'_, '_>, common: &CommonSettings) -> AdapterSetup {
    let dedupe = read_dedupe(section);
    let auth = auth::read(section, common);
    let send = read_send(section, common, auth.clone().flatten(), dedupe);
    let mut lookup = section.section("lookup");
    let look_up = match &mut lookup {
        Some(lookup) => lookup::read_capability(lookup),
        None => Some(Lookup::None),
    };
    let statuses = section.section("statuses").map(StatusMap::read);
    let log = lookup.map(|lookup| {
        ConfiguredLookup::read(lookup, common, auth.clone(), look_up, statuses.as_ref())
    });
    let listing = section.section("listing").and_then(|listing| {
        let (auth, times) = (
            auth.clone().flatten(),
            look_up.and_then(|look_up| look_up.times()),
        );
        ConfiguredListing::read(listing, common, auth, times, statuses.as_ref())
    });
    let receipts = webhook::settings(section, common)
        .and_then(|receipts| ConfiguredReceipts::read(receipts, common, statuses.as_ref()));
    let support = receipts
        .as_ref()
        .map_or(ReceiptSupport::None, |receipts| receipts.support);
    let by_reference = [
        (
            "a lookup",
            matches!(look_up, Some(Lookup::ByReference { .. })),
        ),
        (
            "a listing",
            listing
                .as_ref()
                .is_some_and(|listing| listing.properties().has_reference),
        ),
        ("a receipt", support.settle_within().is_some()),
    ];
    if let Some((what, _)) = by_reference.iter().find(|(_, is_used)| *is_used)
        && send
            .as_ref()
            .is_some_and(|(call, _)| !call.reads(&["send_key"]))
    {
        let error = format!(
            "{what} by reference finds nothing unless the request carries {{{{ send_key }}}}"
        );
        section.error("send", error);
    }
    let has_url = (receipts.as_ref()).is_some_and(|it| it.url(Secrets::Named).is_some());
    if !has_url && (send.as_ref()).is_some_and(|(call, _)| call.reads(RECEIPTS_URL)) {
        let error = "{{ receipts_url }} needs a token in the provider's `receipts`: auth = { query = { token = \"env:NAME\" } }";
        section.error("send", error);
    }
    let capability = dedupe.zip(look_up).map(|(dedupe, look_up)| Capability {
        dedupe,
        look_up,
        receipts: support,
    });
    let log = log.map_or(Some(None), |log| log.map(Some)); // Absent, or valid.
    let adapter =
        capability
            .zip(send)
            .zip(log)
            .zip(auth)
            .map(|(((capability, (call, rules)), log), _)| {
                Arc::new(HttpProvider {
                    call,
                    rules,
                    log,
                    listing,
                    receipts,
                    capability,
                }) as Arc<dyn Adapter>
            });
    AdapterSetup {
        capability,
        adapter,
    }
}

fn read_send(
    section: &mut Section<'_, '_>,
    common: &CommonSettings,
    auth: Option<Credentials>,
    dedupe: Option<Dedupe>,
) -> Option<(ConfiguredRequest, ResponseRules)> {
    if !section.has("send") {
        section.take("send");
        section.error("send", "is missing");
        return None;
    }
    let mut send = section.section("send")?;
    let call = ConfiguredRequest::read(
        &mut send,
        Method::POST,
        &[&MESSAGE, RECEIPTS_URL],
        common,
        auth,
    );
    let responses = ResponseRules::read(&mut send);
    if let Some(call) = &call {
        let location = send.own_location();
        if !call.reads(&["to", "to_digits"]) {
            send.context
                .errors
                .add(&location, "nothing in the request carries {{ to }}");
        }
        if dedupe.is_some_and(|dedupe| dedupe != Dedupe::None) && !call.reads(&["send_key"]) {
            send.context.errors.add(
                &location,
                "dedupe is declared, but nothing in the request carries {{ send_key }}",
            );
        }
    }
    send.finish();
    Some((call?, responses?))
}

/// Reads `dedupe`: `"none"`, which is also the default, or a table of kind and window.
fn read_dedupe(section: &mut Section<'_, '_>) -> Option<Dedupe> {
    type Build = fn(Duration) -> Dedupe;
    const KINDS: &[(&str, Build)] = &[
        ("replay", |window| Dedupe::Replay { window }),
        ("tombstone", |window| Dedupe::Tombstone { window }),
        ("client-id", |window| Dedupe::ClientId { window }),
    ];
    if !section.has("dedupe") {
        section.take("dedupe");
        return Some(Dedupe::None);
    }
    if !section.has_table("dedupe") {
        return section.optional("dedupe", |value| match value.as_str() {
            Some("none") => Ok(Dedupe::None),
            _ => Err(
                "expected \"none\", or a table such as { kind = \"replay\", window = \"24h\" }"
                    .into(),
            ),
        });
    }
    let mut dedupe = section.section("dedupe")?;
    let kind = dedupe.required("kind", values::choice(KINDS));
    let window = dedupe.required("window", values::duration);
    dedupe.finish();
    Some(kind?(window?))
}
