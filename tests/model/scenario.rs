//! The parameters of one model run: policy, provider capabilities, possible faults and mutation.
//!
//! Time advances in ticks. A request may take one tick, a claim lasts two, and a log settles in two.

use std::fmt;
use std::time::Duration;

use nuncio::domain::evidence::capability::{Capability, Dedupe, Lookup, ReceiptSupport};
use nuncio::domain::evidence::controls::AbsenceTrust;
use nuncio::domain::policy::Policy;
use nuncio::domain::send::avoidance::TRIAL_PENALTY;
use nuncio::domain::send::breaker::Availability;
use nuncio::domain::send::choice::ProviderCandidate;
use nuncio::domain::send::resends::{ResendTimes, Resends};
use nuncio::domain::send::schedule::Schedule;

pub const TICK: Duration = Duration::from_mins(1);
/// The request timeout.
pub const TIMEOUT: u8 = 1;
/// The duration of a claim or takeover.
pub const LEASE: u8 = 2;
/// The grace period for live workers after their lease is first seen expired.
pub const LEASE_GRACE: u8 = 1;
/// The log's configured settle time.
pub const SETTLE: u8 = 2;
/// After this many ticks of failing lookups, a row is undecidable.
pub const RESOLVE_WITHIN: u8 = 3;
/// How long a request may be in transit while its sender waits for the response.
pub const MAX_TRANSIT: u8 = 2;
/// How long a request may stay in transit after its sender has given up.
pub const MAX_TRANSIT_ABANDONED: u8 = 1;
/// How long an operator pauses the channel.
pub const PAUSE: u8 = 2;
/// How long the log hides a record.
pub const LAG: u8 = 1;
/// How long the provider keeps a key beyond its window: the transit time of a replay that started within the window.
pub const KEY_GRACE: u8 = 2;

/// Every backoff is one tick, because its length does not affect which behaviours are possible.
pub const SCHEDULE: Schedule = Schedule {
    first: TICK,
    longest: TICK,
    longest_refused: TICK,
    max_retry_after: TICK,
};

/// How the provider handles a repeated idempotency key.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Deduplication {
    Nothing,
    /// Returns the first response again, including refusals and failures.
    Replay,
    /// Reports the request as a duplicate.
    Tombstone,
}

/// How the provider's log can be searched.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Log {
    Nothing,
    ByReference,
    ByRecipient,
}

/// How a log that is searched by reference can misbehave.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum LogFault {
    /// It finds nothing at times, and may go blind or recover between two lookups.
    Blind,
    /// It lags beyond its settle time.
    Late,
    /// It drops records before its retention ends.
    Forgetful,
    /// It is late while requests fail, so there may be no control after a request, or none at all.
    Incident,
}

/// An assumption about the environment. Dropping any one yields a counterexample.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Assumption {
    /// The log shows every record within the settle time, or else before newer ones.
    LogSettles,
    /// A request takes effect within the settle time after its claim ended, or never.
    RequestLandsInTime,
    /// The provider remembers a key for the whole window.
    KeyRemembered,
    /// The key outlives the window long enough for a replay that started within it and arrives late.
    KeyOutlastsLateReplay,
    /// A repeated key is deduplicated before the request is validated.
    DedupeComesFirst,
    /// A request that the provider reports as not processed was not processed.
    NotProcessedIsTrue,
    /// A record that matches recipient and time, and belongs to no other notification, is ours.
    RecordIsOurs,
}

