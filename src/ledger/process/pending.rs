//! The poll of every process: pauses, circuit breakers and pending work, in one statement for all channels.

use std::time::Duration;

use crate::ledger::availability::breakers::{AvailabilitySnapshot, availability_query};
use crate::ledger::receipt::uptime::MAX_UPTIME_GAP;
use crate::ledger::{Ledger, LedgerError, seconds};

/// What to check of a channel's streams.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum StreamCheck {
    /// Nothing.
    Skip,
    /// Whether a stream is due for a poll.
    Due,
    /// Whether anything remains of strict ordering.
    Leftovers,
}

/// A channel that this process sends for.
#[derive(Clone, Copy, Debug)]
pub struct PolledChannel<'a> {
    pub name: &'a str,
    pub streams: StreamCheck,
    /// `resend.undelivered_after`.
    pub resend_timer: Option<Duration>,
}

/// The work that waits for a process.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct PendingWork {
    /// The channels with queued rows that are due.
    pub due_rows: Vec<String>,
    /// The channels whose [`StreamCheck`] found something.
    pub streams: Vec<String>,
    /// A delivery resend is due, or the timer of an accepted message may have just run out.
    pub has_resends: bool,
    /// An unmatched receipt is due for a retry.
    pub has_receipts: bool,
}

impl Ledger {
    /// Reads everything that a process must learn within a second. Takes no locks.
    pub async fn poll(
        &self,
        channels: &[PolledChannel<'_>],
    ) -> Result<(AvailabilitySnapshot, PendingWork), LedgerError> {
        let wants = |check| Vec::from_iter(channels.iter().map(|it| it.streams == check));
        let query = availability_query!(
            // Unlike `exists`, `order by` keeps to the indexes even if one channel has most of the table.
            // `is true` rules out `entry_phase`, through which each channel would read every scheduled row.
            // Subqueries keep the plan cached: see `schema::session`.
            "union all
             select 'work', c.name, work.kind, '', now(), null, 0, now(), 0, 0
             from unnest((select $2::text[]), (select $3::bool[]), (select $4::bool[]), (select $5::float8[]))
                c(name, due, leftovers, timer),
                unnest(array[
                    (select 'rows' from entry where channel = c.name and due_at <= now() and (phase = 'queued') is true
                        order by due_at limit 1),
                    case when c.due then
                        (select 'streams' from stream where channel = c.name and look_at <= now() order by look_at limit 1)
                    when c.leftovers then coalesce(
                        (select 'streams' from stream where channel = c.name and look_at is not null
                            order by look_at limit 1),
                        (select 'streams' from entry where channel = c.name and waits_since is not null
                            order by stream, seq limit 1)) end,
                    (select 'resends' from provider_request where channel = c.name and due_at <= now()
                        order by due_at limit 1),
                    (select 'resends' from provider_message
                        where at between now() - make_interval(secs => c.timer + $6) and now() - make_interval(secs => c.timer)
                        order by at limit 1)]) work(kind)
             where work.kind is not null
             union all
             (select 'work', '', 'receipts', '', now(), null, 0, now(), 0, 0 from receipt
              where look_at <= now() order by look_at limit 1)",
            &Vec::from_iter(channels.iter().map(|it| it.name)) as &[&str],
            &wants(StreamCheck::Due),
            &wants(StreamCheck::Leftovers),
            &Vec::from_iter(channels.iter().map(|it| it.resend_timer.map(seconds))) as _,
            seconds(MAX_UPTIME_GAP)
        );
        let (mut rows, mut work) = (self.fetch_all(query).await?, PendingWork::default());
        for row in rows.extract_if(.., |row| row.part.as_deref() == Some("work")) {
            match &*row.why {
                "rows" => work.due_rows.push(row.name),
                "streams" => work.streams.push(row.name),
                "resends" => work.has_resends = true,
                _ => work.has_receipts = true,
            }
        }
        Ok((AvailabilitySnapshot::from_rows(rows), work))
    }
}
