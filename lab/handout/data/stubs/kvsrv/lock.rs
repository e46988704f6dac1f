//! A distributed lock, built from Get and Put alone.

use kvapi::Clerk;
use labrt::Instant;

/// One contender for a named lock. Objects with the same name exclude each other, whether or not
/// they share a clerk.
#[derive(Debug)]
pub struct Lock<C> {
    clerk: C,
    /// The key that holds the lock's state.
    name: String,
}

/// [`Lock::release`] was called on an object that does not hold the lock. Whoever holds it keeps
/// it.
#[derive(Clone, Copy, PartialEq, Eq, Debug, thiserror::Error)]
#[error("this object does not hold the lock: acquire it first")]
pub struct NotHeld;

/// [`Lock::acquire_until`] reached its deadline without getting the lock.
#[derive(Clone, Copy, PartialEq, Eq, Debug, thiserror::Error)]
#[error("the lock was not acquired in time")]
pub struct NotAcquired;

impl<C: Clerk> Lock<C> {
    /// A contender for the lock whose state is stored under the key `name`. Nothing else may write
    /// that key.
    pub fn new(clerk: C, name: impl Into<String>) -> Lock<C> {
        Lock { clerk, name: name.into() }
    }

    /// Waits until this object holds the lock.
    pub fn acquire(&self) {
        self.acquire_until(labrpc::NEVER).expect("the deadline does not pass");
    }

    /// Waits until this object holds the lock, or until `deadline`.
    ///
    /// # Errors
    /// [`NotAcquired`] if the deadline has passed. A Put that has timed out may have taken the
    /// lock, or may still do so, and the caller should therefore call [`release`](Lock::release).
    /// The lab does not require you to handle that Put: see "A Put that arrives late" in the guide.
    pub fn acquire_until(&self, deadline: Instant) -> Result<(), NotAcquired> {
        todo!("2: wait until the lock {} is free, and take it", self.name)
    }

    /// Releases the lock.
    ///
    /// # Errors
    /// [`NotHeld`] if this object does not hold it.
    pub fn release(&self) -> Result<(), NotHeld> {
        todo!("2: release the lock {}, if this object holds it", self.name)
    }
}