/// A deliberately broken decision or guard. See `mutations`.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Mutation {
    GuardWithoutAttempt,
    GuardWithoutPhase,
    TakeOverKeepsTheAttempt,
    RedeliveryClaimsAgain,
    AckBeforeTheClaim,
    NoLeaseCheck,
    NoExpiryCheck,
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
    StaleAges,
    NewerKeyEndsOlderDoubt,
    ExpiredInDoubtIsExpired,
    ResendUnderAtMostOnce,
    ResendIsNotCounted,
    ReplayAtAnotherProvider,
    OperatorIgnoresTheVersion,
    AttemptsUsedUpInDoubtIsFailed,
    DueClaimMovesDoubt,
    MoveKeepsTheKey,
    DeadlineIsIgnored,
    QuickResendIsIgnored,
    QuickResendUsesUpTheLimit,
    UnboundedResends,
    UnclassifiedIsResent,
    LateProofIsDropped,
    GapCoversOneKey,
    GapCoversOneProvider,
    GapListingIsNotAwaited,
    GapIsListedEarly,
    GapDeadlineNeedsNoListing,
    LostRowIsNew,
    ClaimSkipsTheGate,
    ReplaySkipsTheGate,
    NoOpeningControl,
    NoClosingControl,
    NoLaterControlNeeded,
    ScopeIsIgnored,
    AbsenceIsNotAwaited,
    AbsenceNeedsNoLaterControl,
    AbsenceNeedsNoLookup,
    AbsenceIgnoresARestore,
    AbsenceIgnoresTheCause,
    AbsenceIgnoresTheLimit,
    AbsentResendIsNotMarked,
    AccountLimitIsFinal,
    ListIsIgnored,
    HoldIsIgnored,
    EveryResendIsHeld,
    RecoveryHastensTheLast,
    AbsentResendUsesUpTheLimit,
    FailedRecordIsSent,
    LoggedRefusalIsIgnored,
    LoggedRefusalIsFailed,
    RetryableRecordIsFinal,
    RecoveryIsIgnored,
    RecoveryEndsALease,
    OvertakenInDoubtIsSuperseded,
    DiversionIsNotRecorded,
}

/// One configuration of the model.
#[derive(Clone, Debug)]
pub struct Scenario {
    pub policy: Policy,
    pub dedupe: Deduplication,
    pub log: Log,
    /// The dedupe window; `None` is unlimited.
    pub window: Option<u8>,
    /// The log's retention; `None` is unlimited.
    pub retention: Option<u8>,
    pub max_sends: u8,
    /// The limit on automatic resends in doubt under at-least-once.
    pub max_possible_duplicates: u8,
    /// The fault budget of one behaviour.
    pub faults: u8,
    /// Extra copies of the message that the broker may deliver.
    pub redeliveries: u8,
    /// How many times an operator may read the row and act on it.
    pub operator_actions: u8,
    pub may_expire: bool,
    /// The recipient may be put on the suppression list.
    pub may_opt_out: bool,
    /// An operator may pause the channel.
    pub may_pause: bool,
    /// The ledger may be replaced by an earlier backup, once.
    pub may_restore: bool,
    /// After a restore, the resolver lists each provider's log.
    pub lists_gap: bool,
    /// The configuration may change, and with it the bytes of the request.
    pub may_change: bool,
    /// The channel may move to another provider of the same kind.
    pub may_move: bool,
    /// The channel has two providers of the same kind, and either may be temporarily unavailable.
    pub fails_over: bool,
    /// `resend.within`.
    pub deadline: Option<u8>,
    /// `resend.after_error`.
    pub after_error: Option<u8>,
    /// `resend.again_at`: the time of the second resend. Any others follow a tick apart.
    pub again_at: Option<u8>,
    /// Every test of the API fails, and the message would expire a minute after this age of its doubt.
    pub held_until: Option<u8>,
    /// The spare may refuse the message for its account's limits.
    pub has_limited_spare: bool,
    /// The log also has a record for each request that was refused or failed.
    pub logs_refusals: bool,
    /// After a resend, the provider may accept other messages again.
    pub may_recover: bool,
    /// With `latest_only`, a newer message may arrive, and be suppressed as a repeat or lost. With two providers, the
    /// first may have failed the recipient's previous message.
    pub latest_only: bool,
    /// Some of the provider's responses match no rule.
    pub unclassified: bool,
    /// Lookups never fail and the provider stores no failure under a key, so evidence resolves all doubt.
    pub reliable_evidence: bool,
    /// There may be no other traffic. Otherwise messages were accepted before and after each request.
    pub may_be_quiet: bool,
    pub trust_absence: AbsenceTrust,
    /// The provider's `resend_absent`.
    pub resends_absent: bool,
    /// Its resend is beyond `max_possible_duplicates`.
    pub is_absent_extra: bool,
    /// The log misbehaves.
    pub log_fault: Option<LogFault>,
    /// A changed configuration also searches another part of the log.
    pub changes_scope: bool,
    pub violated: Option<Assumption>,
    pub mutation: Option<Mutation>,
}

