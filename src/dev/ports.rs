//! The addresses, which stay the same when the worker restarts.

use std::net::{IpAddr, Ipv4Addr, Ipv6Addr, SocketAddr};

use anyhow::{anyhow, ensure};
use tokio::net::TcpSocket;

use super::DevArgs;

pub(super) const LOOPBACK: IpAddr = IpAddr::V4(Ipv4Addr::LOCALHOST);

pub(super) struct Ports {
    /// The API, the probes and receipts.
    pub http: SocketAddr,
    pub smtp: SocketAddr,
    pub console: SocketAddr,
    /// They never listen, and keep the system from giving a port away while no worker has it.
    _reservations: Vec<TcpSocket>,
}

impl Ports {
    /// Whether other machines can connect.
    pub fn is_exposed(&self) -> bool {
        !self.http.ip().is_loopback()
    }

    pub fn reserve(args: &DevArgs) -> anyhow::Result<Self> {
        let mut reservations = Vec::new();
        let mut reserve = |flag: &str, port: u16| {
            let (socket, address) = bind(args.listen, port).map_err(|error| {
                let address = SocketAddr::new(args.listen, port);
                let (part, flag) = if error.kind() == std::io::ErrorKind::AddrNotAvailable {
                    ("address", "--listen")
                } else {
                    ("port", flag)
                };
                anyhow!("cannot listen on {address}: {error}. Choose another {part} with {flag}")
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

/// Where this machine reaches a listener.
pub(super) fn local(mut address: SocketAddr) -> SocketAddr {
    if address.ip().is_unspecified() {
        address.set_ip(if address.is_ipv4() {
            LOOPBACK
        } else {
            Ipv6Addr::LOCALHOST.into()
        });
    }
    address
}

/// Binds a port, and returns the actual address.
pub(super) fn bind(ip: IpAddr, port: u16) -> std::io::Result<(TcpSocket, SocketAddr)> {
    let socket = if ip.is_ipv4() {
        TcpSocket::new_v4()?
    } else {
        TcpSocket::new_v6()?
    };
    socket.set_reuseaddr(true)?;
    socket.bind((ip, port).into())?;
    let address = socket.local_addr()?;
    Ok((socket, address))
}
