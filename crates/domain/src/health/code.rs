//! The code of each finding. Its rule and its wording are in `nuncio-health`.

use std::fmt;

use serde::{Serialize, Serializer};

use crate::send::outcome::codes;

codes! {
    /// What a finding is about. Findings of one level are listed in this order.
    FindingCode {
        /// The database accepts no writes.
        DatabaseReadOnly = "database_read_only",
        /// Several schemas on the search path hold a ledger.
        SecondLedger = "second_ledger",
        /// `synchronous_commit` is too low, and a pooler prevents raising it.
        CommitsNotDurable = "commits_not_durable",
        /// Sequences generate ids that are taken.
        SequencesBehind = "sequences_behind",
        /// Events are configured, but their triggers are missing.
        EventsNotRecorded = "events_not_recorded",
        /// Notifications are parked for an operator's decision.
        Parked = "parked",
        /// A provider's requests keep failing, its circuit breaker is open, or it is rate limiting requests.
        ProviderUnavailable = "provider_unavailable",
        /// A channel sends nothing, while its requests keep failing or many people's messages do.
        ChannelFailing = "channel_failing",
        /// Channels prefer a spare to a provider whose requests end in doubt, or to its route to a country or domain.
        ProviderAvoided = "provider_avoided",
        /// The processes of one host keep crashing.
        CrashLoop = "crash_loop",
        /// A channel is held, because the opt-outs of its former category would no longer stop anything.
        CategoryRenamed = "category_renamed",
        /// A provider's log has messages that the ledger says were certainly not sent.
        BrokenGuarantee = "broken_guarantee",
        /// A provider's log does not show messages that it accepted, so it cannot settle doubt.
        LogUnreliable = "log_unreliable",
        /// An outbox cannot be read, wholly or in part.
        OutboxUnreadable = "outbox_unreadable",
        /// Rows have waited too long in an outbox.
        OutboxDelayed = "outbox_delayed",
        /// A high share of sent messages is reported undelivered.
        Undelivered = "undelivered",
        /// Delivery resends wait for an account, a pause or a limit.
        ResendsWaiting = "resends_waiting",
        /// A route that usually confirms deliveries promptly does not.
        LateDelivery = "late_delivery",
        /// Mail servers keep deferring a high share of emails.
        Deferred = "deferred",
        /// A channel sends to a range of consecutive numbers.
        Pumping = "pumping",
        /// One recipient was sent the same message many times, under different keys.
        RepeatedMessages = "repeated_messages",
        /// A provider refuses most messages.
        Refusals = "refusals",
        /// A channel has used most or all of its budget.
        Budget = "budget",
        /// Waiting messages will expire before they can be sent.
        BacklogExpiring = "backlog_expiring",
        /// The hard bounce rate endangers the account.
        Bounces = "bounces",
        /// The spam complaint rate endangers the account.
        Complaints = "complaints",
        /// Receipts fail authentication, and no valid ones arrive.
        ReceiptsRejected = "receipts_rejected",
        /// Callbacks arrived for a provider that was renamed or removed.
        LostCallbacks = "lost_callbacks",
        /// A provider posts no receipts, although it used to or is configured to.
        ReceiptsStopped = "receipts_stopped",
        /// A provider's log and the ledger differ in another way.
        LogDiscrepancies = "log_discrepancies",
        /// Continuous reconciliation has not finished a run for too long.
        ReconcileStale = "reconcile_stale",
        /// The last continuous reconciliation could not compare its whole period.
        ReconcileIncomplete = "reconcile_incomplete",
        /// No process has collected statistics recently, so the rates are unknown.
        StatsStale = "stats_stale",
        /// RabbitMQ cannot be queried.
        BrokerUnreachable = "broker_unreachable",
        /// A memory or disk alarm blocks RabbitMQ's publishers.
        BrokerBlocked = "broker_blocked",
        /// A queue or exchange is missing or unusable, and nuncio cannot declare it.
        TopologyBroken = "topology_broken",
        /// A running worker had to create a queue or exchange again.
        TopologyRecreated = "topology_recreated",
        /// A queue has more consumers than this ledger has workers.
        ForeignConsumers = "foreign_consumers",
        /// The next message in a queue cannot be parsed, and closes the connection of each worker that receives it.
        QueueBlocked = "queue_blocked",
        /// Messages wait, and no worker is running or consumes their queue.
        NoWorker = "no_worker",
        /// Notifications have been due for too long, or messages will wait too long in RabbitMQ.
        Overdue = "overdue",
        /// Notifications have been failing and waiting for retries for too long.
        Retrying = "retrying",
        /// Notifications are in doubt, and no resolver checks them.
        ResolverStalled = "resolver_stalled",
        /// Many notifications are in doubt, or some have been for long.
        InDoubt = "in_doubt",
        /// A restore, failover or move has left a [gap](super::gap) that is unacknowledged, or that holds messages.
        LedgerGap = "ledger_gap",
        /// A provider's log cannot be searched.
        LookupsFailing = "lookups_failing",
        /// A provider without recent messages rejects its credentials.
        CredentialsRejected = "credentials_rejected",
        /// The vendor says that an account reaches no customer, as in a sandbox.
        AccountRestricted = "account_restricted",
        /// No request can be built for accepted notifications.
        Unrenderable = "unrenderable",
        /// Open notifications belong to a channel or provider that is not configured.
        NotConfigured = "not_configured",
        /// A channel's dead-letter queue has messages.
        DeadLetters = "dead_letters",
        /// A blocked range or `regions` suppresses messages, or `per_recipient` those of an at-least-once channel.
        Dropped = "dropped",
        /// Too many notifications were lost.
        Unsent = "unsent",
        /// A pause has held a channel's messages for an hour.
        LongPause = "long_pause",
        /// A regular channel has stopped sending.
        Silent = "silent",
        /// An operator has paused a channel or provider.
        Paused = "paused",
        /// Messages are in quarantine.
        Quarantined = "quarantined",
        /// Many messages were refused over HTTP or SMTP.
        IntakeRefused = "intake_refused",
        /// Requests for a channel get 401, and it accepts nothing. A stranger can cause this, so it is never critical.
        TokenRejected = "token_rejected",
        /// A URL's file has a new Postgres login that keeps failing its test.
        LoginFailing = "login_failing",
        /// A destination does not accept events.
        EventsLate = "events_late",
        /// Notifications are kept for much longer than `retention.keep`.
        PruneOverdue = "prune_overdue",
    }
}

impl Serialize for FindingCode {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        serializer.serialize_str(self.as_str())
    }
}
