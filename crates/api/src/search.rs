//! `POST /v1/notifications/search`: lists notifications. The filter is in the body, so that no access log records a
//! recipient.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use axum::Json;
use axum::body::Body;
use axum::extract::State;
use axum::http::{HeaderMap, StatusCode};
use axum::response::{IntoResponse, Response};
use base64::Engine as _;
use base64::engine::general_purpose::URL_SAFE_NO_PAD;
use chrono::{DateTime, TimeDelta, Utc};
use serde::{Deserialize, Deserializer, Serialize};
use serde_json::Value;
use tokio::sync::Mutex;
use tokio::time::timeout;

use super::problem::Problem;
use super::request_body::resolve_channel;
use super::{Api, json_body};
use nuncio_config::{Config, ConfiguredNames};
use nuncio_import::region::Regions;
use nuncio_ledger::query::filter::{Filter, Moment, RowPosition};
use nuncio_ledger::query::row::Row;
use nuncio_ledger::{Ledger, LedgerError, LedgerSettings};
use nuncio_ops::filter::{FIELDS, normalize};
use nuncio_ops::json::RowJson;

/// Applies to the wait for the connection, and again to the search. Below the statement timeout, whose error would not
/// name the index.
const TIMEOUT: Duration = Duration::from_secs(5);

/// Without an index a search reads its whole period, at about two million rows per second.
const DEFAULT_PERIOD: TimeDelta = TimeDelta::days(1);
const MAX_PERIOD: TimeDelta = TimeDelta::days(31);

/// Notifications per page.
const DEFAULT_LIMIT: u32 = 50;
const MAX_LIMIT: u32 = 500;

/// What all searches of a process share.
pub struct Searches {
    /// A connection of their own, so that a slow search cannot delay a claim. They take turns.
    ledger: Mutex<Ledger>,
    names: ConfiguredNames,
}

impl Searches {
    /// Connects on first use. Fails if the database URL is invalid.
    pub fn open(config: &Config) -> Result<Self, LedgerError> {
        Ok(Self {
            ledger: Mutex::new(Ledger::open(LedgerSettings::for_occasional_use(config, 1))?),
            names: config.names.clone(),
        })
    }
}

/// A misspelled `to` must not list everybody's notifications, so unknown fields are rejected.
#[derive(Default, Deserialize)]
#[serde(default, deny_unknown_fields)]
struct SearchBody {
    /// `Some(None)` is an explicit null.
    #[serde(deserialize_with = "present")]
    to: Option<Option<String>>,
    channel: Option<String>,
    /// One or an array.
    phase: Value,
    /// One or an array.
    delivery: Value,
    key_prefix: Option<String>,
    metadata: BTreeMap<String, Value>,
    since: Option<String>,
    until: Option<String>,
    limit: Option<u32>,
    cursor: Option<String>,
}

fn present<'de, D: Deserializer<'de>>(json: D) -> Result<Option<Option<String>>, D::Error> {
    Option::deserialize(json).map(Some)
}

#[derive(Serialize)]
struct SearchResponse<'a> {
    notifications: Vec<FoundNotification<'a>>,
    since: DateTime<Utc>,
    next_cursor: Option<String>,
}

#[derive(Serialize)]
struct FoundNotification<'a> {
    #[serde(flatten)]
    row: RowJson<'a>,
    metadata: BTreeMap<String, String>,
}

/// The part of the period that is left. A relative `since` would move from page to page.
#[derive(Deserialize, Serialize)]
struct Cursor {
    since: DateTime<Utc>,
    last: RowPosition,
}

pub(super) async fn post(
    State(api): State<Arc<Api>>,
    headers: HeaderMap,
    body: Body,
) -> Result<Response, Problem> {
    let caller = api.callers.authenticate(&headers)?;
    if !caller.list {
        let detail = "searching needs a token with list = true in its section of [intake.tokens]";
        return Err(Problem::new(StatusCode::FORBIDDEN, "unauthorized", detail));
    }
    caller.check_rate(1, 1)?;
    let expected =
        "any of to, channel, phase, delivery, key_prefix, metadata, since, until, limit and cursor";
    let body: SearchBody = json_body::read(&headers, body, expected).await?;
    let limit = body.limit.unwrap_or(DEFAULT_LIMIT);
    if !(1..=MAX_LIMIT).contains(&limit) {
        return Err(Problem::bad_field(
            "limit",
            format!("the limit must be 1 to {MAX_LIMIT}"),
        ));
    }
    if body.channel.is_some() {
        resolve_channel(&caller, body.channel.as_deref())?;
    }
    // Another caller's channel must not make a national number ambiguous.
    let mut names = api.searches.names.clone();
    names
        .channels
        .retain(|name, _| caller.channels.contains(name.as_str()));

    let ledger = timeout(TIMEOUT, api.searches.ledger.lock())
        .await
        .map_err(|_| Problem::busy())?;
    let (filter, since) = body.filter(&names, ledger.now().await?)?;
    let mut rows = search(&ledger, &filter, limit + 1).await?;
    let has_more = rows.len() > limit as usize;
    rows.truncate(limit as usize);
    let ids: Vec<_> = rows.iter().map(|row| row.id).collect();
    let mut metadata = ledger.metadata_of(&ids).await?;
    let found = rows.iter().map(|row| FoundNotification {
        row: row.into(),
        metadata: metadata.remove(&row.id).unwrap_or_default(),
    });
    let last = rows.last().filter(|_| has_more).map(Row::position);
    let response = SearchResponse {
        notifications: found.collect(),
        since,
        next_cursor: last.map(|last| Cursor { since, last }.encode()),
    };
    Ok(Json(response).into_response())
}

