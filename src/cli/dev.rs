//! `nuncio dev`.

use std::path::Path;
use std::process::ExitCode;

use super::exit::USAGE;
use super::{DEFAULT_CONFIG, fail, init};
use crate::dev::{self, ConfigSource, DevArgs, InvalidConfig};
use nuncio_runtime::signals::stop_on_signal;
use nuncio_telemetry as telemetry;

pub(super) async fn run(path: &Path, args: DevArgs) -> ExitCode {
    let stop = stop_on_signal();
    telemetry::start_for_development();
    let _traces = telemetry::traces::start_export();
    // A file that the user named must exist.
    let fallback = (path == Path::new(DEFAULT_CONFIG)).then(init::starter_file);
    match dev::run(args, ConfigSource::new(path.to_owned(), fallback), stop).await {
        Ok(()) => ExitCode::SUCCESS,
        Err(error) if error.is::<InvalidConfig>() => fail(&error, USAGE),
        Err(error) => fail(&error, 1),
    }
}
