//! The filters and tests of rules. None reads a clock or a random number, or turns null, a list or an object into text.

use chrono::{DateTime, SecondsFormat, Utc};
use jiff::fmt::strtime::BrokenDownTime;
use minijinja::value::{Kwargs, Rest, ValueKind, ValueOrKwargs};
use minijinja::{AutoEscape, Environment, Error, ErrorKind, State, Value, filters};
use percent_encoding::{AsciiSet, NON_ALPHANUMERIC, utf8_percent_encode};
use pure_rust_locales::Locale;
use sha2::{Digest, Sha256};

use super::language::{self, AmountFormat};
use super::operands::{FACTOR, MIXED, NUMERIC};
use super::{event, scope};
use nuncio_domain::gate::wall_clock;
use nuncio_domain::message::html;
use nuncio_domain::message::time::{ParsedTime, parse_time, was_never_set};
use nuncio_domain::time_zone::TimeZone;

/// Marks our own errors. The details of minijinja's may quote a value.
pub(super) const INVALID: ErrorKind = ErrorKind::BadSerialization;

/// From here on, a float no longer holds every integer, and two ids could print alike.
pub(super) const MAX_EXACT_FLOAT: f64 = (1_u64 << 53) as f64;

pub(super) const NEEDS_NUMBERS: &str = "uses an operator that needs numbers: join strings with `~`, and compare times with `is before(…)` or `is after(…)`";

pub(super) const MISSING: &str =
    "uses a missing field or null: give optional fields and objects a `default`";

pub(super) const NOT_SCALAR: &str = "is a list or an object: use one of its fields, or a loop";

const VALUE_TESTS: &str = "none true false boolean number integer int float string sequence iterable mapping odd even \
    divisibleby sameas eq equalto ne lt lessthan le gt greaterthan ge in";

pub(super) fn add_all(environment: &mut Environment<'static>) {
    macro_rules! with_scalars_only {
        ($($name:ident = $filter:path),*) => {$(
            let filter = Value::from_function($filter);
            environment.add_filter(stringify!($name), move |state: &mut State, arguments: Rest<ValueOrKwargs>| {
                call_with_scalars(&filter, state, arguments)
            });
        )*};
    }
    with_scalars_only! {
        lower = filters::lower, upper = filters::upper, title = filters::title, capitalize = filters::capitalize,
        trim = filters::trim, replace = replace, split = filters::split, lines = filters::lines,
        string = filters::string, format = format, escape = escape, e = escape, truncate = truncate, sha256 = sha256,
        safe = filters::safe, int = int, float = float, urlencode = urlencode, from_json = from_json,
        time = time, date = date, amount = amount, _number = number, _text = filters::string
    }
    environment.add_filter(NUMERIC, numeric);
    environment.add_function(NUMERIC, numeric);
    environment.add_filter(FACTOR, factor);
    environment.add_filter(MIXED, mixed);
    environment.add_filter("join", join);
    environment.add_filter("default", default);
    environment.add_filter("d", default);
    // Otherwise `is not none` would hold for a missing field.
    for name in VALUE_TESTS.split(' ') {
        let builtin = Environment::new();
        environment.add_test(name, move |arguments: Rest<Value>| {
            if arguments.iter().any(Value::is_undefined) {
                return Err(ErrorKind::UndefinedError.into());
            }
            builtin.empty_state().perform_test(name, &arguments)
        });
    }
    environment.add_test("before", |a: &Value, b: &Value| is_before(a, b));
    environment.add_test("after", |a: &Value, b: &Value| is_before(b, a));
    environment.remove_filter("pprint");
    environment.remove_filter("indent");
    environment.add_global("null", ());
    environment.remove_global("debug");
}

pub(super) fn invalid(detail: &'static str) -> Error {
    Error::new(INVALID, detail)
}

/// Fails for a value that has no exact text.
pub(super) fn require_scalar(value: &Value) -> Result<(), Error> {
    if value.is_undefined() || value.is_none() {
        return Err(ErrorKind::UndefinedError.into());
    }
    if ![ValueKind::String, ValueKind::Number, ValueKind::Bool].contains(&value.kind()) {
        return Err(invalid(NOT_SCALAR));
    }
    if value.is_number() && !value.is_integer() && float(value)?.abs() >= MAX_EXACT_FLOAT {
        return Err(invalid(
            "has too many digits for a number: publish it as a string",
        ));
    }
    Ok(())
}

