//! The conditions that operators can put in a [`Filter`]. Flags, `--help`, console fields and the description of a bulk
//! decision are all derived from `FIELDS`.
//!
//! `CONTRIBUTING.md` lists the steps to add a condition.

use chrono::{DateTime, Utc};
use uuid::Uuid;

use super::{OpsError, time};
use nuncio_config::{ChannelSettings, ConfiguredNames};
use nuncio_domain::evidence::receipt::Delivery;
use nuncio_domain::health::incident::effect::Effect;
use nuncio_domain::phase::Phase;
use nuncio_domain::recipient::{country, destination};
use nuncio_domain::send::failure;
use nuncio_domain::send::outcome::Doubt;
use nuncio_engine::intake::summary::MessageSummary;
use nuncio_import::field::Field;
use nuncio_import::region::Regions;
use nuncio_ledger::query::filter::{Filter, Moment, Subset};
use nuncio_output::format;
use nuncio_output::rich_text::text;
use nuncio_output::terminal::shell_quote;
use nuncio_toml::values::unknown_name;

/// Scope bit: notifications in the ledger.
pub const NOTIFICATIONS: u8 = 1;
/// Scope bit: quarantined messages.
pub const QUARANTINE: u8 = 2;
/// Scope bit: messages in RabbitMQ. Conditions with it must be evaluated in `matches`.
pub const QUEUE: u8 = 4;
const ANYWHERE: u8 = NOTIFICATIONS | QUARANTINE | QUEUE;

/// One condition of a filter.
pub struct FilterField {
    /// The flag. The console's field has underscores for the hyphens.
    pub flag: &'static str,
    pub value_name: &'static str,
    pub help: &'static str,
    pub scope: u8,
    pub repeatable: bool,
    /// Parses a value into the filter.
    pub set: fn(&mut Filter, &str) -> Result<(), String>,
    /// The values that are set, for display.
    pub get: fn(&Filter) -> Vec<String>,
}

