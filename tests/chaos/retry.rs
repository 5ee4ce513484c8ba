//! Retries a round whose fault had no effect, since such a round passes without testing anything.

use crate::tally::Tally;

/// On a busy machine, a fault can strike before its target has started. This many misses in a row indicate a bug in the
/// schedule.
const MAX_ROUNDS: u64 = 5;

/// Runs rounds with consecutive seeds until one of the counts in `evidence` is positive. Calls `missed` with the seed
/// of each round that had no effect.
pub async fn until_fault_takes_effect(
    first: u64,
    evidence: &[&str],
    mut round: impl AsyncFnMut(u64) -> Tally,
    mut missed: impl FnMut(u64),
) {
    for seed in first..first + MAX_ROUNDS {
        let tally = round(seed).await;
        if evidence.iter().any(|count| tally.of(count) > 0) {
            return;
        }
        missed(seed);
    }
    panic!("the fault had no effect in {MAX_ROUNDS} rounds: {evidence:?}");
}
