//! Exchanges and queues are declared if missing, verified if present, and never changed. With `broker.declare = false`,
//! nothing is declared.

mod client;
mod object;

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::{Duration, Instant};

use futures_util::future::join_all;
use lapin::Connection;
use lapin::protocol::AMQPSoftError::ACCESSREFUSED;

pub use self::client::{DeclareMode, TopologyClient};
pub(crate) use self::client::{explain_consume, find_queue};
pub use self::object::dead_queue;
pub use self::object::{BrokerObject, dead_exchange};
use super::connection::{BrokerError, connect_to_any};
use super::pool::close_connection;
use nuncio_config::{Broker, Channel};
use nuncio_domain::health::FindingCode;
use nuncio_ledger::incident::broker_incidents::BrokerIncident;
use nuncio_runtime::lock::Mutex;

/// Each channel takes several round trips, and there may be a thousand channels.
const MAX_CONCURRENT: usize = 16;

/// How long a harmless refusal is remembered, since the broker logs each one as an error. A queue's arguments are
/// trusted for as long.
pub const REFUSAL_TTL: Duration = Duration::from_mins(5);

/// Declares a channel's exchanges, queues and bindings once, for a command.
#[nuncio_runtime::boxed]
pub async fn declare(
    connection: &Connection,
    broker: &Broker,
    channel: &Channel,
) -> Result<(), BrokerError> {
    // Only a worker starts to collect the applications' events.
    let mut channel = channel.clone();
    channel.settings.bind.clear();
    let topology = Topology::new(broker.clone());
    topology
        .declare_channel(connection, &channel, OnMismatch::Stop)
        .await
}

/// What a process has declared, so that it notices what disappears.
pub struct Topology {
    broker: Broker,
    /// By the object's display name.
    objects: Mutex<BTreeMap<String, ObjectState>>,
    /// The exchange for events, once this process has used it.
    topic: Mutex<Option<String>>,
    recreated: Mutex<Vec<BrokerIncident>>,
}

#[derive(Clone, Default)]
struct ObjectState {
    has_existed: bool,
    /// Its bindings were deleted with it.
    was_recreated: bool,
    /// When its arguments were last verified.
    declared_at: Option<Instant>,
    /// It is a queue [without safe dead-lettering](BrokerObject::without_safe_dead_lettering).
    is_older: bool,
    /// When the user last lacked the permission to declare it.
    forbidden_at: Option<Instant>,
    problem: Option<BrokerIncident>,
}

/// What follows a refusal that [a retry cannot fix](BrokerError::is_mismatch).
#[derive(Clone, Copy, PartialEq, Eq)]
pub enum OnMismatch {
    /// At startup, where the configuration may name somebody else's objects.
    Stop,
    /// The remaining objects are still declared.
    Continue,
}

impl OnMismatch {
    fn stops_at(self, error: &BrokerError) -> bool {
        self == Self::Stop && error.is_mismatch()
    }
}

impl Topology {
    #[must_use]
    pub fn new(broker: Broker) -> Self {
        Self {
            broker,
            objects: Mutex::default(),
            topic: Mutex::default(),
            recreated: Mutex::default(),
        }
    }

    /// Declares everything, and returns each channel's result. It uses a connection of its own, since the broker may
    /// close it over an unavailable queue.
    #[nuncio_runtime::boxed]
    pub async fn declare_all(
        &self,
        channels: &[Arc<Channel>],
        on_mismatch: OnMismatch,
    ) -> Result<Vec<Result<(), BrokerError>>, BrokerError> {
        let connect = || connect_to_any(&self.broker, "nuncio topology");
        let (_, mut connection) = connect().await?;
        let mut exchanges = Vec::from(BrokerObject::exchanges(&self.broker));
        if on_mismatch == OnMismatch::Continue {
            exchanges.extend(self.topic.lock().as_deref().map(BrokerObject::topic));
        }
        if let Err(error) = self
            .declare_on(&connection, &exchanges, None, on_mismatch)
            .await
            && (on_mismatch.stops_at(&error) || error.code().is_none())
        {
            return Err(error);
        }
        let chunks = channels.chunks(channels.len().div_ceil(MAX_CONCURRENT).max(1));
        let results =
            join_all(chunks.map(|chunk| self.declare_queues(&connection, chunk, on_mismatch)));
        let mut results = Vec::from_iter(results.await.into_iter().flatten());
        let is_interrupted = |error: &BrokerError| error.code().is_none();
        let mut needs_connection = true;
        for (channel, result) in channels.iter().zip(&mut results) {
            // One failure may have closed the connection for the others.
            if result.as_ref().is_err_and(is_interrupted) {
                if needs_connection {
                    close_connection(&connection).await;
                    (_, connection) = connect().await?;
                }
                *result = self
                    .declare_channel(&connection, channel, on_mismatch)
                    .await;
                needs_connection = result.as_ref().is_err_and(is_interrupted);
            }
        }
        close_connection(&connection).await;
        Ok(results)
    }

