//! The sentence that tells an operator how to end a finding or an incident. It uses only what an incident's record has,
//! so every process words it alike, and it is safe to post.

use crate::findings::definition;
use nuncio_domain::health::FindingCode;
use nuncio_domain::health::alert::{DATABASE_UNREACHABLE, HEALTH_UNKNOWN, plain_name};
use nuncio_domain::health::failing_channel::Stage;
use nuncio_domain::health::history::FindingKey;
use nuncio_domain::health::incident::Incident;
use nuncio_domain::health::incident::cause::CauseKind;
use nuncio_domain::health::incident::fault::Fault;
use nuncio_domain::recipient::destination::OTHER;
use nuncio_domain::send::outcome::NotSent;

const THROTTLED: &str =
    "Ask {provider} for a higher rate limit, or set its `rate` below the current limit.";

/// These have many possible reasons, so the vendor's code comes before the remedy for the usual one. For example, a
/// carrier's daily cap looks like an unregistered sender, and a blocked IP address like a revoked key.
const GUESSED: [CauseKind; 4] = [
    CauseKind::Credentials,
    CauseKind::Refusals,
    CauseKind::Undelivered,
    CauseKind::Deferred,
];

/// The remedy of its definition, with this finding's names.
pub fn of_finding(key: &FindingKey) -> String {
    fill(key, match key.code.as_str() {
        DATABASE_UNREACHABLE => {
            "Start Postgres, or correct `database.url` or the network in between."
        }
        HEALTH_UNKNOWN => {
            "Fix the database error that the process logs as `cannot evaluate delivery health`."
        }
        code => FindingCode::from_name(code).map_or(
            "Another release of nuncio reported this finding: look for its code in the changelog.",
            |code| definition(code).remedy,
        ),
    })
}

fn fill(key: &FindingKey, sentence: &str) -> String {
    [
        ("channel", &key.channel),
        ("provider", &key.provider),
        ("outbox", &key.outbox),
    ]
    .into_iter()
    .fold(sentence.to_owned(), |text, (kind, name)| {
        let name = name
            .as_deref()
            .map_or_else(|| format!("the {kind}"), plain_name);
        text.replace(&format!("{{{kind}}}"), &name)
    })
}

/// The remedy for its cause, if that says more than the remedy of a finding.
pub fn of_incident(incident: &Incident) -> Option<String> {
    let Some(cause) = &incident.cause else {
        return failing_channel_remedy(incident);
    };
    let destination = match &incident.fault {
        Some(Fault::Route { destination, .. }) => destination.as_deref().filter(|it| *it != OTHER),
        Some(_) | None => None,
    };
    let sentence = match (cause.kind, destination) {
        (CauseKind::Credentials, _) => definition(FindingCode::CredentialsRejected).remedy,
        (CauseKind::Credit, _) => {
            "Add credit to your account at {provider}, or have its quota raised."
        }
        (CauseKind::Suspended, _) => {
            "Add credit to your account at {provider}, or have its suspension lifted."
        }
        (CauseKind::Account, _) => {
            "Correct the account, sender or URL that {provider} refuses, and restart the workers."
        }
        (CauseKind::Refusals, _) => {
            "Set the channel's `from` to a sender that {provider} accepts, or correct what else its error names, and restart the workers."
        }
        (CauseKind::Unreachable, _) => {
            "Restore the workers' network access to {provider}, or add a spare provider if it has an outage."
        }
        (CauseKind::Timeout | CauseKind::ConnectionLost | CauseKind::Status, _) => {
            "Check the status page of {provider}, and wait for its recovery or send through a spare provider."
        }
        (CauseKind::Unclassified, _) => {
            "Remove any proxy that responds in place of {provider}, or add a rule for its response."
        }
        (CauseKind::Throttled, _) => THROTTLED,
        (CauseKind::Refused, _) => definition(FindingCode::Refusals).remedy,
        (CauseKind::Deferred, _) => definition(FindingCode::Deferred).remedy,
        (CauseKind::Undelivered, None) => definition(FindingCode::Undelivered).remedy,
        (CauseKind::Undelivered, Some(domain)) if domain.contains('.') => &format!(
            "Correct the SPF, DKIM and DMARC records of your sender's domain, or ask {{provider}} to have the block at `{domain}` lifted."
        ),
        (CauseKind::Undelivered, Some(country)) => &format!(
            "Register your sender in `{country}`, or ask {{provider}} for another route to that country."
        ),
        (CauseKind::Template, _) if incident.key.code == FindingCode::Quarantined.as_str() => {
            "Correct that line of the template, restart nuncio, and release the quarantined messages."
        }
        (CauseKind::Template, _) => {
            "Correct that line of the template, restart nuncio, and have your application repeat the refused requests."
        }
        (CauseKind::Crash | CauseKind::Unknown, _) => return None,
    };
    let sentence = match &cause.code {
        Some(code) if GUESSED.contains(&cause.kind) => {
            let (initial, rest) = sentence.split_at(1);
            &format!(
                "Correct what {{provider}} means by error {code}; if that is unclear, {}{rest}",
                initial.to_lowercase()
            )
        }
        Some(_) | None => sentence,
    };
    Some(fill(&incident.key, sentence))
}

