//! Configuration files for tests.

use std::fmt::Write as _;
use std::net::SocketAddr;
use std::sync::LazyLock;

use nuncio::domain::policy::Policy;
use regex::{Captures, Regex};
use url::Url;

/// The capabilities of a channel's provider, which the sandbox implements.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Supports {
    /// No dedupe, no lookup: the request carries no key.
    Nothing,
    /// Returns the first response again for a repeated key.
    Replay,
    /// A log that is searched by our reference.
    Lookup,
    /// Both.
    ReplayAndLookup,
    /// A log that is searched by recipient and time.
    FuzzyLookup,
    /// Reports a repeated key as a duplicate.
    Tombstone,
}

/// A channel with its provider, both under one name.
#[derive(Clone, Debug)]
pub struct Channel {
    /// Name of the channel and of its provider.
    pub name: String,
    /// `sms` or `email`.
    pub kind: &'static str,
    /// What to do when doubt cannot be resolved.
    pub policy: Policy,
    /// Written instead of `policy`, which it must imply.
    pub purpose: Option<&'static str>,
    pub supports: Supports,
    /// Total time of one request.
    pub request_timeout: String,
    /// How long a claim lasts. More than 5 s longer than `request_timeout`.
    pub lease: String,
    /// Maximum concurrent requests.
    pub concurrency: usize,
    /// Attempt cap.
    pub max_sends: u32,
    /// How long the provider remembers a key.
    pub window: String,
    /// How long its log may lag.
    pub settle: String,
    /// How long its log keeps a record.
    pub retention: String,
    /// The provider's address; the sandbox by default.
    pub provider: Option<SocketAddr>,
    /// Fallback providers of the same kind, in order, by name and address.
    pub fallbacks: Vec<(String, SocketAddr)>,
    /// Replaces `service` for the fallback providers.
    pub fallback_service: Option<String>,
    /// `http`, or `https` where the provider's address speaks TLS.
    pub scheme: &'static str,
    /// `quorum` or `classic`.
    pub queue_type: &'static str,
    /// Extra lines for `[channels.NAME]`.
    pub more: String,
    /// Extra lines for `[providers.NAME]`.
    pub provider_extra: String,
    /// Extra lines for the first provider only.
    pub first_provider_extra: String,
    /// Extra lines for `[providers.NAME.lookup]`.
    pub lookup_extra: String,
    /// Whether the provider has a `listing` and error codes.
    pub has_listing: bool,
    /// Records per page of the listing.
    pub page_size: u32,
    /// Extra lines for `[providers.NAME.listing]`.
    pub listing_extra: String,
    /// Extra lines for `[providers.NAME.statuses]`.
    pub statuses_extra: String,
    /// The whole of `[providers.NAME]`, for a kind other than `http`. `{address}` is replaced by the provider's
    /// address.
    pub service: Option<String>,
    /// Extra fields of the request's JSON, each preceded by a comma.
    pub fields: String,
    /// The part of the account to which its providers send, and whose log they read.
    pub stream: Option<&'static str>,
}

impl Channel {
    /// An SMS channel with timeouts that suit tests. The lease is long, because a test can expire it with
    /// [`super::World::advance_time`].
    pub fn new(name: &str, policy: Policy, supports: Supports) -> Self {
        Self {
            name: name.to_owned(),
            kind: "sms",
            policy,
            purpose: None,
            supports,
            request_timeout: "20s".into(),
            lease: "60s".into(),
            concurrency: 16,
            max_sends: 8,
            window: "1h".into(),
            settle: "1s".into(),
            retention: "1h".into(),
            provider: None,
            fallbacks: Vec::new(),
            fallback_service: None,
            scheme: "http",
            queue_type: "quorum",
            more: String::new(),
            provider_extra: String::new(),
            first_provider_extra: String::new(),
            lookup_extra: String::new(),
            has_listing: true,
            page_size: 1000,
            listing_extra: String::new(),
            statuses_extra: String::new(),
            service: None,
            fields: String::new(),
            stream: None,
        }
    }

