//! The names of the user's types, fields and variants, which appear in fingerprints and messages.

/// A name from the user's program: that of a type, a kind of type, a field or a variant.
pub(crate) type Name = &'static str;

/// The names of all fields of a struct or variant, or of all variants of an enum.
pub(crate) type Names = &'static [&'static str];

/// Shortens a Rust type name such as `alloc::vec::Vec<shop::Order>` to `Vec<Order>`.
pub(crate) fn without_modules(type_name: &str) -> String {
    let paths = type_name.split_inclusive(|c: char| !c.is_alphanumeric() && c != '_' && c != ':');
    paths.filter_map(|path| path.rsplit("::").next()).collect()
}
