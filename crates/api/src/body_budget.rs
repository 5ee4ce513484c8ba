//! Reads and unpacks request bodies within a memory budget that all requests share.

use std::borrow::Cow;
use std::sync::Arc;

use axum::body::Body;
use axum::http::StatusCode;
use bytes::Bytes;
use tokio::sync::{OwnedSemaphorePermit, Semaphore};

use super::problem::Problem;
use nuncio_engine::http::limits::{BodyError, BodyReader};
use nuncio_engine::intake::decode::{MAX_BODY_BYTES, body};

/// Room for 500 messages of 16 kB. A channel with attachments may raise it.
const MAX_REQUEST_BYTES: usize = 8 << 20;

/// The total unpacked size of the bodies of all requests in flight. More than the largest message with attachments.
const BUDGET_KIB: usize = 64 << 10;

/// With attachments, this much more is kept for small requests, so that uploads cannot starve other channels.
const RESERVED_KIB: usize = 8 << 10;

pub struct BodyBudget {
    /// One permit per KiB.
    permits: Arc<Semaphore>,
    reserved_kib: usize,
    /// The limit of one request.
    max_body_bytes: usize,
}

impl BodyBudget {
    /// A budget for channels with these message size limits.
    pub(super) fn new(limits: impl Iterator<Item = usize>) -> Self {
        let largest = limits.max().unwrap_or(0);
        let reserved_kib = if largest > MAX_BODY_BYTES {
            RESERVED_KIB
        } else {
            0
        };
        Self {
            permits: Arc::new(Semaphore::new(BUDGET_KIB + reserved_kib)),
            reserved_kib,
            max_body_bytes: largest.max(MAX_REQUEST_BYTES),
        }
    }

    /// Reads a body. Fails instead of waiting if the budget is exhausted.
    pub(super) async fn read(&self, body: Body) -> Result<(Bytes, OwnedSemaphorePermit), Problem> {
        let mut permit = self.acquire(1)?;
        let mut reader = BodyReader::new(body, self.max_body_bytes);
        while let Some(length) = reader.read_chunk().await.map_err(|e| self.problem(e))? {
            self.grow(&mut permit, length)?;
        }
        Ok((reader.into_bytes(), permit))
    }

    /// Decompresses a body, and makes its permit cover the result. The size is unknown until then, so each attempt
    /// reserves four times as much as the last.
    pub(super) fn unpack(
        &self,
        permit: &mut OwnedSemaphorePermit,
        packed: Bytes,
        encoding: Option<&str>,
    ) -> Result<Bytes, Problem> {
        let mut limit = packed.len().max(MAX_BODY_BYTES);
        let text = loop {
            match body::text(limit, &packed, encoding) {
                Ok(Cow::Borrowed(text)) => return Ok(packed.slice_ref(text)),
                Ok(Cow::Owned(text)) => break text,
                Err(rejection)
                    if rejection.reason == "too_large" && limit < self.max_body_bytes =>
                {
                    limit = self.max_body_bytes.min(4 * limit);
                    self.grow(permit, limit)?;
                }
                Err(rejection) => return Err(rejection.into()),
            }
        };
        self.grow(permit, text.len())?;
        drop(permit.split(permit.num_permits() - permits_for(text.len())));
        Ok(text.into())
    }

    /// Extends the permit of an email to cover this many bytes, or takes its first. `None` if the budget is exhausted.
    pub fn reserve(
        &self,
        permit: Option<OwnedSemaphorePermit>,
        bytes: usize,
    ) -> Option<OwnedSemaphorePermit> {
        let mut permit = permit.or_else(|| self.acquire(1).ok())?;
        self.grow(&mut permit, bytes).ok().map(|()| permit)
    }

    /// Extends a request's permit to cover this many bytes.
    fn grow(&self, permit: &mut OwnedSemaphorePermit, bytes: usize) -> Result<(), Problem> {
        let missing = permits_for(bytes).saturating_sub(permit.num_permits());
        if missing == 0 {
            return Ok(());
        }
        if bytes > MAX_BODY_BYTES && self.permits.available_permits() < missing + self.reserved_kib
        {
            return Err(Problem::busy());
        }
        permit.merge(self.acquire(missing)?);
        Ok(())
    }

    fn acquire(&self, kib: usize) -> Result<OwnedSemaphorePermit, Problem> {
        let kib = u32::try_from(kib).unwrap_or(u32::MAX);
        let permit = self.permits.clone().try_acquire_many_owned(kib);
        permit.map_err(|_| Problem::busy())
    }

    fn problem(&self, error: BodyError) -> Problem {
        match error {
            BodyError::Interrupted => {
                let detail = "the body is incomplete";
                Problem::new(StatusCode::BAD_REQUEST, "not_json", detail)
            }
            BodyError::TooLarge => {
                let detail = format!("the body exceeds {} bytes", self.max_body_bytes);
                Problem::new(StatusCode::PAYLOAD_TOO_LARGE, "too_large", detail)
            }
        }
    }
}

fn permits_for(bytes: usize) -> usize {
    1 + bytes / 1024
}

#[cfg(test)]
mod tests {
    use std::io::Write as _;

    use axum::response::IntoResponse as _;
    use flate2::Compression;
    use flate2::write::GzEncoder;

    use super::*;
    use nuncio_domain::message::attachment::{MAX_TOTAL_BYTES, max_body_bytes};

    fn gzip(text: &[u8]) -> Bytes {
        let mut encoder = GzEncoder::new(Vec::new(), Compression::fast());
        encoder.write_all(text).unwrap();
        encoder.finish().unwrap().into()
    }

    #[test]
    fn a_compressed_body_holds_its_unpacked_size() {
        let budget = BodyBudget::new([MAX_BODY_BYTES].into_iter());
        for kib in [3, 300] {
            let text = vec![b' '; kib << 10];
            let mut permit = budget.acquire(1).unwrap();
            assert_eq!(budget.unpack(&mut permit, gzip(&text), None).unwrap(), text);
            assert_eq!(permit.num_permits(), kib + 1);
        }
    }

    #[test]
    fn a_body_is_not_unpacked_beyond_the_free_budget() {
        let budget = BodyBudget::new([MAX_BODY_BYTES].into_iter());
        // Only unpacking all of it would find that it is truncated.
        let packed = gzip(&vec![b' '; 600 << 10]);
        let truncated = packed.slice(..packed.len() - 1);
        let status = || {
            let mut permit = budget.acquire(1).unwrap();
            let problem = budget
                .unpack(&mut permit, truncated.clone(), None)
                .unwrap_err();
            problem.into_response().status()
        };
        assert_eq!(status(), StatusCode::UNPROCESSABLE_ENTITY);
        let _others = budget.acquire(BUDGET_KIB - 500).unwrap();
        assert_eq!(status(), StatusCode::SERVICE_UNAVAILABLE);
    }

    #[test]
    fn uploads_that_exhaust_the_budget_leave_room_for_small_requests() {
        let largest = max_body_bytes(MAX_TOTAL_BYTES);
        let budget = BodyBudget::new([largest].into_iter());
        let admit = |bytes| budget.reserve(None, bytes);
        assert!(admit(largest).is_some());
        let uploads: Vec<_> = std::iter::from_fn(|| admit(MAX_BODY_BYTES + 1)).collect();
        assert_eq!(uploads.len(), BUDGET_KIB / 257);
        let small: Vec<_> = std::iter::from_fn(|| admit(1000)).collect();
        assert!(small.len() >= RESERVED_KIB);
    }
}
