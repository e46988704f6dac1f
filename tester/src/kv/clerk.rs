//! A test's handle to the clerk of a service.
//!
//! A *clerk* is the client library of a service, and `C` is its trait. The harness records the
//! clerk's calls in a *history*, which it checks for linearizability. That check needs two facts,
//! which the handle tracks: whether calls of one clerk overlap, and whether a write may be missing.

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};

use crate::cluster::client::Client;

/// A clerk with its network client. Clones are handles to the same clerk.
pub struct TestClerk<C: ?Sized> {
    inner: Arc<Inner<C>>,
}

struct Inner<C: ?Sized> {
    clerk: Box<C>,
    client: Client,
    /// The clerk's client number in the history.
    number: i64,
    /// Whether a recorded operation is in progress.
    is_busy: AtomicBool,
    /// Shared with the harness, which learns from it that a write may have gone unrecorded.
    may_lack_writes: Arc<AtomicBool>,
}

impl<C: ?Sized> Clone for TestClerk<C> {
    fn clone(&self) -> TestClerk<C> {
        TestClerk { inner: Arc::clone(&self.inner) }
    }
}

impl<C: ?Sized> TestClerk<C> {
    pub(super) fn new(
        clerk: Box<C>,
        client: Client,
        number: i64,
        may_lack_writes: Arc<AtomicBool>,
    ) -> TestClerk<C> {
        let is_busy = AtomicBool::new(false);
        TestClerk { inner: Arc::new(Inner { clerk, client, number, is_busy, may_lack_writes }) }
    }

    /// Begins a recorded operation. Returns the clerk's number in the history, or `None` if another
    /// operation is in progress.
    pub(super) fn occupy(&self) -> Option<i64> {
        let was_busy = self.inner.is_busy.swap(true, Ordering::SeqCst);
        if was_busy { None } else { Some(self.inner.number) }
    }

    /// Ends the operation that has [occupied](TestClerk::occupy) the clerk.
    pub(super) fn release(&self) {
        self.inner.is_busy.store(false, Ordering::SeqCst);
    }

    /// The number that identifies the clerk in reports and histories.
    #[doc(hidden)]
    pub fn number(&self) -> i64 {
        self.inner.number
    }

    /// The clerk's network client, which you can use to disconnect and reconnect the clerk.
    pub fn client(&self) -> &Client {
        &self.inner.client
    }

    /// The clerk itself. Its calls are neither recorded nor counted. If the test reads what it
    /// writes here through the harness, it must [leave the key
    /// unchecked](super::Harness::leave_unchecked).
    pub fn bare(&self) -> &C {
        self.inner.may_lack_writes.store(true, Ordering::SeqCst);
        &self.inner.clerk
    }

    /// The clerk itself, for a call that leaves the history complete: a read, or a call that the
    /// harness records.
    pub(super) fn service_clerk(&self) -> &C {
        &self.inner.clerk
    }
}
