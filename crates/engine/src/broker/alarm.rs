//! Detects memory and disk alarms, which RabbitMQ reports only to connections that publish.

use std::future::pending;

use futures_util::{FutureExt as _, StreamExt as _};
use lapin::options::BasicPublishOptions;
use lapin::{BasicProperties, Connection, ErrorKind, Event};

use super::connection::{BrokerError, connect, with_timeout};
use super::pool::close_connection;
use super::topology::dead_exchange;
use nuncio_config::Broker;

/// For a connection whose `connection.blocked` nobody was listening to.
pub(super) const UNKNOWN_ALARM: &str = "low on memory or disk space";

/// Publishes one byte in a transaction that is rolled back, so it reaches no queue and is not counted as unroutable.
/// An empty body would pass an alarm. Returns the alarm, such as "low on disk", which then blocks the connection.
///
/// # Errors
/// A refusal also proves that there is no alarm: the broker blocks before it checks the exchange and the permission.
#[nuncio_runtime::boxed]
pub async fn probe(connection: &Connection, exchange: &str) -> Result<Option<String>, BrokerError> {
    with_timeout(async {
        let amqp = connection.create_channel().await?;
        amqp.tx_select().await?;
        let mut events = connection.events_listener();
        // An earlier listener may have left some.
        while let Some(Some(_)) = events.next().now_or_never() {}
        let interrupted = async {
            while let Some(event) = events.next().await {
                if let Event::ConnectionBlocked(alarm) = event {
                    return Ok(Some(alarm));
                } else if let Event::Error(error) = event {
                    return Err(error.into());
                }
            }
            pending().await
        };
        let published = async {
            let (options, properties) =
                (BasicPublishOptions::default(), BasicProperties::default());
            let key = "nuncio probe".into();
            amqp.basic_publish(exchange.into(), key, options, b" ", properties)
                .await?;
            match amqp.tx_rollback().await {
                // A refusal was faster, and arrives as an event.
                Err(error) if matches!(error.kind(), ErrorKind::InvalidChannelState(..)) => {
                    pending().await
                }
                result => result?,
            }
            amqp.close(200, "done".into()).await?;
            Ok(None)
        };
        tokio::select! {
            result = interrupted => result,
            result = published => result,
        }
    })
    .await
}

/// Whether topic permissions have refused only the probe's routing key, which says nothing about real messages.
pub fn is_key_refused(error: &BrokerError) -> bool {
    error.to_string().contains("access to topic")
}

/// A worker's probe. It keeps one connection, since a blocked one can neither ack nor be closed.
pub struct AlarmProbe {
    connection: Option<Connection>,
    alarm: Option<String>,
    /// Rotated until the user may publish to the first, since the broker logs each refusal.
    exchanges: [String; 3],
}

impl AlarmProbe {
    pub fn new(broker: &Broker) -> Self {
        Self {
            connection: None,
            alarm: None,
            exchanges: [
                broker.exchange.clone(),
                dead_exchange(broker),
                String::new(),
            ],
        }
    }

    /// The current alarm, if any.
    #[nuncio_runtime::boxed]
    pub async fn poll(&mut self, broker: &Broker) -> Result<Option<String>, BrokerError> {
        let connection = match self.connection.take() {
            Some(connection) if connection.status().connected() => connection,
            Some(_) | None => connect(broker, "nuncio probe").await?,
        };
        let connection = self.connection.insert(connection);
        if connection.status().blocked() {
            return Ok(Some(
                self.alarm.as_deref().unwrap_or(UNKNOWN_ALARM).to_owned(),
            ));
        }
        self.alarm = match probe(connection, &self.exchanges[0]).await {
            Err(error) if error.code().is_some() => {
                self.exchanges.rotate_left(1);
                None
            }
            alarm => alarm?,
        };
        Ok(self.alarm.clone())
    }

    pub async fn close(self) {
        if let Some(connection) = self.connection {
            close_connection(&connection).await;
        }
    }
}
