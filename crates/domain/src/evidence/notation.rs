//! How capabilities and durations are written on the command line and in JSON: `replay:24h`,
//! `by-reference:5m,45d`, `1h30m`. What is printed can be given back as it is.

use std::{fmt, str::FromStr, time::Duration};

use serde::{Serialize, Serializer};

use crate::duration::{self, compact};
use crate::evidence::capability::{Dedupe, Lookup};

impl fmt::Display for Dedupe {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::None => f.write_str("none"),
            Self::Replay { window } => write!(f, "replay:{}", compact(*window)),
            Self::Tombstone { window } => write!(f, "tombstone:{}", compact(*window)),
            Self::ClientId { window } => write!(f, "client-id:{}", compact(*window)),
        }
    }
}

impl fmt::Display for Lookup {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let (kind, settle, retention) = match self {
            Self::None => return f.write_str("none"),
            Self::ByReference { settle, retention } => ("by-reference", settle, retention),
            Self::ByRecipient { settle, retention } => ("by-recipient", settle, retention),
        };
        write!(f, "{kind}:{},{}", compact(*settle), compact(*retention))
    }
}

impl FromStr for Dedupe {
    type Err = String;

    fn from_str(text: &str) -> Result<Self, String> {
        let (kind, window) = text.split_once(':').unwrap_or((text, ""));
        match kind {
            "none" if window.is_empty() => Ok(Self::None),
            "replay" => parse_duration(window).map(|window| Self::Replay { window }),
            "tombstone" => parse_duration(window).map(|window| Self::Tombstone { window }),
            "client-id" => parse_duration(window).map(|window| Self::ClientId { window }),
            _ => Err(format!(
                "{text:?} is not none, replay:24h, tombstone:15m or client-id:48h"
            )),
        }
    }
}

impl FromStr for Lookup {
    type Err = String;

    fn from_str(text: &str) -> Result<Self, String> {
        let (kind, times) = text.split_once(':').unwrap_or((text, ""));
        match kind {
            "none" if times.is_empty() => Ok(Self::None),
            "by-reference" => {
                log_times(times).map(|(settle, retention)| Self::ByReference { settle, retention })
            }
            "by-recipient" => {
                log_times(times).map(|(settle, retention)| Self::ByRecipient { settle, retention })
            }
            _ => Err(format!(
                "{text:?} is not none, by-reference:5m,45d or by-recipient:10m,30d \
                 (settle time, then how long the log keeps an entry)"
            )),
        }
    }
}

fn log_times(text: &str) -> Result<(Duration, Duration), String> {
    let (settle, retention) = text
        .split_once(',')
        .ok_or_else(|| format!("{text:?} is not a settle time and a retention, like 5m,45d"))?;
    let (settle, retention) = (parse_duration(settle)?, parse_duration(retention)?);
    if settle >= retention {
        return Err(format!(
            "settle time {} must be shorter than the retention {}, or \"not found\" would never mean anything",
            compact(settle),
            compact(retention)
        ));
    }
    Ok((settle, retention))
}

impl Serialize for Dedupe {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        serializer.collect_str(self)
    }
}

impl Serialize for Lookup {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        serializer.collect_str(self)
    }
}

/// Reads `15m`, `1h30m`, `45d`. The error is a sentence.
pub fn parse_duration(text: &str) -> Result<Duration, String> {
    duration::parse(text).map_err(|error| format!("{text:?} is not a duration like 15m: {error}"))
}

pub fn as_text<S: Serializer>(time: &Duration, serializer: S) -> Result<S::Ok, S::Error> {
    serializer.serialize_str(&compact(*time))
}

pub fn all_as_text<S: Serializer>(times: &[Duration], serializer: S) -> Result<S::Ok, S::Error> {
    serializer.collect_seq(times.iter().map(|time| compact(*time)))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn printed_notation_round_trips() {
        for text in ["none", "replay:1d", "tombstone:15m", "client-id:1h30m"] {
            assert_eq!(
                text.parse::<Dedupe>().map(|d| d.to_string()),
                Ok(text.to_owned())
            );
        }
        for text in ["none", "by-reference:5m,400d", "by-recipient:10m,2h"] {
            assert_eq!(
                text.parse::<Lookup>().map(|l| l.to_string()),
                Ok(text.to_owned())
            );
        }
    }

    #[test]
    fn an_invalid_capability_is_refused() {
        for text in [
            "",
            "replay",
            "replay:",
            "replay:soon",
            "none:1h",
            "Replay:1h",
        ] {
            assert!(text.parse::<Dedupe>().is_err(), "{text}");
        }
        for text in [
            "",
            "by-reference",
            "by-reference:5m",
            "by-recipient:1h,5m",
            "none:1h",
        ] {
            assert!(text.parse::<Lookup>().is_err(), "{text}");
        }
    }
}
