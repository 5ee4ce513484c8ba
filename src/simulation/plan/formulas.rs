//! The formulas behind the decision, without and with a limit on the tries.
//!
//! They model a sender that retries whenever it gets no response, and a provider without deduplication or lookup. Each
//! try loses its request with probability `p_m`, or else its response with probability `p_a`, so it ends in doubt with
//! probability `d = 1 − (1−p_m)(1−p_a)`.

use serde::Serialize;

use super::probability::Probability;
use super::situation::Situation;
use super::text::{percent, plain, table, wrap};

/// What the formulas say, per message.
#[derive(Clone, Copy, Debug, PartialEq, Serialize)]
pub struct ClosedForms {
    /// Requests sent per message, at least 1. Infinite (JSON: null) if no try can succeed and
    /// nothing limits them.
    pub sends: f64,
    /// Messages the recipient gets beyond the first, per message, without dedup. Without a limit
    /// on the tries this does not depend on `p_m`.
    pub duplicates: f64,
    /// Messages that never reach the recipient, per message, 0 to 1.
    pub lost: f64,
    /// Messages whose last permitted try still ended in doubt, per message, 0 to 1.
    pub unsettled: f64,
}

impl ClosedForms {
    /// Tries until a response comes: sends 1/((1−p_m)(1−p_a)), duplicates p_a/(1−p_a), no loss.
    #[must_use]
    pub fn without_limit(request_loss: Probability, answer_loss: Probability) -> Self {
        let (p_m, p_a) = (request_loss.get(), answer_loss.get());
        let never = request_loss == Probability::ONE;
        Self {
            sends: 1.0 / ((1.0 - p_m) * (1.0 - p_a)),
            duplicates: if never { 0.0 } else { p_a / (1.0 - p_a) },
            lost: if never { 1.0 } else { 0.0 },
            unsettled: 0.0,
        }
    }

    /// At most `tries` tries: sends (1−dᵏ)/(1−d), lost p_mᵏ, unsettled dᵏ, and as duplicates the
    /// effects (1−p_m)·sends less the messages that had at least one. One try loses p_m.
    #[must_use]
    pub fn with_limit(request_loss: Probability, answer_loss: Probability, tries: u32) -> Self {
        let (p_m, doubt) = (request_loss.get(), request_loss.or(answer_loss).get());
        // Added up rather than divided: (1−dᵏ)/(1−d) is 0/0 at d = 1.
        let (mut sends, mut lost, mut unsettled) = (0.0, 1.0, 1.0);
        for _ in 0..tries {
            sends += unsettled;
            unsettled *= doubt;
            lost *= p_m;
        }
        Self {
            sends,
            duplicates: (1.0 - p_m).mul_add(sends, lost - 1.0).max(0.0),
            lost,
            unsettled,
        }
    }
}

/// The closed forms without and with the limit on tries.
#[derive(Clone, Copy, Debug, Serialize)]
pub struct Formulas {
    /// Tries until a response comes.
    pub without_limit: ClosedForms,
    /// At most the given number of tries.
    pub with_limit: ClosedForms,
    pub one_try: ClosedForms,
    /// The price of a lost message, in doubled ones, at which the policies cost the same without
    /// any evidence and ignoring operator time: p_a / ((1−p_a) p_m). `None` without lost requests, since
    /// then sending again saves nothing.
    pub break_even_ratio: Option<f64>,
}

impl Formulas {
    pub(super) fn new(situation: &Situation) -> Self {
        let (p_m, p_a) = (situation.request_lost(), situation.response_lost());
        let doubled = ClosedForms::without_limit(Probability::ZERO, p_a).duplicates;
        let ratio = doubled / p_m.get();
        Self {
            without_limit: ClosedForms::without_limit(p_m, p_a),
            with_limit: ClosedForms::with_limit(p_m, p_a, situation.tries),
            one_try: ClosedForms::with_limit(p_m, p_a, 1),
            break_even_ratio: ratio.is_finite().then_some(ratio),
        }
    }

    /// For a terminal.
    pub(super) fn text(&self, at: &Situation) -> String {
        let row = |name: &str, forms: ClosedForms| {
            let figures = [forms.sends, forms.duplicates, forms.lost, forms.unsettled];
            let [sends, duplicates, lost, unsettled] = figures.map(plain);
            [name.to_owned(), sends, duplicates, lost, unsettled]
        };
        let rows = [
            row("tries without limit", self.without_limit),
            row(&format!("at most {} tries", at.tries), self.with_limit),
            row("one try", self.one_try),
        ];
        let break_even = self.break_even_ratio.map_or_else(
            || "Without lost requests, sending again saves nothing.".to_owned(),
            |ratio| {
                format!(
                    "Ignoring operator time, sending again is cheaper once a lost message costs more \
                     than p_a / ((1−p_a) p_m) = {} doubled ones.",
                    plain(ratio)
                )
            },
        );
        format!(
            "Per message, without dedup or log; p_m = {}, p_a = {} (crashes included):\n{}\n{}\n{}",
            percent(at.request_lost()),
            percent(at.response_lost()),
            table(
                ["", "sends", "duplicates", "lost", "in doubt at the end"],
                rows
            ),
            "Without limit: sends 1/((1−p_m)(1−p_a)), duplicates p_a/(1−p_a), lost 0.",
            wrap("", &break_even),
        )
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const TENTH: Probability = Probability::clamped(0.1);

    fn close(left: f64, right: f64) -> bool {
        (left - right).abs() < 1e-12
    }

    #[test]
    fn ten_percent_loss_gives_1_23_requests_and_one_duplicate_in_nine() {
        let forms = ClosedForms::without_limit(TENTH, TENTH);
        assert!(close(forms.sends, 1.0 / 0.81));
        assert!(close(forms.duplicates, 1.0 / 9.0));
        assert_eq!(forms.lost, 0.0);
    }

    #[test]
    fn duplicates_without_a_limit_do_not_depend_on_lost_requests() {
        let half = ClosedForms::without_limit(Probability::clamped(0.5), TENTH);
        assert!(close(
            half.duplicates,
            ClosedForms::without_limit(TENTH, TENTH).duplicates
        ));
    }

    #[test]
    fn a_single_attempt_loses_at_the_request_loss_rate_and_never_duplicates() {
        let forms = ClosedForms::with_limit(TENTH, TENTH, 1);
        assert!(close(forms.sends, 1.0) && close(forms.lost, 0.1) && close(forms.duplicates, 0.0));
        assert!(close(forms.unsettled, 0.19));
    }

    #[test]
    fn many_attempts_converge_to_the_unlimited_case() {
        let (limited, free) = (
            ClosedForms::with_limit(TENTH, TENTH, 60),
            ClosedForms::without_limit(TENTH, TENTH),
        );
        assert!(close(limited.sends, free.sends) && close(limited.duplicates, free.duplicates));
    }

    #[test]
    fn total_request_loss_loses_everything_and_duplicates_nothing() {
        let forms = ClosedForms::with_limit(Probability::ONE, TENTH, 8);
        assert_eq!((forms.sends, forms.lost, forms.duplicates), (8.0, 1.0, 0.0));
        let forms = ClosedForms::without_limit(Probability::ONE, TENTH);
        assert!(forms.sends.is_infinite());
        assert_eq!((forms.lost, forms.duplicates), (1.0, 0.0));
    }
}
