//! The provider tables that `nuncio init` writes: only the required keys.

use crate::domain::message::notification::Kind;
use crate::provider::SERVICES;
use crate::provider::facts::VendorFacts;

pub(super) const SANDBOX: &str = "sandbox";

const SMS: &[Kind] = &[Kind::Sms];
const EMAIL: &[Kind] = &[Kind::Email];

const AUTO_SUBMITTED: &str = "# auto_submitted = false    # with [intake.smtp]: help desks hold back contact forms that are marked as automated\n";

/// A `[providers.NAME]` table.
#[derive(Debug)]
pub(super) struct ProviderTemplate {
    pub(super) name: &'static str,
    /// The kinds of channel that get this provider.
    pub(super) kinds: &'static [Kind],
    settings: &'static str,
}

impl ProviderTemplate {
    const fn new(name: &'static str, kinds: &'static [Kind], settings: &'static str) -> Self {
        Self {
            name,
            kinds,
            settings,
        }
    }

    pub(super) fn facts(&self) -> &'static VendorFacts {
        let service = SERVICES.iter().find(|(name, _)| *name == self.name);
        service.map_or(&VendorFacts::NONE, |(_, service)| &service.facts)
    }

    pub(super) fn render(&self) -> String {
        let Self { name, settings, .. } = self;
        let kind = if *name == SANDBOX { "http" } else { *name };
        let for_smtp = if self.kinds == EMAIL {
            AUTO_SUBMITTED
        } else {
            ""
        };
        format!("[providers.{name}]\nkind = \"{kind}\"{settings}{for_smtp}")
    }

    /// The environment variables that hold its secrets.
    pub(super) fn variables(&self) -> impl Iterator<Item = &'static str> + use<> {
        let references = self.settings.split("\"env:").skip(1);
        references.filter_map(|rest| rest.split('"').next())
    }
}

pub(super) fn find(name: &str) -> Result<&'static ProviderTemplate, &'static str> {
    let found = PROVIDERS.iter().find(|provider| provider.name == name);
    found.ok_or("unknown kind of provider")
}

const AWS: &str = r#"
region = "eu-west-1"    # EDIT
access_key_id = "env:AWS_ACCESS_KEY_ID"    # or replace both keys with credentials = "role"
secret_access_key = "env:AWS_SECRET_ACCESS_KEY"
"#;

const HTTP: &str = r#"
auth = { bearer = "env:GATEWAY_TOKEN" }

# Describe your gateway's request and responses: docs/guides/http-provider.md.
[providers.http.send]
url = "https://gateway.example.com/send"    # EDIT
json = { from = "{{ from }}", to = "{{ to }}", text = "{{ text }}" }    # EDIT
answers = [{ id = "$.id", means = "accepted" }]    # EDIT
"#;

const SANDBOX_SETTINGS: &str = r#"
dedupe = { kind = "replay", window = "24h" }

[providers.sandbox.send]
url = "http://127.0.0.1:8025/send"
headers = { "Idempotency-Key" = "{{ send_key }}" }
not_processed = [429, 503]
answers = [
  { json = { "$.status" = "accepted" }, id = "$.id", means = "accepted" },
  { status = 409, json = { "$.code" = "in_progress" }, means = "in-progress" },
  { status = 409, json = { "$.code" = "key_mismatch" }, means = "mismatch" },
  { status = 400, json = { "$.code" = "opted_out" }, error_code = "$.code", means = "opted-out" },
  { status = 400, json = { "$.status" = "refused" }, error_code = "$.code", means = "refused" },
  { status = 500, header = { "Idempotent-Replayed" = "true" }, means = "replayed-failure" },
]

[providers.sandbox.send.json]
reference = "{{ send_key }}"
from = "{{ from }}"
to = "{{ to }}"
reply_to = "{{ reply_to }}"
subject = "{{ subject }}"
text = "{{ text }}"
html = "{{ html }}"
headers = "{{ headers }}"
attachments = "{{ attachments }}"

