//! Stops the process when an essential task panics.

use std::panic::AssertUnwindSafe;

use futures_util::FutureExt;
use futures_util::future::BoxFuture;
use tokio_util::sync::CancellationToken;
use tokio_util::task::TaskTracker;

/// Spawns essential tasks. A panic stops the process, so that its service manager restarts it instead of leaving it
/// ready but partly working.
#[derive(Clone)]
pub(super) struct Supervisor {
    stop: CancellationToken,
    panicked: CancellationToken,
}

impl Supervisor {
    /// A panic cancels `stop`.
    pub(super) fn new(stop: CancellationToken) -> Self {
        let panicked = CancellationToken::new();
        Self { stop, panicked }
    }

    pub(super) fn spawn<T: 'static>(
        &self,
        tasks: &TaskTracker,
        task: impl Future<Output = T> + Send + 'static,
    ) {
        self.spawn_boxed(tasks, Box::pin(task));
    }

    /// Boxed, so that tokio's task machinery is not compiled again for every task.
    fn spawn_boxed<T: 'static>(&self, tasks: &TaskTracker, task: BoxFuture<'static, T>) {
        let (stop, panicked) = (self.stop.clone(), self.panicked.clone());
        tasks.spawn(AssertUnwindSafe(task).catch_unwind().map(move |result| {
            if result.is_err() {
                tracing::error!("an essential task has panicked: stopping");
                panicked.cancel();
                stop.cancel();
            }
        }));
    }

    pub(super) fn has_panicked(&self) -> bool {
        self.panicked.is_cancelled()
    }
}
