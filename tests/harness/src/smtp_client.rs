//! A raw client for SMTP submission. It returns I/O errors, so that a test can retry after a crash.

use std::io;
use std::net::SocketAddr;

use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;
use rustls::pki_types::ServerName;
use tokio::io::{AsyncBufReadExt, AsyncRead, AsyncWrite, AsyncWriteExt, BufReader};
use tokio::net::TcpStream;
use tokio::time::timeout;
use tokio_rustls::TlsConnector;

use super::wait::WAIT_TIMEOUT;

trait Stream: AsyncRead + AsyncWrite + Send + Unpin {}
impl<S: AsyncRead + AsyncWrite + Send + Unpin> Stream for S {}

#[derive(Clone, Debug)]
pub struct SmtpReply {
    pub code: u16,
    /// Every line, with its code.
    pub text: String,
}

pub struct SmtpClient(BufReader<Box<dyn Stream>>);

impl SmtpClient {
    /// Connects, and reads the greeting.
    pub async fn connect(address: SocketAddr) -> io::Result<Self> {
        let mut client = Self::open(address).await?;
        client.reply().await?;
        Ok(client)
    }

    /// Connects without reading anything, as implicit TLS requires.
    pub async fn open(address: SocketAddr) -> io::Result<Self> {
        let stream = TcpStream::connect(address).await?;
        stream.set_nodelay(true)?;
        Ok(Self(BufReader::new(Box::new(stream))))
    }

    /// Performs the TLS handshake with a server on this machine.
    pub async fn encrypt(self, connector: &TlsConnector) -> io::Result<Self> {
        let name = ServerName::try_from("127.0.0.1").expect("an address");
        let stream = connector.connect(name, self.0.into_inner()).await?;
        Ok(Self(BufReader::new(Box::new(stream))))
    }

    pub async fn write(&mut self, text: &str) -> io::Result<()> {
        self.0.write_all(text.as_bytes()).await?;
        self.0.flush().await
    }

    /// The next reply. Fails if the connection is closed.
    pub async fn reply(&mut self) -> io::Result<SmtpReply> {
        let mut text = String::new();
        loop {
            let mut line = String::new();
            timeout(WAIT_TIMEOUT, self.0.read_line(&mut line))
                .await
                .expect("the server replies or closes the connection")?;
            let code = line.get(..3).and_then(|code| code.parse().ok());
            let code = code.ok_or(io::ErrorKind::UnexpectedEof)?;
            text.push_str(&line);
            if line.get(3..4) != Some("-") {
                return Ok(SmtpReply { code, text });
            }
        }
    }

    pub async fn command(&mut self, line: &str) -> io::Result<SmtpReply> {
        self.write(&format!("{line}\r\n")).await?;
        self.reply().await
    }

    pub async fn log_in(&mut self, channel: &str, token: &str) -> io::Result<SmtpReply> {
        let response = STANDARD.encode(format!("\0{channel}\0{token}"));
        self.command(&format!("AUTH PLAIN {response}")).await
    }

    /// Sends MAIL, RCPT and DATA. Returns the 354, or the first refusal.
    pub async fn begin(&mut self, from: &str, recipients: &[&str]) -> io::Result<SmtpReply> {
        let mut commands = vec![format!("MAIL FROM:<{from}>")];
        commands.extend(recipients.iter().map(|to| format!("RCPT TO:<{to}>")));
        for command in commands {
            let reply = self.command(&command).await?;
            if reply.code != 250 {
                return Ok(reply);
            }
        }
        self.command("DATA").await
    }

    /// Sends an email that ends with CRLF. Returns the reply to its final dot, or the first refusal.
    pub async fn send(
        &mut self,
        from: &str,
        recipients: &[&str],
        email: &str,
    ) -> io::Result<SmtpReply> {
        let reply = self.begin(from, recipients).await?;
        if reply.code != 354 {
            return Ok(reply);
        }
        self.command(&(email.replace("\n.", "\n..") + ".")).await
    }
}