impl Scenario {
    /// The default scenario: three faults, one redelivery and no optional events.
    pub const fn new(policy: Policy, dedupe: Deduplication, log: Log) -> Self {
        Self {
            policy,
            dedupe,
            log,
            window: Some(3),
            retention: None,
            max_sends: 2,
            max_possible_duplicates: 2,
            faults: 3,
            redeliveries: 1,
            operator_actions: 0,
            may_expire: false,
            may_opt_out: false,
            may_pause: false,
            may_restore: false,
            lists_gap: false,
            may_change: false,
            may_move: false,
            fails_over: false,
            deadline: None,
            after_error: None,
            again_at: None,
            held_until: None,
            has_limited_spare: false,
            logs_refusals: false,
            may_recover: false,
            latest_only: false,
            unclassified: false,
            reliable_evidence: false,
            may_be_quiet: false,
            trust_absence: AbsenceTrust::Checked,
            resends_absent: false,
            is_absent_extra: false,
            log_fault: None,
            changes_scope: false,
            violated: None,
            mutation: None,
        }
    }

    /// At-most-once with `resend_absent` and a log by recipient, and then `edit`.
    pub fn resending_absent(edit: fn(&mut Self)) -> Self {
        let mut scenario = Self {
            resends_absent: true,
            max_sends: 3,
            redeliveries: 0,
            ..Self::new(Policy::AtMostOnce, Deduplication::Nothing, Log::ByRecipient)
        };
        edit(&mut scenario);
        scenario
    }

    /// At-least-once with a spare, a restore, and logs by reference that can be listed, and then `edit`.
    pub fn listing_gap(edit: fn(&mut Self)) -> Self {
        let mut scenario = Self {
            may_restore: true,
            lists_gap: true,
            fails_over: true,
            max_sends: 3,
            faults: 2,
            redeliveries: 0,
            ..Self::new(
                Policy::AtLeastOnce,
                Deduplication::Nothing,
                Log::ByReference,
            )
        };
        edit(&mut scenario);
        scenario
    }

    pub fn mutated(&self, mutation: Mutation) -> bool {
        self.mutation == Some(mutation)
    }

    pub fn assumes(&self, assumption: Assumption) -> bool {
        self.violated != Some(assumption)
    }

    /// The age beyond which the age of doubt no longer matters. A second resend may wait for four empty lookups.
    pub fn oldest_doubt(&self) -> u8 {
        if self.deadline.is_some() && !self.fails_over {
            4 * SETTLE
        } else {
            RESOLVE_WITHIN
        }
    }

