//! Lets a caller withdraw a message until its write begins.

use std::sync::Arc;

use nuncio_runtime::lock::Mutex;

/// Decides the race between storing a message and withdrawing it. Whoever takes the ticket first keeps it, so a withdrawn
/// message is certainly never stored.
#[derive(Clone, Debug, Default)]
pub struct Ticket(Arc<Mutex<Option<Holder>>>);

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Holder {
    Caller,
    Writer,
}

impl Ticket {
    /// Withdraws the message, unless its write has begun. Returns whether it is withdrawn.
    #[must_use]
    pub fn withdraw(&self) -> bool {
        self.take(Holder::Caller)
    }

    /// Whether [`Ticket::withdraw`] has succeeded.
    #[must_use]
    pub fn is_withdrawn(&self) -> bool {
        *self.0.lock() == Some(Holder::Caller)
    }

    /// Returns whether the message may be written. Each try of the write may call it.
    pub(super) fn begin_write(&self) -> bool {
        self.take(Holder::Writer)
    }

    /// Ends a write that has certainly stored nothing, and will not be tried again.
    pub fn abandon_write(&self) {
        self.0.lock().take_if(|holder| *holder == Holder::Writer);
    }

    fn take(&self, holder: Holder) -> bool {
        *self.0.lock().get_or_insert(holder) == holder
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_message_is_either_written_or_withdrawn() {
        let ticket = Ticket::default();
        assert!(ticket.begin_write() && ticket.begin_write());
        assert!(!ticket.withdraw() && !ticket.is_withdrawn());
        ticket.abandon_write();
        assert!(ticket.withdraw() && ticket.is_withdrawn());
        ticket.abandon_write();
        assert!(!ticket.begin_write());
    }
}
