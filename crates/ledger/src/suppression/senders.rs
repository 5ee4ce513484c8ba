//! Finds the channels that texted someone from a number other than their default.

use crate::claim::content::{ERASED_SENDER, read_content};
use crate::query::filter::moment_params;
use crate::query::time_ranges::TimeRangeCursor;
use crate::retention::tombstone::{ErasedContent, hash_sender};
use crate::schema::indexes::BY_OWN_SENDER;
use crate::{Ledger, LedgerError};
use nuncio_domain::gate::consent::normalize_sender;

impl Ledger {
    /// The channels that may have sent `recipient` an SMS whose own `from` was `number`.
    pub async fn channels_that_texted(
        &self,
        recipient: &str,
        number: &str,
    ) -> Result<Vec<String>, LedgerError> {
        // Until `nuncio migrate` has built the index, only the newest rows are read: all receipts wait for this.
        let mut since = None;
        if self.valid_indexes(&[BY_OWN_SENDER]).await?.is_empty() {
            let newest = self.next_page(&mut TimeRangeCursor::of(None, None)).await?;
            (since, _) = moment_params(newest.and_then(|(start, _)| start));
        }
        let query = sqlx::query!(
            r#"select channel, content from entry
               where recipient = $1 and may_have_own_sender(recipient, content)
                   and sends > 0 and accepted_at >= coalesce($2::timestamptz, '-infinity')"#,
            recipient,
            since,
        );
        let rows = self.fetch_all(query).await?;
        if rows.is_empty() {
            return Ok(Vec::new());
        }
        let key = self.list_key().await?;
        let (hash, number) = (hash_sender(&key, number), normalize_sender(number));
        let is_from_number = |stored: &[u8]| match ErasedContent::read(stored) {
            Some(erased) => erased.metadata.get(ERASED_SENDER) == Some(&hash),
            None => (read_content(stored).ok().and_then(|content| content.from))
                .is_some_and(|from| normalize_sender(&from) == number),
        };
        let rows = rows.into_iter().filter(|row| is_from_number(&row.content));
        Ok(rows.map(|row| row.channel).collect())
    }
}
