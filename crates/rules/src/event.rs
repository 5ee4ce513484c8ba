//! What a rule sees of an event.

use std::collections::BTreeMap;
use std::fmt;
use std::sync::{Arc, OnceLock};

use minijinja::Value;
use minijinja::value::{Enumerator, Object, ValueKind};
use serde::de::{Deserializer, Error, MapAccess, SeqAccess, Visitor};
use serde::{Deserialize, Serialize};
use sha2::{Digest, Sha256};

use nuncio_domain::message::surrogates::lone_surrogates_as_nul;

/// Parsed JSON takes many times its size, and a channel with attachments accepts megabytes.
const MAX_VALUES: usize = 200_000;

/// How the headers of a CloudEvent in binary mode begin: over HTTP and in the RabbitMQ binding, then in that of AMQP 1.0.
pub const CLOUD_EVENT_PREFIXES: [&str; 3] = ["ce-", "cloudEvents:", "cloudEvents_"];

/// What the transport says about an event, besides its body.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize)]
pub struct EventOrigin {
    /// As its producer published it. Empty for HTTP and the outbox.
    pub routing_key: String,
    /// The attributes of a CloudEvent in binary mode.
    pub attributes: BTreeMap<String, String>,
    /// Those that the channel lists in `event_headers`, by their names in lower case.
    pub headers: BTreeMap<String, String>,
    /// Replaces the rule's `language`, so that `check` can try each. No transport sets it.
    #[serde(skip)]
    pub forced_language: Option<String>,
}

/// The variable `event_headers`, whose names ignore case.
#[derive(Debug)]
struct EventHeaders(BTreeMap<String, String>);

impl Object for EventHeaders {
    fn get_value(self: &Arc<Self>, name: &Value) -> Option<Value> {
        let value = self.0.get(&name.as_str()?.to_ascii_lowercase())?;
        Some(value.as_str().into())
    }

    fn enumerate(self: &Arc<Self>) -> Enumerator {
        Enumerator::Values(self.0.keys().map(|name| name.as_str().into()).collect())
    }
}

#[derive(Clone, Debug)]
pub(crate) struct Variables {
    event: Value,
    routing_key: Value,
    cloudevent: Option<Value>,
    event_headers: Value,
    pub(super) vars: Option<Value>,
    pub(super) data: Option<Value>,
    /// The entry of a [list of objects](super::objects) whose copy is being rendered.
    pub(super) recipient: Option<Value>,
    /// `data` outside the identity fields, if it may differ there: see [`super::scope`].
    pub(super) corrected_data: Option<Value>,
    pub(super) language: Option<Value>,
    /// `language` inside the identity fields.
    pub(super) identity_language: Option<Value>,
    pub(super) forced_language: Option<String>,
    /// The rule's `language` read a missing field or null.
    pub(super) is_language_missing: bool,
    /// Set once a template has read `unsubscribe_url`.
    pub(super) link_placeholder: OnceLock<String>,
}

impl Variables {
    pub(super) fn read(body: &[u8], origin: Option<&EventOrigin>) -> Result<Self, String> {
        let mut event = parse(body)?;
        // Debezium's outbox publishes its payload as a JSON string.
        if let Some(inner) = event.as_str() {
            event = parse(inner.as_bytes())?;
        }
        if event.kind() != ValueKind::Map {
            return Err("not a JSON object".into());
        }
        let is_structured = event
            .get_attr("specversion")
            .is_ok_and(|it| !it.is_undefined());
        let cloudevent = match origin.filter(|origin| !origin.attributes.is_empty()) {
            _ if is_structured => Some(event.clone()),
            Some(EventOrigin { attributes, .. }) => {
                let pairs = attributes
                    .iter()
                    .map(|(name, value)| (&**name, Value::from(&**value)));
                Some(Value::from_pairs(pairs.chain([("data", event.clone())])))
            }
            None => None,
        };
        let headers = origin.map(|origin| origin.headers.clone());
        Ok(Self {
            event,
            event_headers: Value::from_object(EventHeaders(headers.unwrap_or_default())),
            routing_key: origin.map_or("", |origin| &origin.routing_key).into(),
            cloudevent,
            vars: None,
            data: None,
            recipient: None,
            corrected_data: None,
            language: None,
            identity_language: None,
            is_language_missing: false,
            link_placeholder: OnceLock::new(),
            forced_language: origin.and_then(|origin| origin.forced_language.clone()),
        })
    }

