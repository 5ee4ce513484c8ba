//! `nuncio list --csv` and `--xlsx`.

use std::fs::{self, OpenOptions};
use std::io::{self, Write};
use std::os::unix::fs::OpenOptionsExt as _;
use std::path::{Path, PathBuf};

use clap::{ArgGroup, Args};

use crate::cli::ViewerArg;
use crate::cli::exit::DONE;
use crate::cli::terminal::Terminal;
use nuncio_config::ConfiguredNames;
use nuncio_health::export::{Export, ExportFormat, ExportRequest};
use nuncio_ledger::Ledger;
use nuncio_ledger::query::filter::Filter;
use nuncio_ops::{OpsError, names};
use nuncio_output::progress::Progress;
use nuncio_output::terminal::{ignore_broken_pipe, print_stderr};
use nuncio_output::{format, plural};

#[derive(Clone, Debug, Default, Args)]
#[command(group(ArgGroup::new("export").args(["csv", "xlsx"]).conflicts_with_all(["limit", "json"])))]
#[command(mut_arg("by", |by| by.help_heading("Export")))]
pub(super) struct ExportArgs {
    /// Write all matches, of any age unless you give --since, as CSV to a new file or to standard output.
    #[arg(long, value_name = "FILE", num_args = 0..=1, default_missing_value = "-", help_heading = "Export")]
    csv: Option<PathBuf>,
    /// Like --csv, to a new .xlsx file. All cells are text, so no digits are lost.
    #[arg(long, value_name = "FILE", help_heading = "Export")]
    xlsx: Option<PathBuf>,
    /// Export full recipients instead of masked ones. The audit log records it.
    #[arg(long, requires = "export", help_heading = "Export")]
    recipients: bool,
    #[command(flatten)]
    viewer: ViewerArg,
}

impl ExportArgs {
    /// The format and the file, if an export is requested.
    pub(super) fn target(&self) -> Option<(ExportFormat, &Path)> {
        let csv = self.csv.as_deref().map(|path| (ExportFormat::Csv, path));
        csv.or(self.xlsx.as_deref().map(|path| (ExportFormat::Xlsx, path)))
    }
}

pub(super) async fn run(
    ledger: &Ledger,
    names: &ConfiguredNames,
    filter: Filter,
    args: &ExportArgs,
    (format, path): (ExportFormat, &Path),
    terminal: &mut Terminal<'_>,
) -> Result<u8, OpsError> {
    let (channel, provider) = (filter.channel.as_deref(), filter.provider.as_deref());
    names::require_exist(ledger, names, channel, provider).await?;
    let viewer = (args.recipients).then(|| args.viewer.name("--recipients"));
    let viewer = viewer.transpose()?;
    let request = ExportRequest {
        filter,
        names,
        format,
        reveal_to: viewer.as_deref(),
    };
    if path.as_os_str() == "-" {
        match write(ledger, request, terminal.out).await {
            Ok(count) => print_stderr(&format_args!("Wrote {count}.")),
            Err(OpsError::Terminal(error)) => ignore_broken_pipe(Err(error))?,
            Err(error) => return Err(error),
        }
    } else {
        let count = write_file(ledger, request, path).await?;
        terminal.print(&format!("Wrote {count} to {}.\n", display(path)))?;
    }
    Ok(DONE)
}

/// The file gets its name only when it is complete, so that an interrupted export cannot pass for a whole one.
async fn write_file(
    ledger: &Ledger,
    request: ExportRequest<'_>,
    path: &Path,
) -> Result<String, OpsError> {
    let name = display(path);
    // An existing file may be evidence, so it is never replaced. The new one holds personal data.
    if path.exists() {
        let message = format!("{name} already exists: choose another file name");
        return Err(OpsError::Usage(message));
    }
    let unwritable = |error: io::Error| OpsError::Usage(format!("cannot write {name}: {error}"));
    let partial = path.with_added_extension(format!("{}.partial", std::process::id()));
    let mut options = OpenOptions::new();
    options.write(true).create_new(true).mode(0o600);
    let mut file = options.open(&partial).map_err(unwritable)?;
    let written = match write(ledger, request, &mut file).await {
        Ok(count) => (file.sync_all().and_then(|()| fs::rename(&partial, path)))
            .map(|()| count)
            .map_err(unwritable),
        Err(OpsError::Terminal(error)) => Err(unwritable(error)),
        Err(error) => Err(error),
    };
    written.inspect_err(|_| drop(fs::remove_file(&partial)))
}

/// Returns the number of notifications in words.
async fn write(
    ledger: &Ledger,
    request: ExportRequest<'_>,
    out: &mut dyn Write,
) -> Result<String, OpsError> {
    let count = |export: &Export| plural(format::number(export.rows), "notification");
    let (mut export, progress) = (Export::start(ledger, request).await?, Progress::spinner());
    while let Some(chunk) = export.next_chunk().await? {
        // The spinner may share a terminal with the output.
        progress.suspend(|| out.write_all(&chunk).and_then(|()| out.flush()))?;
        progress.set_message(format!("{} exported", count(&export)));
    }
    progress.finish();
    Ok(count(&export))
}

fn display(path: &Path) -> String {
    format::name(&path.display().to_string())
}