    /// Declares what one channel needs.
    pub(crate) async fn declare_channel(
        &self,
        connection: &Connection,
        channel: &Channel,
        on_mismatch: OnMismatch,
    ) -> Result<(), BrokerError> {
        let mut objects = Vec::from(BrokerObject::exchanges(&self.broker));
        objects.extend(BrokerObject::of_channel(&self.broker, channel));
        self.declare_on(connection, &objects, Some(&channel.name), on_mismatch)
            .await
    }

    /// Declares the exchange for events.
    pub(crate) async fn declare_topic(
        &self,
        connection: &Connection,
        name: &str,
    ) -> Result<(), BrokerError> {
        *self.topic.lock() = Some(name.to_owned());
        let topic = [BrokerObject::topic(name)];
        // Only a worker's renewals keep a problem up to date: this process may never send events again.
        let known = self.update(&topic[0], |state| state.problem.clone());
        let declared = self
            .declare_on(connection, &topic, None, OnMismatch::Stop)
            .await;
        declared.inspect_err(|_| self.update(&topic[0], |state| state.problem = known))
    }

    /// The objects whose last declaration was refused.
    pub fn problems(&self) -> Vec<BrokerIncident> {
        let objects = self.objects.lock();
        Vec::from_iter(objects.values().filter_map(|state| state.problem.clone()))
    }

    /// The objects that were recreated since the last call.
    pub fn take_recreated(&self) -> Vec<BrokerIncident> {
        std::mem::take(&mut self.recreated.lock())
    }

    async fn declare_queues(
        &self,
        connection: &Connection,
        channels: &[Arc<Channel>],
        on_mismatch: OnMismatch,
    ) -> Vec<Result<(), BrokerError>> {
        let (mut client, mut results) = (TopologyClient::new(connection), Vec::new());
        for channel in channels {
            let objects = BrokerObject::of_channel(&self.broker, channel);
            results.push(match results.last() {
                // On a dead connection, each would take another timeout.
                Some(Err(BrokerError::Timeout)) => Err(BrokerError::Timeout),
                _ if self.renew_bindings(&mut client, &objects).await => Ok(()),
                _ => {
                    self.declare_each(&mut client, &objects, Some(&channel.name), on_mismatch)
                        .await
                }
            });
        }
        client.close().await;
        results
    }

    /// Returns whether the bindings were enough. Binding a missing queue fails, so queues that were verified recently need
    /// no calls of their own.
    async fn renew_bindings(
        &self,
        client: &mut TopologyClient<'_>,
        objects: &[BrokerObject],
    ) -> bool {
        for object in objects {
            let Some(ends) = object.ends() else { continue };
            let is_verified = |name: &String| {
                let states = self.objects.lock();
                states
                    .get(name)
                    .is_some_and(|state| state.problem.is_none() && is_recent(state.declared_at))
            };
            if !(ends.iter().all(is_verified) && is_verified(&object.to_string()))
                || client.declare(object, DeclareMode::Active).await.is_err()
            {
                return false;
            }
        }
        true
    }

    async fn declare_on(
        &self,
        connection: &Connection,
        objects: &[BrokerObject],
        channel: Option<&str>,
        on_mismatch: OnMismatch,
    ) -> Result<(), BrokerError> {
        let mut client = TopologyClient::new(connection);
        let result = self
            .declare_each(&mut client, objects, channel, on_mismatch)
            .await;
        client.close().await;
        result
    }

