//! Paths that Cargo gives only to the tests and benchmarks of the `nuncio` package, at compile time.

use std::path::Path;

#[doc(hidden)]
pub use inventory::submit;

/// Registers the paths of the repository, its programs and the temporary directory with the harness. Call it once in
/// the root of each test program.
///
/// The registration runs before `main`, so it needs neither a setup step in the tests nor `cargo test`.
#[macro_export]
macro_rules! register_paths {
    () => {
        $crate::paths::submit! {
            $crate::paths::Paths {
                repository: env!("CARGO_MANIFEST_DIR"),
                temporary: env!("CARGO_TARGET_TMPDIR"),
                nuncio: env!("CARGO_BIN_EXE_nuncio"),
                reconcile: env!("CARGO_BIN_EXE_reconcile"),
                prune: env!("CARGO_BIN_EXE_prune"),
            }
        }
    };
}

/// The values that [`register_paths!`] captures.
pub struct Paths {
    pub repository: &'static str,
    pub temporary: &'static str,
    pub nuncio: &'static str,
    pub reconcile: &'static str,
    pub prune: &'static str,
}

inventory::collect!(Paths);

/// The root of the repository.
pub(crate) fn repository() -> &'static Path {
    Path::new(registered().repository)
}

/// Cargo's directory for the files of tests, `target/tmp`.
pub(crate) fn temporary() -> &'static Path {
    Path::new(registered().temporary)
}

/// The executable `nuncio`, `reconcile` or `prune`.
pub(crate) fn program(name: &str) -> &'static Path {
    let paths = registered();
    Path::new(match name {
        "nuncio" => paths.nuncio,
        "reconcile" => paths.reconcile,
        "prune" => paths.prune,
        other => panic!("unknown program {other}"),
    })
}

fn registered() -> &'static Paths {
    inventory::iter::<Paths>
        .into_iter()
        .next()
        .expect("the test program's root calls `nuncio_harness::register_paths!()`")
}
