//! Reads a provider's export or a relay's log on a thread of its own, one page ahead of the run.
//!
//! Twilio can queue a text for 10 hours. So if an export ends at 18:00 and lacks a text from after 08:00, nuncio
//! reports that text as not compared, rather than as missing.

use std::fs::File;
use std::io::{BufRead, BufReader};
use std::path::PathBuf;

use tokio::sync::{mpsc, oneshot};

use super::checkpoint::Checkpoint;
use super::{ReconcileError, ReconcileProgress, Run};
use nuncio_domain::evidence::export_summary::ExportSummary;
use nuncio_import::proof::{ExportFormat, ProofOptions, RecordStream, not_a_relay};
use nuncio_ledger::query::row::Row;
use nuncio_output::rich_text::RichText;
use nuncio_provider::Provider;
use nuncio_provider::listing::LogPage;

/// An export that is being read.
pub struct ExportPages {
    pub format: ExportFormat,
    /// The operator confirms that it covers the whole period.
    pub(super) is_complete: bool,
    pages: mpsc::Receiver<Result<(Option<LogPage>, ExportSummary), RichText>>,
}

/// The error if the reader's thread has panicked, which must not look like the end of the file.
const READER_FAILED: &str = "could not be read; this is a bug in nuncio";

impl ExportPages {
    /// Opens the files and detects their format, with the help of some notifications that were `requested` in the period.
    ///
    /// # Errors
    /// The cause and its remedy, if the file is unreadable or ambiguous.
    #[nuncio_runtime::boxed]
    pub async fn open(
        paths: Vec<PathBuf>,
        mut options: ProofOptions,
        provider: &Provider,
        requested: Vec<Row>,
    ) -> Result<Self, String> {
        options.vendor = Some(provider.facts);
        let (is_complete, is_relay) = (options.is_complete, provider.adapter.transport().is_some());
        let (opened, format) = oneshot::channel();
        let (sender, pages) = mpsc::channel(1);
        std::thread::spawn(move || {
            let files = paths
                .iter()
                .zip(1..)
                .map(|(path, position)| match File::open(path) {
                    Ok(file) => Ok(Box::new(BufReader::new(file)) as Box<dyn BufRead>),
                    Err(error) if paths.len() == 1 => Err(error.to_string()),
                    Err(error) => Err(format!("file {position}: {error}")),
                });
            let files: Result<Vec<_>, String> = files.collect();
            let stream = files.and_then(|files| {
                RecordStream::open(files, &options, &requested).map_err(|error| error.to_string())
            });
            let format = stream.as_ref().map(|(format, _)| format.clone());
            let _ = opened.send(format.map_err(Clone::clone));
            if let Ok((_, mut stream)) = stream {
                while sender.blocking_send(stream.next_page()).is_ok() {}
            }
        });
        let format: ExportFormat = format.await.map_err(|_| READER_FAILED)??;
        if format.is_relay_log && !is_relay {
            return Err(not_a_relay().to_string());
        }
        Ok(Self {
            format,
            is_complete,
            pages,
        })
    }
}

impl Run<'_> {
    /// Stages an export, and applies its keywords once all of it has been read.
    pub(super) async fn import(
        &self,
        state: &mut Checkpoint,
        mut file: ExportPages,
        progress: &impl Fn(ReconcileProgress),
    ) -> Result<(), ReconcileError> {
        let (mut keywords, mut outside_period) = (Vec::new(), 0);
        let mut summary = loop {
            let next = file.pages.recv().await;
            let next = next.unwrap_or_else(|| Err(READER_FAILED.into()));
            let (page, summary) = next.map_err(|error| ReconcileError::File(error.to_string()))?;
            let Some(mut page) = page else { break summary };
            keywords.extend(
                self.keywords_among(std::mem::take(&mut page.inbound))
                    .await?,
            );
            let times = page.records.iter().map(|record| &record.at);
            outside_period += times.filter(|at| !state.listed.contains(*at)).count() as u64;
            self.stage(state, page).await?;
            progress(ReconcileProgress::Listed(state.records));
        };
        if let Some((export, period)) = state.export.as_mut().zip(summary.log_period) {
            // A log covers the time of its lines, and those are not counted by email.
            (export.lines, outside_period) = (Some(period), 0);
        }
        summary.read = summary.read - outside_period + keywords.len() as u64;
        summary.skipped.inbound -= keywords.len() as u64;
        summary.skipped.outside_period = outside_period;
        // Segments are compared with the ledger's, but prices are only summed.
        state.unreadable = summary.unreadable + summary.segments.unwrap_or_default().unreadable;
        state.summary = Some(summary);
        let deferred = self.apply_keywords(state, keywords).await?;
        Ok(self.apply_deferred(state, deferred).await?)
    }
}
