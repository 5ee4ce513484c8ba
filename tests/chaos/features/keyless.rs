//! A channel with `key_optional`, beside those of the cases. Its keys are not known in advance, so the sandbox counts
//! its copies.

use std::collections::BTreeSet;

use futures_util::future::join_all;
use nuncio::domain::message::identity::{notification_id, notification_of};
use nuncio::domain::policy::Policy::AtLeastOnce;
use reqwest::Method;
use serde_json::json;

use super::application::retry;
use super::journal::Millis;
use super::stage::Stage;
use crate::harness::{Channel, Supports};

pub const CHANNEL: &str = "keyless";

/// The key of all posts that have one.
const KEY: &str = "keyed";

/// When posts meet the fault. Two more follow it.
const TIMES: [Millis; 5] = [500, 2000, 3500, 5000, 6500];

/// An acknowledged post.
#[derive(Debug)]
pub struct Post {
    is_keyed: bool,
    is_after_fault: bool,
    /// The key in the response.
    key: String,
}

pub fn channel() -> Channel {
    Channel::new(CHANNEL, AtLeastOnce, Supports::Nothing)
        .timeouts("6s", "14s")
        .max_sends(100)
        .setting("key_optional = true")
}

/// Posts one text to one recipient, each time with the key and without.
pub async fn post_all(stage: &Stage<'_>) -> Vec<Post> {
    let times = TIMES.map(Some).into_iter().chain([None; 2]);
    let posts = times.flat_map(|at| [(at, false), (at, true)]);
    join_all(posts.map(async |(at, is_keyed)| {
        match at {
            Some(at) => stage.clock().sleep_until(at).await,
            None => stage.fault_over.cancelled().await,
        }
        let mut body =
            json!({ "channel": CHANNEL, "to": "+442079460018", "text": "The shop is down" });
        if is_keyed {
            body["key"] = json!(KEY);
        }
        let listeners = &stage.application.listeners;
        let post = async || {
            listeners
                .call_api(Method::POST, "", body.to_string())
                .await?
                .pop()
        };
        let (key, _) = retry(stage.clock(), post).await;
        Post {
            is_keyed,
            is_after_fault: at.is_none(),
            key,
        }
    }))
    .await
}

/// A restore loses the counts of duplicates, and posts that were not sent yet.
pub async fn violations(stage: &Stage<'_>, posts: &[Post]) -> Vec<String> {
    let (rows, counts) = (stage.world.rows().await, stage.world.sandbox.counts().await);
    let is_restored = !stage.clock().timeline(0).restores().is_empty();
    let (mut keys, mut found) = (BTreeSet::new(), Vec::new());
    for post in posts {
        let id = notification_id(CHANNEL, &post.key);
        let row = rows.iter().find(|row| row.id == id);
        let copies: u64 = counts
            .iter()
            .filter(|(key, _)| notification_of(key.parse().expect("a send key")) == id)
            .map(|(_, count)| count)
            .sum();
        let counted = row.map_or(0, |row| row.possible_duplicates.unsigned_abs());
        let is_lost = is_restored && !post.is_after_fault && row.is_none();
        for (is_violated, rule) in [
            (post.is_keyed && post.key != KEY, "key ignored"),
            (!post.is_keyed && !keys.insert(&post.key), "merged"),
            (copies == 0 && !is_lost, "not sent"),
            (
                copies > 1 + u64::from(counted) && !is_restored,
                "uncounted duplicate",
            ),
        ] {
            if is_violated {
                found.push(format!("{rule}: {post:?}, {copies} copies, {row:?}"));
            }
        }
    }
    found
}
