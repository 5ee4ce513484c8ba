//! A sandbox inside another command, which sets its faults and sees what it sends.

use std::sync::Arc;
use std::{fmt, io};

use chrono::{DateTime, Utc};
use tokio::net::TcpListener;
use tokio_util::sync::{CancellationToken, DropGuard};

use super::args::Settings;
use super::plan::FaultPlan;
use super::server::{provider_routes, start};
use super::state::Sandbox;

/// Serves only what a provider would, until it is dropped: no route changes its faults or reveals a body.
pub struct EmbeddedSandbox {
    sandbox: Arc<Sandbox>,
    _stop: DropGuard,
}

/// One physical send.
pub struct SentCopy<'a> {
    pub at: DateTime<Utc>,
    pub is_delivered: bool,
    /// The body of its request.
    pub body: &'a [u8],
}

pub(super) struct SendObserver(pub Box<dyn Fn(SentCopy<'_>) + Send + Sync>);

impl fmt::Debug for SendObserver {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("SendObserver")
    }
}

impl EmbeddedSandbox {
    /// `on_send` is called before the response and the receipt.
    ///
    /// # Errors
    /// If the fault plan in the settings is invalid.
    pub fn start(
        listener: TcpListener,
        settings: Settings,
        on_send: impl Fn(SentCopy<'_>) + Send + Sync + 'static,
    ) -> io::Result<Self> {
        let (observer, stop) = (SendObserver(Box::new(on_send)), CancellationToken::new());
        let (sandbox, serving) = start(
            listener,
            settings,
            provider_routes(),
            Some(observer),
            stop.clone(),
        )?;
        tokio::spawn(serving);
        Ok(Self {
            sandbox,
            _stop: stop.drop_guard(),
        })
    }

    /// Like `PUT /faults`.
    ///
    /// # Errors
    /// If the plan is invalid.
    pub fn set_faults(&self, plan: FaultPlan) -> Result<(), String> {
        self.sandbox.put_plan(plan)
    }

    /// The plan, without the scripts that have ended.
    #[must_use]
    pub fn remaining_faults(&self) -> FaultPlan {
        self.sandbox.plan().remaining()
    }
}
