//! The mechanisms PLAIN (RFC 4616) and LOGIN.

use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;

use super::reply::Reply;

/// What the server is waiting for.
pub(super) enum Challenge {
    Plain,
    UserName,
    Password { user: String },
}

/// The state of an exchange after a response.
pub(super) enum Progress {
    Next(Challenge),
    Complete { user: String, password: String },
}

impl Challenge {
    pub(super) fn prompt(&self) -> Reply {
        let text = match self {
            Self::Plain => "",
            Self::UserName => "Username:",
            Self::Password { .. } => "Password:",
        };
        Reply::new(334, "", STANDARD.encode(text))
    }

    pub(super) fn respond(self, response: &str) -> Result<Progress, Reply> {
        let malformed = || Reply::new(501, "5.5.2", "the login was cancelled or is malformed");
        // RFC 4954 writes an empty initial response as "=".
        let decoded = STANDARD.decode(if response == "=" { "" } else { response });
        let text = decoded.ok().and_then(|bytes| String::from_utf8(bytes).ok());
        let text = text.ok_or_else(malformed)?;
        let (user, password) = match self {
            Self::UserName => return Ok(Progress::Next(Self::Password { user: text })),
            Self::Password { user } => (user, text),
            Self::Plain => match text.split('\0').collect::<Vec<_>>()[..] {
                [_identity, user, password] => (user.to_owned(), password.to_owned()),
                _ => return Err(malformed()),
            },
        };
        Ok(Progress::Complete { user, password })
    }
}
