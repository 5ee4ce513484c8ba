//! The real HTTP client, declarative provider and worker against a misbehaving provider.

mod certificate;
mod connections;
mod redaction;
mod response_bodies;
mod stages;
mod token;
