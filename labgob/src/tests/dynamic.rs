//! Types that are defined at run time, so that a test can try thousands without compiling them.
//!
//! A *program* is a list of structs and enums ([`Container`]), which refer to each other by index.
//! [`Value`] and [`Seed`] make the calls that serde's derived code would make for those types.

use std::fmt;
use std::iter::{repeat, zip};

use serde::de::{
    DeserializeSeed, Deserializer, EnumAccess, Error as _, MapAccess, SeqAccess, VariantAccess,
    Visitor,
};
use serde::ser::{SerializeTuple as _, Serializer};
use serde::{Deserialize, Serialize};

use crate::schema::names::{Name, Names};

/// The names of a program's containers, by index.
pub(super) const CONTAINER_NAMES: [Name; 4] = ["A", "B", "C", "D"];

/// The type of a field, a variant's content, or an element.
#[derive(Clone, Debug)]
pub(super) enum Type {
    Unsigned,
    Signed,
    /// A string that checks its input: it must have this length.
    Text {
        length: usize,
    },
    Option(Box<Type>),
    List(Box<Type>),
    Map(Box<Type>, Box<Type>),
    Tuple(Vec<Type>),
    /// The struct or enum with this index in the program.
    Container(usize),
}

/// A struct whose fields have defaults, or an enum whose variants each have a content.
#[derive(Clone, Debug)]
pub(super) struct Container {
    pub(super) is_enum: bool,
    /// The names of the fields or variants.
    pub(super) names: Names,
    /// Their types, in the same order.
    pub(super) types: Vec<Type>,
}

/// A value of any [`Type`].
#[derive(Clone, PartialEq, Debug)]
pub(super) enum Value {
    Unsigned(u64),
    Signed(i64),
    Text(String),
    Option(Option<Box<Value>>),
    List(Vec<Value>),
    Map(Vec<(Value, Value)>),
    Tuple(Vec<Value>),
    /// The fields of a struct, leaving out those that have their default values.
    Struct(Vec<(Name, Value)>),
    Variant {
        index: u32,
        name: Name,
        content: Box<Value>,
    },
}

impl Serialize for Value {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        match self {
            Value::Unsigned(number) => number.serialize(serializer),
            Value::Signed(number) => number.serialize(serializer),
            Value::Text(text) => text.serialize(serializer),
            Value::Option(content) => content.serialize(serializer),
            Value::List(elements) => elements.serialize(serializer),
            Value::Map(entries) => {
                serializer.collect_map(entries.iter().map(|(key, value)| (key, value)))
            }
            Value::Tuple(parts) => serialize_tuple(parts.iter(), serializer),
            // The format has no names, so a struct has the same bytes as a tuple.
            Value::Struct(fields) => {
                serialize_tuple(fields.iter().map(|(_, value)| value), serializer)
            }
            Value::Variant { index, name, content } => {
                serializer.serialize_newtype_variant("", *index, name, content)
            }
        }
    }
}

fn serialize_tuple<'v, S: Serializer>(
    parts: impl ExactSizeIterator<Item = &'v Value>,
    serializer: S,
) -> Result<S::Ok, S::Error> {
    let mut tuple = serializer.serialize_tuple(parts.len())?;
    for part in parts {
        tuple.serialize_element(part)?;
    }
    tuple.end()
}

/// Deserializes a value of one type of a program. It is also the visitor for that type.
#[derive(Clone, Copy)]
pub(super) struct Seed<'p> {
    pub(super) program: &'p [Container],
    pub(super) value_type: &'p Type,
}

impl<'p> Seed<'p> {
    /// The seed for another type of the same program.
    fn for_type(self, value_type: &'p Type) -> Seed<'p> {
        Seed { value_type, ..self }
    }

    /// The struct or enum that is being read.
    fn container(self) -> &'p Container {
        let Type::Container(index) = self.value_type else { panic!("not a struct or an enum") };
        &self.program[*index]
    }

    /// Reads one value for each of the `types`, or fewer if the input ends first.
    fn read_parts<'de, A: SeqAccess<'de>>(
        self,
        types: impl IntoIterator<Item = &'p Type>,
        mut access: A,
    ) -> Result<Vec<Value>, A::Error> {
        let mut parts = Vec::new();
        for part_type in types {
            let Some(part) = access.next_element_seed(self.for_type(part_type))? else { break };
            parts.push(part);
        }
        Ok(parts)
    }

