//! Strict ordering: decides whether the next notification of a stream may be sent.

use std::time::Duration;

/// The polling interval of a waiting stream. Settling a notification advances its stream at once; polling covers a
/// worker that died in between.
pub const STREAM_POLL_INTERVAL: Duration = Duration::from_secs(5);

/// The state of the predecessor: the notification that was released last.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Predecessor {
    /// It is final, or there is none.
    Final,
    /// It is being sent, will be, or the resolver is working on it.
    Open,
    /// It has been waiting for an operator for this long.
    Parked(Duration),
}

/// A stream with a waiting notification.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct StreamHead {
    /// The highest sequence number released so far; `None` in a new stream.
    pub taken: Option<i64>,
    /// The state of that notification.
    pub before: Predecessor,
    /// The lowest waiting sequence number.
    pub next: i64,
    /// How long it has waited.
    pub waited: Duration,
}

impl StreamHead {
    /// The line without the time in which nuncio itself was waiting: the last `unread`, whose messages are still in the
    /// queue, and everything before the last `available`, when the ledger could not accept any.
    #[must_use]
    pub fn without_stalls(self, unread: Duration, available: Duration) -> Self {
        let counted = |age: Duration| age.min(available).saturating_sub(unread);
        Self {
            before: match self.before {
                Predecessor::Parked(age) => Predecessor::Parked(counted(age)),
                Predecessor::Final | Predecessor::Open => self.before,
            },
            waited: counted(self.waited),
            ..self
        }
    }
}

/// What happens to the first waiting notification.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Dispatch {
    /// It is sent.
    Send,
    /// It is sent although this many predecessors have not arrived.
    SendPastMissing(u64),
    /// It is sent although the one before it is in doubt.
    SendPastDoubt,
    /// It is not sent, since a later one was already released.
    Skip,
    /// It waits, and is checked again after this time at the latest.
    Wait(Duration),
}

/// Decides about the first waiting notification. Streams start at sequence number 1, so a higher first number leaves a
/// gap. `gap_timeout` bounds the wait for what may never come: missing notifications and an operator's decision. What
/// nuncio itself is working on is awaited without a limit.
#[must_use]
pub fn dispatch(line: &StreamHead, gap_timeout: Duration) -> Dispatch {
    let missing = match line.taken {
        Some(taken) if line.next <= taken => return Dispatch::Skip,
        Some(taken) => line.next.abs_diff(taken) - 1,
        None => u64::try_from(line.next.saturating_sub(1)).unwrap_or(0),
    };
    // A long wait usually means many streams behind one provider, so poll them less often.
    let again = STREAM_POLL_INTERVAL.max(line.waited / 10);
    let waits = |left: Duration| Dispatch::Wait(left.min(again));
    match line.before {
        Predecessor::Open => Dispatch::Wait(again),
        Predecessor::Parked(age) if age < gap_timeout => waits(gap_timeout - age),
        Predecessor::Final | Predecessor::Parked(_) if missing > 0 && line.waited < gap_timeout => {
            waits(gap_timeout - line.waited)
        }
        Predecessor::Final | Predecessor::Parked(_) if missing > 0 => {
            Dispatch::SendPastMissing(missing)
        }
        Predecessor::Parked(_) => Dispatch::SendPastDoubt,
        Predecessor::Final => Dispatch::Send,
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const GAP: Duration = Duration::from_mins(1);

    fn seconds(seconds: u64) -> Duration {
        Duration::from_secs(seconds)
    }

    #[test]
    fn the_gap_timeout_does_not_count_an_unread_queue_or_a_database_outage() {
        let line = StreamHead {
            taken: Some(1),
            before: Predecessor::Final,
            next: 3,
            waited: seconds(100),
        };
        let after = |unread, available| {
            dispatch(
                &line.without_stalls(seconds(unread), seconds(available)),
                GAP,
            )
        };
        assert_eq!(after(40, 100), Dispatch::SendPastMissing(1));
        assert_eq!(after(41, 100), Dispatch::Wait(seconds(1)));
        assert_eq!(after(0, 59), Dispatch::Wait(seconds(1)));
    }

    #[test]
    fn a_stream_advances_in_order_and_skips_a_gap_after_the_timeout() {
        use Predecessor::{Final, Open, Parked};
        let new = None;
        let table = [
            // a stream begins with 1
            (new, Final, 1, 0, Dispatch::Send),
            (new, Final, 0, 0, Dispatch::Send),
            (new, Final, 3, 0, Dispatch::Wait(STREAM_POLL_INTERVAL)),
            (new, Final, 3, 60, Dispatch::SendPastMissing(2)),
            (Some(1), Final, 2, 0, Dispatch::Send),
            (Some(1), Open, 2, 0, Dispatch::Wait(STREAM_POLL_INTERVAL)),
            // an hour without a provider changes no order
            (Some(1), Open, 2, 3600, Dispatch::Wait(seconds(360))),
            (Some(1), Final, 3, 58, Dispatch::Wait(seconds(2))),
            (Some(1), Final, 3, 60, Dispatch::SendPastMissing(1)),
            (
                Some(1),
                Parked(seconds(57)),
                2,
                90,
                Dispatch::Wait(seconds(3)),
            ),
            (Some(1), Parked(seconds(60)), 2, 10, Dispatch::SendPastDoubt),
            (
                Some(1),
                Parked(seconds(60)),
                3,
                58,
                Dispatch::Wait(seconds(2)),
            ),
            (
                Some(1),
                Parked(seconds(60)),
                3,
                60,
                Dispatch::SendPastMissing(1),
            ),
            (Some(2), Open, 2, 0, Dispatch::Skip),
            (Some(2), Final, 1, 90, Dispatch::Skip),
            (
                Some(i64::MIN),
                Final,
                i64::MAX,
                60,
                Dispatch::SendPastMissing(u64::MAX - 1),
            ),
        ];
        for (taken, before, next, waited, expected) in table {
            let line = StreamHead {
                taken,
                before,
                next,
                waited: seconds(waited),
            };
            assert_eq!(dispatch(&line, GAP), expected, "{line:?}");
        }
    }
}
