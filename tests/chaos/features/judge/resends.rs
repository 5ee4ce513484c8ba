//! When a message in doubt is resent, and where.

use super::Judge;
use crate::features::journal::{Fact, Millis};

/// Changes of provider after a request that may have had an effect.
#[derive(Default)]
pub struct Moves {
    /// Those that left a provider which may have sent it. Each must be counted.
    pub count: usize,
    pub reuses_key: bool,
}

impl Judge<'_> {
    /// A restore loses providers and send keys, so its rounds are judged by their copies alone.
    pub fn moves_in_doubt(self) -> Moves {
        let (timeline, mut moves) = (&self.own.timeline, Moves::default());
        if !timeline.restores().is_empty() {
            return moves;
        }
        let exact_logs = ["log", "replay+log", "receipts"];
        let proves_absence = exact_logs.iter().any(|level| self.case.has(level));
        let copies = self.known_copies();
        let (mut last, mut may_have_sent) = (None, false);
        for (at, fact) in &timeline.0 {
            if let Fact::Request {
                provider,
                generation,
                ..
            } = *fact
            {
                if let Some((from, old_generation)) = last.replace((provider, generation))
                    && from != provider
                    && may_have_sent
                {
                    moves.count += 1;
                    moves.reuses_key |= generation == old_generation;
                    may_have_sent = false;
                }
                may_have_sent |= copies.contains(at);
            } else if *fact == Fact::LeftInDoubt {
                may_have_sent |= !proves_absence;
            } else if *fact == Fact::Reopening {
                // It had ended without reaching its recipient.
                may_have_sent = false;
            }
        }
        moves
    }

    /// Whether a message that waited for evidence at `at` was resent only later. Most messages have no deadline
    /// after a gap, and none has one while a guard suppresses it.
    pub(super) fn misses_deadline(self, at: Millis) -> bool {
        let timeline = &self.own.timeline;
        let exceptions =
            timeline.times(|fact| matches!(fact, Fact::Restored { .. } | Fact::OptingIn));
        self.case.has_deadline()
            && exceptions.is_empty()
            && timeline.requests(None).last() > Some(&at)
    }
}