/// Every condition, in the order of `--help`.
pub const FIELDS: &[FilterField] = &[
    FilterField {
        flag: "channel",
        value_name: "NAME",
        help: "Only this channel",
        scope: NOTIFICATIONS | QUARANTINE,
        repeatable: false,
        set: |filter, text| set(&mut filter.channel, Ok(text.to_owned())),
        get: |filter| strings(&filter.channel),
    },
    FilterField {
        flag: "provider",
        value_name: "NAME",
        help: "Only this provider",
        scope: NOTIFICATIONS,
        repeatable: false,
        set: |filter, text| set(&mut filter.provider, Ok(text.to_owned())),
        get: |filter| strings(&filter.provider),
    },
    FilterField {
        flag: "cause",
        value_name: "CAUSE",
        help: "Only those in doubt for this cause, such as timeout or worker_lost",
        scope: NOTIFICATIONS,
        repeatable: false,
        set: |filter, text| {
            set(
                &mut filter.cause,
                one_of("cause", &Doubt::ALL, Doubt::as_str, text),
            )
        },
        get: |filter| strings(filter.cause),
    },
    FilterField {
        flag: "phase",
        value_name: "PHASE",
        help: "Only these phases, separated by commas. Or one of: lost, stopped, refused, offered, due, scheduled, retrying, resolving, resent, sent_twice, resend_waiting, resendable",
        scope: NOTIFICATIONS,
        repeatable: true,
        set: |filter, text| text.split(',').try_for_each(|name| add_phase(filter, name)),
        get: |filter| match filter.subset {
            Some(subset) => strings([subset.as_str()]),
            None => strings(&filter.phases),
        },
    },
    FilterField {
        flag: "delivery",
        value_name: "DELIVERY",
        help: "Only these delivery statuses, such as undelivered or bounced, separated by commas",
        scope: NOTIFICATIONS,
        repeatable: true,
        set: |filter, text| extend(&mut filter.deliveries, text.split(',').map(delivery)),
        get: |filter| strings(&filter.deliveries),
    },
    FilterField {
        flag: "incident",
        value_name: "ID[:EFFECT]",
        help: "Only those that this incident affected, as `nuncio findings` names it. An effect, such as late or expired, narrows them",
        scope: NOTIFICATIONS,
        repeatable: false,
        set: |filter, text| set(&mut filter.incident, incident(text)),
        get: |filter| {
            strings(filter.incident.map(|(id, effect)| match effect {
                Some(effect) => format!("{id}:{effect}"),
                None => id.to_string(),
            }))
        },
    },
    FilterField {
        flag: "country",
        value_name: "REGION",
        help: "Only those to phone numbers of this ISO region, such as FR",
        scope: ANYWHERE,
        repeatable: false,
        set: |filter, text| set(&mut filter.country, country::parse(text)),
        get: |filter| strings(&filter.country),
    },
    FilterField {
        flag: "domain",
        value_name: "DOMAIN",
        help: "Only those to email addresses at this domain, such as gmail.com",
        scope: ANYWHERE,
        repeatable: false,
        set: |filter, text| set(&mut filter.domain, destination::parse_domain(text)),
        get: |filter| strings(&filter.domain),
    },
    FilterField {
        flag: "prefix",
        value_name: "DIGITS",
        help: "Only those to phone numbers that start with this, such as +4917112",
        scope: ANYWHERE,
        repeatable: false,
        set: |filter, text| set(&mut filter.prefix, destination::parse_prefix(text)),
        get: |filter| strings(&filter.prefix),
    },
    FilterField {
        flag: "error",
        value_name: "CODE",
        help: "Only those with this error, as `nuncio stats --by error` names it, such as 30005",
        scope: NOTIFICATIONS,
        repeatable: false,
        set: |filter, text| set(&mut filter.error, failure::parse_filter(text)),
        get: |filter| strings(&filter.error),
    },
    FilterField {
        flag: "for",
        value_name: "REASON",
        help: "Only these quarantine reasons, such as not_json, separated by commas",
        scope: QUARANTINE,
        repeatable: true,
        set: |filter, text| {
            extend(
                &mut filter.reasons,
                text.split(',').map(|one| Ok(one.into())),
            )
        },
        get: |filter| strings(&filter.reasons),
    },
    FilterField {
        flag: "queue",
        value_name: "NAME",
        help: "Only those from this queue",
        scope: QUARANTINE,
        repeatable: false,
        set: |filter, text| set(&mut filter.queue, Ok(text.to_owned())),
        get: |filter| strings(&filter.queue),
    },
    FilterField {
        flag: "since",
        value_name: "WHEN",
        help: "Only those received since this time: a duration (2h) or a time in UTC (04:12, \"2026-02-11 04:12:00\")",
        scope: NOTIFICATIONS | QUARANTINE,
        repeatable: false,
        set: |filter, text| set(&mut filter.since, time::parse_past(text)),
        get: |filter| strings(filter.since.map(absolute)),
    },
    FilterField {
        flag: "until",
        value_name: "WHEN",
        help: "Only those received before this time",
        scope: NOTIFICATIONS | QUARANTINE,
        repeatable: false,
        set: |filter, text| set(&mut filter.until, time::parse_past(text)),
        get: |filter| strings(filter.until.map(absolute)),
    },
    FilterField {
        flag: "ended-since",
        value_name: "WHEN",
        help: "Only those that were sent or ended since this time, as `nuncio stats` counts them. Needs --phase or --delivery with a failure",
        scope: NOTIFICATIONS,
        repeatable: false,
        set: |filter, text| set(&mut filter.ended_since, time::parse_past(text)),
        get: |filter| strings(filter.ended_since.map(absolute)),
    },
    FilterField {
        flag: "to",
        value_name: "RECIPIENT",
        help: "Only those to this phone number or email address",
        scope: ANYWHERE,
        repeatable: false,
        set: |filter, text| set(&mut filter.to, non_empty(text)),
        get: |filter| strings(&filter.to),
    },
    FilterField {
        flag: "stream",
        value_name: "NAME",
        help: "Only this stream",
        scope: ANYWHERE,
        repeatable: false,
        set: |filter, text| set(&mut filter.stream, non_empty(text)),
        get: |filter| strings(&filter.stream),
    },
    FilterField {
        flag: "key-prefix",
        value_name: "TEXT",
        help: "Only those whose key starts with this text",
        scope: ANYWHERE,
        repeatable: false,
        set: |filter, text| set(&mut filter.key_prefix, non_empty(text)),
        get: |filter| strings(&filter.key_prefix),
    },
    FilterField {
        flag: "send-at",
        value_name: "FROM..TO",
        help: "Only those with a `send_at` in this range, such as 06:00..07:00 (UTC), or ..15m for the next 15 minutes",
        scope: ANYWHERE,
        repeatable: false,
        set: |filter, text| {
            if filter.send_from.or(filter.send_before).is_some() {
                return Err(REPEATED.to_owned());
            }
            (filter.send_from, filter.send_before) = time::range(text)?;
            Ok(())
        },
        get: |filter| {
            let ends = [filter.send_from, filter.send_before];
            let range = ends.map(|end| end.map(absolute).unwrap_or_default());
            strings((ends != [None, None]).then(|| range.join("..")))
        },
    },
    FilterField {
        flag: "metadata",
        value_name: "NAME=VALUE",
        help: "Only those with this metadata, such as campaign=spring. If repeated, all must match",
        scope: ANYWHERE,
        repeatable: true,
        set: |filter, text| extend(&mut filter.metadata, [metadata(text)]),
        get: |filter| {
            strings(
                filter
                    .metadata
                    .iter()
                    .map(|(name, value)| format!("{name}={value}")),
            )
        },
    },
];

