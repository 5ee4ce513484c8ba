//! One adapter per vendor, plus the configurable HTTP gateway and SMTP.

pub mod aws;
pub mod aws_sms;
pub mod bird;
pub mod brevo;
pub mod http;
pub mod infobip;
pub mod mailgun;
mod meaning;
mod paging;
#[cfg(test)]
pub(crate) mod pigeon;
pub mod postmark;
pub(super) mod prelude;
pub mod resend;
pub mod sendgrid;
pub mod ses;
pub mod smtp;
pub mod smtp_reply;
mod span;
mod status;
pub mod twilio;
pub mod vonage_sms;

use super::service::Service;

/// Every supported service, by its `kind` in the configuration. To add one, see docs/internals/adding-a-provider.md.
pub const SERVICES: &[(&str, &Service)] = &[
    (aws_sms::SERVICE.name, &aws_sms::SERVICE),
    (bird::SERVICE.name, &bird::SERVICE),
    (brevo::SERVICE.name, &brevo::SERVICE),
    (http::SERVICE.name, &http::SERVICE),
    (infobip::SERVICE.name, &infobip::SERVICE),
    (mailgun::SERVICE.name, &mailgun::SERVICE),
    (postmark::SERVICE.name, &postmark::SERVICE),
    (resend::SERVICE.name, &resend::SERVICE),
    (sendgrid::SERVICE.name, &sendgrid::SERVICE),
    (ses::SERVICE.name, &ses::SERVICE),
    (smtp::SERVICE.name, &smtp::SERVICE),
    (twilio::SERVICE.name, &twilio::SERVICE),
    (vonage_sms::SERVICE.name, &vonage_sms::SERVICE),
];
