//! Interprets the status words in an export. Pure.

use std::collections::BTreeMap;

use nuncio_domain::evidence::matching::plain;

/// The status of a message in an export.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum ExportStatus {
    /// The provider has it, so it was sent; it may not have arrived yet.
    Accepted,
    /// It did not arrive, or was never sent.
    Failed,
    Arrived,
}

const ARRIVED: [&str; 27] = [
    "delivered",
    "delivrd",
    "delivered to handset",
    "delivered to operator",
    "delivered to recipient",
    "received",
    "read",
    "seen",
    "opened",
    "open",
    "clicked",
    "click",
    "complained",
    "unsubscribed",
    "success",
    "successful",
    "succeeded",
    "ok",
    "complete",
    "completed",
    "arrived",
    "zugestellt",
    "empfangen",
    "angekommen",
    "gelesen",
    "entregado",
    "livré",
];

const ACCEPTED: [&str; 37] = [
    "sent",
    "accepted",
    "acceptd",
    "submitted",
    "queued",
    "sending",
    "scheduled",
    "pending",
    "pending enroute",
    "pending accepted",
    "pending waiting delivery",
    "enroute",
    "en route",
    "in transit",
    "buffered",
    "processed",
    "processing",
    "dispatched",
    "forwarded",
    "deferred",
    "delayed",
    "in progress",
    "delivering",
    "message sent",
    "sent to carrier",
    "sent to operator",
    "sent to network",
    "gesendet",
    "versendet",
    "versandt",
    "verschickt",
    "angenommen",
    "übermittelt",
    "in zustellung",
    "enviado",
    "envoyé",
    "inviato",
];

const FAILED: [&str; 41] = [
    "failed",
    "failure",
    "fail",
    "error",
    "undelivered",
    "undeliv",
    "undeliverable",
    "rejected",
    "rejectd",
    "reject",
    "refused",
    "denied",
    "canceled",
    "cancelled",
    "expired",
    "blocked",
    "bounced",
    "bounce",
    "dropped",
    "discarded",
    "deleted",
    "invalid",
    "unsent",
    "unsuccessful",
    "fehlgeschlagen",
    "fehler",
    "abgelehnt",
    "abgebrochen",
    "abgelaufen",
    "verworfen",
    "gesperrt",
    "ungültig",
    "unzustellbar",
    "storniert",
    "gelöscht",
    "suppressed",
    "skipped",
    "filtered",
    "échec",
    "fallido",
    "rifiutato",
];

/// Negations, as in "not delivered" and "nicht zugestellt". "No report" negates no status.
const NOT: [&str; 5] = ["not", "nicht", "non", "never", "no"];

/// These make a failure ambiguous: after a "soft bounce" some providers retry and others do not.
const TRANSIENT: [&str; 7] = [
    "temporary",
    "temporarily",
    "temp",
    "soft",
    "transient",
    "retry",
    "retrying",
];

/// Status words that the operator has defined.
pub(crate) type StatusDefinitions = BTreeMap<String, ExportStatus>;

/// Parses `WORD=sent` or `WORD=failed`.
pub fn parse_status_definition(text: &str) -> Result<(String, ExportStatus), String> {
    let known = |(word, means): (&str, &str)| {
        let status = match means.trim().to_lowercase().as_str() {
            "sent" | "accepted" => ExportStatus::Accepted,
            "delivered" | "arrived" => ExportStatus::Arrived,
            "failed" | "not-sent" => ExportStatus::Failed,
            _ => return None,
        };
        Some((plain(word), status))
    };
    let read = text.rsplit_once('=').and_then(known);
    read.ok_or_else(|| "expected WORD=sent or WORD=failed".to_owned())
}