    fn read_entries<'de, A: MapAccess<'de>>(
        self,
        key: &'p Type,
        value: &'p Type,
        mut access: A,
    ) -> Result<Value, A::Error> {
        let mut entries = Vec::new();
        while let Some(entry) = access.next_entry_seed(self.for_type(key), self.for_type(value))? {
            entries.push(entry);
        }
        Ok(Value::Map(entries))
    }

    /// Reads a struct's fields without keeping them. labgob passes fields by name only while it
    /// analyses the type, and then discards the value.
    fn read_fields_by_name<'de, A: MapAccess<'de>>(self, mut access: A) -> Result<Value, A::Error> {
        let Container { names, types, .. } = self.container();
        while let Some(name) = access.next_key::<String>()? {
            let index = names.iter().position(|field| *field == name).unwrap();
            access.next_value_seed(self.for_type(&types[index]))?;
        }
        Ok(Value::Struct(Vec::new()))
    }
}

impl<'de> DeserializeSeed<'de> for Seed<'_> {
    type Value = Value;

    fn deserialize<D: Deserializer<'de>>(self, deserializer: D) -> Result<Value, D::Error> {
        match self.value_type {
            Type::Unsigned => u64::deserialize(deserializer).map(Value::Unsigned),
            Type::Signed => i64::deserialize(deserializer).map(Value::Signed),
            Type::Text { length } => match String::deserialize(deserializer)? {
                text if text.len() == *length => Ok(Value::Text(text)),
                _ => Err(D::Error::custom("wrong length")),
            },
            Type::Option(_) => deserializer.deserialize_option(self),
            Type::List(_) => deserializer.deserialize_seq(self),
            Type::Map(..) => deserializer.deserialize_map(self),
            Type::Tuple(parts) => deserializer.deserialize_tuple(parts.len(), self),
            Type::Container(index) => {
                let container = self.container();
                if container.is_enum {
                    deserializer.deserialize_enum(CONTAINER_NAMES[*index], container.names, self)
                } else {
                    deserializer.deserialize_struct(CONTAINER_NAMES[*index], container.names, self)
                }
            }
        }
    }
}

impl<'de> Visitor<'de> for Seed<'_> {
    type Value = Value;

    fn expecting(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{:?}", self.value_type)
    }

    fn visit_none<E>(self) -> Result<Value, E> {
        Ok(Value::Option(None))
    }

    fn visit_some<D: Deserializer<'de>>(self, deserializer: D) -> Result<Value, D::Error> {
        let Type::Option(content_type) = self.value_type else { panic!("not an option") };
        let content = self.for_type(content_type).deserialize(deserializer)?;
        Ok(Value::Option(Some(Box::new(content))))
    }

    fn visit_seq<A: SeqAccess<'de>>(self, access: A) -> Result<Value, A::Error> {
        match self.value_type {
            Type::List(element) => self.read_parts(repeat(&**element), access).map(Value::List),
            Type::Tuple(types) => self.read_parts(types, access).map(Value::Tuple),
            Type::Container(_) => {
                let Container { names, types, .. } = self.container();
                let fields = self.read_parts(types, access)?;
                Ok(Value::Struct(zip(names.iter().copied(), fields).collect()))
            }
            _ => panic!("not a list, a tuple or a struct"),
        }
    }

    fn visit_map<A: MapAccess<'de>>(self, access: A) -> Result<Value, A::Error> {
        match self.value_type {
            Type::Map(key, value) => self.read_entries(key, value, access),
            Type::Container(_) => self.read_fields_by_name(access),
            _ => panic!("not a map or a struct"),
        }
    }

    fn visit_enum<A: EnumAccess<'de>>(self, access: A) -> Result<Value, A::Error> {
        let Container { names, types, .. } = self.container();
        let (index, variant) = access.variant::<u32>()?;
        let Some(content_type) = types.get(index as usize) else {
            return Err(A::Error::custom("no such variant"));
        };
        let content = variant.newtype_variant_seed(self.for_type(content_type))?;
        Ok(Value::Variant { index, name: names[index as usize], content: Box::new(content) })
    }
}
