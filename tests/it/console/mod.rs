//! The console, as a browser and as programs see it.

mod access;
mod browser;
mod delivery;
mod imports;
mod paging;
mod problems;
mod queues;
mod resend;
mod rows;

use std::net::SocketAddr;

use nuncio::domain::policy::Policy::AtMostOnce;
use reqwest::header::HeaderMap;
use reqwest::redirect::Policy;
use reqwest::{Client, Method};
use serde_json::Value;
use sha2::{Digest as _, Sha256};

use crate::harness::{Channel, Config, Gives, Worker, World};

/// One channel, and a console with these lines in its section.
fn config(world: &World, lines: &str) -> Config {
    let channel = Channel::new("sms", AtMostOnce, Gives::Nothing);
    let mut config = world.config().channel(channel);
    config.end = format!("[console]\nlisten = \"127.0.0.1:0\"\n{lines}");
    config
}

/// Somebody with a token that is their name twice.
fn person(name: &str, role: &str) -> String {
    let hash = hex::encode(Sha256::digest(name.repeat(2)));
    format!("[console.tokens.{name}]\nsha256 = \"{hash}\"\nrole = \"{role}\"\n")
}

pub async fn address(worker: &mut Worker) -> SocketAddr {
    let line = worker.says("console listening").await;
    let (_, address) = line
        .split_once("address=")
        .expect("the log has the address");
    address.trim().parse().expect("an address")
}

/// Asks a console, and follows no redirect.
struct Asker {
    client: Client,
    address: SocketAddr,
}

struct Answer {
    status: u16,
    headers: HeaderMap,
    text: String,
}

impl Answer {
    fn header(&self, name: &str) -> &str {
        let value = self.headers.get(name);
        value.map_or("", |value| value.to_str().expect("a text"))
    }

    fn json(&self) -> Value {
        serde_json::from_str(&self.text).unwrap_or_else(|_| panic!("no JSON: {}", self.text))
    }

    /// What the page's forms have.
    fn form(&self) -> &str {
        let (_, rest) = self
            .text
            .split_once("name=\"form\" value=\"")
            .expect("a form");
        rest.split('"').next().expect("its value")
    }
}

impl Asker {
    fn new(address: SocketAddr) -> Self {
        let _ = rustls::crypto::ring::default_provider().install_default();
        let client = Client::builder().redirect(Policy::none()).build();
        Self {
            client: client.expect("an HTTP client can be made"),
            address,
        }
    }

    async fn ask(
        &self,
        method: Method,
        path: &str,
        headers: &[(&str, &str)],
        form: &[(&str, &str)],
    ) -> Answer {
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
        let answer = request.send().await.expect("an answer");
        Answer {
            status: answer.status().as_u16(),
            headers: answer.headers().clone(),
            text: answer.text().await.expect("a whole answer"),
        }
    }

    async fn get(&self, path: &str, headers: &[(&str, &str)]) -> Answer {
        self.ask(Method::GET, path, headers, &[]).await
    }

    async fn post(&self, path: &str, headers: &[(&str, &str)], form: &[(&str, &str)]) -> Answer {
        self.ask(Method::POST, path, headers, form).await
    }

    /// The cookie of who logs in with this.
    async fn log_in(&self, who: &str) -> String {
        let answer = self.post("/login", &[], &[("who", who)]).await;
        assert_eq!(answer.status, 303, "{}", answer.text);
        let cookie = answer.header("set-cookie");
        for expected in ["HttpOnly", "SameSite=Lax", "Path=/"] {
            assert!(cookie.contains(expected), "{cookie}");
        }
        cookie.split(';').next().expect("a cookie").to_owned()
    }
}
