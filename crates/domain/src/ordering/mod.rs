//! The order of the notifications of a stream.

pub mod stream;
pub mod strict_order;