async fn search(ledger: &Ledger, filter: &Filter, limit: u32) -> Result<Vec<Row>, Problem> {
    // Read first, because a statement that timed out still occupies the connection.
    let mut missing = filter.optional_indexes();
    let valid = ledger.valid_indexes(&missing).await?;
    missing.retain(|name| !valid.iter().any(|index| index == name));
    match timeout(TIMEOUT, Box::pin(ledger.rows(filter, limit))).await {
        Ok(Err(error)) if error.is_data_error() => {
            let detail = "the filter has U+0000, or a time that is out of range";
            Err(Problem::new(
                StatusCode::UNPROCESSABLE_ENTITY,
                "bad_field",
                detail,
            ))
        }
        Ok(rows) => Ok(rows?),
        Err(_) => {
            let mut detail = format!(
                "the search took over {} s: shorten its period",
                TIMEOUT.as_secs()
            );
            if !missing.is_empty() {
                let names = missing.join(" or ");
                detail += &format!(
                    ", or build the optional index {names}: see docs/operations/scaling.md"
                );
            }
            Err(Problem::new(
                StatusCode::SERVICE_UNAVAILABLE,
                "search_timeout",
                detail,
            ))
        }
    }
}

impl SearchBody {
    /// The filter of this page, which covers only the channels in `names`, and the start of its period.
    fn filter(
        self,
        names: &ConfiguredNames,
        now: DateTime<Utc>,
    ) -> Result<(Filter, DateTime<Utc>), Problem> {
        // The page of a user without an address must not show everybody's notifications.
        if self.to == Some(None) && self.key_prefix.is_none() && self.metadata.is_empty() {
            let detail = "to is null: give a recipient, key_prefix or metadata, or omit to in order to list all recipients";
            return Err(Problem::bad_field("to", detail));
        }
        let mut filter = Filter {
            channel: self.channel,
            channels: Some(names.channel_names()),
            metadata: self
                .metadata
                .into_iter()
                .map(|(name, value)| (name, text(&value)))
                .collect(),
            ..Filter::default()
        };
        for (name, values) in [
            ("phase", texts(&self.phase)),
            ("delivery", texts(&self.delivery)),
            ("key_prefix", Vec::from_iter(self.key_prefix)),
            ("since", Vec::from_iter(self.since)),
            ("until", Vec::from_iter(self.until)),
        ] {
            let flag = name.replace('_', "-");
            for field in FIELDS.iter().filter(|field| field.flag == flag) {
                let set = values
                    .iter()
                    .try_for_each(|value| (field.set)(&mut filter, value));
                set.map_err(|why| Problem::bad_field(name, format!("{name}: {why}")))?;
            }
        }
        if let Some(to) = self.to.flatten() {
            let to =
                Regions::select(None, filter.channel.as_deref(), names).search(&to, "the channel");
            filter.to =
                Some(to.map_err(|why| Problem::bad_field("to", format!("the recipient {why}")))?);
        }
        let mut until = filter.until.map_or(now, |until| until.at(now));
        let default = until.checked_sub_signed(DEFAULT_PERIOD).unwrap_or(until);
        let mut since = filter.since.map_or(default, |since| since.at(now));
        if let Some(cursor) = self.cursor {
            let detail = "the cursor must be the next_cursor of an earlier response";
            let cursor =
                Cursor::decode(&cursor).ok_or_else(|| Problem::bad_field("cursor", detail))?;
            (since, until) = (cursor.since, cursor.last.accepted_at);
            filter = filter.starting_after(cursor.last);
        }
        if since > until || until - since > MAX_PERIOD {
            let detail = format!(
                "since must be before until, by at most {} days",
                MAX_PERIOD.num_days()
            );
            return Err(Problem::bad_field("since", detail));
        }
        filter.since = Some(Moment::At(since));
        let filter = normalize(filter, names)
            .map_err(|error| Problem::bad_field("since", error.to_string()))?;
        Ok((filter, since))
    }
}

/// As in a message's metadata, a number or a boolean stands for its text.
fn text(value: &Value) -> String {
    value
        .as_str()
        .map_or_else(|| value.to_string(), str::to_owned)
}

