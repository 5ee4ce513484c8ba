//! An HTTP client for tests.

use reqwest::Method;
use serde_json::Value;

use super::wait::PATIENCE;

/// A fully read response.
#[derive(Clone, Debug)]
pub struct Answered {
    pub status: u16,
    pub text: String,
}

impl Answered {
    /// The body as JSON.
    pub fn json(&self) -> Value {
        serde_json::from_str(&self.text)
            .unwrap_or_else(|error| panic!("invalid JSON ({error}): {}", self.text))
    }
}

/// A client for nuncio's listeners and the sandbox.
#[derive(Clone, Debug)]
pub struct Http(reqwest::Client);

impl Http {
    /// Uses a timeout that only a failing test reaches.
    pub fn new() -> Self {
        // Fails harmlessly if the crypto provider is already installed.
        let _ = rustls::crypto::ring::default_provider().install_default();
        let client = reqwest::Client::builder().timeout(2 * PATIENCE).build();
        Self(client.expect("an HTTP client can be made"))
    }

    /// Sends a request; `None` if there was no response.
    pub async fn try_ask(&self, method: Method, url: &str, body: String) -> Option<Answered> {
        let asked = self.0.request(method, url).body(body).send().await.ok()?;
        let status = asked.status().as_u16();
        let text = asked.text().await.ok()?;
        Some(Answered { status, text })
    }

    /// Sends a request that must get a response.
    pub async fn ask(&self, method: Method, url: &str, body: String) -> Answered {
        self.try_ask(method, url, body)
            .await
            .unwrap_or_else(|| panic!("no response from {url}"))
    }

    pub async fn get(&self, url: &str) -> Answered {
        self.ask(Method::GET, url, String::new()).await
    }
}