/// The meaning of a status text; `None` if it is unknown.
pub(crate) fn parse_status(text: &str, defined: &StatusDefinitions) -> Option<ExportStatus> {
    let text = plain(text);
    if let Some(status) = defined.get(&text) {
        return Some(*status);
    }
    let is_in = |list: &[&str], word: &str| list.contains(&word);
    let is_sent = |word: &str| is_in(&ARRIVED, word) || is_in(&ACCEPTED, word);
    let is_denied = text
        .split_once(' ')
        .is_some_and(|(not, word)| is_in(&NOT, not) && is_sent(word));
    let is_negated = text.split(' ').next().is_some_and(|word| is_in(&NOT, word));
    if (is_negated && !is_denied) || text.split(' ').any(|word| is_in(&TRANSIENT, word)) {
        return None;
    }
    // A failure word counts in any position: "delivery failed", "undeliverable not delivered".
    if is_denied || text.split(' ').any(|part| is_in(&FAILED, part)) {
        return Some(ExportStatus::Failed);
    }
    match () {
        () if is_in(&ARRIVED, &text) => Some(ExportStatus::Arrived),
        () if is_in(&ACCEPTED, &text) => Some(ExportStatus::Accepted),
        () => None,
    }
}

/// Whether a cell is a status word and nothing else, unlike the text "Your payment failed".
pub(super) fn is_status_word(text: &str, defined: &StatusDefinitions) -> bool {
    let text = plain(text);
    let word = text
        .split_once(' ')
        .filter(|(not, _)| NOT.contains(not))
        .map_or(&*text, |(_, word)| word);
    [&ARRIVED[..], &ACCEPTED, &FAILED]
        .iter()
        .any(|list| list.contains(&word))
        || (defined.contains_key(&text) && text.contains(char::is_alphabetic))
}

/// Whether a heading names a status column.
pub(super) fn is_status_heading(name: &str) -> bool {
    // Details in a flattened object, such as `delivery-status.message`.
    if name.contains("-status.") {
        return false;
    }
    let name = plain(name);
    if ["event", "event type", "eventtype", "last event", "ereignis"].contains(&&*name) {
        return true;
    }
    let is_in = |part: &str| {
        let names = [
            "state", "result", "zustand", "ergebnis", "statut", "estado", "stato", "dlr", "outcome",
        ];
        part.ends_with("status") || names.contains(&part)
    };
    let has = |part: &str| name.split(' ').any(|word| word == part);
    // Excludes a status's code, time and reason.
    name.split(' ').any(is_in)
        && !["code", "id", "date", "time", "at", "reason"]
            .into_iter()
            .any(has)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_negated_status_is_not_proof() {
        let none = StatusDefinitions::new();
        for (word, means) in [
            ("delivered", Some(ExportStatus::Arrived)),
            ("DELIVERED_TO_HANDSET", Some(ExportStatus::Arrived)),
            (" Zugestellt ", Some(ExportStatus::Arrived)),
            ("sent", Some(ExportStatus::Accepted)),
            ("PENDING_ENROUTE", Some(ExportStatus::Accepted)),
            ("undelivered", Some(ExportStatus::Failed)),
            ("UNDELIVERABLE_NOT_DELIVERED", Some(ExportStatus::Failed)),
            ("not delivered", Some(ExportStatus::Failed)),
            ("Nicht zugestellt", Some(ExportStatus::Failed)),
            ("Delivery failed", Some(ExportStatus::Failed)),
            ("REJECTED_NETWORK", Some(ExportStatus::Failed)),
            ("sent, failed", Some(ExportStatus::Failed)),
            ("unknown", None),
            ("no error", None),
            ("soft bounce", None),
            ("no report", None),
            ("not yet delivered", None),
            ("4", None),
            ("outbound-api", None),
        ] {
            assert_eq!(parse_status(word, &none), means, "{word}");
        }
        let defined =
            StatusDefinitions::from([parse_status_definition("unknown=sent").expect("a meaning")]);
        assert_eq!(
            parse_status("Unknown", &defined),
            Some(ExportStatus::Accepted)
        );
        assert!(
            parse_status_definition("unknown").is_err()
                && parse_status_definition("x=maybe").is_err()
        );
    }

    #[test]
    fn a_column_of_codes_or_times_is_not_a_status_column() {
        for name in [
            "Status",
            "Message Status",
            "delivery_state",
            "Zustellstatus",
            "DLR",
        ] {
            assert!(is_status_heading(name), "{name}");
        }
        assert!(
            !is_status_heading("status_code")
                && !is_status_heading("Status Date")
                && !is_status_heading("To")
        );
    }
}
