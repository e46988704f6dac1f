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

/// Declares messages for protobuf and for JSON. Each field has its options for prost in
/// parentheses.
macro_rules! messages {
    ($($(#[$about:meta])* pub struct $message:ident {
        $($(#[$note:meta])* pub $field:ident: $type:ty = ($($prost:tt)*) $(=> $name:literal)?,)*
    })*) => {$(
        $(#[$about])*
        #[derive(Clone, PartialEq, prost::Message)]
        pub struct $message {
            $($(#[$note])* #[prost($($prost)*)] pub $field: $type,)*
        }

        impl $crate::json::Json for $message {
            fn from_json(value: serde_json::Value) -> Result<$message, String> {
                #[allow(unused_mut, reason = "some messages are empty")]
                let mut fields = $crate::json::Fields::new(value)?;
                let message = $message {
                    $($field: $crate::json::Field::take(
                        $crate::json::name!($field $($name)?), &mut fields)?,)*
                };
                fields.reject_unknown()?;
                Ok(message)
            }

            fn to_json(&self) -> serde_json::Value {
                #[allow(unused_mut, reason = "some messages are empty")]
                let mut to = serde_json::Map::new();
                $($crate::json::Field::put(
                    &self.$field, $crate::json::name!($field $($name)?), &mut to);)*
                to.into()
            }

            fn write_json(&self, to: &mut Vec<u8>) {
                to.push(b'{');
                $($crate::json::Field::write(
                    &self.$field, $crate::json::name!($field $($name)?), to);)*
                to.push(b'}');
            }
        }
    )*};
}

/// Declares several [`messages`] that have the same fields.
macro_rules! alike {
    ([$($message:ident),+] $fields:tt) => {
        $($crate::json::messages! { pub struct $message $fields })+
    };
}

/// The name of a field in JSON: the explicit one, or else its name in Rust.
macro_rules! name {
    ($field:ident) => {
        stringify!($field)
    };
    ($field:ident $name:literal) => {
        $name
    };
}

/// Declares alternatives. In JSON, each is a field of the message that contains them.
macro_rules! oneofs {
    ($($(#[$about:meta])* pub enum $choice:ident {
        $($variant:ident($type:ty) = ($($prost:tt)*) => $name:literal,)*
    })*) => {$(
        $(#[$about])*
        #[derive(Clone, PartialEq, prost::Oneof)]
        pub enum $choice {
            $(#[prost($($prost)*)] $variant($type),)*
        }

        impl $crate::json::Field for Option<$choice> {
            fn take(_: &str, from: &mut $crate::json::Fields) -> Result<Self, String> {
                let mut found = None;
                $(if let Some(value) = $crate::json::Field::take($name, from)? {
                    if found.replace($choice::$variant(value)).is_some() {
                        return Err(format!("{} conflicts with the field before it", $name));
                    }
                })*
                Ok(found)
            }

            fn put(&self, _: &str, to: &mut serde_json::Map<String, serde_json::Value>) {
                match self {
                    $(Some($choice::$variant(value)) => {
                        to.insert($name.to_owned(), $crate::json::Json::to_json(value));
                    })*
                    None => {}
                }
            }

            fn write(&self, _: &str, to: &mut Vec<u8>) {
                match self {
                    $(Some($choice::$variant(value)) => {
                        $crate::json::begin_field($name, to);
                        $crate::json::Json::write_json(value, to);
                    })*
                    None => {}
                }
            }
        }
    )*};
}

pub(crate) use {alike, messages, name, oneofs};