/// The conditions that apply in a scope.
pub fn fields(scope: u8) -> impl Iterator<Item = &'static FilterField> {
    FIELDS.iter().filter(move |field| field.scope & scope != 0)
}

/// Whether a message that is not in the ledger matches.
pub(crate) fn matches(filter: &Filter, message: &MessageSummary) -> bool {
    let (key, time) = (message.key.as_deref(), time::by_this_clock);
    let has = |(name, value): &(String, String)| message.metadata.get(name) == Some(value);
    let any = |matches: &dyn Fn(&str) -> bool| message.to.iter().any(|actual| matches(actual));
    let is_recipient = |to: &String| {
        any(&|actual| {
            to == actual || (to.contains('@') && to.to_lowercase() == actual.to_lowercase())
        })
    };
    filter.to.as_ref().is_none_or(is_recipient)
        && (filter.country.as_deref()).is_none_or(|code| any(&|to| country::of(to) == Some(code)))
        && (filter.domain.as_ref())
            .is_none_or(|domain| any(&|to| destination::in_domain(to, domain)))
        && (filter.prefix.as_ref())
            .is_none_or(|prefix| any(&|to| destination::in_range(to, prefix)))
        && (filter.stream.is_none() || filter.stream == message.stream)
        && filter.metadata.iter().all(has)
        && (filter.key_prefix.as_ref())
            .is_none_or(|start| key.is_some_and(|key| key.starts_with(start)))
        && (filter.keys.as_ref()).is_none_or(|keys| key.is_some_and(|key| keys.contains(key)))
        && (filter.send_from).is_none_or(|from| message.send_at.is_some_and(|at| at >= time(from)))
        && (filter.send_before).is_none_or(|end| message.send_at.is_some_and(|at| at < time(end)))
}

/// Whether each recipient of a matching message matches, so that stopping the message affects nobody else.
pub(crate) fn matches_all_recipients(filter: &Filter, message: &MessageSummary) -> bool {
    message.to.len() < 2
        || message.to.iter().all(|to| {
            let copy = MessageSummary {
                to: vec![to.clone()],
                ..message.clone()
            };
            matches(filter, &copy)
        })
}

/// Replaces relative times by absolute ones, so that the filter selects the same messages later.
pub(crate) fn with_fixed_times(mut filter: Filter, now: DateTime<Utc>) -> Filter {
    for moment in [
        &mut filter.since,
        &mut filter.until,
        &mut filter.ended_since,
        &mut filter.send_from,
        &mut filter.send_before,
    ] {
        *moment = moment.map(|it| Moment::At(it.at(now)));
    }
    filter
}

/// Whether the filter has a condition that `matches` evaluates.
pub fn inspects_messages(filter: &Filter) -> bool {
    filter.keys.is_some() || fields(QUEUE).any(|field| !(field.get)(filter).is_empty())
}

/// Whether the quarantine can evaluate every condition. It would ignore the others, and so select too much.
pub(crate) fn applies_to_quarantine(filter: &Filter) -> bool {
    !filter.stuck
        && (filter.ids.is_none() || filter.keys.is_some())
        && FIELDS
            .iter()
            .all(|field| field.scope & QUARANTINE != 0 || (field.get)(filter).is_empty())
}

