//! How much memory a file may take, so that a large one is refused before the process is killed.

use rustix::process::{Resource, getrlimit};

/// The bytes that a command needs without any file.
const BASE_MEMORY: usize = 64 << 20;

/// Where a container sees its limit, under cgroup v2 and v1.
const CGROUP_LIMITS: [&str; 2] = [
    "/sys/fs/cgroup/memory.max",
    "/sys/fs/cgroup/memory/memory.limit_in_bytes",
];

/// The bytes available for a file's contents, under the limits of this process and of its container.
pub fn file_budget() -> usize {
    let of_container = CGROUP_LIMITS
        .iter()
        .filter_map(|path| std::fs::read_to_string(path).ok()?.trim().parse().ok());
    let limit = of_container.chain(getrlimit(Resource::Data).current).min();
    budget_within(
        limit
            .and_then(|it| it.try_into().ok())
            .unwrap_or(usize::MAX),
    )
}

/// Leaves a third for growing collections and the ledger's rows. A small file is always tried.
fn budget_within(limit: usize) -> usize {
    (limit.saturating_sub(BASE_MEMORY) / 3 * 2).max(limit / 4)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_budget_grows_with_the_limit_and_is_never_zero() {
        for (limit_mib, expected_mib) in [(64, 16), (256, 128), (1600, 1024)] {
            assert_eq!(budget_within(limit_mib << 20), expected_mib << 20);
        }
    }
}
