//! What one run of the model is about: a policy, a provider, the trouble that may happen, and
//! what is broken on purpose.
//!
//! Time goes in ticks. A request may take one tick, a claim lasts two, a log settles in two.

use std::fmt;
use std::time::Duration;

use nuncio::domain::breaker::Availability;
use nuncio::domain::capability::{Capability, Dedupe, Lookup, ReceiptSupport};
use nuncio::domain::policy::Policy;
use nuncio::domain::schedule::{Resends, Schedule};

/// One step of time.
pub const TICK: Duration = Duration::from_secs(60);
/// The request timeout.
pub const TIMEOUT: u8 = 1;
/// How long a claim, or a take-over, belongs to its owner.
pub const LEASE: u8 = 2;
/// What living workers have after the first look at an ended lease.
pub const MORE: u8 = 1;
/// The settle time of the log, as it is configured.
pub const SETTLE: u8 = 2;
/// After so many ticks of failing look-ups a row counts as undecidable.
pub const RESOLVE_WITHIN: u8 = 3;
/// How long a request may be on its way while its sender waits for the answer …
pub const ON_ITS_WAY: u8 = 2;
/// … and once the sender has given up.
pub const GIVEN_UP: u8 = 1;
/// How long an operator pauses the channel.
pub const PAUSE: u8 = 2;
/// How long the log hides a record.
pub const LAG: u8 = 1;
/// How much longer than its window the provider remembers a key: as long as a replay that was
/// begun in time can be on its way.
pub const GRACE: u8 = 2;

/// Every pause is one tick: what differs between them is of no matter to what may happen.
pub const SCHEDULE: Schedule = Schedule {
    first: TICK,
    longest: TICK,
    max_retry_after: TICK,
};

/// What the provider does with a key that it has seen.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Memory {
    Nothing,
    /// The first answer is given again, refusals and failures too.
    Replay,
    /// "I already have it."
    Tombstone,
}

/// What can be asked of the provider's log.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Log {
    Nothing,
    ByReference,
    ByRecipient,
}

/// How a log by reference breaks its promise.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum LogFault {
    /// It finds nothing at times, and may go blind or recover between two lookups.
    Blind,
    /// It lags beyond its settle time.
    Late,
    /// It drops records before its retention ends.
    Forgetful,
}

/// What has to be assumed about the world. Each has a counterexample without it.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Promise {
    /// The log shows every record within the settle time.
    LogSettles,
    /// A request has its effect within the settle time after its claim ended, or never.
    RequestLandsInTime,
    /// The provider remembers a key for the whole window.
    KeyRemembered,
    /// … and a little longer, for a replay that began within it and lands late.
    KeyOutlastsLateReplay,
    /// A repeated key is answered from memory, before anything else about the request is looked at.
    MemoryComesFirst,
    /// What the provider calls "not processed" was not processed.
    NotProcessedIsTrue,
    /// A record that fits recipient and time, and is no other notification's, is ours.
    RecordIsOurs,
}

/// A decision or a guard that is broken on purpose. See `teeth`.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Mutation {
    GuardWithoutAttempt,
    GuardWithoutPhase,
    TakeOverKeepsTheAttempt,
    RedeliveryClaimsAgain,
    AckBeforeTheClaim,
    NoLeaseCheck,
    NoLookAtTheEnd,
    TimeoutIsNotSent,
    RefusedInDoubtIsFailed,
    LostWorkerIsNotSent,
    OnlyKnownDoubtIsTakenOver,
    AbsentBeforeTheSettleTime,
    FailedLookUpIsAbsent,
    AbsentByRecipientIsProof,
    ReplayAfterTheWindow,
    ReplayOfChangedBytes,
    ReplayIsNotAnnounced,
    AgesOfTheTakeOver,
    NewerKeyEndsOlderDoubt,
    ExpiredInDoubtIsExpired,
    ResendUnderAtMostOnce,
    ResendIsNotCounted,
    ReplayAtAnotherProvider,
    PersonIgnoresTheVersion,
    AttemptsUsedUpInDoubtIsFailed,
    DueClaimMovesDoubt,
    ClosedInDoubtIsPassedOver,
    ResendsWithoutEnd,
    UnreadIsSentAgain,
    LateProofIsDropped,
    GapCoversOneKey,
    LostRowIsNew,
    ClaimSkipsTheGate,
    ReplaySkipsTheGate,
    NoOpeningControl,
    NoClosingControl,
    ScopeIsIgnored,
}

