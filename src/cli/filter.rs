//! The filter flags, generated from `filter::FIELDS`.

use std::ops::Deref;
use std::path::{Path, PathBuf};

use clap::error::ErrorKind;
use clap::{Arg, ArgAction, ArgGroup, ArgMatches, Args, Command, FromArgMatches, value_parser};

use crate::cli::terminal::Terminal;
use nuncio_config::ConfiguredNames;
use nuncio_import::keys::KeyFile;
use nuncio_ledger::Ledger;
use nuncio_ledger::query::filter::{Filter, Moment};
use nuncio_ops::filter::{self, NOTIFICATIONS, QUARANTINE};
use nuncio_ops::keys::{self, KeyMatches};
use nuncio_ops::{OpsError, time};
use nuncio_output::format;
use nuncio_output::terminal::print_stderr;

/// The flags that select notifications.
pub type NotificationFilterArgs = FilterArgs<NOTIFICATIONS>;

/// The flags of the conditions in `SCOPE`, and `--keys`, which names a local file and so exists only here.
#[derive(Clone, Debug, Default)]
pub struct FilterArgs<const SCOPE: u8> {
    typed: Filter,
    keys_file: Option<PathBuf>,
}

impl<const SCOPE: u8> FilterArgs<SCOPE> {
    /// The ids of the flags, for `conflicts_with_all`.
    pub(super) fn ids() -> impl Iterator<Item = &'static str> {
        let flags = filter::fields(SCOPE).map(|field| field.flag);
        flags.chain(["keys"])
    }

    pub(super) const fn new(typed: Filter) -> Self {
        Self {
            typed,
            keys_file: None,
        }
    }

    pub(super) fn is_empty(&self) -> bool {
        self.typed == Filter::default() && self.keys_file.is_none()
    }

    pub(super) const fn has_keys_file(&self) -> bool {
        self.keys_file.is_some()
    }

    /// The filter for notifications, and what the keys file matches. Prints a warning about its lines that match none.
    /// `with_copies`: a message's key in that file selects all its copies.
    pub(crate) async fn select(
        &self,
        ledger: &Ledger,
        names: &ConfiguredNames,
        with_copies: bool,
        terminal: &mut Terminal<'_>,
    ) -> Result<(Filter, KeyMatches), OpsError> {
        let mut filter = filter::normalize(self.typed.clone(), names)?;
        let mut found = KeyMatches::default();
        if let Some(path) = &self.keys_file {
            let file = terminal.file(path).and_then(KeyFile::read);
            let file = file.map_err(unreadable(path))?;
            let (name, channel) = (display(path), self.channel.as_deref());
            found = keys::find_ids(&name, file, channel, with_copies, ledger, names).await?;
            if let Some(warning) = &mut found.warning {
                *warning = format!("{name}: {warning}");
                print_stderr(&format_args!("{warning}"));
            }
            filter.ids = Some(found.ids.clone());
        }
        Ok((filter, found))
    }

    /// Whether no condition can select only some copies of a message that the keys file names.
    pub(super) fn selects_whole_messages(&self) -> bool {
        let channel = self.channel.clone();
        self.typed
            == Filter {
                channel,
                ..Filter::default()
            }
    }

    /// The filter for messages of a channel, or of all channels, that are not in the ledger.
    pub(super) fn for_messages(
        &self,
        channel: Option<&str>,
        names: &ConfiguredNames,
        terminal: &mut Terminal<'_>,
    ) -> Result<Filter, OpsError> {
        let mut filter = self.typed.clone();
        if let Some(to) = &mut filter.to {
            *to = filter::canonical(to, channel, names)?;
        }
        if let Some(path) = &self.keys_file {
            let keys = terminal
                .file(path)
                .and_then(KeyFile::read)
                .and_then(KeyFile::possible_keys);
            filter.keys = Some(keys.map_err(unreadable(path))?);
        }
        // A relative range must not move while a long queue is read.
        for end in [&mut filter.send_from, &mut filter.send_before] {
            *end = end.map(time::by_this_clock).map(Moment::At);
        }
        Ok(filter)
    }
}

impl<const SCOPE: u8> Deref for FilterArgs<SCOPE> {
    type Target = Filter;

    fn deref(&self) -> &Filter {
        &self.typed
    }
}

impl<const SCOPE: u8> Args for FilterArgs<SCOPE> {
    fn augment_args(command: Command) -> Command {
        let flag = |name| Arg::new(name).long(name).help_heading("Filters");
        let conditions = filter::fields(SCOPE).map(|field| {
            let validate =
                |text: &str| (field.set)(&mut Filter::default(), text).map(|()| text.to_owned());
            let action = match field.repeatable {
                true => ArgAction::Append,
                false => ArgAction::Set,
            };
            let arg = flag(field.flag).value_name(field.value_name);
            arg.help(field.help).action(action).value_parser(validate)
        });
        let keys = flag("keys")
            .value_name("FILE")
            .help("Only the keys in this file, one per line or in a CSV column; - reads standard input")
            .value_parser(value_parser!(PathBuf));
        let command = command.args(conditions).arg(keys);
        match SCOPE {
            QUARANTINE => command.group(ArgGroup::new("source").args(["channel", "queue"])),
            _ => command,
        }
    }

    fn augment_args_for_update(command: Command) -> Command {
        Self::augment_args(command)
    }
}

impl<const SCOPE: u8> FromArgMatches for FilterArgs<SCOPE> {
    fn from_arg_matches(matches: &ArgMatches) -> Result<Self, clap::Error> {
        let mut typed = Filter::default();
        for field in filter::fields(SCOPE) {
            for text in matches.get_many::<String>(field.flag).into_iter().flatten() {
                (field.set)(&mut typed, text)
                    .map_err(|error| clap::Error::raw(ErrorKind::ValueValidation, error))?;
            }
        }
        let keys_file = matches.get_one("keys").cloned();
        Ok(Self { typed, keys_file })
    }

    fn update_from_arg_matches(&mut self, matches: &ArgMatches) -> Result<(), clap::Error> {
        Self::from_arg_matches(matches).map(|parsed| *self = parsed)
    }
}

/// With `--json`, turns an unknown name into a warning, for the output's `warnings` too. Programs rely on the empty
/// result and the exit code.
pub(crate) fn warn_if_json(
    checked: Result<(), OpsError>,
    json: bool,
) -> Result<Vec<String>, OpsError> {
    match checked {
        Err(OpsError::Usage(warning)) if json => {
            print_stderr(&format_args!("nuncio: {warning}"));
            Ok(vec![warning])
        }
        Ok(()) | Err(_) => checked.map(|()| Vec::new()),
    }
}

fn display(path: &Path) -> String {
    format::name(&path.display().to_string())
}

fn unreadable(path: &Path) -> impl Fn(std::io::Error) -> OpsError {
    move |error| OpsError::Usage(format!("{}: {error}", display(path)))
}
