//! The codec of the labs. It encodes streams of values, each with its type and length.
//!
//! All messages between servers and all data on disks are encoded by this crate. Types need only
//! serde's derives:
//!
//! ```
//! use serde::{Deserialize, Serialize};
//!
//! #[derive(Debug, PartialEq, Serialize, Deserialize)]
//! struct Vote { term: u64, granted: bool }
//!
//! let bytes = labgob::encode(&Vote { term: 7, granted: true })?;
//! assert_eq!(bytes.len(), 4 + 1 + 2); // fingerprint, length, body
//! assert_eq!(labgob::decode::<Vote>(&bytes)?, Vote { term: 7, granted: true });
//!
//! // Another type is an error, even if the bytes would fit.
//! #[derive(Debug, Serialize, Deserialize)]
//! struct Lease { term: u64, granted: bool }
//! assert!(matches!(labgob::decode::<Lease>(&bytes), Err(labgob::Error::WrongType { .. })));
//! # Ok::<(), labgob::Error>(())
//! ```
//!
//! Use [`encode`] and [`decode`] for a single value, and [`encode_into`] and [`Decoder`] for
//! several values in a row.
//!
//! # The size of values
//!
//! [`encode`] writes and [`decode`] reads values of up to [`LIMIT`] encoded bytes. The limit is
//! checked while encoding, so every accepted value can be decoded. For larger values, such as the
//! snapshot of a large state machine, use [`encode_with_limit`] and [`decode_with_limit`].
//! [`NO_LIMIT`] is the largest limit.
//!
//! # The format
//!
//! A stream is a sequence of frames, with nothing before, between or after them:
//!
//! ```text
//!   ┌─────────────┬───────────────────┬───────────────┬─────────────┬────
//!   │ fingerprint │ length of body    │ body          │ fingerprint │ …
//!   │ 4 bytes     │ 1, 3, 5, 9 bytes  │ length bytes  │             │
//!   └─────────────┴───────────────────┴───────────────┴─────────────┴────
//! ```
//!
//! The **fingerprint** identifies the type ([`Fingerprint`]). Without it, an `AppendEntries` could
//! be read as any other type. The **length** keeps a damaged value from affecting the next one, and
//! reveals truncated input before anything is decoded. The **body** has the format of bincode 2 in
//! its standard configuration:
//!
//! | value | bytes |
//! |---|---|
//! | `u8`, `i8`, `bool` | one |
//! | other unsigned integers | 0–250: one; else 251, 252, 253 or 254 and 2, 4, 8 or 16 bytes, little endian |
//! | other signed integers | zigzag (0, -1, 1, -2, … → 0, 1, 2, 3, …), then as unsigned |
//! | `f32`, `f64` | 4, 8, little endian |
//! | `char` | UTF-8 |
//! | string, byte string | length as `u64`, then the bytes |
//! | `None`; `Some(x)` | 0; 1 and `x` |
//! | sequence, map | number of elements or entries as `u64`, then these |
//! | struct, tuple, array | the fields in order, without names or their number |
//! | enum | number of the variant as `u32`, then its fields |
//! | `()`, unit struct | nothing |
//!
//! # Equal types
//!
//! Two types are equal if serde describes them in the same way: the same name and kind, the same
//! names and types of the fields, the same names and contents of the variants, in the same order.
//!
//! * Different: structs with equal fields but other names; `u32` and `u64`; `Option<T>` and
//!   `Vec<T>`; `(T, T)` and `Vec<T>`.
//! * Equal, because serde does not distinguish them: `Vec<T>`, `VecDeque<T>` and `BTreeSet<T>`;
//!   `T`, `Box<T>` and `Arc<T>`; `[T; 2]` and `(T, T)`; `usize` and `u64`. A type parameter counts
//!   only through the fields that use it. The module of a type does not count.
//! * Different types with the same bytes: `Vec<u8>` is a sequence of `u8`, while
//!   `serde_bytes::ByteBuf` and fields with `#[serde(with = "serde_bytes")]` are byte strings. Mark
//!   byte fields like this: it is several times faster.
//!
//! Renaming a type or a field makes it another type.
//!
//! # Types that grow
//!
//! A type may get new parts **at its end**: an enum further variants, and a struct or a variant with
//! named fields further fields with `#[serde(default)]`. Values that were encoded before are decoded
//! as before, and the new fields get their defaults:
//!
//! ```
//! # use serde::{Deserialize, Serialize};
//! # let old = { #[derive(Serialize, Deserialize)] struct Item { price: u64 } labgob::encode(&Item { price: 3 })? };
//! #[derive(Serialize, Deserialize)]
//! struct Item {
//!     price: u64,
//!     #[serde(default)]
//!     colour: String, // new: `old` has only a price
//! }
//! assert_eq!(labgob::decode::<Item>(&old)?.price, 3);
//! # Ok::<(), labgob::Error>(())
//! ```
//!
//! All other changes make it another type: to remove, move or rename a part, to change its type, or
//! to add a part elsewhere. Tuple structs and tuple variants cannot grow. An alias counts as a
//! part, so none may be added. An older build does not read values of the newer definition, even if
//! they do not use its new parts; [`encode_as`] writes values for older builds.
//!
//! A fingerprint does not show what has grown. A program that keeps a [`Description`] with its
//! data, as `rsm` does, reads any growth after [`Description::check`]. Without one, the decoder
//! searches. It finds any growth of one struct or enum, and tries 10,000 combinations of several,
//! the small ones first. That covers all growth of four enums with ten variants each. A value of
//! another type is mistaken for one of these combinations with a probability of at most 1 in
//! 200,000, and must then still fit its frame.
//!
//! # Types that check their input
//!
//! The structure of a type is found by decoding made-up values. Common ids, dates, addresses and
//! URLs accept one of them. A type that accepts none hides the rest of a tuple: `T` in `(Id, T)`.
//! Each value of such a type then carries a hash of its own structure, which takes 9 bytes and 4
//! for each kind of struct, and a second pass when it is encoded and decoded. The rules above hold,
//! with two differences: a change of `T` shows only when a value with a `T` is decoded, and
//! [`encode_as`] cannot undo growth of `T`. Named fields hide nothing, so prefer them.
//!
//! Early releases of this crate left out of the fingerprint whatever followed a rejected value,
//! such as `T` in `BTreeMap<Uuid, T>`. Builds of those releases read only such *shallow*
//! fingerprints: write for them with [`Fingerprint::shallow_of`] and [`encode_as`]. They cannot
//! notice a grown `T`, and may misread it. So `T` must stay as it is while such builds run.
//!
//! A value with a shallow fingerprint is read with each number of fields that the structs in `T`
//! may have had. It is [`Error::Ambiguous`] if two of these readings fit and differ, or if they
//! would take more than 100 passes and 1 MiB. That needs a last field with `#[serde(default)]`.
//! Changes of `T` other than growth cannot be noticed in such a value.
//!
//! # Guarantees of the decoder
//!
//! For any input, the decoder returns a value of the requested type or an [`Error`]. It does not
//! panic, loop forever or overflow the stack ([`MAX_DEPTH`] has the limit and its exceptions), and
//! it allocates no memory for elements whose bytes are missing ([`Decoder::with_limit`]).
//!
//! There is no checksum: a flipped bit inside a string or number gives another string or number.
//!
//! # Unsupported types
//!
//! Types that need a self-describing format (`untagged`, internally tagged, `flatten`,
//! `skip_serializing_if`) return [`Error::Unsupported`] when they are encoded. Use an enum for a
//! set of commands. Behind a type that checks its input, in a map or a tuple, only decoding fails.
//!
//! Maps without a fixed order (`HashMap`) work, but equal maps may have different bytes. Use a
//! `BTreeMap` if the bytes must be the same in every run.

