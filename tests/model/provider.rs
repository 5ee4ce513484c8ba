//! The provider, or both providers if the channel has two: stored idempotency keys, delivered messages and possible
//! responses.

use std::collections::BTreeSet;

use nuncio::domain::evidence::log_record::LogRecord;
use nuncio::domain::evidence::receipt::FailureCause;
use nuncio::domain::send::choice::{Candidates, ProviderCandidate};
use nuncio::domain::send::outcome::{Blame, Doubt, LookupResult, NotSent, Outcome};

use crate::scenario::{
    Assumption, Deduplication, Log, MAX_TRANSIT, MAX_TRANSIT_ABANDONED, Mutation, Scenario,
};

/// A request in transit or being processed by the provider.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash, PartialOrd, Ord)]
pub struct Flight {
    pub generation: u8,
    pub bytes: u8,
    /// Ticks within which it arrives or is lost.
    pub left: u8,
    /// The provider has started processing it.
    pub begun: bool,
    /// The index of the target provider.
    pub at: u8,
}

/// What is stored under an idempotency key.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash, PartialOrd, Ord)]
pub enum Stored {
    InProgress,
    Accepted,
    Failed,
    Refused,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash, PartialOrd, Ord)]
struct StoredKey {
    at: u8,
    generation: u8,
    bytes: u8,
    age: u8,
    stored: Stored,
}

/// A message that was actually delivered.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash, PartialOrd, Ord)]
struct Effect {
    at: u8,
    generation: u8,
    age: u8,
}

/// The record of a request that sent nothing. It appears at once, so it may overtake an earlier message's record.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash, PartialOrd, Ord)]
struct FailedRecord {
    at: u8,
    generation: u8,
    cause: FailureCause,
}

/// The result of one attempt: an [`Outcome`] without its text.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub enum Observed {
    Accepted,
    Refused,
    NotSent(NotSent),
    Unknown(Doubt),
}

impl Observed {
    pub fn outcome(self) -> Outcome {
        let text = String::new();
        match self {
            Self::Accepted => Outcome::Accepted {
                provider_id: None,
                already: false,
            },
            Self::Refused => Outcome::Refused {
                opted_out: false,
                blames: Blame::Message,
                error_code: None,
                text,
            },
            Self::NotSent(cause) => Outcome::NotSent {
                cause,
                retry_after: None,
                text,
            },
            Self::Unknown(cause) => Outcome::Unknown {
                cause,
                check_after: None,
                text,
            },
        }
    }
}

/// One possible result of a request: the provider's new state, the outcome, and the number of faults it costs.
pub type Reaction = (Provider, Observed, u8);

#[derive(Clone, Debug, Default, PartialEq, Eq, Hash)]
pub struct Provider {
    known: Vec<StoredKey>,
    effects: Vec<Effect>,
    failures: BTreeSet<FailedRecord>,
    /// The recipient has opted out: from now on the message is refused.
    refusing: bool,
    /// Requests that their sender has abandoned.
    pub orphans: Vec<Flight>,
    /// A key has carried two bodies.
    pub mismatch: bool,
    /// The provider has reported a key mismatch, correctly or not.
    pub reported_mismatch: bool,
    /// A lookup by recipient has returned several records.
    pub several: bool,
    /// The provider has returned a response that no rule matches.
    pub unclassified: bool,
}

impl Provider {
    pub fn effects(&self) -> usize {
        self.effects.len()
    }

    /// Whether more than one provider has sent it.
    pub fn effects_at_both(&self) -> bool {
        let at = |effect: &Effect| effect.at;
        self.effects.first().map(at) != self.effects.last().map(at)
    }

    pub fn refuses(&self) -> bool {
        self.refusing
    }

    pub fn flight(scenario: &Scenario, at: u8, generation: u8, bytes: u8) -> Flight {
        let left = if scenario.assumes(Assumption::RequestLandsInTime) {
            MAX_TRANSIT
        } else {
            MAX_TRANSIT + 5
        };
        Flight {
            generation,
            bytes,
            left,
            begun: false,
            at,
        }
    }