/// The flags with which `nuncio quarantine take` selects the same messages, each after a space.
pub(crate) fn take_flags(filter: &Filter) -> String {
    let values = fields(QUEUE).flat_map(|field| {
        let values = (field.get)(filter).into_iter();
        values.map(|value| (field.flag, value))
    });
    let flags = values.map(|(flag, value)| format!(" --{flag}={}", shell_quote(&value)));
    match flags.collect::<String>() {
        flags if flags.is_empty() => " --all".to_owned(),
        flags => flags,
    }
}

/// Checks the conditions against each other, and puts the recipient in canonical form.
pub fn normalize(mut filter: Filter, names: &ConfiguredNames) -> Result<Filter, OpsError> {
    time::check_order(filter.since, filter.until)?;
    if filter.ended_since.is_some() && !filter.has_only_failures() {
        return Err(OpsError::Options(text![
            Field::EndedSince,
            " needs ",
            Field::Phase,
            " with final phases other than sent, or ",
            Field::Delivery,
            " with undelivered, bounced or complained. For other notifications, ",
            Field::Since,
            " selects by the time of acceptance"
        ]));
    }
    if matches!(filter.subset, Some(Subset::Lost | Subset::Stopped)) {
        let select = |applies: fn(&ChannelSettings) -> bool| {
            let is_selected = |name| filter.channel.as_ref().is_none_or(|only| only == name);
            let channels = names.channels.iter();
            let channels = channels.filter(|(name, it)| is_selected(*name) && applies(it));
            channels.map(|(name, _)| name.clone()).collect()
        };
        filter.lossy_limits = select(ChannelSettings::has_lossy_limits);
        filter.lossy_opt_outs = select(|it| it.ignores_suppression);
        let loses_suppressed = !filter.lossy_limits.is_empty() || !filter.lossy_opt_outs.is_empty();
        if loses_suppressed && !filter.phases.contains(&Phase::Suppressed) {
            filter.phases.push(Phase::Suppressed);
        }
    }
    if let Some(to) = &mut filter.to {
        *to = canonical(to, filter.channel.as_deref(), names)?;
    }
    Ok(filter)
}

/// "channel sms, cause timeout", with the recipient masked.
pub fn describe(filter: &Filter) -> String {
    let masked = Filter {
        to: filter.to.as_deref().map(format::mask),
        // Every phase is no condition.
        phases: if filter.phases == Phase::ALL {
            Vec::new()
        } else {
            filter.phases.clone()
        },
        ..filter.clone()
    };
    let conditions = FIELDS.iter().filter_map(|field| {
        let values = strings((field.get)(&masked).iter().map(|value| format::name(value)));
        (!values.is_empty()).then(|| format!("{} {}", field.flag, values.join(",")))
    });
    let listed = (filter.ids.as_ref()).map(|ids| format!("{} listed by key", ids.len()));
    match strings(conditions.chain(listed)) {
        parts if parts.is_empty() => "all channels".to_owned(),
        parts => parts.join(", "),
    }
}

/// A recipient as intake stores it. A national number is parsed in the region of the channel, or of every channel.
pub fn canonical(
    text: &str,
    channel: Option<&str>,
    names: &ConfiguredNames,
) -> Result<String, OpsError> {
    let found = Regions::select(None, channel, names).search(text, "--channel");
    found.map_err(|error| OpsError::Usage(format!("--to {error}")))
}

const REPEATED: &str = "may be given only once";

fn set<T>(field: &mut Option<T>, value: Result<T, String>) -> Result<(), String> {
    match field.replace(value?) {
        Some(_) => Err(REPEATED.to_owned()),
        None => Ok(()),
    }
}

fn extend<T>(
    field: &mut Vec<T>,
    values: impl IntoIterator<Item = Result<T, String>>,
) -> Result<(), String> {
    field.extend(values.into_iter().collect::<Result<Vec<T>, String>>()?);
    Ok(())
}

fn strings(values: impl IntoIterator<Item = impl ToString>) -> Vec<String> {
    values.into_iter().map(|value| value.to_string()).collect()
}

fn absolute(moment: Moment) -> String {
    time::by_this_clock(moment).format("%F %T").to_string()
}

