//! An HTTP client for tests.

use reqwest::Method;
use serde_json::Value;

use super::wait::WAIT_TIMEOUT;

/// A fully read response.
#[derive(Clone, Debug)]
pub struct HttpResponse {
    pub status: u16,
    pub text: String,
}

impl HttpResponse {
    /// The body as JSON.
    pub fn json(&self) -> Value {
        serde_json::from_str(&self.text)
            .unwrap_or_else(|error| panic!("invalid JSON ({error}): {}", self.text))
    }
}

/// A client for nuncio's listeners and the sandbox.
#[derive(Clone, Debug)]
pub struct HttpClient(reqwest::Client);

impl Default for HttpClient {
    fn default() -> Self {
        Self::new()
    }
}

impl HttpClient {
    pub fn new() -> Self {
        Self(reqwest_client())
    }

    /// Sends a request; `None` if there was no response.
    pub async fn try_request(
        &self,
        method: Method,
        url: &str,
        body: String,
    ) -> Option<HttpResponse> {
        let asked = self.0.request(method, url).body(body).send().await.ok()?;
        let status = asked.status().as_u16();
        let text = asked.text().await.ok()?;
        Some(HttpResponse { status, text })
    }

    /// Sends a request that must get a response.
    pub async fn request(&self, method: Method, url: &str, body: String) -> HttpResponse {
        self.try_request(method, url, body)
            .await
            .unwrap_or_else(|| panic!("no response from {url}"))
    }

    pub async fn get(&self, url: &str) -> HttpResponse {
        self.request(Method::GET, url, String::new()).await
    }
}

/// A client without the system's certificates, which are slow to load. Only a failing test reaches its timeout.
pub fn reqwest_client() -> reqwest::Client {
    let client = reqwest::Client::builder()
        .tls_certs_only([])
        .timeout(2 * WAIT_TIMEOUT);
    client.build().expect("an HTTP client can be made")
}