    /// The possible states of the channel's providers, each with its cost in faults.
    pub fn candidates(&self) -> &'static [(&'static [ProviderCandidate], u8)] {
        const UP: ProviderCandidate = ProviderCandidate::HEALTHY;
        const DOWN: ProviderCandidate = ProviderCandidate {
            availability: Availability::Unavailable,
            ..UP
        };
        const AVOIDED: ProviderCandidate = ProviderCandidate {
            penalty: TRIAL_PENALTY + 1,
            ..UP
        };
        const ON_TRIAL: ProviderCandidate = ProviderCandidate {
            penalty: TRIAL_PENALTY,
            is_trial_due: true,
            ..UP
        };
        if self.fails_over {
            &[
                (&[UP, UP], 0),
                (&[DOWN, UP], 1),
                (&[UP, DOWN], 1),
                (&[AVOIDED, UP], 1),
                (&[ON_TRIAL, UP], 1),
                (&[ON_TRIAL, AVOIDED], 1),
            ]
        } else {
            &[(&[UP], 0)]
        }
    }

    /// The provider capability that is passed to the real decision functions.
    pub fn capability(&self) -> Capability {
        let window = self.window.map_or(Duration::MAX, ticks);
        let (settle, retention) = (ticks(SETTLE), self.retention.map_or(Duration::MAX, ticks));
        Capability {
            dedupe: match self.dedupe {
                Deduplication::Nothing => Dedupe::None,
                Deduplication::Replay => Dedupe::Replay { window },
                Deduplication::Tombstone => Dedupe::Tombstone { window },
            },
            look_up: match self.log {
                Log::Nothing => Lookup::None,
                Log::ByReference => Lookup::ByReference { settle, retention },
                Log::ByRecipient => Lookup::ByRecipient { settle, retention },
            },
            receipts: ReceiptSupport::None,
        }
    }

    /// The resend settings for the real decision functions. A delay would only add ticks, so there is none.
    pub fn resends(&self) -> Resends {
        let times = self
            .again_at
            .into_iter()
            .flat_map(|at| at..at + self.max_possible_duplicates - 1);
        Resends {
            max: self.max_possible_duplicates.into(),
            first: Duration::ZERO,
            longest: Duration::ZERO,
            within: self.deadline.map(ticks),
            after_error: self.after_error.map(ticks),
            is_absent_extra: self.is_absent_extra,
            again_at: ResendTimes::new(&Vec::from_iter(times.map(ticks)))
                .unwrap_or(ResendTimes::NONE),
            ..Resends::DEFAULT
        }
    }

    /// When the provider really forgets a key.
    pub fn forgets_at(&self) -> Option<u8> {
        let grace = if self.assumes(Assumption::KeyOutlastsLateReplay) {
            KEY_GRACE
        } else {
            0
        };
        self.window.map(|window| window + grace)
    }

    /// How long the log really hides a record.
    pub fn lag(&self) -> u8 {
        let is_late = matches!(self.log_fault, Some(LogFault::Late | LogFault::Incident));
        if self.assumes(Assumption::LogSettles) && !is_late {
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

    /// The age beyond which a key's age no longer matters.
    pub fn oldest_key(&self) -> u8 {
        let window = match self.dedupe {
            Deduplication::Nothing => 0,
            Deduplication::Replay | Deduplication::Tombstone => self.window.unwrap_or(0),
        };
        window.max(self.log_retention())
    }

    pub fn may_lack_controls(&self) -> bool {
        self.may_be_quiet || self.log_fault == Some(LogFault::Incident)
    }

    /// The age beyond which the last request's age no longer matters.
    pub fn oldest_request(&self) -> i8 {
        let keeps_looking = self.may_lack_controls() || self.trust_absence == AbsenceTrust::Never;
        (if keeps_looking {
            RESOLVE_WITHIN
        } else {
            SETTLE
        })
        .cast_signed()
    }

    pub fn oldest_record(&self) -> u8 {
        match self.log {
            Log::Nothing => 0,
            Log::ByReference | Log::ByRecipient => {
                self.lag().max(self.real_retention().unwrap_or(0))
            }
        }
    }

    fn log_retention(&self) -> u8 {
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

impl fmt::Display for Scenario {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let dedupe = match self.dedupe {
            Deduplication::Nothing => "no dedupe",
            Deduplication::Replay => "replay",
            Deduplication::Tombstone => "tombstone",
        };
        let log = match self.log {
            Log::Nothing => "no log",
            Log::ByReference => "log by reference",
            Log::ByRecipient => "log by recipient",
        };
        write!(f, "{}, {dedupe}, {log}", self.policy)?;
        for (label, set) in [
            (", may expire", self.may_expire),
            (", opt-out", self.may_opt_out),
            (", pause", self.may_pause),
            (", restore", self.may_restore),
            (", listed gap", self.lists_gap),
            (", configuration may change", self.may_change),
            (", provider may change", self.may_move),
            (", two providers", self.fails_over),
            (", quick resend", self.after_error.is_some()),
            (", deadline", self.deadline.is_some()),
            (", limited spare", self.has_limited_spare),
            (", listed resend", self.again_at.is_some()),
            (", API down", self.held_until.is_some()),
            (", logged refusals", self.logs_refusals),
            (", recovery", self.may_recover),
            (", latest only", self.latest_only),
            (", log forgets", self.retention.is_some()),
            (", log misbehaves", self.log_fault.is_some()),
            (", no later control", self.may_lack_controls()),
            (", resend_absent", self.resends_absent),
            (" beyond the limit", self.is_absent_extra),
            (", scope changes", self.changes_scope),
            (", unclassified responses", self.unclassified),
            (
                ", one possible duplicate",
                self.max_possible_duplicates == 1,
            ),
            (", operator", self.operator_actions > 0),
            (", reliable evidence", self.reliable_evidence),
        ] {
            f.write_str(if set { label } else { "" })?;
        }
        write!(f, ", {} faults", self.faults)
    }
}
