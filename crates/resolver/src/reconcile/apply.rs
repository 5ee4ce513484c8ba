//! Compares one page, and writes what it proves.
//!
//! If a notification was resent, nuncio stores each record's id and delivery state with the request that caused it. An
//! old bounce in the log does not suppress a recipient who has since been removed from the suppression list.

use std::collections::{HashMap, HashSet};

use uuid::Uuid;

use super::absence::Absences;
use super::assign::Basis;
use super::judge::{JudgedPage, Judgement, Presence, judge};
use super::lost::{is_unclaimed_arrival, lost_records};
use super::relay::correct_records;
use super::scope::Scope;
use super::segments::merge_segments;
use super::tally::Tally;
use super::{Purpose, Run, refusals};
use nuncio_domain::evidence::log_record::RecordMeaning;
use nuncio_domain::evidence::reconciliation::LimitationReason;
use nuncio_domain::evidence::scope_header::ScopeHeader;
use nuncio_domain::message::identity::{generation_of, notification_of};
use nuncio_domain::message::notification::Content;
use nuncio_domain::phase::Phase;
use nuncio_domain::send::settle::Source;
use nuncio_engine::receipts::record::ReceiptRecorder;
use nuncio_import::postfix::MESSAGE_ID_FIELD;
use nuncio_ledger::receipt::IncomingReceipt;
use nuncio_ledger::reconcile::pages::StagedPage;
use nuncio_ledger::transition::{DoubtAfter, Move};
use nuncio_ledger::{Ledger, LedgerError};
use nuncio_provider::Provider;
use nuncio_provider::log::hiding_header;
use nuncio_telemetry::metrics::result;

/// Rows per write, which keeps their locks short.
pub(super) const WRITE_BATCH: usize = 500;

/// Emails read per statement. Each may have 256 KiB.
pub(super) const CONTENT_BATCH: usize = 100;

/// Those of these notifications that a header keeps out of the provider's listing.
#[nuncio_runtime::boxed]
pub async fn hidden_emails(
    ledger: &Ledger,
    provider: &Provider,
    ids: &[Uuid],
) -> Result<HashSet<Uuid>, LedgerError> {
    // A Message-ID hides an email only from lookups.
    let is_hidden = |content: &Content| {
        hiding_header(provider, content).is_some_and(|it| it != ScopeHeader::MessageId)
    };
    ledger.emails_with(ids, &is_hidden).await
}

