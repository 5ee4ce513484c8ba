//! Flow control: one adaptive limiter for each provider's send API, and one for its log.
//!
//! Every request needs a [`Permit`], and reports its response through it. A worker also takes a [`Reservation`] before
//! it claims a message, so that the backlog stays unclaimed. The limits come from the configuration and from
//! [`nuncio_domain::limit`]. A provider that has no `rate` and does not throttle costs no database statement.
//!
//! A channel with a rate of its own also has a [`ChannelLimiter`]. A large request also needs an [`Upload`], its share of
//! the link to all providers.

mod admission;
mod channel;
mod pace;
mod sync;
mod upload;

use std::collections::HashMap;
use std::sync::Arc;
use std::time::Duration;

use tokio::sync::Notify;
use tokio::time::Instant;

use self::admission::WaitQueues;
pub use self::admission::{Reservation, Reservations};
use self::channel::ChannelTraffic;
pub use self::channel::{ChannelLimiter, ChannelPermit};
use self::pace::Pace;
use self::upload::SharedUplink;
pub use self::upload::Upload;
use nuncio_config::Config;
use nuncio_domain::limit::rate::Rate;
use nuncio_domain::limit::{Feedback, Priority, Window, WindowTicket, outage_pause};
use nuncio_domain::send::outcome::{NotSent, Outcome};
use nuncio_domain::send::schedule::Schedule;
use nuncio_ledger::Ledger;
use nuncio_ledger::availability::rate_limits::channel_limit_name;
use nuncio_provider::Provider;
use nuncio_runtime::lock::Mutex;
use nuncio_telemetry::metrics::Metrics;

/// The limiters of all providers and channels, shared by everything in this process that makes requests.
#[derive(Clone)]
pub struct Limiters {
    providers: Arc<HashMap<Arc<str>, [Arc<Limiter>; 2]>>,
    channels: Arc<HashMap<Arc<str>, Arc<ChannelLimiter>>>,
}

/// Limits the requests to one API of one provider, or the sends of one channel.
pub struct Limiter {
    /// The provider or channel.
    name: Arc<str>,
    api: ProviderApi,
    /// The configured rate.
    ceiling: Option<Rate>,
    ledger: Ledger,
    metrics: Arc<Metrics>,
    pace: Arc<Pace>,
    uplink: Arc<SharedUplink>,
    /// The provider's index in `uplink`.
    uplink_index: usize,
    /// The origin of the window's clock.
    origin: Instant,
    state: Mutex<LimiterState>,
    /// Notified when a waiting caller may be able to proceed.
    changed: Notify,
    /// Indexed by priority.
    queues: [WaitQueues; 2],
}

#[derive(Clone, Copy, PartialEq, Eq)]
enum ProviderApi {
    Send,
    Log,
    /// The send APIs of all providers, as one channel uses them.
    ChannelSend,
}

#[derive(Default)]
struct LimiterState {
    window: Window,
    /// The shared rate, as of the last sync.
    learned: Option<Rate>,
    /// The shared rate is only suspended, so syncing must continue.
    is_on_trial: bool,
    /// The time since any process had a request served, as of the last sync.
    unserved_for: Duration,
    /// The end of a `Retry-After` that the other processes do not know of yet.
    unreported_pause: Duration,
    is_syncing: bool,
    /// Outstanding reservations, by priority.
    reserved: [usize; 2],
    /// Empty for a provider.
    channel: ChannelTraffic,
}

/// One request in flight. If it is dropped without feedback, the limiter learns nothing.
pub struct Permit {
    limiter: Arc<Limiter>,
    ticket: WindowTicket,
    feedback: Feedback,
}

impl Limiters {
    /// Limiters that know only the configured rates.
    #[must_use]
    pub fn new(config: &Config, ledger: &Ledger, metrics: &Arc<Metrics>) -> Self {
        let uplink = Arc::new(SharedUplink::default());
        let both = |provider: &Provider| {
            let mut urgent = config
                .channels
                .iter()
                .filter(|it| it.priority == Priority::High)
                .flat_map(|it| &it.providers);
            let has_urgent = urgent.any(|it| it.name == provider.name);
            let apis = [(ProviderApi::Send, has_urgent), (ProviderApi::Log, false)];
            let new = |(api, has_urgent)| {
                Limiter::new(provider, api, has_urgent, &uplink, ledger, metrics)
            };
            (provider.name.clone(), apis.map(new))
        };
        let channels = config.channels.iter().filter_map(|channel| {
            let limiter = ChannelLimiter::new(config, channel, ledger, metrics)?;
            Some((channel.name.clone(), Arc::new(limiter)))
        });
        Self {
            providers: Arc::new(config.providers.iter().map(both).collect()),
            channels: Arc::new(channels.collect()),
        }
    }

    /// A channel's own limiter. `None` if it has no `rate`, and cannot learn one.
    #[must_use]
    pub fn channel(&self, channel: &str) -> Option<&Arc<ChannelLimiter>> {
        self.channels.get(channel)
    }

    /// The limiter for sends and replays. `None` if the provider is not configured.
    #[must_use]
    pub fn send(&self, provider: &str) -> Option<&Arc<Limiter>> {
        self.providers.get(provider).map(|[send, _]| send)
    }

