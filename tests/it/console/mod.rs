//! The web console, through a browser and through its JSON API.

mod access;
mod audit_log;
mod browser;
mod delivery;
mod extended;
mod forms;
mod gap;
mod health;
mod hidden;
mod imports;
mod incident;
mod lists;
mod outdated;
mod paging;
mod problems;
mod provider_log;
mod quarantine;
mod queues;
mod quoted_text;
mod recipient;
mod replies;
mod resend;
mod rows;
mod search;
mod sessions;
mod steps;
mod stop;

use std::net::SocketAddr;

use nuncio::domain::policy::Policy::AtMostOnce;
use reqwest::header::HeaderMap;
use reqwest::redirect::Policy;
use reqwest::{Client, Method};
use serde_json::Value;
use sha2::{Digest as _, Sha256};

use crate::harness::{Channel, Config, Supports, World};

/// A configuration with one channel, and `lines` in the `[console]` section.
fn config(world: &World, lines: &str) -> Config {
    let channel = Channel::new("sms", AtMostOnce, Supports::Nothing);
    let mut config = world.config().channel(channel);
    config.end = format!("[console]\nlisten = \"127.0.0.1:0\"\n{lines}");
    config
}

/// The configuration of a user whose token is their name repeated twice.
fn token_config(name: &str, role: &str) -> String {
    let hash = hex::encode(Sha256::digest(name.repeat(2)));
    format!("[console.tokens.{name}]\nsha256 = \"{hash}\"\nrole = \"{role}\"\n")
}

/// An HTTP client that does not follow redirects.
struct ConsoleClient {
    client: Client,
    address: SocketAddr,
}

struct Response {
    status: u16,
    headers: HeaderMap,
    text: String,
}

impl Response {
    fn header(&self, name: &str) -> &str {
        let value = self.headers.get(name);
        value.map_or("", |value| value.to_str().expect("a string"))
    }

    fn json(&self) -> Value {
        serde_json::from_str(&self.text).unwrap_or_else(|_| panic!("not JSON: {}", self.text))
    }

    /// The target of the first link with this text.
    fn link(&self, text: &str) -> String {
        let (before, _) = self
            .text
            .split_once(&format!("\">{text}<"))
            .unwrap_or_else(|| panic!("no link {text}: {}", self.text));
        let (_, href) = before.rsplit_once("href=\"").expect("a link");
        href.replace("&amp;", "&").replace("&#x2f;", "/")
    }

    /// The CSRF token in the page's forms.
    fn csrf_token(&self) -> &str {
        let (_, rest) = self
            .text
            .split_once("name=\"form\" value=\"")
            .expect("a form");
        rest.split('"').next().expect("its value")
    }
}

impl ConsoleClient {
    fn new(address: SocketAddr) -> Self {
        let client = Client::builder().redirect(Policy::none()).build();
        Self {
            client: client.expect("an HTTP client"),
            address,
        }
    }

    async fn request(
        &self,
        method: Method,
        path: &str,
        headers: &[(&str, &str)],
        form: &[(&str, &str)],
    ) -> Response {
        let url = format!("http://{}{path}", self.address);
        let mut request = self.client.request(method.clone(), url);
        for (name, value) in headers {
            request = request.header(*name, *value);
        }
        if method == Method::POST {
            let mut body = url::form_urlencoded::Serializer::new(String::new());
            request = request
                .header("content-type", "application/x-www-form-urlencoded")
                .body(body.extend_pairs(form).finish());
        }
        let response = request.send().await.expect("a response");
        Response {
            status: response.status().as_u16(),
            headers: response.headers().clone(),
            text: response.text().await.expect("a response body"),
        }
    }

    /// Like a reload, this shows what the test has just written to the ledger.
    async fn get(&self, path: &str, headers: &[(&str, &str)]) -> Response {
        let headers = [headers, &[("cache-control", "no-cache")]].concat();
        self.request(Method::GET, path, &headers, &[]).await
    }

    async fn post(&self, path: &str, headers: &[(&str, &str)], form: &[(&str, &str)]) -> Response {
        self.request(Method::POST, path, headers, form).await
    }

    /// Posts a form, and follows its redirect.
    async fn submit(
        &self,
        path: &str,
        headers: &[(&str, &str)],
        form: &[(&str, &str)],
    ) -> Response {
        let response = self.post(path, headers, form).await;
        if response.status != 303 {
            return response;
        }
        self.get(response.header("location"), headers).await
    }

    /// Logs in with a token or name, and returns the session cookie.
    async fn log_in(&self, credential: &str) -> String {
        let response = self.post("/login", &[], &[("who", credential)]).await;
        assert_eq!(response.status, 303, "{}", response.text);
        let cookie = response.header("set-cookie");
        for expected in ["HttpOnly", "SameSite=Lax", "Path=/"] {
            assert!(cookie.contains(expected), "{cookie}");
        }
        cookie.split(';').next().expect("a cookie").to_owned()
    }
}
