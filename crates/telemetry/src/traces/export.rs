//! Exports spans with OTLP over HTTP, as the standard `OTEL_*` variables configure it.
//!
//! The SDK exports from its own thread, and drops a span if its queue is full, so a collector cannot delay a message.

use std::time::{Duration, Instant};

use opentelemetry::trace::TracerProvider as _;
use opentelemetry::{InstrumentationScope, Key};
use opentelemetry_otlp::{
    OTEL_EXPORTER_OTLP_ENDPOINT, OTEL_EXPORTER_OTLP_PROTOCOL, OTEL_EXPORTER_OTLP_TIMEOUT,
    OTEL_EXPORTER_OTLP_TIMEOUT_DEFAULT, OTEL_EXPORTER_OTLP_TRACES_ENDPOINT,
    OTEL_EXPORTER_OTLP_TRACES_PROTOCOL, OTEL_EXPORTER_OTLP_TRACES_TIMEOUT, WithHttpConfig as _,
};
use opentelemetry_sdk::Resource;
use opentelemetry_sdk::error::OTelSdkResult;
use opentelemetry_sdk::resource::{ResourceDetector as _, SdkProvidedResourceDetector};
use opentelemetry_sdk::trace::{SdkTracerProvider, SpanData, SpanExporter};
use rustls::ClientConfig;
use url::Url;

use super::TRACER;
use crate::log_throttle::LogThrottle;
use nuncio_provider::tls::client_config;

/// How long an exiting process waits for the collector. A healthy one needs milliseconds, and a dead one adds this much
/// to every shutdown.
const FLUSH_TIMEOUT: Duration = Duration::from_secs(1);

/// In each list of variables, that for traces overrides the general one.
const ENDPOINT: [&str; 2] = [
    OTEL_EXPORTER_OTLP_TRACES_ENDPOINT,
    OTEL_EXPORTER_OTLP_ENDPOINT,
];

/// The files with the trusted certificates, the client's certificate and its key.
const TLS_FILES: [[&str; 2]; 3] = [
    [
        "OTEL_EXPORTER_OTLP_TRACES_CERTIFICATE",
        "OTEL_EXPORTER_OTLP_CERTIFICATE",
    ],
    [
        "OTEL_EXPORTER_OTLP_TRACES_CLIENT_CERTIFICATE",
        "OTEL_EXPORTER_OTLP_CLIENT_CERTIFICATE",
    ],
    [
        "OTEL_EXPORTER_OTLP_TRACES_CLIENT_KEY",
        "OTEL_EXPORTER_OTLP_CLIENT_KEY",
    ],
];

/// Exports the remaining spans when it is dropped.
#[must_use = "dropping it ends the export"]
pub struct ExportGuard(Option<SdkTracerProvider>);

/// Starts the export, if the environment names a collector. Invalid variables cause only a warning, because messages
/// matter more than their traces.
pub fn start_export() -> ExportGuard {
    let env = |name: &str| std::env::var(name).ok();
    let provider = match is_enabled(env) {
        Ok(false) => return ExportGuard(None),
        Ok(true) => tls_config(env).and_then(tracer_provider),
        Err(error) => Err(error),
    };
    match provider {
        Ok(provider) => {
            let scope = InstrumentationScope::builder("nuncio");
            let scope = scope.with_version(env!("CARGO_PKG_VERSION")).build();
            TRACER.get_or_init(|| provider.tracer_with_scope(scope));
            tracing::info!("exporting traces");
            ExportGuard(Some(provider))
        }
        Err(error) => {
            tracing::warn!("traces are off: {error}");
            ExportGuard(None)
        }
    }
}

impl Drop for ExportGuard {
    fn drop(&mut self) {
        if let Some(provider) = &self.0
            && provider.shutdown_with_timeout(FLUSH_TIMEOUT).is_err()
        {
            tracing::warn!("dropped the last spans: the collector did not respond in time");
        }
    }
}

