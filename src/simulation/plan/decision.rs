//! Which policy is cheaper: counts times prices, the break-even price of a lost message, and the same with each
//! kind of provider.

use std::time::Duration;

use serde::Serialize;

use super::{
    predict::{Prediction, predict},
    situation::Situation,
};
use nuncio_domain::evidence::capability::{Dedupe, Lookup};
use nuncio_domain::policy::Policy;

/// Counts and costs are given per this many messages.
pub(super) const MILLION: u32 = 1_000_000;

/// What things cost, in any one currency. Each 0 or more.
#[derive(Clone, Copy, Debug, PartialEq, Serialize)]
pub struct Prices {
    /// One message that never arrives.
    pub lost: f64,
    /// One message that arrives once more than it should.
    pub doubled: f64,
    /// Minutes an operator spends on one parked message.
    pub parked_minutes: f64,
    /// One minute of an operator's time.
    pub minute: f64,
}

impl Prices {
    /// One parked message.
    #[must_use]
    pub fn parked(&self) -> f64 {
        self.parked_minutes * self.minute
    }
}

/// The comparison of both policies on one channel.
#[derive(Clone, Copy, Debug, PartialEq, Serialize)]
pub struct PolicyDecision {
    /// At-most-once, per million.
    pub at_most_once: Priced,
    /// At-least-once, per million.
    pub at_least_once: Priced,
    pub verdict: CostVerdict,
    /// At which price of a lost message that changes.
    pub break_even: BreakEven,
}

/// Prices both policies on the same channel.
#[must_use]
pub fn decide(situation: &Situation, prices: &Prices) -> PolicyDecision {
    let [at_most_once, at_least_once] =
        Policy::ALL.map(|policy| Priced::new(policy, situation, prices));
    PolicyDecision {
        at_most_once,
        at_least_once,
        verdict: verdict(&at_most_once, &at_least_once),
        break_even: break_even(&at_most_once, &at_least_once, prices),
    }
}

/// Which policy is cheaper at these prices.
#[derive(Clone, Copy, Debug, PartialEq, Serialize)]
#[serde(rename_all = "kebab-case")]
pub enum CostVerdict {
    /// This one, by so much per million messages.
    Cheaper {
        policy: Policy,
        /// The difference, in the currency of the prices, above 0.
        saves: f64,
    },
    /// They cost the same, to a millionth.
    Same,
}

/// The price of a lost message at which both policies cost the same, when nothing else changes.
#[derive(Clone, Copy, Debug, PartialEq, Serialize)]
#[serde(rename_all = "kebab-case")]
pub enum BreakEven {
    /// At-least-once is cheaper once a lost message costs more than this.
    At {
        /// The price of a lost message.
        lost_price: f64,
        /// The same in doubled messages; `None` if those cost nothing.
        ratio: Option<f64>,
    },
    /// One policy never costs more than the other, whatever a lost message costs.
    Always { policy: Policy },
    /// The policies do the same on this channel.
    NoDifference,
}

/// What a policy costs per million messages, in the currency of the prices.
#[derive(Clone, Copy, Debug, PartialEq, Serialize)]
pub struct Cost {
    /// For the lost ones, parked or not.
    pub lost: f64,
    /// For the doubled ones.
    pub doubled: f64,
    /// For the time spent on parked ones.
    pub parked: f64,
    /// All three.
    pub total: f64,
    /// Hours of an operator's time in it.
    pub person_hours: f64,
}

/// A policy's counts and costs per million messages.
#[derive(Clone, Copy, Debug, PartialEq, Serialize)]
pub struct Priced {
    pub policy: Policy,
    pub counts: Prediction,
    pub cost: Cost,
}

impl Priced {
    /// Predicts and prices a million messages under one policy.
    fn new(policy: Policy, situation: &Situation, prices: &Prices) -> Self {
        let counts = predict(MILLION, policy, situation);
        let lost = counts.lost.mean * prices.lost;
        let doubled = counts.duplicates.mean * prices.doubled;
        let parked = counts.parked.mean * prices.parked();
        let cost = Cost {
            lost,
            doubled,
            parked,
            total: lost + doubled + parked,
            person_hours: counts.parked.mean * prices.parked_minutes / 60.0,
        };
        Self {
            policy,
            counts,
            cost,
        }
    }
}

fn verdict(once: &Priced, again: &Priced) -> CostVerdict {
    let difference = once.cost.total - again.cost.total;
    // Costs are sums over hundreds of courses; below this they differ by rounding only.
    if difference.abs() <= 1e-6 * once.cost.total.max(again.cost.total) {
        return CostVerdict::Same;
    }
    let policy = if difference > 0.0 {
        Policy::AtLeastOnce
    } else {
        Policy::AtMostOnce
    };
    CostVerdict::Cheaper {
        policy,
        saves: difference.abs(),
    }
}

