//! `nuncio publish`.

use anyhow::{anyhow, bail};
use chrono::Utc;
use lapin::BasicProperties;

use nuncio_config::{Channel, Config};
use nuncio_domain::message::identity::notification_id;
use nuncio_engine::broker::connection::connect;
use nuncio_engine::broker::envelope::with_origin;
use nuncio_engine::broker::pool::close_connection;
use nuncio_engine::broker::publisher::Publisher;
use nuncio_engine::broker::topology;
use nuncio_engine::intake::direct::DirectIntake;
use nuncio_engine::intake::envelope::Envelope;
use nuncio_engine::intake::manual::{self, MessageArgs};
use nuncio_engine::intake::prepare::render;
use nuncio_engine::intake::raw::RawMessage;
use nuncio_ledger::claim::Claim;
use nuncio_ledger::{Ledger, LedgerSettings};
use nuncio_output::json;
use nuncio_output::terminal::shell_quote;
use nuncio_provider::client::Client;

/// Publish one notification to its channel's queue, or without a broker to the ledger.
#[derive(clap::Args, Debug)]
#[command(
    mut_arg("key", |key| key.required_unless_present_any(["message", "json_body"])),
    mut_arg("to", |to| to.required_unless_present_any(["message", "json_body"]))
)]
pub struct PublishArgs {
    #[command(flatten)]
    message: MessageArgs,
    /// Print JSON.
    #[arg(long)]
    json: bool,
}

/// Validates the message as a worker would, publishes it, and returns the text to print.
pub async fn run(config: &Config, args: &PublishArgs) -> anyhow::Result<String> {
    let channel = args.message.channel(&config.channels)?;
    let input = args.message.json(None)?;
    let invalid = |rejection| {
        anyhow!(
            "not published, since it {}",
            manual::quarantined(&rejection)
        )
    };
    let now = Utc::now();
    let mut envelope = Envelope {
        random_id: (!config.broker.is_enabled()).then(uuid::Uuid::new_v4),
        event: channel.rules.as_ref().map(|_| args.message.origin().into()),
        ..Envelope::default()
    };
    let (body, key, expires_at, reschedule) =
        match manual::read_in_envelope(channel, &input, &envelope) {
            Ok((body, arrived)) => {
                let mut notification = arrived.notification;
                arrived.recipients.address_for_trial(&mut notification);
                if !channel.providers.is_empty() {
                    render(channel, 0, &notification).map_err(invalid)?;
                }
                if let Some(after) = channel.expires_after {
                    notification.set_default_expiry(after, now);
                }
                (
                    body,
                    notification.key,
                    notification.expires_at,
                    arrived.reschedule,
                )
            }
            Err(rejection) => match rejection.cancelled_key() {
                Some(key) => (input[..].into(), key.to_owned(), None, false),
                None => return Err(invalid(rejection)),
            },
        };
    let id = notification_id(&channel.name, &key);
    // The time gives workers the message's age, including its time in the queue. A reschedule gets none: the latest one
    // wins, so a slow clock would get it ignored.
    envelope.time = (!reschedule).then_some(now);
    let queue = config.broker.is_enabled().then_some(&*channel.queue);
    let mut is_duplicate = None;
    match queue {
        Some(_) => to_queue(config, channel, &body, envelope).await?,
        None => is_duplicate = Some(to_ledger(config, channel, &body, envelope).await?),
    }
    let expired = expires_at.filter(|end| *end <= now);
    if args.json {
        let report = serde_json::json!({
            "id": id,
            "channel": &*channel.name,
            "key": key,
            "queue": queue,
            "duplicate": is_duplicate,
            "expired": expired.is_some(),
        });
        return Ok(json::print(&report).trim_end().to_owned());
    }
    let destination = match (queue, is_duplicate) {
        (Some(queue), _) => &format!("queue {queue}"),
        (None, Some(true)) => "the ledger, which already had it",
        (None, _) => "the ledger",
    };
    let (name, key) = (shell_quote(&channel.name), shell_quote(&key));
    // Keeps the key from being parsed as an option.
    let dashes = if key.starts_with('-') { "-- " } else { "" };
    let expired = expired
        .map(|end| format!(" It expired at {end}: it will not be sent, unless it already was."));
    Ok(format!(
        "Published {id} to {destination}.{}\nSee it with: nuncio explain --channel {name} {dashes}{key}",
        expired.unwrap_or_default()
    ))
}

async fn to_queue(
    config: &Config,
    channel: &Channel,
    body: &[u8],
    envelope: Envelope,
) -> anyhow::Result<()> {
    let connection = connect(&config.broker, "nuncio publish").await?;
    // Allows publishing before the first worker has started.
    topology::declare(&connection, &config.broker, channel).await?;
    let publisher = Publisher::on_connection(&connection, &config.broker.exchange).await?;
    let mut properties = BasicProperties::default().with_content_type("application/json".into());
    if let Some(time) = envelope.time {
        properties = properties.with_timestamp(u64::try_from(time.timestamp()).unwrap_or(0));
    }
    let properties = with_origin(properties, envelope.event.as_deref());
    publisher
        .publish_with(&channel.name, body, properties)
        .await?;
    close_connection(&connection).await;
    Ok(())
}

/// Returns whether it is a duplicate. A rejection is reported instead of quarantined, as it is over HTTP.
async fn to_ledger(
    config: &Config,
    channel: &Channel,
    body: &[u8],
    envelope: Envelope,
) -> anyhow::Result<bool> {
    let ledger = Ledger::open(LedgerSettings::with_pool(config, 1))?;
    ledger.check_reachable().await.map_err(anyhow::Error::msg)?;
    let intake = DirectIntake::new(config, ledger, Client::new()?);
    intake.prepare().await?;
    let message = RawMessage::new(body.to_vec(), channel.max_body_bytes(), envelope, false);
    let result = intake.submit(&channel.name, message).await?;
    let result = result.and_then(|stored| match stored.rejection(config.retention.keep) {
        Some(rejection) => Err(rejection),
        None => Ok(stored.claim),
    });
    match result {
        Ok(claim) => Ok(matches!(claim, Claim::Duplicate(_))),
        Err(rejection) if rejection.is_handled() => Ok(false),
        Err(rejection) => bail!("not published ({}): {}", rejection.reason, rejection.detail),
    }
}
