//! Vendors' control headers that discard an email or change its recipients.
//!
//! With one of them the ledger would say `sent` for an email that was dropped, or nothing about a copy that bypassed
//! the suppression list. They are rejected for every provider, because an SMTP relay can be any vendor.

use std::collections::BTreeMap;

use serde_json::Value;

const DISCARDS: &str = "makes a provider discard email that it has accepted: remove it";
const ADDS_RECIPIENTS: &str =
    "changes the recipients, bypassing the suppression list: publish one message per recipient";
const NOT_JSON: &str = "is not a JSON object, so its effect cannot be checked: correct it";

/// Which values of a header are rejected.
enum Rule {
    Always(&'static str),
    /// A switch that discards email unless it is off.
    UnlessOff,
    /// A JSON object with any of these options, given as lower-case paths.
    Options(&'static [(&'static [&'static str], &'static str)]),
}

const RULES: &[(&str, Rule)] = &[
    // Brevo.
    ("X-Sib-Sandbox", Rule::Always(DISCARDS)),
    ("X-Mailgun-Drop-Message", Rule::UnlessOff),
    ("X-Mailgun-Archive-To", Rule::Always(ADDS_RECIPIENTS)),
    ("X-Mailjet-DeduplicateCampaign", Rule::UnlessOff),
    // Mandrill.
    ("X-MC-BccAddress", Rule::Always(ADDS_RECIPIENTS)),
    // The relays of Resend and EmailEngine drop a repeated key, even if an operator has ordered the resend.
    ("Resend-Idempotency-Key", Rule::Always(DISCARDS)),
    ("X-EE-Idempotency-Key", Rule::Always(DISCARDS)),
    // SendGrid.
    (
        "X-SMTPAPI",
        Rule::Options(&[
            (&["to"], ADDS_RECIPIENTS),
            (&["cc"], ADDS_RECIPIENTS),
            (&["bcc"], ADDS_RECIPIENTS),
            (&["filters", "bcc"], ADDS_RECIPIENTS),
            (&["filters", "spamcheck"], DISCARDS),
        ]),
    ),
    // SparkPost and Bird.
    (
        "X-MSYS-API",
        Rule::Options(&[
            (&["cc"], ADDS_RECIPIENTS),
            (&["bcc"], ADDS_RECIPIENTS),
            (&["archive"], ADDS_RECIPIENTS),
        ]),
    ),
];

/// Checks the headers of a new message. Stored messages are sent as they were accepted.
///
/// # Errors
/// The header, its effect and the remedy, without its value.
pub fn check(headers: &BTreeMap<String, String>) -> Result<(), String> {
    for (header_name, value) in headers {
        let header_name = header_name.replace('_', "-");
        let mut rules = RULES.iter();
        if let Some((name, rule)) = rules.find(|(name, _)| name.eq_ignore_ascii_case(&header_name))
            && let Some(problem) = rule.problem(&value.to_ascii_lowercase())
        {
            return Err(format!("the header {name} {problem}"));
        }
    }
    Ok(())
}

impl Rule {
    fn problem(&self, value: &str) -> Option<String> {
        match self {
            Self::Always(effect) => Some((*effect).into()),
            Self::UnlessOff => {
                (!["no", "n", "false", "0"].contains(&value)).then(|| DISCARDS.into())
            }
            Self::Options(options) => {
                let Ok(object @ Value::Object(_)) = serde_json::from_str(value) else {
                    return Some(NOT_JSON.into());
                };
                let (path, effect) = options.iter().find(|(path, _)| {
                    let option = path.iter().fold(&object, |parent, key| &parent[*key]);
                    // Some libraries write unused lists as empty.
                    !option.is_null() && option.as_array().is_none_or(|list| !list.is_empty())
                })?;
                Some(format!(
                    "has the option \"{}\", which {effect}",
                    path.join(".")
                ))
            }
        }
    }
}
