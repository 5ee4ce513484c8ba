//! Delivery receipts: how they are received and recorded, and how they resolve doubt.

mod codes;
mod consent;
mod gateway;
mod listener;
mod order;
mod phases;
mod postmark;
mod resend;
mod routes;
mod suppression;
mod unmatched;
mod without_message;