    /// Records each refusal, and returns the first.
    async fn declare_each(
        &self,
        client: &mut TopologyClient<'_>,
        objects: &[BrokerObject],
        channel: Option<&str>,
        on_mismatch: OnMismatch,
    ) -> Result<(), BrokerError> {
        let mut first = Ok(());
        for object in objects {
            if !self.broker.declare && !matches!(object, BrokerObject::ForeignExchange(_)) {
                continue;
            }
            let channel = channel.filter(|_| {
                !matches!(
                    object,
                    BrokerObject::Exchange { .. } | BrokerObject::ForeignExchange(_)
                )
            });
            let result = match self.declare_object(client, object, channel).await {
                Err(error) if error.code().is_none() || on_mismatch.stops_at(&error) => {
                    return Err(error);
                }
                result => result,
            };
            let mut states = self.objects.lock();
            let state = states.entry(object.to_string()).or_default();
            if let (Err(error), None) = (&result, &state.problem) {
                tracing::warn!(channel, %error, "the broker refused a declaration");
            }
            let incident = |error| BrokerIncident::new(FindingCode::TopologyBroken, channel, error);
            state.problem = result.as_ref().err().map(incident);
            state.has_existed |= result.is_ok();
            first = first.and(result);
        }
        first
    }

    fn update<T>(&self, object: &BrokerObject, change: impl FnOnce(&mut ObjectState) -> T) -> T {
        change(self.objects.lock().entry(object.to_string()).or_default())
    }

    /// Without the permission to declare the object, it only has to exist.
    async fn declare_object(
        &self,
        client: &mut TopologyClient<'_>,
        object: &BrokerObject,
        channel: Option<&str>,
    ) -> Result<(), BrokerError> {
        if matches!(object, BrokerObject::ForeignExchange(_)) {
            return match client.declare(object, DeclareMode::Passive).await {
                // Its binding still fails if it is missing.
                Err(error) if error.code() == Some(ACCESSREFUSED) => Ok(()),
                found => found,
            };
        }
        let state_of = |name: &String| self.objects.lock().get(name).cloned().unwrap_or_default();
        // An exchange of another type could route every channel's messages to this queue.
        if object
            .ends()
            .iter()
            .flatten()
            .any(|end| state_of(end).problem.is_some())
        {
            return Ok(());
        }
        let state = state_of(&object.to_string());
        let is_gone = state.has_existed && !client.exists(object).await?;
        let is_lost = is_gone
            || object
                .ends()
                .iter()
                .flatten()
                .any(|end| state_of(end).was_recreated);
        let is_known_queue =
            is_recent(state.declared_at) && matches!(object, BrokerObject::Queue { .. });
        if !is_lost && (is_known_queue || is_recent(state.forbidden_at)) {
            return Ok(());
        }
        let mut is_older = state.is_older && !is_gone;
        let declared = client
            .declare_variant(object, DeclareMode::Active, &mut is_older)
            .await;
        self.update(object, |state| {
            state.is_older = is_older && declared.is_ok();
            state.declared_at = declared.is_ok().then(Instant::now);
            state.was_recreated |= is_gone && declared.is_ok();
        });
        match declared {
            // No refusal, but it is certainly missing.
            Err(error) if is_gone && error.code().is_none() => {
                let incident = BrokerIncident::new(
                    FindingCode::TopologyBroken,
                    channel,
                    format!("cannot recreate {object}: {error}"),
                );
                self.update(object, |state| state.problem = Some(incident));
                return Err(error);
            }
            Ok(()) if is_gone => {
                tracing::warn!(channel, %object, "recreated a deleted queue or exchange");
                let incident = BrokerIncident::new(FindingCode::TopologyRecreated, channel, object);
                self.recreated.lock().push(incident);
            }
            Err(error)
                if error.code() == Some(ACCESSREFUSED)
                    && !is_lost
                    && !object.is_foreign_binding() =>
            {
                if !client.exists(object).await? {
                    return Err(error);
                }
                if object.ends().is_some() && state.forbidden_at.is_none() {
                    tracing::warn!(channel, %error, "cannot verify the queue bindings; no messages arrive without them");
                }
                self.update(object, |state| state.forbidden_at = Some(Instant::now()));
            }
            declared => declared?,
        }
        Ok(())
    }
}

fn is_recent(at: Option<Instant>) -> bool {
    at.is_some_and(|at| at.elapsed() < REFUSAL_TTL)
}
