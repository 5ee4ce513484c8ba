//! The resolver's backlog of notifications in doubt, and the state of the logs that can settle them.

pub mod absence_holds;
pub mod absent;
pub mod backlog;
pub mod evidence;
pub mod log_controls;
pub mod lookup_failures;
pub mod unlisted;
pub mod waits;
