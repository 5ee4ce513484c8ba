//! Chooses the provider of each request, from a snapshot of the channel's providers.
//!
//! A notification is routed [on arrival](Candidates::for_new), [when it is claimed](Candidates::for_claim) from the
//! ledger, and [after an attempt](Candidates::after_attempt) that sent nothing. Workers and the model checker make the
//! same calls.
//!
//! # Resends in doubt
//!
//! If the original provider fails and no spare is healthy, a resend may use an avoided spare that is ready for trials,
//! or whose only fault is late delivery to this destination. A resend that certainly sent nothing is retried up to
//! `max_sends`, and counts as one possible duplicate together with its retries.
//!
//! If both providers are unavailable, a resend that has failed as one's probe becomes the other's. Without new messages,
//! nothing else would show that the other has recovered.
//!
//! If a spare refuses a resend because of its account's limits, the message stays in doubt and keeps its count of
//! possible duplicates. If that spare has also refused the message itself, for example as fraud, a return to the first
//! provider would bypass the refusal. The message then stays at the spare, and is parked when its resends are used up.

use super::avoidance::TRIAL_PENALTY;
use super::breaker::Availability;
use super::outcome::{NotSent, Outcome};
use super::route::{self, Resend};
use super::schedule::Schedule;
use super::settle::{Attempt, settle};
use crate::change::Change;

/// A channel's providers at one moment, in failover order. All results are indexes into it.
#[derive(Clone, Copy, Debug)]
pub struct Candidates<'a>(pub &'a [ProviderCandidate]);

/// One provider, as it is for one notification.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct ProviderCandidate {
    pub availability: Availability,
    /// How strongly it or its route is avoided: see [`route::prefer`].
    pub penalty: u32,
    /// Its regions and features allow the notification.
    pub serves: bool,
    /// It has refused this message rather than the account.
    pub has_refused: bool,
    /// It is avoided, and the channel may try it with one message now.
    pub is_trial_due: bool,
}

/// What binds a claimed row to a provider.
#[derive(Clone, Copy, Debug, Default)]
pub struct Binding {
    /// Its current provider. It has none before its first attempt.
    pub turn: Option<usize>,
    /// Set if it is in doubt.
    pub resend: Option<Resend>,
    /// The last attempt has chosen its provider, possibly as a last resort.
    pub is_routed: bool,
}

/// Where a claimed row goes: to the first of [`Choice::alternatives`] that can render it, or else to `own`.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Choice {
    pub own: usize,
    /// An avoided provider that comes first if this worker obtains its trial.
    pub trial: Option<usize>,
    preferred: Vec<usize>,
    /// Those of `preferred` that only [`Candidates::divert`] has put before the usual provider.
    diversions: Vec<usize>,
}

/// Where a notification can go after an attempt that sent nothing.
#[derive(Default)]
struct Failover {
    /// The next provider of this round.
    another: Option<usize>,
    /// Where the next round begins.
    first: usize,
    /// The next provider is avoided, and the next claim must use it nevertheless.
    is_last_resort: bool,
}

