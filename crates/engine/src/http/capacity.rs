//! How many connections each listener may hold, so that clients cannot use up the file descriptors that sending needs.

use std::fmt;

use rustix::process::{Resource, Rlimit, getrlimit, setrlimit};

use nuncio_domain::send::outcome::codes;

codes! {
    /// One of the listeners of a process. Its name is used in logs and metrics.
    ListenerKind {
        /// Liveness, readiness and metrics.
        Probes = "probes",
        /// The HTTP API and SMTP submission, together.
        Intake = "intake",
        /// Providers' webhooks and unsubscribe links.
        Receipts = "receipts",
        /// The web console.
        Console = "console",
    }
}

impl ListenerKind {
    /// The configuration key of its HTTP address.
    pub fn setting(self) -> &'static str {
        match self {
            Self::Probes => "http.listen",
            Self::Intake => "intake.listen",
            Self::Receipts => "receipts.listen",
            Self::Console => "console.listen",
        }
    }

    fn max_connections(self) -> u64 {
        match self {
            Self::Intake | Self::Receipts => 1024,
            Self::Probes | Self::Console => 128,
        }
    }

    /// Its connection limit in a process that may open this many files. All listeners together take at most half.
    pub(super) fn capacity(self, open_files: u64) -> usize {
        let total: u64 = Self::ALL.map(Self::max_connections).iter().sum();
        let share = self.max_connections() * total.min(open_files / 2) / total;
        usize::try_from(share).unwrap_or_default().max(1)
    }
}

/// Raises the soft limit on open files to the hard limit, and returns the limit in effect. The usual soft limit of
/// 1,024 exists for programs that use `select`.
pub(super) fn raise_open_file_limit() -> u64 {
    let Rlimit { current, maximum } = getrlimit(Resource::Nofile);
    let raised = Rlimit {
        current: maximum,
        maximum,
    };
    let limit = setrlimit(Resource::Nofile, raised).map_or(current, |()| maximum);
    limit.unwrap_or(u64::MAX)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_listeners_leave_half_of_the_open_files_to_sending() {
        let capacities = |files| ListenerKind::ALL.map(|kind| kind.capacity(files));
        assert_eq!(capacities(u64::MAX), [128, 1024, 1024, 128]);
        assert_eq!(capacities(4608), [128, 1024, 1024, 128]);
        assert_eq!(capacities(1024), [28, 227, 227, 28]);
    }
}