fn call_with_scalars(
    filter: &Value,
    state: &mut State,
    arguments: Rest<ValueOrKwargs>,
) -> Result<Value, Error> {
    let arguments = arguments.into_values();
    arguments
        .iter()
        .filter(|it| !it.is_kwargs())
        .try_for_each(require_scalar)?;
    filter.call(state, &arguments)
}

fn join(state: &mut State, list: &Value, separator: Option<Value>) -> Result<Value, Error> {
    let separator = separator.unwrap_or_else(|| "".into());
    let items = filters::list(state, list.clone())?;
    for item in items.try_iter()?.chain([separator.clone()]) {
        require_scalar(&item)?;
    }
    let is_markup = is_html(state) && items.try_iter()?.any(|item| item.is_safe());
    let separator = escape_if(is_markup, state, separator)?;
    Value::from_function(filters::join).call(state, &[items, separator])
}

/// Unlike minijinja's, it keeps slashes: some mail programs disable a link with `&#x2f;`.
pub(super) fn escape(state: &mut State, value: &Value) -> Result<Value, Error> {
    match value.as_str() {
        Some(text) if !value.is_safe() && !scope::is_identity(state) => {
            Ok(Value::from_safe_string(html::escape(text)))
        }
        _ => filters::escape(state, value),
    }
}

fn is_html(state: &State) -> bool {
    *state.auto_escape() == AutoEscape::Html
}

/// Escapes a string that a built-in filter is about to combine with markup, which it would escape in its own way.
fn escape_if(is_markup: bool, state: &mut State, value: Value) -> Result<Value, Error> {
    if is_markup && value.kind() == ValueKind::String {
        return escape(state, &value);
    }
    Ok(value)
}

fn replace(state: &mut State, text: Value, from: Value, to: Value) -> Result<Value, Error> {
    let is_markup = is_html(state) && (text.is_safe() || from.is_safe() || to.is_safe());
    let (text, to) = (
        escape_if(is_markup, state, text)?,
        escape_if(is_markup, state, to)?,
    );
    Value::from_function(filters::replace).call(state, &[text, from, to])
}

fn format(state: &mut State, arguments: Rest<ValueOrKwargs>) -> Result<Value, Error> {
    let arguments = arguments.into_values();
    let is_markup = arguments.first().is_some_and(Value::is_safe);
    let escaped = arguments
        .into_iter()
        .map(|it| escape_if(is_markup, state, it));
    let arguments = escaped.collect::<Result<Vec<_>, _>>()?;
    Value::from_function(filters::format).call(state, &arguments)
}

/// Jinja2's `truncate(length=255, killwords=false, end='...', leeway=5)`.
fn truncate(
    state: &mut State,
    value: Value,
    arguments: Rest<ValueOrKwargs>,
) -> Result<Value, Error> {
    let arguments = arguments.into_values();
    let (length, splits_words, end, leeway, keywords): (
        Option<usize>,
        Option<bool>,
        Option<String>,
        Option<usize>,
        Kwargs,
    ) = minijinja::value::from_args(&arguments)?;
    let length = length.or(keywords.get("length")?).unwrap_or(255);
    let splits_words = splits_words.or(keywords.get("killwords")?) == Some(true);
    let end = end.or(keywords.get("end")?).unwrap_or_else(|| "...".into());
    let leeway = leeway.or(keywords.get("leeway")?).unwrap_or(5);
    keywords.assert_all_used()?;
    let kept = length.checked_sub(end.chars().count());
    let kept = kept.ok_or_else(|| invalid("needs a length that has room for the ending"))?;
    let text = value.to_string();
    if text.chars().count() <= length.saturating_add(leeway) {
        return Ok(value);
    }
    let mut text: String = text.chars().take(kept).collect();
    if !splits_words {
        text.truncate(text.rfind(' ').unwrap_or(text.len()));
    }
    if value.is_safe() {
        let end = escape(state, &end.into())?;
        return Ok(Value::from_safe_string(format!("{text}{end}")));
    }
    Ok(format!("{text}{end}").into())
}