    /// Request timeout and lease.
    pub fn timeouts(mut self, request_timeout: &str, lease: &str) -> Self {
        self.request_timeout = request_timeout.into();
        self.lease = lease.into();
        self
    }

    /// Sets the maximum concurrent requests.
    pub fn concurrency(mut self, requests: usize) -> Self {
        self.concurrency = requests;
        self
    }

    /// Attempt cap.
    pub fn max_sends(mut self, sends: u32) -> Self {
        self.max_sends = sends;
        self
    }

    /// Sends to this address: a proxy, or a provider other than the sandbox.
    pub fn provider_at(mut self, address: SocketAddr) -> Self {
        self.provider = Some(address);
        self
    }

    /// Appends a fallback provider.
    pub fn fallback(mut self, name: &str, address: SocketAddr) -> Self {
        self.fallbacks.push((name.to_owned(), address));
        self
    }

    /// Adds a line to `[channels.NAME]`.
    pub fn setting(mut self, line: &str) -> Self {
        self.more += line;
        self.more.push('\n');
        self
    }

    /// Adds a field to the JSON of every request to the first provider.
    pub fn field(mut self, name: &str, template: &str) -> Self {
        self.fields += &format!(", {name} = \"{template}\"");
        self
    }

    /// Declares that the log never lags beyond `settle`, so that "not found" is proof without later traffic. Has no
    /// effect without a log by reference.
    pub fn with_punctual_log(mut self) -> Self {
        if matches!(self.supports, Supports::Lookup | Supports::ReplayAndLookup) {
            self.provider_extra += "\ntrust_absence = \"always\"\n";
        }
        self
    }

    /// Without a listing.
    pub fn without_listing(mut self) -> Self {
        self.has_listing = false;
        self
    }

    /// The log's table, with the stream in its URL.
    fn in_stream(&self, table: &str) -> String {
        let stream = self.stream.map(|stream| format!("stream={stream}&"));
        table.replacen('?', &format!("?{}", stream.unwrap_or_default()), 1)
    }

    fn has_key(&self) -> bool {
        matches!(
            self.supports,
            Supports::Replay | Supports::ReplayAndLookup | Supports::Tombstone
        )
    }
}

/// A builder for a configuration file.
#[derive(Clone, Debug)]
pub struct Config {
    pub channels: Vec<Channel>,
    /// Connections to the database.
    pub pool: u32,
    /// The interval between resolver passes.
    pub resolve_every: String,
    /// The shutdown grace period.
    pub grace: String,
    /// Maximum unacked messages per consumer.
    pub prefetch: u16,
    /// `broker.declare`.
    pub declare: bool,
    /// Extra lines at the top of the file.
    pub top: String,
    /// Extra sections at the end of the file.
    pub end: String,
    /// Replaces the generated file. `channels` still determines which queues it has.
    pub whole: Option<String>,
    /// Leaves `reconcile_every` at its default. See `Config::file_text`.
    pub reconciles_by_default: bool,
    receipts: bool,
    database: Url,
    broker: Url,
    prefix: String,
    sandbox: SocketAddr,
}

impl Config {
    pub(super) fn new(database: &Url, broker: &super::Broker, sandbox: SocketAddr) -> Self {
        Self {
            channels: Vec::new(),
            pool: 2,
            resolve_every: "200ms".into(),
            grace: "30s".into(),
            prefetch: 100,
            declare: true,
            top: String::new(),
            end: String::new(),
            whole: None,
            reconciles_by_default: false,
            receipts: false,
            database: database.clone(),
            broker: super::broker::with_small_frames(&broker.url),
            prefix: broker.prefix.clone(),
            sandbox,
        }
    }

    pub fn channel(mut self, channel: Channel) -> Self {
        self.channels.push(channel);
        self
    }

