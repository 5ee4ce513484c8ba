//! Objects of strings, as producers' serializers really write them.

use std::collections::BTreeMap;
use std::fmt;
use std::marker::PhantomData;

use serde::de::{Error, MapAccess, SeqAccess, Unexpected, Visitor};
use serde::{Deserialize, Deserializer};
use serde_json::value::RawValue;

/// What a metadata value must be, in error messages.
pub(super) const SCALAR: &str = "a string, number or boolean";

/// A JSON object, or `[]`, which is how PHP writes an empty one. Entries that are null count as absent.
pub(super) struct StringMap<V>(BTreeMap<String, V>);

impl<V: Into<Option<String>>> StringMap<V> {
    pub(super) fn into_strings(self) -> BTreeMap<String, String> {
        let entries = self.0.into_iter();
        entries
            .filter_map(|(name, value)| Some((name, value.into()?)))
            .collect()
    }
}

impl<'de, V: Deserialize<'de>> Deserialize<'de> for StringMap<V> {
    fn deserialize<D: Deserializer<'de>>(json: D) -> Result<Self, D::Error> {
        json.deserialize_any(MapVisitor(PhantomData))
    }
}

struct MapVisitor<V>(PhantomData<V>);

impl<'de, V: Deserialize<'de>> Visitor<'de> for MapVisitor<V> {
    type Value = StringMap<V>;

    fn expecting(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("a map")
    }

    fn visit_map<A: MapAccess<'de>>(self, mut entries: A) -> Result<Self::Value, A::Error> {
        let mut map = BTreeMap::new();
        while let Some((name, value)) = entries.next_entry()? {
            map.insert(name, value);
        }
        Ok(StringMap(map))
    }

    fn visit_seq<A: SeqAccess<'de>>(self, mut items: A) -> Result<Self::Value, A::Error> {
        match items.next_element::<Unparsed>()? {
            None => Ok(StringMap(BTreeMap::new())),
            Some(Unparsed) => Err(Error::invalid_type(Unexpected::Seq, &self)),
        }
    }
}

/// Detects an element without parsing it, so that the error is about the array.
struct Unparsed;

impl<'de> Deserialize<'de> for Unparsed {
    fn deserialize<D: Deserializer<'de>>(_: D) -> Result<Self, D::Error> {
        Ok(Self)
    }
}

/// A metadata value. Numbers and booleans keep their JSON text, so `19.90` and 20-digit ids lose nothing.
pub(crate) struct Scalar(Option<String>);

impl From<Scalar> for Option<String> {
    fn from(scalar: Scalar) -> Self {
        scalar.0
    }
}

impl<'de> Deserialize<'de> for Scalar {
    fn deserialize<D: Deserializer<'de>>(json: D) -> Result<Self, D::Error> {
        let text = <&RawValue>::deserialize(json)?.get();
        let invalid = || D::Error::invalid_type(Unexpected::Other("value"), &SCALAR);
        match text.as_bytes().first() {
            Some(b'"' | b'n') => serde_json::from_str(text).map(Self).map_err(|_| invalid()),
            Some(b'[' | b'{') | None => Err(invalid()),
            Some(_) => Ok(Self(Some(text.to_owned()))),
        }
    }
}
