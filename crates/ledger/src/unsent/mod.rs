//! Notifications that cannot be sent at present, by cause.

pub mod expiry;
pub mod former_names;
pub mod missing_template;
pub mod orphans;
mod paced;
mod postponed;
pub mod setbacks;
pub mod unsendable;
pub mod waiting;
