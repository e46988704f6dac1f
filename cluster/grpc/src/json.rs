//! The messages as JSON, as etcd's gateway reads and writes them.
//!
//! Bytes are written in base64, and can also be read without padding or in the URL-safe alphabet.
//! 64-bit numbers are written as strings, and can also be read as numbers. A field with its default
//! value is left out. Names can be read in snake case and in camel case.
//!
//! The module `macros` declares a message once for both protobuf and JSON. It implements [`Json`]
//! for the message by calling [`Field`] for each of its fields.

mod macros;

use heck::ToSnakeCase as _;
use prost::bytes::Bytes;
use serde_json::{Map, Value};
use tonic::Status;

use crate::{Payload, base64};

pub(crate) use macros::{identical_messages, json_name, messages, oneofs};

/// Reads a message. An empty text is an empty message.
pub(crate) fn read<T: Json>(body: &[u8]) -> Result<T, Status> {
    let body = if body.is_empty() { b"{}" } else { body };
    let value = serde_json::from_slice(body).map_err(|error| format!("not JSON: {error}"));
    value.and_then(T::from_json).map_err(Status::invalid_argument)
}

/// A type that is converted to and from a single JSON value.
pub trait Json: Sized {
    /// Converts a parsed value.
    ///
    /// # Errors
    /// A text that names the field.
    fn from_json(value: Value) -> Result<Self, String>;

    fn to_json(&self) -> Value;

    /// Appends the text of [`to_json`](Json::to_json). Messages write it without the [`Value`],
    /// which needs a kilobyte for each key of a range.
    fn write_json(&self, out: &mut Payload) {
        let _ = serde_json::to_writer(out.tail(), &self.to_json()); // writing to a Vec cannot fail
    }
}

/// A type that can be a field of a message. Unlike a [`Json`] value, it may be absent.
pub(crate) trait Field: Sized {
    /// Removes the field from an object and converts it. A missing field has its default value.
    fn take_from(name: &str, from: &mut Fields) -> Result<Self, String>;

    /// Adds the field to an object, unless it has its default value.
    fn insert_into(&self, name: &str, out: &mut Map<String, Value>);

    /// Appends the field to the text of an unfinished object.
    fn write_text(&self, name: &str, out: &mut Payload) {
        let mut fields = Map::new();
        self.insert_into(name, &mut fields);
        for (name, value) in fields {
            begin_field(&name, out);
            let _ = serde_json::to_writer(out.tail(), &value); // writing to a Vec cannot fail
        }
    }
}

/// Appends a name, which needs no escapes, to the text of an unfinished object.
pub(crate) fn begin_field(name: &str, out: &mut Payload) {
    let text = out.tail();
    let comma: &[u8] = if text.last() == Some(&b'{') { b"" } else { b"," };
    for part in [comma, b"\"", name.as_bytes(), b"\":"] {
        text.extend_from_slice(part);
    }
}

/// The fields of an object that were not read yet, by their names in snake case.
pub(crate) struct Fields(Map<String, Value>);

impl Fields {
    /// Fails unless `value` is an object. A field that is `null` counts as missing.
    pub(crate) fn new(value: Value) -> Result<Fields, String> {
        let Value::Object(mut object) = value else { return Err("must be an object".to_owned()) };
        object.retain(|_, value| !value.is_null());
        if !object.keys().all(|name| is_snake_case(name)) {
            object =
                object.into_iter().map(|(name, value)| (name.to_snake_case(), value)).collect();
        }
        Ok(Fields(object))
    }

    fn remove(&mut self, name: &str) -> Option<Value> {
        if is_snake_case(name) { self.0.remove(name) } else { self.0.remove(&name.to_snake_case()) }
    }

    /// Rejects unknown fields, unless they have a default value.
    pub(crate) fn reject_unknown(self) -> Result<(), String> {
        let is_default = |value: &Value| {
            *value == Value::Bool(false)
                || value.as_u64() == Some(0)
                || matches!(value.as_str(), Some("" | "0"))
        };
        match self.0.into_iter().find(|(_, value)| !is_default(value)) {
            Some((name, _)) => Err(format!("there is no field {name:.100}")),
            None => Ok(()),
        }
    }
}

fn is_snake_case(name: &str) -> bool {
    !name.bytes().any(|letter| letter.is_ascii_uppercase())
}

impl Json for Vec<u8> {
    fn from_json(value: Value) -> Result<Vec<u8>, String> {
        value
            .as_str()
            .and_then(base64::decode)
            .ok_or_else(|| "must be a string in base64".to_owned())
    }

    fn to_json(&self) -> Value {
        base64::encode(self).into()
    }

    fn write_json(&self, out: &mut Payload) {
        out.tail().push(b'"');
        base64::append(self, out.tail());
        out.tail().push(b'"');
    }
}

/// A value, which may be too long to copy.
impl Json for Bytes {
    fn from_json(value: Value) -> Result<Bytes, String> {
        Vec::from_json(value).map(Bytes::from)
    }

    fn to_json(&self) -> Value {
        base64::encode(self).into()
    }

