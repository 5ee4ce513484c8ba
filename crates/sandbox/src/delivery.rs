//! What happens to a message after it is accepted: its delivery status, and the rules that make it fail.

use std::fmt;
use std::str::FromStr;

use serde::{Deserialize, Serialize};

use nuncio_domain::evidence::receipt::Delivery;

const FAILURES: [Delivery; 3] = [
    Delivery::Undelivered,
    Delivery::Bounced,
    Delivery::Complained,
];

/// A rule that makes deliveries fail, such as `+33,code=30005` or `0.1,status=bounced`.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize)]
#[serde(try_from = "String", into = "String")]
pub struct DeliveryFault {
    /// A number's prefix, or `@` and a domain. Empty for all recipients.
    recipients: String,
    share: f64,
    pub(super) status: Delivery,
    pub(super) code: String,
}

impl DeliveryFault {
    /// A hard bounce, or its counterpart for a number.
    pub(super) fn unknown_recipient(to: &str) -> Self {
        let (status, code) = if to.contains('@') {
            (Delivery::Bounced, "5.1.1")
        } else {
            (Delivery::Undelivered, "30005")
        };
        Self {
            recipients: String::new(),
            share: 1.0,
            status,
            code: code.into(),
        }
    }

    /// Whether it affects a message to `to`. `drawn` is in 0.0..1.0.
    pub(super) fn affects(&self, to: &str, drawn: f64) -> bool {
        let matches = match self.recipients.starts_with('@') {
            true => to.ends_with(&self.recipients),
            false => to.starts_with(&self.recipients),
        };
        matches && drawn < self.share
    }
}

impl FromStr for DeliveryFault {
    type Err = String;

    fn from_str(text: &str) -> Result<Self, String> {
        let mut fault = Self {
            recipients: String::new(),
            share: 1.0,
            status: Delivery::Undelivered,
            code: "30003".into(),
        };
        for part in text.split(',').map(str::trim) {
            let invalid = || {
                format!(
                    "{part:?} is not a prefix (+33), a domain (@example.org), a share (0.0 to 1.0), code=CODE, \
                     or status=undelivered, bounced or complained"
                )
            };
            if part.starts_with(['+', '@']) {
                fault.recipients = part.into();
            } else if let Some(code) = part.strip_prefix("code=") {
                fault.code = code.into();
            } else if let Some(name) = part.strip_prefix("status=") {
                let status = FAILURES.into_iter().find(|status| status.as_str() == name);
                fault.status = status.ok_or_else(invalid)?;
            } else {
                let share = part
                    .parse()
                    .ok()
                    .filter(|share| (0.0..=1.0).contains(share));
                fault.share = share.ok_or_else(invalid)?;
            }
        }
        Ok(fault)
    }
}

impl fmt::Display for DeliveryFault {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        if !self.recipients.is_empty() {
            write!(f, "{},", self.recipients)?;
        }
        write!(
            f,
            "{},status={},code={}",
            self.share, self.status, self.code
        )
    }
}

impl TryFrom<String> for DeliveryFault {
    type Error = String;

    fn try_from(text: String) -> Result<Self, String> {
        text.parse()
    }
}

impl From<DeliveryFault> for String {
    fn from(fault: DeliveryFault) -> Self {
        fault.to_string()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_rule_selects_by_prefix_domain_and_share() {
        let rule = |text: &str| text.parse::<DeliveryFault>();
        let france = rule("+33,0.5,code=30005").expect("valid");
        assert!(france.affects("+33612345678", 0.4));
        assert!(!france.affects("+33612345678", 0.5));
        assert!(!france.affects("+4915112345678", 0.0));
        let domain = rule("@example.org,status=bounced").expect("valid");
        assert!(domain.affects("ada@example.org", 0.99) && !domain.affects("ada@example.com", 0.0));
        for valid in [france, domain] {
            assert_eq!(rule(&valid.to_string()), Ok(valid));
        }
        for invalid in ["", "33", "NaN", "status=delivered", "+33,"] {
            assert!(rule(invalid).is_err(), "{invalid}");
        }
    }
}