/// One configuration of the model.
#[derive(Clone, Debug)]
pub struct Setting {
    pub policy: Policy,
    pub memory: Memory,
    pub log: Log,
    /// How long a key is remembered; `None`: for longer than anything lasts here.
    pub window: Option<u8>,
    /// How long the log keeps a record; `None`: likewise.
    pub retention: Option<u8>,
    pub max_sends: u8,
    /// Possible duplicates that at-least-once makes by itself.
    pub most: u8,
    /// Things that may go wrong in one behaviour, in all.
    pub faults: u8,
    /// Extra copies of the message that the broker may deliver.
    pub redeliveries: u8,
    /// Times that a person looks at the row and decides.
    pub person: u8,
    pub may_expire: bool,
    /// The recipient may be put on the suppression list.
    pub may_opt_out: bool,
    /// An operator may pause the channel.
    pub may_pause: bool,
    /// The ledger may be replaced by an earlier backup, once.
    pub may_restore: bool,
    /// The configuration may change, and with it the bytes of the request.
    pub may_change: bool,
    /// The channel may move to another provider of the same kind.
    pub may_move: bool,
    /// The channel has two providers of the same kind, and either may be closed for a while.
    pub fails_over: bool,
    /// The configuration has no rule for some of the provider's answers.
    pub unread: bool,
    /// The log answers when asked, and the provider stores no failure under a key: then nothing
    /// is left to the policy.
    pub sure: bool,
    /// The log misbehaves, and other messages were accepted before and after each request.
    pub log_fault: Option<LogFault>,
    /// A changed configuration also searches another part of the log.
    pub changes_scope: bool,
    pub broken: Option<Promise>,
    pub mutation: Option<Mutation>,
}

impl Setting {
    /// Two workers, two resolvers, two extra copies of nothing: the usual trouble.
    pub const fn new(policy: Policy, memory: Memory, log: Log) -> Self {
        Self {
            policy,
            memory,
            log,
            window: Some(3),
            retention: None,
            max_sends: 2,
            most: 2,
            faults: 3,
            redeliveries: 1,
            person: 0,
            may_expire: false,
            may_opt_out: false,
            may_pause: false,
            may_restore: false,
            may_change: false,
            may_move: false,
            fails_over: false,
            unread: false,
            sure: false,
            log_fault: None,
            changes_scope: false,
            broken: None,
            mutation: None,
        }
    }

    pub fn mutated(&self, mutation: Mutation) -> bool {
        self.mutation == Some(mutation)
    }

    pub fn keeps(&self, promise: Promise) -> bool {
        self.broken != Some(promise)
    }

