//! The expected numbers of lost, doubled and parked messages, with their standard deviations.

use serde::Serialize;

use super::paths::{FinalPhase, MessagePath, for_each_path};
use super::probability::ExpectedCount;
use super::situation::Situation;
use nuncio_domain::policy::Policy;

/// What happens to `messages` messages. Every count is a mean with its spread; the messages are
/// taken as independent of each other.
#[derive(Clone, Copy, Debug, Default, PartialEq, Serialize)]
pub struct Prediction {
    /// How many messages this is about.
    pub messages: u32,
    /// Attempts, replays included, each one HTTP request (unless the worker died just before it).
    pub requests: ExpectedCount,
    /// Messages the recipients got, doubled ones included. This is what a provider's own count
    /// shows, and what it bills.
    pub physically_sent: ExpectedCount,
    /// Messages that never reached their recipient, whatever the ledger says.
    pub lost: ExpectedCount,
    /// The part of the lost that the ledger calls `sent`: a fuzzy lookup took another sender's
    /// message for ours. These go unnoticed.
    pub lost_unnoticed: ExpectedCount,
    /// Messages that recipients got beyond the first of each.
    pub duplicates: ExpectedCount,
    /// Times a message was sent again in doubt. nuncio counts these; most were no duplicates.
    pub possible_duplicates: ExpectedCount,
    /// Messages left for an operator.
    pub parked: ExpectedCount,
    /// The part of the parked that the recipient has in fact got.
    pub parked_delivered: ExpectedCount,
    /// Parked messages that are lost unless an operator resends them.
    pub parked_lost: ExpectedCount,
    /// Messages proved absent with no attempt left: lost, and known to be. (A late log can be
    /// wrong about a few.)
    pub failed: ExpectedCount,
}

/// Predicts what becomes of `messages` messages under `policy`. Exact, not simulated: it adds up
/// every course that a message can take.
#[must_use]
pub fn predict(messages: u32, policy: Policy, situation: &Situation) -> Prediction {
    let mut paths = Vec::new();
    for_each_path(situation, policy, |chance, path| paths.push((chance, path)));
    let expected = |measure: fn(&MessagePath) -> u32| {
        // The first and second moment, per message.
        let (mut mean, mut square) = (0.0_f64, 0.0);
        for (chance, path) in &paths {
            let value = f64::from(measure(path));
            mean += chance * value;
            square += chance * value * value;
        }
        // Below zero only by rounding.
        let variance = mean.mul_add(-mean, square).max(0.0);
        let messages = f64::from(messages);
        ExpectedCount {
            mean: messages * mean,
            sd: (messages * variance).sqrt(),
        }
    };
    Prediction {
        messages,
        requests: expected(|path| path.requests),
        physically_sent: expected(|path| path.received),
        lost: expected(|path| (path.received == 0).into()),
        lost_unnoticed: expected(|path| {
            (path.received == 0 && path.rest == FinalPhase::Sent).into()
        }),
        duplicates: expected(|path| path.received.saturating_sub(1)),
        possible_duplicates: expected(|path| path.possible_duplicates),
        parked: expected(|path| (path.rest == FinalPhase::Parked).into()),
        parked_delivered: expected(|path| {
            (path.received > 0 && path.rest == FinalPhase::Parked).into()
        }),
        parked_lost: expected(|path| {
            (path.received == 0 && path.rest == FinalPhase::Parked).into()
        }),
        failed: expected(|path| (path.rest == FinalPhase::Failed).into()),
    }
}

#[cfg(test)]
#[path = "predict_tests.rs"]
mod tests;
