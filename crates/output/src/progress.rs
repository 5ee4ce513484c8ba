//! Reports progress on stderr: a bar on a terminal, otherwise a periodic line.

use std::cell::Cell;
use std::io::IsTerminal as _;
use std::time::{Duration, Instant};

use indicatif::ProgressBar;

use crate::terminal::print_stderr;

/// The interval between lines when there is no bar.
const INTERVAL: Duration = Duration::from_secs(5);

/// The progress of one run.
pub struct Progress {
    bar: Option<ProgressBar>,
    label: &'static str,
    last_printed: Cell<Instant>,
}

impl Progress {
    /// A counter, labelled with a participle such as "released".
    pub fn counter(label: &'static str) -> Self {
        Self::new(label, || ProgressBar::new(0).with_message(label))
    }

    /// A spinner with a message.
    pub fn spinner() -> Self {
        Self::new("", ProgressBar::new_spinner)
    }

    fn new(label: &'static str, bar: impl FnOnce() -> ProgressBar) -> Self {
        Self {
            bar: std::io::stderr().is_terminal().then(bar),
            label,
            last_printed: Cell::new(Instant::now()),
        }
    }

    /// Updates the message.
    pub fn set_message(&self, message: String) {
        if let Some(bar) = &self.bar {
            bar.set_message(message);
            bar.tick();
        } else if self.last_printed.get().elapsed() >= INTERVAL {
            self.last_printed.set(Instant::now());
            print_stderr(&message);
        }
    }

    /// Updates the counter.
    pub fn set_position(&self, done: u64, all: u64) {
        let Some(bar) = &self.bar else {
            return self.set_message(format!("{done} of {all} {}", self.label));
        };
        bar.set_length(all);
        bar.set_position(done);
    }

    /// Hides the bar while `print` runs.
    pub fn suspend<T>(&self, print: impl FnOnce() -> T) -> T {
        match &self.bar {
            Some(bar) => bar.suspend(print),
            None => print(),
        }
    }

    /// Removes the bar.
    pub fn finish(&self) {
        if let Some(bar) = &self.bar {
            bar.finish_and_clear();
        }
    }
}
