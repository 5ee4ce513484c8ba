//! OpenTelemetry spans in the producer's trace: one for a message's intake, and one for each request and lookup.
//!
//! Everything that can be exported is in this file. The spans do not pass through `tracing`, so no log event and no
//! library's span can reach the collector, whatever `RUST_LOG` says. The rules of the [log](super) apply to attributes.

mod export;

use std::collections::HashMap;
use std::sync::OnceLock;
use std::time::SystemTime;

use opentelemetry::propagation::TextMapPropagator as _;
use opentelemetry::trace::{Span as _, SpanBuilder, SpanKind, Status};
use opentelemetry::{Context, KeyValue, Value};
use opentelemetry_sdk::propagation::TraceContextPropagator;
use opentelemetry_sdk::trace::SdkTracer;

pub use self::export::{ExportGuard, start_export};
use nuncio_config::Channel;
use nuncio_domain::gate::Path;
use nuncio_domain::message::notification::Notification;
use nuncio_domain::message::trace::{self, TRACEPARENT};
use nuncio_domain::send::outcome::{self, LookupResult, Outcome};
use nuncio_provider::{Provider, Request};

/// Set only if there is a collector.
static TRACER: OnceLock<SdkTracer> = OnceLock::new();

const HTTP_METHOD: &str = "http.request.method";

/// How a message reached nuncio.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum Transport {
    Amqp,
    Http,
    Outbox,
    /// SMTP, which has no trace context, or an operator.
    #[default]
    Other,
}

/// The intake of one batch. It exists only while traces are exported.
pub struct IntakeBatch<'a> {
    tracer: &'static SdkTracer,
    channel: &'a Channel,
    began: SystemTime,
}

impl<'a> IntakeBatch<'a> {
    #[must_use]
    pub fn begin(channel: &'a Channel) -> Option<Self> {
        Some(Self {
            tracer: TRACER.get()?,
            channel,
            began: SystemTime::now(),
        })
    }

    /// The span of one message. It starts with the batch, because the parent is known only after decoding.
    #[must_use]
    pub fn span(&self, traceparent: Option<&str>, transport: Transport) -> MessageSpan {
        let Some(parent) = traceparent.and_then(trace::read) else {
            return MessageSpan(None);
        };
        let channel = self.channel;
        let process = |system: &'static str, destination: &str| {
            SpanBuilder::from_name(format!("process {destination}"))
                .with_kind(SpanKind::Consumer)
                .with_attributes([
                    KeyValue::new("messaging.system", system),
                    KeyValue::new("messaging.operation.name", "process"),
                    KeyValue::new("messaging.operation.type", "process"),
                    // Without the routing key and the message id, which the producer chooses.
                    KeyValue::new("messaging.destination.name", destination.to_owned()),
                ])
        };
        let builder = match transport {
            Transport::Amqp => process("rabbitmq", &channel.queue),
            Transport::Outbox => process("nuncio.outbox", &channel.name),
            Transport::Http => SpanBuilder::from_name("POST")
                .with_kind(SpanKind::Server)
                .with_attributes([KeyValue::new(HTTP_METHOD, "POST")]),
            Transport::Other => SpanBuilder::from_name("intake"),
        };
        let builder = builder.with_start_time(self.began);
        let mut span = MessageSpan::start(self.tracer, parent, builder, "intake");
        span.set("nuncio.channel", || channel.name.clone());
        span
    }
}

/// A span in a message's trace. It is empty without a collector or a `traceparent`, and if the trace is not sampled.
/// Dropping it ends it with the outcome `interrupted`.
pub struct MessageSpan(
    // Boxed, so that send tasks stay small.
    Option<Box<opentelemetry_sdk::trace::Span>>,
);

