//! A schedule: a setup and timed actions. It can be printed and parsed, so that a failing one can be repeated.

use std::fmt;
use std::str::FromStr;
use std::time::Duration;

use nuncio::simulation::sandbox::ApiLimit;

use crate::action::{self, Action, read_time};

#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Schedule {
    /// The kind of fault.
    pub name: String,
    /// Seeds both the schedule and the sandbox's faults.
    pub seed: u64,
    pub setup: Setup,
    /// Each step waits for its trigger and for the previous step.
    pub steps: Vec<Step>,
}

/// Processes and load.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Setup {
    /// Processes, each with both roles.
    pub workers: usize,
    /// Database connections per worker.
    pub pool: u32,
    /// Notifications on each of the four channels.
    pub messages: usize,
    /// How many times each is published.
    pub copies: usize,
    /// The time over which they are published. Zero: all before the first worker starts.
    pub over: Duration,
    /// Clock skew in minutes: the first worker is slow, the second fast, and so on.
    pub clocks: u32,
    /// How long a claim lasts.
    pub lease: Duration,
    /// The provider has faults that cause doubt; otherwise it is only overloaded at times.
    pub storm: bool,
    /// Some responses match no rule.
    pub unclassified: bool,
    /// The provider's limit on sends, for all channels together.
    pub send_limit: ApiLimit,
    /// The provider's limit on lookups.
    pub log_limit: ApiLimit,
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Step {
    pub when: When,
    pub action: Action,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum When {
    /// This long after the load starts.
    At(Duration),
    /// This long after the previous step finished.
    After(Duration),
    /// This long after the provider has sent this many messages, or waiting for that has timed out.
    Sent(u64, Duration),
}

impl Schedule {
    pub fn then(&mut self, when: When, action: Action) {
        self.steps.push(Step { when, action });
    }

    /// Uses a provider that causes no doubt, and leases that outlast the faults. Every message must then be sent
    /// exactly once, and none parked.
    pub fn calm(&mut self) {
        self.setup.storm = false;
        self.setup.lease = Duration::from_secs(30);
    }

    /// Whether any action matches.
    pub fn does(&self, like: impl Fn(&Action) -> bool) -> bool {
        self.steps.iter().any(|step| like(&step.action))
    }
}

impl fmt::Display for Schedule {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let setup = &self.setup;
        writeln!(f, "schedule {} seed {}", self.name, self.seed)?;
        writeln!(
            f,
            "setting workers {} pool {} messages {} copies {} over {}ms clocks {} lease {}ms \
             provider {} send-limit {} log-limit {}",
            setup.workers,
            setup.pool,
            setup.messages,
            setup.copies,
            setup.over.as_millis(),
            setup.clocks,
            setup.lease.as_millis(),
            match setup {
                Setup {
                    unclassified: true, ..
                } => "unread",
                Setup { storm: true, .. } => "storm",
                _ => "busy",
            },
            setup.send_limit,
            setup.log_limit
        )?;
        for step in &self.steps {
            match step.when {
                When::At(time) => write!(f, "at {}ms", time.as_millis())?,
                When::After(time) => write!(f, "after {}ms", time.as_millis())?,
                When::Sent(count, time) => write!(f, "sent {count} +{}ms", time.as_millis())?,
            }
            writeln!(f, " {}", step.action)?;
        }
        Ok(())
    }
}

impl FromStr for Schedule {
    /// The invalid line.
    type Err = String;

    /// Parses lines separated by newlines or `;`. Ignores empty lines and `#` comments.
    fn from_str(text: &str) -> Result<Self, String> {
        let mut lines = text
            .split(['\n', ';'])
            .map(str::trim)
            .filter(|line| !line.is_empty() && !line.starts_with('#'));
        let first = lines.next().unwrap_or_default();
        let second = lines.next().unwrap_or_default();
        let (name, seed) = head(first).ok_or_else(|| first.to_owned())?;
        let setup = parse_setup(second).ok_or_else(|| second.to_owned())?;
        let steps = lines.map(|line| step(line).ok_or_else(|| line.to_owned()));
        Ok(Self {
            name,
            seed,
            setup,
            steps: steps.collect::<Result<_, _>>()?,
        })
    }
}

fn head(line: &str) -> Option<(String, u64)> {
    let ["schedule", name, "seed", seed] = words(line)[..] else {
        return None;
    };
    Some((name.to_owned(), seed.parse().ok()?))
}

fn parse_setup(line: &str) -> Option<Setup> {
    let words = words(line);
    let of = |name: &str| {
        words
            .windows(2)
            .find(|pair| pair[0] == name)
            .map(|pair| pair[1])
    };
    Some(Setup {
        workers: of("workers")?.parse().ok()?,
        pool: of("pool")?.parse().ok()?,
        messages: of("messages")?.parse().ok()?,
        copies: of("copies")?.parse().ok()?,
        over: read_time(of("over")?)?,
        clocks: of("clocks")?.parse().ok()?,
        lease: read_time(of("lease")?)?,
        storm: of("provider")? != "busy",
        unclassified: of("provider")? == "unread",
        send_limit: of("send-limit").unwrap_or("none").parse().ok()?,
        log_limit: of("log-limit").unwrap_or("none").parse().ok()?,
    })
}

fn step(line: &str) -> Option<Step> {
    let words = words(line);
    let (when, action) = match &words[..] {
        ["at", time, action @ ..] => (When::At(read_time(time)?), action),
        ["after", time, action @ ..] => (When::After(read_time(time)?), action),
        ["sent", count, time, action @ ..] => {
            let time = read_time(time.strip_prefix('+')?)?;
            (When::Sent(count.parse().ok()?, time), action)
        }
        _ => return None,
    };
    let action = action::read(action)?;
    Some(Step { when, action })
}

fn words(line: &str) -> Vec<&str> {
    line.split_whitespace().collect()
}

#[test]
fn schedules_round_trip_as_text_and_are_reproducible_from_the_seed() {
    for kind in crate::draw::KINDS {
        for seed in 0..20 {
            let drawn = crate::draw::schedule(kind.name, seed);
            let read: Schedule = drawn
                .to_string()
                .parse()
                .expect("a printed schedule parses");
            assert_eq!(read, drawn);
            assert_eq!(crate::draw::schedule(kind.name, seed), drawn);
        }
    }
}
