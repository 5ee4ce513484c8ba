//! The JSON form of an email, as in `docs/reference/messages.md`.

use std::collections::BTreeMap;
use std::io::{self, Write};

use serde::Serialize;

use super::body::Body;
use nuncio_engine::intake::decode::Rejection;

#[derive(Serialize)]
pub(super) struct Message<'a> {
    pub(super) key: String,
    pub(super) from: Option<String>,
    pub(super) to: Vec<String>,
    pub(super) cc: Vec<String>,
    pub(super) reply_to: Vec<String>,
    pub(super) subject: Option<String>,
    pub(super) headers: BTreeMap<String, String>,
    #[serde(flatten)]
    pub(super) body: Body<'a>,
}

impl Message<'_> {
    /// Stops at `limit`, because JSON escapes can multiply the size of a text by six.
    pub(super) fn encode(&self, expected_bytes: usize, limit: usize) -> Result<Vec<u8>, Rejection> {
        let bytes = Vec::with_capacity(expected_bytes.min(limit));
        let mut buffer = LimitedBuffer { bytes, limit };
        serde_json::to_writer(&mut buffer, self).map_err(|_| {
            let detail = format!(
                "the email exceeds the limit of {limit} bytes, which follows the channel's `max_attachments`"
            );
            Rejection::new("too_large", detail)
        })?;
        Ok(buffer.bytes)
    }
}

struct LimitedBuffer {
    bytes: Vec<u8>,
    limit: usize,
}

impl Write for LimitedBuffer {
    fn write(&mut self, bytes: &[u8]) -> io::Result<usize> {
        if self.bytes.len() + bytes.len() > self.limit {
            return Err(io::ErrorKind::FileTooLarge.into());
        }
        self.bytes.write(bytes)
    }

    fn flush(&mut self) -> io::Result<()> {
        Ok(())
    }
}
