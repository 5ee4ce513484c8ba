//! Build configuration for sqlx's macros.

mod queries;

fn main() {
    queries::choose_source();
    // `migrate!` does not notice a new file by itself.
    println!("cargo::rerun-if-changed=../../migrations");
}
