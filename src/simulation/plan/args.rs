//! The command line of `nuncio plan`, and its conversion to model inputs.

use std::time::Duration;

use clap::{Args, ValueEnum};
use serde::Serialize;

use super::catalogue::{CatalogueEntry, catalogue};
use super::decision::Prices;
use super::memory::{MemoryInputs, RedeliveryAge};
use super::probability::Probability;
use super::simulation::RunInputs;
use super::situation::Situation;
use super::sweep::Sweep;
use nuncio_config::Channel;
use nuncio_domain::evidence::notation::parse_duration;
use nuncio_domain::evidence::{
    capability::{Dedupe, Lookup},
    controls::AbsenceTrust,
};
use nuncio_domain::send::resends::Resends;

/// The most attempts that the model follows.
const MAX_TRIES: u32 = 64;

const LOSSES: &str = "Losses and attempts";
const PROMISES: &str = "Provider features";
const PRICES: &str = "Prices (in any one currency)";
const MEMORY: &str = "Size of a deduplication memory (--show memory)";

/// A section of the output.
#[derive(Clone, Copy, Debug, PartialEq, Eq, ValueEnum)]
pub enum PlanSection {
    /// Which policy is cheaper, by how much, and the break-even point
    Decision,
    /// The formulas behind it, with your rates
    Formulas,
    /// The published seeded run, and the same with your rates
    Simulation,
    /// How large a dedup memory must be
    Memory,
    /// The assumptions behind the numbers
    Assumptions,
    /// Everything
    All,
}

/// Calculate what each policy costs on a channel, and which one is cheaper
///
/// Give the loss rates of the channel, the features of its provider, and what a lost, a doubled
/// and a parked message cost you. Rates are written as 0.001 or 0.1%.
#[derive(Args, Clone, Debug)]
pub struct PlanArgs {
    /// Take the limits of this channel and the features of its first provider from the configuration. Other options
    /// override them
    #[arg(long, value_name = "NAME", conflicts_with = "provider")]
    pub channel: Option<String>,

    #[arg(skip)]
    pub(super) configured: Option<ConfiguredChannel>,

    /// Share of requests lost on the way to the provider. In your own data: attempts that ended in
    /// doubt and turned out not to have been sent
    #[arg(long, value_name = "SHARE", default_value = "0.1%", help_heading = LOSSES)]
    pub request_loss: Probability,

    /// Share of responses lost on the way back. In your own data: timeouts, resets and 502s that
    /// turned out to have been sent
    #[arg(long, value_name = "SHARE", default_value = "0.1%", help_heading = LOSSES)]
    pub answer_loss: Probability,

    /// Share of attempts during which the worker dies: hard restarts per day × messages in flight /
    /// messages per day
    #[arg(long, value_name = "SHARE", default_value = "0", help_heading = LOSSES)]
    pub crash: Probability,

    /// Share of these crashes that happen after the request was sent
    #[arg(long, value_name = "SHARE", default_value = "50%", help_heading = LOSSES)]
    pub crash_after_send: Probability,

    /// Maximum attempts per message, including replays [default: 8]
    #[arg(long, value_name = "N", value_parser = clap::value_parser!(u32).range(1..=i64::from(MAX_TRIES)), help_heading = LOSSES)]
    pub tries: Option<u32>,

    /// With at-least-once, how often a message in doubt may be sent again; see the channel's setting
    /// of that name [default: 3]
    #[arg(long, value_name = "N", help_heading = LOSSES)]
    pub max_possible_duplicates: Option<u32>,

    /// With at-least-once, the longest wait for evidence before the first resend: the channel's resend.within
    #[arg(long, value_name = "TIME", value_parser = parse_duration, help_heading = LOSSES)]
    pub resend_within: Option<Duration>,

    /// With at-least-once, the time to one more resend after an error response: the channel's resend.after_error
    #[arg(long, value_name = "TIME", value_parser = parse_duration, help_heading = LOSSES)]
    pub resend_after_error: Option<Duration>,

    /// How long a message may be sent; see the channel's setting of that name
    #[arg(long, value_name = "TIME", value_parser = parse_duration, help_heading = LOSSES)]
    pub expires_after: Option<Duration>,

    /// Use the documented features of this provider for --dedupe and --look-up
    #[arg(long, value_name = "NAME", value_parser = provider, help_heading = PROMISES)]
    pub provider: Option<CatalogueEntry>,

    /// What a second request under the same key does: none (it is sent), replay:24h (same response), tombstone:15m (an
    /// "already received" error), client-id:48h (our id, refused when reused)
    #[arg(long, value_name = "PROMISE", help_heading = PROMISES)]
    pub dedupe: Option<Dedupe>,

