//! Decides which messages of a batch are claimed for sending at once, and which are left to the due-row poller.

use chrono::{DateTime, TimeDelta, Utc};

use super::prepare::PreparedMessage;

/// A message of this age may already have a newer one: the margin of the SQL function `is_overtaken`.
const OVERTAKE_MARGIN: TimeDelta = TimeDelta::seconds(3);

/// The state of a channel when a batch arrives.
#[derive(Clone, Copy)]
pub(super) struct ChannelState {
    /// The provider at whose limiter the batch's slots may hold reservations. `None` on a channel that routes by region,
    /// whose slots serve any provider.
    pub(super) slots_provider: Option<usize>,
    /// Messages from a stall may still be unread: see [`crate::worker::watermark`].
    pub(super) is_catching_up: bool,
    /// The database's clock, on a channel with `latest_only`.
    pub(super) latest_only_at: Option<DateTime<Utc>>,
}

/// What placement depends on in a message.
#[derive(Clone, Copy, Default)]
pub(super) struct PlacementFacts {
    provider: usize,
    has_attachments: bool,
    /// It has a `send_at`, or is itself a `reschedule`.
    is_scheduled: bool,
    occurred_at: Option<DateTime<Utc>>,
}

impl PlacementFacts {
    pub(super) fn of(message: &PreparedMessage) -> Self {
        let times = message.times.as_ref();
        Self {
            provider: message.provider,
            has_attachments: !message.claim.notification.content.attachments.is_empty(),
            is_scheduled: times.is_some_and(|times| times.send_at.is_some() || times.reschedule),
            occurred_at: message.claim.notification.occurred_at,
        }
    }

    fn placement(self, channel: ChannelState) -> Placement {
        let has_slot = channel.slots_provider.is_none_or(|it| it == self.provider);
        // A `reschedule` for it may be further back in the queue.
        let may_move = channel.is_catching_up && self.is_scheduled;
        // So may a newer message.
        let may_be_overtaken = channel
            .latest_only_at
            .zip(self.occurred_at)
            .is_some_and(|(now, at)| now - at >= OVERTAKE_MARGIN);
        // The poller sends attachments within its memory budget.
        match has_slot && !may_move && !may_be_overtaken && !self.has_attachments {
            true => Placement::Send(self.provider),
            false => Placement::Queue(self.provider),
        }
    }
}

/// How messages are claimed, with the index of their provider.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum Placement {
    /// Sent at once, as far as the batch has slots.
    Send(usize),
    /// Stored for the due-row poller.
    Queue(usize),
}

/// Groups messages by placement, those to send first. Each group keeps the order of arrival.
pub(super) fn place<T>(
    channel: ChannelState,
    messages: Vec<(PlacementFacts, T)>,
) -> Vec<(Placement, Vec<T>)> {
    let mut groups: Vec<(Placement, Vec<T>)> = Vec::new();
    for (candidate, message) in messages {
        let placement = candidate.placement(channel);
        match groups.iter_mut().find(|group| group.0 == placement) {
            Some((_, group)) => group.push(message),
            None => groups.push((placement, vec![message])),
        }
    }
    groups.sort_by_key(|group| group.0);
    groups
}

#[cfg(test)]
mod tests {
    use super::Placement::{Queue, Send};
    use super::*;

    const STEADY: ChannelState = ChannelState {
        slots_provider: Some(0),
        is_catching_up: false,
        latest_only_at: None,
    };

    fn to(provider: usize) -> PlacementFacts {
        PlacementFacts {
            provider,
            ..PlacementFacts::default()
        }
    }

    fn placed(channel: ChannelState, messages: &[PlacementFacts]) -> Vec<(Placement, Vec<usize>)> {
        place(channel, messages.iter().copied().zip(0..).collect())
    }

    #[test]
    fn messages_for_another_provider_are_queued_after_those_to_send() {
        assert_eq!(
            placed(STEADY, &[to(1), to(0), to(1), to(0)]),
            [(Send(0), vec![1, 3]), (Queue(1), vec![0, 2])]
        );
    }

    #[test]
    fn a_channel_that_routes_by_region_sends_to_each_provider() {
        let by_region = ChannelState {
            slots_provider: None,
            ..STEADY
        };
        assert_eq!(
            placed(by_region, &[to(1), to(0)]),
            [(Send(0), vec![1]), (Send(1), vec![0])]
        );
    }

    #[test]
    fn messages_with_attachments_are_queued() {
        let large = PlacementFacts {
            has_attachments: true,
            ..to(0)
        };
        assert_eq!(placed(STEADY, &[large]), [(Queue(0), vec![0])]);
    }

    #[test]
    fn with_latest_only_a_message_from_a_backlog_is_queued() {
        let now = DateTime::UNIX_EPOCH;
        let aged = |seconds| PlacementFacts {
            occurred_at: Some(now - TimeDelta::seconds(seconds)),
            ..to(0)
        };
        let codes = ChannelState {
            latest_only_at: Some(now),
            ..STEADY
        };
        let batch = [aged(3), aged(2), to(0)];
        assert_eq!(placed(STEADY, &batch), [(Send(0), vec![0, 1, 2])]);
        assert_eq!(
            placed(codes, &batch),
            [(Send(0), vec![1, 2]), (Queue(0), vec![0])]
        );
    }

    #[test]
    fn scheduled_messages_are_queued_only_while_catching_up() {
        let scheduled = PlacementFacts {
            is_scheduled: true,
            ..to(0)
        };
        let catching_up = ChannelState {
            is_catching_up: true,
            ..STEADY
        };
        let batch = [scheduled, to(0)];
        assert_eq!(placed(STEADY, &batch), [(Send(0), vec![0, 1])]);
        assert_eq!(
            placed(catching_up, &batch),
            [(Send(0), vec![1]), (Queue(0), vec![0])]
        );
    }
}
