//! The AMQP methods that inspect and declare objects, and that test permissions.
//!
//! AMQP cannot list permissions. RabbitMQ checks them before it validates arguments, so a method with an invalid
//! argument shows whether it is permitted, and has no effect.

use std::time::{Duration, Instant};

use lapin::options::{
    BasicConsumeOptions, ExchangeDeclareOptions, QueueBindOptions, QueueDeclareOptions,
};
use lapin::protocol::AMQPSoftError::ACCESSREFUSED;
use lapin::types::FieldTable;
use lapin::{Channel as AmqpChannel, Connection, ExchangeKind};
use uuid::Uuid;

use super::object::{BrokerObject, differs_in_dead_lettering};
use crate::broker::connection::{BrokerError, with_timeout};

/// RabbitMQ reports a quorum queue as empty and unused if the queue takes this long to respond.
const COUNT_TIMEOUT: Duration = Duration::from_millis(250);

const PASSIVE_DECLARE_HELP: &str = "\
nuncio only checked that it exists. RabbitMQ 4.2.6 and 4.3.0 require the `configure` permission for that, and later \
versions any permission: grant it, or upgrade RabbitMQ.";

#[derive(Clone, Copy, PartialEq, Eq)]
pub enum DeclareMode {
    /// Checks that the object exists. AMQP cannot do that for a binding, which therefore passes.
    Passive,
    /// Creates it, or verifies its arguments.
    Active,
    /// Checks that a missing object could be created.
    DryRun,
}

/// An AMQP channel that is replaced after each error, since the broker closes it.
pub struct TopologyClient<'c> {
    connection: &'c Connection,
    amqp: Option<AmqpChannel>,
}

impl<'c> TopologyClient<'c> {
    pub fn new(connection: &'c Connection) -> Self {
        Self {
            connection,
            amqp: None,
        }
    }

    /// A refusal names the object and the remedy. An existing queue may lack safe dead-lettering, because arguments
    /// cannot be added later.
    #[nuncio_runtime::boxed]
    pub async fn declare(
        &mut self,
        object: &BrokerObject,
        mode: DeclareMode,
    ) -> Result<(), BrokerError> {
        self.declare_variant(object, mode, &mut false).await
    }

    /// Like [`Self::declare`]. `is_older` says whether the queue is expected to lack safe dead-lettering, and is
    /// corrected. The broker logs each wrong expectation as an error.
    pub(super) async fn declare_variant(
        &mut self,
        object: &BrokerObject,
        mode: DeclareMode,
        is_older: &mut bool,
    ) -> Result<(), BrokerError> {
        let older = object.without_safe_dead_lettering();
        let variant = |is_older: bool| older.as_ref().filter(|_| is_older).unwrap_or(object);
        let expected = variant(*is_older);
        let mut declared = self.call(|amqp| declare(amqp, expected, mode)).await;
        if let Err(refusal) = &declared
            && older.is_some()
            && differs_in_dead_lettering(&refusal.to_string())
        {
            *is_older = !*is_older;
            let other = variant(*is_older);
            declared = self.call(|amqp| declare(amqp, other, mode)).await;
        }
        match declared {
            Err(error) if matches!(object, BrokerObject::ForeignExchange(_)) => {
                Err(error.explain(&format!("find {object}"), object.remedy("")))
            }
            Err(error) if mode == DeclareMode::Passive => {
                Err(explain_passive(error, &object.to_string()))
            }
            Err(error) if mode == DeclareMode::DryRun && is_invalid_argument(&error) => Ok(()),
            Err(error) => {
                let remedy = object.remedy(&error.to_string());
                Err(error.explain(&format!("declare {object}"), remedy))
            }
            Ok(()) => Ok(()),
        }
    }

    /// Whether the object exists. A queue whose node is down is an error.
    #[nuncio_runtime::boxed]
    pub async fn exists(&mut self, object: &BrokerObject) -> Result<bool, BrokerError> {
        match self.declare(object, DeclareMode::Passive).await {
            Err(error) if error.is_missing() => Ok(false),
            found => found.map(|()| true),
        }
    }

    pub async fn find_queue(&mut self, name: &str) -> Result<lapin::Queue, BrokerError> {
        self.call(|amqp| async move { find_queue(&amqp, name).await })
            .await
    }

    /// Checks that a queue can be consumed, without receiving a message.
    #[nuncio_runtime::boxed]
    pub async fn test_consume(&mut self, queue: &str) -> Result<(), BrokerError> {
        let consumed = self.call(|amqp| async move {
            let arguments = with_invalid(FieldTable::default(), "x-priority");
            let options = BasicConsumeOptions::default();
            Ok(amqp
                .basic_consume(queue.into(), "".into(), options, arguments)
                .await?)
        });
        match consumed.await {
            Err(error) if !is_invalid_argument(&error) => Err(explain_consume(error, queue)),
            Ok(_) | Err(_) => Ok(()),
        }
    }