/// An empty value is usually an unset shell variable, and would select the wrong notifications.
fn non_empty(text: &str) -> Result<String, String> {
    match text {
        "" => Err("must not be empty".to_owned()),
        _ => Ok(text.to_owned()),
    }
}

fn metadata(text: &str) -> Result<(String, String), String> {
    match text.split_once('=') {
        Some((name, value)) if !name.is_empty() => Ok((name.to_owned(), value.to_owned())),
        Some(_) | None => Err("expected NAME=VALUE, such as campaign=spring".to_owned()),
    }
}

fn add_phase(filter: &mut Filter, name: &str) -> Result<(), String> {
    let subset = Subset::from_name(name);
    if let Some(subset) = filter
        .subset
        .or(subset)
        .filter(|_| !filter.phases.is_empty())
    {
        return Err(format!("{subset} cannot be combined with other phases"));
    }
    filter.subset = subset;
    match subset {
        Some(subset) => filter.phases.extend(subset.phases()),
        None => filter.phases.push(phase(name)?),
    }
    Ok(())
}

fn phase(text: &str) -> Result<Phase, String> {
    if text.contains("doubt") {
        return Err(
            "there is no such phase: notifications in doubt are sending or parked. Use the filter \"stuck\" for those \
             that need attention, or \"cause\" for one cause, such as timeout"
                .to_owned(),
        );
    }
    let names = (Phase::ALL.map(Phase::as_str).into_iter()).chain(Subset::ALL.map(Subset::as_str));
    Phase::from_name(text).ok_or_else(|| unknown_name("phase", text, names))
}

fn incident(text: &str) -> Result<(Uuid, Option<Effect>), String> {
    let (id, effect) = text
        .split_once(':')
        .map_or((text, None), |(id, effect)| (id, Some(effect)));
    let id = Uuid::try_parse(id)
        .map_err(|_| "expected the id of an incident: `nuncio findings` lists them")?;
    Ok((
        id,
        effect
            .map(|name| one_of("effect", &Effect::ALL, Effect::as_str, name))
            .transpose()?,
    ))
}

fn delivery(text: &str) -> Result<Delivery, String> {
    one_of("delivery", &Delivery::ALL, Delivery::as_str, text)
}

fn one_of<T: Copy>(
    what: &str,
    all: &[T],
    name: fn(T) -> &'static str,
    text: &str,
) -> Result<T, String> {
    let found = all.iter().copied().find(|one| name(*one) == text);
    found.ok_or_else(|| unknown_name(what, text, all.iter().copied().map(name)))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_condition_that_only_notifications_have_excludes_the_quarantine() {
        for (flag, value, expected) in [
            ("channel", "sms", true),
            ("key-prefix", "sale/", true),
            ("since", "2h", true),
            ("incident", "00000000-0000-0000-0000-000000000001", false),
            ("ended-since", "2h", false),
            ("phase", "queued", false),
            ("provider", "twilio", false),
        ] {
            let mut filter = Filter::default();
            let field = FIELDS.iter().find(|field| field.flag == flag).unwrap();
            (field.set)(&mut filter, value).unwrap();
            assert_eq!(applies_to_quarantine(&filter), expected, "{flag}");
        }
    }

    #[test]
    fn a_national_number_is_parsed_in_the_region_of_the_channel() {
        let names = ConfiguredNames::of_sms(&[
            ("sms", &["p"], "default_region = 'GB'"),
            ("berlin", &["p"], "default_region = 'DE'"),
        ]);
        let to =
            |text, channel| canonical(text, channel, &names).map_err(|error| error.to_string());
        for text in ["020 7946 0018", "+44 20 7946 0018", "tel:+442079460018"] {
            assert_eq!(
                to(text, Some("sms")).as_deref(),
                Ok("+442079460018"),
                "{text}"
            );
        }
        assert_eq!(to("+44 20 7946 0018", None).as_deref(), Ok("+442079460018"));
        assert_eq!(
            to("Ann <ann@BÜCHER.example>", None).as_deref(),
            Ok("ann@xn--bcher-kva.example")
        );
        let message = to("020 7946 0018", None).expect_err("two people");
        assert!(
            message.contains("--channel") && !message.contains("7946"),
            "{message}"
        );
        assert!(to("020 7946 0018", Some("other")).is_err());
    }
}
