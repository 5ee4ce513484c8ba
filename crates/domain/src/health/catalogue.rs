//! Every finding, defined once. The console, the CLI, the chat and `deploy/alerts.yaml` derive the rest from its entry.

use std::fmt;

use serde::{Serialize, Serializer};

use self::Input::{DeadLetterQueue, Events, Queues, Sending, Statistics};
use super::urgency::Urgency::{self, ByCount, ByRule, Critical, Warning};
use crate::send::outcome::codes;

/// The attributes of a finding.
#[derive(Clone, Copy, Debug)]
pub struct Definition {
    /// What is wrong, without names or counts.
    pub title: &'static str,
    /// One imperative sentence that says how to end it. `{channel}`, `{provider}` and `{outbox}` stand for those of
    /// the finding. [`super::remedy`] has more specific ones for the causes of incidents.
    pub remedy: &'static str,
    /// The link to its task.
    pub runbook: &'static str,
    pub urgency: Urgency,
    /// What a process must have read to lower or end it, besides its channel, provider and outbox.
    pub inputs: &'static [Input],
    /// It is about the past, or about a restriction that may be intended. Any other ends with the state that it describes.
    pub is_acknowledgeable: bool,
    /// `None` if it has no alert, or a handwritten one that also reads other metrics.
    pub alert: Option<AlertRule>,
    /// Replaces `alert` while the finding is critical.
    pub critical_alert: Option<AlertRule>,
}

/// The kind of a [`Source`](super::history::Source) that not every evaluation has.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Input {
    /// A process misses the finding, or rates it lower, if it does not measure the queues.
    Queues,
    DeadLetterQueue,
    /// The finding fades when statistics are no longer collected.
    Statistics,
    /// A pause, an outage or an exhausted budget can hide the finding.
    Sending,
    /// The configuration of events.
    Events,
}

/// A generated Prometheus alert that restates a finding.
#[derive(Clone, Copy, Debug)]
pub struct AlertRule {
    pub name: &'static str,
    /// How long the finding must last before the alert fires.
    pub delay_minutes: u8,
}

