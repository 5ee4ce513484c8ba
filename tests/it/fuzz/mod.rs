//! A bounded run of the fuzz targets, which needs no services.

mod bounded_run;
#[path = "../../../fuzz/properties/mod.rs"]
mod properties;
