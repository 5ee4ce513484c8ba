//! Finds the gap that a restore left in the ledger, and the gaps that an operator wants to release.

use std::time::Duration;

use chrono::{DateTime, TimeDelta, Timelike as _, Utc};
use tokio::time::{Instant, sleep};

use super::OpsError;
use nuncio_domain::evidence::gap::{GapSignal, RestoreCheck};
use nuncio_ledger::query::filter::Moment;
use nuncio_ledger::restore::gaps::ByChannel;
use nuncio_ledger::restore::release::GapRelease;
use nuncio_ledger::restore::report::{DeclaredGap, RecordedGap};
use nuncio_ledger::{Ledger, LedgerError};

/// The last step after a gap.
pub const SEND_REST: &str = "nuncio restored --send-rest";

/// How long a command waits for a gap's rows to be marked. Each worker that has run through a restore extends the gap
/// when it reconnects, and marks the rows again.
const MARKING_TIMEOUT: Duration = Duration::from_secs(5);
const MARKING_POLL_INTERVAL: Duration = Duration::from_millis(100);

/// The SQLSTATE `object_not_in_prerequisite_state`.
const IN_RECOVERY: &str = "55000";
/// The SQLSTATE that `ledger_has_changed()` raises while a dump is being loaded.
const BEING_RESTORED: &str = "NU001";

const UNRECORDED_GAP: &str = "the ledger has a gap that is not recorded yet, so messages that appear unsent may have been sent. Run `nuncio restored --dry-run` for the next steps";

/// A gap to record.
pub struct GapPlan {
    pub gap: DeclaredGap,
    /// The notifications that would be marked as in doubt.
    pub counts: ByChannel,
    pub now: DateTime<Utc>,
}

/// The gap that the operator gives or the heartbeats show; `None` if there is neither.
#[nuncio_runtime::boxed]
pub async fn plan_gap(
    ledger: &Ledger,
    since: Option<Moment>,
    until: Option<Moment>,
) -> Result<Option<GapPlan>, OpsError> {
    let heartbeats = ledger.inspect_heartbeats().await?;
    let now = heartbeats.now;
    let (detected, sign) = match heartbeats.finding {
        // The last heartbeat may be from a clock that was ahead of this server's.
        RestoreCheck::Gap { since, sign } => (since.map(|since| since.min(now)), Some(sign)),
        RestoreCheck::Same | RestoreCheck::New => (None, None),
    };
    let Some(since) = since.map(|since| since.at(now)).or(detected) else {
        return match (sign, until) {
            (None, None) => Ok(None),
            _ => Err(OpsError::Usage(
                "the ledger does not show when its backup was made: give --since".to_owned(),
            )),
        };
    };
    let until = until.map_or(now, |until| gap_end(until, now));
    if since > until || until > now {
        return Err(OpsError::Usage(format!(
            "--since, --until and now must be in that order: {since}, {until}, {now}"
        )));
    }
    let sign = sign.unwrap_or(GapSignal::Manual);
    Ok(Some(GapPlan {
        gap: DeclaredGap { since, until, sign },
        counts: ledger.count_gap_candidates(until).await?,
        now,
    }))
}

/// A time without seconds covers its whole minute. A message that was sent after the gap's end would count as new.
fn gap_end(until: Moment, now: DateTime<Utc>) -> DateTime<Utc> {
    let at = until.at(now);
    let is_minute = matches!(until, Moment::At(_)) && at.second() == 0 && at.nanosecond() == 0;
    if is_minute && at <= now {
        now.min(at + TimeDelta::minutes(1))
    } else {
        at
    }
}

/// Recorded gaps to release.
pub struct GapReleasePlan {
    /// Newest first.
    pub gaps: Vec<RecordedGap>,
    /// `None` if there are no gaps.
    pub release: Option<GapRelease>,
    pub counts: ByChannel,
    pub now: DateTime<Utc>,
}

/// Plans to release the gaps noticed since `since`, or else the last one.
#[nuncio_runtime::boxed]
pub async fn plan_release(
    ledger: &Ledger,
    since: Option<Moment>,
    only_scheduled: bool,
) -> Result<GapReleasePlan, OpsError> {
    require_recorded(ledger).await?;
    let now = ledger.now().await?;
    let mut gaps = ledger.gaps().await?;
    match since {
        Some(since) => gaps.retain(|gap| gap.noticed_at >= since.at(now)),
        None => gaps.truncate(1),
    }
    let release = gaps
        .first()
        .zip(gaps.last())
        .map(|(newest, oldest)| GapRelease {
            noticed: (oldest.noticed_at, newest.noticed_at),
            only_scheduled,
        });
    let counts = match release {
        Some(release) => ledger.count_releasable(release).await?,
        None => ByChannel::default(),
    };
    Ok(GapReleasePlan {
        gaps,
        release,
        counts,
        now,
    })
}

/// The warning for a command that only reads, if the ledger has a gap that no process has recorded yet. Call it before
/// reading rows, because a worker may record the gap at any time.
pub async fn unrecorded_gap_warning(ledger: &Ledger) -> Result<Option<&'static str>, LedgerError> {
    let has_state = |error: &LedgerError, code: &str| error.sqlstate().as_deref() == Some(code);
    match ledger.inspect_heartbeats().await {
        Ok(it) => Ok(matches!(it.finding, RestoreCheck::Gap { .. }).then_some(UNRECORDED_GAP)),
        Err(error) if has_state(&error, BEING_RESTORED) => Ok(Some(UNRECORDED_GAP)),
        // A standby cannot report its timeline. It can have a gap only once it is promoted.
        Err(error) if has_state(&error, IN_RECOVERY) => Ok(None),
        Err(error) => Err(error),
    }
}

/// Refuses a ledger whose restore is not fully recorded: its rows may say "not sent" about messages that were.
#[nuncio_runtime::boxed]
pub async fn require_recorded(ledger: &Ledger) -> Result<(), OpsError> {
    let deadline = Instant::now() + MARKING_TIMEOUT;
    let problem = loop {
        match ledger.inspect_heartbeats().await?.finding {
            RestoreCheck::Same | RestoreCheck::New => {}
            RestoreCheck::Gap { sign, .. } => {
                break format!("that is not recorded yet ({})", sign.describe());
            }
        }
        if ledger.open_gaps().await?.is_empty() {
            return Ok(());
        }
        if Instant::now() >= deadline {
            break "whose notifications are not all marked yet".to_owned();
        }
        sleep(MARKING_POLL_INTERVAL).await;
    };
    Err(OpsError::Usage(format!(
        "the ledger has a gap {problem}: run `nuncio restored` first"
    )))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_gap_that_ends_at_a_whole_minute_includes_that_minute() {
        let second = |second| DateTime::UNIX_EPOCH + TimeDelta::seconds(second);
        for (until, expected) in [
            (Moment::At(second(60)), 120),
            (Moment::At(second(65)), 65),
            (Moment::At(second(180)), 200),
            (Moment::At(second(240)), 240),
            (Moment::Ago(Duration::from_secs(20)), 180),
        ] {
            assert_eq!(gap_end(until, second(200)), second(expected), "{until:?}");
        }
    }
}
