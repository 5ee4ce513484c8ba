//! The description of what nuncio needs in the broker, from which `run` declares and `check` tests.

use std::fmt;

use lapin::types::{AMQPValue, FieldTable};

use nuncio_config::{Broker, Channel};

/// Appended to the names of dead-letter exchanges and queues.
const DEAD_SUFFIX: &str = ".dead";

/// How long a temporary queue outlives a killed process: a day, so that it survives a laptop's sleep.
const TEMPORARY_QUEUE_EXPIRY_MS: i64 = 86_400_000;

/// With these, a quorum queue keeps a dead letter until the dead-letter queue has confirmed it. The strategy has no effect
/// without that overflow.
const SAFE_DEAD_LETTERING: [(&str, &str); 2] = [
    ("x-dead-letter-strategy", "at-least-once"),
    ("x-overflow", "reject-publish"),
];

/// A durable exchange, queue or binding.
pub enum BrokerObject {
    Exchange {
        name: String,
        is_topic: bool,
    },
    /// An application's exchange, which is never declared.
    ForeignExchange(String),
    Queue {
        name: String,
        arguments: FieldTable,
    },
    Binding {
        queue: String,
        exchange: String,
        key: String,
        /// It is an entry of `bind`.
        is_foreign: bool,
    },
}

impl BrokerObject {
    /// The producers' exchange and the dead-letter exchange.
    pub fn exchanges(broker: &Broker) -> [Self; 2] {
        [broker.exchange.clone(), dead_exchange(broker)].map(|name| Self::Exchange {
            name,
            is_topic: false,
        })
    }

    /// The exchange for events.
    pub fn topic(name: &str) -> Self {
        Self::Exchange {
            name: name.to_owned(),
            is_topic: true,
        }
    }

    /// A channel's two queues, each followed by its binding. The dead-letter queue comes first, so that no dead letter
    /// is lost. The entries of `bind` follow.
    pub fn of_channel(broker: &Broker, channel: &Channel) -> Vec<Self> {
        let text = |value: &str| AMQPValue::LongString(value.into());
        let mut dead_arguments = FieldTable::default();
        let queue_type = if channel.quorum { "quorum" } else { "classic" };
        dead_arguments.insert("x-queue-type".into(), text(queue_type));
        if broker.has_temporary_queues {
            dead_arguments.insert("x-expires".into(), TEMPORARY_QUEUE_EXPIRY_MS.into());
        }
        let mut arguments = dead_arguments.clone();
        arguments.insert(
            "x-dead-letter-exchange".into(),
            text(&dead_exchange(broker)),
        );
        arguments.insert("x-dead-letter-routing-key".into(), text(&channel.queue));
        if let Some(limit) = channel.delivery_limit {
            arguments.insert("x-delivery-limit".into(), i64::from(limit).into());
        }
        if channel.quorum {
            for (name, value) in SAFE_DEAD_LETTERING {
                arguments.insert(name.into(), text(value));
            }
        }
        let mut objects = vec![
            Self::Queue {
                name: dead_queue(channel),
                arguments: dead_arguments,
            },
            Self::Binding {
                queue: dead_queue(channel),
                exchange: dead_exchange(broker),
                key: channel.queue.clone(),
                is_foreign: false,
            },
            Self::Queue {
                name: channel.queue.clone(),
                arguments,
            },
            Self::Binding {
                queue: channel.queue.clone(),
                exchange: broker.exchange.clone(),
                key: channel.name.to_string(),
                is_foreign: false,
            },
        ];
        for binding in &channel.bind {
            objects.push(Self::ForeignExchange(binding.exchange.clone()));
            objects.push(Self::Binding {
                queue: channel.queue.clone(),
                exchange: binding.exchange.clone(),
                key: binding.routing_key.clone(),
                is_foreign: true,
            });
        }
        objects
    }