    /// Every possible result of a request arriving or completing.
    pub fn reactions(&self, scenario: &Scenario, flight: Flight) -> Vec<Reaction> {
        if flight.begun {
            return vec![(self.finished(flight), Observed::Accepted, 0)];
        }
        let throttled = Observed::NotSent(NotSent::Throttled);
        let transient = [throttled, Observed::NotSent(NotSent::Account)];
        let mut all: Vec<Reaction> = transient
            .into_iter()
            .map(|response| (self.clone(), response, 1))
            .collect();
        if scenario.fails_over {
            // It uses an attempt, and can move a resend to an avoided provider.
            all.push((self.clone(), Observed::NotSent(NotSent::NotProcessed), 1));
        }
        if !scenario.assumes(Assumption::NotProcessedIsTrue) {
            all.push((self.with(scenario, flight, true, None), throttled, 1));
        }
        let known = self
            .known
            .iter()
            .find(|known| (known.at, known.generation) == (flight.at, flight.generation));
        if let Some(known) = known {
            all.extend(self.repeated(scenario, flight, known));
        } else {
            all.extend(self.fresh(scenario, flight));
        }
        for (after, observed, _) in &mut all {
            let cause = match observed {
                Observed::Refused => FailureCause::Refused,
                Observed::NotSent(_) | Observed::Unknown(Doubt::ServerError) => FailureCause::Route,
                Observed::Accepted | Observed::Unknown(_) => continue,
            };
            if scenario.logs_refusals && after.effects == self.effects {
                after.failures.insert(FailedRecord {
                    at: flight.at,
                    generation: flight.generation,
                    cause,
                });
            }
        }
        all
    }

    fn repeated(&self, scenario: &Scenario, flight: Flight, known: &StoredKey) -> Vec<Reaction> {
        let response = match known.stored {
            _ if known.bytes != flight.bytes => {
                let mut provider = self.clone();
                provider.mismatch = true;
                provider.reported_mismatch = true;
                return vec![(provider, Observed::Unknown(Doubt::KeyMismatch), 0)];
            }
            Stored::InProgress => Observed::Unknown(Doubt::InProgress),
            Stored::Accepted => Observed::Accepted,
            Stored::Failed => Observed::Unknown(Doubt::ReplayedFailure),
            Stored::Refused => Observed::Refused,
        };
        let mut all = vec![(self.clone(), response, 0)];
        if !scenario.reliable_evidence {
            // A provider fault: the body is in fact the same.
            let provider = Self {
                reported_mismatch: true,
                ..self.clone()
            };
            all.push((provider, Observed::Unknown(Doubt::KeyMismatch), 1));
        }
        if !scenario.assumes(Assumption::DedupeComesFirst) {
            all.push((self.refusing(), Observed::Refused, 1));
        }
        all
    }

    fn fresh(&self, scenario: &Scenario, flight: Flight) -> Vec<Reaction> {
        let refused = if scenario.dedupe == Deduplication::Replay {
            self.with(scenario, flight, false, Some(Stored::Refused))
        } else {
            self.clone()
        };
        if self.refusing {
            return vec![(refused, Observed::Refused, 0)];
        }
        let accepted = self.with(scenario, flight, true, Some(Stored::Accepted));
        let error = Observed::Unknown(Doubt::ServerError);
        let mut all = vec![
            (accepted.clone(), Observed::Accepted, 0),
            (refused.clone().refusing(), Observed::Refused, 1),
            (self.clone(), error, 1),
        ];
        match scenario.dedupe {
            Deduplication::Nothing | Deduplication::Tombstone => {
                all.push((accepted.clone(), error, 1))
            }
            Deduplication::Replay if scenario.reliable_evidence => {
                all.push((accepted.clone(), error, 1))
            }
            Deduplication::Replay => {
                for effect in [false, true] {
                    let failed = self.with(scenario, flight, effect, Some(Stored::Failed));
                    all.push((failed, error, 1));
                }
            }
        }
        if scenario.has_limited_spare
            && Candidates(&[ProviderCandidate::HEALTHY; 2]).is_stand_in(flight.at.into())
        {
            let observed = if scenario.mutated(Mutation::AccountLimitIsFinal) {
                Observed::Refused
            } else {
                Observed::NotSent(NotSent::AccountLimit)
            };
            all.push((self.clone(), observed, 1));
        }
        if scenario.unclassified {
            for mut provider in [refused.refusing(), accepted] {
                provider.unclassified = true;
                all.push((provider, Observed::Unknown(Doubt::Unclassified), 1));
            }
        }
        if scenario.dedupe != Deduplication::Nothing {
            let mut begun = self.with(scenario, flight, false, Some(Stored::InProgress));
            // The sender times out.
            begun.abandon(
                scenario,
                Flight {
                    begun: true,
                    ..flight
                },
            );
            all.push((begun, Observed::Unknown(Doubt::Timeout), 1));
        }
        all
    }

