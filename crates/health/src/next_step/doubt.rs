//! The wording of the next step for notifications in doubt. It fits one notification as well as many.

use chrono::{DateTime, Utc};
use uuid::Uuid;

use super::outlooks::{GapLogs, RowOutlook};
use super::{NextStep, StepKind};
use crate::findings::definition;
use crate::step::{Condition, PhaseFilter, Step};
use nuncio_domain::evidence::outlook::Outlook;
use nuncio_domain::health::FindingCode;
use nuncio_domain::health::alert::plain_name;
use nuncio_ledger::query::row::Row;

use nuncio_output::rich_text::{RichText, text};

const DECIDE_MANY: &str = "runbook.md#task-messages-are-stuck-in-sending";

const AFTER_GAP: &str = "runbook.md#task-the-ledger-was-restored";

/// The step for a row and the others at its provider: those of the `incident`, or else of its channel.
pub(super) fn step(found: &RowOutlook, incident: Option<Uuid>) -> NextStep {
    let (outlook, row) = (found.outlook, &found.row);
    let provider = plain_name(&row.provider);
    let scope = match incident {
        Some(id) => Condition::Incident(id, None),
        None => Condition::Channel(plain_name(&row.channel)),
    };
    let selection = vec![scope, Condition::Provider(provider.clone())];
    let resolve = |from_file| {
        Some(Step::DecideFromLog {
            selection: selection.clone(),
            from_file,
        })
    };
    let mut in_doubt = selection.clone();
    in_doubt.push(Condition::Phase(PhaseFilter::SendingOrParked));
    let filter = in_doubt.iter().map(Condition::field).collect();
    let list = Some(Step::List(in_doubt));
    let (kind, command, runbook) = match outlook {
        Outlook::SettledLog
        | Outlook::UnprovenLog { .. }
        | Outlook::UnsettledLog(_)
        | Outlook::Restored
            if found.gap.is_some() && row.possible_duplicates == 0 =>
        {
            (StepKind::Gap, Some(Step::SendRest), AFTER_GAP)
        }
        Outlook::SettledLog | Outlook::UnprovenLog { .. } | Outlook::UnsettledLog(_) => {
            (StepKind::Log, resolve(false), DECIDE_MANY)
        }
        Outlook::Export => (StepKind::Review, resolve(true), DECIDE_MANY),
        Outlook::Restored => (StepKind::Review, Some(Step::PreviewGap), AFTER_GAP),
        Outlook::UnknownChannel => (
            StepKind::Review,
            list,
            definition(FindingCode::NotConfigured).runbook,
        ),
        Outlook::Unclassified => (
            StepKind::Review,
            list,
            "runbook.md#task-no-rule-matches-a-response",
        ),
        Outlook::Replaced => (
            StepKind::Review,
            Some(Step::Explain(row.id)),
            "runbook.md#task-a-message-is-parked",
        ),
        Outlook::NotResendable => (
            StepKind::Review,
            list,
            "runbook.md#task-a-message-is-parked",
        ),
        Outlook::NoResolver => (
            StepKind::Review,
            Some(Step::Workers),
            "runbook.md#task-the-resolver-is-stalled",
        ),
        Outlook::Paused
        | Outlook::SenderQueue
        | Outlook::ClosedWindow(_)
        | Outlook::HeldResend(_)
        | Outlook::Resend(_)
        | Outlook::AutomaticLog { .. }
        | Outlook::Check(_) => (
            StepKind::Wait,
            None,
            "runbook.md#task-why-is-it-still-in-doubt",
        ),
    };
    let mut text = match &found.gap {
        Some(gap) if matches!(kind, StepKind::Gap | StepKind::Log) => {
            describe_gap(outlook, gap, row)
        }
        Some(gap) => describe(outlook, &join(&gap.providers), row),
        None => describe(outlook, &provider, row),
    };
    if kind == StepKind::Log || matches!(outlook, Outlook::Replaced | Outlook::AutomaticLog { .. })
    {
        text = text.then(explain_hold(found));
    }
    if (kind == StepKind::Log || outlook == Outlook::Export) && row.duplicates_maybe_sent() > 0 {
        text = text.then(" The preview skips what was resent before, and says how to include it.");
    }
    NextStep {
        example: None,
        kind,
        needs_operator: outlook.needs_operator(),
        text,
        command,
        resend: None,
        runbook,
        filter,
    }
}

/// Why `resend_absent` has not decided, in sentences that each begin with a space.
fn explain_hold(found: &RowOutlook) -> String {
    let hold = found.hold.iter().map(|hold| {
        let record = hold
            .record
            .as_deref()
            .map(|id| format!(" ({})", plain_name(id)));
        format!(
            " `resend_absent` has not resent, because {}{}.",
            hold.reason.describe(),
            record.unwrap_or_default()
        )
    });
    let obstacle = found
        .obstacle
        .filter(|_| found.outlook != Outlook::Replaced);
    hold.chain(obstacle.map(|it| format!(" `resend_absent` does not apply, because {it}.")))
        .collect()
}

