//! The state of an SMTP session, and the reply to each command. There is no I/O here.

use std::borrow::Cow;
use std::sync::Arc;
use std::time::Instant;

use smtp_proto::{AUTH_LOGIN, AUTH_PLAIN, Error, MailFrom, Request};
use smtp_proto::{MAIL_BODY_BINARYMIME, MAIL_REQUIRETLS};

use super::login::{Challenge, Progress};
use super::message::Transaction;
use super::refused::RefusedRecipients;
use super::reply::Reply;
use super::{SmtpServer, data};
use nuncio_api::callers::ApiCaller;
use nuncio_config::Channel;
use nuncio_domain::message::notification::Kind;
use nuncio_domain::recipient;
use nuncio_engine::intake::copies::max_smtp_recipients;
use nuncio_engine::intake::refusals::{Refusal, fingerprint};
use nuncio_ledger::traffic::intake_refusals::ABANDONED_RECIPIENTS;

/// Failed logins per session. A client may try both mechanisms with one password.
const MAX_FAILED_LOGINS: u32 = 3;

/// Unknown, malformed or misplaced commands between two emails.
const MAX_ERRORS: u32 = 20;

/// What the connection does after a line.
pub(super) enum Step {
    Reply(Reply),
    Close(Reply),
    StartTls,
    Data(Arc<Channel>, Transaction),
}

pub(super) struct Session<'a> {
    server: &'a SmtpServer,
    is_loopback: bool,
    is_encrypted: bool,
    /// Present while a login is in progress.
    challenge: Option<Challenge>,
    caller: Option<Arc<ApiCaller>>,
    /// The channel of the login, or else the default on a loopback address.
    channel: Option<Arc<Channel>>,
    transaction: Option<Transaction>,
    /// The transaction's SIZE parameter, or zero.
    declared_size: usize,
    /// Lasts as long as the transaction.
    refused: Option<RefusedRecipients>,
    /// The recipients that the latest transaction refused with 452, which a client should repeat in its next one.
    deferred: Option<(Refusal, i64)>,
    failed_logins: u32,
    errors: u32,
}

impl<'a> Session<'a> {
    pub(super) fn new(server: &'a SmtpServer, is_loopback: bool, is_encrypted: bool) -> Self {
        let intake = server
            .config
            .intake
            .as_ref()
            .filter(|it| is_loopback || it.dev.is_some());
        let default = intake.and_then(|intake| intake.smtp.as_ref()?.channel.as_ref());
        let channel = server.email_channels().find(|it| Some(&it.name) == default);
        Self {
            server,
            is_loopback,
            is_encrypted,
            challenge: None,
            caller: None,
            channel: channel.cloned(),
            transaction: None,
            declared_size: 0,
            refused: None,
            deferred: None,
            failed_logins: 0,
            errors: 0,
        }
    }

    pub(super) fn may_send(&self) -> bool {
        self.channel.is_some()
    }

    /// Handles one line, which includes its line ending.
    pub(super) fn handle(&mut self, line: &[u8]) -> Step {
        if self.errors >= MAX_ERRORS || self.failed_logins >= MAX_FAILED_LOGINS {
            return Step::Close(Reply::new(421, "4.7.0", "too many errors"));
        }
        let result = self.execute(line);
        self.refused.take_if(|_| self.transaction.is_none());
        result.unwrap_or_else(|reply| {
            let is = |verb| {
                line.get(..4)
                    .is_some_and(|it| it.eq_ignore_ascii_case(verb))
            };
            if let Some(refused) = self.refused.as_mut().filter(|_| is(b"RCPT")) {
                refused.record(reply.code);
            }
            // A pipelining client gets 503 for the commands that follow a refused one.
            let is_about_email = (is(b"MAIL") || is(b"RCPT")) && reply.code != 503;
            // A client whose sender is refused names no recipient, so each of its emails counts as another person's.
            let (email, recipients) = if is(b"MAIL") {
                (Some(fingerprint(line)), fastrand::u16(..))
            } else {
                (None, fingerprint(line))
            };
            self.record_refusal(&reply, is_about_email, email, recipients);
            self.errors += u32::from(reply.status.starts_with("5.5."));
            Step::Reply(reply)
        })
    }

