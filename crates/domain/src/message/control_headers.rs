//! Vendors' control headers, which hold options for an SMTP relay and are not meant for the recipient.
//!
//! With some of them the ledger would say `sent` for an email that was dropped, or nothing about a copy that bypassed
//! the suppression list. These are rejected for every provider, because an SMTP relay can be any vendor.

use std::collections::BTreeMap;

use serde_json::Value;

use super::notification::Content;

/// How the names of vendors' options begin, in lower case. SMTP intake keeps their repeats apart, so the list decides
/// stored bytes.
pub const OPTION_PREFIXES: [&str; 10] = [
    "x-mailgun-",
    "x-mailin-",
    "x-mailjet-",
    "x-mc-",
    "x-mj-",
    "x-msys-",
    "x-pm-",
    "x-ses-",
    "x-sib-",
    "x-smtpapi",
];

/// The prefixes of a provider that gets every control header.
pub const EVERY_VENDOR: &[&str] = &["x-"];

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

/// Whether a header is for a vendor. `X-SG-` headers are SendGrid's own, and its API refuses them.
#[must_use]
pub fn is_control(name: &str) -> bool {
    has_prefix(name, &OPTION_PREFIXES) || has_prefix(name, &["x-sg-"])
}

/// Ignores case, and takes an underscore for a hyphen.
#[must_use]
pub fn has_prefix(name: &str, prefixes: &[&str]) -> bool {
    let name = name.to_ascii_lowercase().replace('_', "-");
    prefixes.iter().any(|prefix| name.starts_with(prefix))
}

/// The headers with which a vendor would withhold an email from people who have unsubscribed there, or add its own link
/// to unsubscribe. Options that bypass an opt-out are not among them, because ignoring those overrides nobody's choice.
pub fn about_consent(content: &Content) -> impl Iterator<Item = &str> {
    let repeated = content.extended.iter().flat_map(|it| &it.repeated_headers);
    let repeated = repeated.map(|(name, value)| (name, value));
    let all = content.headers.iter().chain(repeated);
    all.filter(|(name, value)| {
        has_prefix(name, &["x-ses-list-management-options"])
            || has_prefix(name, &["x-smtpapi"]) && has_sendgrid_consent_option(value)
    })
    .map(|(name, _)| name.as_str())
}

fn has_sendgrid_consent_option(value: &str) -> bool {
    let options: Value = serde_json::from_str(&value.to_ascii_lowercase()).unwrap_or_default();
    // Some libraries write an unused option as zero or empty.
    let is_off =
        |it: &Value| ["null", "0", "false", ""].contains(&it.to_string().trim_matches('"'));
    [
        "/asm_group_id",
        "/filters/subscriptiontrack/settings/enable",
    ]
    .into_iter()
    .any(|path| options.pointer(path).is_some_and(|it| !is_off(it)))
}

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
