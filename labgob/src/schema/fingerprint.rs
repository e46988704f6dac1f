//! The fingerprint of a type, which precedes each encoded value. [`super::trace`] computes it, and
//! [`TypeInfo`] caches it.

use std::fmt;
use std::num::ParseIntError;
use std::str::FromStr;

use serde::de::DeserializeOwned;
use serde::{Deserialize, Serialize};

use crate::schema::type_info::TypeInfo;

/// Four bytes that identify a type: a hash of its name, its fields and variants, and their types,
/// as serde describes them. Every process and build with the same definition of the type computes
/// the same fingerprint.
///
/// Two different types have the same fingerprint with a probability of 1 in 4 billion.
///
/// ```
/// use labgob::Fingerprint;
///
/// assert_ne!(Fingerprint::of::<u32>(), Fingerprint::of::<u64>());
/// assert_eq!(Fingerprint::of::<Vec<u32>>(), Fingerprint::of::<Box<[u32]>>());
/// ```
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
pub struct Fingerprint(pub(crate) u32);

impl Fingerprint {
    /// The number of bytes of the fingerprint that precedes each value.
    pub(crate) const BYTES: usize = 4;

    /// The fingerprint of `T`.
    ///
    /// The first call in the process runs `T`'s `Deserialize` to find its structure, which takes
    /// microseconds. Later calls only look it up.
    pub fn of<T: DeserializeOwned + 'static>() -> Fingerprint {
        TypeInfo::of::<T>().fingerprint
    }

    /// The fingerprint at the start of an encoded value. `None` if there are fewer than four bytes.
    pub fn of_value(encoded: &[u8]) -> Option<Fingerprint> {
        encoded.first_chunk().map(|bytes| Fingerprint::from_bytes(*bytes))
    }

    /// Whether values with this fingerprint can be decoded as `T`: they have this type, or an older
    /// definition of it.
    pub fn is_readable_as<T: DeserializeOwned + 'static>(self) -> bool {
        TypeInfo::of::<T>().can_read(self)
    }

    /// The *shallow* fingerprint that releases up to 0.1.4 gave `T`, or `None` if it equals the
    /// current one.
    ///
    /// They stopped at the first type that
    /// [checks its input](crate::stored_types#types-that-check-their-input), so their fingerprint
    /// of `BTreeMap<Uuid, V>` does not cover `V`. Leave `V` alone while a log, a snapshot or a
    /// backup that they wrote is still in use. To make such data for a test, pass this fingerprint
    /// to [`encode_as`](crate::encode_as).
    ///
    /// A value with a shallow fingerprint is read with the current definition if that fits, so data
    /// whose types have not changed is always read correctly. If `V` has grown regardless, old
    /// bytes can fit the new definition by chance and are then misread. If they do not fit, the
    /// decoder tries every number of fields that the structs in `V` may have had. It returns
    /// [`Error::Ambiguous`](crate::Error::Ambiguous) if two of these readings fit and differ, or if
    /// trying them would take more than 100 passes plus 1 MiB.
    pub fn shallow_of<T: DeserializeOwned + 'static>() -> Option<Fingerprint> {
        let type_info = TypeInfo::of::<T>();
        (type_info.shallow != type_info.fingerprint).then_some(type_info.shallow)
    }

    pub(crate) fn to_bytes(self) -> [u8; Fingerprint::BYTES] {
        self.0.to_le_bytes()
    }

    pub(crate) fn from_bytes(bytes: [u8; Fingerprint::BYTES]) -> Fingerprint {
        Fingerprint(u32::from_le_bytes(bytes))
    }
}

/// Parses eight hexadecimal digits.
impl FromStr for Fingerprint {
    type Err = ParseIntError;

    fn from_str(text: &str) -> Result<Fingerprint, ParseIntError> {
        u32::from_str_radix(text, 16).map(Fingerprint)
    }
}

/// Prints eight hexadecimal digits.
impl fmt::Display for Fingerprint {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{:08x}", self.0)
    }
}

impl fmt::Debug for Fingerprint {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "Fingerprint({self})")
    }
}
