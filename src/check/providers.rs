//! Provider checks that send no message.

use std::collections::BTreeSet;
use std::sync::Arc;

use chrono::Utc;
use uuid::Uuid;

use super::{CheckReport, ProviderTest};
use nuncio_config::{Channel, Config};
use nuncio_domain::evidence::capability::Lookup;
use nuncio_domain::message::notification::{Content, Kind, Notification};
use nuncio_provider::client::Client;
use nuncio_provider::credentials::{
    AccountStatus, CredentialsError, CredentialsFault, CredentialsTest,
};
use nuncio_provider::{LookupQuery, Provider, log};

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
        let senders: BTreeSet<&str> = users.filter_map(|user| user.sender_at(provider)).collect();
        let senders: Vec<&str> = senders.into_iter().collect();
        test_credentials(provider, &senders, &client, report).await;
        if provider.adapter.capability().look_up == Lookup::None {
            continue;
        }
        let what = format!("the log of {}", provider.name);
        match config.channels.iter().find(uses_provider) {
            Some(channel) => {
                let test = ProviderTest {
                    name: provider.name.to_string(),
                    subject: "log",
                };
                report.record_for(Some(test), what, look_up(channel, provider, &client).await);
            }
            None => report.skip(what, "no channel uses this provider"),
        }
    }
}

async fn test_credentials(
    provider: &Provider,
    senders: &[&str],
    client: &Client,
    report: &mut CheckReport,
) {
    let what = format!("the credentials for {}", provider.name);
    let test = ProviderTest {
        name: provider.name.to_string(),
        subject: "credentials",
    };
    match provider.test_credentials(senders, client).await {
        CredentialsTest::Unsupported => {
            report.skip(what, "only sending a message would verify them")
        }
        CredentialsTest::Passed(status) => {
            report.record_for(Some(test), what, Ok(()));
            let name = &provider.name;
            match status {
                AccountStatus::Unrestricted => {}
                AccountStatus::Restricted(why) => {
                    report.warnings.push(format!("provider {name}: {why}"))
                }
                AccountStatus::Unreadable => report.skip(
                    format!("whether {name} is a trial account"),
                    "the account could not be read, which needs its main credentials",
                ),
            }
        }
        CredentialsTest::Failed(CredentialsError { fault, mut text }) => {
            if let (CredentialsFault::MissingPermission, Some(permission)) =
                (fault, provider.facts.test_permission)
            {
                text =
                    format!("they may be able to send, but this test needs {permission} ({text})");
            } else if let CredentialsFault::InactiveAccount(why) = fault {
                text = format!("{why} ({text})");
            }
            report.record_for(Some(test), what, Err(text));
        }
    }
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
        message: channel.message(&notification, 1),
        from: Utc::now(),
        until: Utc::now(),
    };
    match log::look_up(client, provider, &lookup).await {
        Ok(records) if records.is_empty() => Ok(()),
        Ok(_) => Err("it returned a message that was never sent".into()),
        Err(failure) => Err(failure.text),
    }
}
