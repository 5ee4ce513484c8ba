//! Ordering modes of streams, and gap counting.

use std::time::Duration;

/// What a channel promises about the notifications of one stream.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Ordering {
    /// Only the newest is sent: one that comes behind a newer one is recorded as superseded.
    Latest,
    /// Each is sent once its predecessor is final.
    Strict {
        /// How long missing sequence numbers, or a predecessor in doubt, block the rest.
        gap_timeout: Duration,
    },
}

/// Sequence numbers that were skipped, and those that arrived late. A gap that is never filled means that messages were
/// lost upstream of the queue.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Gaps {
    /// Sequence numbers between two claimed ones that had not arrived by then.
    pub opened: u64,
    /// Notifications that came after a newer one.
    pub filled: u64,
}

impl Gaps {
    /// The gaps that a claim opened and filled in one stream, given the highest sequence number `before` it and the
    /// `new` ones.
    ///
    /// Nothing is known to be missing before the first that is ever seen of a stream.
    #[must_use]
    pub fn between(before: Option<i64>, mut new: Vec<i64>) -> Self {
        new.sort_unstable();
        new.dedup();
        let (late, ahead): (Vec<i64>, Vec<i64>) = new
            .into_iter()
            .filter(|seq| Some(*seq) != before)
            .partition(|seq| Some(*seq) < before);
        let mut opened = 0;
        let mut at = before;
        for next in ahead {
            opened += at.map_or(0, |at| next.abs_diff(at) - 1);
            at = Some(next);
        }
        Self {
            opened,
            filled: late.len() as u64,
        }
    }
}

impl std::ops::AddAssign for Gaps {
    fn add_assign(&mut self, other: Self) {
        self.opened = self.opened.saturating_add(other.opened);
        self.filled = self.filled.saturating_add(other.filled);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_gap_is_the_missing_range_between_sequence_numbers() {
        let table: [(Option<i64>, &[i64], u64, u64); 11] = [
            (None, &[7], 0, 0),
            (None, &[1, 2, 3], 0, 0),
            (None, &[4, 1], 2, 0),
            (Some(1), &[2], 0, 0),
            (Some(1), &[5], 3, 0),
            (Some(1), &[5, 3, 3], 2, 0),
            (Some(5), &[2], 0, 1),
            (Some(5), &[2, 3, 6, 8], 1, 2),
            (Some(5), &[5], 0, 0),
            (Some(5), &[], 0, 0),
            (Some(i64::MIN), &[i64::MAX], u64::MAX - 1, 0),
        ];
        for (before, new, opened, filled) in table {
            let gaps = Gaps::between(before, new.to_vec());
            assert_eq!(gaps, Gaps { opened, filled }, "{before:?} {new:?}");
        }
    }
}
