//! Lookups in a provider's log, which may take several requests.
//!
//! The scope of a lookup that the user configures is that lookup's whole request, without the credentials.

use std::time::{Duration, Instant};

use chrono::DateTime;
use url::Url;
use uuid::Uuid;

use super::client::Client;
use super::listing::PageQuery;
use super::{Credentials, LookupQuery, Message, Provider, Request, Response};
use nuncio_domain::evidence::log_record::{LogRecord, merge_events};
use nuncio_domain::evidence::matching::{MatchRules, Ownership, Senders, UnnamedRecord};
use nuncio_domain::evidence::scope_header::ScopeHeader;
use nuncio_domain::message::notification::{Content, Kind};
use nuncio_domain::recipient::mailbox::sender_key;
use nuncio_domain::recipient::phone;
use nuncio_domain::send::outcome::LookupResult;
use nuncio_domain::stored_text::{NO_SCOPE, UNKNOWN_SCOPE};

/// The maximum of requests per lookup: pages, or a list and its details. A lookup that needs more fails.
const MAX_REQUESTS: usize = 20;

/// The records that a lookup has read, one for each message.
pub type LookupRecords = Result<Vec<LogRecord>, LookupFailure>;

/// Why a log could not be read.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct LookupFailure {
    pub retry_after: Option<Duration>,
    /// Sanitized and short.
    pub text: String,
}

impl LookupFailure {
    #[must_use]
    pub fn new(text: impl Into<String>) -> Self {
        Self {
            retry_after: None,
            text: text.into(),
        }
    }
}

impl From<LookupFailure> for LookupResult {
    fn from(LookupFailure { retry_after, text }: LookupFailure) -> Self {
        Self::Failed { retry_after, text }
    }
}

/// The next step of a lookup, given the responses so far.
pub enum LookupStep {
    /// Make this request.
    Request(Box<Request>),
    /// The lookup is complete.
    Done(LookupRecords),
}

impl LookupStep {
    #[must_use]
    pub fn request(request: Request) -> Self {
        Self::Request(Box::new(request))
    }

    /// Requests `url` next, with an authenticated GET.
    #[must_use]
    pub fn get(url: Url, credentials: &Credentials) -> Self {
        Self::request(Request::get(url).with_credentials(credentials))
    }

    /// Completes with these records. None means absent.
    #[must_use]
    pub fn found(records: Vec<LogRecord>) -> Self {
        Self::Done(Ok(merge_events(records)))
    }

    /// Completes with the records that have the send key. If a log returns unrelated records instead of our message, it
    /// ignored the filter, and ours may be on another page.
    #[must_use]
    pub fn by_reference(send_key: Uuid, records: impl IntoIterator<Item = LogRecord>) -> Self {
        let (ours, unrelated): (Vec<_>, Vec<_>) = records
            .into_iter()
            .partition(|it| it.reference == Some(send_key));
        if ours.iter().all(|it| it.rejected) && !unrelated.is_empty() {
            return Self::failed(
                "the log returned unrelated messages: it ignored the reference filter",
            );
        }
        Self::found(ours)
    }

    /// Like [`LookupStep::found`], but fails if none was accepted and an unidentifiable record could be ours.
    #[must_use]
    pub fn among(records: Vec<LogRecord>, has_unreadable: bool) -> Self {
        if records.iter().all(|it| it.rejected) && has_unreadable {
            return Self::failed("the log has a message without a reference");
        }
        Self::found(records)
    }

    /// Fails the lookup. `text` must be sanitized and short.
    #[must_use]
    pub fn failed(text: impl Into<String>) -> Self {
        Self::Done(Err(LookupFailure::new(text)))
    }

    /// The next request, if any.
    #[must_use]
    pub fn into_request(self) -> Option<Request> {
        match self {
            Self::Request(request) => Some(*request),
            Self::Done(_) => None,
        }
    }
}

/// An email address as given and in lower case. No vendor documents whether its search is case-sensitive, so both are
/// tried.
#[must_use]
pub fn spellings(address: &str) -> Vec<String> {
    let lower = address.to_lowercase();
    let mut spellings = vec![address.to_owned(), lower];
    spellings.dedup();
    spellings
}

