//! [`Bytes`], the immutable byte string of keys and values, which is cheap to clone.
//!
//! A short string is stored inline, and a long one is reference-counted. Either kind is compared,
//! hashed and serialised like a slice, so a map with such keys can be searched with a `&[u8]`.
//! Logs and snapshots depend on the name of the type, so it must not change.

use std::borrow::Borrow;
use std::cmp::Ordering;
use std::fmt;
use std::hash::{Hash, Hasher};
use std::sync::Arc;

use serde::{Deserialize, Serialize};

/// A key or a value, which may contain any bytes. Clones of a long one share its memory.
#[derive(Clone, Default, Serialize, Deserialize)]
pub struct Bytes(#[serde(with = "as_byte_string")] Storage);

/// Up to this many bytes are stored inline. A longer array would make `Storage` larger.
const MAX_INLINE_BYTES: usize = 22;

/// The memory of [`Bytes`]. Most keys are short, and need no allocation.
#[derive(Clone)]
enum Storage {
    /// The length, and a buffer that begins with the bytes.
    Inline(u8, [u8; MAX_INLINE_BYTES]),
    Shared(Arc<[u8]>),
}

/// Serialises both variants alike, as a plain byte string.
mod as_byte_string {
    use std::borrow::Cow;

    use serde::{Deserializer, Serializer};

    use super::Storage;

    pub(super) fn serialize<S: Serializer>(bytes: &Storage, to: S) -> Result<S::Ok, S::Error> {
        serde_bytes::serialize(bytes.as_slice(), to)
    }

    pub(super) fn deserialize<'de, D: Deserializer<'de>>(from: D) -> Result<Storage, D::Error> {
        // Borrow the input, so that the bytes are copied only once.
        serde_bytes::deserialize::<Cow<[u8]>, D>(from).map(|bytes| bytes.as_ref().into())
    }
}

impl Storage {
    fn as_slice(&self) -> &[u8] {
        match self {
            Storage::Inline(length, bytes) => &bytes[..usize::from(*length)],
            Storage::Shared(bytes) => bytes,
        }
    }
}

impl Default for Storage {
    fn default() -> Storage {
        Storage::Inline(0, [0; MAX_INLINE_BYTES])
    }
}

impl From<&[u8]> for Storage {
    fn from(bytes: &[u8]) -> Storage {
        let mut buffer = [0; MAX_INLINE_BYTES];
        match buffer.get_mut(..bytes.len()) {
            Some(start) => {
                start.copy_from_slice(bytes);
                Storage::Inline(bytes.len() as u8, buffer)
            }
            None => Storage::Shared(bytes.into()),
        }
    }
}

impl Bytes {
    pub fn as_slice(&self) -> &[u8] {
        self.0.as_slice()
    }

    pub fn len(&self) -> usize {
        self.as_slice().len()
    }

    pub fn is_empty(&self) -> bool {
        self.len() == 0
    }
}

impl PartialEq for Bytes {
    fn eq(&self, other: &Bytes) -> bool {
        self.as_slice() == other.as_slice()
    }
}

impl Eq for Bytes {}

impl Hash for Bytes {
    fn hash<H: Hasher>(&self, state: &mut H) {
        self.as_slice().hash(state);
    }
}

impl PartialOrd for Bytes {
    fn partial_cmp(&self, other: &Bytes) -> Option<Ordering> {
        Some(self.cmp(other))
    }
}

impl Ord for Bytes {
    fn cmp(&self, other: &Bytes) -> Ordering {
        self.as_slice().cmp(other.as_slice())
    }
}

impl<T: AsRef<[u8]>> From<T> for Bytes {
    fn from(bytes: T) -> Bytes {
        Bytes(bytes.as_ref().into())
    }
}

impl Borrow<[u8]> for Bytes {
    fn borrow(&self) -> &[u8] {
        self.as_slice()
    }
}

impl fmt::Debug for Bytes {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{:?}", String::from_utf8_lossy(self.as_slice()))
    }
}
