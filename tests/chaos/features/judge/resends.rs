//! When a message in doubt is resent, and where.

use nuncio::domain::phase::Phase;

use super::Judge;
use crate::features::journal::{Fact, Millis};
use crate::features::outcome::RowState;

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

    /// Any other message to its recipient may be newer, because a skip of time ages only the rows in doubt.
    pub(super) fn may_be_overtaken(self) -> bool {
        self.case.has("latest-only")
            && self.own.row.was_in_doubt
            && self.stream().any(|other| {
                other.message.seq != self.own.message.seq && !other.timeline.copies().is_empty()
            })
    }

    /// Whether a request followed its doubt long after a message that is certainly newer was reported as sent.
    pub(super) fn is_resent_when_overtaken(self) -> bool {
        let timeline = &self.own.timeline;
        let exceptions = timeline.times(|fact| {
            matches!(
                fact,
                Fact::Restored { .. } | Fact::Resending | Fact::Reopening
            )
        });
        if !self.case.has("latest-only") || !exceptions.is_empty() {
            return false;
        }
        let last = timeline.requests(None).pop();
        let Some(resent) = last.filter(|at| *at > timeline.first_or_never(&Fact::LeftInDoubt))
        else {
            return false;
        };
        let due = self
            .own
            .message
            .send_at
            .max(Some(timeline.first_or_never(&Fact::Stored)));
        let is_forgotten = |row: &RowState| row.is_erased && row.requests.is_none();
        self.stream()
            .filter(|other| !other.row.was_in_doubt && !is_forgotten(&other.row))
            .map(|other| &other.timeline)
            .filter(|other| other.first(&Fact::Submitting) > due)
            .filter(|newer| newer.first(&Fact::Undelivered).is_none())
            .filter_map(|newer| newer.first(&Fact::Reported(Phase::Sent)))
            .any(|sent| self.is_past_grace(sent, resent))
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
