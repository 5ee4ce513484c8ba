//! The finding about messages that were refused over HTTP and SMTP, and recipients that were dropped from a list.
//!
//! The warning appears when a channel's refusals of the last day reach both a share of its messages and a minimum: 10 %
//! and 5 for invalid recipients, and 1 % and 3 for any other reason. One entry that a rule dropped from a list is
//! enough. A refusal counts only if it is permanent, and the caller was allowed to use the channel.

use super::findings::HealthFinding;
use nuncio_domain::health::FindingCode;
use nuncio_domain::health::balance::has_too_many_refusals;
use nuncio_ledger::traffic::intake_refusals::{
    ABANDONED_RECIPIENTS, ChannelRefusals, DROPPED_RECIPIENTS,
};
use nuncio_output::format::number;

pub(super) fn finding(refusals: &ChannelRefusals) -> Option<HealthFinding> {
    let (channel, count) = (&refusals.channel, refusals.refused());
    let total = count + refusals.accepted;
    // Their message was accepted, so nothing else tells the producer of a queue.
    let has_dropped = refusals
        .reasons
        .iter()
        .any(|(reason, _)| reason == DROPPED_RECIPIENTS);
    if !has_dropped && !has_too_many_refusals(&refusals.reasons, refusals.accepted) {
        return None;
    }
    let reasons = refusals.reasons.iter();
    let reasons = Vec::from_iter(reasons.map(|(reason, n)| format!("{} {reason}", number(*n))));
    let caveat = if refusals
        .reasons
        .iter()
        .any(|(reason, _)| reason == ABANDONED_RECIPIENTS)
    {
        " Abandoned recipients exceeded the limit of one SMTP transaction; the client may have retried them on another connection."
    } else {
        ""
    };
    let (how, log_line) = match (has_dropped, reasons.len()) {
        (false, _) => ("refused over HTTP or SMTP", "\"refused at intake\""),
        (true, 1) => ("dropped from a list as invalid", "\"dropped recipients\""),
        (true, _) => (
            "refused or dropped from a list,",
            "\"refused at intake\" and \"dropped recipients\"",
        ),
    };
    let text = [
        format!("{} refused at intake on {channel}", number(count)),
        format!(
            "Of {} recent messages, these were {how} and not stored: {}.{caveat} Search the log of the intake processes for {log_line}.",
            number(total),
            reasons.join(", ")
        ),
        "nuncio workers".to_owned(),
    ];
    let finding = HealthFinding::new(FindingCode::IntakeRefused, text);
    Some(HealthFinding {
        cause: refusals.reasons.first().map(|(reason, _)| reason.clone()),
        since: Some(refusals.since),
        total,
        ..finding.on_channel(channel, count)
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn invalid_recipients_are_reported_from_five_and_ten_percent() {
        for (invalid, accepted, is_reported) in [(4, 0, false), (5, 43, true), (5, 44, false)] {
            let reasons = [("bad_recipient".into(), invalid), ("bad_key".into(), 2)];
            assert_eq!(has_too_many_refusals(&reasons, accepted), is_reported);
        }
    }

    #[test]
    fn refusals_are_reported_from_three_and_one_percent() {
        for (too_large, accepted, is_reported) in [
            (1, 0, false),
            (2, 0, true),
            (2, 297, true),
            (2, 298, false),
            (9_999, 990_000, true),
            (9_998, 990_000, false),
        ] {
            let refusals = ChannelRefusals {
                channel: "mail".to_owned(),
                reasons: vec![("too_large".into(), too_large), ("bad_key".into(), 1)],
                accepted,
                since: chrono::DateTime::UNIX_EPOCH,
            };
            assert_eq!(finding(&refusals).is_some(), is_reported, "{refusals:?}");
        }
    }
}