    /// Connections to the database. Each costs Postgres about 0.1 s, so the default is two. A test that blocks a worker's
    /// statements with a lock needs four, as in production.
    pub fn pool(mut self, connections: u32) -> Self {
        self.pool = connections;
        self
    }

    pub fn grace(mut self, time: &str) -> Self {
        self.grace = time.into();
        self
    }

    /// Adds a receipts listener, and receipts for each sandbox provider. See [`super::Sandbox::post_receipts_to`].
    pub fn receipts(mut self) -> Self {
        self.receipts = true;
        self
    }

    /// Connects to the database through a proxy, with four connections, because the proxy may block some.
    pub fn database_via(mut self, proxy: SocketAddr) -> Self {
        redirect(&mut self.database, proxy);
        self.pool(4)
    }

    /// Connects to the broker through a proxy.
    pub fn broker_via(mut self, proxy: SocketAddr) -> Self {
        redirect(&mut self.broker, proxy);
        self
    }

    pub fn broker_url(&mut self) -> &mut Url {
        &mut self.broker
    }

    pub fn database_url(&mut self) -> &mut Url {
        &mut self.database
    }

    /// The queue of a channel.
    pub fn queue(&self, channel: &str) -> String {
        format!("{}nuncio.{channel}", self.prefix)
    }

    /// The exchange that producers publish to.
    pub fn exchange(&self) -> String {
        format!("{}nuncio", self.prefix)
    }

    pub fn toml(&self) -> String {
        if let Some(whole) = &self.whole {
            return whole.clone();
        }
        let mut toml = format!(
            "shutdown_grace = \"{}\"\n{}\n\
             [database]\nurl = \"{}\"\npool = {}\n\
             [broker]\nurl = \"{}\"\nprefetch = {}\nexchange = \"{}\"\n{}\
             [http]\nlisten = \"127.0.0.1:0\"\n\
             [resolver]\nevery = \"{}\"\n",
            self.grace,
            self.top,
            self.database,
            self.pool,
            self.broker,
            self.prefetch,
            self.exchange(),
            if self.declare {
                ""
            } else {
                "declare = false\n"
            },
            self.resolve_every
        );
        for channel in &self.channels {
            self.write_channel(&mut toml, channel);
            let own = channel.provider.unwrap_or(self.sandbox);
            write_provider(&mut toml, channel, &channel.name, own);
            self.write_reports(&mut toml, channel, &channel.name, own);
            for (name, address) in &channel.fallbacks {
                let channel = &Channel {
                    service: channel.fallback_service.clone().or(channel.service.clone()),
                    ..channel.clone()
                };
                write_provider(&mut toml, channel, name, *address);
                self.write_reports(&mut toml, channel, name, *address);
            }
        }
        if self.receipts {
            toml += "[receipts]\nlisten = \"127.0.0.1:0\"\nurl = \"https://hooks.example.com\"\n";
        }
        toml + &self.end
    }

