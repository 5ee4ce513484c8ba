//! The sandbox and the demo.

mod demo;
mod sandbox;
