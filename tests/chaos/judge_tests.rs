//! Tests of how a round is judged to have exercised its fault.

use crate::retry::until_fault_takes_effect;
use crate::tally::Tally;

#[tokio::test]
async fn a_round_whose_fault_had_no_effect_is_retried_with_the_next_seed() {
    let mut missed = Vec::new();
    let round = async |seed| {
        let mut tally = Tally::default();
        tally.count("hits", u64::from(seed == 9));
        tally
    };
    until_fault_takes_effect(7, &["hits"], round, |seed| missed.push(seed)).await;
    assert_eq!(missed, [7, 8]);
}

#[tokio::test]
#[should_panic(expected = "had no effect in 5 rounds")]
async fn a_fault_that_never_takes_effect_fails_the_test() {
    until_fault_takes_effect(1, &["hits"], async |_| Tally::default(), |_| ()).await;
}
