//! Large HTML emails, finished or rendered from a template.

use lapin::BasicProperties;
use serde_json::json;

use super::client::Client;
use super::figure::{Figure, Sample};
use super::run::{Run, Setup};
use crate::message::{CHANNEL, key, now_us};

const HTML_BYTES: usize = 60_000;
const TEMPLATE_BYTES: usize = 90_000;

const RULE: &str = r#"
[[channels.bench.rules]]
key = "{{ event.id }}"
occurred_at = "{{ event.published_us | time }}"
to = "{{ event.to }}"
from = "shop@example.com"
subject = "Offers for you"
template = "offers"
metadata.published_us = "{{ event.published_us }}"
"#;

const WORDS: &str = "order parcel offer spring jacket cotton delivery member discount garden kitchen travel \
    weekend classic leather summer account exclusive collection return price size colour new your with for and the free";

const DATABASE_SIZE: &str = "select pg_database_size(current_database())";

pub(super) async fn measure(setup: &Setup<'_>, messages: u64) -> anyhow::Result<Sample> {
    let mut run = Run::new(setup).await?;
    run.configure("email", "html", &[CHANNEL]);
    // Postgres compresses each value separately, so equal bodies cost as much as different ones.
    let html = json!(newsletter(HTML_BYTES)).to_string();
    let email = |number| {
        let body = format!(
            r#"{{"key":"{}","to":"customer{number}@example.org","from":"shop@example.com","subject":"Offers for you",
                "html":{html},"metadata":{{"published_us":"{}"}}}}"#,
            key(number),
            now_us(),
        );
        (body.into_bytes(), BasicProperties::default())
    };
    run.bench
        .producer
        .fill_with(CHANNEL, (0..messages).map(email))
        .await?;

    let size_before = run.count(DATABASE_SIZE).await?;
    let sample = run.measure_backlog(messages).await?;
    let stored = run.count(DATABASE_SIZE).await?.saturating_sub(size_before);
    Ok(sample.with(Figure::Stored, stored as f64 / 1000.0 / messages as f64))
}

/// Small events that each render a large email: half wait in the queue, and half are posted meanwhile.
pub(super) async fn from_template(setup: &Setup<'_>, messages: u64) -> anyhow::Result<Sample> {
    let mut run = Run::new(setup).await?;
    run.configure("email", "html", &[CHANNEL]);
    run.config += RULE;
    let address = run.enable_api()?;
    let template = newsletter(TEMPLATE_BYTES).replacen("<table>", "{{ event.to }}<table>", 1);
    std::fs::write(run.bench.folder.0.join("offers.html"), template)?;
    let event = |number: u64| {
        let to = format!("customer{number}@example.org");
        json!({"id": key(number), "to": to, "published_us": now_us() as u64}).to_string()
    };
    let delivery = |number| (event(number).into_bytes(), BasicProperties::default());
    let queued = (0..messages / 2).map(delivery);
    run.bench.producer.fill_with(CHANNEL, queued).await?;
    let posted = Vec::from_iter((messages / 2..messages).map(event));
    let posts = Client::BATCHED.prepare(address, &posted);

    let mut meter = run.begin().await?;
    run.start_workers(1).await?;
    let start = run.read(&mut meter).await?;
    posts.send().await?;
    let end = run.settled(&mut meter, messages).await?;
    run.finish(meter, messages, end.per_message(&start, messages))
        .await
}

/// Repetitive markup, prose and incompressible tracking links, which together compress to about a third.
fn newsletter(bytes: usize) -> String {
    let mut random = fastrand::Rng::with_seed(1);
    let words: Vec<&str> = WORDS.split(' ').collect();
    let mut html = String::from("<html><body><table>");
    while html.len() < bytes {
        let token: String = (0..96).map(|_| random.alphanumeric()).collect();
        let text: Vec<&str> = (0..30)
            .map(|_| words[random.usize(..words.len())])
            .collect();
        html += &format!(
            "<tr><td style=\"padding:12px 24px;font-family:Helvetica,Arial,sans-serif;font-size:15px;color:#333333\">\
             <a href=\"https://click.example.com/{token}\" style=\"text-decoration:none\">{}</a></td></tr>\n",
            text.join(" ")
        );
    }
    html + "</table></body></html>"
}
