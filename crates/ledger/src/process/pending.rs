//! The poll of every process: pauses, circuit breakers and pending work, in one statement for all channels.

use std::time::Duration;

use crate::availability::snapshot::{AvailabilitySnapshot, availability_query};
use crate::receipt::uptime::MAX_UPTIME_GAP;
use crate::{Ledger, LedgerError, seconds};
use nuncio_domain::event::Destination;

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
    /// The destinations with events that are new, or due for a retry.
    pub events: Vec<Destination>,
}

impl Ledger {
    /// Reads everything that a process must learn within a second. Takes no locks.
    pub async fn poll(
        &self,
        channels: &[PolledChannel<'_>],
        destinations: &[Destination],
    ) -> Result<(AvailabilitySnapshot, PendingWork), LedgerError> {
        let wants = |check| Vec::from_iter(channels.iter().map(|it| it.streams == check));
        // Unlike `exists`, `order by` keeps to the indexes even if one channel has most of the table.
        // Reading the arrays through subqueries keeps the plan cached: see `schema::session`.
        let query = availability_query!(
            "poll",
            {
                "channels": "text[]" = &Vec::from_iter(channels.iter().map(|it| it.name)) as &[&str],
                "checks_due_streams": "bool[]" = &wants(StreamCheck::Due),
                "checks_leftovers": "bool[]" = &wants(StreamCheck::Leftovers),
                "resend_timers": "float8[]" = &Vec::from_iter(channels.iter().map(|it| it.resend_timer.map(seconds))) as _,
                "max_uptime_gap": "float8" = seconds(MAX_UPTIME_GAP),
                "destinations": "text[]" = &Vec::from_iter(destinations.iter().map(Destination::as_str)) as &[&str],
            },
            r#",
            -- `is true` rules out `entry_phase`, through which each channel would read every scheduled row.
            array(select c.name from unnest((select arg.channels)) c(name)
                where (select true from entry where channel = c.name and due_at <= now() and (phase = 'queued') is true
                    order by due_at limit 1)) as "due_rows!",
            array(select c.name
                from unnest((select arg.channels), (select arg.checks_due_streams), (select arg.checks_leftovers))
                    c(name, checks_due, checks_leftovers)
                where case when c.checks_due then
                    (select true from stream where channel = c.name and look_at <= now() order by look_at limit 1)
                when c.checks_leftovers then
                    (select true from stream where channel = c.name and look_at is not null order by look_at limit 1)
                    or (select true from entry where channel = c.name and waits_since is not null order by stream, seq limit 1)
                end) as "streams!",
            exists (select from unnest((select arg.channels), (select arg.resend_timers)) c(name, timer)
                where (select true from provider_request where channel = c.name and due_at <= now() order by due_at limit 1)
                    or (select true from provider_message
                        where at between now() - make_interval(secs => c.timer + arg.max_uptime_gap)
                            and now() - make_interval(secs => c.timer)
                        order by at limit 1)) as "has_resends!",
            (select true from receipt where look_at <= now() order by look_at limit 1) is true as "has_receipts!",
            array(select d.name from unnest((select arg.destinations)) d(name)
                where (select true from event where destination = d.name order by id limit 1)
                    or (select true from recipient_event where destination = d.name order by id limit 1)
                    or (select true from queued_event where destination = d.name and due_at <= now()
                        order by due_at limit 1)) as "events!"
            "#
        );
        let row = self.fetch_one(query).await?;
        let work = PendingWork {
            due_rows: row.due_rows,
            streams: row.streams,
            has_resends: row.has_resends,
            has_receipts: row.has_receipts,
            events: row
                .events
                .iter()
                .filter_map(|name| Destination::from_name(name))
                .collect(),
        };
        let availability = AvailabilitySnapshot::from_records(
            row.now,
            row.breakers,
            row.pauses,
            row.blocks,
            row.routes,
            row.failing,
        );
        Ok((availability, work))
    }
}