[providers.sandbox.lookup]
by = "reference"
url = "http://127.0.0.1:8025/log?reference={{ send_key }}"
records = "$.records"
reference = "$.reference"
id = "$.id"
settle = "5m"
retention = "30d"
"#;

/// A channel and a provider for the tutorial's crash.
pub(super) const WITHOUT_DEDUPE: &str = r#"# For the tutorial: like most SMS providers, this one sends a repeated request again, so only its log settles doubt.
# The times are too short for a real provider.
[channels.sms-no-dedupe]
kind = "sms"
providers = ["sandbox-no-dedupe"]
policy = "at-most-once"
lease = "16s"

[providers.sandbox-no-dedupe]
kind = "http"
request_timeout = "10s"

[providers.sandbox-no-dedupe.send]
url = "http://127.0.0.1:8025/send"
json = { reference = "{{ send_key }}", to = "{{ to }}", text = "{{ text }}" }
not_processed = [429, 503]
answers = [
  { json = { "$.status" = "accepted" }, id = "$.id", means = "accepted" },
  { status = 400, json = { "$.status" = "refused" }, error_code = "$.code", means = "refused" },
]

[providers.sandbox-no-dedupe.lookup]
by = "reference"
url = "http://127.0.0.1:8025/log?reference={{ send_key }}"
records = "$.records"
reference = "$.reference"
id = "$.id"
settle = "2s"
retention = "30d"
"#;

pub(super) const PROVIDERS: &[ProviderTemplate] = &[
    ProviderTemplate::new("aws-sms", SMS, AWS),
    ProviderTemplate::new(
        "bird",
        SMS,
        r#"
api_key = "env:BIRD_API_KEY"
category = "transactional"    # Bird's category for every SMS: campaigns need a second provider with "marketing"
"#,
    ),
    ProviderTemplate::new("brevo", EMAIL, "\napi_key = \"env:BREVO_API_KEY\"\n"),
    ProviderTemplate::new("http", SMS, HTTP),
    ProviderTemplate::new(
        "infobip",
        SMS,
        r#"
host = "abc12.api.infobip.com"    # EDIT
api_key = "env:INFOBIP_API_KEY"
"#,
    ),
    ProviderTemplate::new(
        "mailgun",
        EMAIL,
        r#"
domain = "mg.example.com"    # EDIT
region = "us"    # or "eu"
api_key = "env:MAILGUN_API_KEY"    # a sending key cannot read the log
"#,
    ),
    ProviderTemplate::new(
        "postmark",
        EMAIL,
        r#"
server_token = "env:POSTMARK_SERVER_TOKEN"
# Campaigns need a second provider with message_stream = "broadcast".
"#,
    ),
    ProviderTemplate::new("resend", EMAIL, "\napi_key = \"env:RESEND_API_KEY\"\n"),
    ProviderTemplate::new(SANDBOX, &[Kind::Sms, Kind::Email], SANDBOX_SETTINGS),
    ProviderTemplate::new("sendgrid", EMAIL, "\napi_key = \"env:SENDGRID_API_KEY\"\n"),
    ProviderTemplate::new("ses", EMAIL, AWS),
    ProviderTemplate::new(
        "smtp",
        EMAIL,
        r#"
url = "smtp://relay.example.com:587"    # EDIT
auth = { user = "env:SMTP_USER", password = "env:SMTP_PASSWORD" }    # for OAuth, see docs/reference/providers.md
"#,
    ),
    ProviderTemplate::new(
        "twilio",
        SMS,
        r#"
account_sid = "AC0123456789abcdef0123456789abcdef"    # EDIT
secret = "env:TWILIO_AUTH_TOKEN"
"#,
    ),
    ProviderTemplate::new(
        "vonage-sms",
        SMS,
        r#"
api_key = "env:VONAGE_API_KEY"
api_secret = "env:VONAGE_API_SECRET"
"#,
    ),
];
