//! The command line of `nuncio demo`.

use clap::builder::RangedU64ValueParser;

use crate::simulation::plan::Probability;
use nuncio_sandbox::ApiLimit;

/// The prefix of every name that a demo uses, so that it never touches other data.
const NAME: &str = "nuncio-demo";

/// Losses above this make at-least-once take minutes, and show nothing new.
const MAX_LOSS: f64 = 0.5;

/// Show what each policy does when requests and responses get lost and workers are killed.
///
/// Publishes to three channels (at-most-once; at-least-once; at-least-once with idempotency key and lookup) and sends
/// through slow local test providers that throttle and lose requests. It kills workers while they send, then compares
/// the ledger with what the providers really sent. It uses its own database, exchange and queues on the servers in
/// NUNCIO_DATABASE_URL and NUNCIO_AMQP_URL.
#[derive(clap::Args, Clone, Debug)]
pub struct DemoArgs {
    /// Notifications on each of the three channels.
    #[arg(long, value_name = "N", default_value_t = 1000, value_parser = RangedU64ValueParser::<u32>::new().range(1..=100_000))]
    pub messages: u32,
    /// Random seed for losses and for the timing of kills.
    #[arg(long, value_name = "N", default_value_t = 34)]
    pub seed: u64,
    /// Share of requests lost on their way to the provider, up to 0.5.
    #[arg(long, value_name = "SHARE", default_value = "0.1", value_parser = share)]
    pub drop: Probability,
    /// Share of responses lost on their way back, up to 0.5.
    #[arg(long, value_name = "SHARE", default_value = "0.1", value_parser = share)]
    pub cut: Probability,
    /// Each provider's limit, which the workers have to discover: as in `nuncio sandbox`, or "none".
    #[arg(long, value_name = "LIMIT", default_value = "60/s,burst=10")]
    pub send_limit: ApiLimit,
    /// The limit of lookups in the provider's log.
    #[arg(long, value_name = "LIMIT", default_value = "10/s")]
    pub log_limit: ApiLimit,
    /// How often a worker process is killed (SIGKILL) while sending, and restarted.
    #[arg(long, value_name = "N", default_value_t = 6, value_parser = RangedU64ValueParser::<u32>::new().range(0..=20))]
    pub kills: u32,
    /// Number of concurrent worker processes.
    #[arg(long, value_name = "N", default_value_t = 2, value_parser = RangedU64ValueParser::<u32>::new().range(1..=16))]
    pub workers: u32,
    /// Keep the database, queues and folder for inspection. The next demo removes the database and queues.
    #[arg(long)]
    pub keep: bool,
    /// Print JSON.
    #[arg(long)]
    pub json: bool,
    /// Name of the exchange and database, and prefix of the queues. It must begin with nuncio-demo; concurrent demos
    /// need different names.
    #[arg(long, value_name = "NAME", default_value = NAME, value_parser = name)]
    pub name: String,
}

fn share(text: &str) -> Result<Probability, String> {
    let share: Probability = text.parse()?;
    if share.get() > MAX_LOSS {
        return Err(format!("at most {MAX_LOSS}"));
    }
    Ok(share)
}

/// Accepts a name that is a valid Postgres identifier and cannot belong to real data.
pub(super) fn name(text: &str) -> Result<String, String> {
    let is_valid = text.len() <= 40
        && text.starts_with(NAME)
        && text
            .bytes()
            .all(|b| b == b'-' || b.is_ascii_lowercase() || b.is_ascii_digit());
    if is_valid {
        Ok(text.to_owned())
    } else {
        Err(format!(
            "must begin with {NAME} and have at most 40 lower-case letters, digits and hyphens"
        ))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_demo_cannot_be_named_like_real_data() {
        assert!(name("nuncio-demo").is_ok() && name("nuncio-demo-2").is_ok());
        for invalid in [
            "nuncio",
            "postgres",
            "nuncio-demo;x",
            "nuncio-demo X",
            "nuncio-demo\"",
            "nuncio-demo-0123456789012345678901234567890",
        ] {
            assert!(name(invalid).is_err(), "{invalid}");
        }
    }
}
