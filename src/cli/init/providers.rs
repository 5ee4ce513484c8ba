//! The provider tables that `nuncio init` writes: the required keys, and `resend_absent` where it costs nothing.

use std::sync::LazyLock;

use nuncio_domain::message::notification::Kind;
use nuncio_provider::SERVICES;
use nuncio_provider::facts::{SuppressionScope, VendorFacts};

pub(super) const SANDBOX: &str = "sandbox";

const AUTO_SUBMITTED: &str = "# auto_submitted = false    # with [intake.smtp]: help desks hold back contact forms that are marked as automated\n";

const FREE_LISTING: &str = r#"# Resends a message in doubt once, even under at-most-once, if the log shows later messages but not this one.
# If the log delays only that record, the message arrives twice.
resend_absent = true
"#;

/// A `[providers.NAME]` table.
#[derive(Debug)]
pub(super) struct ProviderTemplate {
    pub(super) name: &'static str,
    /// The kinds of channel that get this provider.
    pub(super) kinds: &'static [Kind],
    settings: &'static str,
}

/// A rendered [`ProviderTemplate`].
#[derive(PartialEq)]
pub(super) struct ProviderTable {
    pub(super) name: String,
    pub(super) text: String,
}

impl ProviderTemplate {
    pub(super) fn facts(&self) -> &'static VendorFacts {
        let service = SERVICES.iter().find(|(name, _)| *name == self.name);
        service.map_or(&VendorFacts::NONE, |(_, service)| &service.facts)
    }

    pub(super) fn table(&self) -> ProviderTable {
        self.render(self.name.to_owned(), "")
    }

    /// A second table, if the vendor has a stream for campaigns.
    pub(super) fn table_for_campaigns(&self) -> ProviderTable {
        let SuppressionScope::Stream { key, bulk, .. } = self.facts().suppression else {
            return self.table();
        };
        let stream = format!(
            "{key} = {bulk:?}    # for campaigns; it has its own opt-outs and its own webhook\n"
        );
        self.render(format!("{}-{bulk}", self.name), &stream)
    }

    fn render(&self, name: String, stream: &str) -> ProviderTable {
        let settings = self.settings;
        let kind = if self.name == SANDBOX {
            "http"
        } else {
            self.name
        };
        let for_smtp = if self.kinds == [Kind::Email] {
            AUTO_SUBMITTED
        } else {
            ""
        };
        let facts = self.facts();
        let for_log = if facts.is_listable && !facts.is_listing_paid {
            FREE_LISTING
        } else {
            ""
        };
        let text =
            format!("[providers.{name}]\nkind = \"{kind}\"{settings}{stream}{for_log}{for_smtp}");
        ProviderTable { name, text }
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

const SANDBOX_SETTINGS: &str = r#"
reconcile_every = false    # the sandbox forgets its log when it stops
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

[providers.sandbox.listing]
url = "http://127.0.0.1:8025/messages?after={{ after }}&before={{ before }}&limit={{ page_size }}{% if cursor %}&cursor={{ cursor }}{% endif %}"
page_size = 1000
next = "$.next"
records = "$.records"
reference = "$.reference"
id = "$.id"
at = "$.at"
to = "$.to"
"#;

/// A channel and a provider for the tutorial's crash.
pub(super) const WITHOUT_DEDUPE: &str = r#"# For the tutorial: like most SMS providers, this one sends a repeated request again, so only its log settles doubt.
# The times are too short for a real provider.
[channels.sms-no-dedupe]
kind = "sms"
providers = ["sandbox-no-dedupe"]
purpose = false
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

/// In alphabetical order. The example of a service for several kinds of channel is for the first.
pub(super) static PROVIDERS: LazyLock<Vec<ProviderTemplate>> = LazyLock::new(|| {
    let services = SERVICES.iter().map(|(name, service)| ProviderTemplate {
        name,
        kinds: &service.carries[..1],
        settings: service.facts.example,
    });
    let sandbox = ProviderTemplate {
        name: SANDBOX,
        kinds: &[Kind::Sms, Kind::Email],
        settings: SANDBOX_SETTINGS,
    };
    let mut all: Vec<_> = services.chain([sandbox]).collect();
    all.sort_by_key(|it| it.name);
    all
});
