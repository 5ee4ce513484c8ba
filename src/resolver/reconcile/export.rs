//! Reads a provider's export on a thread of its own, one page ahead of the run.

use std::fs::File;
use std::io::BufReader;
use std::path::PathBuf;

use tokio::sync::{mpsc, oneshot};

use crate::import::proof::{ExportFormat, ExportStream, ProofOptions};
use crate::provider::listing::LogPage;

/// An export that is being read.
pub struct ExportPages {
    pub(crate) format: ExportFormat,
    /// The operator confirms that it covers the whole period.
    pub(super) is_complete: bool,
    pages: mpsc::Receiver<Result<Option<LogPage>, String>>,
}

/// The error if the reader's thread has panicked, which must not look like the end of the file.
const READER_FAILED: &str = "could not be read; this is a bug in nuncio";

impl ExportPages {
    /// Opens a file and detects its columns.
    ///
    /// # Errors
    /// The cause and its remedy, if the file is unreadable or ambiguous.
    pub(crate) async fn open(path: PathBuf, options: ProofOptions) -> Result<Self, String> {
        let is_complete = options.is_complete;
        let (opened, format) = oneshot::channel();
        let (sender, pages) = mpsc::channel(1);
        std::thread::spawn(move || {
            let file = File::open(path).map_err(|error| error.to_string());
            let open = |file: File| ExportStream::open(Box::new(BufReader::new(file)), &options);
            let stream = file.and_then(open);
            let format = stream.as_ref().map(|stream| stream.format.clone());
            let _ = opened.send(format.map_err(Clone::clone));
            if let Ok(mut stream) = stream {
                while sender.blocking_send(stream.next_page()).is_ok() {}
            }
        });
        Ok(Self {
            format: format.await.map_err(|_| READER_FAILED)??,
            is_complete,
            pages,
        })
    }

    pub(super) async fn next(&mut self) -> Result<Option<LogPage>, String> {
        self.pages.recv().await.ok_or(READER_FAILED)?
    }
}
