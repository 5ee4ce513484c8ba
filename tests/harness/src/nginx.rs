//! A private nginx on loopback.

use std::net::{Ipv4Addr, SocketAddr};
use std::path::PathBuf;
use std::process::Stdio;

use tokio::net::{TcpSocket, TcpStream};
use tokio::process::{Child, Command};

use super::{environment, paths, tools, wait_until};

/// A free port for a server that cannot choose one. While the socket lives, only a server that names the port gets it.
pub fn reserve_port() -> (TcpSocket, SocketAddr) {
    let socket = TcpSocket::new_v4().expect("a socket");
    socket.set_reuseaddr(true).expect("an option");
    socket
        .bind((Ipv4Addr::LOCALHOST, 0).into())
        .expect("a free port");
    let address = socket.local_addr().expect("an address");
    (socket, address)
}

/// Stops when dropped.
pub struct Nginx {
    pub address: SocketAddr,
    directory: PathBuf,
    _process: Child,
}

impl Nginx {
    /// Starts a server with these `location` blocks.
    pub async fn start(locations: &str) -> Self {
        tools::require("nginx").await;
        let directory = std::env::temp_dir().join(environment::unique_name());
        std::fs::create_dir(&directory).expect("a directory");
        let (_reserved, address) = reserve_port();
        let paths = ["client_body", "proxy", "fastcgi", "uwsgi", "scgi"]
            .map(|name| format!("{name}_temp_path {name};"))
            .concat();
        let config = format!(
            "daemon off; master_process off; pid pid; error_log stderr; events {{}}\n\
             http {{ access_log off; {paths} server {{ listen {address}; {locations} }} }}"
        );
        std::fs::write(directory.join("nginx.conf"), config).expect("a file");
        let program = paths::repository().join("target/nginx/usr/sbin/nginx");
        let mut process = Command::new(program)
            .args(["-c", "nginx.conf", "-p"])
            .arg(&directory)
            .stdin(Stdio::null())
            .kill_on_drop(true)
            .spawn()
            .expect("nginx can be run");
        wait_until("nginx listens", async || {
            assert!(
                process.try_wait().expect("a status").is_none(),
                "nginx exited"
            );
            TcpStream::connect(address).await.ok()
        })
        .await;
        Self {
            address,
            directory,
            _process: process,
        }
    }
}

impl Drop for Nginx {
    fn drop(&mut self) {
        let _ = std::fs::remove_dir_all(&self.directory);
    }
}
