//! Initializes counters to zero. Prometheus sees no increase in a series that starts at its first event, so alerts
//! would miss that event.

use std::time::{SystemTime, UNIX_EPOCH};

use nuncio_config::Config;
use nuncio_domain::ordering::stream::Ordering;
use nuncio_domain::phase::Phase;
use nuncio_domain::send::outcome;
use nuncio_engine::intake::{REASONS, batch};
use nuncio_engine::receipts;
use nuncio_resolver as resolver;
use nuncio_telemetry::metrics::{
    ByProvider, ByProviderReason, ByProviderResult, ByReason, Metrics, channel, result,
};

/// Creates every series for the configured channels and providers.
pub(super) fn initialize(metrics: &Metrics, config: &Config) {
    let now = SystemTime::now().duration_since(UNIX_EPOCH);
    metrics.start.set(now.unwrap_or_default().as_secs_f64());
    for reason in REASONS {
        let reason = reason.into();
        drop(metrics.quarantined.get_or_create(&ByReason { reason }));
    }
    for of in &config.channels {
        let label = channel(&of.name);
        for counter in [
            &metrics.received,
            &metrics.skipped,
            &metrics.cancel_events,
            &metrics.sms_segments,
            &metrics.duplicates_dropped,
            &metrics.possible_duplicates,
        ] {
            drop(counter.get_or_create(&label));
        }
        let phases = Phase::ALL.map(Phase::as_str);
        let outcomes: Vec<_> = outcome::labels().collect();
        let (gaps, turns): (&[_], &[_]) = match of.ordering {
            None => (&[], &[]),
            Some(Ordering::Latest) => (&["opened", "filled"], &[]),
            Some(Ordering::Strict { .. }) => (&["opened", "filled"], &["missing", "in_doubt"]),
        };
        for (counter, results) in [
            (&metrics.claims, &batch::RESULTS[..]),
            (&metrics.outcomes, &outcomes),
            (&metrics.settled, &phases),
            (&metrics.verdicts, &resolver::VERDICTS),
            (&metrics.spare_resends, &["in_doubt", "undelivered"]),
            (&metrics.stream_gaps, gaps),
            (&metrics.turns_not_awaited, turns),
        ] {
            for what in results {
                drop(counter.get_or_create(&result(&of.name, what)));
            }
        }
    }
    for of in &config.providers {
        let provider = || (&of.name).into();
        let label = ByProvider {
            provider: provider(),
        };
        drop(metrics.unread_answers.get_or_create(&label));
        drop(metrics.request_seconds.get_or_create(&label));
        drop(metrics.provider_turns.get_or_create(&label));
        drop(metrics.provider_wait_seconds.get_or_create(&label));
        if let Some(rate) = of.rate {
            metrics
                .provider_rate
                .get_or_create(&label)
                .set(rate.per_second());
        }
        for what in receipts::RESULTS {
            drop(metrics.receipts.get_or_create(&ByProviderResult {
                provider: provider(),
                result: what.into(),
            }));
        }
        for why in receipts::REJECTION_REASONS {
            drop(metrics.receipts_refused.get_or_create(&ByProviderReason {
                provider: provider(),
                reason: why.into(),
            }));
        }
    }
}
