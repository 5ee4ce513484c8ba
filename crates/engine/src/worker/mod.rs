//! The path from a claim to its outcome: slots, send gate, limiter, circuit breaker, request, settlement and retries.

pub mod admission;
pub mod attachments;
pub mod breakers;
mod budget;
mod closed_window;
pub mod delivery_resend;
mod dispatch;
mod diversion;
pub mod due;
mod due_uploads;
mod finish;
pub mod gate;
pub mod lane;
mod late_response;
pub mod limiter;
pub mod linger;
pub mod poll;
mod read_ahead;
pub mod request;
mod routing;
pub mod send;
pub mod settler;
pub mod slots;
pub mod streams;
pub mod strict_order;
pub mod templates;
pub mod unreserved;
pub mod watermark;

use std::time::Duration;

/// How long a statement waits for rows that are certain to come: about the one commit that it saves. Longer would leave
/// slots idle; shorter would not gather a batch.
pub(crate) const LINGER: Duration = Duration::from_millis(1);
