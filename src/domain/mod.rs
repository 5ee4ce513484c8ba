//! Domain types and pure decisions: no I/O, no async, no clock, no randomness.
//!
//! Clock readings and random numbers are arguments, so every decision can be table-tested and model-checked.

pub mod change;
pub mod event;
pub mod evidence;
pub mod gate;
pub mod health;
pub mod limit;
pub mod message;
pub mod ordering;
pub mod phase;
pub mod policy;
pub mod recipient;
pub mod request;
pub mod sanitize;
pub mod send;
pub mod stats;
pub mod stored_text;

// Former paths. New code uses the real ones.
#[doc(hidden)]
pub use self::evidence::{
    capability, controls, export_summary, gap, log_record, matching, receipt, reconciliation,
    resolve, scope_header, smart_encoding,
};
#[doc(hidden)]
pub use self::gate::{consent, only_to, quota, send_window, wall_clock};
#[doc(hidden)]
pub use self::limit::rate;
#[doc(hidden)]
pub use self::message::{
    attachment, control_headers, copies, email, email_headers, identity, notification, segments,
    trace,
};
#[doc(hidden)]
pub use self::ordering::{stream, strict_order};
#[doc(hidden)]
pub use self::recipient::{country, destination, mailbox, regions};
#[doc(hidden)]
pub use self::send::{attribution, breaker, error_code, failure, outcome, route, schedule, settle};
