//! Requests to a provider that does everything wrong, through the real client, the declarative
//! provider and the real worker.

mod certificate;
mod connections;
mod redaction;
mod response_bodies;
mod stages;
mod token;
