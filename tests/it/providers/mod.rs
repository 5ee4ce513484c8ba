//! The adapters of real services, each over HTTP against a fake that behaves as that service is
//! documented: its answers, its memory of keys, its log with its lag, its receipts.

#![allow(
    dead_code,
    reason = "a part that no service of the day needs is still the fakes'"
)]

pub mod account;
mod attachments;
mod aws_role;
mod aws_sms;
mod bird;
mod brevo;
mod client;
mod effects;
mod error_codes;
mod events;
pub mod fake;
pub mod infobip;
mod listing;
mod mailgun;
pub mod postmark;
mod reconcile;
mod record_owners;
mod resend;
mod sendgrid;
mod ses;
mod smtp;
mod smtp_oauth;
mod smtp_sessions;
mod sns;
pub mod twilio;
mod vonage_sms;