/// The remedy for the commonest reason, if no other finding stands for the incident.
fn failing_channel_remedy(incident: &Incident) -> Option<String> {
    let reason = incident
        .failure_reason
        .as_ref()
        .filter(|_| incident.key.code == FindingCode::ChannelFailing.as_str())?;
    let of = |code: FindingCode| definition(code).remedy;
    let sentence = match (reason.stage, NotSent::from_name(&reason.name)) {
        (Stage::RefusedAtIntake, _) => of(FindingCode::IntakeRefused),
        (Stage::Quarantined, _) => of(FindingCode::Quarantined),
        (Stage::Suppressed, _) => of(FindingCode::Dropped),
        (Stage::Waiting, _) => return None,
        (Stage::Expired, _) => {
            "Correct your application's `expires_at` or its clock, or end what delays the messages of {channel}."
        }
        (Stage::RequestFailed, Some(NotSent::Throttled)) => THROTTLED,
        (Stage::Refused, _) | (Stage::RequestFailed, Some(NotSent::Account)) => {
            of(FindingCode::Refusals)
        }
        (Stage::RequestFailed | Stage::InDoubt, _) => of(FindingCode::ProviderUnavailable),
    };
    let key = FindingKey {
        provider: reason.provider.clone(),
        ..incident.key.clone()
    };
    Some(fill(&key, sentence))
}

#[cfg(test)]
mod tests {
    use chrono::DateTime;
    use uuid::Uuid;

    use super::*;
    use nuncio_domain::health::Level;
    use nuncio_domain::health::incident::cause::Cause;

    const VERBS: &str = "Add Ask Block Change Check Correct Create End Find Fix Free Get Give Let Migrate Pause Point \
        Publish Put Raise Register Relax Remove Repair Repeat Replace Restore Resume Send Set Start Stop Wait";

    fn key(code: &str) -> FindingKey {
        FindingKey {
            code: code.to_owned(),
            provider: Some("twilio".into()),
            ..FindingKey::default()
        }
    }

    fn remedy(kind: CauseKind, destination: Option<&str>) -> Option<String> {
        remedy_for(Cause::new(kind), destination)
    }

    fn remedy_for(cause: Cause, destination: Option<&str>) -> Option<String> {
        let incident = Incident {
            cause: Some(cause),
            fault: Some(Fault::Route {
                provider: "twilio".into(),
                destination: destination.map(str::to_owned),
            }),
            ..Incident::new(
                Uuid::nil(),
                key("undelivered"),
                Level::Critical,
                DateTime::UNIX_EPOCH,
            )
        };
        of_incident(&incident)
    }

    #[test]
    fn every_finding_and_cause_has_one_imperative_sentence_that_is_safe_in_a_chat() {
        let codes = FindingCode::ALL.map(FindingCode::as_str);
        let codes = codes
            .into_iter()
            .chain([DATABASE_UNREACHABLE, HEALTH_UNKNOWN]);
        let of_causes = CauseKind::ALL
            .into_iter()
            .filter_map(|kind| Some((kind.as_str(), remedy(kind, None)?)));
        for (name, sentence) in codes
            .map(|code| (code, of_finding(&key(code))))
            .chain(of_causes)
        {
            let verb = sentence.split(' ').next().unwrap();
            assert!(
                VERBS.split(' ').any(|it| it == verb),
                "{name} lacks an imperative: {sentence:?}"
            );
            assert!(
                sentence.ends_with('.') && !sentence.contains(". "),
                "{name}: {sentence}"
            );
            assert!(
                !sentence.contains(['{', '&', '<', '>', '@']),
                "{name}: {sentence}"
            );
        }
    }

    #[test]
    fn the_vendors_code_comes_before_a_guess() {
        let with_code = "Correct what twilio means by error 42; if that is unclear,";
        for (kind, expected) in [
            (CauseKind::Undelivered, format!("{with_code} register")),
            (CauseKind::Credentials, format!("{with_code} replace")),
            (CauseKind::Credit, "Add credit".to_owned()),
        ] {
            let code = Some("42".to_owned());
            let sentence = remedy_for(Cause { kind, code }, Some("US")).unwrap();
            assert!(sentence.starts_with(&expected), "{sentence}");
        }
    }

    #[test]
    fn a_remedy_names_the_provider_and_fits_the_destination() {
        for (kind, destination, expected) in [
            (CauseKind::Credentials, None, "token or key of twilio"),
            (
                CauseKind::Undelivered,
                Some("gmail.com"),
                "ask twilio to have the block at `gmail.com`",
            ),
            (
                CauseKind::Undelivered,
                Some("FR"),
                "Register your sender in `FR`",
            ),
            (CauseKind::Undelivered, Some(OTHER), "Ask twilio to repair"),
        ] {
            let sentence = remedy(kind, destination).unwrap();
            assert!(sentence.contains(expected), "{sentence}");
        }
        assert!(of_finding(&key("long_pause")).contains("on the channel,"));
    }
}