/// The hash of an empty value would hide it from the check of a key's parts.
fn sha256(value: &Value) -> Result<String, Error> {
    let text = value.to_string();
    if text.trim().is_empty() {
        return Err(invalid(
            "is empty, so its hash would be the same for different events",
        ));
    }
    Ok(hex::encode(Sha256::digest(text)))
}

/// Unlike Jinja's, it also replaces null.
fn default(value: &Value, other: &Value, replaces_empty: Option<bool>) -> Value {
    let is_empty = replaces_empty == Some(true) && !value.is_true();
    let is_absent = value.is_undefined() || value.is_none() || is_empty;
    if is_absent { other } else { value }.clone()
}

/// Unlike Jinja's, it never substitutes zero.
fn int(value: &Value) -> Result<i128, Error> {
    value
        .to_string()
        .parse()
        .or_else(|_| Ok(float(value)? as i128))
}

fn float(value: &Value) -> Result<f64, Error> {
    let number = value.to_string().trim().parse().ok();
    number
        .filter(|it: &f64| it.is_finite())
        .ok_or_else(|| invalid("is not a number"))
}

/// An operand. Producers often publish prices as strings.
fn number(value: &Value) -> Result<Value, Error> {
    let integer = value.to_string().parse::<i128>().map(Value::from);
    integer
        .or_else(|_| float(value).map(Value::from))
        .map_err(|_| invalid(NEEDS_NUMBERS))
}

/// An operand of `-`, `//`, `%` or `**`. Whatever these accepted in 0.5.0 passes unchanged.
fn numeric(value: &Value) -> Result<Value, Error> {
    if value.is_undefined() || value.is_none() {
        // After an `UndefinedError` a skip rule would not match, and an event that 0.5.0 quarantined would be sent.
        return Err(invalid(MISSING));
    }
    if value.kind() == ValueKind::String {
        return number(value);
    }
    Ok(value.clone())
}

fn factor(state: &State, value: Value) -> Value {
    if scope::is_identity(state) {
        return value.to_string().into();
    }
    value
}

fn mixed(state: &State, value: Value) -> Result<Value, Error> {
    let problem = "would join with `~` before it adds, subtracts or compares: add parentheses, as in `(a + b) ~ c`";
    scope::is_identity(state)
        .then_some(value)
        .ok_or_else(|| invalid(problem))
}

fn urlencode(value: &Value) -> String {
    const ENCODED: &AsciiSet = &NON_ALPHANUMERIC.remove(b'-').remove(b'.').remove(b'_');
    utf8_percent_encode(&value.to_string(), ENCODED).to_string()
}

fn from_json(text: &str) -> Result<Value, Error> {
    event::parse(text.as_bytes()).map_err(|why| Error::new(INVALID, format!("is not JSON: {why}")))
}

fn is_before(a: &Value, b: &Value) -> Result<bool, Error> {
    Ok(instant(a, None)? < instant(b, None)?)
}

pub(super) fn zone(name: &str) -> Result<TimeZone, Error> {
    TimeZone::named(name).ok_or_else(|| invalid("needs an IANA time zone, such as 'Europe/Berlin'"))
}

/// Reads a time with an offset, a Unix time, or a local time in `zone`.
pub(super) fn instant(value: &Value, zone: Option<TimeZone>) -> Result<DateTime<Utc>, Error> {
    require_scalar(value)?;
    if value.as_str().is_some_and(was_never_set) {
        return Err(invalid("has a zero time, which was never set"));
    }
    let time = match (value.as_str().and_then(parse_time), zone) {
        (Some(ParsedTime::Moment(moment)), _) => Some(moment),
        (Some(ParsedTime::Local(local)), Some(zone)) => wall_clock::moment(local, zone),
        (Some(ParsedTime::Local(_)), None) => {
            return Err(invalid(
                "has a time without an offset: give its zone, as in `| time('UTC')`",
            ));
        }
        (None, _) => float(value).ok().and_then(unix_time),
    };
    time.ok_or_else(|| invalid("needs a time such as 2027-01-31T09:00:00+01:00, or a Unix time"))
}