    /// Optionally delivers the message, and optionally stores a result under its key.
    fn with(
        &self,
        scenario: &Scenario,
        flight: Flight,
        effect: bool,
        stored: Option<Stored>,
    ) -> Self {
        let mut provider = self.clone();
        if effect {
            provider.effects.push(Effect {
                at: flight.at,
                generation: flight.generation,
                age: 0,
            });
            provider.effects.sort_unstable();
        }
        if let Some(stored) = stored
            && scenario.dedupe != Deduplication::Nothing
        {
            provider.known.push(StoredKey {
                at: flight.at,
                generation: flight.generation,
                bytes: flight.bytes,
                age: 0,
                stored,
            });
            provider.known.sort_unstable();
        }
        provider
    }

    fn finished(&self, flight: Flight) -> Self {
        let mut provider = self.clone();
        provider.effects.push(Effect {
            at: flight.at,
            generation: flight.generation,
            age: 0,
        });
        provider.effects.sort_unstable();
        for known in &mut provider.known {
            if (known.at, known.generation) == (flight.at, flight.generation) {
                known.stored = Stored::Accepted;
            }
        }
        provider
    }

    fn refusing(&self) -> Self {
        Self {
            refusing: true,
            ..self.clone()
        }
    }

    /// The result of a lookup by this send key or by recipient.
    pub fn shown(&self, scenario: &Scenario, at: u8, generation: u8) -> LookupResult {
        let sent = self
            .effects
            .iter()
            .filter(|effect| effect.at == at)
            .filter(|effect| scenario.log == Log::ByRecipient || effect.generation == generation)
            .filter(|effect| scenario.shows(effect.age))
            .enumerate()
            .map(|(number, _)| LogRecord::accepted(number.to_string()));
        let failed = self
            .failures
            .iter()
            .filter(|it| {
                it.at == at && (scenario.log == Log::ByRecipient || it.generation == generation)
            })
            .map(|it| LogRecord {
                rejected: !scenario.mutated(Mutation::FailedRecordIsSent),
                error_code: Some("code".into()),
                cause: (!scenario.mutated(Mutation::RetryableRecordIsFinal)).then_some(it.cause),
                ..LogRecord::default()
            });
        LookupResult::of(sent.chain(failed).collect())
    }

    /// The providers whose listings show the message, under any send key.
    pub fn listed_at(&self, scenario: &Scenario) -> impl Iterator<Item = u8> {
        let shown = self.effects.iter().filter(|it| scenario.shows(it.age));
        shown.map(|it| it.at)
    }

    /// The age of the message's first record, if it was sent.
    pub fn record_age(&self) -> Option<u8> {
        self.effects.iter().map(|effect| effect.age).max()
    }

    /// The provider after losing all its keys early.
    pub fn forgetful(&self) -> Option<Self> {
        let provider = Self {
            known: Vec::new(),
            ..self.clone()
        };
        (!self.known.is_empty()).then_some(provider)
    }

    /// The sender stops waiting; the request may still arrive.
    pub fn abandon(&mut self, scenario: &Scenario, flight: Flight) {
        let left = if scenario.assumes(Assumption::RequestLandsInTime) {
            flight.left.min(MAX_TRANSIT_ABANDONED)
        } else {
            flight.left
        };
        self.orphans.push(Flight { left, ..flight });
        self.orphans.sort_unstable();
    }

    /// Whether a request in progress must complete before the next tick.
    pub fn is_due(&self) -> bool {
        self.orphans
            .iter()
            .any(|flight| flight.begun && flight.left == 0)
    }

    pub fn tick(&mut self, scenario: &Scenario) {
        // A request that has not arrived by now never will.
        self.orphans
            .retain(|flight| flight.left > 0 || flight.begun);
        for known in &mut self.known {
            known.age += u8::from(scenario.window.is_some());
        }
        if let Some(end) = scenario.forgets_at() {
            self.known
                .retain(|known| known.age < end || known.stored == Stored::InProgress);
            for known in &mut self.known {
                known.age = known.age.min(end);
            }
        }
        for effect in &mut self.effects {
            effect.age = (effect.age + 1).min(scenario.oldest_record());
        }
        for flight in &mut self.orphans {
            flight.left = flight.left.saturating_sub(1);
        }
        self.orphans.sort_unstable();
    }

    pub fn time_left(&self, scenario: &Scenario) -> u32 {
        let end = scenario.forgets_at().unwrap_or(0) + 1;
        let known = self.known.iter().map(|known| end - known.age.min(end));
        let effects = self
            .effects
            .iter()
            .map(|effect| scenario.oldest_record() - effect.age);
        let flights = self.orphans.iter().map(|flight| flight.left);
        known.chain(effects).chain(flights).map(u32::from).sum()
    }
}
