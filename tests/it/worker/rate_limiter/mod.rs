//! Provider rate limits, whether configured or learned from throttling.

mod adaptive;
mod configured;
