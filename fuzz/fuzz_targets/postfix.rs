//! Arbitrary Postfix logs: see `properties/postfix.rs`.

#![no_main]

#[path = "../properties/mod.rs"]
mod properties;

libfuzzer_sys::fuzz_target!(|input: &[u8]| {
    properties::postfix::hold(input);
});