    fn write_json(&self, out: &mut Payload) {
        out.tail().push(b'"');
        out.push_base64(self);
        out.tail().push(b'"');
    }
}

impl Json for String {
    fn from_json(value: Value) -> Result<String, String> {
        if let Value::String(text) = value { Ok(text) } else { Err("must be a string".to_owned()) }
    }

    fn to_json(&self) -> Value {
        self.as_str().into()
    }
}

impl Json for bool {
    fn from_json(value: Value) -> Result<bool, String> {
        value.as_bool().ok_or_else(|| "must be true or false".to_owned())
    }

    fn to_json(&self) -> Value {
        (*self).into()
    }
}

/// Implements [`Json`] for integers, each with the method of [`Value`] that reads it.
macro_rules! numbers {
    ($($number:ty: $read:ident,)*) => {$(
        impl Json for $number {
            fn from_json(value: Value) -> Result<$number, String> {
                let number = value.$read().or_else(|| value.as_str()?.parse().ok());
                number.ok_or_else(|| "must be a number".to_owned())
            }

            fn to_json(&self) -> Value {
                self.to_string().into()
            }
        }
    )*};
}

numbers! { i64: as_i64, u64: as_u64, }

/// A scalar.
impl<T: Json + Default + PartialEq> Field for T {
    fn take_from(name: &str, from: &mut Fields) -> Result<T, String> {
        let value = from.remove(name).map(T::from_json).transpose();
        value.map(Option::unwrap_or_default).map_err(|problem| format!("{name}: {problem}"))
    }

    fn insert_into(&self, name: &str, out: &mut Map<String, Value>) {
        if *self != T::default() {
            out.insert(name.to_owned(), self.to_json());
        }
    }

    fn write_text(&self, name: &str, out: &mut Payload) {
        if *self != T::default() {
            begin_field(name, out);
            self.write_json(out);
        }
    }
}

/// A nested message or an alternative, which is written even if it has its default value.
impl<T: Json> Field for Option<T> {
    fn take_from(name: &str, from: &mut Fields) -> Result<Option<T>, String> {
        let value = from.remove(name).map(T::from_json).transpose();
        value.map_err(|problem| format!("{name}: {problem}"))
    }

    fn insert_into(&self, name: &str, out: &mut Map<String, Value>) {
        if let Some(value) = self {
            out.insert(name.to_owned(), value.to_json());
        }
    }

    fn write_text(&self, name: &str, out: &mut Payload) {
        if let Some(value) = self {
            begin_field(name, out);
            value.write_json(out);
        }
    }
}

/// A repeated field.
impl<T: Json> Field for Vec<T> {
    fn take_from(name: &str, from: &mut Fields) -> Result<Vec<T>, String> {
        let values = match from.remove(name) {
            None => return Ok(Vec::new()),
            Some(Value::Array(values)) => values.into_iter().map(T::from_json).collect(),
            Some(_) => Err("must be a list".to_owned()),
        };
        values.map_err(|problem| format!("{name}: {problem}"))
    }

    fn insert_into(&self, name: &str, out: &mut Map<String, Value>) {
        if !self.is_empty() {
            out.insert(name.to_owned(), self.iter().map(T::to_json).collect());
        }
    }

    fn write_text(&self, name: &str, out: &mut Payload) {
        if !self.is_empty() {
            begin_field(name, out);
            for (index, element) in self.iter().enumerate() {
                out.tail().push(if index == 0 { b'[' } else { b',' });
                element.write_json(out);
            }
            out.tail().push(b']');
        }
    }
}

/// The names of an enumeration's values, in the order of their numbers. prost represents every
/// enumeration as an `i32`, so only the name of the field tells them apart.
fn variant_names(field: &str) -> &'static [&'static str] {
    match field {
        "sort_order" => &["NONE", "ASCEND", "DESCEND"],
        "sort_target" => &["KEY", "VERSION", "CREATE", "MOD", "VALUE"],
        "result" => &["EQUAL", "GREATER", "LESS", "NOT_EQUAL"],
        "target" => &["VERSION", "CREATE", "MOD", "VALUE", "LEASE"],
        "action" => &["GET", "ACTIVATE", "DEACTIVATE"],
        // The only other enumeration is `alarm`.
        _ => &["NONE", "NOSPACE", "CORRUPT"],
    }
}

/// An enumeration. Its name or its number can be read.
impl Field for i32 {
    fn take_from(name: &str, from: &mut Fields) -> Result<i32, String> {
        let variant_names = variant_names(name);
        let number = match from.remove(name) {
            None => Some(0),
            Some(Value::String(text)) => variant_names.iter().position(|choice| *choice == text),
            Some(value) => value.as_u64().map(|number| number as usize),
        };
        match number {
            Some(number) if number < variant_names.len() => Ok(number as i32),
            _ => Err(format!("{name}: must be one of {}", variant_names.join(", "))),
        }
    }

    fn insert_into(&self, name: &str, out: &mut Map<String, Value>) {
        if *self > 0
            && let Some(choice) = variant_names(name).get(*self as usize)
        {
            out.insert(name.to_owned(), (*choice).into());
        }
    }
}