    /// How the channel's providers may stand, and what that takes from the budget of faults.
    pub fn availabilities(&self) -> &'static [([Availability; 2], u8)] {
        use Availability::{Available, Unavailable};
        if self.fails_over {
            &[
                ([Available, Available], 0),
                ([Unavailable, Available], 1),
                ([Available, Unavailable], 1),
            ]
        } else {
            &[([Available, Unavailable], 0)]
        }
    }

    /// What the real decisions are told about the provider.
    pub fn capability(&self) -> Capability {
        let window = self.window.map_or(Duration::MAX, ticks);
        let (settle, retention) = (ticks(SETTLE), self.retention.map_or(Duration::MAX, ticks));
        Capability {
            dedupe: match self.memory {
                Memory::Nothing => Dedupe::None,
                Memory::Replay => Dedupe::Replay { window },
                Memory::Tombstone => Dedupe::Tombstone { window },
            },
            look_up: match self.log {
                Log::Nothing => Lookup::None,
                Log::ByReference => Lookup::ByReference { settle, retention },
                Log::ByRecipient => Lookup::ByRecipient { settle, retention },
            },
            receipts: ReceiptSupport::None,
        }
    }

    /// What the real decisions are told about sending again: at once, since a pause is only time.
    pub fn resends(&self) -> Resends {
        Resends {
            max: self.most.into(),
            first: Duration::ZERO,
            longest: Duration::ZERO,
        }
    }

    /// When the provider really forgets a key.
    pub fn forgets_at(&self) -> Option<u8> {
        let grace = if self.keeps(Promise::KeyOutlastsLateReplay) {
            GRACE
        } else {
            0
        };
        self.window.map(|window| window + grace)
    }

    /// How long the log really hides a record.
    pub fn lag(&self) -> u8 {
        if self.keeps(Promise::LogSettles) && self.log_fault != Some(LogFault::Late) {
            LAG
        } else {
            SETTLE + 2
        }
    }

    /// The age at which the log really drops a record.
    pub fn real_retention(&self) -> Option<u8> {
        let is_forgetful = self.log_fault == Some(LogFault::Forgetful);
        is_forgetful.then_some(SETTLE + 1).or(self.retention)
    }

    /// Whether the log shows a record of this age.
    pub fn shows(&self, age: u8) -> bool {
        age >= self.lag() && self.real_retention().is_none_or(|end| age < end)
    }

    /// The ages above which the age of a key, or of a record, no longer matters.
    pub fn oldest_key(&self) -> u8 {
        let window = match self.memory {
            Memory::Nothing => 0,
            Memory::Replay | Memory::Tombstone => self.window.unwrap_or(0),
        };
        window.max(self.kept())
    }

    pub fn oldest_record(&self) -> u8 {
        match self.log {
            Log::Nothing => 0,
            Log::ByReference | Log::ByRecipient => {
                self.lag().max(self.real_retention().unwrap_or(0))
            }
        }
    }

    fn kept(&self) -> u8 {
        match self.log {
            Log::Nothing => 0,
            Log::ByReference | Log::ByRecipient => self.retention.unwrap_or(0),
        }
    }
}

pub const fn ticks(count: u8) -> Duration {
    TICK.saturating_mul(count as u32)
}

/// A duration as ticks, rounded up.
pub fn in_ticks(duration: Duration) -> u8 {
    u8::try_from(duration.as_secs().div_ceil(TICK.as_secs())).unwrap_or(u8::MAX)
}

impl fmt::Display for Setting {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let memory = match self.memory {
            Memory::Nothing => "no dedupe",
            Memory::Replay => "replay",
            Memory::Tombstone => "tombstone",
        };
        let log = match self.log {
            Log::Nothing => "no log",
            Log::ByReference => "log by reference",
            Log::ByRecipient => "log by recipient",
        };
        write!(f, "{}, {memory}, {log}", self.policy)?;
        for (word, set) in [
            (", may expire", self.may_expire),
            (", opt-out", self.may_opt_out),
            (", pause", self.may_pause),
            (", restore", self.may_restore),
            (", configuration may change", self.may_change),
            (", provider may change", self.may_move),
            (", two providers", self.fails_over),
            (", log forgets", self.retention.is_some()),
            (", log misbehaves", self.log_fault.is_some()),
            (", scope changes", self.changes_scope),
            (", answers without a rule", self.unread),
            (", one possible duplicate", self.most == 1),
            (", a person", self.person > 0),
            (", evidence to be had", self.sure),
        ] {
            f.write_str(if set { word } else { "" })?;
        }
        write!(f, ", {} faults", self.faults)
    }
}
