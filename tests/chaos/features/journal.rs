//! What providers, the application and the operator saw on one channel. It survives restores.

use std::ops::Range;
use std::sync::{LazyLock, Mutex};
use std::time::Duration;

use chrono::{DateTime, TimeDelta, Utc};
use nuncio::domain::phase::Phase;
use serde::{Deserialize, Serialize};

/// Milliseconds; as a point in time, since the round started.
pub type Millis = i64;

pub const DAY: Millis = 86_400_000;

/// Something that happened to one notification, or to all of the channel.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum Fact {
    /// The application is about to submit it.
    Submitting,
    /// The broker, the API or the outbox has accepted it.
    Submitted,
    /// A later `send_at` was accepted in the same way.
    Rescheduled { to: Millis },
    /// Its row was first seen in the ledger. How soon a queue or an outbox is read is not promised.
    Stored,
    /// The ledger was first seen to have received that later `send_at`, in time or not.
    RescheduleStored,
    /// A request reached a provider, which `sent` a copy or did not.
    Request {
        provider: usize,
        generation: u32,
        sent: bool,
        is_new_scope: bool,
    },
    /// The response to the latest request does not say whether it was sent.
    LeftInDoubt,
    /// The provider refused its recipient, and only the log says so.
    RefusalLogged,
    /// The ledger was first seen to have a failed test of the provider's API.
    ApiDown,
    /// That API is about to work again.
    ApiReturning,
    /// The round has backdated the rows in doubt.
    TimeSkipped,
    /// The spare refused it for its account's limits.
    AccountLimit,
    /// Its first resend, or one after a recovery, was minutes away when the round skipped time.
    AwaitsEvidence,
    /// The provider will report the latest copy as undelivered.
    Undelivered,
    /// A receipt with a failure that allows a resend was acknowledged.
    FailureStored,
    /// The provider is about to report that its account had no credit for it.
    AccountBlamed,
    /// The provider is about to report the delivery of a copy that it accepted after such a failure.
    AccountRecovered,
    /// The operator is about to run `providers try`.
    Probing,
    /// The spare no longer refuses every request.
    SpareRecovered,
    /// The timer of `resend.undelivered_after` was seen to rest.
    TimerResting,
    /// The provider is about to post its first receipt.
    ReceiptsResuming,
    /// An event stated that it is undelivered.
    ReportedUndelivered,
    /// Something was acknowledged that forbids a delivery resend: a delivery, a filter's refusal or a late cancel.
    Concluded,
    /// A lookup by reference, in the right scope, did not show a copy that the log should have shown.
    Hidden,
    /// A reconciliation reported a discrepancy of this kind about it.
    Discrepancy(String),
    /// nuncio reported a log of the channel as unreliable.
    LogDistrusted,
    /// A request had another text than the one submitted.
    WrongContent,
    /// An event or a response stated this phase.
    Reported(Phase),
    /// A command or a response is about to come that may end it in this phase.
    MayEnd(Phase),
    /// A command reported it as stopped.
    Stopped,
    /// A bulk cancel that matches it reported that nothing was left, or a rule has cancelled its key.
    CampaignStopped,
    /// The ledger has the record of a cancel for it, and it is in this phase.
    CancelRecorded(Phase),
    /// A cancel of its key was acknowledged, but the ledger has no record of it.
    CancelUnrecorded,
    /// Its recipient's opt-out was acknowledged.
    OptedOut,
    /// Its recipient is about to opt in again.
    OptingIn,
    /// That was acknowledged.
    OptedIn,
    /// The operator is about to resend it while it is in doubt.
    Resending,
    /// The operator is about to resend it because it has failed, was suppressed or was not delivered.
    Reopening,
    /// That command has ended, with or without an effect.
    Reopened,
    /// The operator is about to run `forget` for its recipient.
    Forgetting,
    /// It was final when its recipient's erasure began, and that was acknowledged.
    Forgotten,
    /// The same for another recipient of its message, whom it must no longer show.
    OtherForgotten { recipient: usize },
    /// Workers are about to start with a daily budget that suffices.
    BudgetRaised,
    /// A pause of one provider, or of the channel, was acknowledged.
    Paused { provider: Option<usize> },
    /// The operator is about to end the pause.
    Resuming,
    /// A worker was frozen or disconnected, or the machine stalled, from `since` until now.
    Stalled { since: Millis },
    /// One of nuncio's statements has been running from `since` until now, or longer.
    SlowStatement { since: Millis },
    /// The ledger was replaced by a backup that was started at `backup`.
    Restored { backup: Millis },
    /// The restore removed its row.
    RowLost,
    /// Possible duplicates that the ledger had counted, and lost in the restore.
    LostCount(i32),
}

