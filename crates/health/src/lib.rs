//! Finds out what is wrong, and says what to do about it. It may depend on `nuncio-ops` and the crates below it.
//!
//! | module | job |
//! |---|---|
//! | [`status`] | reads a snapshot of the ledger and the queues |
//! | [`findings`] | judges the snapshot: one file for each subject, with its thresholds, wording and steps. Start here |
//! | [`lifecycle`] | turns the evaluations of all processes into stored incidents, and logs their changes |
//! | [`alerts`] | posts that log to each destination |
//! | [`incident`], [`causes`], [`finding_history`] | describe current and past incidents |
//! | [`step`], [`next_step`], [`remedy`], [`ack`] | what an operator should do, or has done |
//! | [`list`], [`explain`], [`export`], [`overdue`], [`stopped`], [`workers`] | reports on notifications and processes |
//!
//! # The lifecycle
//!
//! A *finding* is one rule that applies, such as `parked` on one channel. An *incident* is one cause, and its *members*
//! are the findings that the cause explains, each with its own dates. Every confirmed finding is a member. A finding
//! that has no wider cause is the only member of its own incident.
//!
//! Every process evaluates the rules every 15 to 60 seconds, and there is no leader. Each takes a lock, loads the open
//! records, advances the findings and then their incidents, and stores both with their changes in one transaction.
//! Stored times come from the database's clock.
//!
//! ## States and transitions
//!
//! Findings and incidents share one state machine, `lifecycle/machine.rs`:
//!
//! ```text
//!                  began              ended, expired
//!   unconfirmed ----------> open --------------------> closed
//!        |                 |    ^
//!        v                 +----+
//!    discarded      escalated, downgraded, began again
//! ```
//!
//! | transition | evidence | delay | why it waits |
//! |---|---|---|---|
//! | began | it is seen again | 30 s | a restart or a reconnect takes less |
//! | discarded | it is gone before it began | 30 s | one evaluation may miss it |
//! | escalated | any process sees it as critical | none | |
//! | downgraded | no process sees it as critical | 5 min | a level that flaps must not page each time |
//! | ended | it is known to be over | 5 min | the same, and a provider may fail again |
//! | expired | no process can tell whether it is over | 1 day | a process that could tell may only be down |
//! | began again | it has news, such as a later gap | none | |
//!
//! A closed record is dated from the start of the delay. The subjects differ only in their evidence:
//!
//! - **A finding** is over only if a process that has read its sources no longer sees it. Processes have different
//!   channels and roles, so the silence of the others proves nothing.
//! - **An incident** opens with its first member, and has the level of its most urgent one. The members have already
//!   waited, so it does not wait again. Without a fault, it also closes with its member.
//! - **The incident of a fault**, such as a provider's outage, keeps its highest level, and is over only when its
//!   recovery is proven. A provider proves it by accepting a message. If another cause replaces its own, the new
//!   incident waits for that proof instead. If a route's failures merely become too old for the rates, its incident
//!   expires after 5 minutes.
//! - **Messages in doubt** are mostly settled without an operator, so their incident is logged only once it needs one.
//!   It can last for weeks, and so it is the one fault that is downgraded.
//!
//! ## A timeline
//!
//! Twilio fails for 20 minutes, and one message is parked. A chat gets the incident's changes, and a webhook without
//! `format` gets those of the findings.
//!
//! | time | what happens | findings | incidents |
//! |---|---|---|---|
//! | 10:00:00 | Twilio answers 502 | | |
//! | 10:01:00 | a process sees `provider_unavailable` | unconfirmed | |
//! | 10:01:30 | it is seen again | began, as a warning | Twilio's began, dated 10:00:00 |
//! | 10:04:00 | it is critical, and `parked` appears | escalated | escalated |
//! | 10:04:30 | `parked` is seen again | `parked` began | it joins Twilio's, without a post |
//! | 10:20:00 | Twilio accepts a message, and its finding is gone | | the recovery is proven |
//! | 10:25:00 | nothing has failed for 5 minutes | `provider_unavailable` ended | Twilio's ended, dated 10:20:00 |
//!
//! `parked` is still open at 10:25, and gets a new incident. The post about Twilio's end names it, so that warning is
//! not posted again.
//!
//! ## The log and the posts
//!
//! Each change is one row of `incident_change`, about an incident or a finding. An incident's change is left out if the
//! post of another incident covers the same cause. A destination's format selects the kind of entry and renders it, and
//! its level omits the entries of subjects that have never been that urgent.
//!
//! One [poster](alerts::poster) serves all destinations. It leases an entry for a minute, posts it, and then marks it as
//! posted, so a crash can repeat a post but cannot lose it. A failed post is retried after 5 seconds, then at doubling
//! intervals up to 5 minutes, until the entry is an hour old. The later entries of its subject wait for it, and those of
//! other subjects go first.
//!
//! A process that cannot use the ledger cannot store that finding either. It runs the same state machine
//! [in memory](lifecycle::local), and a second poster serves the destinations from a [local log](alerts::local_log).
//! Once the database is back, the outage is stored as an incident.

pub mod ack;
pub mod alerts;
pub mod causes;
pub mod explain;
pub mod export;
pub mod finding_history;
pub mod findings;
pub mod incident;
pub mod lifecycle;
pub mod list;
pub mod next_step;
pub mod overdue;
pub mod remedy;
pub mod status;
pub mod step;
pub mod stopped;
pub mod workers;
