//! The recipients of a message. Each gets a notification of its own: a copy.

use uuid::Uuid;

use super::email::ShownRecipients;
use super::notification::{Kind, Notification};
use super::simplify::Simplification;
use crate::phase::Phase;
use crate::recipient::mailbox;

/// One addressee of a message.
#[derive(Clone, PartialEq, Eq)]
pub struct Addressee {
    /// In canonical form.
    pub address: String,
    pub name: Option<String>,
    /// The first field that lists it: `to`, `cc` or `bcc`.
    pub field: &'static str,
    /// The message that a rule has rendered for this recipient alone. It has the key and the id of the whole message.
    pub personal: Option<Box<Notification>>,
}

/// Everyone who gets a copy, and the headers that they see.
#[derive(Clone, Default, PartialEq, Eq)]
pub struct Recipients {
    /// Distinct, and at least one. A list has `to`, `cc` and `bcc` in this order, each sorted.
    pub all: Vec<Addressee>,
    pub shown: ShownRecipients,
    /// They come from an SMTP envelope. A relay may split one email into several transactions, so each is independent.
    pub is_envelope: bool,
    /// Holds for every copy, whichever provider sends it.
    pub private_copies: PrivateCopies,
    /// The invalid entries of an event's lists.
    pub dropped: Vec<DroppedRecipient>,
}

/// Whether each copy names only its own recipient, for the providers that cannot show To and Cc.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum PrivateCopies {
    /// No. Such a provider cannot carry an email that shows other recipients.
    #[default]
    Off,
    /// Yes, because the channel has `private_copies = true`.
    Configured,
    /// Yes, because no provider of the channel can show them. Each copy that it changes records the simplification.
    Needed,
}

/// An entry of a list that gets no copy. It never quotes the entry.
#[derive(Clone, Debug, PartialEq, Eq, serde::Serialize)]
pub struct DroppedRecipient {
    /// The field and the entry's index, as in `to[1]`.
    pub field: String,
    /// A sentence that begins with `field`.
    pub detail: String,
}

impl Recipients {
    /// Whether the message is stored as copies. Otherwise it is one ordinary notification.
    #[must_use]
    pub fn needs_copies(&self) -> bool {
        self.is_envelope || self.all.len() > 1
    }

    /// Whether the headers of a recipient's copy differ from those of an email to that recipient alone.
    fn shows_others_to(&self, recipient: &Addressee) -> bool {
        match (&self.shown.to[..], &self.shown.cc[..]) {
            ([only], []) => !has_address(only, &recipient.address),
            (_, _) => true,
        }
    }

    /// Makes a notification the copy that asks most of a provider: one that can carry it can carry all. That does
    /// not hold for personal copies, which it leaves to the caller.
    pub fn address_for_trial(&self, notification: &mut Notification) {
        let shows_others = |one: &&Addressee| one.personal.is_none() && self.shows_others_to(one);
        if let Some(recipient) = self.all.iter().find(shows_others) {
            self.address(recipient, notification);
        }
    }

    /// Addresses a notification to one of the recipients. Its content becomes extended only if that is needed.
    pub fn address(&self, recipient: &Addressee, notification: &mut Notification) {
        if let Some(personal) = &recipient.personal {
            return notification.clone_from(personal);
        }
        notification.to.clone_from(&recipient.address);
        if Kind::of(&recipient.address) == Kind::Sms {
            return;
        }
        let shown = self.shows_others_to(recipient).then(|| self.shown.clone());
        let extended = &mut notification.content.extended;
        if extended.is_some() || shown.is_some() || recipient.name.is_some() {
            let extended = extended.get_or_insert_default();
            extended.recipient_name.clone_from(&recipient.name);
            // Any provider can carry an email that has only blind copies.
            let names_others = shown.as_ref().is_some_and(|it| it.addresses().count() > 0);
            let is_simplified = self.private_copies == PrivateCopies::Needed && names_others;
            let is_private = self.private_copies == PrivateCopies::Configured || is_simplified;
            // A private copy is extended too, because its stored form and its request must not change.
            extended.shown = shown.filter(|_| !is_private);
            let changes = &mut extended.simplified;
            changes.retain(|it| *it != Simplification::PrivateCopy);
            changes.extend(is_simplified.then_some(Simplification::PrivateCopy));
        }
    }
}

