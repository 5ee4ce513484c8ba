//! A backlog of large HTML emails.

use lapin::BasicProperties;
use serde_json::json;

use super::figure::{Figure, Sample};
use super::run::{Run, Setup};
use crate::message::{CHANNEL, key, now_us};

const HTML_BYTES: usize = 60_000;

const WORDS: &str = "order parcel offer spring jacket cotton delivery member discount garden kitchen travel \
    weekend classic leather summer account exclusive collection return price size colour new your with for and the free";

const DATABASE_SIZE: &str = "select pg_database_size(current_database())";

pub(super) async fn measure(setup: &Setup<'_>, messages: u64) -> anyhow::Result<Sample> {
    let mut run = Run::new(setup).await?;
    run.configure("email", "html", &[CHANNEL]);
    // Postgres compresses each value separately, so equal bodies cost as much as different ones.
    let html = json!(newsletter()).to_string();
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

/// Repetitive markup, prose and incompressible tracking links, which together compress to about a third.
fn newsletter() -> String {
    let mut random = fastrand::Rng::with_seed(1);
    let words: Vec<&str> = WORDS.split(' ').collect();
    let mut html = String::from("<html><body><table>");
    while html.len() < HTML_BYTES {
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
