//! Mail transactions, and how far each got.

use std::sync::Arc;
use std::time::Duration;

use chrono::Utc;
use futures_util::FutureExt as _;
use futures_util::future::BoxFuture;
use lettre::Address;
use lettre::transport::smtp::commands::{Data, Mail, Rcpt, Rset};
use lettre::transport::smtp::extension::{MailBodyParameter, MailParameter};
use tokio::sync::Semaphore;
use tokio::time::timeout;

use super::connection::{Connection, Reply, SmtpError};
use super::envelope::{SmtpEnvelope, SmtpFailure};
use super::mail::ReturnPath;
use super::pool::{Pool, Pooled};
use super::refusal::{RejectionScope, defers_recipient, scope_of};
use super::reply::{refused, smtp_response, too_large};
use super::session::SmtpConnector;
use crate::client::{Exchange, LATE_RESPONSE_WAIT, LateResponse, RequestFailure};
use crate::credentials::CredentialsError;
use crate::{Request, Response, Transport};
use nuncio_domain::send::outcome::Doubt;
use nuncio_runtime::lock::Mutex;

/// How many recipient domains are remembered. A relay that no longer trusts us still accepts mail for its own domain.
const MAX_ACCEPTED_DOMAINS: usize = 4;

/// How long an idle connection gets to show that it still works. A firewall may have dropped it silently.
const RESET_TIMEOUT: Duration = Duration::from_secs(3);

/// How many connections may wait for a late reply. At the default concurrency, a channel with a timeout of 24 s needs up
/// to 320. Further connections are closed at the timeout, which leaves their emails in doubt.
const MAX_LATE_CONNECTIONS: usize = 512;

/// The final dot and its reply. It owns the session, so that it can outlive the request's timeout.
type EndOfData = BoxFuture<'static, (Pooled, Result<Reply, SmtpFailure>)>;

pub(super) struct SmtpRelay {
    pool: Arc<Pool>,
    timeout_hint: &'static str,
    pub(super) return_path: ReturnPath,
    /// One accepted recipient for each of the most recent domains, to interpret a later "relay denied".
    accepted: Arc<Mutex<Vec<Address>>>,
    late_connections: Arc<Semaphore>,
}

impl SmtpRelay {
    pub(super) fn new(connector: SmtpConnector, return_path: ReturnPath) -> Self {
        Self {
            timeout_hint: connector.timeout_hint(),
            pool: Arc::new(Pool::new(connector)),
            return_path,
            accepted: Arc::default(),
            late_connections: Arc::new(Semaphore::new(MAX_LATE_CONNECTIONS)),
        }
    }

    async fn exchange(&self, request: &Request, limit: Duration) -> Exchange {
        let mut ending = None;
        // On timeout the future is dropped, and `ending` shows how far it got.
        let sent = timeout(limit, self.send(request, &mut ending)).await;
        let result = match sent {
            Ok(sent) => into_response(sent),
            Err(_) if ending.is_some() => Err(RequestFailure::Unknown {
                cause: Doubt::Timeout,
                text: format!(
                    "no reply to the end of the email within {} s",
                    limit.as_secs_f64()
                ),
            }),
            Err(_) => Err(RequestFailure::NotSent(format!(
                "timed out before the relay received the whole email{}",
                self.timeout_hint
            ))),
        };
        let late = ending.and_then(|ending| self.keep_reading(ending));
        Exchange { result, late }
    }

    /// `None` if too many connections wait already.
    fn keep_reading(&self, ending: EndOfData) -> Option<LateResponse> {
        let permit = self.late_connections.clone().try_acquire_owned().ok()?;
        let (pool, ending) = (self.pool.clone(), timeout(LATE_RESPONSE_WAIT, ending));
        Some(Box::pin(async move {
            let (pooled, sent) = ending.await.ok()?;
            drop(permit);
            if sent.is_ok() {
                pool.release(pooled);
            }
            Some(into_response(sent))
        }))
    }

    /// Sends one email. `ending` is set from just before the final dot until its reply.
    async fn send(
        &self,
        request: &Request,
        ending: &mut Option<EndOfData>,
    ) -> Result<Reply, SmtpFailure> {
        let envelope = SmtpEnvelope::of(request, &self.return_path)?;
        let (mut pooled, mut is_reused) = match self.pool.take_idle() {
            Some(idle) if idle.connection.emails_left == 0 => {
                (self.pool.reconnect(idle).await?, false)
            }
            Some(mut idle) => match timeout(RESET_TIMEOUT, idle.connection.command(Rset)).await {
                Ok(Ok(_)) => (idle, true),
                Ok(Err(_)) | Err(_) => (self.pool.reconnect(idle).await?, false),
            },
            None => (self.pool.connect().await?, false),
        };
        pooled.is_test = false;
        loop {
            let sent;
            (pooled, sent) = match self
                .transmit(&mut pooled.connection, &envelope, request)
                .await
            {
                Ok(()) => ending.insert(self.end_data(pooled, envelope.clone())).await,
                Err(stopped) => (pooled, Err(stopped)),
            };
            *ending = None;
            match &sent {
                // Many relays limit the emails per session, which says nothing about a new one.
                Err(stopped) if stopped.ends_session() => {
                    if std::mem::take(&mut is_reused) {
                        pooled = self.pool.reconnect(pooled).await?;
                        continue;
                    }
                }
                Ok(_) | Err(SmtpFailure::Rejected(_)) => self.pool.release(pooled),
                Err(
                    SmtpFailure::NotSent(_) | SmtpFailure::NoToken(_) | SmtpFailure::Unknown(_),
                ) => {}
            }
            return sent;
        }
    }

