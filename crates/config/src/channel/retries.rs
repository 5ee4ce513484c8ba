//! A channel's `retry` and `resend`.

use std::time::Duration;

use toml_span::value::ValueInner;

use nuncio_domain::duration::format_duration;
use nuncio_domain::policy::Policy;
use nuncio_domain::send::resends::{ResendTimes, Resends};
use nuncio_domain::send::schedule::Schedule;
use nuncio_toml::Section;
use nuncio_toml::values::{boolean, duration, integer, one_or_more};

pub(super) fn schedule(section: &mut Section<'_, '_>, policy: Option<Policy>) -> Schedule {
    let mut schedule = Schedule::DEFAULT;
    if policy == Some(Policy::AtLeastOnce) {
        schedule.longest_refused = Schedule::LONGEST_REFUSED;
    }
    let Some(mut retry) = section.section("retry") else {
        return schedule;
    };
    let first = retry.optional("first", duration);
    let longest = retry.optional("longest", duration);
    let max_retry_after = retry.optional("longest_asked", duration);
    schedule.first = first.unwrap_or(schedule.first);
    schedule.longest = longest.unwrap_or(schedule.longest.max(schedule.first));
    schedule.longest_refused = longest.unwrap_or(schedule.longest_refused.max(schedule.first));
    schedule.max_retry_after = max_retry_after.unwrap_or(schedule.max_retry_after);
    if schedule.longest < schedule.first {
        retry.error("longest", "must not be shorter than retry.first");
    }
    retry.finish();
    schedule
}

pub(super) fn latest_only(section: &mut Section<'_, '_>, expires: bool) -> bool {
    let is_on = section.optional("latest_only", boolean).unwrap_or_default();
    if is_on && !expires {
        section.error(
            "latest_only",
            "needs `expires_after`: it drops older messages, which suits only short-lived ones such as login codes",
        );
    }
    is_on
}

pub(super) fn resends(
    section: &mut Section<'_, '_>,
    policy: Option<Policy>,
    max_sends: Option<u32>,
    expires_after: Option<Duration>,
) -> Resends {
    let mut resends = Resends::DEFAULT;
    let max = section.optional("max_possible_duplicates", integer(0..=1000));
    resends.max = max.unwrap_or(resends.max);
    let Some(mut pauses) = section.section("resend") else {
        return resends;
    };
    let first = pauses.optional("first", duration);
    let longest = pauses.optional("longest", duration);
    resends.first = first.unwrap_or(resends.first);
    resends.longest = longest.unwrap_or(resends.longest.max(resends.first));
    if resends.longest < resends.first {
        pauses.error("longest", "must not be shorter than resend.first");
    }
    resends.within = pauses.optional("within", duration);
    resends.after_error = pauses.optional("after_error", duration);
    if resends.within.is_some() && resends.after_error >= resends.within {
        pauses.error(
            "after_error",
            "must be shorter than resend.within, which would resend first",
        );
    }
    if let Some(times) = pauses.optional("again_at", resend_times) {
        (resends.again_at, resends.max) = (times, 1 + times.len() as u32);
        resends.is_absent_extra = max.is_none();
        if policy != Some(Policy::AtMostOnce)
            && resends.within.is_none_or(|within| within >= times[0])
        {
            let within = resends.within.map_or("not set".to_owned(), format_duration);
            pauses.error(
                "again_at",
                format!("needs a shorter resend.within for the first resend, and that is {within}"),
            );
        }
        if max.is_some_and(|max| max != resends.max) {
            pauses.error(
                "again_at",
                format!(
                    "already sets the number of resends to {}: remove max_possible_duplicates",
                    resends.max
                ),
            );
        }
    }
    resends.undelivered = pauses.optional("undelivered", boolean).unwrap_or_default();
    resends.undelivered_after = pauses.optional("undelivered_after", duration);
    if expires_after.is_some() && resends.undelivered_after >= expires_after {
        pauses.error(
            "undelivered_after",
            "must be shorter than `expires_after`, since an expired message is never resent",
        );
    }
    refuse_latest_only(&mut pauses);
    let obstacle = if policy == Some(Policy::AtMostOnce) {
        Some("policy = \"at-most-once\"")
    } else if resends.max == 0 {
        Some("max_possible_duplicates = 0")
    } else {
        (max_sends == Some(1)).then_some("max_sends = 1")
    };
    for (key, is_set) in [
        ("within", resends.within.is_some()),
        ("again_at", !resends.again_at.is_empty()),
        ("after_error", resends.after_error.is_some()),
        ("undelivered", resends.undelivered),
        ("undelivered_after", resends.undelivered_after.is_some()),
    ] {
        if is_set && let Some(setting) = obstacle {
            let remedy = "change that, or remove this key";
            pauses.error(
                key,
                format!("a channel with {setting} never resends in doubt: {remedy}"),
            );
        }
    }
    pauses.finish();
    resends
}

/// `resend.latest_only` is no synonym of the channel's `latest_only`, which drops more messages.
fn refuse_latest_only(resend: &mut Section<'_, '_>) {
    let Some(value) = resend.peek("latest_only") else {
        return;
    };
    let advice = if value.as_bool() == Some(false) {
        "set `latest_only = false` on the channel instead"
    } else {
        "delete it, or set `latest_only = true` on the channel, which also drops first attempts of older messages"
    };
    resend.error("latest_only", format!("this key was removed: {advice}"));
    resend.take("latest_only");
}

fn resend_times(value: ValueInner<'_>) -> Result<ResendTimes, String> {
    ResendTimes::new(&one_or_more(value, duration)?).ok_or_else(|| {
        format!(
            "expected 1 to {} ascending times, such as [\"3m\", \"15m\"]",
            ResendTimes::MAX
        )
    })
}
