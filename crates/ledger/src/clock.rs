//! The database's clock.

use std::time::{Duration, Instant};

use chrono::{DateTime, Utc};

use super::{Ledger, LedgerError};

/// How long a reading is used, from the start of its statement. It covers the pause between two heartbeats, and bounds how
/// far the result can be behind.
const MAX_AGE: Duration = Duration::from_secs(2);

/// The database's time, which a worker's clock only continues.
#[derive(Clone, Copy, Debug)]
pub struct ClockReading {
    time: DateTime<Utc>,
    requested_at: Instant,
    received_at: Instant,
}

impl ClockReading {
    /// The database's time at `moment`. It is behind by at most the duration of the statement, and never ahead.
    #[must_use]
    pub fn at(self, moment: Instant) -> DateTime<Utc> {
        self.time + moment.saturating_duration_since(self.received_at)
            - self.received_at.saturating_duration_since(moment)
    }
}

impl Ledger {
    /// Reads the database's clock.
    pub async fn now(&self) -> Result<DateTime<Utc>, LedgerError> {
        let query = sqlx::query_scalar!(r#"select now() as "now!""#);
        self.fetch_one(query).await
    }

    /// A recent reading, for times that have to be known before a row is written. It takes no statement while heartbeats
    /// succeed.
    pub async fn clock(&self) -> Result<ClockReading, LedgerError> {
        self.identified().await?;
        let last = *self.clock.lock();
        if let Some(last) = last.filter(|it| it.requested_at.elapsed() < MAX_AGE) {
            return Ok(last);
        }
        self.read_clock().await
    }

    /// A new reading, which tests the connection.
    pub async fn read_clock(&self) -> Result<ClockReading, LedgerError> {
        let requested_at = Instant::now();
        Ok(self.record_clock(requested_at, self.now().await?))
    }

    /// Keeps the `time` that a statement has just returned.
    pub(super) fn record_clock(&self, requested_at: Instant, time: DateTime<Utc>) -> ClockReading {
        *self.clock.lock().insert(ClockReading {
            time,
            requested_at,
            received_at: Instant::now(),
        })
    }
}
