//! Template filters. Every filter that produces markup escapes its input.

use chrono::{DateTime, Utc};
use minijinja::value::{Serde, Value};
use minijinja::{Environment, HtmlEscape, State, context};

use super::control::Control;
use super::links::href;
use crate::access::guard::LOGIN;
use nuncio_domain::evidence::log_record::Cost;
use nuncio_health::step::Step;
use nuncio_output::{format, typed};

pub fn add_to(environment: &mut Environment<'static>) {
    environment.add_filter("time", time);
    environment.add_filter("period", period);
    environment.add_filter("since", since);
    environment.add_filter("markup", |text: Value| rich_text(&text, |_| true));
    environment.add_filter("commands", |text: Value| rich_text(&text, is_command));
    environment.add_filter("verbatim", |text: Value| rich_text(&text, |_| false));
    environment.add_filter("control", control);
    environment.add_filter("number", number);
    environment.add_filter("money", money);
    environment.add_filter("task", |link: &str| link.replace("runbook.md#", ""));
    environment.add_filter("login_link", |then: &str| href(LOGIN, &[("then", then)]));
    environment.add_filter("key", |key: &str| format::key(key));
    environment.add_filter("name", |name: &str| format::name(name));
}

fn read(value: &Value) -> Option<DateTime<Utc>> {
    value.as_str()?.parse().ok()
}

/// The page's `now`, which is the database's clock.
fn now(state: &State<'_, '_>) -> DateTime<Utc> {
    let now = state.lookup("now").as_ref().and_then(read);
    now.unwrap_or_default()
}

/// A `<time>` element. console.js adds the viewer's local time.
fn element(at: DateTime<Utc>, shown: &str) -> String {
    let exact = at.format("%Y-%m-%dT%H:%M:%SZ");
    format!("<time datetime=\"{exact}\">{}</time>", HtmlEscape(shown))
}

/// A time, with its date unless it is today's.
fn time(state: &State<'_, '_>, at: Value) -> Value {
    let shown = read(&at).map(|at| element(at, &format::time(at, now(state))));
    Value::from_safe_string(shown.unwrap_or_default())
}

/// Two times, both with their dates: without one, the end of a 24-hour period looks like its start.
fn period(start: Value, end: Value) -> Value {
    let [start, end] = [start, end].map(|at| {
        let shown = read(&at).map(|at| element(at, &at.format("%Y-%m-%d %H:%M:%S").to_string()));
        shown.unwrap_or_default()
    });
    Value::from_safe_string(format!("{start} to {end}"))
}

/// "12 min ago", with the time.
fn since(state: &State<'_, '_>, at: Value) -> Value {
    let shown = read(&at).map(|at| {
        let now = now(state);
        let time = element(at, &format::time(at, now));
        match at > now {
            true => format!("{time}<small>, in {}</small>", format::span(at - now)),
            false => format!("{time}<small>, {} ago</small>", format::span(now - at)),
        }
    });
    Value::from_safe_string(shown.unwrap_or_default())
}

/// Renders a string or a [`RichText`](nuncio_output::rich_text::RichText). Text between backticks becomes code if
/// `is_code` accepts it, so the filter depends on who wrote the text:
///
/// - `markup`: nuncio, apart from verbatim fragments.
/// - `commands`: nuncio, but it may quote a user anywhere, as an error message does.
/// - `verbatim`: anybody, such as a line of the history.
fn rich_text(text: &Value, is_code: fn(&str) -> bool) -> Result<Value, minijinja::Error> {
    if let Some(plain) = text.as_str() {
        return Ok(Value::from_safe_string(with_code(plain, is_code)));
    }
    let mut html = String::new();
    for fragment in text.try_iter()? {
        let (text, own) = (fragment.get_attr("text")?, fragment.get_attr("in_console")?);
        let text = own.as_str().or(text.as_str()).unwrap_or_default();
        html += &match read(&fragment.get_attr("at")?) {
            Some(at) => element(at, text),
            None if fragment.get_attr("is_verbatim")?.is_true() => HtmlEscape(text).to_string(),
            None => with_code(text, is_code),
        };
    }
    Ok(Value::from_safe_string(html))
}

fn is_command(text: &str) -> bool {
    text.starts_with("nuncio ")
}

/// How the console offers a step. Empty if there is none.
fn control(state: &State<'_, '_>, step: Value) -> Value {
    let control = typed::read::<Step>(&step).map(|step| Control::new(step, now(state)));
    control.map_or_else(|| context! {}, |it| Serde(it).into())
}

fn with_code(mut text: &str, is_code: fn(&str) -> bool) -> String {
    let mut html = String::new();
    while let Some((before, after)) = text.split_once('`') {
        html += &HtmlEscape(before).to_string();
        text = after;
        match after.split_once('`').filter(|(code, _)| is_code(code)) {
            Some((code, rest)) => {
                html += &format!("<code>{}</code>", HtmlEscape(code));
                text = rest;
            }
            None => html.push('`'),
        }
    }
    html + &HtmlEscape(text).to_string()
}

/// "12,345", or "10,000+" for a count that was capped at `max`.
pub fn number(value: i64, max: Option<i64>) -> String {
    match max.filter(|max| value > *max) {
        Some(max) => format!("{}+", format::number(max)),
        None => format::number(value),
    }
}