/// A message has the phase of its copy with the lowest rank. So it is final only if all its copies are, `sent` only if
/// all were sent or cancelled, and `cancelled` only if all are.
#[must_use]
pub const fn rank(phase: Phase) -> u8 {
    match phase {
        Phase::Parked => 0,
        Phase::Sending => 1,
        Phase::Queued => 2,
        Phase::Unconfirmed => 3,
        Phase::Failed => 4,
        Phase::Expired | Phase::Superseded => 5,
        Phase::Suppressed => 6,
        Phase::Sent => 7,
        Phase::Cancelled => 8,
    }
}

/// The key of a list's copy at a `position` from 2. It needs no secret, so a provider still knows the send key after a
/// ledger was lost together with its list key.
#[must_use]
pub fn listed_key(message_id: Uuid, position: usize) -> String {
    format!("copy:{message_id}:{position}")
}

/// The key of the copy for a recipient of an SMTP envelope. `hmac` hashes with the ledger's list key.
pub fn envelope_key(hmac: impl Fn(&[u8]) -> Vec<u8>, message_id: Uuid, address: &str) -> String {
    let address = address.to_ascii_lowercase();
    let hash = hmac(format!("\0copy\0{message_id}\0{address}").as_bytes());
    format!("copy:{:.32}", hex::encode(hash))
}

/// The key under which an email from SMTP is stored. Without an Idempotency-Key, `key` is a digest of the content,
/// against which a guess of an erased login code could be tested, so it is replaced by a keyed hash.
pub fn envelope_message_key(hmac: impl Fn(&[u8]) -> Vec<u8>, key: &str) -> String {
    let is_digest = |rest: &str| rest.len() == 64 && rest.bytes().all(|it| it.is_ascii_hexdigit());
    match key.strip_prefix("message:").is_some_and(is_digest) {
        true => format!("message:{:.32}", hex::encode(hmac(key.as_bytes()))),
        false => key.to_owned(),
    }
}

/// Omits the addresses.
impl std::fmt::Debug for Recipients {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        write!(f, "{} recipients", self.all.len())
    }
}

impl ShownRecipients {
    /// The bare addresses of To and Cc.
    pub fn addresses(&self) -> impl Iterator<Item = &str> {
        let mailboxes = self.to.iter().chain(&self.cc);
        mailboxes.map(|one| mailbox::split(one).1)
    }

    /// Removes an address with its name, and returns whether it was shown.
    pub fn remove(&mut self, address: &str) -> bool {
        let before = self.to.len() + self.cc.len();
        self.to.retain(|one| !has_address(one, address));
        self.cc.retain(|one| !has_address(one, address));
        self.to.len() + self.cc.len() < before
    }
}

/// Ignores case, like the suppression list.
fn has_address(canonical: &str, address: &str) -> bool {
    mailbox::split(canonical).1.eq_ignore_ascii_case(address)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_phase_of_a_message_claims_nothing_that_a_copy_contradicts() {
        for (one, other) in Phase::ALL
            .iter()
            .flat_map(|one| Phase::ALL.map(|other| (*one, other)))
        {
            let message = std::cmp::min_by_key(one, other, |phase| rank(*phase));
            for copy in [one, other] {
                assert!(copy.is_final() || !message.is_final(), "{one}, {other}");
                match (message, copy) {
                    (Phase::Sent, _) => assert!(matches!(copy, Phase::Sent | Phase::Cancelled)),
                    (Phase::Cancelled, _) | (_, Phase::Parked) => assert_eq!(message, copy),
                    (_, _) => {}
                }
            }
        }
    }
}
