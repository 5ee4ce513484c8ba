//! Incidents: their posts, their pages and their resends.

mod causes;
mod failing_channel;
mod offers;
mod partial;
mod posts;
mod processes;
pub mod resend;
mod shop;
mod steps;