    /// Records the reply if it is a refusal. `is_about_email`: it refuses an email or a recipient, not just a command.
    /// `email` is the fingerprint of a whole email, and `recipients` that of its recipients.
    pub(super) fn record_refusal(
        &self,
        reply: &Reply,
        is_about_email: bool,
        email: Option<u16>,
        recipients: u16,
    ) {
        let Some((reason, detail)) = reply.refusal() else {
            return;
        };
        if is_about_email {
            self.server.api.refusals.count_if_unstored(reason);
        }
        let refusal = self.refusal(reply.code, reason, is_about_email && reply.code >= 500);
        let email = email.map(|fingerprint| (fingerprint, Instant::now()));
        let person = reply.person.fingerprint_or(recipients);
        self.server
            .api
            .refusals
            .record(refusal, 1, email, person, detail);
    }

    fn refusal(&self, code: u16, reason: &'static str, loses_message: bool) -> Refusal {
        Refusal {
            protocol: "smtp",
            code,
            reason,
            caller: self.caller.as_ref().map(|caller| caller.name.clone()),
            channel: self.channel.as_ref().map(|channel| channel.name.clone()),
            loses_message,
        }
    }

    fn execute(&mut self, line: &[u8]) -> Result<Step, Reply> {
        let challenge = self.challenge.take();
        // The parser would repair such a line, and so could change an address.
        let text = str::from_utf8(line.trim_ascii_end()).ok();
        let text = text.filter(|text| !text.contains(char::is_control));
        let text =
            text.ok_or_else(|| Reply::new(500, "5.5.2", "the command is not printable UTF-8"))?;
        if let Some(challenge) = challenge {
            return self.continue_login(challenge, text).map(Step::Reply);
        }
        // Any web page can make a browser post commands to this port.
        if text.ends_with(" HTTP/1.1") || text.ends_with(" HTTP/1.0") {
            return Ok(Step::Close(Reply::new(
                554,
                "5.5.0",
                "this is an SMTP server",
            )));
        }
        let request = Request::parse(&mut line.iter());
        // The path only stands in for a missing From, so one such as cron's `<root>` counts as empty.
        if matches!(request, Err(Error::InvalidSenderAddress))
            && let Some((_, parameters)) = text.split_once('>').filter(|it| !it.0.ends_with('<'))
        {
            return self.execute(format!("MAIL FROM:<>{parameters}\r\n").as_bytes());
        }
        let reply = match request.map_err(syntax_error)? {
            Request::Ehlo { .. } => {
                self.transaction = None;
                self.extensions()
            }
            Request::Helo { .. } => {
                self.transaction = None;
                Reply::new(250, "", "nuncio")
            }
            Request::Rset => {
                self.transaction = None;
                Reply::new(250, "2.0.0", "OK")
            }
            Request::StartTls => return self.start_tls(),
            Request::Auth {
                mechanism,
                initial_response,
            } => self.begin_login(mechanism, &initial_response)?,
            Request::Mail { .. } if self.server.stop.is_cancelled() => {
                return Ok(Step::Close(Reply::shutting_down()));
            }
            Request::Mail { from } => self.mail(&from, text)?,
            Request::Rcpt { to } => {
                let address = as_written(&to.address, text).ok_or(Error::InvalidRecipientAddress);
                self.recipient(&address.map_err(syntax_error)?)?
            }
            Request::Data => return self.data(),
            Request::Noop { .. } => Reply::new(250, "2.0.0", "OK"),
            Request::Vrfy { .. } => Reply::new(252, "2.5.0", "addresses are not verified"),
            Request::Quit => return Ok(Step::Close(Reply::new(221, "2.0.0", "bye"))),
            Request::Lhlo { .. }
            | Request::Bdat { .. }
            | Request::Burl { .. }
            | Request::Expn { .. }
            | Request::Help { .. }
            | Request::Etrn { .. }
            | Request::Atrn { .. } => return Err(Reply::new(502, "5.5.1", "not supported")),
        };
        Ok(Step::Reply(reply))
    }

