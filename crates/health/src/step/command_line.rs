//! A step as a command that an operator can paste. That is also its JSON.

use std::fmt;

use serde::{Serialize, Serializer};

use super::{Condition, Step};
use nuncio_ops::restored::SEND_REST;
use nuncio_output::format::name;
use nuncio_output::terminal::shell_quote;
use nuncio_output::typed;

impl fmt::Display for Step {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Status => f.write_str("nuncio status"),
            Self::StatusOf(part, of) => write!(f, "nuncio status --{part} {}", name(of)),
            Self::Findings => f.write_str("nuncio findings"),
            Self::Workers => f.write_str("nuncio workers"),
            Self::List(selection) => write!(f, "nuncio list{}", flags(selection)),
            Self::ListStuck => f.write_str("nuncio list --stuck"),
            Self::Stats(selection) => write!(f, "nuncio stats{}", flags(selection)),
            Self::Explain(id) => write!(f, "nuncio explain {id}"),
            Self::ListQuarantine { channel } => {
                let selection = channel.clone().map(Condition::Channel);
                write!(f, "nuncio quarantine list{}", flags(selection.as_slice()))
            }
            Self::ShowQuarantined(id) => write!(f, "nuncio quarantine show {id}"),
            Self::ListEvents => f.write_str("nuncio events list"),
            Self::Check => f.write_str("nuncio check"),
            Self::SendTest { provider } => {
                write!(f, "nuncio check --provider {provider} --send-to ADDRESS")
            }
            Self::TryProvider(provider) => write!(f, "nuncio providers try {provider}"),
            Self::Pause { channel, reason } => {
                write!(f, "nuncio pause --channel {channel} --reason {reason}")
            }
            Self::Resume(part, of) => write!(f, "nuncio resume --{part} {}", name(of)),
            Self::BlockRange { prefix } => {
                write!(f, "nuncio block add {prefix} --reason \"SMS pumping\"")
            }
            Self::Redrive { channel } => write!(f, "nuncio redrive --channel {channel}"),
            // An operator policy adds to the queue's own policy instead of replacing it.
            Self::LimitDeliveries { queue } => write!(
                f,
                r#"rabbitmqctl set_operator_policy --apply-to queues {} {} '{{"delivery-limit": 20}}'"#,
                shell_quote(queue),
                shell_quote(&exact_pattern(queue)),
            ),
            Self::Reconcile {
                since,
                provider,
                from_file,
            } => {
                let file = if *from_file { " --file FILE" } else { "" };
                write!(
                    f,
                    "nuncio reconcile --full --since {since} --provider {provider}{file}"
                )
            }
            Self::ResendIncident(id) => {
                write!(f, "nuncio resolve --incident {id} --resend --reason TEXT")
            }
            Self::DecideFromLog {
                selection,
                from_file,
            } => {
                let proof = if *from_file {
                    "--proof-file FILE"
                } else {
                    "--proof-listing"
                };
                let flags = flags(selection);
                write!(
                    f,
                    "nuncio resolve{flags} {proof} --rest resend --reason TEXT"
                )
            }
            Self::PreviewGap => f.write_str("nuncio restored --dry-run"),
            Self::SendRest => f.write_str(SEND_REST),
            Self::PreviewPrune => f.write_str("nuncio prune --dry-run"),
            Self::Migrate => f.write_str("nuncio migrate"),
            Self::Run => f.write_str("nuncio run"),
        }
    }
}

impl Serialize for Step {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        typed::serialize(self, serializer)
    }
}

/// Each flag begins with a space.
fn flags(selection: &[Condition]) -> String {
    let flags = selection.iter().map(|condition| {
        let (field, value) = condition.field();
        format!(" --{} {}", field.replace('_', "-"), name(&value))
    });
    String::from_iter(flags)
}

/// A regular expression that matches only this queue.
fn exact_pattern(queue: &str) -> String {
    let escape = |c: char| {
        let is_special = r"\^$.|?*+()[]{}".contains(c);
        is_special.then_some('\\').into_iter().chain([c])
    };
    format!("^{}$", String::from_iter(queue.chars().flat_map(escape)))
}