/// An amount in millionths: "1,234.50 EUR", or "0.0079 USD" if it is less than one.
fn money(micros: i64, currency: &str) -> String {
    let amount = micros as f64 / 1e6;
    let decimals = if amount.abs() < 1.0 { 4 } else { 2 };
    let amount = format::number(format!("{amount:.decimals$}"));
    match currency {
        Cost::UNKNOWN_CURRENCY => format!("{amount} (currency unknown)"),
        _ => format!("{amount} {currency}"),
    }
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeMap;

    use serde_json::json;

    use super::*;
    use nuncio_output::rich_text::{RichText, text};

    fn rendered(template: &str, value: impl serde::Serialize) -> String {
        let mut environment = Environment::new();
        environment.set_auto_escape_callback(|_| minijinja::AutoEscape::Html);
        add_to(&mut environment);
        environment
            .render_str(template, Serde(value))
            .expect("it renders")
    }

    #[test]
    fn only_timestamps_become_time_elements_and_markup_is_escaped() {
        let now = "2026-02-11T05:00:00Z";
        let time =
            |at: &str| RichText::time(at.parse().expect("a time"), now.parse().expect("a time"));
        let text = text![
            "in doubt since ",
            time("2026-02-11T04:12:03Z"),
            " (<b>), ",
            time("2026-02-10T23:59:59Z"),
            "; 04:12:00 `nuncio explain` `",
        ];
        assert_eq!(
            rendered("{{ text|markup }}", BTreeMap::from([("text", &text)])),
            "in doubt since <time datetime=\"2026-02-11T04:12:03Z\">04:12:03</time> (&lt;b&gt;), <time \
             datetime=\"2026-02-10T23:59:59Z\">2026-02-10 23:59:59</time>; 04:12:00 <code>nuncio explain</code> `"
        );
        assert_eq!(json!(text), text.to_string());
        let example = rendered(
            "{{ text|markup }}",
            json!({ "text": "such as 04:12:00", "now": now }),
        );
        assert_eq!(example, "such as 04:12:00");
        let shown = rendered("{{ now|since }}{{ none|time }}", json!({ "now": now }));
        assert_eq!(
            shown,
            "<time datetime=\"2026-02-11T05:00:00Z\">05:00:00</time><small>, 0 s ago</small>"
        );
    }

    #[test]
    fn backticks_in_a_users_text_stay_text() {
        let quoted = text![
            "`rate` ",
            RichText::verbatim("`a` <b> `"),
            " `nuncio status`"
        ];
        let mixed = text!["`a` ` `nuncio status`"];
        for (filter, text, expected) in [
            (
                "markup",
                &quoted,
                "<code>rate</code> `a` &lt;b&gt; ` <code>nuncio status</code>",
            ),
            ("commands", &mixed, "`a` ` <code>nuncio status</code>"),
            ("verbatim", &mixed, "`a` ` `nuncio status`"),
        ] {
            let template = format!("{{{{ text|{filter} }}}}");
            assert_eq!(
                rendered(&template, BTreeMap::from([("text", text)])),
                expected
            );
        }
    }

    #[test]
    fn a_step_and_a_phrase_about_a_flag_reach_a_template_in_the_consoles_terms() {
        let step = BTreeMap::from([("step", Step::PreviewPrune)]);
        assert_eq!(
            rendered(
                "{{ (step|control).work }}{{ (missing|control).kind }}",
                step
            ),
            "Pruning"
        );
        let text = text!["Use ", RichText::by_interface("--dry-run", "the preview")];
        assert_eq!(json!(text), "Use --dry-run");
        assert_eq!(
            rendered("{{ text|markup }}", BTreeMap::from([("text", &text)])),
            "Use the preview"
        );
    }

    #[test]
    fn an_amount_names_its_currency_or_says_that_it_is_unknown() {
        let shown = |micros: i64, currency: &str| {
            let cost = json!({ "micros": micros, "currency": currency });
            rendered("{{ micros|money(currency) }}", cost)
        };
        assert_eq!(shown(1_234_500_000, "EUR"), "1,234.50 EUR");
        assert_eq!(shown(7900, "XXX"), "0.0079 (currency unknown)");
    }

    #[test]
    fn a_period_that_ends_today_shows_both_dates() {
        let times = json!({ "start": "2026-02-10T05:00:00Z", "now": "2026-02-11T05:00:00Z" });
        assert_eq!(
            rendered("{{ start|period(now) }}", times),
            "<time datetime=\"2026-02-10T05:00:00Z\">2026-02-10 05:00:00</time> to \
             <time datetime=\"2026-02-11T05:00:00Z\">2026-02-11 05:00:00</time>"
        );
    }

    #[test]
    fn numbers_have_thousands_separators_and_a_cap() {
        for (value, expected) in [
            (0, "0"),
            (999, "999"),
            (1000, "1,000"),
            (9_999, "9,999"),
            (1_234_567, "10,000+"),
        ] {
            assert_eq!(number(value, Some(10_000)), expected);
        }
        assert_eq!(number(1_234_567, None), "1,234,567");
        assert_eq!(number(-1000, None), "-1,000");
    }
}
