//! Macros that declare a message once, and give it both its protobuf and its JSON encoding.
//!
//! ```text
//! messages! {
//!     pub struct Member {
//!         pub id: u64 = (uint64, tag = 1) => "ID",
//!         pub name: String = (string, tag = 2),
//!     }
//! }
//! ```
//! The parentheses become the field's `#[prost(..)]` attribute. `=>` gives its name in JSON, if
//! that differs. The JSON code is one call of [`Field`](super::Field) for each field.
//!
//! The generated code expects `Json`, `Field`, `Fields`, `Payload`, `begin_field` and these macros
//! in scope.

/// Declares messages for protobuf and for JSON. Each field has its options for prost in
/// parentheses.
macro_rules! messages {
    ($($(#[$type_doc:meta])* pub struct $message:ident {
        $($(#[$field_doc:meta])*
        pub $field:ident: $type:ty = ($($prost:tt)*) $(=> $name:literal)?,)*
    })*) => {$(
        $(#[$type_doc])*
        #[derive(Clone, PartialEq, prost::Message)]
        pub struct $message {
            $($(#[$field_doc])* #[prost($($prost)*)] pub $field: $type,)*
        }

        impl Json for $message {
            fn from_json(value: serde_json::Value) -> Result<$message, String> {
                #[allow(unused_mut, reason = "some messages are empty")]
                let mut fields = Fields::new(value)?;
                let message = $message {
                    $($field: Field::take_from(json_name!($field $($name)?), &mut fields)?,)*
                };
                fields.reject_unknown()?;
                Ok(message)
            }

            fn to_json(&self) -> serde_json::Value {
                #[allow(unused_mut, reason = "some messages are empty")]
                let mut out = serde_json::Map::new();
                $(Field::insert_into(&self.$field, json_name!($field $($name)?), &mut out);)*
                out.into()
            }

            fn write_json(&self, out: &mut Payload) {
                out.tail().push(b'{');
                $(Field::write_text(&self.$field, json_name!($field $($name)?), out);)*
                out.tail().push(b'}');
            }
        }
    )*};
}

/// Declares several [`messages`] that have the same fields, given as `[First, Second] { fields }`.
macro_rules! identical_messages {
    ([$($message:ident),+] $fields:tt) => {
        $(messages! { pub struct $message $fields })+
    };
}

/// The name of a field in JSON: the explicit one, or else its name in Rust.
macro_rules! json_name {
    ($field:ident) => {
        stringify!($field)
    };
    ($field:ident $name:literal) => {
        $name
    };
}

/// Declares an enum for a protobuf `oneof`. In JSON, the enum has no name of its own. Instead, the
/// chosen variant is a field of the enclosing message, so this one appears as `"version": "3"`:
///
/// ```text
/// Version(i64) = (int64, tag = 4) => "version",
/// ```
macro_rules! oneofs {
    ($($(#[$type_doc:meta])* pub enum $choice:ident {
        $($variant:ident($type:ty) = ($($prost:tt)*) => $name:literal,)*
    })*) => {$(
        $(#[$type_doc])*
        #[derive(Clone, PartialEq, prost::Oneof)]
        pub enum $choice {
            $(#[prost($($prost)*)] $variant($type),)*
        }

        impl Field for Option<$choice> {
            fn take_from(_: &str, from: &mut Fields) -> Result<Self, String> {
                let mut found = None;
                $(if let Some(value) = Field::take_from($name, from)? {
                    if found.replace($choice::$variant(value)).is_some() {
                        return Err(format!("{} conflicts with the field before it", $name));
                    }
                })*
                Ok(found)
            }

            fn insert_into(&self, _: &str, out: &mut serde_json::Map<String, serde_json::Value>) {
                match self {
                    $(Some($choice::$variant(value)) => {
                        out.insert($name.to_owned(), Json::to_json(value));
                    })*
                    None => {}
                }
            }

            fn write_text(&self, _: &str, out: &mut Payload) {
                match self {
                    $(Some($choice::$variant(value)) => {
                        begin_field($name, out);
                        Json::write_json(value, out);
                    })*
                    None => {}
                }
            }
        }
    )*};
}

pub(crate) use {identical_messages, json_name, messages, oneofs};