    /// The value of `unsubscribe_url` during rendering: a hash of the event, which the event therefore cannot contain.
    pub(super) fn link_placeholder(&self) -> &str {
        self.link_placeholder.get_or_init(|| {
            let inputs = (
                &self.event,
                &self.routing_key,
                &self.cloudevent,
                &self.event_headers,
            );
            // Serializing parsed JSON cannot fail.
            let hash = Sha256::digest(serde_json::to_vec(&inputs).unwrap_or_default());
            hex::encode_upper(&hash[..16])
        })
    }

    /// The language of the files, once they are chosen.
    pub(super) fn chosen_language(&self) -> String {
        let language = self.language.as_ref().and_then(Value::as_str);
        language.unwrap_or_default().to_owned()
    }
}

impl Object for Variables {
    fn get_value(self: &Arc<Self>, name: &Value) -> Option<Value> {
        match name.as_str()? {
            "event" => Some(self.event.clone()),
            "routing_key" => Some(self.routing_key.clone()),
            "cloudevent" => self.cloudevent.clone(),
            "event_headers" => Some(self.event_headers.clone()),
            "data" => self.data.clone(),
            "recipient" => self.recipient.clone(),
            "language" => self.language.clone(),
            _ => None,
        }
    }
}

/// Parses JSON. The error has a position, and no content.
pub(super) fn parse(text: &[u8]) -> Result<Value, String> {
    // Every value but the first follows one of these.
    if text.len() > MAX_VALUES
        && text.iter().filter(|byte| b",[{".contains(byte)).count() > MAX_VALUES
    {
        return Err(format!("more than {MAX_VALUES} values"));
    }
    let parsed = serde_json::from_slice(&lone_surrogates_as_nul(text));
    parsed
        .map(|Unambiguous(value)| value)
        .map_err(|error| error.to_string())
}

/// JSON in which no object repeats a name, since parsers disagree about which value counts.
struct Unambiguous(Value);

impl<'de> Deserialize<'de> for Unambiguous {
    fn deserialize<D: Deserializer<'de>>(json: D) -> Result<Self, D::Error> {
        json.deserialize_any(ValueVisitor).map(Self)
    }
}

struct ValueVisitor;

macro_rules! visit_scalars {
    ($($method:ident: $type:ty),*) => {
        $(fn $method<E: Error>(self, value: $type) -> Result<Value, E> {
            Ok(value.into())
        })*
    };
}

impl<'de> Visitor<'de> for ValueVisitor {
    type Value = Value;

    fn expecting(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("JSON")
    }

    visit_scalars!(visit_bool: bool, visit_i64: i64, visit_u64: u64, visit_str: &str);

    /// `42.0` is the same number as `42`, and must give the same key.
    fn visit_f64<E: Error>(self, number: f64) -> Result<Value, E> {
        let is_integer = number.fract() == 0.0 && number.abs() < super::filters::MAX_EXACT_FLOAT;
        Ok(if is_integer {
            (number as i64).into()
        } else {
            number.into()
        })
    }

    fn visit_unit<E: Error>(self) -> Result<Value, E> {
        Ok(().into())
    }

    fn visit_seq<A: SeqAccess<'de>>(self, mut items: A) -> Result<Value, A::Error> {
        let mut list = Vec::new();
        while let Some(Unambiguous(item)) = items.next_element()? {
            list.push(item);
        }
        Ok(Value::from_object(list))
    }

    fn visit_map<A: MapAccess<'de>>(self, mut entries: A) -> Result<Value, A::Error> {
        let mut map = BTreeMap::<String, Value>::new();
        while let Some((name, Unambiguous(value))) = entries.next_entry()? {
            if map.insert(name, value).is_some() {
                return Err(Error::custom("an object repeats a field"));
            }
        }
        Ok(Value::from_object(map))
    }
}
