//! Formats arguments and replies as short strings, for a run's log and timeline.
//!
//! ```text
//!   {term: 3, prev: 7, entries: [{term: 3, command: <9 bytes>}, …, 4 in all], leader: "S1"}
//! ```
//!
//! The strings are built from the encoded bytes, and only while something is listening to RPC
//! events. Other runs therefore pay nothing, and message types do not have to implement `Debug`.

use std::fmt::{self, Write as _};

use serde::de::DeserializeOwned;
use serde::{Serialize, ser};

use crate::MESSAGE_LIMIT;

/// How many elements of a list or a map are shown.
const ELEMENTS: usize = 3;

/// How many characters of a string are shown.
const CHARACTERS: usize = 40;

/// Formatting stops once the output has reached this many bytes.
const BYTES: usize = 300;

/// Formats an encoded message. Returns `None` if the bytes cannot be decoded.
pub(crate) type Describe = fn(&[u8]) -> Option<String>;

/// The [`Describe`] for messages of the type `T`.
pub(crate) fn describe<T: Serialize + DeserializeOwned + 'static>(bytes: &[u8]) -> Option<String> {
    let value: T = labgob::decode_with_limit(bytes, MESSAGE_LIMIT).ok()?;
    let mut text = Text(String::new());
    if value.serialize(&mut text).is_err() {
        text.0.push('…');
    }
    Some(text.0)
}

/// A serializer that stops, by returning an error, once its output is long enough.
struct Text(String);

/// A list, a map or the fields of a struct, while they are written.
struct Parts<'a> {
    text: &'a mut Text,
    count: usize,
    /// The number of parts that are shown.
    shown: usize,
    close: char,
}

impl Text {
    fn open(&mut self, name: &str, [open, close]: [char; 2], shown: usize) -> Opened<'_> {
        write!(self.0, "{name}{open}")?;
        Ok(Parts { text: self, count: 0, shown, close })
    }
}

type Opened<'a> = Result<Parts<'a>, fmt::Error>;

impl Parts<'_> {
    /// Begins the next part. Returns whether it is shown.
    fn next(&mut self, field: Option<&str>) -> Result<bool, fmt::Error> {
        self.count += 1;
        if self.count > self.shown {
            return Ok(false);
        }
        let text = &mut self.text.0;
        if self.count > 1 {
            text.push_str(", ");
        }
        if text.len() > BYTES {
            return Err(fmt::Error);
        }
        field.map_or(Ok(()), |field| write!(text, "{field}: "))?;
        Ok(true)
    }

    fn add<T: Serialize + ?Sized>(&mut self, field: Option<&str>, value: &T) -> fmt::Result {
        if self.next(field)? { value.serialize(&mut *self.text) } else { Ok(()) }
    }

    fn close(self) -> fmt::Result {
        if self.count > self.shown {
            write!(self.text.0, ", …, {} in all", self.count)?;
        }
        self.text.0.write_char(self.close)
    }
}

/// Defines the methods for values that are written as `Debug` writes them.
macro_rules! plain {
    ($($method:ident: $type:ty),*) => {$(
        fn $method(self, value: $type) -> fmt::Result {
            write!(self.0, "{value:?}")
        }
    )*};
}

impl<'a> ser::Serializer for &'a mut Text {
    type Ok = ();
    type Error = fmt::Error;
    type SerializeSeq = Parts<'a>;
    type SerializeTuple = Parts<'a>;
    type SerializeTupleStruct = Parts<'a>;
    type SerializeTupleVariant = Parts<'a>;
    type SerializeMap = Parts<'a>;
    type SerializeStruct = Parts<'a>;
    type SerializeStructVariant = Parts<'a>;

    plain!(serialize_i8: i8, serialize_i16: i16, serialize_i32: i32, serialize_i64: i64);
    plain!(serialize_u8: u8, serialize_u16: u16, serialize_u32: u32, serialize_u64: u64);
    plain!(serialize_i128: i128, serialize_u128: u128, serialize_f32: f32, serialize_f64: f64);
    plain!(serialize_bool: bool, serialize_char: char);

    fn serialize_str(self, value: &str) -> fmt::Result {
        match value.char_indices().nth(CHARACTERS) {
            Some((end, _)) => write!(self.0, "{:?}…", &value[..end]),
            None => write!(self.0, "{value:?}"),
        }
    }

    fn serialize_bytes(self, value: &[u8]) -> fmt::Result {
        write!(self.0, "<{} bytes>", value.len())
    }

