//! Stores an email, and decides the reply to its final dot.
//!
//! Most clients retry with a new Message-ID, so a 451 for an email that is stored after all causes a duplicate. An email
//! is therefore withdrawn before a 451, and once its write has begun, the reply waits for the outcome.

use std::panic::{AssertUnwindSafe, catch_unwind};
use std::time::Duration;

use tokio::task::spawn_blocking;
use tokio::time::{Instant, timeout};
use uuid::Uuid;

use super::SmtpServer;
use super::data::{Email, unstuff};
use super::message::{self, Transaction};
use super::reply::Reply;
use nuncio_engine::intake::batch::Ingested;
use nuncio_engine::intake::copies::max_smtp_recipients;
use nuncio_engine::intake::decode::Rejection;
use nuncio_engine::intake::raw::Ticket;
use nuncio_engine::intake::submit::SubmitError::{self, LedgerUnavailable};
use nuncio_ledger::claim::Claim;

/// How long an email waits for its write to begin. Rails waits 5 s for a reply.
const START_TIMEOUT: Duration = Duration::from_secs(4);

/// The further wait for a write that has begun: two statement timeouts.
const WRITE_TIMEOUT: Duration = Duration::from_secs(20);

/// How long the reply to a retry waits for the id that the first reply had.
const LOOKUP_TIMEOUT: Duration = Duration::from_secs(2);

/// Smaller emails are parsed on their connection's task, which is faster than handing them to another thread. Parts of the
/// parser take quadratic time, so 128 KiB of malformed headers would block other tasks for far too long.
const MAX_INLINE_BYTES: usize = 8 << 10;

const MAYBE_STORED: &str =
    "the database did not confirm the email; retry with the same Idempotency-Key or Message-ID";

impl SmtpServer {
    pub(super) async fn commit(
        &self,
        channel: &str,
        transaction: Transaction,
        email: Email,
    ) -> Reply {
        let began = Instant::now();
        let stored = self.store(channel, transaction, email).await;
        let reply = match stored {
            Ok(first) => self.accept(&first).await,
            Err(reply) => reply,
        };
        let seconds = began.elapsed().as_secs_f64();
        self.metrics.reply_seconds.observe(seconds);
        reply
    }

    async fn accept(&self, first: &Ingested) -> Reply {
        // A retry may begin with another recipient, whose id would cancel only that copy.
        let id = match matches!(first.claim, Claim::Duplicate(_)) {
            true => self.earlier_id(first).await,
            false => first.notification.id,
        };
        self.metrics.accepted.inc();
        let text = match first.is_duplicate() {
            true => "duplicate of",
            false => "queued as",
        };
        Reply::new(250, "2.0.0", format!("{text} {id}"))
    }

    /// The id in an earlier reply, or else that of the message. Both stand for the whole email.
    async fn earlier_id(&self, first: &Ingested) -> Uuid {
        let lookup = self.api.ledger.copy_naming_message(first.notification.id);
        let error = match timeout(LOOKUP_TIMEOUT, lookup).await {
            Ok(Ok(id)) => return id,
            Ok(Err(error)) => error.to_string(),
            Err(elapsed) => elapsed.to_string(),
        };
        tracing::warn!(%error, "cannot read the id of an earlier SMTP reply; replying with the message's id");
        first.message_id
    }

    async fn store(
        &self,
        channel: &str,
        transaction: Transaction,
        Email { mut data, permit }: Email,
    ) -> Result<Ingested, Reply> {
        let submissions = self.api.channels.get(channel).cloned();
        let submissions = submissions.ok_or_else(|| not_stored(LedgerUnavailable))?;
        let retention = submissions.retention;
        let max_recipients = max_smtp_recipients(data.len());
        let is_size_understated = transaction.recipients.len() > max_recipients;
        let size = data.len();
        let read = move || {
            unstuff(&mut data);
            message::read(&data, &transaction)
        };
        let panicked = || Rejection::new("fault_of_nuncio", "the email could not be parsed");
        let mut message = run_parser(size, read).await.ok_or_else(panicked)??;

        let ticket = Ticket::default();
        message.ticket = Some(ticket.clone());
        // A task, so that the permit lasts as long as the message is in memory.
        let mut task = tokio::spawn(async move {
            let results = submissions.submit(vec![message]).await;
            drop(permit);
            results.and_then(|mut all| all.pop().ok_or(LedgerUnavailable))
        });
        let finished = match timeout(START_TIMEOUT, &mut task).await {
            Ok(finished) => Some(finished),
            Err(_) if ticket.take() => return Err(not_stored(LedgerUnavailable)),
            Err(_) => timeout(WRITE_TIMEOUT, task).await.ok(),
        };
        let result = finished
            .and_then(Result::ok)
            .unwrap_or(Err(LedgerUnavailable));
        let first = match result {
            Ok(Err(rejection)) if is_size_understated && rejection.reason == "too_large" => {
                return Err(Reply::too_many_recipients(max_recipients));
            }
            Ok(result) => result?,
            Err(cause) if ticket.take() => return Err(not_stored(cause)),
            Err(_) => return Err(Reply::new(451, "4.3.0", MAYBE_STORED)),
        };
        match first.rejection(retention) {
            Some(rejection) => Err(rejection.into()),
            None => Ok(first),
        }
    }
}

/// Runs `parse` on an email of this size. Returns `None` if it panics.
async fn run_parser<T: Send + 'static>(
    bytes: usize,
    parse: impl FnOnce() -> T + Send + 'static,
) -> Option<T> {
    if bytes <= MAX_INLINE_BYTES {
        catch_unwind(AssertUnwindSafe(parse)).ok()
    } else {
        spawn_blocking(parse).await.ok()
    }
}

fn not_stored(cause: SubmitError) -> Reply {
    let text = format!("{cause}; nothing was stored, so retry later");
    Reply::new(451, "4.3.0", text)
}

#[cfg(test)]
mod tests {
    use std::thread;

    use super::*;

    #[tokio::test]
    async fn only_a_small_email_is_parsed_on_the_runtime_and_no_panic_escapes() {
        let runtime = thread::current().id();
        for (bytes, is_inline) in [(4 << 10, true), (16 << 10, false)] {
            let parser = run_parser(bytes, || thread::current().id()).await;
            assert_eq!(parser.map(|it| it == runtime), Some(is_inline), "{bytes}");
            let panicked = run_parser::<()>(bytes, || panic!("a fault in the parser")).await;
            assert_eq!(panicked, None, "{bytes}");
        }
    }
}
