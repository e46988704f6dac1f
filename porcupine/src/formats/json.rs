//! Parses JSON into [`Value`]s. A duplicate name in an object is an error, rather than replacing
//! the first value.

use std::fmt;

use serde::de::{Deserialize, Deserializer, Error, MapAccess, SeqAccess, Visitor};

use super::Value;

/// A value in JSON. The parser limits its depth.
pub(super) struct JsonValue(pub(super) Value);

impl<'a> Deserialize<'a> for JsonValue {
    fn deserialize<D: Deserializer<'a>>(from: D) -> Result<Self, D::Error> {
        from.deserialize_any(AnyValue).map(JsonValue)
    }
}

struct AnyValue;

impl<'a> Visitor<'a> for AnyValue {
    type Value = Value;

    fn expecting(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("a value")
    }

    fn visit_unit<E>(self) -> Result<Value, E> {
        Ok(Value::Nil)
    }

    fn visit_bool<E>(self, is: bool) -> Result<Value, E> {
        Ok(Value::Bool(is))
    }

    fn visit_i64<E>(self, number: i64) -> Result<Value, E> {
        Ok(Value::Int(number))
    }

    fn visit_u64<E>(self, number: u64) -> Result<Value, E> {
        Ok(i64::try_from(number)
            .map_or_else(|_| Value::Other(number.to_string().into()), Value::Int))
    }

    fn visit_f64<E: Error>(self, number: f64) -> Result<Value, E> {
        // The parser rounds numbers that have more digits than a double can hold.
        if number.abs() >= 9e18 {
            return Err(E::custom(format!(
                "{number:?} does not fit into 64 bits; write it as a string"
            )));
        }
        Ok(Value::Other(format!("{number:?}").into()))
    }

    fn visit_str<E>(self, text: &str) -> Result<Value, E> {
        Ok(Value::text(text))
    }

    fn visit_seq<A: SeqAccess<'a>>(self, mut from: A) -> Result<Value, A::Error> {
        let mut values = Vec::new();
        while let Some(JsonValue(value)) = from.next_element()? {
            values.push(value);
        }
        Ok(Value::Seq(values.into()))
    }

    fn visit_map<A: MapAccess<'a>>(self, mut from: A) -> Result<Value, A::Error> {
        let mut entries = Vec::new();
        while let Some((JsonValue(name), JsonValue(value))) = from.next_entry()? {
            entries.push((name, value));
        }
        Value::map(entries).map_err(A::Error::custom)
    }
}
