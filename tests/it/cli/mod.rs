//! Command-line usage, and the commands that check an installation.

mod check_account;
mod json;
mod scripts;
mod time_zones;
mod usage;
