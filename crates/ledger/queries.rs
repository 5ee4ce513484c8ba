//! The part of the build script that every crate with checked queries needs.

/// Checks queries against `.sqlx`, ignoring any `DATABASE_URL` in the shell, unless `scripts/sqlx-prepare` provides a
/// database.
pub fn choose_source() {
    println!("cargo::rerun-if-env-changed=NUNCIO_QUERIES_DATABASE_URL");
    match std::env::var("NUNCIO_QUERIES_DATABASE_URL") {
        Ok(url) => {
            println!("cargo::rustc-env=DATABASE_URL={url}");
            println!("cargo::rustc-env=SQLX_OFFLINE=false");
        }
        Err(_) => println!("cargo::rustc-env=SQLX_OFFLINE=true"),
    }
}
