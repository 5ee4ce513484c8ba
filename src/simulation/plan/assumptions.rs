//! The assumptions behind the numbers. They are printed with every decision, and are part of its JSON.

use super::decision::MILLION;
use super::predict::predict;
use super::situation::Situation;
use super::text::count;
use nuncio_config::describe_times;
use nuncio_domain::duration::format_duration;
use nuncio_domain::evidence::capability::{Capability, Lookup};
use nuncio_domain::evidence::controls::AbsenceTrust;
use nuncio_domain::policy::Policy;
use nuncio_domain::send::resends::ResendSchedule;

const GENERAL: [&str; 8] = [
    "Losses are independent and rates constant. An outage longer than the provider's window or \
     its log's retention is worse than this; so is one that takes the workers with it.",
    "The rates contain only failures that leave it open whether the message was sent. Others, such \
     as a refused connection, are retried under both policies and cost nothing here.",
    "If a message is in doubt, both policies first repeat the request while the provider remembers \
     the key, then search its log after the settle time, and send again if an exact log proves that \
     nothing was sent. A log that misses messages is --late-log.",
    "If it is still in doubt, at-most-once parks it, and at-least-once sends it again under a new \
     key and counts a possible duplicate. Both park it if a fuzzy log shows several matches, or if \
     no attempts or possible duplicates (--max-possible-duplicates) are left.",
    "An operator closes each parked message without sending it again. That costs their time and, if \
     the message was lost, its price. If operators resend some, at-most-once is cheaper than shown.",
    "A worker that dies while sending leaves a lost request if it died before the request, and a \
     lost response if after it (--crash-after-send).",
    "Delivery receipts are left out. With them, fewer messages are parked or doubled.",
    "Only the first provider is used. In an outage, a spare prevents most losses, but cannot \
     deduplicate a resend.",
];

/// A sentence or two each, starting with those that depend on the channel.
pub(super) fn describe_assumptions(situation: &Situation) -> Vec<String> {
    let deadline = situation.deadline().map(format_duration).map(|deadline| {
        format!(
            "At-least-once resends after {deadline} in doubt, unless a replay is safe. A log is assumed to show \
             a sent message by then. Each one that it shows later is doubled. Delay has no price here: if the \
             policies cost the same, keep at-least-once for urgent messages such as login codes."
        )
    });
    let expiry = match situation.expires_after.map(format_duration) {
        Some(lifetime) => {
            format!("A message expires if one attempt stays in doubt for {lifetime}.")
        }
        None => "No message expires while it is in doubt (--expires-after).".to_owned(),
    };
    [
        describe_traffic(situation),
        deadline,
        describe_schedule(situation),
        describe_quick_resend(situation),
        Some(expiry),
    ]
    .into_iter()
    .flatten()
    .chain(GENERAL.map(str::to_owned))
    .collect()
}

fn describe_schedule(situation: &Situation) -> Option<String> {
    let resends = Some(situation.resends()).filter(|it| !it.again_at.is_empty())?;
    let schedule = ResendSchedule {
        resends: &resends,
        capability: Capability {
            dedupe: situation.dedupe,
            look_up: situation.lookup,
            ..Capability::NONE
        },
        lifetime: situation.expires_after,
    };
    let times = describe_times(&schedule, situation.tries.saturating_sub(1).max(1));
    Some(format!(
        "The channel's resends come {times} (resend.again_at)."
    ))
}

/// What changes if doubts come from error responses, which the loss rates do not tell from timeouts.
fn describe_quick_resend(situation: &Situation) -> Option<String> {
    let after = format_duration(situation.resend_after_error?);
    let without_evidence = Situation {
        lookup: Lookup::None,
        max_possible_duplicates: situation.max_resends(),
        ..*situation
    };
    let doubled = predict(MILLION, Policy::AtLeastOnce, &without_evidence).duplicates;
    Some(format!(
        "Each doubt counts as a timeout. After an error response such as a 502, at-least-once adds a resend after \
         {after} (resend.after_error). If every doubt is of that kind, and no log shows a message so soon, it doubles \
         {} per million.",
        count(doubled.mean)
    ))
}

/// What changes without later messages, if the log needs them to prove absence.
fn describe_traffic(situation: &Situation) -> Option<String> {
    let rule = if situation.resends_absent && situation.lookup.is_by_recipient() {
        "with resend_absent, even at-most-once resends what the log lacks, once, if"
    } else if situation.lookup.proves_absence() && situation.trust_absence == AbsenceTrust::Checked
    {
        "\"not found\" is proof only once"
    } else {
        return None;
    };
    let quiet = Situation {
        is_quiet: true,
        ..*situation
    };
    let [once, again] = Policy::ALL.map(|policy| predict(MILLION, policy, &quiet));
    Some(format!(
        "Traffic is steady: {rule} the log shows a later message. On a quiet account, \
         at-most-once parks {} and loses {} per million, and at-least-once resends {} in doubt.",
        count(once.parked.mean),
        count(once.lost.mean),
        count(again.possible_duplicates.mean)
    ))
}
