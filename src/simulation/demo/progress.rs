//! Demo progress: a bar on a terminal, lines elsewhere.

use std::io::IsTerminal as _;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::{Duration, Instant};

use indicatif::{ProgressBar, ProgressStyle};

use super::args::DemoArgs;
use super::channels::CHANNELS;
use nuncio_output::terminal::print_stderr;
use nuncio_runtime::lock::Mutex;

/// The interval between lines when there is no bar.
const EVERY: Duration = Duration::from_secs(2);

/// Writes to stderr, so that stdout has only the result.
pub(super) struct DemoProgress {
    bar: Option<ProgressBar>,
    all: u64,
    began: Instant,
    published: AtomicU64,
    /// When the last line was printed.
    printed_at: Mutex<Instant>,
}

impl DemoProgress {
    pub(super) fn start(args: &DemoArgs) -> Self {
        let all = u64::from(args.messages) * CHANNELS.len() as u64;
        let style = ProgressStyle::with_template("{bar:30} {pos}/{len} {msg}");
        let bar = std::io::stderr().is_terminal().then(|| {
            // The template is a constant; with a wrong one the bar would only look plain.
            let style = style.unwrap_or_else(|_| ProgressStyle::default_bar());
            ProgressBar::new(all).with_style(style)
        });
        Self {
            bar,
            all,
            began: Instant::now(),
            published: AtomicU64::new(0),
            printed_at: Mutex::new(Instant::now()),
        }
    }

    /// One more notification is in its queue.
    pub(super) fn published(&self) {
        let published = self.published.fetch_add(1, Ordering::Relaxed) + 1;
        if let Some(bar) = &self.bar {
            bar.set_position(published);
            bar.set_message("published");
        }
        if published == self.all {
            self.line(&format!(
                "published {published} notifications, all confirmed"
            ));
        }
    }

    /// Reports `count` notifications as final or parked, with further `state`.
    pub(super) fn finished(&self, count: u64, state: &str) {
        if let Some(bar) = &self.bar {
            bar.set_position(count);
            bar.set_message(format!("finished, {state}"));
            return;
        }
        let mut printed_at = self.printed_at.lock();
        if printed_at.elapsed() >= EVERY || count == self.all {
            *printed_at = Instant::now();
            self.line(&format!("{count} of {} finished, {state}", self.all));
        }
    }

    /// Prints a permanent line.
    pub(super) fn line(&self, text: &str) {
        let line = format!("{:5.1} s  {text}", self.began.elapsed().as_secs_f64());
        match &self.bar {
            Some(bar) => bar.println(line),
            None => print_stderr(&line),
        }
    }

    /// Seconds since the start.
    pub(super) fn seconds(&self) -> f64 {
        self.began.elapsed().as_secs_f64()
    }

    /// Removes the bar.
    pub(super) fn end(&self) {
        if let Some(bar) = &self.bar {
            bar.finish_and_clear();
        }
    }
}
