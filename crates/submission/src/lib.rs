//! SMTP submission: applications send email through nuncio as through any relay. It is documented in
//! `docs/guides/smtp.md`.
//!
//! It may depend on `nuncio-api`, whose callers and limits it shares, and on the crates below it. Start with `session`.
//!
//! | module | purpose |
//! |---|---|
//! | `connection` | buffered I/O, TLS handshakes, timeouts and eviction |
//! | `session` | the reply to each command |
//! | `login` | AUTH PLAIN and LOGIN |
//! | `refused` | the warning about refused recipients |
//! | `data` | receiving an email within the size and memory limits |
//! | [`message`] | converting it to a JSON message |
//! | `commit` | storing it, and the final reply |
//! | [`certificate`] | loading and renewing the certificate |

pub mod certificate;
mod commit;
mod connection;
mod data;
mod login;
pub mod message;
mod refused;
mod reply;
mod session;

use std::sync::Arc;
use std::time::Duration;

use tokio::net::TcpStream;
use tokio_util::sync::CancellationToken;

use self::certificate::ServedCertificate;
use self::connection::{Closing, Connection};
use self::reply::Reply;
use self::session::{Session, Step};
use nuncio_api::Api;
use nuncio_config::{Channel, Config};
use nuncio_engine::http::connections::Connections;
use nuncio_engine::http::server::ListeningSocket;
use nuncio_engine::intake::refusals::fingerprint;
use nuncio_telemetry::metrics::smtp::SmtpMetrics;

/// The wait for a client that may send email: the minimum of RFC 5321, 4.5.3.2.7.
const IDLE_TIMEOUT: Duration = Duration::from_mins(5);

/// The state that all sessions share.
pub struct SmtpServer {
    pub config: Arc<Config>,
    /// The callers, the channels' intakes and the memory budget.
    pub api: Arc<Api>,
    pub connections: Arc<Connections>,
    pub certificate: Option<ServedCertificate>,
    pub metrics: SmtpMetrics,
    pub stop: CancellationToken,
}

impl SmtpServer {
    /// Serves until `stop`. Open sessions then get a moment to finish their email and quit.
    #[nuncio_runtime::boxed]
    pub async fn serve(self: Arc<Self>, socket: ListeningSocket, implicit_tls: bool) {
        // Prometheus sees no increase in a series that starts at its first event.
        for code in [451, 535, 552, 554] {
            drop(self.metrics.errors(code));
        }
        // Not the peer's address: a local proxy would make every client look local.
        let is_loopback = socket.address.ip().is_loopback();
        let stop = self.stop.clone();
        let serve = move |stream, _| self.clone().converse(stream, implicit_tls, is_loopback);
        socket.accept(stop, serve).await;
    }

    async fn converse(self: Arc<Self>, stream: TcpStream, implicit_tls: bool, is_loopback: bool) {
        let mut connection = Connection::new(self.clone(), stream);
        if implicit_tls && connection.start_tls().await.is_err() {
            return;
        }
        connection.reply(&Reply::new(220, "", "nuncio ESMTP"));
        let mut session = Session::new(&self, is_loopback, implicit_tls);
        let closing = loop {
            if let Err(closing) = self.exchange(&mut connection, &mut session).await {
                break closing;
            }
        };
        if let Closing(Some(reply)) = &closing {
            session.record_refusal(reply, false, None, 0);
        }
        connection.close(closing).await;
    }

    /// Reads one command and replies to it.
    async fn exchange(
        &self,
        connection: &mut Connection,
        session: &mut Session<'_>,
    ) -> Result<(), Closing> {
        let line = connection.read_line().await?;
        match session.handle(&line) {
            Step::Reply(reply) => connection.reply(&reply),
            Step::Close(reply) => return Err(Closing(Some(reply))),
            Step::StartTls => {
                connection.reply(&Reply::new(220, "2.0.0", "ready for TLS"));
                connection.start_tls().await?;
            }
            Step::Data(channel, transaction) => {
                connection.reply(&Reply::new(354, "", "end the data with CRLF, dot, CRLF"));
                let email = data::receive(connection, &self.api, &channel).await?;
                let content = email.as_ref().ok().map(|email| &email.data);
                let recipients = fingerprint(&transaction.recipients);
                let fingerprint = fingerprint((&transaction.recipients, content));
                let reply = match email {
                    Ok(email) => self.commit(&channel.name, transaction, email).await,
                    Err(reply) => reply,
                };
                session.record_refusal(&reply, true, Some(fingerprint), recipients);
                connection.reply(&reply);
                connection.restart_shutdown_timer();
            }
        }
        // Otherwise anyone could keep a connection by sending commands.
        if session.may_send() {
            connection.restart_timer(IDLE_TIMEOUT);
        }
        Ok(())
    }

    fn email_channels(&self) -> impl Iterator<Item = &Arc<Channel>> {
        let channels = self.config.channels.iter();
        channels.filter(|channel| channel.takes_smtp())
    }
}
