//! The intake spans of a batch, one for each message with a sampled `traceparent`.

use super::batch::{IngestResult, result_label};
use super::decode::Rejection;
use super::prepare::Prepared;
use super::raw::RawMessage;
use nuncio_config::Channel;
use nuncio_ledger::claim::Claim;
use nuncio_telemetry::traces::{IntakeBatch, MessageSpan};

pub(super) struct IntakeSpans<'a> {
    channel: &'a Channel,
    batch: IntakeBatch<'a>,
    /// Each with its message's index in the batch.
    spans: Vec<(usize, MessageSpan)>,
}

impl<'a> IntakeSpans<'a> {
    /// `None` unless traces are exported.
    pub(super) fn begin(channel: &'a Channel) -> Option<Self> {
        Some(Self {
            batch: IntakeBatch::begin(channel)?,
            channel,
            spans: Vec::new(),
        })
    }

    /// Starts the span of a message. If the message is invalid, only a header can name its trace.
    pub(super) fn start(
        &mut self,
        index: usize,
        message: &RawMessage,
        prepared: &Result<Prepared, Rejection>,
    ) {
        let valid = prepared.as_ref().ok().map(|prepared| match prepared {
            Prepared::One(one) => (&*one.claim.notification, one.provider),
            Prepared::Copies(copies) => (&copies.template, copies.provider),
        });
        let traceparent = match valid {
            Some((notification, _)) => notification.content.traceparent(),
            None => message.envelope.traceparent.as_deref(),
        };
        let mut span = self.batch.span(traceparent, message.envelope.transport);
        if let Some((notification, provider)) = valid {
            span.identify(notification, &self.channel.providers[provider]);
        }
        self.spans.push((index, span));
    }

    /// Ends all spans. `results` are in the batch's order.
    pub(super) fn end(self, results: &[IngestResult]) {
        for (index, span) in self.spans {
            match results.get(index) {
                Some(Ok(ingested)) => {
                    let claim = &ingested.claim;
                    let is_rejected = matches!(claim, Claim::Conflict { .. } | Claim::TooOldToKnow);
                    span.end(result_label(&Ok(claim.clone())), is_rejected);
                }
                Some(Err(rejection)) => span.end(rejection.reason, !rejection.is_handled()),
                None => {}
            }
        }
    }
}
