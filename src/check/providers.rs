//! Provider checks that send no message.

use std::collections::BTreeSet;
use std::sync::Arc;

use chrono::Utc;
use uuid::Uuid;

use super::CheckReport;
use crate::config::{Channel, Config};
use crate::domain::evidence::capability::Lookup;
use crate::domain::message::notification::{Content, Kind, Notification};
use crate::domain::send::outcome::LookupResult;
use crate::provider::client::Client;
use crate::provider::{LookupQuery, Message, Provider, log};

/// Tests each provider's credentials, and looks up a message that cannot exist.
pub(super) async fn test(config: &Config, report: &mut CheckReport) {
    let client = match Client::new() {
        Ok(client) => client,
        Err(error) => return report.record("the HTTP client", Err(error.to_string())),
    };
    for provider in &config.providers {
        // Lookups and senders need a channel.
        let uses_provider = |channel: &&Arc<Channel>| {
            let mut providers = channel.providers.iter();
            providers.any(|used| used.name == provider.name)
        };
        let users = config.channels.iter().filter(uses_provider);
        let senders: BTreeSet<&str> = users.filter_map(|user| user.from.as_deref()).collect();
        let senders: Vec<&str> = senders.into_iter().collect();
        let what = format!("the credentials for {}", provider.name);
        match credentials(provider, &senders, &client).await {
            Some(result) => report.record(what, result),
            None => report.skip(what, "only sending a message would verify them"),
        }
        if provider.adapter.capability().look_up == Lookup::None {
            continue;
        }
        let what = format!("the log of {}", provider.name);
        match config.channels.iter().find(uses_provider) {
            Some(channel) => report.record(what, look_up(channel, provider, &client).await),
            None => report.skip(what, "no channel uses this provider"),
        }
    }
}

/// `None` if they cannot be tested without side effects.
async fn credentials(
    provider: &Provider,
    senders: &[&str],
    client: &Client,
) -> Option<Result<(), String>> {
    let limit = provider.request_timeout;
    if let Some(carrier) = provider.adapter.transport() {
        let shown = tokio::time::timeout(limit, carrier.test(senders)).await;
        return Some(
            shown.unwrap_or_else(|_| Err("no response within the request timeout".into())),
        );
    }
    let request = provider.adapter.credentials_test()?;
    Some(match client.exchange(request, limit).await {
        Ok(response) => provider.adapter.check_credentials(&response),
        Err(failure) => Err(failure.to_string()),
    })
}

async fn look_up(channel: &Channel, provider: &Provider, client: &Client) -> Result<(), String> {
    // Reserved for examples, so neither can have received a message.
    let dummy_recipient = match channel.kind {
        Kind::Sms => "+12025550100",
        Kind::Email => "nobody@example.com",
    };
    let notification = Notification {
        id: Uuid::nil(),
        channel: channel.name.clone(),
        key: format!("nuncio check {}", Uuid::new_v4()),
        to: dummy_recipient.into(),
        content: Content::default(),
        send_at: None,
        expires_at: None,
        occurred_at: None,
        stream: None,
        seq: None,
    };
    let lookup = LookupQuery {
        message: Message::new(channel, &notification, 1),
        from: Utc::now(),
        until: Utc::now(),
    };
    match log::look_up(client, provider, &lookup).await {
        LookupResult::Absent => Ok(()),
        LookupResult::Found(_) => Err("it returned a message that was never sent".into()),
        LookupResult::Failed { text, .. } => Err(text),
    }
}
