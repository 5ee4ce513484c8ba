//! The faults that the sandbox can inject, and their names.

use std::fmt;
use std::str::FromStr;
use std::time::Duration;

use serde::{Deserialize, Serialize};

use nuncio_domain::duration;

/// What happens to one request to `/send`. Names are those of [`Fault::from_str`]; docs/guides/sandbox.md
/// says for each what is physically sent and what the caller sees.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
#[serde(try_from = "String", into = "String")]
pub enum Fault {
    Ok,
    Drop,
    CutAfterAccept,
    AcceptThen500,
    AcceptThen500Forget,
    AcceptThen502,
    AcceptThen504,
    Refuse503,
    Fail500,
    Fail500Cached,
    Throttle(Duration),
    ThrottleDate(Duration),
    Unauthorized,
    Forbidden,
    Redirect,
    Slow(Duration),
    SlowAccept(Duration),
    Hang,
    HangBefore,
    Endless,
    Flood,
    ErrorIn200,
    Empty200,
    Html200,
    Garbage,
    NulInBody,
    Lying2xx,
    WrongLength,
    RetryAfterIn202,
    Twice,
    Bounce,
    BadNumber,
}

/// How a name becomes a fault.
enum FaultConstructor {
    Plain(Fault),
    /// `name:DURATION`; where a default is given the duration may be left out.
    Timed(fn(Duration) -> Fault, Option<Duration>),
}

/// One second is the shortest wait that a Retry-After in seconds can express.
const RETRY_AFTER: Option<Duration> = Some(Duration::from_secs(1));
/// An HTTP-date has whole seconds, so that a date one second ahead may already be past on arrival.
const RETRY_AFTER_DATE: Option<Duration> = Some(Duration::from_secs(2));

/// How many kinds of faults there are, `ok` included.
pub(super) const KINDS: usize = 32;

const TABLE: [(&str, FaultConstructor); KINDS] = [
    ("ok", FaultConstructor::Plain(Fault::Ok)),
    ("drop", FaultConstructor::Plain(Fault::Drop)),
    (
        "cut_after_accept",
        FaultConstructor::Plain(Fault::CutAfterAccept),
    ),
    (
        "accept_then_500",
        FaultConstructor::Plain(Fault::AcceptThen500),
    ),
    (
        "accept_then_500_forget",
        FaultConstructor::Plain(Fault::AcceptThen500Forget),
    ),
    (
        "accept_then_502",
        FaultConstructor::Plain(Fault::AcceptThen502),
    ),
    (
        "accept_then_504",
        FaultConstructor::Plain(Fault::AcceptThen504),
    ),
    ("refuse_503", FaultConstructor::Plain(Fault::Refuse503)),
    ("fail_500", FaultConstructor::Plain(Fault::Fail500)),
    (
        "fail_500_cached",
        FaultConstructor::Plain(Fault::Fail500Cached),
    ),
    (
        "throttle",
        FaultConstructor::Timed(Fault::Throttle, RETRY_AFTER),
    ),
    (
        "throttle_date",
        FaultConstructor::Timed(Fault::ThrottleDate, RETRY_AFTER_DATE),
    ),
    ("unauthorized", FaultConstructor::Plain(Fault::Unauthorized)),
    ("forbidden", FaultConstructor::Plain(Fault::Forbidden)),
    ("redirect", FaultConstructor::Plain(Fault::Redirect)),
    ("slow", FaultConstructor::Timed(Fault::Slow, None)),
    (
        "slow_accept",
        FaultConstructor::Timed(Fault::SlowAccept, None),
    ),
    ("hang", FaultConstructor::Plain(Fault::Hang)),
    ("hang_before", FaultConstructor::Plain(Fault::HangBefore)),
    ("endless", FaultConstructor::Plain(Fault::Endless)),
    ("flood", FaultConstructor::Plain(Fault::Flood)),
    ("error_in_200", FaultConstructor::Plain(Fault::ErrorIn200)),
    ("empty_200", FaultConstructor::Plain(Fault::Empty200)),
    ("html_200", FaultConstructor::Plain(Fault::Html200)),
    ("garbage", FaultConstructor::Plain(Fault::Garbage)),
    ("nul_in_body", FaultConstructor::Plain(Fault::NulInBody)),
    ("lying_2xx", FaultConstructor::Plain(Fault::Lying2xx)),
    ("wrong_length", FaultConstructor::Plain(Fault::WrongLength)),
    (
        "retry_after_in_202",
        FaultConstructor::Plain(Fault::RetryAfterIn202),
    ),
    ("twice", FaultConstructor::Plain(Fault::Twice)),
    ("bounce", FaultConstructor::Plain(Fault::Bounce)),
    ("bad_number", FaultConstructor::Plain(Fault::BadNumber)),
];