fn break_even(once: &Priced, again: &Priced, prices: &Prices) -> BreakEven {
    // A millionth of a message per million: rounding, not a difference.
    const NOTHING: f64 = 1e-6;
    let saved = once.counts.lost.mean - again.counts.lost.mean;
    let paid = (again.cost.doubled + again.cost.parked) - (once.cost.doubled + once.cost.parked);
    if saved > NOTHING && paid > NOTHING {
        let lost_price = paid / saved;
        let ratio = Some(lost_price / prices.doubled).filter(|ratio| ratio.is_finite());
        BreakEven::At { lost_price, ratio }
    } else if saved > NOTHING || paid < -NOTHING {
        BreakEven::Always {
            policy: Policy::AtLeastOnce,
        }
    } else if paid > NOTHING {
        BreakEven::Always {
            policy: Policy::AtMostOnce,
        }
    } else {
        BreakEven::NoDifference
    }
}

/// One kind of provider on the same channel.
#[derive(Clone, Copy, Debug, PartialEq, Serialize)]
pub struct Comparison {
    /// What it promises, in a few words.
    pub provider: &'static str,
    /// What it does with a second request under the same key.
    pub dedupe: Dedupe,
    /// How its log can be searched.
    pub lookup: Lookup,
    /// Counts, costs and the cheaper policy.
    pub decision: PolicyDecision,
}

/// Decides for four kinds of provider: no promise, a fuzzy log, an exact log, a remembered key.
#[must_use]
pub fn compare_capabilities(situation: &Situation, prices: &Prices) -> [Comparison; 4] {
    const SETTLE: Duration = Duration::from_mins(10);
    const RETENTION: Duration = Duration::from_hours(30 * 24);
    const WINDOW: Duration = Duration::from_hours(24);
    let fuzzy = Lookup::ByRecipient {
        settle: SETTLE,
        retention: RETENTION,
    };
    let exact = Lookup::ByReference {
        settle: SETTLE,
        retention: RETENTION,
    };
    [
        ("no guarantees", Dedupe::None, Lookup::None),
        ("log by recipient (fuzzy)", Dedupe::None, fuzzy),
        ("log by reference (exact)", Dedupe::None, exact),
        (
            "remembers the key, 24 h",
            Dedupe::Replay { window: WINDOW },
            Lookup::None,
        ),
    ]
    .map(|(provider, dedupe, lookup)| {
        let situation = Situation {
            dedupe,
            lookup,
            ..*situation
        };
        Comparison {
            provider,
            dedupe,
            lookup,
            decision: decide(&situation, prices),
        }
    })
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::simulation::plan::probability::Probability;

    /// 2 % of requests and 5 % of responses lost, and no evidence.
    const BLIND: Situation = Situation {
        tries: 64,
        ..Situation::new(
            Dedupe::None,
            Lookup::None,
            Probability::clamped(0.02),
            Probability::clamped(0.05),
        )
    };

    fn prices(lost: f64, doubled: f64, parked: f64) -> Prices {
        Prices {
            lost,
            doubled,
            parked_minutes: 1.0,
            minute: parked,
        }
    }

    #[test]
    fn without_operator_cost_the_break_even_matches_the_formula() {
        let formula = 0.05 / (0.95 * 0.02);
        let found = decide(&BLIND, &prices(1.0, 2.0, 0.0)).break_even;
        assert!(
            matches!(found, BreakEven::At { ratio: Some(ratio), .. } if (ratio - formula).abs() < 1e-9),
            "{found:?}"
        );
    }

    #[test]
    fn below_the_break_even_price_at_most_once_is_cheaper_and_above_it_at_least_once() {
        let BreakEven::At { lost_price, .. } = decide(&BLIND, &prices(1.0, 10.0, 0.1)).break_even
        else {
            panic!("there is such a price");
        };
        for (factor, cheaper) in [(0.99, Policy::AtMostOnce), (1.01, Policy::AtLeastOnce)] {
            let verdict = decide(&BLIND, &prices(lost_price * factor, 10.0, 0.1)).verdict;
            assert!(
                matches!(verdict, CostVerdict::Cheaper { policy, .. } if policy == cheaper),
                "{verdict:?} at {factor} × {lost_price}"
            );
        }
    }

    #[test]
    fn with_high_operator_cost_at_least_once_is_cheaper_even_if_a_lost_message_costs_nothing() {
        let policy = Policy::AtLeastOnce;
        let found = decide(&BLIND, &prices(0.0, 1.0, 5.0)).break_even;
        assert_eq!(found, BreakEven::Always { policy });
    }
}
