//! A private Postfix, run by `scripts/postfix`.

use std::net::SocketAddr;
use std::path::PathBuf;
use std::process::Stdio;

use tokio::io::{AsyncBufReadExt as _, BufReader};
use tokio::process::{Child, Command};

use super::environment;

/// Stops when dropped, because that closes the script's standard input. A failed test prints its log.
pub struct Postfix {
    pub address: SocketAddr,
    directory: PathBuf,
    _script: Child,
}

impl Postfix {
    /// Starts a relay to a loopback port, with further lines for its `main.cf`.
    pub async fn start(relay_port: u16, settings: &[String]) -> Self {
        let directory = std::env::temp_dir().join(environment::unique_name());
        let script = super::tools::script("postfix");
        let mut script = Command::new(script)
            .arg(&directory)
            .arg(relay_port.to_string())
            .args(settings)
            .stdin(Stdio::piped())
            .stdout(Stdio::piped())
            .spawn()
            .expect("scripts/postfix can be run");
        let output = script.stdout.take().expect("the output is piped");
        let line = BufReader::new(output).lines().next_line().await;
        let address = line.ok().flatten().expect("Postfix starts");
        Self {
            address: address.parse().expect("an address"),
            directory,
            _script: script,
        }
    }

    pub fn log(&self) -> String {
        std::fs::read_to_string(self.directory.join("log")).unwrap_or_default()
    }
}

impl Drop for Postfix {
    fn drop(&mut self) {
        if std::thread::panicking() {
            eprintln!("---- Postfix:\n{}", self.log());
        }
        let _ = std::fs::remove_dir_all(&self.directory);
    }
}
