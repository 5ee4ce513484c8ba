//! A channel's own rate: configured, or learned from the throttling of a campaign's sender.
//!
//! It is a [`Limiter`] that requests pass before the provider's. Its rate counts *units*: emails, or SMS segments. The
//! size of a message is unknown until it is claimed, so a request takes one turn, and its other units delay later turns.
//!
//! A worker takes a turn up to 60 ms ahead, and then claims the oldest due message. Turns that are already taken stay
//! valid, so above about 15 segments a second, long texts leave in groups that span about 100 ms. A replay or a
//! delivery resend already holds a lease, and takes its turn up to 250 ms ahead, before the backlog.
//!
//! The tables `provider_pace` and `provider_limit` hold this limiter under the name `CHANNEL/channel`. A channel
//! without a configured or learned rate runs no statement for it. Each worker adopts a learned rate after its own first
//! throttled request.
//!
//! A retry waits behind the messages that are already due.
//!
//! The learned rate acts like a configured `rate`, and never exceeds it. nuncio forgets it after five minutes without a
//! throttled request.
//!
//! A rate is learned only for a campaign's own sender. These responses still slow the whole provider:
//!
//! - any response with a `Retry-After`;
//! - Twilio's error 20429 and Vonage's status 10, which are about the account;
//! - a throttled request of any other channel.
//!
//! If the provider throttles every text of the campaign, the channel slows to one request in 5 s. It does so even if it
//! has a spare, which then gets each throttled text.

use std::sync::Arc;

use super::pace::Pace;
use super::{Limiter, Permit, ProviderApi, Reservation};
use nuncio_config::purpose::Purpose;
use nuncio_config::{Channel, Config};
use nuncio_domain::gate::quota::budget_units;
use nuncio_domain::limit::{Feedback, Priority, Sample};
use nuncio_domain::message::notification::{Kind, Notification};
use nuncio_domain::send::outcome::Outcome;
use nuncio_domain::stored_text::response_code;
use nuncio_ledger::Ledger;
use nuncio_provider::Provider;
use nuncio_telemetry::metrics::Metrics;

/// The weight of the latest request in the mean size, which so covers about as many requests as a [`Sample`].
const LATEST_WEIGHT: f64 = 1.0 / 16.0;

/// The limiter of a channel that has a `rate`, or can learn one.
pub struct ChannelLimiter {
    limiter: Arc<Limiter>,
    /// The providers at which it is a campaign with its own sender.
    learns_from: Vec<Arc<str>>,
}

/// One of the channel's requests in flight.
pub struct ChannelPermit {
    permit: Permit,
    can_learn: bool,
}

/// The responses from which a channel's rate is learned. A provider's sample omits the rejections that concurrency may
/// explain, which at one text a second are nearly all. A sender's limit is a rate, so this one has every rejection.
#[derive(Default)]
pub(super) struct ChannelTraffic {
    pub sample: Sample,
    pub mean_units: Option<f64>,
}

impl ChannelTraffic {
    fn record(&mut self, units: u32, is_throttled: bool) {
        let units = f64::from(units);
        let mean = self.mean_units.get_or_insert(units);
        *mean += LATEST_WEIGHT * (units - *mean);
        self.sample.requests += 1;
        self.sample.throttled += u32::from(is_throttled);
        self.sample.served += u32::from(!is_throttled);
    }
}

impl ChannelLimiter {
    /// `None` if the channel can never have a rate.
    pub(super) fn new(
        config: &Config,
        channel: &Channel,
        ledger: &Ledger,
        metrics: &Arc<Metrics>,
    ) -> Option<Self> {
        let learns_from: Vec<_> = channel
            .providers
            .iter()
            .filter(|provider| has_campaign_sender(config, channel, provider))
            .map(|provider| provider.name.clone())
            .collect();
        if channel.rate.is_none() && learns_from.is_empty() {
            return None;
        }
        let (api, name) = (ProviderApi::ChannelSend, &channel.name);
        let max_units = match channel.kind {
            Kind::Sms => channel.max_segments,
            Kind::Email => 1,
        };
        let pace = Pace::for_channel(
            api.ledger_name(name),
            max_units,
            ledger.clone(),
            metrics.clone(),
        );
        let limiter = Limiter::with_pace(name, api, channel.rate, pace, ledger, metrics);
        Some(Self {
            limiter: Arc::new(limiter),
            learns_from,
        })
    }

