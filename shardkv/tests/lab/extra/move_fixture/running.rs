//! Calls that run in the background while a test interferes with them.
//!
//! All RPCs of a clerk or a controller pass through its [`Proxy`]. While the proxy's gate is
//! closed, they are held back, and the call is *stopped*. Nothing in the solution is paused, so it
//! sees only a network that has become very slow.

use std::fmt;
use std::time::Duration;

use labrt::JoinHandle;
use tester::kv::KvHarness;
use tester::timeline::run_time;

use super::{CALL_LIMIT, MoveFixture, REQUEST_TIME};
use crate::proxy::Proxy;

/// How often a test looks whether a call has got to the next point.
const POLL_INTERVAL: Duration = Duration::from_millis(5);

/// The message of an RPC that the network loses. The caller cannot tell which it was.
#[derive(Clone, Copy, PartialEq)]
pub enum Loss {
    /// The call has no effect.
    Request,
    /// The call is executed.
    Reply,
}

impl fmt::Display for Loss {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(match self {
            Loss::Request => "the test drops that call",
            Loss::Reply => "the test lets that call pass and drops any reply",
        })
    }
}

/// A call of a clerk or a controller, on a task of its own. Dropping it does not end the call, so a
/// controller that is left stopped looks as if it had crashed.
pub struct Running<T> {
    /// The caller's proxy. Open it to let a stopped call continue.
    pub proxy: Proxy,
    task: JoinHandle<T>,
}

impl<T> Running<T> {
    /// Wraps a task whose RPCs go through `proxy`.
    pub(super) fn new(proxy: Proxy, task: JoinHandle<T>) -> Running<T> {
        Running { proxy, task }
    }

    pub fn has_returned(&self) -> bool {
        self.task.is_finished()
    }

    /// Waits until the call returns or its gate closes, for at most `limit`.
    pub fn run_for(&self, limit: Duration) {
        let start = labrt::now();
        while !self.has_returned() && !self.proxy.is_closed() && start.elapsed() < limit {
            labrt::sleep(POLL_INTERVAL);
        }
    }

    /// Waits until the gate closes. A solution need not make the same RPCs each time, so the call
    /// may return or hang first. This function then closes the gate itself, and clears the counted
    /// calls, since none of them is being held.
    pub fn run_to_stop(self) -> Running<T> {
        self.run_for(CALL_LIMIT);
        if !self.proxy.is_closed() {
            self.proxy.stop_counting();
            self.proxy.close();
        }
        self
    }

    /// Loses the held RPC or its reply, and waits for the caller's next RPC, which is held again.
    pub fn lose(&self, loss: Loss) {
        match loss {
            Loss::Request => self.proxy.lose_requests(),
            Loss::Reply => self.proxy.send_and_lose_replies(),
        }

        let start = labrt::now();
        while !self.has_returned() && !self.proxy.holds_call() && start.elapsed() < REQUEST_TIME {
            labrt::sleep(POLL_INTERVAL);
        }
    }

    /// Where the call was stopped, such as `before its call 3 (FreezeShard to G1)`.
    pub fn describe_stop(&self) -> String {
        let calls = self.proxy.counted_calls();
        match calls.last() {
            Some(call) => format!("before its call {} ({call})", calls.len()),
            None => format!("after it had returned or run for {CALL_LIMIT:?}"),
        }
    }
}

impl MoveFixture {
    /// Waits for the result of a call. If a function of the solution takes more than [`CALL_LIMIT`]
    /// from now on, the fixture's checker fails the test and explains what the function is waiting
    /// for.
    pub fn wait_for<T>(&self, running: Running<T>) -> T {
        self.wait_for_return(&running);
        KvHarness::join(running.task)
    }

    /// Like [`wait_for`](Self::wait_for), but does not take the result.
    pub fn wait_for_return<T>(&self, running: &Running<T>) {
        // The pause doubles, so that quick calls add little time and slow ones need few polls.
        const FIRST_PAUSE: Duration = Duration::from_millis(1);
        const MAX_PAUSE: Duration = Duration::from_millis(50);

        let start = run_time();
        let is_caller = |proxy: &Proxy| proxy.client().number() == running.proxy.client().number();
        let mut pause = FIRST_PAUSE;
        while !running.has_returned() {
            labrt::sleep(pause);
            pause = (2 * pause).min(MAX_PAUSE);
            if run_time() >= start + CALL_LIMIT {
                self.note_if_shard_is_lost(&running.proxy);
            }
            self.witness.report_stuck_call(CALL_LIMIT, start, is_caller);
        }
    }
}