    /// One mail transaction, from MAIL until just before the final dot.
    async fn transmit(
        &self,
        connection: &mut Connection,
        envelope: &SmtpEnvelope,
        request: &Request,
    ) -> Result<(), SmtpFailure> {
        let head = format!("Date: {}\r\n", Utc::now().to_rfc2822());
        // The line break before the final dot counts (RFC 1870, section 5).
        let size = head.len() + request.body.len() + 2;
        begin(connection, envelope, Some(size)).await?;
        self.send_recipient(connection, envelope).await?;
        let written = connection
            .write_mail(&[head.as_bytes(), &request.body])
            .await;
        written.map_err(|error| envelope.stopped(RejectionScope::Email, &error))
    }

    fn end_data(&self, mut pooled: Pooled, envelope: SmtpEnvelope) -> EndOfData {
        let accepted = self.accepted.clone();
        Box::pin(async move {
            let reply = pooled.connection.command("\r\n.\r\n").await;
            let reply = reply.map_err(|error| match error {
                SmtpError::Rejected(_) => envelope.stopped(RejectionScope::Email, &error),
                SmtpError::Io(_) => SmtpFailure::Unknown(error.to_string()),
            });
            if reply.is_ok() {
                let mut accepted = accepted.lock();
                accepted.retain(|known| known.domain() != envelope.to.domain());
                accepted.insert(0, envelope.to);
                accepted.truncate(MAX_ACCEPTED_DOMAINS);
            }
            (pooled, reply)
        })
    }

    /// RCPT and DATA. No failure here can have sent the email.
    async fn send_recipient(
        &self,
        connection: &mut Connection,
        envelope: &SmtpEnvelope,
    ) -> Result<(), SmtpFailure> {
        let to = Rcpt::new(envelope.to.clone(), Vec::new());
        if let Err(error) = connection.command(to).await {
            let mut stopped = envelope.stopped(RejectionScope::Email, &error);
            if let SmtpFailure::Rejected(response) = &mut stopped {
                if RejectionScope::of(response) == RejectionScope::Relaying {
                    let means = self
                        .probe_accepted_recipients(connection, &envelope.to)
                        .await;
                    means.attach_to(response);
                } else if defers_recipient(
                    response.status,
                    &String::from_utf8_lossy(&response.body),
                ) {
                    RejectionScope::Recipient.attach_to(response);
                }
            }
            return Err(stopped);
        }
        let result = connection.command(Data).await;
        let reply = result.map_err(|error| envelope.stopped(RejectionScope::Email, &error))?;
        match reply.code {
            300.. => Ok(()),
            // The relay would read the email as commands, and a reply to one of them could pass for an acceptance.
            code => Err(SmtpFailure::NotSent(format!(
                "the relay replied {code} to DATA instead of 354"
            ))),
        }
    }

    /// "Relaying denied" may apply to this recipient, or mean that the relay no longer trusts us. Repeating RCPT for
    /// previously accepted recipients shows which, unless the replies are mixed.
    async fn probe_accepted_recipients(
        &self,
        connection: &mut Connection,
        refused_one: &Address,
    ) -> RejectionScope {
        let taken = self.accepted.lock().clone();
        if taken.is_empty() {
            // It may never have trusted us. An accepted email will disprove that.
            return RejectionScope::Account;
        }
        let (mut passes, mut denies) = (false, false);
        for known in taken {
            if known == *refused_one {
                denies = true;
                continue;
            }
            match connection.command(Rcpt::new(known, Vec::new())).await {
                Ok(_) => passes = true,
                Err(SmtpError::Io(_)) => break,
                Err(SmtpError::Rejected(reply)) => {
                    match RejectionScope::of(&refused(RejectionScope::Email, &reply)) {
                        RejectionScope::Account | RejectionScope::Relaying => denies = true,
                        RejectionScope::Sender
                        | RejectionScope::Email
                        | RejectionScope::Recipient => {}
                    }
                }
            }
        }
        match (passes, denies) {
            (true, false) => RejectionScope::Email,
            (false, true) => RejectionScope::Account,
            (true, true) | (false, false) => RejectionScope::Relaying,
        }
    }

