//! Logs the recipients that a transaction refused, because common clients report success if any other was accepted.

use std::sync::Arc;

/// Logs one warning when it is dropped, however the transaction ends.
pub(super) struct RefusedRecipients {
    channel: Arc<str>,
    over_limit: u64,
    malformed: u64,
}

impl RefusedRecipients {
    pub(super) fn new(channel: Arc<str>) -> Self {
        Self {
            channel,
            over_limit: 0,
            malformed: 0,
        }
    }

    /// Counts a refusal of RCPT by its reply code.
    pub(super) fn record(&mut self, code: u16) {
        match code {
            452 => self.over_limit += 1,
            _ => self.malformed += 1,
        }
    }
}

impl Drop for RefusedRecipients {
    fn drop(&mut self) {
        if self.over_limit + self.malformed > 0 {
            tracing::warn!(
                channel = %self.channel,
                over_limit = self.over_limit,
                malformed = self.malformed,
                "refused recipients of an SMTP transaction: they get no email unless the client sends it again"
            );
        }
    }
}
