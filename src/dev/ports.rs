//! The loopback addresses, which stay the same when the worker restarts.

use std::net::{Ipv4Addr, SocketAddr};

use anyhow::{anyhow, ensure};
use tokio::net::TcpSocket;

use super::DevArgs;

pub(super) struct Ports {
    /// The API, the probes and receipts.
    pub http: SocketAddr,
    pub smtp: SocketAddr,
    pub console: SocketAddr,
    /// They never listen, and keep the system from giving a port away while no worker has it.
    _reservations: Vec<TcpSocket>,
}

impl Ports {
    pub fn reserve(args: &DevArgs) -> anyhow::Result<Self> {
        let mut reservations = Vec::new();
        let mut reserve = |flag: &str, port: u16| {
            let (socket, address) = bind(port).map_err(|error| {
                anyhow!(
                    "cannot listen on 127.0.0.1:{port}: {error}. Choose another port with {flag}"
                )
            })?;
            reservations.push(socket);
            anyhow::Ok(address)
        };
        let http = reserve("--http-port", args.http_port)?;
        let smtp = reserve("--smtp-port", args.smtp_port)?;
        let console = reserve("--console-port", args.console_port)?;
        ensure!(
            http != smtp && http != console && smtp != console,
            "--http-port, --smtp-port and --console-port must differ"
        );
        // Elsewhere, the worker could not bind beside them.
        reservations.retain(|_| cfg!(target_os = "linux"));
        Ok(Self {
            http,
            smtp,
            console,
            _reservations: reservations,
        })
    }
}

/// Binds a port of 127.0.0.1, and returns the actual address.
pub(super) fn bind(port: u16) -> std::io::Result<(TcpSocket, SocketAddr)> {
    let socket = TcpSocket::new_v4()?;
    socket.set_reuseaddr(true)?;
    socket.bind((Ipv4Addr::LOCALHOST, port).into())?;
    let address = socket.local_addr()?;
    Ok((socket, address))
}
