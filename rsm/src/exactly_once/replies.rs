//! Asks servers of release 0.1.17 for replies with the full fingerprint. Later servers always send
//! that, so this file can go once a rolling upgrade from 0.1.17 is no longer supported.

use labgob::Fingerprint;

use super::{Answer, Service};
use crate::sessions::Client;

/// Such a server answers requests up to this number with a shallow fingerprint.
const FULL_AFTER: u64 = 1 << 63;

/// Creates a session whose request numbers tell the servers that this clerk reads full
/// fingerprints.
pub(super) fn new_session<M: Service>() -> Client {
    let fingerprints_differ = Fingerprint::shallow_of::<Answer<M::Reply>>().is_some();
    Client::counting_after(if fingerprints_differ { FULL_AFTER } else { 0 })
}