fn join(providers: &[String]) -> String {
    Vec::from_iter(providers.iter().map(|it| plain_name(it))).join(" and ")
}

fn describe_gap(outlook: Outlook, gap: &GapLogs, row: &Row) -> RichText {
    let repeat = "Repeat the cancellations and opt-outs that the gap in the ledger has lost.";
    if outlook == Outlook::Restored {
        return text![format!(
            "{repeat} The providers' listings cannot prove that a message was not sent in the gap, so the preview says what \
             you can send as counted copies."
        )];
    }
    let mut text = text![format!(
        "{repeat} Then decide from the logs of {}: what one has is marked as sent, and what all lack is resent.",
        join(&gap.providers)
    )];
    if let Outlook::UnsettledLog(at) = outlook {
        text = text![
            text,
            " They will have settled at ",
            RichText::ago(at, row.now),
            "."
        ];
    } else if !gap.idle.is_empty() {
        text = text![
            text,
            format!(" No message has gone through {} since ", join(&gap.idle)),
            RichText::time(row.last_request_at.unwrap_or(row.now), row.now),
            ", the last moment at which a request may have been in flight, so nothing shows that the log is current. ",
            RichText::by_interface("`--proof-complete`", "“It lists every message”"),
            " confirms that it is: if it is behind, each resend is a duplicate."
        ];
    }
    text
}

fn describe(outlook: Outlook, provider: &str, row: &Row) -> RichText {
    let when = |at: DateTime<Utc>| {
        if at > row.now {
            text!["at ", RichText::ago(at, row.now)]
        } else {
            text!["shortly"]
        }
    };
    // After a crash, a request may have been in flight until its lease ended.
    let last_request = text![
        RichText::time(row.last_request_at.unwrap_or(row.now), row.now),
        ", the last moment at which the request may have been in flight"
    ];
    match outlook {
        Outlook::UnknownChannel => text![format!(
            "Use a configuration that has the channel {}, or add the channel again.",
            plain_name(&row.channel)
        )],
        Outlook::Restored => text![
            "Follow the runbook's task on restores. The ledger has a gap, and the providers' listings cannot prove that a message was not sent in it."
        ],
        Outlook::Unclassified => text![format!(
            "Add a rule for the response of {provider}, which nuncio cannot classify."
        )],
        Outlook::Replaced => {
            text!["Close what a newer message has replaced, or resend it if it is still wanted."]
        }
        Outlook::SenderQueue => text![format!(
            "Nothing: {provider} is still working through the sender's queue. Once a later message has left it, nuncio resends what the log lacks."
        )],
        Outlook::ClosedWindow(opens) => text![
            format!(
                "Nothing: the send window is closed. nuncio decides from {provider}'s log when it opens, "
            ),
            when(opens),
            "."
        ],
        Outlook::SettledLog => text![format!(
            "Decide from {provider}'s log: what it has is marked as sent, and what it lacks is resent."
        )],
        Outlook::UnprovenLog { is_automatic } => text![
            format!(
                "{provider}'s log cannot be proved current, because {provider} has accepted no message since "
            ),
            last_request,
            format!(". Send any message through {provider} with nuncio. "),
            if is_automatic {
                "It then decides from the log within 15 min, or you can do so at once."
            } else {
                "Then decide from the log."
            },
        ],
        Outlook::Export => text![format!(
            "Get an export of the log from {provider}, and decide from that. nuncio cannot find out by itself what was sent."
        )],
        Outlook::NotResendable => {
            text!["Close what must not be resent, or mark it as sent if you have proof."]
        }
        Outlook::UnsettledLog(at) => text![
            format!("Decide from {provider}'s log when it has settled, "),
            when(at),
            "."
        ],
        Outlook::NoResolver => text![
            "Start a process with the role `resolver`. None is running, so no doubt is being settled."
        ],
        Outlook::Paused => {
            text![
                "Nothing until the pause ends. nuncio then continues to settle the doubt, and may resend."
            ]
        }
        Outlook::HeldResend(until) => text![
            format!(
                "Nothing: {provider}'s API fails nuncio's test, so the resend is held until it responds again."
            ),
            until
                .map(|at| text![" At the latest, nuncio resends ", when(at), "."])
                .unwrap_or_default(),
        ],
        Outlook::Resend(at) => text![
            "Nothing: unless evidence comes first, nuncio resends ",
            when(at),
            ", and counts a possible duplicate."
        ],
        Outlook::AutomaticLog {
            at,
            has_later_acceptance,
        } => text![
            format!("Nothing: nuncio decides from {provider}'s log "),
            when(at),
            ", and resends what it lacks.",
            if has_later_acceptance {
                RichText::default()
            } else {
                text![
                    format!(
                        " To prove the log current, {provider} must first accept a message after "
                    ),
                    last_request,
                    "."
                ]
            },
        ],
        Outlook::Check(at) => text!["Nothing: nuncio looks for evidence again ", when(at), "."],
    }
}