impl MessageSpan {
    /// Starts the span of a request that sends a notification.
    #[must_use]
    pub fn request(
        notification: &Notification,
        provider: &Provider,
        request: &Request,
        path: Path,
    ) -> Self {
        let operation = match path {
            Path::FirstClaim | Path::DueClaim => "send",
            Path::Resend => "resend",
            Path::Replay => "replay",
        };
        let mut span = Self::client(notification, provider, operation, || {
            if is_smtp(provider) {
                SpanBuilder::from_name("SMTP")
                    .with_attributes([KeyValue::new("network.protocol.name", "smtp")])
            } else {
                let method = request.method.to_string();
                SpanBuilder::from_name(method.clone())
                    .with_attributes([KeyValue::new(HTTP_METHOD, method)])
            }
        });
        // The host and port come from the configuration. The rest of the URL may have a recipient or a token.
        if span.0.is_some() {
            if let Some(host) = request.url.host_str() {
                span.set("server.address", || host.to_owned());
            }
            if let Some(port) = request.url.port_or_known_default() {
                span.set("server.port", || i64::from(port));
            }
        }
        span
    }

    /// Starts the span of a lookup, which may take several requests.
    #[must_use]
    pub fn lookup(notification: &Notification, provider: &Provider) -> Self {
        Self::client(notification, provider, "lookup", || {
            SpanBuilder::from_name(format!("lookup {}", provider.name))
        })
    }

    /// Names the notification, and the provider that it is for.
    pub fn identify(&mut self, notification: &Notification, provider: &Provider) {
        self.set("nuncio.notification.id", || notification.id.to_string());
        self.set("nuncio.provider", || provider.name.clone());
    }

    /// Ends the span of a request. `status` is that of the response, if there was one.
    pub fn end_request(mut self, provider: &Provider, outcome: &Outcome, status: Option<u16>) {
        if self.0.is_none() {
            return;
        }
        if let Some(status) = status.filter(|_| !is_smtp(provider)) {
            self.set("http.response.status_code", || i64::from(status));
        }
        let is_error = !matches!(outcome, Outcome::Accepted { .. });
        self.end(outcome::label(outcome), is_error);
    }

    /// Ends the span of a lookup.
    pub fn end_lookup(self, result: &LookupResult) {
        match result {
            LookupResult::Found(_) => self.end("found", false),
            LookupResult::Refused(_) => self.end("refused", false),
            LookupResult::Absent => self.end("absent", false),
            LookupResult::Failed { .. } => self.end("failed", true),
        }
    }

    /// Ends the span. The outcome is static, so that it cannot be a producer's or a provider's text.
    pub fn end(mut self, outcome: &'static str, is_error: bool) {
        self.finish(outcome, is_error);
    }

    fn client(
        notification: &Notification,
        provider: &Provider,
        operation: &'static str,
        describe: impl FnOnce() -> SpanBuilder,
    ) -> Self {
        let Some(tracer) = TRACER.get() else {
            return Self(None);
        };
        let Some(parent) = notification.content.traceparent() else {
            return Self(None);
        };
        let builder = describe().with_kind(SpanKind::Client);
        let mut span = Self::start(tracer, parent, builder, operation);
        span.set("nuncio.channel", || notification.channel.clone());
        span.identify(notification, provider);
        span
    }

    fn start(
        tracer: &SdkTracer,
        traceparent: &str,
        builder: SpanBuilder,
        operation: &'static str,
    ) -> Self {
        let headers = HashMap::from([(TRACEPARENT.to_owned(), traceparent.to_owned())]);
        let parent = TraceContextPropagator::new().extract_with_context(&Context::new(), &headers);
        let span = builder.start_with_context(tracer, &parent);
        let mut span = Self(span.is_recording().then(|| Box::new(span)));
        span.set("nuncio.operation", || operation);
        span
    }

    fn set<V: Into<Value>>(&mut self, key: &'static str, value: impl FnOnce() -> V) {
        if let Some(span) = &mut self.0 {
            span.set_attribute(KeyValue::new(key, value()));
        }
    }

    fn finish(&mut self, outcome: &'static str, is_error: bool) {
        let Some(mut span) = self.0.take() else {
            return;
        };
        span.set_attribute(KeyValue::new("nuncio.outcome", outcome));
        if is_error {
            span.set_attribute(KeyValue::new("error.type", outcome));
            span.set_status(Status::error(""));
        }
        span.end();
    }
}

impl Drop for MessageSpan {
    fn drop(&mut self) {
        self.finish("interrupted", true);
    }
}

fn is_smtp(provider: &Provider) -> bool {
    provider.adapter.transport().is_some()
}