/// Keeps the records of a lookup by recipient that [match](MatchRules::compare) this message. The adapter has selected
/// them by time. Only a record of another sender keeps its `from`.
pub fn retain_similar(provider: &Provider, message: &Message<'_>, records: &mut Vec<LogRecord>) {
    let message = provider.message(message);
    let sender = message.sender().unwrap_or_default();
    // Logs normalize numbers to E.164.
    let sender = sender_key(phone(sender, None).as_deref().unwrap_or(sender));
    let rules = MatchRules {
        senders: Senders::new(Default::default(), &provider.other_senders),
        ..MatchRules::default()
    };
    records.retain_mut(|record| {
        record.from.take_if(|from| sender_key(from) == sender);
        let unnamed = UnnamedRecord {
            from: record.from.as_deref(),
            text: record.text.as_deref(),
            at: Some(record.at),
            is_opt_out: record.rejected && record.opted_out,
            ..UnnamedRecord::default()
        };
        let text = message.content.text.as_deref();
        rules.compare(&unnamed, text, (record.at, record.at)) == Ownership::Matches
    });
}

/// A failed lookup. `text` must be sanitized and short.
#[must_use]
pub fn failed(text: impl Into<String>) -> LookupResult {
    LookupFailure::new(text).into()
}

/// Identifies the part of the log that lookups search, for a channel with the sender `default_from`: account, stream,
/// domain and so on. It is a hash of the request that looks up a fixed message, so it has no credentials, and adapters
/// need not declare anything. Without a lookup by reference, the request that lists a fixed period takes its place.
#[must_use]
pub fn scope(provider: &Provider, default_from: Option<&str>) -> String {
    if !provider.adapter.capability().look_up.proves_absence() {
        let query = PageQuery {
            period: &(DateTime::UNIX_EPOCH..DateTime::UNIX_EPOCH + Duration::from_mins(1)),
            cursor: None,
        };
        let request = provider
            .adapter
            .listing()
            .and_then(|it| it.request(&query).ok());
        return request.map_or_else(|| NO_SCOPE.into(), |it| hex::encode(&it.hash()[..8]));
    }
    // A configured lookup may need fields of the message. Only the controls then show where it searches.
    let hash = hash_sample_lookup(provider, default_from, &Content::default());
    hash.map_or_else(|| UNKNOWN_SCOPE.into(), |hash| hex::encode(&hash[..8]))
}

/// The header, if any, that may move this message out of the [`scope`].
#[must_use]
pub fn hiding_header(provider: &Provider, content: &Content) -> Option<ScopeHeader> {
    ScopeHeader::find_all(content)
        .find(|(header, value)| provider.adapter.is_hidden_by(*header, value))
        .map(|(header, _)| header)
}

/// Whether lookups depend on fields that `keep_content` erases.
#[must_use]
pub fn reads_content(provider: &Provider) -> bool {
    let field = || Some("sample".to_owned());
    let full = Content {
        text: field(),
        subject: field(),
        html: field(),
        from: field(),
        reply_to: field(),
        ..Content::default()
    };
    hash_sample_lookup(provider, None, &full)
        != hash_sample_lookup(provider, None, &Content::default())
}

fn hash_sample_lookup(
    provider: &Provider,
    default_from: Option<&str>,
    content: &Content,
) -> Option<[u8; 32]> {
    let message = Message {
        send_key: Uuid::nil(),
        kind: Kind::Sms,
        to: "+12025550100",
        content,
        default_from,
        expires_at: None,
        auto_submitted: false,
        untracked: false,
        overrides: &[],
        validity: None,
    };
    let query = LookupQuery {
        message,
        from: DateTime::UNIX_EPOCH,
        until: DateTime::UNIX_EPOCH,
    };
    let request = LogReader::new(provider, &query).next_step().into_request();
    request.map(|request| request.hash())
}

/// The state of one lookup. The caller makes the requests, which together may take one request timeout.
pub struct LogReader<'a> {
    provider: &'a Provider,
    question: &'a LookupQuery<'a>,
    responses: Vec<Response>,
    time_left: Duration,
}