fn texts(value: &Value) -> Vec<String> {
    match value.as_array() {
        Some(values) => values.iter().map(text).collect(),
        None => Vec::from_iter((!value.is_null()).then(|| text(value))),
    }
}

impl Cursor {
    fn encode(&self) -> String {
        // Serializing times and ids cannot fail.
        URL_SAFE_NO_PAD.encode(serde_json::to_vec(self).unwrap_or_default())
    }

    fn decode(text: &str) -> Option<Self> {
        serde_json::from_slice(&URL_SAFE_NO_PAD.decode(text).ok()?).ok()
    }
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;
    use nuncio_domain::evidence::receipt::Delivery;
    use nuncio_domain::phase::Phase;

    fn filter(body: Value, now: DateTime<Utc>) -> Result<Filter, Value> {
        let names = ConfiguredNames::of_sms(&[("sms", &["p"], "default_region = 'GB'")]);
        let body: SearchBody = serde_json::from_value(body).unwrap();
        let filter = body.filter(&names, now).map_err(|problem| json!(problem))?;
        Ok(filter.0)
    }

    fn cursor(since: DateTime<Utc>, at: DateTime<Utc>) -> String {
        let last = RowPosition {
            doubt_since: at,
            accepted_at: at,
            id: uuid::Uuid::nil(),
        };
        Cursor { since, last }.encode()
    }

    #[test]
    fn a_body_has_the_conditions_of_a_list_within_the_callers_channels() {
        let now = DateTime::UNIX_EPOCH + TimeDelta::days(20_000);
        let body = json!({
            "to": "020 7946 0018", "phase": ["sent", "failed"], "delivery": "undelivered", "key_prefix": "order/",
            "metadata": { "a=b": "c", "customer": 7 },
        });
        let expected = Filter {
            channels: Some(vec!["sms".into()]),
            to: Some("+442079460018".into()),
            phases: vec![Phase::Sent, Phase::Failed],
            deliveries: vec![Delivery::Undelivered],
            key_prefix: Some("order/".into()),
            metadata: vec![("a=b".into(), "c".into()), ("customer".into(), "7".into())],
            since: Some(Moment::At(now - TimeDelta::days(1))),
            ..Filter::default()
        };
        assert_eq!(filter(body, now), Ok(expected));
    }

    #[test]
    fn an_invalid_condition_or_a_long_period_names_its_field() {
        let now = DateTime::UNIX_EPOCH + TimeDelta::days(20_000);
        for (body, field) in [
            (json!({ "since": "31d" }), None),
            (json!({ "since": "32d" }), Some("since")),
            (json!({ "since": "60d", "until": "30d" }), None),
            (json!({ "since": "1h", "until": "2h" }), Some("since")),
            (json!({ "until": "soon" }), Some("until")),
            (
                json!({ "cursor": cursor(now - TimeDelta::days(32), now) }),
                Some("since"),
            ),
            (json!({ "cursor": "2" }), Some("cursor")),
            (json!({ "to": "" }), Some("to")),
            (json!({ "to": null }), Some("to")),
            (
                json!({ "to": null, "channel": "sms", "key_prefix": null, "metadata": {} }),
                Some("to"),
            ),
            (json!({ "to": null, "key_prefix": "order/" }), None),
            (json!({ "to": null, "metadata": { "customer": 7 } }), None),
            (json!({ "key_prefix": null, "phase": [] }), None),
            (json!({ "key_prefix": "" }), Some("key_prefix")),
            (json!({ "phase": ["sent", "gone"] }), Some("phase")),
            (json!({ "delivery": 1 }), Some("delivery")),
        ] {
            let problem = filter(body.clone(), now).err().unwrap_or_default();
            assert_eq!(problem["field"].as_str(), field, "{body}");
        }
    }

    #[test]
    fn a_relative_period_keeps_its_start_on_later_pages() {
        let now = DateTime::UNIX_EPOCH + TimeDelta::days(20_000);
        let since = now - TimeDelta::hours(3);
        let body = json!({ "since": "1h", "cursor": cursor(since, since) });
        let filter = filter(body, now).unwrap();
        assert_eq!(filter.since, Some(Moment::At(since)));
        assert_eq!(filter.after.map(|last| last.accepted_at), Some(since));
    }

    #[test]
    fn a_damaged_cursor_is_refused_or_stays_within_a_bounded_period() {
        let now = DateTime::UNIX_EPOCH + TimeDelta::days(20_000);
        let names = ConfiguredNames::default();
        let mut random = fastrand::Rng::with_seed(1);
        for _ in 0..2000 {
            let mut cursor = cursor(now - TimeDelta::hours(1), now);
            let at = random.usize(..cursor.len());
            cursor.replace_range(at..=at, &random.alphanumeric().to_string());
            let body = SearchBody {
                cursor: Some(cursor),
                ..SearchBody::default()
            };
            if let Ok((filter, since)) = body.filter(&names, now) {
                assert!(filter.after.unwrap().accepted_at - since <= MAX_PERIOD);
            }
        }
    }
}
