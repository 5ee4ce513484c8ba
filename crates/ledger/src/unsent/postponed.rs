//! Wakes the queued rows that a former configuration has postponed. The gate then decides about each again.
//!
//! Nothing here changes a phase, or moves a lease, a `send_at` or a `Retry-After`. Every call is safe to retry.

use crate::named_query::named_query;
use crate::{Ledger, LedgerError};
use nuncio_domain::gate::send_window::SendWindow;
use nuncio_domain::send::outcome::NotSent;

/// A whole campaign may wait for a window, and one statement for all of it would time out.
const PAGE_SIZE: usize = 5_000;

impl Ledger {
    /// Whether the latest worker to start has another window for this channel. `None` if none is recorded.
    pub async fn is_window_changed(
        &self,
        channel: &str,
        window: Option<&SendWindow>,
    ) -> Result<Option<bool>, LedgerError> {
        let query = sqlx::query_scalar!(
            "select bool_or(send_window <> $2) from monitored_channel where channel = $1",
            channel,
            fingerprint(window),
        );
        self.fetch_one(query).await
    }

    /// Records the window of a worker that starts. A channel that was never evaluated has no record to hold it.
    pub async fn record_window(
        &self,
        channel: &str,
        window: Option<&SendWindow>,
    ) -> Result<(), LedgerError> {
        let query = sqlx::query!(
            "update monitored_channel set send_window = $2 where channel = $1",
            channel,
            fingerprint(window),
        );
        self.execute(query).await?;
        Ok(())
    }

    /// Makes a channel's rows due that back off after a refusal of the sender or the account, or wait for `per_stream`.
    /// `with_window` adds those that wait for the send window. Rows in doubt keep their time.
    pub async fn wake_postponed(
        &self,
        channel: &str,
        with_window: bool,
    ) -> Result<(), LedgerError> {
        let query = named_query!(
            "find postponed rows",
            {
                "channel": "text" = channel,
                "refused_reason": "text" = NotSent::Unattributed.as_str(),
                "stream_reason": "text" = NotSent::OverStreamLimit.as_str(),
                "window_reason": "text" = with_window.then_some(NotSent::OutsideWindow.as_str()),
            },
            r#"select id, due_at as "due_at!" from arg, entry e
            -- `is true` leaves the planner only the index of rows that were tried.
            where e.channel = arg.channel and due_at > now() and attempt > 0 and (phase = 'queued') is true
                and doubt_since is null and coalesce(send_at <= now(), true)
                and (wait_reason in (arg.stream_reason, arg.window_reason) and last_text is not null
                    or (select reason = arg.refused_reason and backoff_until = e.due_at from failed_request
                        where notification_id = e.id))"#
        );
        for page in self.fetch_all(query).await?.chunks(PAGE_SIZE) {
            let (ids, times): (Vec<_>, Vec<_>) = page.iter().map(|it| (it.id, it.due_at)).unzip();
            let query = sqlx::query!(
                "update entry set due_at = least(due_at, now()) where id = any(array(
                    select e.id from unnest($1::uuid[], $2::timestamptz[]) found(id, due_at) cross join lateral (
                        -- A row that has moved on has another `due_at`.
                        select id from entry where id = found.id and (due_at = found.due_at and phase = 'queued') is true
                        for update skip locked) e))",
                &ids,
                &times,
            );
            self.execute(query).await?;
        }
        Ok(())
    }
}

/// Equal for equal windows.
fn fingerprint(window: Option<&SendWindow>) -> String {
    let Some(SendWindow {
        opens,
        closes,
        days,
        except,
        time_zone,
    }) = window
    else {
        return "none".to_owned();
    };
    format!("{opens}-{closes} {} {days:?} {except:?}", time_zone.name())
}
