//! The fault plan: which fault affects which request.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::time::Duration;

use serde::{Deserialize, Serialize};

use super::args::Settings;
use super::delivery::DeliveryFault;
use super::fault::Fault;
use super::limit::{ApiLimit, Throttle};
use super::log::{LogCursor, LogFault, LogFaults};

/// The body of `PUT /faults`. It replaces the whole plan: omitted settings return to their start-up values, and omitted
/// faults are off. Unknown fields are errors.
#[derive(Debug, Clone, Default, PartialEq, Serialize, Deserialize)]
#[serde(deny_unknown_fields, default)]
pub struct FaultPlan {
    /// The random seed; the same seed affects the same requests.
    pub seed: u64,
    /// Share of requests (0.0 to 1.0) hit by each fault. `drop` is drawn first; the others share
    /// one draw and may not add up to more than 1.
    pub rates: BTreeMap<Fault, f64>,
    /// Faults for a reference, a recipient or `*`, one per request, then `ok`. The most specific
    /// script wins, and a message that has a script is not subject to `rates`.
    pub script: BTreeMap<String, Vec<Fault>>,
    /// How lookups in the log fail.
    pub log: LogFaults,
    /// Whether the log also has a `failed` record for each request that the provider refuses.
    #[serde(skip_serializing_if = "std::ops::Not::not")]
    pub log_refusals: bool,
    /// Which accepted messages fail to arrive. The first rule that affects a message applies.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub undelivered: Vec<DeliveryFault>,
    /// Share of receipts (0.0 to 1.0) that are never posted.
    #[serde(skip_serializing_if = "is_zero")]
    pub drop_receipts: f64,
    /// Overrides `--log-lag`.
    #[serde(with = "optional_duration", skip_serializing_if = "Option::is_none")]
    pub log_lag: Option<Duration>,
    /// Overrides `--log-retention`.
    #[serde(with = "optional_duration", skip_serializing_if = "Option::is_none")]
    pub log_retention: Option<Duration>,
    /// Overrides `--window`.
    #[serde(with = "optional_duration", skip_serializing_if = "Option::is_none")]
    pub window: Option<Duration>,
    /// Overrides `--latency`.
    #[serde(with = "optional_duration", skip_serializing_if = "Option::is_none")]
    pub latency: Option<Duration>,
    /// Overrides `--log-latency`.
    #[serde(with = "optional_duration", skip_serializing_if = "Option::is_none")]
    pub log_latency: Option<Duration>,
    /// Overrides `--jitter`.
    #[serde(with = "optional_duration", skip_serializing_if = "Option::is_none")]
    pub jitter: Option<Duration>,
    /// Overrides `--send-limit`.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub send_limit: Option<ApiLimit>,
    /// Overrides `--log-limit`.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub log_limit: Option<ApiLimit>,
    /// Overrides `--no-idempotency`.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub idempotency: Option<bool>,
}

/// A checked plan with its cursors.
#[derive(Debug)]
pub(super) struct ActivePlan {
    /// The settings with the plan's overrides applied.
    pub(super) settings: Settings,
    pub(super) send_throttle: Throttle,
    pub(super) log_throttle: Throttle,
    log: LogCursor,
    scripts: BTreeMap<String, Script>,
    drop_below: f64,
    /// Each response fault with the sum of the rates up to and including its own.
    response_below: Vec<(Fault, f64)>,
}

#[derive(Debug)]
struct Script {
    faults: Vec<Fault>,
    next: AtomicUsize,
}

