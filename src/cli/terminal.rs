//! A command's standard streams, and the confirmation prompt.

use std::fs::File;
use std::io::{self, BufRead, BufReader, Write};
use std::path::Path;

use serde::Serialize;

use super::exit::NOT_FOUND;
use nuncio_ops::OpsError;
use nuncio_output::terminal::ignore_broken_pipe;

/// A command's standard streams.
pub struct Terminal<'a> {
    pub out: &'a mut dyn Write,
    /// Standard input, if it is a terminal.
    pub input: Option<&'a mut dyn BufRead>,
    /// Standard input, if it is a file or a pipe.
    pub piped: Option<&'a mut dyn BufRead>,
}

impl Terminal<'_> {
    /// Prints text without adding a newline. A closed pipe is not an error.
    pub(crate) fn print(&mut self, text: &str) -> Result<(), OpsError> {
        let written = self.out.write_all(text.as_bytes());
        Ok(ignore_broken_pipe(written.and_then(|()| self.out.flush()))?)
    }

    pub(crate) fn print_json(&mut self, value: &impl Serialize) -> Result<(), OpsError> {
        self.print(&nuncio_output::json::print(value))
    }

    /// Prints `report` with `--json`, and otherwise `text`.
    pub(crate) fn report(
        &mut self,
        json: bool,
        report: &impl Serialize,
        text: &str,
    ) -> Result<(), OpsError> {
        match json {
            true => self.print_json(report),
            false => self.print(text),
        }
    }

    /// Reports an unknown key or id, and returns the exit code.
    pub(crate) fn not_found(&mut self, json: bool, message: &str) -> Result<u8, OpsError> {
        let report = serde_json::json!({ "error": "not_found", "message": message.trim_end() });
        self.report(json, &report, message)?;
        Ok(NOT_FOUND)
    }

    /// Opens a file argument. `-` is standard input.
    pub(crate) fn file(&mut self, path: &Path) -> io::Result<Box<dyn BufRead + '_>> {
        if path.as_os_str() != "-" {
            Ok(Box::new(BufReader::new(File::open(path)?)))
        } else if let Some(piped) = &mut self.piped {
            Ok(Box::new(piped))
        } else {
            Err(io::Error::other(
                "standard input is a terminal: pipe the lines in",
            ))
        }
    }

    /// Asks a yes-or-no question. `None` without a terminal.
    pub(crate) fn ask(&mut self, question: &str) -> Result<Option<bool>, OpsError> {
        if self.input.is_none() {
            return Ok(None);
        }
        self.print(&format!("{question} [y/N] "))?;
        let mut reply = String::new();
        if let Some(input) = &mut self.input {
            input.read_line(&mut reply)?;
        }
        let reply = reply.trim().to_ascii_lowercase();
        Ok(Some(reply == "y" || reply == "yes"))
    }

    /// Whether an operator can see a plan and respond to a prompt.
    pub(crate) const fn is_interactive(&self, json: bool) -> bool {
        self.input.is_some() && !json
    }

    /// Gets confirmation for a change: from `--yes`, or else by asking `question`.
    ///
    /// # Errors
    /// A usage error that ends with `remedy`, if there is no terminal or `--json` hides the plan.
    pub(crate) fn confirm(&mut self, confirmation: &Confirmation<'_>) -> Result<bool, OpsError> {
        if confirmation.yes {
            return Ok(true);
        }
        let reply = match confirmation.json {
            true => None,
            false => self.ask(confirmation.question)?,
        };
        let remedy = confirmation.remedy;
        reply.ok_or_else(|| OpsError::Usage(format!("cannot ask for confirmation here: {remedy}")))
    }
}

/// A confirmation prompt, and the flags that replace or prevent it.
pub(crate) struct Confirmation<'a> {
    /// `--yes` was given.
    pub yes: bool,
    /// `--json` was given.
    pub json: bool,
    /// The question, without "[y/N]".
    pub question: &'a str,
    /// The flags to give when the question cannot be asked.
    pub remedy: &'a str,
}
