//! Allocates time slices of a rate-limited provider to all workers.

use std::time::Duration;

use crate::{Ledger, LedgerError, age, seconds};

/// A request for a slice of a provider's time.
#[derive(Clone, Copy, Debug)]
pub struct SpanRequest {
    pub span: Duration,
    /// How far in the future it may begin.
    pub ahead: Duration,
    /// The longest slice that any worker requests. Time allocated beyond `ahead + longest` results from a clock that
    /// was set back or an obsolete rate, and counts as free.
    pub longest: Duration,
}

/// The result of a [`SpanRequest`].
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Span {
    /// Granted; it begins after this delay.
    Granted(Duration),
    /// Fully allocated; retry after this delay.
    Full(Duration),
}

impl Ledger {
    /// Takes the next free slice of a provider's time. Under demand, slices follow each other without gap or overlap.
    ///
    /// # Errors
    /// When the database is unreachable. A slice may then go unused.
    pub async fn take_span(
        &self,
        provider: &str,
        wanted: SpanRequest,
    ) -> Result<Span, LedgerError> {
        let SpanRequest {
            span,
            ahead,
            longest,
        } = wanted;
        let query = sqlx::query!(
            r#"with taken as (
                insert into provider_pace as p (provider, free_at)
                values ($1, now() + make_interval(secs => $2))
                on conflict (provider) do update set free_at =
                    make_interval(secs => $2) + case
                        when p.free_at between now() and now() + make_interval(secs => $4)
                        then p.free_at else now() end
                where p.free_at <= now() + make_interval(secs => $3)
                    or p.free_at > now() + make_interval(secs => $4)
                returning free_at
            )
            select true as "ours!",
                extract(epoch from free_at - clock_timestamp())::float8 as "free_in!"
            from taken
            union all
            select false, extract(epoch from free_at - clock_timestamp())::float8
            from provider_pace where provider = $1 and not exists (select from taken)"#,
            provider,
            seconds(span),
            seconds(ahead),
            seconds(ahead + longest),
        );
        let record = self.fetch_optional(query).await?;
        // No row: another worker inserted it concurrently.
        let (ours, free_in) = record.map_or((false, 0.0), |row| (row.ours, row.free_in));
        let free_in = age(free_in);
        Ok(if ours {
            Span::Granted(free_in.saturating_sub(span))
        } else {
            Span::Full(free_in.saturating_sub(ahead))
        })
    }
}
