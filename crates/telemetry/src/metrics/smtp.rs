//! Metrics of SMTP submission.

use prometheus_client::metrics::counter::Counter;
use prometheus_client::metrics::family::Family;
use prometheus_client::metrics::histogram::Histogram;
use prometheus_client::registry::Registry;

use super::request_histogram;

/// Clones share their values.
#[derive(Clone, Debug)]
pub struct SmtpMetrics {
    pub accepted: Counter,
    pub reply_seconds: Histogram,
    errors: Family<[(&'static str, u16); 1], Counter>,
}

impl SmtpMetrics {
    pub(super) fn register(registry: &mut Registry) -> Self {
        let metrics = Self {
            accepted: Counter::default(),
            reply_seconds: request_histogram(),
            errors: Family::default(),
        };
        registry.register(
            "smtp_accepted",
            "Emails accepted over SMTP, including duplicates",
            metrics.accepted.clone(),
        );
        registry.register(
            "smtp_reply_seconds",
            "Time from the end of an email's data to the reply",
            metrics.reply_seconds.clone(),
        );
        registry.register(
            "smtp_errors",
            "SMTP replies that refuse a command or an email, by reply code",
            metrics.errors.clone(),
        );
        metrics
    }

    /// The counter for replies with this code.
    #[must_use]
    pub fn errors(&self, code: u16) -> Counter {
        self.errors.get_or_create_owned(&[("code", code)])
    }
}
