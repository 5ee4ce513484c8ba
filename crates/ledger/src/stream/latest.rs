//! Claims for `latest` ordering, where only the newest notification of a stream is sent.
//!
//! One statement claims the row and advances the stream. Of two racing workers, the second sees the first's position
//! and gives up its older claims before any request. If it dies in between, the resolver finds the row in doubt and
//! does not send it either.
//!
//! Rows are written in id order and then streams in name order, so that batches cannot deadlock.

use std::collections::HashSet;

use uuid::Uuid;

use crate::claim::insert::ClaimColumns;
use crate::claim::{Claim, ClaimTerms, NewClaim};
use crate::transition::Move;
use crate::{Ledger, LedgerError};
use nuncio_domain::change::Change;
use nuncio_domain::ordering::stream::Gaps;
use nuncio_domain::phase::Phase;

impl Ledger {
    /// Like [`Ledger::claim`], but records notifications behind the newest of their stream as superseded, and also
    /// returns the sequence gaps. Duplicates, scheduled and too-old messages do not advance their stream.
    pub async fn claim_latest(
        &self,
        terms: &ClaimTerms,
        batch: &[NewClaim],
        token: Uuid,
    ) -> Result<(Vec<Claim>, Gaps), LedgerError> {
        let new = ClaimColumns::of(batch);
        let written = self.insert(terms, &new, token, true).await?;
        let mut claim_results = self
            .claim_results(terms, batch, &new, &written, token)
            .await?;
        // A retry finds claims from an earlier try, whose position has not been checked.
        if written.some_are_behind || !written.is_all_of(&new) {
            let behind = self.supersede_stale_claims(&new.ids, token).await?;
            for (claim, claim_result) in batch.iter().zip(&mut claim_results) {
                let is_behind = || behind.contains(&claim.notification.id);
                if matches!(claim_result, Claim::Claimed { .. }) && is_behind() {
                    *claim_result = Claim::Superseded;
                }
            }
            let is_claimed = |claim_result: &Claim| matches!(claim_result, Claim::Claimed { .. });
            if !behind.is_empty() && !claim_results.iter().any(is_claimed) {
                // No outcome will follow to end the batch.
                let known = self.identified().await?;
                self.end_batches(&[token], &known).await?;
            }
        }
        let gaps = gaps(written.before, batch, &claim_results);
        Ok((claim_results, gaps))
    }

    /// Supersedes this token's claims that are now behind the newest of their stream.
    async fn supersede_stale_claims(
        &self,
        ids: &[Uuid],
        token: Uuid,
    ) -> Result<HashSet<Uuid>, LedgerError> {
        let query = sqlx::query_scalar!(
            "select n.id from entry n join stream s on s.channel = n.channel and s.name = n.stream
             where n.id = any($1) and n.token = $2 and n.attempt = 1 and n.phase = 'sending'
                and is_behind_stream(n.seq, n.id, s.seq, s.taken_by)",
            ids,
            token,
        );
        let behind = self.fetch_all(query).await?;
        let superseded = Change {
            uncounted: true,
            ..Change::to(Phase::Superseded)
        };
        let detail = "superseded by a newer notification of its stream: no request was made";
        let moves = behind.iter().filter_map(|id| {
            let change = Move::of(*id, 1, Phase::Sending, superseded).ok()?;
            Some(change.note("worker", "decision", detail.into()))
        });
        let moves: Vec<Move> = moves.collect();
        if !moves.is_empty() {
            self.apply(&moves).await?;
        }
        Ok(behind.into_iter().collect())
    }
}

/// The sequence gaps between each stream's position `before` and the batch.
pub(crate) fn gaps(
    before: Vec<(String, Option<i64>)>,
    batch: &[NewClaim],
    claim_results: &[Claim],
) -> Gaps {
    let mut gaps = Gaps::default();
    for (stream, before) in before {
        let new = batch
            .iter()
            .zip(claim_results)
            .filter_map(|(claim, claim_result)| {
                let notification = &claim.notification;
                let is_new = !matches!(
                    claim_result,
                    Claim::Duplicate(_)
                        | Claim::Conflict { .. }
                        | Claim::TooOldToKnow
                        | Claim::TooLate
                );
                let is_in_stream = notification.stream.as_deref() == Some(&*stream);
                // It advances the stream when it comes due.
                let is_for_later = *claim_result == Claim::Queued && notification.send_at.is_some();
                notification
                    .seq
                    .filter(|_| is_new && is_in_stream && !is_for_later)
            });
        gaps += Gaps::between(before, new.collect());
    }
    gaps
}
