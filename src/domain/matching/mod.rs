//! Matches the records of a provider's log or export to notifications.