/// Reads the variables that the SDK ignores. An error never quotes an endpoint, which may contain a password.
fn is_enabled(env: impl Fn(&str) -> Option<String>) -> Result<bool, String> {
    let first = |names: &[&'static str]| first_set(&env, names);
    let Some((name, endpoint)) = first(&ENDPOINT) else {
        return Ok(false);
    };
    let is_otlp = |exporter: &str| exporter.trim().eq_ignore_ascii_case("otlp");
    if first(&["OTEL_SDK_DISABLED"]).is_some_and(|(_, value)| value.eq_ignore_ascii_case("true"))
        || first(&["OTEL_TRACES_EXPORTER"]).is_some_and(|(_, list)| !list.split(',').any(is_otlp))
    {
        return Ok(false);
    }
    if !Url::parse(&endpoint).is_ok_and(|url| ["http", "https"].contains(&url.scheme())) {
        return Err(format!(
            "{name} must be an HTTP URL, such as http://collector:4318"
        ));
    }
    match first(&[
        OTEL_EXPORTER_OTLP_TRACES_PROTOCOL,
        OTEL_EXPORTER_OTLP_PROTOCOL,
    ]) {
        Some((name, protocol)) if !protocol.eq_ignore_ascii_case("http/protobuf") => Err(format!(
            "{name} must be http/protobuf, which collectors usually accept on port 4318"
        )),
        Some(_) | None => Ok(true),
    }
}

/// The name and value of the first variable that is not empty.
fn first_set(
    env: impl Fn(&str) -> Option<String>,
    names: &[&'static str],
) -> Option<(&'static str, String)> {
    names
        .iter()
        .find_map(|name| Some((*name, env(name).filter(|value| !value.is_empty())?)))
}

/// Reads the certificates, which the SDK ignores. `None` if there are none, or the endpoint has no TLS.
fn tls_config(env: impl Fn(&str) -> Option<String>) -> Result<Option<ClientConfig>, String> {
    let endpoint = first_set(&env, &ENDPOINT).and_then(|(_, url)| Url::parse(&url).ok());
    let files = TLS_FILES.map(|names| first_set(&env, &names));
    if endpoint.is_none_or(|url| url.scheme() != "https") || files.iter().all(Option::is_none) {
        return Ok(None);
    }
    let [authorities, certificate, key] = files;
    // The path is not quoted, because the variable may hold the key itself by mistake.
    client_config(authorities, certificate, key)
        .map(Some)
        .map_err(|error| format!("{} must name a usable file: {}", error.setting, error.why))
}

/// The client that the SDK would build, but with `tls`.
fn http_client(tls: ClientConfig) -> Option<reqwest::blocking::Client> {
    let timeout = [
        OTEL_EXPORTER_OTLP_TRACES_TIMEOUT,
        OTEL_EXPORTER_OTLP_TIMEOUT,
    ]
    .into_iter()
    .find_map(|name| std::env::var(name).ok()?.parse().ok())
    .map_or(OTEL_EXPORTER_OTLP_TIMEOUT_DEFAULT, Duration::from_millis);
    let builder = reqwest::blocking::Client::builder()
        .timeout(timeout)
        .tls_backend_preconfigured(tls);
    // Building it blocks, which panics on a thread of the async runtime.
    let thread = std::thread::Builder::new().spawn(|| builder.build()).ok()?;
    thread.join().ok()?.ok()
}

fn tracer_provider(tls: Option<ClientConfig>) -> Result<SdkTracerProvider, String> {
    let mut builder = opentelemetry_otlp::SpanExporter::builder().with_http();
    if let Some(tls) = tls {
        let client = http_client(tls).ok_or("the exporter's HTTP client cannot be built")?;
        builder = builder.with_http_client(client);
    }
    // The library's error may quote the endpoint.
    let otlp = builder.build().map_err(|_| {
        "the exporter cannot be built: check the OTEL_EXPORTER_OTLP_* variables, and install CA certificates"
    })?;
    let service = SdkProvidedResourceDetector
        .detect()
        .get(&Key::new("service.name"))
        .filter(|name| !name.as_str().starts_with("unknown_service"))
        .unwrap_or_else(|| "nuncio".into());
    Ok(SdkTracerProvider::builder()
        .with_resource(Resource::builder().with_service_name(service).build())
        .with_batch_exporter(LoggingExporter {
            otlp,
            log_throttle: LogThrottle::default(),
        })
        .build())
}

/// Logs failed exports, which the SDK would discard.
#[derive(Debug)]
struct LoggingExporter {
    otlp: opentelemetry_otlp::SpanExporter,
    log_throttle: LogThrottle<60>,
}

impl SpanExporter for LoggingExporter {
    async fn export(&self, batch: Vec<SpanData>) -> OTelSdkResult {
        let count = batch.len() as u64;
        // The error has at most a status code, and neither the URL nor the response.
        if let Err(error) = self.otlp.export(batch).await
            && let Some(spans) = self.log_throttle.record((), count, Instant::now())
        {
            tracing::warn!(%error, spans, "cannot export traces: check the collector and the OTEL_EXPORTER_OTLP_* variables");
        }
        Ok(())
    }

    fn set_resource(&mut self, resource: &Resource) {
        self.otlp.set_resource(resource);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn expand(text: &str) -> String {
        text.replace('*', "OTEL_EXPORTER_OTLP_")
    }

    fn env(variables: &str) -> impl Fn(&str) -> Option<String> {
        let variables = expand(variables);
        move |name| {
            let mut pairs = variables.split(' ').filter_map(|it| it.split_once('='));
            Some(pairs.find(|(key, _)| *key == name)?.1.to_owned())
        }
    }

    #[test]
    fn an_unusable_certificate_is_named_if_the_endpoint_has_tls() {
        for (variables, expected) in [
            ("", None),
            ("*CERTIFICATE=", None),
            ("*CERTIFICATE=hush *TRACES_ENDPOINT=http://c", None),
            ("*CERTIFICATE=hush", Some("*CERTIFICATE")),
            ("*CERTIFICATE=Cargo.toml", Some("*CERTIFICATE")),
            (
                "*CERTIFICATE=hush *TRACES_CERTIFICATE=hush",
                Some("*TRACES_CERTIFICATE"),
            ),
            (
                "*TRACES_CLIENT_CERTIFICATE=hush",
                Some("*TRACES_CLIENT_CERTIFICATE"),
            ),
            ("*TRACES_CLIENT_KEY=hush", Some("*TRACES_CLIENT_KEY")),
            (
                "*CLIENT_CERTIFICATE=hush *CLIENT_KEY=hush",
                Some("*CLIENT_KEY"),
            ),
        ] {
            let error = tls_config(env(&format!("*ENDPOINT=https://c {variables}"))).err();
            assert!(!format!("{error:?}").contains("hush"), "{error:?}");
            let named = error.map(|error| error.split(' ').next().unwrap().to_owned());
            assert_eq!(named, expected.map(expand), "{variables}");
        }
    }

    #[test]
    fn traces_need_an_http_endpoint_and_can_be_turned_off() {
        for (variables, expected) in [
            ("", Ok(false)),
            ("*ENDPOINT=", Ok(false)),
            ("*PROTOCOL=grpc OTEL_TRACES_EXPORTER=otlp", Ok(false)),
            ("*ENDPOINT=http://c:4318", Ok(true)),
            ("*TRACES_ENDPOINT=https://c/v1/traces", Ok(true)),
            ("*ENDPOINT=http://c OTEL_SDK_DISABLED=TRUE", Ok(false)),
            ("*ENDPOINT=http://c OTEL_SDK_DISABLED=false", Ok(true)),
            ("*ENDPOINT=http://c OTEL_TRACES_EXPORTER=none", Ok(false)),
            ("*ENDPOINT=http://c OTEL_TRACES_EXPORTER=a,otlp", Ok(true)),
            ("*ENDPOINT=user:hush@c:4318", Err("*ENDPOINT")),
            ("*ENDPOINT=http://c *PROTOCOL=grpc", Err("*PROTOCOL")),
            (
                "*ENDPOINT=http://c *PROTOCOL=grpc *TRACES_PROTOCOL=http/protobuf",
                Ok(true),
            ),
        ] {
            let result = is_enabled(env(variables));
            assert!(!format!("{result:?}").contains("hush"), "{result:?}");
            let named = result.map_err(|error| error.split(' ').next().unwrap().to_owned());
            assert_eq!(named, expected.map_err(expand), "{variables}");
        }
    }
}