    /// How the provider's log can be searched: none, by-reference:5m,45d (exact) or by-recipient:10m,30d (fuzzy). The
    /// times are its maximum lag and its retention. Assumes steady traffic, with which nuncio can test the log
    #[arg(long, value_name = "PROMISE", help_heading = PROMISES)]
    pub look_up: Option<Lookup>,

    /// Share of accepted messages still missing from the log after its settle time. Above 0, even
    /// at-most-once doubles some
    #[arg(long, value_name = "SHARE", default_value = "0", help_heading = PROMISES)]
    pub late_log: Probability,

    /// Share of messages whose recipient also got one from another system on the same account, at
    /// about the same time. Such messages mislead a fuzzy lookup
    #[arg(long, value_name = "SHARE", default_value = "0.1%", help_heading = PROMISES)]
    pub foreign_match: Probability,

    /// How long after an attempt the resolver acts on it: the lease or longer. The shorter it is, the more replays fit
    /// into the provider's idempotency window [default: 1m]
    #[arg(long, value_name = "TIME", value_parser = parse_duration, help_heading = PROMISES)]
    pub act_after: Option<Duration>,

    /// How much of the idempotency window must remain for a replay: the request timeout or more [default: 10s]
    #[arg(long, value_name = "TIME", value_parser = parse_duration, help_heading = PROMISES)]
    pub margin: Option<Duration>,

    /// Price of a message that never arrives
    #[arg(long, value_name = "PRICE", default_value = "1", value_parser = price, help_heading = PRICES)]
    pub lost: f64,

    /// Price of a message that arrives twice
    #[arg(long, value_name = "PRICE", default_value = "1", value_parser = price, help_heading = PRICES)]
    pub doubled: f64,

    /// Minutes an operator spends on a parked message
    #[arg(long, value_name = "MINUTES", default_value = "2", value_parser = price, help_heading = PRICES)]
    pub parked_minutes: f64,

    /// Price of one of those minutes
    #[arg(long, value_name = "PRICE", default_value = "0.5", value_parser = price, help_heading = PRICES)]
    pub minute: f64,

    /// Which input the chart varies
    #[arg(long, value_enum, value_name = "INPUT", default_value = "price-ratio")]
    pub over: Sweep,

    /// Which parts to print, separated by commas
    #[arg(
        long,
        value_enum,
        value_name = "PARTS",
        value_delimiter = ',',
        default_value = "decision"
    )]
    pub show: Vec<PlanSection>,

    /// Print everything as JSON, with the numbers of all charts
    #[arg(long)]
    pub json: bool,

    /// Seed of the second simulated run (--show simulation)
    #[arg(long, value_name = "N", default_value_t = 34)]
    pub seed: u32,

    /// Messages in the second simulated run
    #[arg(long, value_name = "N", default_value_t = 1_000, value_parser = clap::value_parser!(u32).range(1..=10_000_000))]
    pub messages: u32,

    /// Messages per second
    #[arg(long, value_name = "N", default_value_t = 2_000, help_heading = MEMORY)]
    pub rate: u32,

    /// Bytes per remembered key, index included
    #[arg(long, value_name = "N", default_value_t = 100, help_heading = MEMORY)]
    pub entry_bytes: u32,

    /// Copies kept
    #[arg(long, value_name = "N", default_value_t = 2, help_heading = MEMORY)]
    pub copies: u32,

    /// A kind of redelivery and its maximum age, such as --age redrive=2d; may be given several times. Replaces
    /// retry=1023s, lag=6h, redrive=2d, replay=3d
    #[arg(long = "age", value_name = "NAME=TIME", value_parser = age, help_heading = MEMORY)]
    pub ages: Vec<RedeliveryAge>,

    /// A window to size; may be given several times. Replaces 5m, 1h, 1d, 7d
    #[arg(long = "window", value_name = "TIME", value_parser = parse_duration, help_heading = MEMORY)]
    pub windows: Vec<Duration>,
}

/// What `--channel` found, apart from the values of other options.
#[derive(Clone, Debug, Serialize)]
pub struct ConfiguredChannel {
    pub name: String,
    pub policy: String,
    pub provider: String,
    #[serde(skip)]
    trust_absence: AbsenceTrust,
    #[serde(skip)]
    resends: Resends,
    #[serde(skip)]
    resends_absent: bool,
}