impl Candidates<'_> {
    /// The provider for a new notification. `None` while none may be used.
    #[must_use]
    pub fn for_new(self) -> Option<usize> {
        self.preferred_from(None)
    }

    /// The first provider from `turn` on that is usable, and avoided no more than the others.
    #[must_use]
    pub fn preferred_from(self, turn: Option<usize>) -> Option<usize> {
        route::next(&self.prefer(&self.usable(), 0), turn, false)
    }

    /// The providers for a row that was claimed from the ledger.
    #[must_use]
    pub fn for_claim(self, row: Binding) -> Choice {
        let own = self.own(row);
        let (trial, preferred) = match row.resend {
            // The spare that has just failed it may still count as healthy.
            Some(_) if row.is_routed && self.0[own].responds() => (None, Vec::new()),
            Some(resend) => (None, self.for_resend(own, resend)),
            None if row.is_routed => (None, Vec::new()),
            None => self.for_retry(own),
        };
        Choice {
            own,
            trial,
            preferred,
            diversions: Vec::new(),
        }
    }

    /// Puts the healthy providers first that follow the one which has `failed` the recipient: see [`super::diversion`].
    /// Such a message is no trial.
    pub fn divert(self, choice: &mut Choice, failed: usize) {
        let usual = choice.preferred.first().copied().unwrap_or(choice.own);
        let mut healthy = self.spares(failed);
        healthy.retain(|index| self.0[*index].is_healthy());
        if !healthy.is_empty() {
            choice.trial = None;
        }
        choice.diversions = healthy
            .iter()
            .copied()
            .take_while(|it| *it != usual)
            .collect();
        choice.preferred.splice(..0, healthy);
    }

    /// The provider that a claimed row stays with unless another is better. It may be unavailable.
    #[must_use]
    pub fn own(self, row: Binding) -> usize {
        let in_doubt = row.resend.is_some();
        route::next(&self.usable(), row.turn, in_doubt)
            .or(row.turn.filter(|turn| in_doubt || self.0[*turn].serves))
            .unwrap_or_else(|| self.first())
    }

    /// The other providers that serve it and have not refused it, in failover order from `own`: first the healthy, then
    /// those that respond.
    #[must_use]
    pub fn spares(self, own: usize) -> Vec<usize> {
        let mut spares: Vec<usize> = self.round_from(own).skip(1).collect();
        spares.retain(|index| self.0[*index].serves && !self.0[*index].has_refused);
        spares.sort_by_key(|index| (!self.0[*index].is_healthy(), !self.0[*index].responds()));
        spares
    }

    /// [`settle`] with failover. In doubt, `attempt.another` is the first of the [spares](Self::spares) that can render
    /// it, and otherwise it is ignored. Only an outcome that sent nothing needs any candidates.
    #[must_use]
    pub fn after_attempt(
        self,
        attempt: Attempt,
        resend: Resend,
        outcome: &Outcome,
        schedule: &Schedule,
        chance: f64,
    ) -> Change {
        let Failover {
            another,
            first,
            is_last_resort,
        } = if let Outcome::NotSent { cause, .. } = outcome {
            self.failover(attempt, resend, *cause)
        } else {
            Failover::default()
        };
        // Providers are counted from the first that serves it, so that a new round of failover begins there.
        let attempt = Attempt {
            provider: attempt.provider - first,
            another: another.map(|another| another - first),
            ..attempt
        };
        let mut decided = settle(attempt, outcome, schedule, chance);
        decided.next_provider = decided.next_provider.map(|next| next + first);
        decided.routed |= is_last_resort && decided.next_provider.is_some();
        decided
    }

    /// Whether a row at an unavailable provider needs a backoff, because the channel keeps claiming for providers that
    /// the row cannot use. `channel_responds`: one of them [responds](ProviderCandidate::responds) for other notifications.
    #[must_use]
    pub fn must_back_off(self, attempt: Attempt, resend: Resend, channel_responds: bool) -> bool {
        if attempt.in_doubt {
            let spare = self.failover(attempt, resend, NotSent::Unavailable).another;
            return spare.is_none() && channel_responds;
        }
        self.for_new().is_none() && !self.0.iter().all(|one| one.serves)
    }

    /// Whether this provider stands in for an earlier one that serves the message and has not refused it. Its account's
    /// limits then do not end the message. Otherwise they do, since they may be a deliberate guard against fraud.
    #[must_use]
    pub fn is_stand_in(self, index: usize) -> bool {
        self.0[..index]
            .iter()
            .any(|one| one.serves && !one.has_refused)
    }

    fn for_resend(self, own: usize, resend: Resend) -> Vec<usize> {
        let current = self.0[own];
        let moves = resend.starts_at_spare(current.is_healthy());
        // If its own provider fails too, an avoided one that passes its tests is the last resort.
        let is_stranded = !current.is_healthy() && resend.starts_at_spare(current.responds());
        let mut spares = self.spares(own);
        spares.retain(|spare| {
            (moves && self.0[*spare].is_healthy()) || (is_stranded && self.0[*spare].responds())
        });
        spares
    }

    /// The provider whose trial is due, and those that are avoided least.
    fn for_retry(self, own: usize) -> (Option<usize>, Vec<usize>) {
        // An avoided provider is the last resort after a refusal.
        let mut usable = self.usable();
        for index in self.round_from(own).skip(1) {
            if self.0[index].has_refused {
                usable[index] = Availability::Unavailable;
            }
        }
        let preferred = self.prefer(&usable, 0);
        let mut order: Vec<usize> = self.round_from(own).collect();
        order.retain(|index| preferred[*index] != Availability::Unavailable);
        let trial = (0..order.first().copied().unwrap_or(own)).find(|index| {
            self.0[*index].is_trial_due && usable[*index] != Availability::Unavailable
        });
        (trial, order)
    }

    fn failover(self, attempt: Attempt, resend: Resend, cause: NotSent) -> Failover {
        // An avoided provider that passes its tests is better than one that certainly fails.
        let has_failed = matches!(
            cause,
            NotSent::Unreachable | NotSent::NotProcessed | NotSent::Deferred
        );
        if attempt.in_doubt {
            let spare = attempt.another.filter(|spare| {
                let spare = self.0[*spare];
                let is_last_resort = (has_failed && spare.responds())
                    || (cause == NotSent::Unattributed
                        && spare.availability == Availability::Available);
                // After an account's limit, waiting for an unavailable provider is better than staying.
                is_last_resort || spare.is_healthy() || cause == NotSent::AccountLimit
            });
            // Even a resend that its provider would deduplicate moves, or it could not leave a dead spare.
            let next_probe = attempt
                .another
                .filter(|it| resend.may_move() && self.is_next_probe(attempt.provider, *it, cause));
            return Failover {
                another: spare.filter(|_| resend.fails_over(cause)).or(next_probe),
                ..Failover::default()
            };
        }
        let (mut providers, mut first) = (self.usable(), self.first());
        // An avoided provider is the last resort after a refusal, but not while a spare is only slow.
        let preferred = self.prefer(&providers, if has_failed { TRIAL_PENALTY } else { 0 });
        let takes_any = matches!(
            cause,
            NotSent::Unattributed
                | NotSent::AccountLimit
                | NotSent::Unavailable
                | NotSent::Unrenderable
        );
        if preferred != providers && !takes_any {
            first = route::next(&preferred, None, false).unwrap_or(first);
            providers = preferred;
        }
        let another = route::after(&providers, attempt.provider);
        let first = first.min(attempt.provider);
        Failover {
            another,
            first,
            is_last_resort: has_failed && self.0[another.unwrap_or(first)].penalty == TRIAL_PENALTY,
        }
    }

    /// Whether a resend that has failed as the probe of `own` becomes the probe of `other`.
    fn is_next_probe(self, own: usize, other: usize, cause: NotSent) -> bool {
        let can_return = matches!(
            cause,
            NotSent::Unreachable | NotSent::NotProcessed | NotSent::Throttled | NotSent::Account
        );
        // It cannot return to a provider that has refused the message, so it only leaves a spare.
        let is_refused = matches!(cause, NotSent::Unattributed | NotSent::RefusalRun);
        (can_return || (is_refused && other < own))
            && self.0[own].availability != Availability::Available
            && self.0[other].availability == Availability::ProbeDue
            // An avoided provider would use up the resend before it is ready for trials.
            && self.0[other].penalty <= TRIAL_PENALTY
    }

    /// The first provider that serves it, or else the channel's first.
    fn first(self) -> usize {
        self.0.iter().position(|one| one.serves).unwrap_or_default()
    }

    fn round_from(self, start: usize) -> impl Iterator<Item = usize> {
        (start..self.0.len()).chain(0..start)
    }

    /// The availabilities, with the providers that do not serve it as unavailable.
    fn usable(self) -> Vec<Availability> {
        let usable = |one: &ProviderCandidate| {
            if one.serves {
                one.availability
            } else {
                Availability::Unavailable
            }
        };
        self.0.iter().map(usable).collect()
    }

    fn prefer(self, providers: &[Availability], tolerated: u32) -> Vec<Availability> {
        route::prefer(providers, |index| {
            self.0[index].penalty.saturating_sub(tolerated)
        })
    }
}

