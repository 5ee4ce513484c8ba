//! Describes provider capabilities and their effect under each policy, for `nuncio providers` and `nuncio check`.

use serde::Serialize;

use super::service::Service;
use nuncio_domain::evidence::capability::{Capability, Dedupe, Lookup, ReceiptSupport};
use nuncio_domain::message::notification::Kind;
use nuncio_domain::policy::Policy;

use nuncio_domain::duration::format_duration;

/// The column names of [`row`].
pub const HEADER: [&str; 7] = [
    "kind",
    "sends",
    "repeated key",
    "log",
    "\"not found\" is",
    "receipts",
    "in doubt",
];

/// One entry of `nuncio providers --json`.
#[derive(Serialize)]
pub struct ServiceSummary {
    kind: String,
    sends: &'static [Kind],
    same_key_again: String,
    log: String,
    not_there_is: String,
    receipts: String,
    in_doubt: String,
    remark: &'static str,
}

/// Describes a service, one cell per column of [`HEADER`].
#[must_use]
pub fn row(service: &Service) -> [String; 7] {
    let sends: Vec<_> = service.carries.iter().map(|kind| kind.as_str()).collect();
    let promised = |description: fn(&Capability) -> String| {
        service
            .capability
            .as_ref()
            .map_or_else(|| "as configured".to_owned(), description)
    };
    [
        service.name.to_owned(),
        sends.join(", "),
        promised(|capability| describe_dedupe(capability.dedupe)),
        promised(|capability| describe_lookup(capability.look_up)),
        promised(|capability| describe_absence(capability.look_up)),
        promised(|capability| describe_receipts(capability.receipts)),
        promised(describe_in_doubt),
    ]
}

fn describe_absence(look_up: Lookup) -> String {
    match look_up {
        Lookup::None => "never known",
        Lookup::ByReference { .. } => "proof",
        Lookup::ByRecipient { .. } => "a hint",
    }
    .to_owned()
}

impl From<&Service> for ServiceSummary {
    fn from(service: &Service) -> Self {
        let [
            kind,
            _,
            same_key_again,
            log,
            not_there_is,
            receipts,
            in_doubt,
        ] = row(service);
        Self {
            kind,
            sends: service.carries,
            same_key_again,
            log,
            not_there_is,
            receipts,
            in_doubt,
            remark: service.remark,
        }
    }
}

/// Two lines: the capability, and what happens to a message in doubt.
#[must_use]
pub fn describe_capability(
    capability: &Capability,
    policy: Policy,
    resends_absent: bool,
) -> Vec<String> {
    let left = match policy {
        Policy::AtMostOnce if resends_absent => {
            "parks it until the provider's log or an operator decides"
        }
        Policy::AtMostOnce => "parks it for an operator",
        Policy::AtLeastOnce => "resends it and counts a possible duplicate",
    };
    let promised = [
        describe_dedupe(capability.dedupe),
        describe_lookup(capability.look_up),
        describe_receipts(capability.receipts),
    ];
    let in_doubt = match settlement_steps(capability).join(", then ") {
        none if none.is_empty() => format!("{policy} {left}"),
        ways => format!("{ways}, then {policy} {left}"),
    };
    vec![promised.join(", "), format!("in doubt: {in_doubt}")]
}

/// Describes the evidence that is available without repeating the request.
#[must_use]
pub fn describe_evidence(capability: &Capability) -> String {
    let (log, receipts) = (
        describe_lookup(capability.look_up),
        describe_receipts(capability.receipts),
    );
    format!("{log}, {receipts}")
}

fn describe_dedupe(dedupe: Dedupe) -> String {
    match dedupe {
        Dedupe::None => "no dedupe".into(),
        Dedupe::Replay { window } => format!("replay for {}", format_duration(window)),
        Dedupe::Tombstone { window } => format!("tombstone for {}", format_duration(window)),
        Dedupe::ClientId { window } => {
            format!("our own message id for {}", format_duration(window))
        }
    }
}

fn describe_lookup(look_up: Lookup) -> String {
    let (name, settle, retention) = match look_up {
        Lookup::None => return "no lookup".into(),
        Lookup::ByReference { settle, retention } => ("exact", settle, retention),
        Lookup::ByRecipient { settle, retention } => ("fuzzy", settle, retention),
    };
    format!(
        "{name} lookup (settle {}, kept {})",
        format_duration(settle),
        format_duration(retention)
    )
}

fn describe_receipts(receipts: ReceiptSupport) -> String {
    match receipts {
        ReceiptSupport::None => "no receipts".into(),
        ReceiptSupport::ById => "receipts by its own id".into(),
        ReceiptSupport::ByReference { within } => {
            format!("receipts within {}", format_duration(within))
        }
    }
}

fn describe_in_doubt(capability: &Capability) -> String {
    match settlement_steps(capability).join(", then ") {
        none if none.is_empty() => "needs a log file, or a configured lookup".to_owned(),
        ways => ways,
    }
}

/// The resolver's steps to settle a doubt, in order. After them the channel's policy decides.
#[must_use]
pub fn settlement_steps(capability: &Capability) -> Vec<&'static str> {
    let mut steps = Vec::new();
    if capability.dedupe != Dedupe::None {
        steps.push("replays");
    }
    if capability.look_up != Lookup::None {
        steps.push("looks up");
    }
    if matches!(capability.receipts, ReceiptSupport::ByReference { .. }) {
        steps.push("waits for a receipt");
    }
    steps
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::SERVICES;

    #[test]
    fn the_providers_page_has_the_current_table() {
        let page = nuncio_test_files::read("docs/reference/providers.md");
        let line = |cells: [String; 7]| format!("| {} |\n", cells.join(" | "));
        let mut expected = line(HEADER.map(str::to_owned)) + "|---|---|---|---|---|---|---|\n";
        for (name, service) in SERVICES {
            let mut cells = row(service);
            cells[0] = format!("`{name}`");
            expected += &line(cells);
        }
        assert!(
            page.contains(&expected),
            "docs/reference/providers.md should have:\n\n{expected}"
        );
    }

    #[test]
    fn the_page_on_adding_a_provider_shows_one_that_compiles() {
        let page = nuncio_test_files::read("docs/internals/adding-a-provider.md");
        let example = include_str!("adapters/pigeon.rs");
        assert!(page.contains(&format!("```rust\n{example}```\n")));
        assert_eq!(crate::adapters::pigeon::SERVICE.name, "pigeon");
    }
}
