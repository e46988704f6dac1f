//! The key/value service of the course's earlier editions: Get, Put and Append, without versions.
//!
//! A key that was never written holds the empty string, so there is no error for an absent key. A
//! write carries no version that would make it safe to repeat, so the service itself must execute
//! each write only once.

use labrpc::NEVER;
use labrpc::servers::LONGEST_PAUSE;
use labrt::Instant;

use crate::{Error, MAX_KEY_BYTES};

/// A client of a Put/Append/Get service.
///
/// [`get`](Clerk::get), [`put`](Clerk::put) and [`append`](Clerk::append) repeat their request
/// until a server answers. The calls with a deadline end with [`Error::TimedOut`]. An
/// implementation may assume that its calls do not overlap.
pub trait Clerk {
    /// The key's value, or the empty string if the key was never written.
    ///
    /// # Errors
    /// [`Error::TimedOut`] if no server has answered before `deadline`, and [`Error::TooLarge`].
    fn get_until(&self, deadline: Instant, key: &str) -> Result<String, Error>;

    /// [`put`](Clerk::put) with a deadline.
    ///
    /// # Errors
    /// Those of [`put`](Clerk::put), and [`Error::TimedOut`]: the write may have been executed, may
    /// be executed later, or never.
    fn put_until(&self, deadline: Instant, key: &str, value: &str) -> Result<(), Error>;

    /// [`append`](Clerk::append) with a deadline.
    ///
    /// # Errors
    /// As [`put_until`](Clerk::put_until).
    fn append_until(&self, deadline: Instant, key: &str, value: &str) -> Result<(), Error>;

    /// The key's value, or the empty string if the key was never written. It cannot report an
    /// error, so it retries until it has an answer. Use [`get_until`](Clerk::get_until) to give up.
    fn get(&self, key: &str) -> String {
        loop {
            match self.get_until(NEVER, key) {
                Ok(value) => return value,
                Err(Error::NoKey) => return String::new(),
                // A key that is too long was never written.
                Err(_) if key.len() > MAX_KEY_BYTES => return String::new(),
                // An error must not pass for an empty value, so try again.
                Err(_) => labrt::sleep(LONGEST_PAUSE),
            }
        }
    }

    /// Replaces the key's value. The write takes effect once, however often it is sent.
    ///
    /// # Errors
    /// * [`Error::Maybe`]: the write was executed once or not at all. The service had forgotten
    ///   this client before it answered. That takes 65,536 requests of other clients, which a busy
    ///   service executes within seconds.
    /// * [`Error::TooLarge`]: the key or the value is too long. Nothing has changed.
    fn put(&self, key: &str, value: &str) -> Result<(), Error> {
        self.put_until(NEVER, key, value)
    }

    /// Adds `value` at the end of the key's value. The write takes effect once, however often it is
    /// sent.
    ///
    /// # Errors
    /// As [`put`](Clerk::put). [`Error::TooLarge`] also if the resulting value would be too long.
    fn append(&self, key: &str, value: &str) -> Result<(), Error> {
        self.append_until(NEVER, key, value)
    }
}