    fn serialize_none(self) -> fmt::Result {
        self.0.write_str("None")
    }

    /// Leaves out `Some`, except where the value would then read as `None`.
    fn serialize_some<T: Serialize + ?Sized>(self, value: &T) -> fmt::Result {
        let start = self.0.len();
        value.serialize(&mut *self)?;
        if self.0[start..].trim_start_matches("Some(").trim_end_matches(')') == "None" {
            self.0.insert_str(start, "Some(");
            self.0.push(')');
        }
        Ok(())
    }

    fn serialize_unit(self) -> fmt::Result {
        self.0.write_str("()")
    }

    fn serialize_unit_struct(self, name: &str) -> fmt::Result {
        self.0.write_str(name)
    }

    fn serialize_unit_variant(self, _: &str, _: u32, variant: &str) -> fmt::Result {
        self.0.write_str(variant)
    }

    fn serialize_newtype_struct<T: Serialize + ?Sized>(self, _: &str, value: &T) -> fmt::Result {
        value.serialize(self)
    }

    fn serialize_newtype_variant<T: Serialize + ?Sized>(
        self,
        _: &str,
        _: u32,
        variant: &str,
        value: &T,
    ) -> fmt::Result {
        let mut parts = self.open(variant, ['(', ')'], 1)?;
        parts.add(None, value)?;
        parts.close()
    }

    fn serialize_seq(self, _: Option<usize>) -> Opened<'a> {
        self.open("", ['[', ']'], ELEMENTS)
    }

    fn serialize_tuple(self, length: usize) -> Opened<'a> {
        self.open("", ['(', ')'], length)
    }

    fn serialize_tuple_struct(self, _: &str, length: usize) -> Opened<'a> {
        self.open("", ['(', ')'], length)
    }

    fn serialize_tuple_variant(self, _: &str, _: u32, variant: &str, length: usize) -> Opened<'a> {
        self.open(variant, ['(', ')'], length)
    }

    fn serialize_map(self, _: Option<usize>) -> Opened<'a> {
        self.open("", ['{', '}'], ELEMENTS)
    }

    fn serialize_struct(self, _: &str, length: usize) -> Opened<'a> {
        self.open("", ['{', '}'], length)
    }

    fn serialize_struct_variant(self, _: &str, _: u32, variant: &str, length: usize) -> Opened<'a> {
        self.open(variant, ['{', '}'], length)
    }

    /// Makes types serialize as they do on the wire, which is known to work.
    fn is_human_readable(&self) -> bool {
        false
    }
}

/// Implements serde's traits for values with parts. With `field`, the parts have names.
macro_rules! parts {
    ($($trait:ident::$method:ident($($field:ident)?)),*) => {$(
        impl ser::$trait for Parts<'_> {
            type Ok = ();
            type Error = fmt::Error;

            fn $method<T>(&mut self, $($field: &str,)? value: &T) -> fmt::Result
            where
                T: Serialize + ?Sized,
            {
                self.add(None$(.or(Some($field)))?, value)
            }

            fn end(self) -> fmt::Result {
                self.close()
            }
        }
    )*};
}

parts!(
    SerializeSeq::serialize_element(),
    SerializeTuple::serialize_element(),
    SerializeTupleStruct::serialize_field(),
    SerializeTupleVariant::serialize_field(),
    SerializeStruct::serialize_field(field),
    SerializeStructVariant::serialize_field(field)
);

impl ser::SerializeMap for Parts<'_> {
    type Ok = ();
    type Error = fmt::Error;

    fn serialize_key<T: Serialize + ?Sized>(&mut self, key: &T) -> fmt::Result {
        self.add(None, key)
    }

    fn serialize_value<T: Serialize + ?Sized>(&mut self, value: &T) -> fmt::Result {
        if self.count > self.shown {
            return Ok(());
        }
        self.text.0.push_str(": ");
        value.serialize(&mut *self.text)
    }

    fn end(self) -> fmt::Result {
        self.close()
    }
}

#[cfg(test)]
mod tests {
    #[test]
    fn nested_options_are_told_apart() {
        type Nested = Option<Option<Option<u8>>>;
        let values: [Nested; 4] = [None, Some(None), Some(Some(None)), Some(Some(Some(7)))];
        let texts = values.map(|it| super::describe::<Nested>(&labgob::encode(&it).unwrap()));
        assert_eq!(texts.map(Option::unwrap), ["None", "Some(None)", "Some(Some(None))", "7"]);
    }
}