/// Seconds, milliseconds, microseconds or nanoseconds. Only one of them gives a time from 2001 to 2286.
fn unix_time(number: f64) -> Option<DateTime<Utc>> {
    let mut micros = [1e6, 1e3, 1.0, 1e-3].into_iter().map(|unit| number * unit);
    DateTime::from_timestamp_micros(micros.find(|it| (1e15..1e16).contains(it))?.round() as i64)
}

fn time(value: &Value, local_zone: Option<&str>) -> Result<String, Error> {
    let time = instant(value, local_zone.map(zone).transpose()?)?;
    Ok(time.to_rfc3339_opts(SecondsFormat::AutoSi, true))
}

/// The argument `locale`. Like a language, it may come from an event, so one without data means the default.
fn locale(keywords: &Kwargs) -> Result<Option<Locale>, Error> {
    let tag: Option<&str> = keywords.get("locale")?;
    keywords.assert_all_used()?;
    Ok(tag.and_then(language::locale))
}

fn date(
    state: &State,
    value: &Value,
    format: &str,
    in_zone: Option<&str>,
    keywords: Kwargs,
) -> Result<String, Error> {
    let day = value
        .as_str()
        .filter(|text| text.len() == "2027-01-31".len());
    let time = if let Some(Ok(day)) = day.map(str::parse::<jiff::civil::Date>) {
        BrokenDownTime::from(day)
    } else {
        let rules = zone(in_zone.unwrap_or_default())?.rules.clone();
        BrokenDownTime::from(&wall_clock::timestamp(instant(value, None)?).to_zoned_datetime(rules))
    };
    let number = |code: &str| time.to_string(code).ok()?.parse().ok();
    let locale = locale(&keywords)?;
    let format = if scope::is_identity(state) {
        format
    } else {
        &language::insert_layouts(format, locale)
    };
    let text = match locale {
        Some(locale) => time.to_string(language::insert_names(format, locale, number)),
        None => time.to_string(format),
    };
    text.ok()
        .filter(|_| format.contains('%'))
        .ok_or_else(|| invalid("needs a date format such as '%d.%m.%Y %H:%M'"))
}

fn amount(
    value: &Value,
    decimals: Option<u8>,
    point: Option<char>,
    separator: Option<&str>,
    keywords: Kwargs,
) -> Result<String, Error> {
    let usual = locale(&keywords)?.map_or(AmountFormat::ENGLISH, AmountFormat::of);
    let decimals = usize::from(decimals.unwrap_or(2));
    let units = to_minor_units(value.to_string().trim(), decimals)
        .ok_or_else(|| invalid("is not an amount such as 1234.5"))?;
    let mut text = format!("{:01$}", units.unsigned_abs(), decimals + 1);
    let whole = text.len() - decimals;
    let point = point.map_or_else(|| usual.point.to_owned(), String::from);
    if decimals > 0 {
        text.insert_str(whole, &point);
    }
    // An explicit decimal mark must not also separate the groups.
    let separator = separator.unwrap_or(match (&*point, usual.separator) {
        (",", ",") => ".",
        (".", ".") => ",",
        (_, other) => other,
    });
    let [last, others] = usual.groups;
    for index in (1..whole).rev().skip(last - 1).step_by(others) {
        text.insert_str(index, separator);
    }
    Ok(if units < 0 { format!("-{text}") } else { text })
}

/// Rounds the decimal digits, half away from zero. A float would round 1.005 down.
fn to_minor_units(text: &str, decimals: usize) -> Option<i128> {
    let (whole, fraction) = text.split_once('.').unwrap_or((text, ""));
    if whole.parse::<i128>().is_err() || !fraction.bytes().all(|byte| byte.is_ascii_digit()) {
        return None;
    }
    let tenths: i128 = format!("{whole}{fraction:0<0$.0$}", decimals + 1)
        .parse()
        .ok()?;
    Some(tenths / 10 + tenths % 10 / 5)
}
