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

use crate::{MESSAGE_LIMIT, user_codec};

/// How many elements of a list or a map are shown.
const MAX_ELEMENTS: usize = 3;

/// How many characters of a string are shown.
const MAX_CHARACTERS: usize = 40;

/// Formatting stops once the output has reached this many bytes.
const MAX_OUTPUT_BYTES: usize = 300;

/// The characters that enclose a compound value.
struct Brackets {
    open: char,
    close: char,
}

const TUPLE: Brackets = Brackets { open: '(', close: ')' };
const LIST: Brackets = Brackets { open: '[', close: ']' };
const MAP_OR_STRUCT: Brackets = Brackets { open: '{', close: '}' };

/// Formats an encoded message. Returns `None` if the bytes cannot be decoded.
pub(crate) type Describe = fn(&[u8]) -> Option<String>;

/// The [`Describe`] for messages of the type `T`.
pub(crate) fn describe<T: Serialize + DeserializeOwned + 'static>(bytes: &[u8]) -> Option<String> {
    let decode_and_format = || {
        let value: T = labgob::decode_with_limit(bytes, MESSAGE_LIMIT)?;
        let mut serializer = BriefSerializer { output: String::new() };
        if value.serialize(&mut serializer).is_err() {
            serializer.output.push('…');
        }
        Ok(serializer.output)
    };
    user_codec::decode(decode_and_format).ok()
}

/// A serializer that stops, by returning an error, once its output is long enough.
struct BriefSerializer {
    output: String,
}

/// A list, a map or the fields of a struct, while they are written.
struct Compound<'a> {
    serializer: &'a mut BriefSerializer,
    /// The number of parts so far, including those that are left out.
    count: usize,
    /// The number of parts that are shown.
    max_shown: usize,
    /// The closing bracket.
    close: char,
}

impl BriefSerializer {
    /// Writes the name and the opening bracket of a value with parts.
    fn open(&mut self, name: &str, brackets: Brackets, max_shown: usize) -> Opened<'_> {
        let Brackets { open, close } = brackets;
        write!(self.output, "{name}{open}")?;
        Ok(Compound { serializer: self, count: 0, max_shown, close })
    }
}

/// What serde gets when it begins a compound value, and to which it then passes each part.
type Opened<'a> = Result<Compound<'a>, fmt::Error>;

/// Whether `text` is `None`, `Some(None)`, `Some(Some(None))` and so on.
fn is_nested_none(text: &str) -> bool {
    text.trim_start_matches("Some(").trim_end_matches(')') == "None"
}

impl Compound<'_> {
    /// Writes the next part, with its name if it is a field, or only counts it if enough are shown.
    fn add<T: Serialize + ?Sized>(&mut self, field: Option<&str>, value: &T) -> fmt::Result {
        self.count += 1;
        if self.count > self.max_shown {
            return Ok(());
        }

        let output = &mut self.serializer.output;
        if self.count > 1 {
            output.push_str(", ");
        }
        if output.len() > MAX_OUTPUT_BYTES {
            return Err(fmt::Error);
        }
        if let Some(field) = field {
            write!(output, "{field}: ")?;
        }
        value.serialize(&mut *self.serializer)
    }

    /// Writes the total number of parts if some were left out, and the closing bracket.
    fn close(self) -> fmt::Result {
        if self.count > self.max_shown {
            write!(self.serializer.output, ", …, {} in all", self.count)?;
        }
        self.serializer.output.write_char(self.close)
    }
}

/// Defines the methods for values that are written as `Debug` writes them.
macro_rules! serialize_with_debug {
    ($($method:ident: $type:ty),*) => {$(
        fn $method(self, value: $type) -> fmt::Result {
            write!(self.output, "{value:?}")
        }
    )*};
}

impl<'a> ser::Serializer for &'a mut BriefSerializer {
    type Ok = ();
    type Error = fmt::Error;
    type SerializeSeq = Compound<'a>;
    type SerializeTuple = Compound<'a>;
    type SerializeTupleStruct = Compound<'a>;
    type SerializeTupleVariant = Compound<'a>;
    type SerializeMap = Compound<'a>;
    type SerializeStruct = Compound<'a>;
    type SerializeStructVariant = Compound<'a>;

    serialize_with_debug!(
        serialize_i8: i8, serialize_i16: i16, serialize_i32: i32, serialize_i64: i64,
        serialize_u8: u8, serialize_u16: u16, serialize_u32: u32, serialize_u64: u64,
        serialize_i128: i128, serialize_u128: u128, serialize_f32: f32, serialize_f64: f64,
        serialize_bool: bool, serialize_char: char
    );