#![forbid(unsafe_code)]

mod bytes;
mod decoder;
mod deserialize;
mod encoder;
mod error;
mod evolution;
mod fingerprint;
mod serialize;
mod trace;

pub use decoder::{Decoder, decode, decode_with_limit};
pub use encoder::{encode, encode_into, encode_with_limit};
pub use error::Error;
pub use evolution::{Change, Description, NewFields, encode_as};
pub use fingerprint::Fingerprint;

/// The largest encoded value, in bytes, without its fingerprint, its length and any hash of its
/// structure: 64 MiB. It is also the limit for the number of elements that take no bytes.
pub const LIMIT: usize = 64 << 20;

#[deprecated(note = "use `LIMIT`")]
pub const DEFAULT_LIMIT: usize = LIMIT;

/// The limit for values that may be as large as memory allows.
pub const NO_LIMIT: usize = usize::MAX;

/// The largest depth of nested values. Every struct, tuple, sequence, map, enum and `Some` around a
/// value counts as one level. Decoding a recursive type must fit the stack of a simulated task, so
/// the limit is lower for recursive types whose values have more than 100 bytes. For values above
/// 4 KiB, a build without optimisation may need more than this stack. So it may for smaller values
/// that follow a [type that checks its input](crate#types-that-check-their-input) in a map or a
/// tuple, because their size does not lower the limit.
pub const MAX_DEPTH: usize = 128;
