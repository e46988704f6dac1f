//! One record on a disk, which usually holds one log entry.

use std::fmt;
use std::sync::Arc;

/// The length of a head in bytes, which is what Raft stores in front of an entry's command.
const HEAD: usize = 28;

/// A record of a [`Persister`](crate::Persister). To the disk it is a single string of bytes, but
/// in memory it consists of a short head and a shared body.
///
/// The server's log can share that body, so an in-memory disk needs no second copy of the commands.
#[derive(Clone)]
pub struct Record {
    /// `None` if the record was created in one piece, so that `body` has all its bytes.
    head: Option<[u8; HEAD]>,
    body: Arc<[u8]>,
}

impl Record {
    /// The length of a head, in bytes.
    pub const HEAD: usize = HEAD;

    /// A record whose body is not copied.
    pub fn with_head(head: [u8; HEAD], body: Arc<[u8]>) -> Record {
        Record { head: Some(head), body }
    }

    /// The number of bytes.
    pub fn len(&self) -> usize {
        let [head, body] = self.parts();
        head.len() + body.len()
    }

    /// Whether it has no bytes.
    pub fn is_empty(&self) -> bool {
        self.len() == 0
    }

    /// The bytes, in two parts, of which the first may be empty.
    pub fn parts(&self) -> [&[u8]; 2] {
        match &self.head {
            Some(head) => [head, &self.body],
            None => [&[], &self.body],
        }
    }

    /// The first `N` bytes, or `None` if the record is shorter.
    pub fn first<const N: usize>(&self) -> Option<[u8; N]> {
        let mut bytes = self.iter();
        let mut first = [0; N];
        for byte in &mut first {
            *byte = bytes.next()?;
        }
        Some(first)
    }

    /// Splits the bytes into a head and a body. The body is not copied if the record came from
    /// [`with_head`](Record::with_head). Returns `None` if the record is shorter than a head.
    pub fn split(&self) -> Option<([u8; HEAD], Arc<[u8]>)> {
        if let Some(head) = self.head {
            return Some((head, Arc::clone(&self.body)));
        }
        let (head, body) = self.body.split_first_chunk()?;
        Some((*head, body.into()))
    }

    /// The bytes in one piece.
    pub fn joined(&self) -> Arc<[u8]> {
        if self.head.is_none() { Arc::clone(&self.body) } else { self.parts().concat().into() }
    }

    fn iter(&self) -> impl Iterator<Item = u8> {
        let [head, body] = self.parts();
        head.iter().chain(body).copied()
    }
}

impl From<Arc<[u8]>> for Record {
    fn from(body: Arc<[u8]>) -> Record {
        Record { head: None, body }
    }
}

impl From<Vec<u8>> for Record {
    fn from(bytes: Vec<u8>) -> Record {
        Arc::<[u8]>::from(bytes).into()
    }
}

impl From<&[u8]> for Record {
    fn from(bytes: &[u8]) -> Record {
        Arc::<[u8]>::from(bytes).into()
    }
}

/// Records are equal if their bytes are, however they are divided.
impl PartialEq for Record {
    fn eq(&self, other: &Record) -> bool {
        self.len() == other.len() && self.iter().eq(other.iter())
    }
}

impl Eq for Record {}

impl fmt::Debug for Record {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_list().entries(self.iter()).finish()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_record_has_the_same_bytes_however_it_is_divided() {
        let bytes: Vec<u8> = (0..HEAD as u8 + 3).collect();
        let head = *bytes.first_chunk().unwrap();
        let body: Arc<[u8]> = bytes[HEAD..].into();
        let shared = Record::with_head(head, Arc::clone(&body));
        let whole = Record::from(&bytes[..]);

        assert_eq!(shared, whole);
        assert_eq!(shared.joined(), whole.joined());
        assert_eq!(shared.split(), Some((head, body.clone())));
        assert_eq!(whole.split(), shared.split());
        assert_eq!(whole.first(), Some([0, 1, 2]));
        assert_eq!(shared.parts().concat(), bytes);
        assert_ne!(shared, Record::from(&bytes[1..]));

        let (_, split_body) = shared.split().unwrap();
        assert!(Arc::ptr_eq(&split_body, &body), "the body is not copied");
    }

    #[test]
    fn a_short_record_has_no_head() {
        let short = Record::from(vec![0; HEAD - 1]);
        assert_eq!(short.split(), None);
        assert_eq!(short.first::<HEAD>(), None);
    }
}
