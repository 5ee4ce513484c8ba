//! Tests the exchanges, queues, bindings and permissions that `run` needs, without changing anything.

use std::collections::BTreeSet;

use lapin::Connection;
use lapin::protocol::AMQPSoftError::ACCESSREFUSED;

use super::CheckReport;
use nuncio_config::{Broker, Channel, Config};
use nuncio_engine::broker::connection::BrokerError;
use nuncio_engine::broker::topology::{BrokerObject, DeclareMode, TopologyClient};

/// Records refusals, and what cannot be tested. Fails if the connection does.
pub(super) async fn test(
    config: &Config,
    connection: &Connection,
    report: &mut CheckReport,
) -> Result<(), BrokerError> {
    let mut check = TopologyCheck {
        client: TopologyClient::new(connection),
        broker: &config.broker,
        report,
        missing: BTreeSet::new(),
    };
    let events = config.events.iter().filter(|events| events.publishes());
    let topic = events.map(|events| BrokerObject::topic(&events.exchange));
    if config.broker.declare {
        for exchange in BrokerObject::exchanges(&config.broker)
            .into_iter()
            .chain(topic)
        {
            let result = check.test_object(&exchange).await;
            check.record(exchange.to_string(), result)?;
        }
    } else {
        let why = "`broker.declare` is false, and AMQP cannot read them. A queue without a dead-letter exchange loses \
            messages: compare with examples/rabbitmq.json";
        check.report.skip("bindings, arguments and policies", why);
        let [exchange, _] = BrokerObject::exchanges(&config.broker);
        let effect = "`publish`, `redrive` and `quarantine release` need it";
        check.test_optional(&exchange, effect).await?;
    }
    for channel in &config.channels {
        let result = check.test_channel(channel).await;
        check.record(format!("the queue of channel {}", channel.name), result)?;
    }
    check.client.close().await;
    Ok(())
}

struct TopologyCheck<'a> {
    client: TopologyClient<'a>,
    broker: &'a Broker,
    report: &'a mut CheckReport,
    /// The objects that a worker would create.
    missing: BTreeSet<String>,
}

impl TopologyCheck<'_> {
    async fn test_channel(&mut self, channel: &Channel) -> Result<(), BrokerError> {
        let objects = BrokerObject::of_channel(self.broker, channel);
        if !self.broker.declare
            && let [dead, _, own, _, bound @ ..] = &objects[..]
        {
            for exchange in bound.iter().filter(|it| !it.is_foreign_binding()) {
                self.test_object(exchange).await?;
            }
            self.test_optional(dead, "dead letters are not measured")
                .await?;
            self.client.test_consume(&channel.queue).await?;
            return self.client.declare(own, DeclareMode::Passive).await;
        }
        for object in &objects {
            self.test_object(object).await?;
        }
        match self.client.test_consume(&channel.queue).await {
            Err(error) if error.is_missing() => Ok(()),
            result => result,
        }
    }

    async fn test_object(&mut self, object: &BrokerObject) -> Result<(), BrokerError> {
        let exists = match object.ends() {
            Some(ends) => !ends.iter().any(|end| self.missing.contains(end)),
            None if matches!(object, BrokerObject::ForeignExchange(_)) => true,
            None => self.client.exists(object).await?,
        };
        if !exists {
            self.client.declare(object, DeclareMode::DryRun).await?;
            self.missing.insert(object.to_string());
            if matches!(object, BrokerObject::Queue { .. }) {
                self.skip_once("queue limits", "a worker has yet to create some queues");
            }
            return Ok(());
        }
        let (mode, what) = match object.ends() {
            Some(_) => (DeclareMode::DryRun, "bindings"),
            None => (DeclareMode::Active, "queue and exchange arguments"),
        };
        match self.client.declare(object, mode).await {
            Err(error) if error.code() == Some(ACCESSREFUSED) && !object.is_foreign_binding() => {
                self.skip_once(what, "this user may not declare them, and AMQP cannot read them: compare with examples/rabbitmq.json");
                Ok(())
            }
            result => result,
        }
    }

    /// Warns if an object that a worker does not need is unavailable.
    async fn test_optional(
        &mut self,
        object: &BrokerObject,
        effect: &str,
    ) -> Result<(), BrokerError> {
        let problem = match self.client.exists(object).await {
            Ok(true) => return Ok(()),
            Ok(false) => "does not exist",
            Err(error) if error.code().is_some() => "cannot be inspected",
            Err(error) => return Err(error),
        };
        self.report
            .warnings
            .push(format!("{object} {problem}: {effect}"));
        Ok(())
    }

    fn record(&mut self, what: String, result: Result<(), BrokerError>) -> Result<(), BrokerError> {
        match result {
            Err(error) if error.code().is_some() => {
                self.report.record(what, Err(error.to_string()))
            }
            result => result?,
        }
        Ok(())
    }

    fn skip_once(&mut self, what: &str, why: &'static str) {
        if !self.report.not_tested.iter().any(|one| one.what == what) {
            self.report.skip(what, why);
        }
    }
}
