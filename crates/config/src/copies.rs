//! The worst-case number of copies that a recipient can get, for `nuncio check`.

use std::time::Duration;

use super::types::Channel;
use nuncio_domain::duration::format_duration;
use nuncio_domain::evidence::capability::Capability;
use nuncio_domain::evidence::controls::AbsenceTrust;
use nuncio_domain::policy::Policy;
use nuncio_domain::send::resends::ResendSchedule;
use nuncio_provider::Provider;

/// The maximum number of copies of one notification, not counting manual resends or a log that misleads.
#[must_use]
pub fn max_copies(channel: &Channel) -> u32 {
    match channel.policy {
        Policy::AtMostOnce => 1,
        Policy::AtLeastOnce => (max_resends(channel) + 1).min(channel.max_sends),
    }
}

fn max_resends(channel: &Channel) -> u32 {
    let resends_absent = channel.providers.iter().any(|it| it.resends_absent());
    channel.resends.max_total() + u32::from(resends_absent && channel.resends.is_absent_extra)
}

/// Describes the worst case, each provider that usually does better, and each log that could make it worse.
#[must_use]
pub fn describe_copies(channel: &Channel) -> Vec<String> {
    let mut heading = "worst case";
    let mut risks = Vec::new();
    for provider in &channel.providers {
        let risk = describe_log_risk(provider, channel.max_sends);
        if risk.is_some() && provider.trust_absence != AbsenceTrust::Never {
            heading = "worst case with an accurate log";
        }
        risks.extend(risk);
        if provider.resends_absent()
            && channel.policy == Policy::AtMostOnce
            && channel.max_sends > 1
        {
            heading = "worst case with an accurate log";
            risks.push(format!(
                "{} has resend_absent = true: what its log lacks is resent once, which is a second copy, counted, if \
                 the log has delayed only that record",
                provider.name
            ));
        }
    }
    [describe_counted_copies(channel, heading), risks].concat()
}

/// What a wrong "not found" can cause.
fn describe_log_risk(provider: &Provider, max_sends: u32) -> Option<String> {
    let (name, trust) = (&provider.name, provider.trust_absence);
    let copies = format!("up to {max_sends} copies, uncounted, if its log");
    let risk = match trust {
        AbsenceTrust::Checked => format!("{copies} shows newer messages before older ones"),
        AbsenceTrust::Always => format!("{copies} lags beyond settle, as it may in an incident"),
        AbsenceTrust::Never => {
            "its log causes no copy, and the policy decides every lost request".into()
        }
    };
    let applies = max_sends > 1 && provider.adapter.capability().look_up.proves_absence();
    applies.then(|| format!("{name} has trust_absence = \"{trust}\": {risk}"))
}

fn describe_counted_copies(channel: &Channel, heading: &str) -> Vec<String> {
    let max = max_copies(channel);
    if max == 1 {
        return vec![format!(
            "{heading}: one copy of a notification per recipient"
        )];
    }
    let because = if max > max_resends(channel) {
        format!("the first, and {} sent while in doubt", max - 1)
    } else {
        "limited by max_sends".to_owned()
    };
    let mut lines = vec![format!(
        "{heading}: {max} copies of a notification per recipient ({because})"
    )];
    let deadline = channel.resends.deadline(channel.expires_after);
    let providers = channel.providers.iter();
    lines.extend(providers.filter_map(|provider| describe_fewer_copies(provider, deadline)));
    if let Some(deadline) = deadline.map(format_duration) {
        let condition = if channel.providers.len() > 1 {
            "perhaps to another provider, which cannot deduplicate it"
        } else {
            "unless a replay is safe"
        };
        lines.push(format!(
            "after about {deadline} in doubt, a counted copy is sent, {condition}"
        ));
    }
    lines.extend(channel.resends.after_error.map(|after| {
        format!(
            "after an error response, one more resend comes first, after {}",
            format_duration(after)
        )
    }));
    lines.extend(channel.providers.iter().map(|provider| {
        let schedule = ResendSchedule {
            resends: &channel.resends,
            capability: provider.adapter.capability(),
            lifetime: channel.expires_after,
        };
        format!(
            "resends with {}: {}",
            provider.name,
            describe_times(&schedule, max - 1)
        )
    }));
    if max_resends(channel) > channel.resends.max_total() {
        lines.push("resend_absent can add one resend, unless the message expires before the log has settled".into());
    }
    lines
}

/// The times of the first `max` resends, such as "after 1m, 3m, 15m, 90m in doubt".
#[must_use]
pub fn describe_times(schedule: &ResendSchedule<'_>, max: u32) -> String {
    const MAX_SHOWN: usize = 10;
    let mut times = schedule.times();
    times.truncate(max as usize);
    let rounded = |time: &Duration| match time.as_secs() {
        0 => format_duration(*time),
        seconds => format_duration(Duration::from_secs(seconds)),
    };
    let mut shown = Vec::from_iter(times.iter().take(MAX_SHOWN).map(rounded));
    shown.extend((times.len() > MAX_SHOWN).then(|| "and so on".to_owned()));
    let replays = schedule
        .capability
        .dedupe
        .window()
        .map_or("", |_| ", unless a replay is safe");
    format!("after {} in doubt{replays}", shown.join(", "))
}

/// Why a provider's doubts are usually settled without a resend.
fn describe_fewer_copies(provider: &Provider, deadline: Option<Duration>) -> Option<String> {
    let Capability {
        dedupe, look_up, ..
    } = provider.adapter.capability();
    let repeats = dedupe
        .window()
        .map(|window| format!("it deduplicates requests for {}", format_duration(window)));
    let (settle, _) = look_up.times().unwrap_or_default();
    let is_in_time = deadline.is_none_or(|deadline| settle < deadline);
    let log =
        (look_up.proves_absence() && is_in_time && provider.trust_absence != AbsenceTrust::Never)
            .then(|| "its log proves what was not sent".to_owned());
    let why: Vec<String> = repeats.into_iter().chain(log).collect();
    let name = &provider.name;
    (!why.is_empty()).then(|| format!("usually one with {name}: {}", why.join(", and ")))
}
