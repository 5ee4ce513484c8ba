//! A notification, its content and its identity.

pub mod attachment;
pub mod control_headers;
pub mod copies;
pub mod email;
pub mod email_headers;
pub mod html;
pub mod identity;
pub mod notification;
pub mod segments;
pub mod simplify;
pub mod surrogates;
pub mod time;
pub mod trace;
pub mod unsubscribe;
