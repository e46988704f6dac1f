//! Calls that run in the background while a test interferes with them.
//!
//! All RPCs of a clerk or a controller pass through its [`Proxy`]. While the proxy's gate is
//! closed, they are held back, and the call is *stopped*. Nothing in the solution is paused, so it
//! sees only a network that has become very slow.

use std::time::Duration;

use labrt::JoinHandle;
use tester::kv::KvHarness;
use tester::run_time;

use super::{CALL_LIMIT, MoveFixture, REQUEST_TIME};
use crate::proxy::Proxy;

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
        const POLL_INTERVAL: Duration = Duration::from_millis(5);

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

    /// Lets the server execute the held RPC, but drops its reply. The caller's retry is held again.
    pub fn execute_and_lose_reply(&self) {
        self.proxy.send_and_lose_replies();
        labrt::sleep(REQUEST_TIME);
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
        // The pause doubles, so that quick calls add little time and slow ones need few polls.
        const FIRST_PAUSE: Duration = Duration::from_millis(1);
        const MAX_PAUSE: Duration = Duration::from_millis(50);

        let start = run_time();
        let is_caller = |proxy: &Proxy| proxy.client().number() == running.proxy.client().number();
        let mut pause = FIRST_PAUSE;
        while !running.has_returned() {
            labrt::sleep(pause);
            pause = (2 * pause).min(MAX_PAUSE);
            self.witness.report_stuck_call(CALL_LIMIT, start, is_caller);
        }
        KvHarness::join(running.task)
    }
}