    /// [`Config::toml`] with `reconcile_every = false` for each provider that lacks the key, because tests count and
    /// script the requests to their mocks.
    pub(super) fn file_text(&self) -> String {
        static PROVIDER: LazyLock<Regex> = LazyLock::new(|| {
            let table = r"(\[providers\.[\w-]+\].*\n)((?:[ \t]*(?:[^\[\s].*)?(?:\n|\z))*)";
            let inline = r"(providers\.[\w-]+ = \{)(.*)";
            Regex::new(&format!(r"(?m)^[ \t]*(?:{table}|{inline})")).expect("a valid regex")
        });
        let toml = self.toml();
        let turn_off = |found: &Captures<'_>| {
            let (whole, [start, keys]) = found.extract();
            let is_set = keys.lines().any(|line| {
                line.contains("reconcile_every") && !line.trim_start().starts_with('#')
            });
            if is_set || self.reconciles_by_default {
                return whole.to_owned();
            }
            let end = if start.ends_with('{') { ',' } else { '\n' };
            format!("{start}reconcile_every = false{end}{keys}")
        };
        PROVIDER.replace_all(&toml, turn_off).into_owned()
    }

    /// The listing and the receipts of a sandbox provider.
    fn write_reports(&self, toml: &mut String, channel: &Channel, name: &str, address: SocketAddr) {
        if channel.service.is_some() || !(channel.has_listing || self.receipts) {
            return;
        }
        let Channel {
            settle,
            retention,
            page_size,
            scheme,
            ..
        } = channel;
        let mut tables = STATUSES.to_owned() + &channel.statuses_extra;
        if channel.has_listing {
            tables += &channel
                .in_stream(LISTING)
                .replace("ADDRESS", &format!("{scheme}://{address}"));
            tables += &format!(
                "page_size = {page_size}\nsettle = \"{settle}\"\nretention = \"{retention}\"\n"
            );
            if channel.supports != Supports::FuzzyLookup {
                tables += "reference = \"$.reference\"\n";
            }
            tables += &channel.listing_extra;
        }
        if self.receipts {
            tables += &format!("{RECEIPTS}within = \"{settle}\"");
        }
        *toml += &tables.replace("[@", &format!("[providers.{name}"));
        toml.push('\n');
    }

    fn write_channel(&self, toml: &mut String, channel: &Channel) {
        let name = &channel.name;
        let retry = "retry = { first = \"200ms\", longest = \"1s\" }";
        let retry = if channel.more.contains("retry") {
            ""
        } else {
            retry
        };
        let resend =
            "resend = { first = \"200ms\", longest = \"1s\" }\nmax_possible_duplicates = 100";
        let resend = if channel.more.contains("resend") {
            ""
        } else {
            resend
        };
        let policy = match channel.purpose {
            Some(purpose) => format!("purpose = \"{purpose}\""),
            None => format!("policy = \"{}\"", channel.policy),
        };
        let mut providers = vec![name];
        providers.extend(channel.fallbacks.iter().map(|(name, _)| name));
        write!(
            toml,
            "[channels.{name}]\nkind = \"{}\"\n{policy}\nproviders = {providers:?}\n\
             queue = \"{}\"\nqueue_type = \"{}\"\nconcurrency = {}\nlease = \"{}\"\n\
             max_sends = {}\n{retry}\n{resend}\n{}",
            channel.kind,
            self.queue(name),
            channel.queue_type,
            channel.concurrency,
            channel.lease,
            channel.max_sends,
            channel.more,
        )
        .expect("writing to a String cannot fail");
    }
}

fn write_provider(toml: &mut String, channel: &Channel, name: &str, address: SocketAddr) {
    let provider = format!("providers.{name}");
    if let Some(service) = &channel.service {
        let service = service.replace("{address}", &address.to_string());
        writeln!(toml, "[{provider}]\n{service}").expect("writing to a String cannot fail");
        return;
    }
    let dedupe = match channel.supports {
        Supports::Replay | Supports::ReplayAndLookup => "replay",
        Supports::Tombstone => "tombstone",
        Supports::Nothing | Supports::Lookup | Supports::FuzzyLookup => "none",
    };
    let dedupe = match dedupe {
        "none" => "dedupe = \"none\"".to_owned(),
        kind => format!(
            "dedupe = {{ kind = \"{kind}\", window = \"{}\" }}",
            channel.window
        ),
    };
    let key = if channel.has_key() {
        "headers = { \"Idempotency-Key\" = \"{{ send_key }}\" }"
    } else {
        ""
    };
    let (fields, own) = if name == channel.name {
        (&*channel.fields, &*channel.first_provider_extra)
    } else {
        ("", "")
    };
    let stream = channel.stream.map(|name| format!(", stream = \"{name}\""));
    let fields = stream.unwrap_or_default() + fields;
    let already = if channel.supports == Supports::Tombstone {
        ALREADY
    } else {
        ""
    };
    let error_code = if channel.has_listing {
        "error_code = \"$.code\"\n"
    } else {
        ""
    };
    writeln!(
        toml,
        "[{provider}]\nkind = \"http\"\nrequest_timeout = \"{}\"\n{dedupe}\n{}\n{own}\n\
         [{provider}.send]\nmethod = \"POST\"\nurl = \"{}://{address}/send\"\n{key}\n{}{}",
        channel.request_timeout,
        channel.provider_extra,
        channel.scheme,
        SEND.replace(" }\n", &format!("{fields} }}\n")),
        (already.to_owned() + ANSWERS)
            .replace("@", &provider)
            .replace("ERROR_CODE\n", error_code),
    )
    .expect("writing to a String cannot fail");
    let look_up = match channel.supports {
        Supports::Lookup | Supports::ReplayAndLookup => BY_REFERENCE,
        Supports::FuzzyLookup => BY_RECIPIENT,
        Supports::Nothing | Supports::Replay | Supports::Tombstone => return,
    };
    writeln!(
        toml,
        "{}settle = \"{}\"\nretention = \"{}\"\n{}",
        channel
            .in_stream(look_up)
            .replace("@", &provider)
            .replace("ADDRESS", &format!("{}://{address}", channel.scheme)),
        channel.settle,
        channel.retention,
        channel.lookup_extra
    )
    .expect("writing to a String cannot fail");
}

