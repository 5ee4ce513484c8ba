//! The SMTP envelope, and the ways in which a transaction can stop.

use lettre::Address;
use reqwest::header::HeaderValue;

use super::connection::SmtpError;
use super::mail::{FROM, ReturnPath, TO};
use super::refusal::{RejectionScope, is_session_limit};
use super::reply::{refused, smtp_response};
use crate::client::RequestFailure;
use crate::credentials::{CredentialsError, CredentialsFault};
use crate::request::RETURN_PATH;
use crate::{Request, Response, mime};
use nuncio_domain::recipient::mailbox::split;

/// Reserved for examples, and never followed by an email.
const TEST_RECIPIENT: &str = "nobody@example.com";

/// Why the relay did not accept an email.
pub(super) enum SmtpFailure {
    /// A 4yz or 5yz reply.
    Rejected(Box<Response>),
    /// The email was not transmitted completely.
    NotSent(String),
    /// No OAuth token could be fetched, so no session was opened.
    NoToken(RequestFailure),
    /// The final dot was written, or may have been.
    Unknown(String),
}

impl From<SmtpFailure> for CredentialsError {
    fn from(failure: SmtpFailure) -> Self {
        if let SmtpFailure::NoToken(failure) = failure {
            return failure.into();
        }
        let fault = if failure.is_unauthenticated() {
            CredentialsFault::Rejected
        } else {
            CredentialsFault::Inconclusive
        };
        Self {
            fault,
            text: failure.into_message(),
        }
    }
}

impl SmtpFailure {
    /// Whether the relay ended the session, and certainly did not accept the email.
    pub(super) fn ends_session(&self) -> bool {
        match self {
            Self::Rejected(response) => {
                response.status == 421
                    || self.is_unauthenticated()
                    || is_session_limit(&response.text(""))
            }
            Self::NotSent(_) => true,
            Self::NoToken(_) | Self::Unknown(_) => false,
        }
    }

    /// Whether the relay rejected the credentials (RFC 4954). A session's token may also expire while it is open.
    pub(super) fn is_unauthenticated(&self) -> bool {
        matches!(self, Self::Rejected(response) if matches!(response.status, 530 | 534 | 535))
    }

    /// The error message.
    pub(super) fn into_message(self) -> String {
        match self {
            Self::Rejected(response) => {
                let text = String::from_utf8_lossy(&response.body);
                format!("the relay replied: {} {text}", response.status)
            }
            Self::NotSent(detail) | Self::Unknown(detail) => detail,
            Self::NoToken(failure) => failure.to_string(),
        }
    }
}

#[derive(Clone)]
pub(super) struct SmtpEnvelope {
    pub(super) from: Address,
    pub(super) to: Address,
    /// Whether an envelope address or `Reply-To` is not ASCII.
    pub(super) has_non_ascii: bool,
    /// Whether every email has this `from`.
    is_from_fixed: bool,
}

impl SmtpEnvelope {
    pub(super) fn of(request: &Request, return_path: &ReturnPath) -> Result<Self, SmtpFailure> {
        let address = |value: Option<&HeaderValue>| {
            let bytes = value.map(HeaderValue::as_bytes);
            let text = std::str::from_utf8(bytes.unwrap_or_default()).unwrap_or_default();
            mime::address(text).map_err(|error| SmtpFailure::NotSent(error.to_string()))
        };
        let headers = &request.headers;
        Ok(Self {
            from: address(headers.get(RETURN_PATH).or(headers.get(FROM)))?,
            to: address(headers.get(TO))?,
            is_from_fixed: return_path.fixed().is_some(),
            // Everything except addresses is encoded as ASCII.
            has_non_ascii: !request.body.is_ascii(),
        })
    }

    /// An envelope from `sender` to a reserved address, for `nuncio check`.
    pub(super) fn for_test(sender: &str) -> Option<Self> {
        let (_, from) = split(sender);
        Some(Self {
            from: mime::address(from).ok()?,
            to: TEST_RECIPIENT.parse().ok()?,
            has_non_ascii: !from.is_ascii(),
            is_from_fixed: false,
        })
    }

    /// The local rejection of an email that RFC 6531 forbids sending to this relay.
    pub(super) fn needs_smtputf8(&self) -> Response {
        let from: &str = self.from.as_ref();
        let whose = if from.is_ascii() {
            RejectionScope::Email
        } else {
            RejectionScope::Sender
        };
        let text = "5.6.7 nuncio did not try: the relay does not offer SMTPUTF8, which an address in this email requires";
        smtp_response(whose, 553, text.into())
    }

    /// Classifies an error at `stage`. Only for I/O errors before the final dot, which mean that nothing was sent.
    pub(super) fn stopped(&self, stage: RejectionScope, error: &SmtpError) -> SmtpFailure {
        let SmtpError::Rejected(reply) = error else {
            return SmtpFailure::NotSent(error.to_string());
        };
        let mut response = refused(stage, reply);
        let text = String::from_utf8_lossy(&response.body).to_lowercase();
        let names = |address: &Address| text.contains(&address.to_string().to_lowercase());
        if RejectionScope::of(&response) == RejectionScope::Sender {
            if names(&self.to) && !names(&self.from) {
                // A trial account may only send to verified recipients, and gets the error for unverified senders.
                RejectionScope::Email.attach_to(&mut response);
            } else if self.is_from_fixed && (stage == RejectionScope::Sender || names(&self.from)) {
                RejectionScope::Account.attach_to(&mut response);
            }
        }
        SmtpFailure::Rejected(response.into())
    }
}
