//! A private Kannel with its fake SMSC, run by `scripts/kannel`.

use std::net::SocketAddr;
use std::path::PathBuf;
use std::process::Stdio;

use percent_encoding::percent_decode_str;
use tokio::io::{AsyncBufReadExt as _, BufReader};
use tokio::process::{Child, Command};

use super::environment;

/// Stops when dropped, because that closes the script's standard input. A failed test prints its logs.
pub struct Kannel {
    /// Of `sendsms`.
    pub address: SocketAddr,
    directory: PathBuf,
    _script: Child,
}

/// One SMS at the SMSC.
#[derive(Debug)]
pub struct Sms {
    pub to: String,
    /// Its number and the total, if it is part of a concatenated message.
    pub part: Option<(u8, u8)>,
    /// UTF-8 if it is sent in GSM-7, and otherwise UTF-16BE.
    pub data: Vec<u8>,
}

impl Kannel {
    pub const PASSWORD: &str = "kannel-password";

    /// Starts it with further lines for the `sendsms-user` group.
    pub async fn start(settings: &[&str]) -> Self {
        let directory = std::env::temp_dir().join(environment::unique_name());
        let script = super::tools::script("kannel");
        let mut script = Command::new(script)
            .arg(&directory)
            .args(settings)
            .stdin(Stdio::piped())
            .stdout(Stdio::piped())
            .spawn()
            .expect("scripts/kannel can be run");
        let output = script.stdout.take().expect("the output is piped");
        let line = BufReader::new(output).lines().next_line().await;
        let address = line.ok().flatten().expect("Kannel starts");
        Self {
            address: address.parse().expect("an address"),
            directory,
            _script: script,
        }
    }

    /// What the SMSC has received, oldest first. Its log cannot show a line break in a single SMS.
    pub fn received(&self) -> Vec<Sms> {
        let log = self.log("smsc");
        let lines = log.lines().filter_map(|line| {
            let (_, numbered) = line.split_once("Got message ")?;
            numbered.split_once('<')?.1.strip_suffix('>')
        });
        lines.map(Sms::parse).collect()
    }

    fn log(&self, program: &str) -> String {
        let log = std::fs::read(self.directory.join(format!("{program}.log")));
        String::from_utf8_lossy(&log.unwrap_or_default()).into_owned()
    }
}

impl Sms {
    fn parse(line: &str) -> Self {
        let decode =
            |text: &str| -> Vec<u8> { percent_decode_str(&text.replace('+', " ")).collect() };
        let fields: Vec<_> = line.splitn(4, ' ').collect();
        let (part, data) = match fields[2] {
            "text" => (None, fields[3].into()),
            "udh" => {
                let (header, data) = fields[3].split_once(" data ").expect("data");
                let header = decode(header);
                (Some((header[5], header[4])), decode(data))
            }
            _ => (None, decode(fields[3])),
        };
        let to = fields[1].to_owned();
        Self { to, part, data }
    }
}

impl Drop for Kannel {
    fn drop(&mut self) {
        if std::thread::panicking() {
            for program in ["bearerbox", "smsbox", "smsc"] {
                eprintln!("---- Kannel's {program}:\n{}", self.log(program));
            }
        }
        let _ = std::fs::remove_dir_all(&self.directory);
    }
}