fn redirect(url: &mut Url, to: SocketAddr) {
    url.set_ip_host(to.ip()).expect("the URL has a host");
    url.set_port(Some(to.port())).expect("the URL has a port");
}

const SEND: &str = r#"json = { to = "{{ to }}", text = "{{ text }}", reference = "{{ send_key }}" }
not_processed = [429, 503]
"#;

const ALREADY: &str = r#"
[[@.send.answers]]
status = "2xx"
header = { "Idempotent-Replayed" = "true" }
id = "$.id"
means = "already"
"#;

const ANSWERS: &str = r#"
[[@.send.answers]]
status = "2xx"
json = { "$.status" = "accepted" }
id = "$.id"
means = "accepted"
[[@.send.answers]]
status = 409
json = { "$.code" = "in_progress" }
means = "in-progress"
[[@.send.answers]]
status = [409, 422]
json = { "$.code" = "key_mismatch" }
means = "mismatch"
[[@.send.answers]]
status = 400
json = { "$.code" = "opted_out" }
ERROR_CODE
means = "opted-out"
[[@.send.answers]]
status = [400, 422]
text_of = "$.message"
ERROR_CODE
means = "refused"
[[@.send.answers]]
status = "5xx"
header = { "Idempotent-Replayed" = "true" }
means = "replayed-failure"
"#;

const BY_REFERENCE: &str = r#"
[@.lookup]
by = "reference"
url = "ADDRESS/log?reference={{ send_key }}"
records = "$.records"
reference = "$.reference"
id = "$.id"
"#;

const BY_RECIPIENT: &str = r#"
[@.lookup]
by = "recipient"
url = "ADDRESS/log?to={{ to }}"
records = "$.records"
to = "$.to"
at = "$.at"
id = "$.id"
"#;

const STATUSES: &str = r#"
[@.statuses]
delivered = "delivered"
undelivered = "undelivered"
bounced = "bounced"
complained = "complained"
"#;

const LISTING: &str = r#"
[@.listing]
url = "ADDRESS/messages?after={{ after }}&before={{ before }}&limit={{ page_size }}{% if cursor %}&cursor={{ cursor }}{% endif %}"
next = "$.next"
records = "$.records"
id = "$.id"
at = "$.at"
to = "$.to"
from = "$.from"
status = "$.status"
error_code = "$.error_code"
segments = "$.segments"
cost = "$.price"
currency = "$.currency"
"#;

const RECEIPTS: &str = r#"
[@.receipts]
auth = { bearer = "sandbox" }
records = "$.events"
reference = "$.reference"
id = "$.id"
status = "$.status"
error_code = "$.error_code"
at = "$.at"
"#;
