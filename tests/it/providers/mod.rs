//! Each vendor's adapter against a fake with the documented responses, idempotency keys, log lag and receipts.

#![allow(
    dead_code,
    reason = "the fakes have features that no current vendor test uses"
)]

pub mod account;
mod attachments;
mod aws_role;
mod aws_sms;
mod bird;
mod brevo;
mod channel_senders;
mod clean_day;
mod client;
mod credentials;
mod details;
mod effects;
mod error_codes;
mod events;
mod exports;
mod extended;
mod infobip;
mod listing;
mod logged_failures;
mod mailgun;
mod microsoft_365;
mod postmark;
mod real_servers;
mod reconcile;
mod record_owners;
mod resend;
mod return_path;
mod secret_lists;
mod sendgrid;
mod ses;
mod smtp;
mod smtp_late_replies;
mod smtp_oauth;
mod smtp_sessions;
mod smtp_size;
mod sns;
mod twilio;
mod vonage_sms;
