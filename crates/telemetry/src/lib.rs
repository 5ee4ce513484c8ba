//! Logging, one line per event on stderr, [`metrics`] and [`traces`].
//!
//! A log line may contain a notification's id, a channel, a provider, an attempt, a reason from a fixed set, and nuncio's
//! own errors. It must never contain a recipient, content, a producer's key, a secret, a URL, or unsanitized text from a
//! provider.
//!
//! The same applies to panics: the location is logged, and the message only if it is a string literal. Formatted messages
//! can contain data; for example, slicing inside a character prints the whole string.
//!
//! The crate may depend on `nuncio-config` and the crates below it. Start with [`start`] for logs, and with [`metrics`].

pub mod log_throttle;
pub mod metrics;
pub mod traces;

use std::backtrace::{Backtrace, BacktraceStatus};
use std::io::IsTerminal as _;
use std::panic::PanicHookInfo;

use tracing::{Level, Span};
use tracing_subscriber::filter::{EnvFilter, FilterExt as _, Targets, filter_fn};
use tracing_subscriber::layer::{Layer, SubscriberExt};
use tracing_subscriber::util::SubscriberInitExt;

use nuncio_config::LogFormat;
use nuncio_domain::message::notification::Notification;

/// The target of the console's audit lines.
pub const AUDIT_TARGET: &str = "nuncio::audit";

const MUTED_FOR_COMMANDS: &[&str] = &["lapin", "sqlx::query", "sqlx::pool::acquire"];

/// Initializes logging, including of panics. `RUST_LOG` sets nuncio's level (default `info`). Libraries are limited to
/// warnings regardless, because they log payloads at finer levels. Audit lines are always written.
pub fn start(format: LogFormat) {
    // lapin logs each failed connection several times, and claims to give up although nuncio reconnects.
    start_without(format, "info", &["lapin"]);
}

/// Like [`start`], without the warnings about slow statements. They contain SQL, and would bury a command's output.
pub fn start_for_command(format: LogFormat) {
    start_without(format, "info", MUTED_FOR_COMMANDS);
}

/// Like [`start_for_command`], with the default level `warn`.
pub fn start_for_development() {
    start_without(LogFormat::Text, "warn", MUTED_FOR_COMMANDS);
}

fn start_without(format: LogFormat, level: &str, muted: &'static [&'static str]) {
    let wanted = EnvFilter::try_from_default_env().unwrap_or_else(|_| EnvFilter::new(level));
    // `nuncio dev` is quieter, and has no operators to audit.
    let audit = (level == "info").then_some((AUDIT_TARGET, Level::INFO));
    let wanted = wanted.or(Targets::new().with_targets(audit));
    let own = filter_fn(move |event| {
        let target = event.target();
        // sqlx would quote a malformed line of `.pgpass`, with its password.
        if target.ends_with("::pgpass") && event.fields().field("line").is_some() {
            return false;
        }
        // The name of each of our crates starts with it.
        target.starts_with("nuncio")
            || *event.level() <= Level::WARN && !muted.iter().any(|name| target.starts_with(name))
    });
    let lines = tracing_subscriber::fmt::layer()
        .with_ansi(std::io::stderr().is_terminal())
        .with_writer(std::io::stderr);
    let lines = match format {
        LogFormat::Text => lines.boxed(),
        LogFormat::Json => lines.json().flatten_event(true).boxed(),
    };
    // Fails harmlessly if a test has already initialized logging.
    let _ = tracing_subscriber::registry()
        .with(lines.with_filter(own).with_filter(wanted))
        .try_init();
    std::panic::set_hook(Box::new(log_panic));
}

/// A span that adds the message's `traceparent`, if it has one, to every log line.
#[must_use]
pub fn trace_of(notification: &Notification) -> Span {
    match notification.content.traceparent() {
        // At error level, so that the span is enabled whenever any line is.
        Some(traceparent) => tracing::error_span!("message", %traceparent),
        None => Span::none(),
    }
}

fn log_panic(panic: &PanicHookInfo<'_>) {
    let location = panic.location().map(ToString::to_string);
    let location = location.as_deref().unwrap_or("an unknown location");
    let fixed = panic.payload().downcast_ref::<&'static str>();
    let message = fixed.map_or("(message withheld, since it may contain content)", |text| {
        text
    });
    tracing::error!("panicked at {location}: {message}");
    // Captured only if RUST_BACKTRACE is set. It contains function names and no values.
    let backtrace = Backtrace::capture();
    if backtrace.status() == BacktraceStatus::Captured {
        tracing::error!(%backtrace, "backtrace of the panic");
    }
}
