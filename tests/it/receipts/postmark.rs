//! A fake Postmark that accepts mail, and the receipts that it would post.

use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};

use nuncio::domain::policy::Policy;
use serde_json::{Value, json};

use crate::harness::fake::Fake;
use crate::harness::fake::postmark::postmark;
use crate::harness::receipts::post_as;
use crate::harness::{Channel, Config, Flow, Proxy, Supports, World, wait_until};

/// The recipient, which must not appear in any log.
pub const TO: &str = "ada.lovelace@example.com";
/// The webhook's basic auth credentials.
pub const USER: &str = "postmark";
pub const PASSWORD: &str = "SWORDFISHMARK";

pub struct Postmark {
    fake: Fake,
    /// Lets a test delay the responses.
    proxy: Proxy,
    lookups: Arc<AtomicUsize>,
}

impl Postmark {
    pub async fn serve() -> Self {
        let lookups = Arc::<AtomicUsize>::default();
        let counter = lookups.clone();
        let fake = Fake::serve(move |state, request| {
            let is_lookup = request.method == "GET" && !request.is_credentials_test();
            counter.fetch_add(usize::from(is_lookup), Ordering::Relaxed);
            postmark(state, request)
        })
        .await;
        Self {
            proxy: Proxy::for_url(&fake.url).await,
            fake,
            lookups,
        }
    }

    /// A configuration with this provider on the channel `mail`, and a receipt listener.
    pub fn config(&self, world: &World) -> Config {
        let mut channel = Channel::new("mail", Policy::AtMostOnce, Supports::Nothing);
        channel.kind = "email";
        channel.more = "from = \"shop@example.com\"\n".into();
        channel.service = Some(format!(
            "kind = \"postmark\"\nserver_token = \"server_token\"\nrequest_timeout = \"20s\"\n\
             test_url = \"http://{}\"\n\
             receipts = {{ user = \"{USER}\", password = \"{PASSWORD}\" }}",
            self.proxy.address
        ));
        let mut config = world.config().channel(channel);
        config.end =
            "[receipts]\nlisten = \"127.0.0.1:0\"\nurl = \"https://hooks.example.com\"\n".into();
        config
    }

    /// Keeps accepting mail, but withholds the responses until [`Postmark::release_responses`].
    pub fn hold_responses(&self) {
        self.proxy.set_flow(Flow::HoldResponses);
    }

    pub fn release_responses(&self) {
        self.proxy.set_flow(Flow::Pass);
    }

    /// The references of all accepted mail.
    pub fn accepted(&self) -> Vec<String> {
        let state = self.fake.state();
        state
            .accepted
            .iter()
            .map(|mail| mail.reference.clone())
            .collect()
    }

    /// Waits for an accepted mail, and returns its reference.
    pub async fn wait_for_mail(&self) -> String {
        let latest = async || self.accepted().pop();
        wait_until("Postmark has the mail", latest).await
    }

    /// The number of lookups so far.
    pub fn lookups(&self) -> usize {
        self.lookups.load(Ordering::Relaxed)
    }
}

/// A mail as a producer publishes it.
pub fn mail(key: &str) -> Value {
    json!({
        "version": 1, "channel": "mail", "key": key, "to": TO,
        "subject": "Your order", "text": "It has left the house.",
    })
}

/// Postmark's webhook payload for its first mail, which has this reference.
pub fn event(kind: &str, reference: &str) -> Value {
    json!({
        "RecordType": kind, "MessageID": "id-1", "Recipient": TO, "Email": TO,
        "Metadata": { "ref": reference }, "DeliveredAt": "2026-02-11T04:12:00Z",
        "Type": if kind == "Bounce" { "HardBounce" } else { "" },
    })
}

/// Posts with Postmark's credentials, and returns the response status.
pub async fn post_event(url: &str, event: &Value) -> u16 {
    post_as(url, Some((USER, PASSWORD)), event.to_string()).await
}