/// Excuses the missing emails that a header keeps out of the provider's listing.
pub(super) async fn excuse_hidden(
    ledger: &Ledger,
    provider: &Provider,
    judgements: &mut [Judgement<'_>],
) -> Result<(), LedgerError> {
    let missing: Vec<Uuid> = judgements
        .iter()
        .filter(|it| it.presence == Presence::Missing)
        .map(|it| it.row.id)
        .collect();
    let hidden = hidden_emails(ledger, provider, &missing).await?;
    for judged in judgements {
        if hidden.contains(&judged.row.id) {
            judged.presence = Presence::NotCompared(LimitationReason::NotCovered);
        }
    }
    Ok(())
}

/// Loads this field of the content as the text of the emails that a record may match by its own text.
pub(super) async fn load_texts(
    ledger: &Ledger,
    page: &mut StagedPage,
    field: &str,
) -> Result<(), LedgerError> {
    let (mut recipients, mut owners) = (HashSet::new(), HashSet::new());
    for record in &page.records {
        if record.content.is_some() && (record.owner.is_none() || record.reference.is_none()) {
            recipients.insert(record.recipient.clone());
            owners.extend(record.owner);
        }
    }
    // A relay's record without a recipient is matched by its Message-ID alone.
    let needs_all = recipients.contains(&None);
    let ids: Vec<Uuid> = page
        .rows
        .iter()
        .filter(|row| row.recipient.contains('@'))
        .filter(|row| {
            needs_all
                || owners.contains(&row.id)
                || recipients.contains(&Some(row.recipient.to_ascii_lowercase()))
        })
        .map(|row| row.id)
        .collect();
    let mut texts = HashMap::new();
    for ids in ids.chunks(CONTENT_BATCH) {
        texts.extend(ledger.content_field(ids, field).await?);
    }
    for row in &mut page.rows {
        row.text = texts.remove(&row.id).or(row.text.take());
    }
    Ok(())
}

/// Reopens the rows that an operator has resent in a gap, so that their records settle them.
async fn reopen_lost_resends(
    ledger: &Ledger,
    page: &mut StagedPage,
    scope: &Scope,
) -> Result<(), LedgerError> {
    let unsent = (page.rows.iter_mut()).filter(|row| row.phase.certainly_not_sent());
    let mut unsent = HashMap::<_, _>::from_iter(unsent.map(|row| (row.id, row)));
    let sent = (page.records.iter())
        .filter(|it| it.meaning() == RecordMeaning::Sent && !scope.may_be_refusal(it.delivery));
    let consent = ledger.consent();
    let keys = sent.filter_map(|record| {
        let (key, sender) = (record.reference?, record.sender.as_deref());
        let row = unsent.get(&notification_of(key))?;
        // The log also has the records of other channels' providers on the same account.
        let listed = (consent.providers_of(&row.channel)).find(|it| *it == scope.provider);
        let other = listed.and_then(|it| consent.other_provider_of(&row.channel, it, sender));
        Some((row.id, (key, other.or(listed))))
    });
    let (ids, accepted): (Vec<_>, Vec<_>) = keys.unzip();
    if ids.is_empty() {
        return Ok(());
    }
    ledger.reopen_lost_resends(&accepted).await?;
    // Also reads the rows that a receipt has reopened meanwhile.
    for current in ledger.compared_rows(&ids).await? {
        if let Some(row) = unsent.remove(&current.id) {
            *row = current;
        }
    }
    Ok(())
}

impl Run<'_> {
    pub(super) async fn compare(
        &self,
        mut page: StagedPage,
        unconfirmed: &HashSet<Uuid>,
        scope: &Scope,
        recorder: &ReceiptRecorder,
        tally: &mut Tally<'_>,
        absences: &mut Absences,
    ) -> Result<(), LedgerError> {
        page.records = merge_segments(page.records);
        if scope.is_relay_log {
            correct_records(&mut page, scope);
        }
        if self.purpose.applies_records() {
            reopen_lost_resends(&recorder.ledger, &mut page, scope).await?;
        }
        let field = if scope.is_relay_log {
            MESSAGE_ID_FIELD
        } else {
            "subject"
        };
        load_texts(&recorder.ledger, &mut page, field).await?;
        refusals::load_known(&recorder.ledger, &mut page).await?;
        let mut result = judge(scope, &page);
        excuse_hidden(&recorder.ledger, self.provider, &mut result.rows).await?;
        for judged in &mut result.rows {
            if judged.presence == Presence::Missing && unconfirmed.contains(&judged.row.id) {
                judged.presence = Presence::MayBeQueued;
            }
        }
        absences.add_page(scope, &result);
        let JudgedPage {
            rows: mut judgements,
            unassigned,
            ..
        } = result;
        if let Some(gaps) = self.gap.as_ref().and_then(|it| it.recent.as_ref()) {
            let lost = lost_records(scope, gaps, &judgements, &unassigned);
            recorder.ledger.store_lost_records(gaps, &lost).await?;
            // Their records first put them in doubt, because any provider may have sent them.
            judgements.retain(|it| !is_unclaimed_arrival(gaps, it.row));
        }
        if matches!(self.purpose, Purpose::Settle | Purpose::Gap { .. }) {
            // The listing replaces this provider's lookups. Others that share its account have their own rules.
            judgements.retain(|it| it.row.has_used(&scope.provider));
        }
        for judged in &mut judgements {
            tally.counts.suppressions += self.apply_refusal(judged, scope, recorder).await?;
        }
        if self.purpose.applies_records() {
            for batch in judgements.chunks_mut(WRITE_BATCH) {
                tally.counts.suppressions += self.write(batch, recorder).await?;
            }
            for judgement in &judgements {
                absences.add_written(scope, judgement);
            }
        }
        for judgement in &judgements {
            tally.add_row(judgement);
        }
        for (record, excuse) in unassigned {
            tally.add_record(record, excuse);
        }
        Ok(())
    }

    /// Records the opt-out of a logged refusal, and closes its row. Returns the number of new suppressions.
    async fn apply_refusal(
        &self,
        judged: &mut Judgement<'_>,
        scope: &Scope,
        recorder: &ReceiptRecorder,
    ) -> Result<u64, LedgerError> {
        let (row, ledger, provider) = (judged.row, &recorder.ledger, &self.provider.name);
        let Some(record) = judged.refusal else {
            return Ok(0);
        };
        judged.is_closed &= !refusals::allows_failover(recorder, provider, row.id, record).await?;
        if !self.purpose.applies_records() {
            return Ok(0);
        }
        let suppressed = refusals::record_opt_out(ledger, scope, row.id, record).await?;
        if judged.is_closed
            && let Ok(close) = Move::new(row.id, row.attempt, row.phase, Phase::Unconfirmed)
        {
            let detail = format!(
                "listed the log of {provider} and found {}: not sent again",
                record.describe_refusal()
            );
            let close = close
                .doubt(DoubtAfter::Kept)
                .refused_in_log(record)
                .note("resolver", "look-up", detail);
            judged.is_closed = ledger.apply(&[close]).await?.contains(&row.id);
        }
        Ok(suppressed)
    }

    /// Settles rows and records delivery states. Removes from the judgements what did not take effect. Returns the
    /// number of new suppressions.
    async fn write(
        &self,
        batch: &mut [Judgement<'_>],
        recorder: &ReceiptRecorder,
    ) -> Result<u64, LedgerError> {
        let (ledger, provider) = (&self.reconciler.ledger, &self.provider.name);
        let moves: Vec<Move> = batch.iter().filter_map(|it| self.to_sent(it)).collect();
        let settled = ledger.apply(&moves).await?;
        let moves: HashMap<Uuid, Move> = moves.into_iter().map(|it| (it.id(), it)).collect();
        let writes = batch
            .iter()
            .filter(|it| it.proof.is_some() || it.receipt.is_some() || !it.requests.is_empty());
        let ids: Vec<Uuid> = writes.map(|it| it.row.id).collect();
        if ids.is_empty() {
            return Ok(0);
        }
        let resent = ledger.resent_generations(&ids).await?;
        let mut receipts = Vec::new();
        for judgement in batch {
            let row = judgement.row;
            let lost = judgement.proof.take_if(|_| !settled.contains(&row.id));
            let was_resent = resent
                .get(&row.id)
                .is_some_and(|it| *it > row.first_generation);
            if was_resent || lost.is_some_and(|proof| proof.basis != Basis::Named) {
                judgement.receipt = None;
                judgement.requests.clear();
            } else if let Some(receipt) = judgement.receipt.clone() {
                let provider = provider.clone();
                receipts.push(IncomingReceipt { provider, receipt });
            } else if lost.is_some() && judgement.requests.is_empty() {
                // Another decision was written meanwhile, but the proof still counts.
                receipts.extend(moves.get(&row.id).and_then(|it| it.as_evidence(provider)));
            }
            // Among equal requests, the ledger gives a new id to the latest.
            receipts.extend(judgement.requests.iter().rev().map(|it| IncomingReceipt {
                provider: provider.clone(),
                receipt: it.receipt(),
            }));
            if judgement.proof.is_some() {
                let label = result(&row.channel.as_str().into(), "sent");
                self.reconciler.metrics.verdicts.get_or_create(&label).inc();
            }
        }
        if receipts.is_empty() {
            return Ok(0);
        }
        let (_, suppressed) = recorder.record_and_count(&receipts).await?;
        Ok(suppressed)
    }

    fn to_sent(&self, judged: &Judgement<'_>) -> Option<Move> {
        let (row, proof, provider) = (judged.row, judged.proof?, &self.provider.name);
        let id = proof.record.provider_id.as_deref();
        let (source, id, how) = match proof.basis {
            Basis::Named => (Source::LookUp, id, "under its send key or id"),
            Basis::Inferred => (Source::Inferred, id, "by recipient and time"),
            Basis::Interchangeable => (
                Source::Inferred,
                None,
                "by recipient and time, with one message for each similar notification",
            ),
        };
        let other_key = proof
            .record
            .reference
            .filter(|key| generation_of(*key) != row.generation);
        let how = other_key.map_or(how.to_owned(), |key| format!("under its send key {key}"));
        let detail = format!(
            "listed the log of {provider} and found it {how}{}: it was sent",
            id.map(|id| format!(" ({id})")).unwrap_or_default()
        );
        let id = id.filter(|_| judged.is_sender).map(str::to_owned);
        let mut sent = Move::new(row.id, row.attempt, row.phase, Phase::Sent).ok()?;
        if judged.is_sender {
            let consent = self.reconciler.ledger.consent();
            let sender = proof.record.sender.as_deref().filter(|_| row.is_in_gap());
            let by_sender = consent.other_provider_of(&row.channel, provider, sender);
            sent = sent.with(by_sender.map_or_else(|| provider.clone(), Into::into));
        }
        let sent = sent.proof(source, id).under_key(proof.record.reference);
        Some(sent.note("resolver", "look-up", detail))
    }
}