impl ActivePlan {
    /// Validates the plan in `settings` and applies its overrides.
    pub(super) fn check(mut settings: Settings) -> Result<Self, String> {
        let plan = &settings.plan;
        if let Some(rate) = plan.log.rate {
            check_rate("log", rate)?;
        }
        check_rate("drop_receipts", plan.drop_receipts)?;
        let mut response_below = Vec::new();
        let (mut drop_below, mut sum) = (0.0, 0.0);
        for (fault, rate) in &plan.rates {
            check_rate(&fault.to_string(), *rate)?;
            if *fault == Fault::Drop {
                drop_below = *rate;
            } else {
                sum += rate;
                response_below.push((*fault, sum));
            }
        }
        // Ten rates of 0.1 add up to a little more than 1.
        if sum > 1.0 + 1e-9 {
            return Err(format!(
                "rates other than drop add up to {sum}; they share one draw of 1.0"
            ));
        }
        let script = |faults: &Vec<Fault>| Script {
            faults: faults.clone(),
            next: 0.into(),
        };
        let scripts = plan.script.iter();
        let scripts = scripts.map(|(name, faults)| (name.clone(), script(faults)));
        let scripts = scripts.collect();
        settings.window = plan.window.unwrap_or(settings.window);
        settings.log_lag = plan.log_lag.unwrap_or(settings.log_lag);
        settings.log_retention = plan.log_retention.unwrap_or(settings.log_retention);
        settings.latency = plan.latency.unwrap_or(settings.latency);
        settings.log_latency = plan.log_latency.unwrap_or(settings.log_latency);
        settings.jitter = plan.jitter.unwrap_or(settings.jitter);
        settings.send_limit = plan.send_limit.unwrap_or(settings.send_limit);
        settings.log_limit = plan.log_limit.unwrap_or(settings.log_limit);
        settings.idempotency = plan.idempotency.unwrap_or(settings.idempotency);
        Ok(ActivePlan {
            send_throttle: Throttle::new(settings.send_limit),
            log_throttle: Throttle::new(settings.log_limit),
            settings,
            log: LogCursor::default(),
            scripts,
            drop_below,
            response_below,
        })
    }

    /// The plan, without the scripts that have ended.
    pub(super) fn remaining(&self) -> FaultPlan {
        let mut plan = self.settings.plan.clone();
        plan.script.retain(|name, faults| {
            let script = self.scripts.get(name);
            script.is_some_and(|it| it.next.load(Ordering::Relaxed) < faults.len())
        });
        plan
    }

    /// Waits for `latency` plus jitter.
    pub(super) async fn delay(&self, latency: Duration) {
        let delay = latency.saturating_add(self.settings.jitter.mul_f64(fastrand::f64()));
        if !delay.is_zero() {
            tokio::time::sleep(delay).await;
        }
    }

    /// How the next lookup of a reference or recipient fails, if it does.
    pub(super) fn log_fault(&self, name: &str) -> Option<LogFault> {
        let plan = &self.settings.plan;
        self.log.take(&plan.log, plan.seed, name)
    }

    /// Why a message does not arrive, if it does not.
    pub(super) fn delivery_fault(&self, reference: &str, to: &str) -> Option<Arc<DeliveryFault>> {
        let plan = &self.settings.plan;
        let mut rules = plan.undelivered.iter().zip(1..);
        let rule = rules.find(|(rule, number)| {
            rule.affects(to, draw(plan.seed, reference, *number, Draw::Delivery))
        });
        rule.map(|(rule, _)| Arc::new(rule.clone()))
    }

    pub(super) fn drops_receipt(&self, reference: &str) -> bool {
        let plan = &self.settings.plan;
        draw(plan.seed, reference, 1, Draw::Receipt) < plan.drop_receipts
    }

    /// The fault for the `number`th request (from 1) of a reference.
    pub(super) fn fault(&self, reference: &str, to: &str, number: u64) -> Fault {
        match self.script_for(reference, to) {
            Some(script) => script.take(),
            None => self.drawn(reference, number),
        }
    }

    fn script_for(&self, reference: &str, to: &str) -> Option<&Script> {
        if self.scripts.is_empty() {
            return None;
        }
        [reference, to, "*"]
            .iter()
            .find_map(|name| self.scripts.get(*name))
    }

    fn drawn(&self, reference: &str, number: u64) -> Fault {
        let seed = self.settings.plan.seed;
        if self.drop_below > 0.0 && draw(seed, reference, number, Draw::Request) < self.drop_below {
            return Fault::Drop;
        }
        if self.response_below.is_empty() {
            return Fault::Ok;
        }
        let drawn = draw(seed, reference, number, Draw::Response);
        let hit = self.response_below.iter().find(|(_, below)| drawn < *below);
        hit.map_or(Fault::Ok, |(fault, _)| *fault)
    }
}

impl Script {
    fn take(&self) -> Fault {
        let at = self.next.fetch_add(1, Ordering::Relaxed);
        self.faults.get(at).copied().unwrap_or(Fault::Ok)
    }
}

fn is_zero(rate: &f64) -> bool {
    *rate == 0.0
}

