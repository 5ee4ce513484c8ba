//! Command-line usage, and the commands that check an installation.

mod check_account;
mod json;
mod time_zones;
mod usage;