    fn extensions(&self) -> Reply {
        // The channel may change with a login, so MAIL checks its own limit.
        let sizes = self.server.email_channels().map(|it| data::max_size(it));
        let mut reply = Reply::new(250, "", "nuncio");
        if self.offers_tls() {
            reply = reply.with_line("STARTTLS");
        }
        if self.offers_login() {
            reply = reply.with_line("AUTH PLAIN LOGIN");
        }
        let reply = reply.with_line(format!("SIZE {}", sizes.max().unwrap_or_default()));
        let always = ["PIPELINING", "8BITMIME", "SMTPUTF8", "ENHANCEDSTATUSCODES"];
        always.into_iter().fold(reply, Reply::with_line)
    }

    fn offers_tls(&self) -> bool {
        !self.is_encrypted && self.server.certificate.is_some()
    }

    fn offers_login(&self) -> bool {
        let intake = self.server.config.intake.as_ref();
        let smtp = intake.and_then(|intake| intake.smtp.as_ref());
        self.is_encrypted || self.is_loopback || smtp.is_some_and(|smtp| !smtp.require_tls)
    }

    /// Forgets everything that was received in plain text (RFC 3207, 4.2).
    fn start_tls(&mut self) -> Result<Step, Reply> {
        if !self.offers_tls() {
            return Err(Reply::new(
                502,
                "5.5.1",
                "TLS is already active, or intake.smtp.tls is not set",
            ));
        }
        *self = Self::new(self.server, self.is_loopback, true);
        Ok(Step::StartTls)
    }

    fn begin_login(&mut self, mechanism: u64, initial_response: &str) -> Result<Reply, Reply> {
        if !self.offers_login() {
            return Err(Reply::new(538, "5.7.11", "use STARTTLS before logging in"));
        }
        if self.caller.is_some() || self.transaction.is_some() {
            return Err(out_of_order("log in only once, before MAIL"));
        }
        let challenge = match mechanism {
            AUTH_PLAIN => Challenge::Plain,
            AUTH_LOGIN => Challenge::UserName,
            _ => return Err(Reply::new(504, "5.5.4", "use AUTH PLAIN or AUTH LOGIN")),
        };
        match initial_response {
            "" => Ok(self.challenge.insert(challenge).prompt()),
            response => self.continue_login(challenge, response),
        }
    }

    fn continue_login(&mut self, challenge: Challenge, response: &str) -> Result<Reply, Reply> {
        match challenge.respond(response)? {
            Progress::Next(challenge) => Ok(self.challenge.insert(challenge).prompt()),
            Progress::Complete { user, password } => {
                self.log_in(&user, &password).map_err(|text| {
                    self.failed_logins += 1;
                    Reply::new(535, "5.7.8", text)
                })
            }
        }
    }

    fn log_in(&mut self, user: &str, password: &str) -> Result<Reply, String> {
        let server = self.server;
        let caller = server.api.callers.find(password);
        let caller = caller.ok_or("invalid token: the password is a token from `nuncio token`")?;
        let allowed = server
            .email_channels()
            .filter(|it| caller.channels.contains(&it.name));
        let allowed: Vec<&Arc<Channel>> = allowed.collect();
        let find = |name: &str| allowed.iter().find(|channel| *channel.name == *name);
        let mut channel = find(user);
        if let Some(dev) = &server.api.callers.dev
            && !server.config.names.channels.contains_key(user)
        {
            (dev.warn)(
                "An SMTP login had a user name that is no channel. Production would refuse it with 535.",
            );
            let default = self.channel.as_ref().and_then(|it| find(&it.name));
            channel = default.or(allowed.first());
        }
        let Some(channel) = channel else {
            let names: Vec<&str> = allowed.iter().map(|channel| &*channel.name).collect();
            let name = &caller.name;
            return Err(format!(
                "the user name must be an email channel that {name} may use: {names:?}"
            ));
        };
        self.channel = Some(Arc::clone(channel));
        self.caller = Some(caller);
        Ok(Reply::new(235, "2.7.0", "logged in"))
    }

    fn channel(&self) -> Result<Arc<Channel>, Reply> {
        let text = match self.offers_login() {
            true => "log in first: the user name is the channel, and the password a token",
            false => "use STARTTLS and log in first",
        };
        self.channel
            .clone()
            .ok_or_else(|| Reply::new(530, "5.7.0", text))
    }