    /// Whether a limit is configured or learned.
    #[must_use]
    pub fn is_limiting(&self) -> bool {
        self.limiter.is_limiting()
    }

    /// Waits for 1 to `max` reservations, earliest first.
    pub async fn reserve(&self, max: usize) -> Vec<Reservation> {
        self.limiter.reserve(max, Priority::Normal).await
    }

    /// A permit without waiting, for a caller that has found no limit.
    #[must_use]
    pub fn unlimited(&self, provider: &Provider) -> Box<ChannelPermit> {
        let permit = self.limiter.permit(&mut self.limiter.state.lock());
        Box::new(ChannelPermit {
            permit,
            can_learn: self.learns_from.contains(&provider.name),
        })
    }

    /// Waits until a request of this size may start. Without a reservation it goes before the unclaimed backlog, because
    /// its lease is running. Cancel safe.
    pub async fn redeem(
        &self,
        reservation: Option<Reservation>,
        provider: &Provider,
        units: u32,
    ) -> Box<ChannelPermit> {
        let permit = self.limiter.redeem(reservation, Priority::High).await;
        if let Some(rate) = self.limiter.current_rate().filter(|_| units > 1) {
            self.limiter.pace.skip_turns(rate, units as usize - 1).await;
        }
        Box::new(ChannelPermit {
            permit,
            can_learn: self.learns_from.contains(&provider.name),
        })
    }
}

impl ChannelPermit {
    /// Reports the outcome. Returns whether only the channel's sender was throttled, which must not slow the provider.
    #[must_use]
    pub fn finish(
        self,
        provider: &Provider,
        notification: &Notification,
        outcome: &Outcome,
    ) -> bool {
        let feedback = sender_feedback(provider, outcome);
        if !self.can_learn || feedback == Feedback::Inconclusive {
            return false;
        }
        let is_throttled = feedback != Feedback::Served;
        let mut state = self.permit.limiter.state.lock();
        // Responses before the first rejection show only the sender's burst allowance.
        if state.is_syncing || is_throttled {
            let units = budget_units(Kind::Sms, notification);
            state.channel.record(units, is_throttled);
        }
        drop(state);
        self.permit.finish(feedback);
        is_throttled
    }
}

/// Whether it is an SMS campaign whose sender at this provider is used for nothing but campaigns.
fn has_campaign_sender(config: &Config, channel: &Channel, provider: &Provider) -> bool {
    let is_campaign = |it: &Channel| it.kind == Kind::Sms && it.purpose == Some(Purpose::Marketing);
    let sender = channel.sender_at(provider);
    let shares_sender = |other: &Channel| {
        other.providers.iter().any(|it| it.name == provider.name)
            && other.sender_at(provider) == sender
    };
    is_campaign(channel)
        && sender.is_some()
        && config
            .channels
            .iter()
            .all(|it| is_campaign(it) || !shares_sender(it))
}

/// What an outcome says about the sender's limit. A `Retry-After` and some error codes are about the whole account.
fn sender_feedback(provider: &Provider, outcome: &Outcome) -> Feedback {
    let names_account = |text: &str| {
        response_code(text)
            .is_some_and(|code| provider.facts.account_throttling_codes.contains(&&*code))
    };
    if let Outcome::NotSent {
        retry_after, text, ..
    } = outcome
        && (retry_after.is_some() || names_account(text))
    {
        return Feedback::Inconclusive;
    }
    Feedback::of(outcome)
}

#[cfg(test)]
mod tests {
    use std::time::Duration;

    use super::*;
    use nuncio_domain::message::notification::Content;
    use nuncio_domain::send::outcome::NotSent;

    const PROVIDERS: &str = r#"
database.url = "postgres://db/nuncio"
broker.enabled = false
providers.twilio = { kind = "twilio", account_sid = "AC1", secret = "secret" }
providers.vonage = { kind = "vonage-sms", api_key = "key", api_secret = "secret" }
"#;

