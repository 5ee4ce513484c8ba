//! When an evaluation of health is too old to rely on.

use std::time::Duration;

/// Evaluations are at most a minute apart, so an older one means that they hang or have stopped.
pub const STALE_AFTER: Duration = Duration::from_mins(3);
