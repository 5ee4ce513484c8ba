//! The workers that are compared, each a process of its own.

use std::net::{SocketAddr, TcpListener};
use std::path::{Path, PathBuf};
use std::process::Stdio;

use tokio::process::{Child, Command};

use crate::broker::{EXCHANGE, QUEUE};
use crate::message::NEIGHBOUR;
use crate::nuncio_process;

/// What a worker does.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Kind {
    Floor,
    Naive,
    Nuncio,
}

/// A worker under comparison.
#[derive(Clone, Debug)]
pub(crate) struct Worker {
    pub(crate) name: String,
    pub(crate) kind: Kind,
    /// Whether it has a rate limit, ordering and a suppression list.
    pub(crate) everything: bool,
    /// Its HTTP intake address, if it does not consume from the queue.
    pub(crate) http: Option<SocketAddr>,
    /// Whether it publishes events.
    events: bool,
    /// The provider of a slow channel beside the measured one.
    pub(crate) neighbour: Option<String>,
    program: PathBuf,
}

impl Worker {
    pub(crate) fn floor() -> anyhow::Result<Self> {
        Self::own("floor", Kind::Floor)
    }

    pub(crate) fn naive() -> anyhow::Result<Self> {
        Self::own("naive", Kind::Naive)
    }

    fn own(name: &str, kind: Kind) -> anyhow::Result<Self> {
        Ok(Self {
            name: name.to_owned(),
            kind,
            everything: false,
            http: None,
            events: false,
            neighbour: None,
            program: std::env::current_exe()?,
        })
    }

    pub(crate) fn nuncio() -> Self {
        Self {
            name: "nuncio".to_owned(),
            kind: Kind::Nuncio,
            everything: false,
            http: None,
            events: false,
            neighbour: None,
            program: env!("CARGO_BIN_EXE_nuncio").into(),
        }
    }

    pub(crate) fn with_everything() -> Self {
        Self {
            name: "nuncio, with everything".to_owned(),
            everything: true,
            ..Self::nuncio()
        }
    }

    pub(crate) fn with_events() -> Self {
        Self {
            name: "nuncio, with events".to_owned(),
            events: true,
            ..Self::nuncio()
        }
    }

    pub(crate) fn with_neighbour(provider: String) -> Self {
        Self {
            name: "nuncio, beside 4,096 slow requests".to_owned(),
            neighbour: Some(provider),
            ..Self::nuncio()
        }
    }

    /// Whether its throughput is measured. That needs a prefilled queue, which HTTP intake does not have.
    pub(crate) fn has_speed(&self) -> bool {
        self.http.is_none() && self.neighbour.is_none()
    }

    /// Extra configuration sections.
    pub(crate) fn sections(&self) -> String {
        if let Some(provider) = &self.neighbour {
            return nuncio_process::channel(NEIGHBOUR, provider, 4096, "", "");
        }
        match self.http {
            Some(listen) => format!("[intake]\nlisten = \"{listen}\""),
            None if self.events => format!("[events]\nexchange = \"{EXCHANGE}.events\""),
            None => String::new(),
        }
    }

    pub(crate) fn over_http() -> std::io::Result<Self> {
        Ok(Self {
            name: "nuncio, over HTTP".to_owned(),
            http: Some(free_address()?),
            ..Self::nuncio()
        })
    }

    pub(crate) fn other(program: &Path) -> Self {
        Self {
            name: program.file_name().map_or_else(
                || program.display().to_string(),
                |n| n.to_string_lossy().into(),
            ),
            kind: Kind::Nuncio,
            everything: false,
            http: None,
            events: false,
            neighbour: None,
            program: program.to_owned(),
        }
    }

    /// Starts the worker, which is killed when the handle is dropped.
    pub(crate) fn start(&self, endpoints: &Endpoints<'_>) -> anyhow::Result<Child> {
        let mut command = Command::new(&self.program);
        match self.kind {
            Kind::Floor | Kind::Naive => {
                command
                    .arg(&self.name)
                    .args(["--queue", QUEUE, "--provider", &endpoints.provider])
                    .args(["--in-flight", &endpoints.in_flight.to_string()]);
            }
            Kind::Nuncio => {
                command.arg("run").arg("--config").arg(endpoints.config);
            }
        }
        let child = command
            .env("BENCH_AMQP_URL", endpoints.amqp)
            .env("BENCH_DATABASE_URL", endpoints.database)
            .env("RUST_LOG", "warn")
            .stdin(Stdio::null())
            .stdout(Stdio::null())
            .kill_on_drop(true)
            .spawn()?;
        Ok(child)
    }
}

/// A loopback address that is unused at the moment.
pub(crate) fn free_address() -> std::io::Result<SocketAddr> {
    TcpListener::bind("127.0.0.1:0")?.local_addr()
}

/// The endpoints and settings that a worker runs with.
pub(crate) struct Endpoints<'a> {
    pub(crate) amqp: &'a str,
    pub(crate) database: &'a str,
    pub(crate) provider: String,
    pub(crate) config: &'a Path,
    pub(crate) in_flight: usize,
}