fn check_rate(of: &str, rate: f64) -> Result<(), String> {
    if (0.0..=1.0).contains(&rate) {
        Ok(())
    } else {
        Err(format!("rate of {of} is {rate}, not in 0.0 to 1.0"))
    }
}

/// Durations such as "2s" and "24h" in JSON.
pub(super) mod optional_duration {
    use std::time::Duration;

    use serde::{Deserialize, Deserializer, Serializer, de::Error};

    use nuncio_domain::duration;

    pub(crate) fn serialize<S: Serializer>(
        time: &Option<Duration>,
        to: S,
    ) -> Result<S::Ok, S::Error> {
        match time {
            Some(time) => to.collect_str(&humantime::format_duration(*time)),
            None => to.serialize_none(),
        }
    }

    pub(crate) fn deserialize<'de, D: Deserializer<'de>>(
        from: D,
    ) -> Result<Option<Duration>, D::Error> {
        let Some(text) = Option::<String>::deserialize(from)? else {
            return Ok(None);
        };
        let time = duration::parse(&text);
        time.map(Some)
            .map_err(|error| D::Error::custom(format!("duration {text:?}: {error}")))
    }
}

/// What is drawn for. Separate draws, so that raising one rate never moves the other's hits.
#[derive(Debug, Clone, Copy)]
pub(super) enum Draw {
    /// Is the request lost on its way in?
    Request,
    /// What happens to the response?
    Response,
    /// Does a lookup in the log fail?
    Log,
    /// Does the delivery fail?
    Delivery,
    /// Is the receipt lost?
    Receipt,
}

/// A number in 0.0..1.0 for the `number`th event (from 1) of `name`. It is independent of arrival order, so the same
/// seed loses the same requests however many connections race.
pub(super) fn draw(seed: u64, name: &str, number: u64, draw: Draw) -> f64 {
    let salt: u64 = match draw {
        Draw::Request => 1,
        Draw::Response => 2,
        Draw::Log => 3,
        Draw::Delivery => 4,
        Draw::Receipt => 5,
    };
    let hash = mix(mix(hash(seed, name.as_bytes()) ^ number).wrapping_add(salt));
    // The upper 53 bits fill the mantissa of an f64 exactly.
    (hash >> 11) as f64 / (1_u64 << 53) as f64
}

/// A 64-bit hash, stable across runs and machines.
pub(super) fn hash(seed: u64, bytes: &[u8]) -> u64 {
    let mut state = mix(seed ^ bytes.len() as u64);
    for chunk in bytes.chunks(8) {
        let mut word = [0_u8; 8];
        word[..chunk.len()].copy_from_slice(chunk);
        state = mix(state ^ u64::from_le_bytes(word));
    }
    state
}

/// One step of splitmix64: every input bit changes about half of the output.
fn mix(value: u64) -> u64 {
    let mut z = value.wrapping_add(0x9E37_79B9_7F4A_7C15);
    z = (z ^ (z >> 30)).wrapping_mul(0xBF58_476D_1CE4_E5B9);
    z = (z ^ (z >> 27)).wrapping_mul(0x94D0_49BB_1331_11EB);
    z ^ (z >> 31)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_tenth_of_the_draws_is_below_a_tenth() {
        let hits = (0..100_000)
            .filter(|i| draw(34, &format!("reference-{i}"), 1, Draw::Request) < 0.1)
            .count();
        assert!((9_700..10_300).contains(&hits), "{hits}");
    }

    #[test]
    fn request_response_and_number_are_drawn_independently() {
        let both = (0..100_000)
            .filter(|i| {
                let name = format!("reference-{i}");
                draw(34, &name, 1, Draw::Request) < 0.1 && draw(34, &name, 1, Draw::Response) < 0.1
            })
            .count();
        let twice = (0..100_000)
            .filter(|i| (1..3).all(|k| draw(34, &i.to_string(), k, Draw::Request) < 0.1))
            .count();
        assert!((850..1_150).contains(&both), "{both}");
        assert!((850..1_150).contains(&twice), "{twice}");
    }

    #[test]
    fn the_draw_is_the_same_on_every_machine() {
        assert_eq!(hash(34, b"reference"), 0xFD25_BA00_02E5_8993);
        assert_ne!(hash(34, b"reference"), hash(35, b"reference"));
        assert_ne!(hash(34, b"ab"), hash(34, b"ab\0"));
    }
}