    /// The limiter for lookups. `None` if the provider is not configured.
    #[must_use]
    pub fn log(&self, provider: &str) -> Option<&Arc<Limiter>> {
        self.providers.get(provider).map(|[_, log]| log)
    }
}

impl Limiter {
    fn new(
        provider: &Provider,
        api: ProviderApi,
        has_urgent: bool,
        uplink: &Arc<SharedUplink>,
        ledger: &Ledger,
        metrics: &Arc<Metrics>,
    ) -> Arc<Self> {
        let ceiling = if api == ProviderApi::Log {
            provider.lookup_rate
        } else {
            provider.rate
        };
        let pace = Pace::new(
            api.ledger_name(&provider.name),
            has_urgent,
            ledger.clone(),
            metrics.clone(),
        );
        let limiter = Self {
            uplink: uplink.clone(),
            uplink_index: uplink.lock().0.add_provider(provider.request_timeout),
            ..Self::with_pace(&provider.name, api, ceiling, pace, ledger, metrics)
        };
        limiter.export_metrics();
        Arc::new(limiter)
    }

    /// A limiter that has learned nothing, and has no share of the uplink.
    fn with_pace(
        name: &Arc<str>,
        api: ProviderApi,
        ceiling: Option<Rate>,
        pace: Pace,
        ledger: &Ledger,
        metrics: &Arc<Metrics>,
    ) -> Self {
        Self {
            name: name.clone(),
            api,
            ceiling,
            ledger: ledger.clone(),
            metrics: metrics.clone(),
            pace: Arc::new(pace),
            uplink: Arc::default(),
            uplink_index: 0,
            origin: Instant::now(),
            state: Mutex::default(),
            changed: Notify::new(),
            queues: Default::default(),
        }
    }

    /// Requests per second that all processes together may make, if that is limited.
    #[must_use]
    pub fn rate(&self) -> Option<f64> {
        self.current_rate().map(|rate| rate.per_second())
    }

    /// What is left of a `Retry-After` or a lockout.
    #[must_use]
    pub fn paused_for(&self) -> Duration {
        self.state.lock().window.paused_for(self.now())
    }

    /// Whether other processes hold all of the provider's connections.
    #[must_use]
    pub fn is_locked_out(&self) -> bool {
        self.state.lock().window.is_locked_out(self.now())
    }

    /// Whether any limit is configured or learned.
    #[must_use]
    pub fn is_limiting(&self) -> bool {
        self.ceiling.is_some() || self.state.lock().is_syncing
    }

    fn current_rate(&self) -> Option<Rate> {
        self.state.lock().learned.or(self.ceiling)
    }

    fn now(&self) -> Duration {
        self.origin.elapsed()
    }
}

impl ProviderApi {
    const fn as_str(self) -> &'static str {
        match self {
            Self::Send | Self::ChannelSend => "send",
            Self::Log => "log",
        }
    }

    /// The name under which the ledger stores the schedule and the learned rate.
    fn ledger_name(self, name: &str) -> String {
        match self {
            Self::Send => name.to_owned(),
            Self::Log => format!("{name}/log"),
            Self::ChannelSend => channel_limit_name(name),
        }
    }

    /// The longest `Retry-After` that the limiter enforces itself. For sends, the circuit breaker enforces all of it,
    /// so that messages fail over meanwhile; the limiter only bridges the time until every process has read that.
    const fn max_pause(self) -> Duration {
        match self {
            Self::Send | Self::ChannelSend => Duration::from_secs(1),
            Self::Log => Schedule::DEFAULT.max_retry_after,
        }
    }
}

impl Permit {
    /// Reports the response.
    pub fn finish(mut self, feedback: Feedback) {
        self.feedback = feedback;
    }

    /// Reports the outcome of a send. If the provider has throttled every request for a while, the outcome gets a
    /// `retry_after`, by which the circuit breaker makes the provider unavailable.
    pub fn finish_send(self, provider: &Provider, outcome: &mut Outcome) {
        let mut feedback = Feedback::of(outcome);
        let Outcome::NotSent {
            cause: NotSent::Throttled,
            retry_after,
            text,
        } = outcome
        else {
            return self.finish(feedback);
        };
        let limiter = self.limiter.clone();
        if provider.adapter.is_connection_limit(text) {
            feedback = Feedback::TooManyConnections;
        }
        self.finish(feedback);
        if retry_after.is_none_or(|pause| pause.is_zero()) {
            let state = limiter.state.lock();
            *retry_after = outage_pause(state.window.starved_for().min(state.unserved_for));
        }
    }
}

impl Drop for Permit {
    fn drop(&mut self) {
        let limiter = &self.limiter;
        let (mut state, now) = (limiter.state.lock(), limiter.now());
        if let Feedback::Throttled {
            retry_after: Some(pause),
        } = &mut self.feedback
        {
            *pause = limiter.api.max_pause().min(*pause);
            state.unreported_pause = state.unreported_pause.max(now + *pause);
        }
        state.window.finish(self.ticket, self.feedback, now);
        if state.window.limit(now).is_some() && !std::mem::replace(&mut state.is_syncing, true) {
            tokio::spawn(limiter.clone().sync_while_limited());
        }
        if state.is_syncing {
            limiter.changed.notify_waiters();
        }
    }
}