    /// Ignores errors, since every method has had its response.
    pub async fn close(self) {
        if let Some(amqp) = self.amqp {
            let _ = with_timeout(async { Ok(amqp.close(200, "done".into()).await?) }).await;
        }
    }

    async fn call<T, F>(&mut self, method: impl FnOnce(AmqpChannel) -> F) -> Result<T, BrokerError>
    where
        F: Future<Output = Result<T, BrokerError>>,
    {
        with_timeout(async {
            let amqp = match self.amqp.take() {
                Some(amqp) => amqp,
                None => self.connection.create_channel().await?,
            };
            let response = method(amqp.clone()).await?;
            self.amqp = Some(amqp);
            Ok(response)
        })
        .await
    }
}

async fn declare(
    amqp: AmqpChannel,
    object: &BrokerObject,
    mode: DeclareMode,
) -> Result<(), BrokerError> {
    let (passive, none) = (mode == DeclareMode::Passive, FieldTable::default());
    let for_mode = |arguments, invalid| match mode {
        DeclareMode::DryRun => with_invalid(arguments, invalid),
        DeclareMode::Passive | DeclareMode::Active => arguments,
    };
    match object {
        BrokerObject::Exchange { name, is_topic } => {
            let kind = if *is_topic {
                ExchangeKind::Topic
            } else {
                ExchangeKind::Direct
            };
            let options = ExchangeDeclareOptions {
                durable: true,
                passive,
                ..ExchangeDeclareOptions::default()
            };
            let arguments = for_mode(none, "alternate-exchange");
            amqp.exchange_declare(name.as_str().into(), kind, options, arguments)
                .await?;
        }
        BrokerObject::ForeignExchange(name) => {
            let options = ExchangeDeclareOptions {
                passive: true,
                ..ExchangeDeclareOptions::default()
            };
            amqp.exchange_declare(name.as_str().into(), ExchangeKind::Topic, options, none)
                .await?;
        }
        BrokerObject::Queue { name, arguments } => {
            let options = QueueDeclareOptions {
                passive,
                ..QueueDeclareOptions::durable()
            };
            let arguments = for_mode(arguments.clone(), "x-expires");
            amqp.queue_declare(name.as_str().into(), options, arguments)
                .await?;
        }
        BrokerObject::Binding {
            queue,
            exchange,
            key,
            ..
        } => {
            let (queue, exchange) = (queue.as_str().into(), exchange.as_str().into());
            if mode == DeclareMode::Active {
                let (key, options) = (key.as_str().into(), QueueBindOptions::default());
                amqp.queue_bind(queue, exchange, key, options, none).await?;
            } else if mode == DeclareMode::DryRun {
                // Unbinding needs the same permissions, and no binding has this key.
                let key = format!("nuncio check {}", Uuid::new_v4());
                amqp.queue_unbind(queue, exchange, key.into(), none).await?;
            }
        }
    }
    Ok(())
}

/// Adds an argument that cannot be a boolean.
fn with_invalid(mut arguments: FieldTable, name: &str) -> FieldTable {
    arguments.insert(name.into(), true.into());
    arguments
}

fn is_invalid_argument(error: &BrokerError) -> bool {
    error.to_string().contains("PRECONDITION_FAILED - invalid ")
}

/// Inspects an existing queue. Asks once more if its counts may have [timed out](COUNT_TIMEOUT).
pub(crate) async fn find_queue(
    amqp: &AmqpChannel,
    name: &str,
) -> Result<lapin::Queue, BrokerError> {
    let began = Instant::now();
    let found = declare_passively(amqp, name).await?;
    let has_counts = found.message_count() > 0 || found.consumer_count() > 0;
    if has_counts || began.elapsed() < COUNT_TIMEOUT {
        return Ok(found);
    }
    declare_passively(amqp, name).await
}

async fn declare_passively(amqp: &AmqpChannel, name: &str) -> Result<lapin::Queue, BrokerError> {
    let passive = QueueDeclareOptions {
        passive: true,
        ..QueueDeclareOptions::default()
    };
    amqp.queue_declare(name.into(), passive, FieldTable::default())
        .await
        .map_err(|error| explain_passive(error.into(), &format!("the queue {name}")))
}

fn explain_passive(error: BrokerError, object: &str) -> BrokerError {
    explain_use(error, &format!("inspect {object}"), PASSIVE_DECLARE_HELP)
}

pub(crate) fn explain_consume(error: BrokerError, queue: &str) -> BrokerError {
    explain_use(
        error,
        &format!("consume the queue {queue}"),
        "Grant `read` on it.",
    )
}

fn explain_use(error: BrokerError, action: &str, if_forbidden: &str) -> BrokerError {
    if error.is_missing() {
        error.explain(
            action,
            "Create it as in examples/rabbitmq.json, or let a worker declare it.",
        )
    } else if error.code() == Some(ACCESSREFUSED) {
        error.explain(action, if_forbidden)
    } else {
        error.explain(action, "The broker's log may have details.")
    }
}