    /// Connects and checks that the relay accepts each sender. Many relays reject our host only at this stage.
    async fn try_senders(&self, senders: &[&str]) -> Result<(), SmtpFailure> {
        let mut pooled = self.pool.connect().await?;
        pooled.is_test = true;
        let fixed = self.return_path.fixed();
        for sender in fixed.as_ref().map_or(senders, std::slice::from_ref) {
            let Some(mut envelope) = SmtpEnvelope::for_test(sender) else {
                continue;
            };
            let mut result = test_envelope(&mut pooled.connection, &envelope).await;
            if let Err(SmtpFailure::Rejected(response)) = &result
                && RejectionScope::of(response) == RejectionScope::Relaying
            {
                // A relay for a single domain rightly rejects others.
                envelope.to = envelope.from.clone();
                result = test_envelope(&mut pooled.connection, &envelope).await;
            }
            match result {
                Err(SmtpFailure::Rejected(response))
                    if RejectionScope::of(&response) == RejectionScope::Email => {}
                result => result?,
            }
        }
        self.pool.release(pooled);
        Ok(())
    }
}

fn into_response(sent: Result<Reply, SmtpFailure>) -> Result<Response, RequestFailure> {
    match sent {
        Ok(reply) => Ok(smtp_response(
            RejectionScope::Email,
            reply.code,
            reply.text(),
        )),
        Err(SmtpFailure::Rejected(response)) => Ok(*response),
        Err(SmtpFailure::NotSent(detail)) => Err(RequestFailure::NotSent(detail)),
        Err(SmtpFailure::NoToken(failure)) => Err(failure),
        Err(SmtpFailure::Unknown(text)) => Err(RequestFailure::Unknown {
            cause: Doubt::ConnectionLost,
            text,
        }),
    }
}

/// Sends MAIL FROM, for an email of `size` bytes.
async fn begin(
    connection: &mut Connection,
    envelope: &SmtpEnvelope,
    size: Option<usize>,
) -> Result<(), SmtpFailure> {
    let mut parameters = Vec::new();
    if let Some(size) = size.filter(|_| connection.supports(&["SIZE"])) {
        if let Some(limit) = connection.max_size().filter(|limit| size > *limit) {
            return Err(SmtpFailure::Rejected(too_large(size, limit).into()));
        }
        parameters.push(MailParameter::Size(size));
    }
    if envelope.has_non_ascii {
        if !connection.supports(&["SMTPUTF8"]) {
            return Err(SmtpFailure::Rejected(envelope.needs_smtputf8().into()));
        }
        parameters.push(MailParameter::SmtpUtfEight);
    }
    if connection.supports(&["8BITMIME"]) {
        parameters.push(MailParameter::Body(MailBodyParameter::EightBitMime));
    }
    connection.emails_left = connection.emails_left.saturating_sub(1);
    let from = Mail::new(Some(envelope.from.clone()), parameters);
    let reply = connection.command(from).await;
    reply.map_err(|error| envelope.stopped(RejectionScope::Sender, &error))?;
    Ok(())
}

/// Tests MAIL and RCPT, then resets the transaction.
async fn test_envelope(
    connection: &mut Connection,
    envelope: &SmtpEnvelope,
) -> Result<(), SmtpFailure> {
    let mut output = begin(connection, envelope, None).await;
    if output.is_ok() {
        let to = Rcpt::new(envelope.to.clone(), Vec::new());
        let reply = connection.command(to).await;
        output = reply.map_or_else(
            |error| Err(envelope.stopped(RejectionScope::Email, &error)),
            |_| Ok(()),
        );
    }
    let reset = connection.command(Rset).await;
    // A rejection is more informative than the disconnect that follows it.
    output.and(reset.map_or_else(
        |error| Err(SmtpFailure::NotSent(error.to_string())),
        |_| Ok(()),
    ))
}

impl Transport for SmtpRelay {
    fn timeout_hint(&self) -> &'static str {
        self.timeout_hint
    }

    fn exchange<'a>(&'a self, request: &'a Request, limit: Duration) -> BoxFuture<'a, Exchange> {
        self.exchange(request, limit).boxed()
    }

    /// Parses a reply such as `250 2.0.0 Ok: queued as 4F3A2`. Assumes the RCPT stage, where most rejections occur.
    fn parse_response(&self, text: &str) -> Option<Response> {
        let (code, detail) = text.trim().split_at_checked(3)?;
        let code = code.parse().ok()?;
        let detail = detail.trim_start_matches(['-', ' ']);
        let scope = if defers_recipient(code, detail) {
            RejectionScope::Recipient
        } else {
            scope_of(RejectionScope::Email, code, detail)
        };
        Some(smtp_response(scope, code, detail.to_owned()))
    }

    fn test<'a>(&'a self, senders: &'a [&'a str]) -> BoxFuture<'a, Result<(), CredentialsError>> {
        let result = self.try_senders(senders);
        result
            .map(|result| result.map_err(CredentialsError::from))
            .boxed()
    }
}
