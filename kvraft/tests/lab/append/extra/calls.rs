//! The calls of a clerk as values, so that a test can both make a call and name it in a report.
//!
//! A [`Write`] or a [`Call`] blocks until it has a result, whereas a [`PendingWrite`] runs in the
//! background. The caller is a [`TappedClerk`], which records each *copy* of a request that it
//! sends: the first one, and every retry.

use std::time::Duration;

use kvapi::Error;
use kvapi::append::Clerk as _;
use labrt::Instant;
use tester::ServerName;
use tester::kv::append::AppendHarness;
use tester::timeline::run_time;

use super::stage::{ANSWER_TIME, Stage, short_name};
use super::tap::{SentRequest, TappedClerk};

/// The time that a call gets if the test withholds its answer for a while.
pub const DELAYED_ANSWER_TIME: Duration = ANSWER_TIME.saturating_mul(2);

/// How often a scenario checks whether a request has been sent or executed.
pub const POLL_INTERVAL: Duration = Duration::from_millis(1);

/// A write, with the value that it puts or appends.
#[derive(Clone, Copy)]
pub enum Write {
    Put(&'static str),
    Append(&'static str),
}

impl Write {
    /// The call, as a report shows it.
    pub fn describe(self, key: &str) -> String {
        match self {
            Write::Put(value) => format!("Put({key}, {value:?})"),
            Write::Append(value) => format!("Append({key}, {value:?})"),
        }
    }

    /// Makes the write, and waits for its result.
    pub fn call(self, caller: &TappedClerk, key: &str, deadline: Instant) -> Result<(), Error> {
        match self {
            Write::Put(value) => caller.clerk.put_until(deadline, key, value),
            Write::Append(value) => caller.clerk.append_until(deadline, key, value),
        }
    }
}

/// A call of either kind, for scenarios in which the value that a Get returns does not matter.
#[derive(Clone, Copy)]
pub enum Call {
    Get,
    Write(Write),
}

impl Call {
    /// The call, as a report shows it.
    pub fn describe(self, key: &str) -> String {
        match self {
            Call::Get => format!("Get({key})"),
            Call::Write(write) => write.describe(key),
        }
    }

    /// Makes the call, and waits for its result.
    pub fn make(self, caller: &TappedClerk, key: &str, deadline: Instant) -> Result<(), Error> {
        match self {
            Call::Get => caller.clerk.get_until(deadline, key).map(drop),
            Call::Write(write) => write.call(caller, key, deadline),
        }
    }

    /// Makes the call in a task of its own.
    pub fn spawn(self, caller: &TappedClerk, key: &str, deadline: Instant) -> CallTask {
        let caller = caller.clone();
        let key = key.to_owned();
        tester::spawn(move || (self.make(&caller, &key, deadline), run_time()))
    }
}

/// A task that yields the result of a call, and the time at which the call returned.
pub type CallTask = labrt::JoinHandle<(Result<(), Error>, Duration)>;

/// Whether a clerk's retry had the same bytes as its first request.
#[derive(Clone, Copy)]
pub enum Retry {
    /// It had, or there was no retry.
    Unchanged,
    Changed,
}

/// A write whose call runs in a task of its own, while the test injects faults.
pub struct PendingWrite {
    caller: TappedClerk,
    key: String,
    call_text: String,
    /// When the call began, measured from the start of the run.
    pub began: Duration,
    task: CallTask,
}

impl PendingWrite {
    /// Starts the write, and returns immediately.
    pub fn begin(caller: &TappedClerk, write: Write, key: &str) -> PendingWrite {
        let began = run_time();
        let deadline = labrt::now() + DELAYED_ANSWER_TIME;
        let task = Call::Write(write).spawn(caller, key, deadline);
        PendingWrite {
            caller: caller.clone(),
            key: key.to_owned(),
            call_text: write.describe(key),
            began,
            task,
        }
    }

    pub fn has_returned(&self) -> bool {
        self.task.is_finished()
    }

    /// Waits until the call returns, and fails the test unless it has succeeded.
    #[track_caller]
    pub fn join(self, stage: &mut Stage) {
        let (result, ended) = AppendHarness::join(self.task);
        stage.expect_answer(&self.caller, &self.call_text, self.began..ended, result);
    }

    /// Like [`PendingWrite::join`], for a clerk that has had to retry. Adds the last retry to the
    /// steps of a possible failure report.
    #[track_caller]
    pub fn join_retry(self, stage: &mut Stage) -> Retry {
        let caller = self.caller.clone();
        let key = self.key.clone();
        let began = self.began;
        self.join(stage);

        let copies = caller.sent_about(&key, began);
        let [first, .., last] = &copies[..] else { return Retry::Unchanged };
        let text =
            format!("{} retries at {}, and its call returns OK", caller.name, short_name(last.to));
        stage.add_step(last.at, &[&caller.node(), &last.to], text);

        if first.request.args == last.request.args { Retry::Unchanged } else { Retry::Changed }
    }

    /// Waits until the clerk has sent a copy to `server`, and returns that copy. Returns `None` if
    /// the call returns first.
    pub fn first_copy_to(&self, server: ServerName) -> Option<SentRequest> {
        loop {
            let copies = self.caller.sent_about(&self.key, self.began);
            let copy = copies.into_iter().find(|copy| copy.to == server);
            if copy.is_some() || self.has_returned() {
                return copy;
            }
            labrt::sleep(POLL_INTERVAL);
        }
    }
}