#[derive(Clone, Debug)]
pub struct Entry {
    pub at: Millis,
    /// The index of the message; `None` for all.
    pub message: Option<usize>,
    pub fact: Fact,
}

pub struct Journal {
    /// The clock starts when it is first read.
    start: LazyLock<DateTime<Utc>>,
    entries: Mutex<Vec<Entry>>,
}

impl Journal {
    pub fn new() -> Self {
        Self {
            start: LazyLock::new(Utc::now),
            entries: Mutex::default(),
        }
    }

    pub fn now(&self) -> Millis {
        self.offset(Utc::now())
    }

    pub fn offset(&self, time: DateTime<Utc>) -> Millis {
        (time - *self.start).num_milliseconds()
    }

    pub fn time(&self, at: Millis) -> DateTime<Utc> {
        *self.start + TimeDelta::milliseconds(at)
    }

    /// Schedules run by the clock, so that an action can meet a notification in any state.
    pub async fn sleep_until(&self, at: Millis) {
        let left = u64::try_from(at - self.now()).unwrap_or(0);
        tokio::time::sleep(Duration::from_millis(left)).await;
    }

    pub fn record(&self, message: impl Into<Option<usize>>, fact: Fact) {
        let mut entries = self.entries.lock().expect("not poisoned");
        entries.push(Entry {
            at: self.now(),
            message: message.into(),
            fact,
        });
    }

    pub fn record_each(&self, messages: &[usize], fact: &Fact) {
        for message in messages {
            self.record(*message, fact.clone());
        }
    }

    pub fn entries(&self) -> Vec<Entry> {
        self.entries.lock().expect("not poisoned").clone()
    }

    /// The entries that concern one message.
    pub fn timeline(&self, message: usize) -> Timeline {
        let entries = self.entries.lock().expect("not poisoned");
        let own = entries
            .iter()
            .filter(|entry| entry.message.is_none_or(|index| index == message));
        Timeline(own.map(|entry| (entry.at, entry.fact.clone())).collect())
    }
}

/// The facts about one message, oldest first.
#[derive(Default, Serialize, Deserialize)]
pub struct Timeline(pub Vec<(Millis, Fact)>);

impl Timeline {
    pub fn times(&self, matches: impl Fn(&Fact) -> bool) -> Vec<Millis> {
        let found = self.0.iter().filter(|(_, fact)| matches(fact));
        found.map(|(at, _)| *at).collect()
    }

    pub fn first(&self, fact: &Fact) -> Option<Millis> {
        self.times(|other| other == fact).first().copied()
    }

    /// When requests reached one provider, or any.
    pub fn requests(&self, only: Option<usize>) -> Vec<Millis> {
        self.times(|fact| {
            matches!(fact, Fact::Request { provider, .. } if only.is_none_or(|only| only == *provider))
        })
    }

    pub fn copies(&self) -> Vec<Millis> {
        self.times(|fact| matches!(fact, Fact::Request { sent: true, .. }))
    }

    pub fn restores(&self) -> Vec<Millis> {
        self.times(|fact| matches!(fact, Fact::Restored { .. }))
    }

    /// When a fact first occurred; `Millis::MAX` if it did not.
    pub fn first_or_never(&self, fact: &Fact) -> Millis {
        self.first(fact).unwrap_or(Millis::MAX)
    }

    /// When a restore lost what was written to the ledger at `written`; `Millis::MAX` if none did.
    pub fn lost_at(&self, written: Millis) -> Millis {
        let restores =
            self.times(|fact| matches!(fact, Fact::Restored { backup } if *backup <= written));
        restores
            .into_iter()
            .find(|at| *at >= written)
            .unwrap_or(Millis::MAX)
    }

    /// When the pause that was acknowledged at `paused` may have ended.
    pub fn pause_end(&self, paused: Millis) -> Millis {
        self.first_or_never(&Fact::Resuming)
            .min(self.lost_at(paused))
    }

    /// The length of a period without its stalls, which may overlap.
    pub fn running_time(&self, period: Range<Millis>) -> Millis {
        let stalls = self.0.iter().filter_map(|(at, fact)| {
            let Fact::Stalled { since } = fact else {
                return None;
            };
            Some((*since, period.end.min(*at)))
        });
        let mut stalls: Vec<_> = stalls.collect();
        stalls.sort_unstable();
        let (mut stalled, mut counted_until) = (0, period.start);
        for (start, end) in stalls {
            stalled += (end - start.max(counted_until)).max(0);
            counted_until = counted_until.max(end);
        }
        period.end - period.start - stalled
    }
}