impl<'a> LogReader<'a> {
    #[must_use]
    pub fn new(provider: &'a Provider, question: &'a LookupQuery<'a>) -> Self {
        Self {
            provider,
            question,
            responses: Vec::new(),
            time_left: provider.query_timeout(),
        }
    }

    /// The next request, or the result.
    #[must_use]
    pub fn next_step(&self) -> LookupStep {
        let query = LookupQuery {
            message: self.provider.message(&self.question.message),
            ..*self.question
        };
        match self
            .provider
            .current_adapter()
            .look_up(&query, &self.responses)
        {
            LookupStep::Request(_) if self.responses.len() == MAX_REQUESTS => LookupStep::failed(
                format!("the log could not be read completely in {MAX_REQUESTS} requests"),
            ),
            LookupStep::Request(_) if self.time_left.is_zero() => LookupStep::failed(
                "the log could not be read completely within the request timeout",
            ),
            search @ (LookupStep::Request(_) | LookupStep::Done(_)) => search,
        }
    }

    /// The timeout for the next request.
    #[must_use]
    pub fn time_left(&self) -> Duration {
        self.time_left
    }

    /// Adds the response to the last request, which took `elapsed`.
    pub fn push(&mut self, response: Response, elapsed: Duration) {
        self.responses.push(response);
        self.time_left = self.time_left.saturating_sub(elapsed);
    }
}

/// Looks up one message without a rate limiter, to test a configuration.
///
/// # Errors
/// As [`read_records`].
#[nuncio_runtime::boxed]
pub async fn look_up(
    client: &Client,
    provider: &Provider,
    question: &LookupQuery<'_>,
) -> LookupRecords {
    let mut records = read_records(client, provider, question).await?;
    if provider.adapter.capability().look_up.is_by_recipient() {
        retain_similar(provider, &question.message, &mut records);
    }
    Ok(records)
}

/// Reads a lookup's records without a rate limiter.
///
/// # Errors
/// If the log cannot be read completely.
pub async fn read_records(
    client: &Client,
    provider: &Provider,
    question: &LookupQuery<'_>,
) -> LookupRecords {
    let mut reader = LogReader::new(provider, question);
    loop {
        let request = match reader.next_step() {
            LookupStep::Done(result) => return result,
            LookupStep::Request(request) => *request,
        };
        let _slot = provider.read_slots.acquire(None).await;
        let started = Instant::now();
        match client.exchange(request, reader.time_left()).await {
            Ok(response) => reader.push(response, started.elapsed()),
            Err(failure) => return Err(LookupFailure::new(failure.to_string())),
        }
    }
}

#[test]
fn a_header_hides_an_email_only_at_its_vendor_and_also_when_reduced() {
    let providers = super::settings::parse(super::bytes_tests::EVERY_KIND).expect("valid");
    for (kind, name, value, hides) in [
        ("postmark", "x-pm-message_stream", "news", true),
        ("postmark", "X-PM-Metadata-ref", "secret", true),
        ("postmark", "X-PM-Metadata-order", "secret", false),
        ("postmark", "X-Mailin-Tag", "secret", false),
        ("brevo", "X-Mailin-Tag", "secret", true),
        ("mailgun", "X-Mailgun-Variables", r#"{"a":"secret"}"#, true),
        (
            "sendgrid",
            "X-SMTPAPI",
            r#"{"unique_args":{"a":"secret"}}"#,
            true,
        ),
        ("sendgrid", "X-SMTPAPI", r#"{"send_at":1}"#, true),
        ("sendgrid", "X-SMTPAPI", r#"{"category":"secret"}"#, false),
        ("http-json", "X-PM-Message-Stream", "news", true),
    ] {
        let provider = providers.iter().find(|it| *it.name == *kind).expect(kind);
        let with = |value: &str| Content {
            headers: [(name.to_owned(), value.to_owned())].into(),
            ..Content::default()
        };
        let content = with(value);
        let found = hiding_header(provider, &content);
        assert_eq!(found.is_some(), hides, "{kind}, {name}: {value}");
        for (_, reduced) in ScopeHeader::find_all(&content) {
            assert!(!reduced.contains("secret"));
            assert_eq!(hiding_header(provider, &with(reduced)), found);
        }
    }
}