    fn serialize_str(self, value: &str) -> fmt::Result {
        match value.char_indices().nth(MAX_CHARACTERS) {
            Some((end, _)) => write!(self.output, "{:?}…", &value[..end]),
            None => write!(self.output, "{value:?}"),
        }
    }

    fn serialize_bytes(self, value: &[u8]) -> fmt::Result {
        write!(self.output, "<{} bytes>", value.len())
    }

    fn serialize_none(self) -> fmt::Result {
        self.output.write_str("None")
    }

    /// Writes `Some(7)` as `7`, but `Some(None)` in full, as it would otherwise read as `None`.
    fn serialize_some<T: Serialize + ?Sized>(self, value: &T) -> fmt::Result {
        let start = self.output.len();
        value.serialize(&mut *self)?;
        if is_nested_none(&self.output[start..]) {
            self.output.insert_str(start, "Some(");
            self.output.push(')');
        }
        Ok(())
    }

    fn serialize_unit(self) -> fmt::Result {
        self.output.write_str("()")
    }

    fn serialize_unit_struct(self, name: &str) -> fmt::Result {
        self.output.write_str(name)
    }

    fn serialize_unit_variant(self, _: &str, _: u32, variant: &str) -> fmt::Result {
        self.output.write_str(variant)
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
        let mut parts = self.open(variant, TUPLE, 1)?;
        parts.add(None, value)?;
        parts.close()
    }

    fn serialize_seq(self, _: Option<usize>) -> Opened<'a> {
        self.open("", LIST, MAX_ELEMENTS)
    }

    fn serialize_tuple(self, length: usize) -> Opened<'a> {
        self.open("", TUPLE, length)
    }

    fn serialize_tuple_struct(self, _: &str, length: usize) -> Opened<'a> {
        self.open("", TUPLE, length)
    }

    fn serialize_tuple_variant(self, _: &str, _: u32, variant: &str, length: usize) -> Opened<'a> {
        self.open(variant, TUPLE, length)
    }

    fn serialize_map(self, _: Option<usize>) -> Opened<'a> {
        self.open("", MAP_OR_STRUCT, MAX_ELEMENTS)
    }

    fn serialize_struct(self, _: &str, length: usize) -> Opened<'a> {
        self.open("", MAP_OR_STRUCT, length)
    }

    fn serialize_struct_variant(self, _: &str, _: u32, variant: &str, length: usize) -> Opened<'a> {
        self.open(variant, MAP_OR_STRUCT, length)
    }

    /// Makes types serialize as they do on the wire, which is known to work.
    fn is_human_readable(&self) -> bool {
        false
    }
}

/// Implements one of serde's traits for lists and tuples, whose parts have no names.
macro_rules! impl_for_elements {
    ($trait:ident, $method:ident) => {
        impl ser::$trait for Compound<'_> {
            type Ok = ();
            type Error = fmt::Error;

            fn $method<T: Serialize + ?Sized>(&mut self, value: &T) -> fmt::Result {
                self.add(None, value)
            }

            fn end(self) -> fmt::Result {
                self.close()
            }
        }
    };
}

impl_for_elements!(SerializeSeq, serialize_element);
impl_for_elements!(SerializeTuple, serialize_element);
impl_for_elements!(SerializeTupleStruct, serialize_field);
impl_for_elements!(SerializeTupleVariant, serialize_field);

/// Implements one of serde's traits for values with named fields.
macro_rules! impl_for_fields {
    ($trait:ident) => {
        impl ser::$trait for Compound<'_> {
            type Ok = ();
            type Error = fmt::Error;

            fn serialize_field<T>(&mut self, name: &str, value: &T) -> fmt::Result
            where
                T: Serialize + ?Sized,
            {
                self.add(Some(name), value)
            }

            fn end(self) -> fmt::Result {
                self.close()
            }
        }
    };
}

impl_for_fields!(SerializeStruct);
impl_for_fields!(SerializeStructVariant);

impl ser::SerializeMap for Compound<'_> {
    type Ok = ();
    type Error = fmt::Error;

    fn serialize_key<T: Serialize + ?Sized>(&mut self, key: &T) -> fmt::Result {
        self.add(None, key)
    }

    fn serialize_value<T: Serialize + ?Sized>(&mut self, value: &T) -> fmt::Result {
        if self.count > self.max_shown {
            return Ok(());
        }
        self.serializer.output.push_str(": ");
        value.serialize(&mut *self.serializer)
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
        let texts = values.map(|value| super::describe::<Nested>(&labgob::encode(&value).unwrap()));
        assert_eq!(texts.map(Option::unwrap), ["None", "Some(None)", "Some(Some(None))", "7"]);
    }
}
