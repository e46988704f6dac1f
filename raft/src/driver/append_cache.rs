//! Caches the encoding of a leader's last AppendEntries request.
//!
//! Followers that keep up are sent identical requests one after the other, so remembering a single
//! request is enough to encode it only once for all of them.

use std::sync::Arc;

use labrpc::Encoded;

use super::methods::AppendEntries;
use crate::messages::AppendEntriesArgs;
use crate::types::{Index, LogPosition, Term};

pub(super) type EncodedAppend = Encoded<AppendEntries>;

/// The last request that this server has encoded, if any.
#[derive(Default)]
pub(super) struct AppendCache {
    last: Option<(AppendKey, Arc<EncodedAppend>)>,
}

/// Distinguishes the requests of a leader. Its log only grows within a term, so the position of the
/// entries determines their content (§5.3, "leader append-only").
#[derive(Clone, Copy, PartialEq, Eq)]
struct AppendKey {
    term: Term,
    prev: LogPosition,
    entry_count: usize,
    leader_commit: Index,
}

impl AppendCache {
    /// Returns the encoded request, or `None` if it is only for one follower or cannot be encoded.
    /// The caller then makes an ordinary call, which reports any error.
    pub(super) fn get_or_encode(&mut self, args: &AppendEntriesArgs) -> Option<Arc<EncodedAppend>> {
        // All fields are listed, so that a new one cannot be left out of the key by accident.
        let &AppendEntriesArgs { term, leader: _, prev, ref entries, leader_commit, refill } = args;

        // A refill ends the recovery of one particular follower.
        if refill.is_some() {
            return None;
        }

        let key = AppendKey { term, prev, entry_count: entries.len(), leader_commit };
        if let Some((cached_key, encoded)) = &self.last
            && *cached_key == key
        {
            return Some(Arc::clone(encoded));
        }

        let encoded = Arc::new(Encoded::new(args).ok()?);
        self.last = Some((key, Arc::clone(&encoded)));
        Some(encoded)
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::types::{Command, Entry, ServerId};

    #[test]
    fn a_request_is_encoded_once_for_all_followers() {
        let entry = Entry { term: Term::new(1), command: Command::from("x := 1") };
        let request = AppendEntriesArgs {
            term: Term::new(1),
            leader: ServerId::new(0),
            prev: LogPosition::ZERO,
            entries: vec![entry.clone()],
            leader_commit: Index::ZERO,
            refill: None,
        };
        let longer = AppendEntriesArgs { entries: vec![entry; 2], ..request.clone() };
        let of_next_term = AppendEntriesArgs { term: Term::new(2), ..request.clone() };

        let mut cache = AppendCache::default();
        let first = cache.get_or_encode(&request).unwrap();
        assert!(Arc::ptr_eq(&first, &cache.get_or_encode(&request).unwrap()));
        assert!(!Arc::ptr_eq(&first, &cache.get_or_encode(&longer).unwrap()));
        assert!(!Arc::ptr_eq(&first, &cache.get_or_encode(&of_next_term).unwrap()));
    }
}