    /// Each channel is given as its purpose, provider and sender.
    fn config(channels: &[(&str, &str, &str)]) -> Config {
        let mut text = PROVIDERS.to_owned();
        for (n, (purpose, provider, from)) in channels.iter().enumerate() {
            text += &format!(
                "[channels.c{n}]\nkind = 'sms'\npurpose = '{purpose}'\nproviders = ['{provider}']\nfrom = '{from}'\n"
            );
        }
        nuncio_config::parse("nuncio.toml", &text, &|_| None)
            .unwrap_or_else(|errors| panic!("{errors}"))
    }

    #[test]
    fn a_sender_is_a_campaigns_own_unless_other_traffic_uses_it_at_that_provider() {
        for (purpose, other, expected) in [
            ("marketing", ("transactional", "twilio", "Orders"), true),
            ("marketing", ("transactional", "twilio", "Shop"), false),
            ("marketing", ("transactional", "vonage", "Shop"), true),
            ("marketing", ("marketing", "twilio", "Shop"), true),
            ("transactional", ("marketing", "twilio", "Offers"), false),
        ] {
            let config = config(&[(purpose, "twilio", "Shop"), other]);
            let channel = &config.channels[0];
            let is_own = has_campaign_sender(&config, channel, &channel.providers[0]);
            assert_eq!(is_own, expected, "{purpose} beside {other:?}");
        }
    }

    /// The test never yields, so the limiter's task neither takes the sample nor connects to the ledger.
    #[tokio::test]
    async fn the_burst_before_the_first_rejection_is_not_part_of_the_sample() {
        let config = config(&[("marketing", "vonage", "Shop")]);
        let (channel, metrics) = (&config.channels[0], Metrics::new().into());
        let ledger = Ledger::open("postgres://db/nuncio").expect("a URL");
        let limiter = ChannelLimiter::new(&config, channel, &ledger, &metrics).expect("a campaign");
        let notification = Notification {
            id: uuid::Uuid::nil(),
            channel: channel.name.clone(),
            key: "k".into(),
            to: "+442079460018".into(),
            content: Content::default(),
            send_at: None,
            expires_at: None,
            occurred_at: None,
            stream: None,
            seq: None,
        };
        let accepted = Outcome::Accepted {
            provider_id: None,
            already: false,
        };
        let throttled = Outcome::NotSent {
            cause: NotSent::Throttled,
            retry_after: None,
            text: "HTTP 200: 1 Throttled".into(),
        };
        let provider = &channel.providers[0];
        let sample_after = |outcomes: &[&Outcome]| {
            for outcome in outcomes {
                let _ = limiter
                    .unlimited(provider)
                    .finish(provider, &notification, outcome);
            }
            let sample = limiter.limiter.state.lock().channel.sample;
            (sample.served, sample.throttled)
        };
        assert_eq!(sample_after(&[&accepted; 30]), (0, 0));
        assert_eq!(sample_after(&[&throttled, &accepted, &throttled]), (1, 2));
    }

    #[test]
    fn throttling_is_the_senders_unless_it_has_a_retry_after_or_names_the_account() {
        for (provider, text, retry_after, expected) in [
            ("twilio", "HTTP 400: 21611 The queue is full", None, true),
            (
                "twilio",
                "HTTP 429: 21611 The queue is full",
                Some(1),
                false,
            ),
            ("twilio", "HTTP 429: 20429 Too many requests", None, false),
            ("vonage", "HTTP 200: 1 Throttled", None, true),
            (
                "vonage",
                "HTTP 200: 10 Too many existing binds",
                None,
                false,
            ),
            ("vonage", "HTTP 429", None, true),
        ] {
            let config = config(&[("marketing", provider, "Shop")]);
            let outcome = Outcome::NotSent {
                cause: NotSent::Throttled,
                retry_after: retry_after.map(Duration::from_secs),
                text: text.into(),
            };
            let feedback = sender_feedback(&config.channels[0].providers[0], &outcome);
            assert_eq!(feedback != Feedback::Inconclusive, expected, "{text}");
        }
    }
}