impl ProviderCandidate {
    /// A provider that nothing speaks against.
    pub const HEALTHY: Self = Self {
        availability: Availability::Available,
        penalty: 0,
        serves: true,
        has_refused: false,
        is_trial_due: false,
    };

    /// Whether it is available and not avoided.
    #[must_use]
    pub fn is_healthy(&self) -> bool {
        self.availability == Availability::Available && self.penalty == 0
    }

    /// Whether it is healthy, or avoided but ready for trials.
    #[must_use]
    pub fn responds(&self) -> bool {
        self.availability == Availability::Available && self.penalty <= TRIAL_PENALTY
    }
}

impl Choice {
    /// Whether this provider gets the message only because of [`Candidates::divert`].
    #[must_use]
    pub fn is_diversion(&self, provider: usize) -> bool {
        self.diversions.contains(&provider)
    }

    /// The providers that are better than `own`, best first. `has_trial`: this worker has obtained the trial.
    pub fn alternatives(&self, has_trial: bool) -> impl Iterator<Item = usize> {
        self.trial
            .filter(|_| has_trial)
            .into_iter()
            .chain(self.preferred.iter().copied())
            .take_while(|index| *index != self.own)
    }
}

#[cfg(test)]
#[path = "choice_tests.rs"]
mod tests;