impl FaultConstructor {
    fn sample(&self) -> Fault {
        match self {
            FaultConstructor::Plain(fault) => *fault,
            FaultConstructor::Timed(make, _) => make(Duration::ZERO),
        }
    }
}

impl Fault {
    /// Its row in the table, below [`KINDS`]; `ok` is 0.
    pub(super) fn kind(self) -> usize {
        let own = std::mem::discriminant(&self);
        let same =
            |(_, make): &(&str, FaultConstructor)| std::mem::discriminant(&make.sample()) == own;
        TABLE.iter().position(same).unwrap_or(0)
    }

    /// The name of a kind without its duration.
    pub(super) fn kind_name(kind: usize) -> &'static str {
        TABLE.get(kind).map_or("ok", |(name, _)| name)
    }

    fn duration(self) -> Option<Duration> {
        if let Fault::Throttle(time)
        | Fault::ThrottleDate(time)
        | Fault::Slow(time)
        | Fault::SlowAccept(time) = self
        {
            Some(time)
        } else {
            None
        }
    }
}

/// An error message that lists the known faults.
fn unknown(input: &str, problem: &str) -> String {
    let forms = TABLE.each_ref().map(|(name, make)| match make {
        FaultConstructor::Plain(_) => (*name).to_owned(),
        FaultConstructor::Timed(_, Some(_)) => format!("{name}[:DURATION]"),
        FaultConstructor::Timed(_, None) => format!("{name}:DURATION"),
    });
    format!("{input:?} {problem}; known faults: {}", forms.join(" "))
}

impl FromStr for Fault {
    type Err = String;

    fn from_str(text: &str) -> Result<Self, String> {
        let invalid = |problem| unknown(text, problem);
        let (name, time) = match text.split_once(':') {
            Some((name, time)) => (name, Some(time)),
            None => (text, None),
        };
        let (_, make) = TABLE
            .iter()
            .find(|(known, _)| *known == name)
            .ok_or_else(|| invalid("is not a known fault"))?;
        match (make, time) {
            (FaultConstructor::Plain(fault), None) => Ok(*fault),
            (FaultConstructor::Plain(_), Some(_)) => Err(invalid("takes no duration")),
            (FaultConstructor::Timed(make, Some(default)), None) => Ok(make(*default)),
            (FaultConstructor::Timed(_, None), None) => {
                Err(invalid("needs a duration, as in slow:30s"))
            }
            (FaultConstructor::Timed(make, _), Some(time)) => match duration::parse(time) {
                Ok(time) => Ok(make(time)),
                Err(_) => Err(invalid("has an invalid duration (try 30s or 1m)")),
            },
        }
    }
}

impl fmt::Display for Fault {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(Fault::kind_name(self.kind()))?;
        match self.duration() {
            Some(time) => write!(f, ":{}", humantime::format_duration(time)),
            None => Ok(()),
        }
    }
}

impl TryFrom<String> for Fault {
    type Error = String;

    fn try_from(text: String) -> Result<Self, String> {
        text.parse()
    }
}

impl From<Fault> for String {
    fn from(fault: Fault) -> String {
        fault.to_string()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn every_fault_name_round_trips() {
        for (kind, (name, make)) in TABLE.iter().enumerate() {
            let fault = make.sample();
            assert_eq!(fault.kind(), kind, "{name}");
            assert_eq!(fault.to_string().parse(), Ok(fault), "{name}");
        }
    }

    #[test]
    fn durations_are_kept_and_defaulted_where_that_makes_sense() {
        assert_eq!(
            "slow:1500ms".parse(),
            Ok(Fault::Slow(Duration::from_millis(1500)))
        );
        assert_eq!(
            "throttle".parse(),
            Ok(Fault::Throttle(Duration::from_secs(1)))
        );
        assert!("slow".parse::<Fault>().is_err());
        assert!("ok:1s".parse::<Fault>().is_err());
        assert!("slow:soon".parse::<Fault>().is_err());
    }

    #[test]
    fn an_unknown_name_is_rejected_with_the_list_of_known_ones() {
        let error = "explode".parse::<Fault>().err().unwrap_or_default();
        assert!(
            error.contains("explode") && error.contains("cut_after_accept"),
            "{error}"
        );
        assert!(
            error.contains("slow:DURATION") && error.contains("throttle[:DURATION]"),
            "{error}"
        );
    }
}
