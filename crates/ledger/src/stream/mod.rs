//! Stream ordering, and pruning of stream positions.

pub mod latest;
pub mod strict;

use std::time::Duration;

use super::{Ledger, LedgerError, seconds};

impl Ledger {
    /// Deletes up to `limit` streams that have been idle for `age`. A stream with an open notification is kept, or
    /// that notification could be mistaken for the newest.
    ///
    /// A deleted stream restarts at any position, so `age` must be the key retention: longer than any message can be
    /// late.
    pub async fn prune_streams(&self, age: Duration, limit: u32) -> Result<u64, LedgerError> {
        let query = sqlx::query!(
            "delete from stream where (channel, name) in (
                select channel, name from stream
                where taken_at < now() - make_interval(secs => $1) and look_at is null
                    and (channel, name) not in (
                        select channel, stream from open_notification where stream is not null)
                limit $2 for update skip locked)
             and taken_at < now() - make_interval(secs => $1)",
            seconds(age),
            i64::from(limit),
        );
        self.execute(query).await
    }
}
