//! A mock of Twilio's Messages API, for the tests, the fault rounds and the benchmarks.
//!
//! ```ignore
//! let twilio = Twilio::serve(TwilioAccount::untidy(FROM)).await;
//! channel.service = Some(twilio.settings());
//! twilio.inject(Fault::LoseResponse);     // for the next request
//! twilio.account().queue(FROM).hold();    // texts are accepted, and stay queued
//! twilio.account().release(FROM, 2);      // the first two leave
//! ```
//!
//! Records, filters and pages follow Twilio's OpenAPI description of April 2026. Where it is silent, the mock does what
//! is harder for nuncio: a `DateSent` filter omits queued texts, and refused requests are logged as `failed`.

mod account;
mod api;
mod message;
mod webhook;

use std::sync::{Arc, Mutex, MutexGuard};

pub use account::{SenderQueue, TwilioAccount};
pub use api::error;
pub use message::{TwilioMessage, sid};
pub use webhook::{form, signature, signed_post};

use super::fake::{Fake, FakeRequest, Fault, Reply};

/// The auth token in [`Twilio::settings`].
pub const SECRET: &str = "0123456789abcdef0123456789abcdef";

/// An account on its own port.
#[derive(Clone)]
pub struct Twilio {
    pub fake: Fake,
    account: Arc<Mutex<TwilioAccount>>,
}

impl Twilio {
    pub async fn serve(account: TwilioAccount) -> Self {
        Self::serve_with(account, TwilioAccount::respond).await
    }

    /// The handler adds faults of its own, and passes other requests to [`TwilioAccount::respond`].
    pub async fn serve_with(
        account: TwilioAccount,
        handler: impl Fn(&mut TwilioAccount, &FakeRequest) -> Reply + Send + Sync + 'static,
    ) -> Self {
        let account = Arc::new(Mutex::new(account));
        let shared = account.clone();
        let fake = Fake::serve(move |_, request| handler(&mut lock(&shared), request)).await;
        Self { fake, account }
    }

    /// The provider's settings in nuncio's configuration.
    pub fn settings(&self) -> String {
        let url = &self.fake.url;
        format!(
            "kind = \"twilio\"\naccount_sid = \"AC1\"\nsecret = \"{SECRET}\"\ntest_url = \"{url}\"\n"
        )
    }

    /// Queues a fault for the next request that is no credentials test.
    pub fn inject(&self, fault: Fault) {
        self.fake.inject(fault);
    }

    /// Locks the account.
    pub fn account(&self) -> MutexGuard<'_, TwilioAccount> {
        lock(&self.account)
    }
}

/// Queues have no timer: they catch up whenever the account is used.
fn lock(account: &Mutex<TwilioAccount>) -> MutexGuard<'_, TwilioAccount> {
    let mut account = account.lock().expect("no handler panicked");
    account.drain_queues();
    account
}
