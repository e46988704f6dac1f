//! The calls that scenarios make, in one form for the versioned service and the one with Append.
//!
//! Each write adds one letter to a value: by an Append, or by a Put of the longer value, whose
//! version is then its length. The calls use the *bare* clerk, which records no history. Times are
//! given as [`run_time`], the time since the start of the test.

use std::ops::Range;
use std::time::Duration;

use kvapi::{Error, Version};
use labrt::JoinHandle;
use runner::run_time;

use super::{ANSWER_TIME, RETRY_TIME, sleep_ms};
use crate::cluster::client::Client;
use crate::kv::append;
use crate::kv::harness::TestClerk;

/// A clerk of either kind of service.
#[derive(Clone)]
pub(super) enum Clerk {
    Versioned(TestClerk),
    Append(append::TestClerk),
}

impl Clerk {
    pub(super) fn client(&self) -> &Client {
        match self {
            Clerk::Versioned(clerk) => clerk.client(),
            Clerk::Append(clerk) => clerk.client(),
        }
    }

    /// The value of a key. An absent key has the empty value. A version that differs from the
    /// length is added to the text, so that no scenario accepts the value.
    pub(super) fn read(&self, key: &str, limit: Duration) -> Result<String, Error> {
        let deadline = labrt::now() + limit;
        match self {
            Clerk::Append(clerk) => clerk.bare().get_until(deadline, key),
            Clerk::Versioned(clerk) => match clerk.bare().get_until(deadline, key) {
                Ok((value, version)) if version.get() == value.len() as u64 => Ok(value),
                Ok((value, version)) => Ok(format!("{value} [version {version}]")),
                Err(Error::NoKey) => Ok(String::new()),
                Err(error) => Err(error),
            },
        }
    }

    /// Starts a Get. A clerk need not have a timeout for one server, so the Get may block until all
    /// faults end.
    pub(super) fn start_read(&self, key: &str) -> PendingRead {
        let clerk = self.clone();
        let key = key.to_owned();
        crate::spawn(move || (clerk.read(&key, ANSWER_TIME), run_time()))
    }

    /// The call that adds `letter` to a key that holds `before`, as a report shows it.
    pub(super) fn describe_write(&self, key: &str, before: &str, letter: char) -> String {
        // Keys that fill the log are long, so the description cuts them short.
        match self {
            Clerk::Versioned(_) => {
                format!("Put({key:.20}, \"{before}{letter}\", version {})", before.len())
            }
            Clerk::Append(_) => format!("Append({key:.20}, \"{letter}\")"),
        }
    }

    /// Begins to add `letter` to a key that holds `before`. The call times out after `limit`.
    pub(super) fn start_write(
        &self,
        key: &str,
        before: &str,
        letter: char,
        limit: Duration,
    ) -> Write {
        let value = format!("{before}{letter}");
        let version = Version::new(before.len() as u64);
        let call = self.describe_write(key, before, letter);

        let deadline = labrt::now() + limit;
        let began = run_time();
        let task = crate::spawn({
            let clerk = self.clone();
            let key = key.to_owned();
            move || {
                let result = match clerk {
                    Clerk::Versioned(clerk) => {
                        clerk.bare().put_until(deadline, &key, &value, version)
                    }
                    Clerk::Append(clerk) => {
                        clerk.bare().append_until(deadline, &key, &letter.to_string())
                    }
                };
                (result, began..run_time())
            }
        });
        Write { caller: self.client().node(), key: key.to_owned(), letter, call, task }
    }
}

/// A Get that runs in a task of its own. It yields the result and the time of the return.
pub(super) type PendingRead = JoinHandle<(Result<String, Error>, Duration)>;

/// A write whose call runs in a task of its own.
pub(super) struct Write {
    /// The node of its clerk.
    pub(super) caller: String,
    pub(super) key: String,
    pub(super) letter: char,
    /// The call, as a report shows it.
    pub(super) call: String,
    /// Yields the result, and the time from the call to the return.
    pub(super) task: JoinHandle<(Result<(), Error>, Range<Duration>)>,
}

impl Write {
    /// Waits until the call returns, for at most [`RETRY_TIME`].
    pub(super) fn wait_for_a_retry(&self) {
        let deadline = run_time() + RETRY_TIME;
        while !self.task.is_finished() && run_time() < deadline {
            sleep_ms(20);
        }
    }
}
