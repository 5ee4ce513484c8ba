//! The flags of `nuncio resolve --proof-file` and `--proof-listing`.

use std::fs::File;
use std::io::{self, Read as _};
use std::path::{Path, PathBuf};

use chrono::TimeDelta;
use clap::Args;
use clap::builder::{PossibleValuesParser, TypedValueParser as _};
use encoding_rs::Encoding;
use rlibphonenumber::Region;

use crate::cli::terminal::Terminal;
use nuncio_import::memory::file_budget;
use nuncio_import::proof::{
    ColumnRole, DateOrder, ExportStatus, ProofOptions, Zone, parse_status_definition, role, zone,
};
use nuncio_import::region::region;
use nuncio_import::sheet::lines::encoding;
use nuncio_ledger::query::filter::Moment;
use nuncio_ops::bulk::{
    ProofContent, ProofRequest, ProofSource, ProviderLogs, RestAction, tolerance,
};
use nuncio_ops::{OpsError, time};
use nuncio_output::format;
use nuncio_runtime::lock::Mutex;

/// Standard input is read into memory, and no list of messages in doubt is larger.
const MAX_FILE_BYTES: usize = 256 << 20;

// Clap waives `requires` for an argument that another excludes, but still names it if any other argument is missing. The flags
// that are meant for --proof-listing too therefore do not have it.
#[derive(Clone, Debug, Default, Args)]
#[command(next_help_heading = "With --proof-file or --proof-listing")]
pub(super) struct ProofFileArgs {
    /// What to do with notifications that are not in the file or the listing. Those that are too new for it are always left.
    /// [default: leave]
    #[arg(long, value_name = "WHAT")]
    #[arg(value_parser = PossibleValuesParser::new(["resend", "close", "leave"]).try_map(|text| RestAction::parse(&text)))]
    rest: Option<RestAction>,
    /// When the provider created the file, if that was later than its last line.
    #[arg(long, value_name = "WHEN", requires = "proof_file", conflicts_with = "proof_listing", value_parser = time::parse_past)]
    proof_made: Option<Moment>,
    /// The number of messages that the file must contain, according to the provider.
    #[arg(
        long,
        value_name = "N",
        requires = "proof_file",
        conflicts_with = "proof_listing"
    )]
    proof_lines: Option<usize>,
    /// Confirm that the file or the listing has every message of its period. Needed for --rest if the provider confirmed no notification
    /// in that period to check it against, and for --rest resend with a Postfix log.
    #[arg(long)]
    proof_complete: bool,
    #[command(flatten)]
    format: ExportFormatArgs,
}

// How to read a provider's export. The command must have an argument with the id `proof_file`.
#[derive(Clone, Debug, Default, Args)]
pub(crate) struct ExportFormatArgs {
    /// How far the file's times may differ from those of the requests. [default: 1m]
    #[arg(long, value_name = "DURATION", requires = "proof_file", value_parser = tolerance)]
    proof_tolerance: Option<TimeDelta>,
    /// Assign a column by name, by number or as none, such as id=SID. WHAT is key, id, to, time, status, from, text,
    /// subject or direction. May be repeated.
    #[arg(long, value_name = "WHAT=COLUMN", requires = "proof_file", value_parser = role)]
    proof_column: Vec<(ColumnRole, String)>,
    /// What a status means: sent or failed, such as "In Zustellung=sent". May be repeated.
    #[arg(long, value_name = "WORD=MEANING", requires = "proof_file", value_parser = parse_status_definition)]
    proof_status: Vec<(String, ExportStatus)>,
    /// Time zone of times without one, such as UTC, +01:00 or Europe/Berlin.
    #[arg(long, value_name = "ZONE", requires = "proof_file", value_parser = zone)]
    proof_zone: Option<Zone>,
    /// The order of day and month in dates like 05/06/2026.
    #[arg(long, value_enum, value_name = "ORDER", requires = "proof_file")]
    proof_dates: Option<DateOrder>,
    /// Region of phone numbers without a country code, such as GB. [default: the channel's]
    #[arg(long, value_name = "REGION", requires = "proof_file", value_parser = region)]
    region: Option<Region>,
    /// Encoding of the file, such as windows-1251. [default: UTF-8, UTF-16 or windows-1252]
    #[arg(long, value_name = "NAME", requires = "proof_file", value_parser = encoding)]
    encoding: Option<&'static Encoding>,
}

impl ExportFormatArgs {
    pub(crate) fn options(&self) -> ProofOptions {
        ProofOptions {
            columns: self.proof_column.clone(),
            statuses: self.proof_status.iter().cloned().collect(),
            zone: self.proof_zone,
            order: self.proof_dates,
            region: self.region,
            encoding: self.encoding,
            tolerance: self.proof_tolerance,
            ..ProofOptions::default()
        }
    }
}

impl ProofFileArgs {
    pub(super) fn listing(&self, logs: ProviderLogs) -> ProofRequest {
        ProofRequest::listing(logs, self.proof_complete, self.rest.unwrap_or_default())
    }

    pub(super) fn read(
        &self,
        paths: &[PathBuf],
        terminal: &mut Terminal<'_>,
    ) -> Result<ProofRequest, OpsError> {
        // Without the directory, because the name is stored in every proof.
        let name = |path: &PathBuf| {
            let name = path.file_name().filter(|name| *name != "-");
            format::name(&name.map_or("standard input".into(), |name| name.to_string_lossy()))
        };
        let files = paths.iter().map(|path| {
            let content = content(path, terminal);
            content.map_err(|error| OpsError::Usage(format!("{}: {error}", name(path))))
        });
        Ok(ProofRequest {
            source: ProofSource::Files(Mutex::new(files.collect::<Result<_, _>>()?)),
            name: format::name(&paths.iter().map(name).collect::<Vec<_>>().join(" + ")),
            hints: ProofOptions {
                lines: self.proof_lines,
                is_complete: self.proof_complete,
                ..self.format.options()
            },
            made: self.proof_made,
            rest: self.rest.unwrap_or_default(),
        })
    }
}

fn content(path: &Path, terminal: &mut Terminal<'_>) -> io::Result<ProofContent> {
    if path.as_os_str() != "-" {
        return Ok(Box::new(io::BufReader::new(File::open(path)?)));
    }
    // The lines that are read from it need most of the budget.
    let max_bytes = MAX_FILE_BYTES.min(file_budget() / 4);
    let mut content = Vec::new();
    terminal
        .file(path)?
        .take(max_bytes as u64 + 1)
        .read_to_end(&mut content)?;
    if content.len() > max_bytes {
        let error = format!(
            "has more than {} MB: name the file instead",
            max_bytes >> 20
        );
        return Err(io::Error::other(error));
    }
    Ok(Box::new(io::Cursor::new(content)))
}