    /// A channel's quorum queue as releases up to 0.10.0 declared it. `None` for any other object.
    #[must_use]
    pub fn without_safe_dead_lettering(&self) -> Option<Self> {
        let Self::Queue { name, arguments } = self else {
            return None;
        };
        let mut others = arguments.inner().clone();
        others.retain(|name, _| SAFE_DEAD_LETTERING.iter().all(|it| it.0 != name.as_str()));
        (others.len() < arguments.inner().len()).then(|| Self::Queue {
            name: name.clone(),
            arguments: others.into(),
        })
    }

    /// Whether it is an entry of `bind`. Nobody else would create that, so it is never assumed to exist.
    pub fn is_foreign_binding(&self) -> bool {
        matches!(
            self,
            Self::Binding {
                is_foreign: true,
                ..
            }
        )
    }

    /// The queue and the exchange of a binding, as they are displayed.
    pub fn ends(&self) -> Option<[String; 2]> {
        let Self::Binding {
            queue, exchange, ..
        } = self
        else {
            return None;
        };
        Some([
            format!("the queue {queue}"),
            format!("the exchange {exchange}"),
        ])
    }

    /// What to do about the broker's refusal of a declaration. Its code does not distinguish the causes.
    pub fn remedy(&self, refusal: &str) -> &'static str {
        let is_mismatch = refusal.contains("inequivalent arg");
        match self {
            Self::ForeignExchange(_) => {
                "nuncio never declares an exchange of `bind`: create it, or correct its name."
            }
            _ if refusal.contains("queue limit") => {
                "Raise the virtual host's `max-queues`, or the cluster's queue limit: each channel needs two queues."
            }
            Self::Exchange { is_topic: true, .. } if is_mismatch => {
                "Set `events.exchange` to a new name, or `broker.declare = false` to use this exchange as it is."
            }
            Self::Exchange { .. } if is_mismatch => {
                "Set `broker.exchange` to a new name, or `broker.declare = false` to use this exchange as it is."
            }
            Self::Queue { .. } if is_mismatch => {
                "A queue's arguments cannot be changed. Set `broker.declare = false` to use it as it is, match the channel's \
                 `queue_type` and `delivery_limit` to it, or set `queue` to a new name. If a producer declares it, let that \
                 program only publish; then empty and delete the queue, so that a worker declares it again."
            }
            _ if !refusal.contains("ACCESS_REFUSED") => "The broker's log may have details.",
            Self::Exchange { .. } => {
                "Grant `configure` on it, or create it as in examples/rabbitmq.json."
            }
            Self::Queue { .. } => {
                "Grant `configure` and `read` on it and `write` on the dead-letter exchange, or create it as in examples/rabbitmq.json."
            }
            Self::Binding { .. } => "Grant `write` on the queue and `read` on the exchange.",
        }
    }
}

impl fmt::Display for BrokerObject {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Exchange { name, .. } | Self::ForeignExchange(name) => {
                write!(f, "the exchange {name}")
            }
            Self::Queue { name, .. } => write!(f, "the queue {name}"),
            Self::Binding {
                queue,
                exchange,
                key,
                is_foreign: true,
            } => write!(f, "the binding of {queue} to {exchange} for {key:?}"),
            Self::Binding { queue, .. } => write!(f, "the binding of {queue}"),
        }
    }
}

/// Whether the broker refused a declaration because of an argument of [`SAFE_DEAD_LETTERING`].
pub(super) fn differs_in_dead_lettering(refusal: &str) -> bool {
    SAFE_DEAD_LETTERING
        .iter()
        .any(|(name, _)| refusal.contains(&format!("inequivalent arg '{name}'")))
}

/// The name of a channel's dead-letter queue.
#[must_use]
pub fn dead_queue(channel: &Channel) -> String {
    format!("{}{DEAD_SUFFIX}", channel.queue)
}

pub fn dead_exchange(broker: &Broker) -> String {
    format!("{}{DEAD_SUFFIX}", broker.exchange)
}
