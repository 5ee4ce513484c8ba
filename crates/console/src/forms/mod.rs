//! Submitted forms, uploads and query strings.

pub mod form;
pub mod list_query;
pub mod retry;
pub mod search;
pub mod upload;