    fn mail(&mut self, from: &MailFrom<Cow<'_, str>>, line: &str) -> Result<Reply, Reply> {
        let channel = self.channel()?;
        if self.transaction.is_some() {
            return Err(out_of_order(
                "a transaction is in progress: send RSET first",
            ));
        }
        // Ignoring these would change when or how the email is delivered.
        let has_time = from.hold_for != 0 || from.hold_until != 0 || from.by != 0;
        if has_time || from.flags & (MAIL_BODY_BINARYMIME | MAIL_REQUIRETLS) != 0 {
            return Err(unsupported_parameter());
        }
        if from.size > data::max_size(&channel) {
            return Err(data::too_large(&channel));
        }
        self.declared_size = from.size;
        self.deferred = None;
        self.transaction = Some(Transaction {
            mail_from: as_written(&from.address, line).unwrap_or_default(),
            recipients: Vec::new(),
            max_body_bytes: channel.max_body_bytes(),
        });
        self.refused = Some(RefusedRecipients::new(channel.name.clone()));
        Ok(Reply::new(250, "2.1.0", "OK"))
    }

    /// Suppression and send limits apply later, because clients mishandle a partial refusal.
    fn recipient(&mut self, address: &str) -> Result<Reply, Reply> {
        let smtputf8 = self.channel()?.smtputf8();
        let transaction = self.transaction.as_mut();
        let transaction = transaction.ok_or_else(|| out_of_order("send MAIL first"))?;
        let address = recipient::read_new(Kind::Email, address, None, smtputf8)
            .map_err(|problem| Reply::new(501, "5.1.3", format!("the recipient {problem}")))?;
        let max = max_smtp_recipients(self.declared_size);
        if transaction.recipients.len() >= max {
            let refusal = self.refusal(452, ABANDONED_RECIPIENTS, true);
            self.deferred.get_or_insert((refusal, 0)).1 += 1;
            return Err(Reply::too_many_recipients(max));
        }
        if !transaction.recipients.contains(&address) {
            transaction.recipients.push(address);
        }
        Ok(Reply::new(250, "2.1.5", "OK"))
    }

    fn data(&mut self) -> Result<Step, Reply> {
        let channel = self.channel()?;
        let transaction = self.transaction.take_if(|it| !it.recipients.is_empty());
        let transaction = transaction.ok_or_else(|| out_of_order("no recipient was accepted"))?;
        self.errors = 0;
        if let Some(caller) = &self.caller
            && !caller.admit_recipients(transaction.recipients.len())
        {
            let text = format!("the rate limit of {} is exceeded; retry later", caller.name);
            return Err(Reply::new(451, "4.7.1", text));
        }
        Ok(Step::Data(channel, transaction))
    }
}

impl Drop for Session<'_> {
    fn drop(&mut self) {
        if let Some((refusal, count)) = self.deferred.take() {
            let detail = "the connection ended without another transaction for the recipients over the limit";
            self.server
                .api
                .refusals
                .record(refusal, count, None, None, detail);
        }
    }
}

/// Restores the quotes that the parser removes from a local part. `None` if it changed the address in another way.
fn as_written(address: &str, line: &str) -> Option<String> {
    let written = match address.rsplit_once('@') {
        Some((local, domain)) if line.contains("<\"") => {
            let local = local.replace('\\', "\\\\").replace('"', "\\\"");
            format!("\"{local}\"@{domain}")
        }
        _ => address.to_owned(),
    };
    line.contains(&written).then_some(written)
}

fn syntax_error(error: Error) -> Reply {
    match error {
        Error::InvalidSenderAddress => {
            Reply::new(501, "5.1.7", "the sender is not an email address")
        }
        Error::InvalidRecipientAddress => {
            Reply::new(501, "5.1.3", "the recipient is not an email address")
        }
        Error::SyntaxError { syntax } => Reply::new(501, "5.5.2", format!("syntax: {syntax}")),
        Error::InvalidParameter { .. } | Error::UnsupportedParameter { .. } => {
            unsupported_parameter()
        }
        Error::UnknownCommand
        | Error::NeedsMoreData { .. }
        | Error::ResponseTooLong
        | Error::InvalidResponse { .. } => Reply::new(500, "5.5.2", "unknown command"),
    }
}

fn unsupported_parameter() -> Reply {
    Reply::new(555, "5.5.4", "a parameter is invalid or not supported")
}

fn out_of_order(text: &'static str) -> Reply {
    Reply::new(503, "5.5.1", text)
}