impl PlanArgs {
    /// Fills the options that were not given from the channel's settings.
    pub fn configure(&mut self, channel: &Channel) {
        let provider = &channel.providers[0];
        let capability = provider.adapter.capability();
        self.dedupe.get_or_insert(capability.dedupe);
        self.look_up.get_or_insert(capability.look_up);
        self.tries.get_or_insert(channel.max_sends.min(MAX_TRIES));
        self.max_possible_duplicates
            .get_or_insert(channel.resends.max);
        self.resend_within = self.resend_within.or(channel.resends.within);
        self.resend_after_error = self.resend_after_error.or(channel.resends.after_error);
        self.expires_after = self.expires_after.or(channel.expires_after);
        self.act_after.get_or_insert(channel.lease);
        self.margin.get_or_insert(provider.request_timeout);
        self.configured = Some(ConfiguredChannel {
            name: channel.name.to_string(),
            policy: channel.policy.to_string(),
            provider: provider.name.to_string(),
            trust_absence: provider.trust_absence,
            resends: channel.resends,
            // A message that expires before the log has settled is never resent.
            resends_absent: provider.resends_absent()
                && self
                    .expires_after
                    .zip(capability.look_up.times())
                    .is_none_or(|(lifetime, (settle, _))| settle < lifetime),
        });
    }

    pub(super) fn situation(&self) -> Situation {
        let (dedupe, lookup) = self.provider.map_or((Dedupe::None, Lookup::None), |known| {
            (known.dedupe, known.lookup)
        });
        Situation {
            dedupe: self.dedupe.unwrap_or(dedupe),
            lookup: self.look_up.unwrap_or(lookup),
            request_loss: self.request_loss,
            answer_loss: self.answer_loss,
            crash: self.crash,
            crash_after_send: self.crash_after_send,
            late_log: self.late_log,
            foreign_match: self.foreign_match,
            tries: self.tries.unwrap_or(8),
            max_possible_duplicates: self.max_possible_duplicates.unwrap_or(Resends::DEFAULT.max),
            resend_within: self.resend_within,
            resend_after_error: self
                .resend_after_error
                .filter(|_| self.max_possible_duplicates != Some(0)),
            expires_after: self.expires_after,
            listed_resends: self
                .configured
                .as_ref()
                .map(|channel| channel.resends)
                .filter(|it| !it.again_at.is_empty() && it.within == self.resend_within),
            is_quiet: false,
            resends_absent: self.configured.as_ref().is_some_and(|it| it.resends_absent),
            act_after: self.act_after.unwrap_or(Duration::from_mins(1)),
            margin: self.margin.unwrap_or(Duration::from_secs(10)),
            trust_absence: (self.configured.as_ref())
                .map_or(AbsenceTrust::Checked, |it| it.trust_absence),
        }
    }

    pub(super) const fn prices(&self) -> Prices {
        Prices {
            lost: self.lost,
            doubled: self.doubled,
            parked_minutes: self.parked_minutes,
            minute: self.minute,
        }
    }

    pub(super) fn run_inputs(&self) -> RunInputs {
        let situation = self.situation();
        RunInputs {
            seed: self.seed,
            messages: self.messages,
            tries: situation.tries,
            request_loss: situation.request_lost(),
            answer_loss: situation.response_lost(),
        }
    }

    pub(super) fn memory_inputs(&self) -> MemoryInputs {
        let mut inputs = MemoryInputs {
            rate: self.rate,
            entry_bytes: self.entry_bytes,
            copies: self.copies,
            ..MemoryInputs::default()
        };
        if !self.ages.is_empty() {
            inputs.ages.clone_from(&self.ages);
        }
        if !self.windows.is_empty() {
            inputs.windows.clone_from(&self.windows);
        }
        inputs
    }
}

fn provider(name: &str) -> Result<CatalogueEntry, String> {
    catalogue().find(|entry| entry.name == name).ok_or_else(|| {
        let names: Vec<_> = catalogue().map(|entry| entry.name).collect();
        format!(
            "unknown provider; use --dedupe and --look-up instead, or one of {}",
            names.join(", ")
        )
    })
}

fn price(text: &str) -> Result<f64, String> {
    text.parse()
        .ok()
        .filter(|value: &f64| (0.0..=1e12).contains(value))
        .ok_or_else(|| "expected a number from 0 to 1e12".to_owned())
}

fn age(text: &str) -> Result<RedeliveryAge, String> {
    let (name, age) = text
        .split_once('=')
        .ok_or("expected NAME=TIME, such as redrive=2d")?;
    let age = parse_duration(age)?;
    Ok(RedeliveryAge {
        name: name.to_owned(),
        age,
    })
}
