//! The periodic tasks of `nuncio run`. A process runs only those that its roles and configuration need.
//!
//! Some tasks run only in the holder of a lease: of the processes that are configured for the task, the one that started
//! first. Another takes over within 5 s of its shutdown, or within 20 s of a crash. If processes have different settings
//! for a task, it runs once for each set of settings. The lease is a row in the database, so it works behind a pooler.
//! This query lists the running processes, oldest first, with the tasks whose lease they can hold:
//!
//! ```text
//! select host, pid, tasks from process
//! where stopped_at is null and seen_at > now() - interval '15 seconds' order by started_at;
//! ```

use std::time::Duration;

/// A periodic task.
#[derive(Debug)]
pub struct Task {
    pub name: &'static str,
    /// The usual pause between two passes.
    pub period: Duration,
    pub runner: Runner,
    /// Such tasks together hold at most half of the pool, which leaves the rest for messages and alerts. A pool of one
    /// connection is shared by everything.
    pub is_background: bool,
}

/// Which of the processes that are configured for a task run it.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Runner {
    /// All of them.
    Each,
    /// The holder of its lease. For a moment there may be two, which must be harmless.
    Holder,
    /// Whichever finds it due. The task's own rows keep the others out.
    First,
}

macro_rules! schedule {
    (@background) => { false };
    (@background background) => { true };
    ($($(#[doc = $doc:literal])+ $name:ident: $millis:literal ms, $runner:ident $(, $background:ident)?;)+) => {
        $($(#[doc = $doc])+
        pub const $name: Task = Task {
            name: stringify!($name),
            period: Duration::from_millis($millis),
            runner: Runner::$runner,
            is_background: schedule!(@background $($background)?),
        };)+
    };
}

schedule! {
    /// Reads pauses, blocks, circuit breakers and whether anything is due, in one statement. Half as often without the role
    /// `worker`.
    POLL: 500 ms, Each;
    /// Detects a restore, reads the database's clock and updates readiness.
    HEARTBEAT: 1_000 ms, Each;
    /// Records that the process runs, and renews its leases.
    PRESENCE: 5_000 ms, Each;
    /// Renews the holds of the channels whose category has changed, while there are any.
    CATEGORY_HOLDS: 2_000 ms, Each;
    /// Records which providers have accepted or failed requests, if there were any.
    PROVIDER_RESULTS: 1_000 ms, Each;
    /// Finds expired leases and settles doubt. `resolver.every` sets the period.
    RESOLVER: 5_000 ms, Each;
    /// Resends undelivered messages. Every second while the poll finds any that may be due.
    DELIVERY_RESENDS: 15_000 ms, Each;
    /// Follows a sample of recent messages, if there are any, to measure how their routes deliver.
    ROUTES: 5_000 ms, Each, background;
    /// Records that receipts can be taken. `resend.undelivered_after` may be this much late.
    RECEIPT_UPTIME: 5_000 ms, Each;
    /// Retries receipts that matched no message. Every second while the poll finds any that are due.
    UNMATCHED_RECEIPTS: 15_000 ms, Each;
    /// Records how many requests the API and the receipt listener refused, if any.
    REFUSED_REQUESTS: 5_000 ms, Each;
    /// Reads an outbox, in the application's database. Its `every` sets the period.
    OUTBOX: 200 ms, Each;
    /// Marks an outbox's rows of unknown channels, and deletes old rejected rows.
    OUTBOX_CLEANUP: 10_000 ms, Each;
    /// Sends the pending events of a destination. At once when the poll finds any, and every 0.25 s while more arrive.
    EVENTS: 15_000 ms, First;
    /// Posts pending alerts.
    ALERTS: 5_000 ms, First;
    /// Evaluates the health rules. Up to a minute if that is slow.
    HEALTH: 15_000 ms, Each, background;
    /// Searches recent notifications for identical messages to one recipient.
    REPEATED_MESSAGES: 20_000 ms, Holder, background;
    /// Counts open notifications and pending events for the metrics. Less often if that is slow.
    GAUGES: 5_000 ms, Each, background;
    /// Measures the broker's queues, and probes for its alarms.
    QUEUES: 15_000 ms, Each, background;
    /// Declares the queues and exchanges again, so that a deleted route is back within a minute.
    TOPOLOGY: 45_000 ms, Each;
    /// Collects the delivery statistics.
    STATISTICS: 5_000 ms, First, background;
    /// Compares a provider's log with the ledger, if `reconcile_every` is due.
    RECONCILIATION: 15_000 ms, First, background;
    /// Lists a provider's log and resends what it lacks, if `resend_absent` has a message to decide.
    ABSENT_RESENDS: 15_000 ms, First;
    /// Tests the credentials of an idle provider, if its last test was an hour ago.
    CREDENTIALS: 60_000 ms, First, background;
    /// Erases texts after `keep_content`. If that is under 30 minutes, the period is a sixtieth of it, and at least a second.
    EXPIRED_CONTENT: 30_000 ms, Holder, background;
    /// Erases replies after 30 days.
    EXPIRED_REPLIES: 600_000 ms, Holder, background;
    /// Closes parked notifications that have expired, on channels with `keep_content`.
    EXPIRED_PARKED: 10_000 ms, Holder, background;
    /// Closes parked notifications that a newer one has overtaken, on channels with `latest_only`.
    OVERTAKEN_PARKED: 10_000 ms, Holder, background;
    /// Completes the erasures that found a row locked, and those of earlier releases.
    ERASURE_BACKLOG: 10_000 ms, Holder, background;
    /// Deletes the expired counters of send limits.
    EXPIRED_COUNTERS: 60_000 ms, Holder, background;
    /// Deletes quarantined messages after `retention.quarantine`, and erases the bodies of expired codes there.
    QUARANTINE: 60_000 ms, Holder, background;
    /// Prunes the ledger, if `retention.prune_every` is due.
    PRUNING: 60_000 ms, Holder, background;
    /// Marks the process's request templates as in use, so that they are not pruned.
    TEMPLATES: 3_600_000 ms, Each, background;
    /// Applies changes of secret files. Needs no database.
    SECRETS: 1_000 ms, Each;
    /// Applies changes of the SMTP certificate. Needs no database.
    CERTIFICATE: 2_000 ms, Each;
}