macro_rules! catalogue {
    ($($(#[$doc:meta])* $code:ident = $name:literal => $definition:expr,)*) => {
        codes! {
            /// What a finding is about. Findings of one level are listed in this order.
            FindingCode { $($(#[$doc])* $code = $name,)* }
        }

        impl FindingCode {
            /// Its entry in the catalogue.
            #[must_use]
            pub const fn definition(self) -> Definition {
                match self { $(Self::$code => $definition,)* }
            }
        }
    };
}

catalogue! {
    /// The database accepts no writes.
    DatabaseReadOnly = "database_read_only" =>
        define(Critical, "The database is read-only", "runbook.md#task-the-database-is-misconfigured")
        .remedy("Free disk space on the database server, or point `database.url` at the primary."),
    /// Several schemas on the search path hold a ledger.
    SecondLedger = "second_ledger" =>
        define(Critical, "There is more than one ledger", "runbook.md#task-there-are-two-ledgers")
        .alert("NuncioDatabaseMisconfigured", 5)
        .remedy("Stop all processes, and set the database role's `search_path` to the one ledger that you keep."),
    /// `synchronous_commit` is too low, and a pooler prevents raising it.
    CommitsNotDurable = "commits_not_durable" =>
        define(Critical, "Commits are not durable", "runbook.md#task-the-database-is-misconfigured")
        .alert("NuncioDatabaseMisconfigured", 5)
        .remedy("Raise `synchronous_commit` for nuncio's database role, and make the pooler reconnect."),
    /// Sequences generate ids that are taken.
    SequencesBehind = "sequences_behind" =>
        define(Critical, "Sequences are behind their tables", "runbook.md#task-the-database-is-misconfigured")
        .alert("NuncioDatabaseMisconfigured", 5)
        .remedy("Migrate the database as the schema's owner, which advances the sequences."),
    /// Events are configured, but their triggers are missing.
    EventsNotRecorded = "events_not_recorded" =>
        define(Critical, "Events are not recorded", "runbook.md#task-the-database-is-misconfigured")
        .reads(&[Events]).alert("NuncioDatabaseMisconfigured", 5)
        .remedy("Migrate the database as the schema's owner, with the configuration that has the events."),
    /// Notifications are parked for an operator's decision.
    Parked = "parked" => define(ByCount, "Notifications are parked", "runbook.md#task-settle-a-parked-notification")
        // A receipt may still settle them within minutes.
        .alert("NuncioParked", 15).critical_alert("NuncioManyParked", 1)
        .remedy("Find out whether the parked messages were sent, and then mark them as sent, resend them or close them."),
    /// A provider's requests keep failing, its circuit breaker is open, or it is rate limiting requests.
    ProviderUnavailable = "provider_unavailable" =>
        define(ByRule, "A provider is unavailable", "runbook.md#task-a-provider-is-unavailable")
        .reads(&[Queues])
        .remedy("Correct your account, credentials or connection at {provider}, or add a spare provider if it has an outage."),
    /// A channel sends nothing, while its requests keep failing or [many people's messages](super::failing_channel) do.
    ChannelFailing = "channel_failing" =>
        define(Critical, "Messages keep failing", "runbook.md#task-a-channel-sends-nothing")
        .reads(&[Queues, Sending, Statistics]).acknowledgeable()
        .remedy("Correct what stops the messages of {channel}, in your application, nuncio's configuration or the provider's account."),
    /// Channels prefer a spare to a provider whose requests end in doubt, or to its route to a country or domain.
    ProviderAvoided = "provider_avoided" =>
        define(Warning, "A provider is avoided", "runbook.md#task-a-provider-is-unavailable")
        // A provider that recovers at once is used again within a quarter of an hour.
        .alert("NuncioProviderAvoided", 15)
        .remedy("Ask {provider} to repair the fault, or register your sender for that destination, and only then use it again."),
    /// The processes of one host keep crashing.
    CrashLoop = "crash_loop" => define(Critical, "A worker is crash-looping", "runbook.md#task-a-worker-is-crash-looping")
        .remedy("Stop the worker on that host, and fix what kills it: see its log, its memory limit and its liveness probe."),
    /// A channel is held, because the opt-outs of its former category would no longer stop anything.
    CategoryRenamed = "category_renamed" =>
        define(Critical, "A channel's category has changed", "runbook.md#task-a-category-was-renamed")
        .acknowledgeable().alert("NuncioCategoryRenamed", 0)
        .remedy("Give {channel} its former category again, or acknowledge the change if it may send to those who opted out of that category."),
    /// A provider's log has messages that the ledger says were certainly not sent.
    BrokenGuarantee = "broken_guarantee" =>
        define(Critical, "Messages recorded as not sent were sent", "runbook.md#task-the-log-or-the-bill-differs-from-the-ledger")
        .acknowledgeable().alert("NuncioBrokenGuarantee", 0)
        .remedy("Correct the response rule that took these messages as not sent by {provider}, or report a bug if the provider is built in, unless a restore lost an operator's resend of them."),
    /// A provider's log does not show messages that it accepted, so it cannot settle doubt.
    LogUnreliable = "log_unreliable" =>
        define(Critical, "A log lacks accepted messages", "runbook.md#task-a-log-does-not-show-accepted-messages")
        .alert("NuncioLogUnreliable", 0)
        .remedy("Point the lookup of {provider} at the account that sends, or correct its `settle` or `retention`."),
    /// An outbox cannot be read, wholly or in part.
    OutboxUnreadable = "outbox_unreadable" =>
        define(ByRule, "An outbox cannot be read", "runbook.md#task-an-outbox-is-not-relayed")
        // A failover of the application's database takes less than 5 minutes.
        .alert("NuncioOutboxNotRelayed", 5)
        .remedy("Give a process with the role `outbox` access to {outbox}: correct its URL, its schema or the table's privileges."),
    /// Rows have waited too long in an outbox.
    OutboxDelayed = "outbox_delayed" => define(Critical, "An outbox is delayed", "runbook.md#task-an-outbox-is-not-relayed")
        .alert("NuncioOutboxNotRelayed", 5)
        .remedy("End what slows the relay of {outbox}: a lock on its table, a trigger that prevents deletes, or a slow ledger."),
    /// A high share of sent messages is reported undelivered.
    Undelivered = "undelivered" =>
        define(ByRule, "Messages are undelivered", "runbook.md#task-messages-are-not-being-delivered")
        .reads(&[Statistics]).acknowledgeable().alert("NuncioUndelivered", 2)
        .remedy("Ask {provider} to repair its delivery, and quote the error code of the undelivered messages."),
    /// Delivery resends wait for an account, a pause or a limit.
    ResendsWaiting = "resends_waiting" =>
        define(ByRule, "Undelivered messages wait to be resent", "runbook.md#task-resends-are-waiting")
        .alert("NuncioResendsWaiting", 2)
        .remedy("End what the resends on {channel} wait for: add credit, resume the channel, raise its limit or start a worker."),
    /// A route that usually confirms deliveries promptly does not.
    LateDelivery = "late_delivery" => define(Warning, "Delivery is late", "runbook.md#task-delivery-is-late")
        .acknowledgeable().alert("NuncioLateDelivery", 5)
        .remedy("Send yourself a message on this route, and report the delay to {provider}, or repair its receipts if the message is prompt."),
    /// Mail servers keep deferring a high share of emails.
    Deferred = "deferred" =>
        define(ByRule, "Emails are deferred", "runbook.md#task-a-mailbox-provider-defers-or-bounces-email")
        .reads(&[Statistics]).acknowledgeable().alert("NuncioDeferred", 2)
        .remedy("Pause bulk email, and correct the SPF, DKIM and DMARC records of your sender's domain."),
    /// A channel sends to a range of consecutive numbers.
    Pumping = "pumping" => define(ByRule, "SMS pumping is likely", "runbook.md#task-sms-pumping")
        .reads(&[Statistics]).acknowledgeable().alert("NuncioSmsPumping", 0)
        .remedy("Block the range of numbers, unless they belong to your users."),
    /// One recipient was sent the same message many times, under different keys.
    RepeatedMessages = "repeated_messages" =>
        define(Warning, "One person keeps getting the same message", "runbook.md#task-a-producer-repeats-a-message")
        .acknowledgeable().alert("NuncioRepeatedMessages", 0)
        .remedy("Stop the producer that repeats the message, and make it derive each key from its event."),
    /// A provider refuses most messages.
    Refusals = "refusals" => define(ByRule, "A provider refuses messages", "runbook.md#task-most-messages-are-refused")
        .reads(&[Statistics]).acknowledgeable().alert("NuncioRefusals", 2).critical_alert("NuncioMostRefused", 2)
        .remedy("Correct what {provider} names in its refusals, such as the `from` of the channel or its messages, or a country that your account has not enabled."),
    /// A channel has used most or all of its budget.
    Budget = "budget" => define(ByRule, "A budget is running out", "runbook.md#task-a-budget-is-running-out")
        .alert("NuncioBudget", 1)
        .remedy("Check that the traffic on {channel} is real, and then raise its `budget` and restart the workers."),
    /// Waiting messages will expire before they can be sent.
    BacklogExpiring = "backlog_expiring" =>
        define(ByRule, "Waiting messages will expire", "runbook.md#task-a-backlog-will-expire")
        .reads(&[Queues]).alert("NuncioBacklogExpiring", 2)
        .remedy("Get {channel} sending before its messages expire: resume it, repair its provider, start a worker or raise its limit."),
    /// The hard bounce rate endangers the account.
    Bounces = "bounces" => define(ByRule, "Many emails bounce", "runbook.md#task-bounces-or-complaints-are-high")
        .reads(&[Statistics]).acknowledgeable().alert("NuncioReputationAtRisk", 5)
        .remedy("Stop sending to the list that bounces, and verify addresses before you use them."),
    /// The spam complaint rate endangers the account.
    Complaints = "complaints" =>
        define(ByRule, "Many emails are reported as spam", "runbook.md#task-bounces-or-complaints-are-high")
        .reads(&[Statistics]).acknowledgeable().alert("NuncioReputationAtRisk", 5)
        .remedy("Stop the emails that people report as spam, and send only to those who asked for them."),
    /// Receipts fail authentication, and no valid ones arrive.
    ReceiptsRejected = "receipts_rejected" =>
        define(Warning, "Receipts are rejected", "runbook.md#task-receipts-are-missing")
        .reads(&[Statistics]).acknowledgeable().alert("NuncioReceiptsRejected", 5)
        .remedy("Give nuncio the receipt secret and URL that are set at {provider}, and restart it."),
    /// Callbacks arrived for a provider that was renamed or removed.
    LostCallbacks = "lost_callbacks" =>
        define(Warning, "Callbacks use an old provider name", "runbook.md#task-rename-a-channel-or-provider")
        .acknowledgeable().alert("NuncioReceiptsRejected", 5)
        .remedy("Change the callback URLs of {provider} to its new name, or restore the old name, and then import its opt-outs."),
    /// A provider posts no receipts, although it used to or is configured to.
    ReceiptsStopped = "receipts_stopped" => define(Warning, "Receipts are missing", "runbook.md#task-receipts-were-lost")
        .reads(&[Statistics]).acknowledgeable().alert("NuncioReceiptsStopped", 5)
        .remedy("Correct the receipt URL in the settings of {provider}, or the proxy in front of nuncio."),
    /// A provider's log and the ledger differ in another way.
    LogDiscrepancies = "log_discrepancies" =>
        define(Warning, "A log differs from the ledger", "runbook.md#task-the-log-or-the-bill-differs-from-the-ledger")
        .acknowledgeable().alert("NuncioLogDiscrepancies", 0)
        .remedy("Find the cause of each difference; if messages are only in the log, add your other applications' senders to `other_senders` of {provider}, or else replace its key."),
    /// Continuous reconciliation has not finished a run for too long.
    ReconcileStale = "reconcile_stale" =>
        define(Warning, "Reconciliation is overdue", "runbook.md#task-continuous-reconciliation-is-failing")
        // The first run can take a while.
        .alert("NuncioReconciliationFailing", 30)
        .remedy("Start a process that has the role `resolver`, and `reconcile_every` for {provider}."),
    /// The last continuous reconciliation could not compare its whole period.
    ReconcileIncomplete = "reconcile_incomplete" =>
        define(Warning, "Reconciliation is incomplete", "runbook.md#task-continuous-reconciliation-is-failing")
        // The next run repeats a failed one.
        .alert("NuncioReconciliationFailing", 30)
        .remedy("Remove the obstacle that the reconciliation reports, usually by letting the credentials of {provider} read its log."),
    /// No process has collected statistics recently, so the rates are unknown.
    StatsStale = "stats_stale" => define(Warning, "Statistics are stale", "runbook.md#task-statistics-are-stale")
        // After downtime, the collector needs a few minutes to catch up.
        .alert("NuncioStatsStale", 15)
        .remedy("Start a process if none runs, or else migrate the database as the schema's owner."),
    /// RabbitMQ cannot be queried.
    BrokerUnreachable = "broker_unreachable" =>
        define(Critical, "RabbitMQ is unreachable", "runbook.md#task-the-broker-is-unreachable")
        .reads(&[Queues])
        .remedy("Start RabbitMQ, or correct `broker.url` or the network in between."),
    /// A memory or disk alarm blocks RabbitMQ's publishers.
    BrokerBlocked = "broker_blocked" =>
        define(Critical, "RabbitMQ blocks publishing", "runbook.md#task-the-broker-blocks-publishing")
        .reads(&[Queues]).alert("NuncioBrokerBlocked", 2)
        .remedy("Free memory or disk space on the RabbitMQ node that has the alarm."),
    /// A queue or exchange is missing or unusable, and nuncio cannot declare it.
    TopologyBroken = "topology_broken" =>
        define(Critical, "A queue or exchange is unusable", "runbook.md#task-a-queue-or-exchange-is-missing")
        .reads(&[Queues]).alert("NuncioTopologyBroken", 2)
        .remedy("Create the queue or exchange that the check names, or change nuncio's configuration to match the existing one."),
    /// A running worker had to create a queue or exchange again.
    TopologyRecreated = "topology_recreated" =>
        define(Warning, "A queue or exchange was recreated", "runbook.md#task-a-queue-or-exchange-is-missing")
        .acknowledgeable().alert("NuncioTopologyRecreated", 0)
        .remedy("Publish the lost messages again under the same keys, and remove what deleted the queue or exchange."),
    /// A queue has more consumers than this ledger has workers.
    ForeignConsumers = "foreign_consumers" =>
        define(Warning, "Another program reads a queue", "runbook.md#task-another-program-reads-a-queue")
        .reads(&[Queues]).acknowledgeable().alert("NuncioForeignConsumers", 0)
        .remedy("Stop the other consumer of the queue of {channel}, or give it a queue of its own."),
    /// The next message in a queue cannot be parsed, and closes the connection of each worker that receives it.
    QueueBlocked = "queue_blocked" =>
        define(Critical, "An unreadable message blocks a queue", "runbook.md#task-a-worker-is-not-ready")
        .reads(&[Queues, Sending]).alert("NuncioQueueBlocked", 5)
        .remedy("Give the queue of {channel} a RabbitMQ policy with a `delivery-limit`, and make its producers write properties such as `correlation_id` in UTF-8."),
    /// Messages wait, and no worker is running or consumes their queue.
    NoWorker = "no_worker" => define(Critical, "Messages wait for a worker", "runbook.md#task-a-worker-is-not-ready")
        .reads(&[Queues, Sending]).alert("NuncioOverdue", 5)
        .remedy("Start a worker that has {channel} in its configuration, with `nuncio run`."),
    /// Notifications have been due for too long, or messages will wait too long in RabbitMQ.
    Overdue = "overdue" => define(ByRule, "Messages are overdue", "runbook.md#task-a-backlog-drains-slowly")
        .reads(&[Queues, Sending]).alert("NuncioOverdue", 5)
        .remedy("Raise the `rate` or `concurrency` that limits {channel}, or start more workers."),
    /// Notifications have been failing and waiting for retries for too long.
    Retrying = "retrying" =>
        define(Warning, "Messages keep being retried", "runbook.md#task-messages-are-retried-or-end-unsent")
        .reads(&[Sending]).alert("NuncioUnsent", 15)
        .remedy("Correct the error that the provider returns for the messages on {channel}, or add a spare provider."),
    /// Notifications are in doubt, and no resolver checks them.
    ResolverStalled = "resolver_stalled" =>
        define(Critical, "The resolver is stalled", "runbook.md#task-the-resolver-is-stalled")
        .alert("NuncioResolverStandsStill", 5)
        .remedy("Start a process with the role `resolver`."),
    /// Many notifications are in doubt, or some have been for long.
    InDoubt = "in_doubt" => define(Warning, "Notifications are in doubt", "runbook.md#task-why-is-it-still-in-doubt")
        .remedy("Wait for the resolver, or decide from the provider's log if the messages cannot wait."),
    /// A restore, failover or move has left a [gap](super::gap) that is unacknowledged, or that holds messages.
    LedgerGap = "ledger_gap" => define(Warning, "The ledger has a gap", "runbook.md#task-the-ledger-was-restored")
        .acknowledgeable().alert("NuncioHeldByGap", 5)
        .remedy("Repeat the gap's opt-outs and cancellations, publish its messages again, send the rest, and then acknowledge it."),
    /// A provider's log cannot be searched.
    LookupsFailing = "lookups_failing" =>
        define(Warning, "A log cannot be searched", "runbook.md#task-why-is-it-still-in-doubt")
        .alert("NuncioLookupsFailing", 5)
        .remedy("Let the credentials of {provider} read its log, or wait if it has an outage."),
    /// A provider without recent messages rejects its credentials.
    CredentialsRejected = "credentials_rejected" =>
        define(Warning, "Credentials are rejected", "runbook.md#task-rotate-a-key")
        .alert("NuncioCredentialsRejected", 5)
        .remedy("Replace the token or key of {provider}, and restart the workers."),
    /// The vendor says that an account reaches no customer, as in a sandbox.
    AccountRestricted = "account_restricted" =>
        define(Warning, "An account is restricted", "runbook.md#task-most-messages-are-refused")
        .acknowledgeable().alert("NuncioAccountRestricted", 5)
        .remedy("Ask {provider} to lift the restriction of your account, or acknowledge it if it is intended."),
    /// No request can be built for accepted notifications.
    Unrenderable = "unrenderable" =>
        define(ByCount, "Requests cannot be built", "runbook.md#task-no-request-can-be-built-for-messages")
        .alert("NuncioNoRequestBuilt", 0)
        .remedy("Give the missing field a default in the request template of {provider}, and restart the workers."),
    /// Open notifications belong to a channel or provider that is not configured.
    NotConfigured = "not_configured" =>
        define(Critical, "A channel or provider is not configured", "runbook.md#task-a-channel-or-provider-is-not-configured-any-more")
        .remedy("Put the removed channel or provider back into the configuration, or cancel its messages."),
    /// A channel's dead-letter queue has messages.
    DeadLetters = "dead_letters" =>
        define(ByCount, "Messages are dead-lettered", "runbook.md#task-messages-in-a-dead-letter-queue")
        .reads(&[DeadLetterQueue]).alert("NuncioDeadLetters", 5)
        .remedy("Remove the limit or the fault that dead-lettered the messages, and then move them back."),
    /// A blocked range or `regions` suppresses messages, or `per_recipient` those of an at-least-once channel.
    Dropped = "dropped" => define(Warning, "A limit or block dropped messages", "runbook.md#task-a-limit-drops-messages")
        .reads(&[Statistics]).acknowledgeable().alert("NuncioDropped", 0)
        .remedy("Relax the limit or block on {channel} if the messages were wanted, and then resend them."),
    /// Too many notifications were lost: see [`super::balance`].
    Unsent = "unsent" => define(Warning, "Messages ended unsent", "runbook.md#task-messages-are-retried-or-end-unsent")
        .reads(&[Statistics]).acknowledgeable().alert("NuncioUnsent", 15)
        .remedy("Fix what lost the messages on {channel}, then resend the failed ones, and publish the expired ones under new keys."),
    /// A pause has held a channel's messages for an hour.
    LongPause = "long_pause" => define(Warning, "A long pause holds messages", "runbook.md#task-pause-a-channel")
        .reads(&[Queues]).alert("NuncioLongPause", 0)
        .remedy("Resume sending on {channel}, or cancel the messages that it holds."),
    /// A regular channel has stopped sending: see [`super::silence`].
    Silent = "silent" => define(Warning, "A channel is silent", "runbook.md#task-a-channel-is-silent")
        .reads(&[Statistics]).acknowledgeable().alert("NuncioSilent", 5)
        .remedy("Repair the application or the setting that keeps {channel} from sending, or acknowledge the silence if you expect it."),
    /// An operator has paused a channel or provider.
    Paused = "paused" => define(Warning, "Sending is paused", "runbook.md#task-pause-a-channel")
        .remedy("Resume sending once the pause is no longer needed."),
    /// Messages are in quarantine.
    Quarantined = "quarantined" => define(ByRule, "Messages are quarantined", "runbook.md#task-messages-in-quarantine")
        .acknowledgeable().critical_alert("NuncioMostQuarantined", 2)
        .remedy("Correct the cause that the quarantine names, in your application, a template or nuncio's configuration, and then release the messages or publish them again."),
    /// Many messages were refused over HTTP or SMTP.
    IntakeRefused = "intake_refused" =>
        define(ByRule, "Messages were refused at intake", "runbook.md#task-messages-are-refused-at-intake")
        .acknowledgeable().alert("NuncioIntakeRefused", 0)
        .remedy("Fix what nuncio's log reports as `refused at intake` or `dropped recipients`, and send again only to those who were left out."),
    /// Requests for a channel get 401, and it accepts nothing. A stranger can cause this, so it is never critical.
    TokenRejected = "token_rejected" =>
        define(Warning, "An application's token is rejected", "runbook.md#task-messages-are-refused-at-intake")
        .reads(&[Statistics]).alert("NuncioTokenRejected", 0)
        .remedy("Give the application that posts to {channel} a token that nuncio's configuration has, unless the requests come from a stranger."),
    /// A URL's file has a new Postgres login that keeps failing its test.
    LoginFailing = "login_failing" =>
        define(Warning, "A new database login keeps failing", "runbook.md#task-rotate-a-key")
        .alert("NuncioLoginFailing", 0)
        .remedy("Correct the new database user, or the login in the URL's file, before the previous user is deleted."),
    /// A destination does not accept events.
    EventsLate = "events_late" => define(Warning, "Events are late", "runbook.md#task-events-are-delayed")
        .remedy("Repair the webhook or exchange that does not accept events."),
    /// Notifications are kept for much longer than `retention.keep`.
    PruneOverdue = "prune_overdue" => define(Warning, "Pruning is overdue", "runbook.md#task-retention")
        .alert("NuncioPruneOverdue", 0)
        .remedy("Set `retention.prune_every`, or run `nuncio prune` daily."),
}

const fn define(urgency: Urgency, title: &'static str, runbook: &'static str) -> Definition {
    Definition {
        title,
        remedy: "",
        runbook,
        urgency,
        inputs: &[],
        is_acknowledgeable: false,
        alert: None,
        critical_alert: None,
    }
}

impl Definition {
    const fn remedy(mut self, sentence: &'static str) -> Self {
        self.remedy = sentence;
        self
    }

    const fn reads(mut self, inputs: &'static [Input]) -> Self {
        self.inputs = inputs;
        self
    }

    const fn acknowledgeable(mut self) -> Self {
        self.is_acknowledgeable = true;
        self
    }

    const fn alert(mut self, name: &'static str, delay_minutes: u8) -> Self {
        self.alert = Some(AlertRule {
            name,
            delay_minutes,
        });
        self
    }

    const fn critical_alert(mut self, name: &'static str, delay_minutes: u8) -> Self {
        self.critical_alert = Some(AlertRule {
            name,
            delay_minutes,
        });
        self
    }
}

impl Serialize for FindingCode {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        serializer.serialize_str(self.as_str())
    }
}
