//! Log listings, against fakes that filter and page as their vendors document.

mod email;
mod sms;
mod spans;

use std::ops::Range;
use std::time::Duration;

use chrono::{DateTime, TimeDelta, Utc};
use nuncio::domain::evidence::log_record::Cost;
use nuncio::provider::client::Client;
use nuncio::provider::listing::{LogPage, PageQuery};

use super::account::Account;

const REFERENCE: &str = "0194f3a2-7b1c-8d4e-9f20-3a5b6c7d0001";

fn time(text: &str) -> DateTime<Utc> {
    text.parse()
        .unwrap_or_else(|_| panic!("not a time: {text}"))
}

/// The hour from 09:00 on 17 December 2026.
fn hour() -> Range<DateTime<Utc>> {
    let start = time("2026-12-17T09:00:00Z");
    start..start + TimeDelta::hours(1)
}

fn cost(micros: i64, currency: &str) -> Option<Cost> {
    let currency = currency.to_owned();
    Some(Cost { micros, currency })
}

/// Reads all pages. Returns them merged, and the cursors that led to them.
async fn list(
    account: &Account,
    period: &Range<DateTime<Utc>>,
) -> Result<(LogPage, Vec<String>), String> {
    let listing = account.provider().adapter.listing().expect("a listing");
    assert!(account.provider().facts.is_listable);
    let client = Client::new().expect("TLS is available");
    let (mut all, mut cursors) = (LogPage::default(), Vec::new());
    while cursors.len() < 200 {
        let cursor = cursors.last().map(String::as_str);
        let query = PageQuery { period, cursor };
        let response = client.exchange(listing.request(&query)?, Duration::from_mins(1));
        let response = response.await.map_err(|failure| failure.to_string())?;
        let page = listing.page(&query, &response)?;
        all.records.extend(page.records);
        all.unreadable += page.unreadable;
        all.truncated |= page.truncated;
        match page.next {
            Some(next) => cursors.push(next),
            None => return Ok((all, cursors)),
        }
    }
    panic!("the listing does not end: {cursors:?}");
}

/// One line per record: its id, whether it has our reference, and its status.
fn summary(page: &LogPage) -> String {
    let lines = page.records.iter().map(|record| {
        let words = [
            record.provider_id.as_deref(),
            record.reference.map(|_| "ours"),
            record.delivery.map(|delivery| delivery.as_str()),
            record.error_code.as_deref(),
            record.opted_out.then_some("opted_out"),
            record.rejected.then_some("rejected"),
        ];
        words.into_iter().flatten().collect::<Vec<_>>().join(" ")
    });
    lines.collect::<Vec<_>>().join("\n")
}
