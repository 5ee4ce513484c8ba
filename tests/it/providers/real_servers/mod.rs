//! At-most-once against servers that others wrote, judged by what they received.

mod exim;
mod kannel;
mod mailpit;
mod postfix;
mod scenario;
