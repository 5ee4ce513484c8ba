//! The certificate for SMTP submission.

use chrono::{TimeDelta, Utc};

use super::CheckReport;
use nuncio_config::Config;
use nuncio_submission::certificate::Certificate;

/// ACME clients renew well before this, so a renewal has failed.
const EXPIRY_WARNING: TimeDelta = TimeDelta::days(14);

pub(super) fn test(config: &Config, report: &mut CheckReport) {
    let intake = config.intake.as_ref();
    let Some(files) = intake.and_then(|intake| intake.smtp.as_ref()?.tls.as_ref()) else {
        return;
    };
    let result = Certificate::load(files).and_then(|Certificate { expires, .. }| {
        let left = expires - Utc::now();
        if left < TimeDelta::zero() {
            return Err(format!("it expired at {expires}: renew it"));
        }
        if left < EXPIRY_WARNING {
            let warning = format!("the SMTP certificate expires at {expires}: renew it");
            report.warnings.push(warning);
        }
        Ok(())
    });
    report.record("the SMTP certificate and its key", result);
}
