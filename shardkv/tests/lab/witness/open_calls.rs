//! Keeps track of the calls of clerks and controllers that have not returned yet.
//!
//! A solution that retries for ever would only make its test reach the time limit. With this list,
//! the [`Witness`], which checks every run, can instead name the call that is stuck. The list also
//! shows which controller was at work when a configuration became current.

use std::collections::BTreeMap;
use std::time::Duration;

use tester::timeline::run_time;

use super::Witness;
use super::facts::{ControllerCall, FinishedCall, Function};
use super::stuck::explain_stuck_call;
use crate::proxy::Proxy;

/// A call that has waited this long is stuck. No test of the course keeps a group down for that
/// long.
const STUCK_AFTER: Duration = Duration::from_secs(30);

/// The calls that have not returned.
#[derive(Default)]
pub struct OpenCalls {
    /// The ids give the order in which the calls began.
    by_id: BTreeMap<u64, OpenCall>,
    last_id: u64,
}

impl OpenCalls {
    /// Adds a call that begins now, and returns its id.
    fn insert(&mut self, proxy: &Proxy, function: Function) -> u64 {
        self.last_id += 1;
        let call = OpenCall { proxy: proxy.clone(), function, called_at: run_time() };
        self.by_id.insert(self.last_id, call);
        self.last_id
    }

    /// The call of a controller that the test is not blocking, if there is exactly one.
    pub fn only_working_controller(&self) -> Option<ControllerCall> {
        let unblocked = self.by_id.values().filter(|call| call.proxy.is_unblocked());
        let mut controllers = unblocked.filter_map(OpenCall::to_controller_call);
        let first = controllers.next()?;
        controllers.next().is_none().then_some(first)
    }
}

/// A call of a clerk or a controller that has not returned.
struct OpenCall {
    proxy: Proxy,
    function: Function,
    called_at: Duration,
}

impl OpenCall {
    fn is_of_clerk(&self) -> bool {
        matches!(self.function, Function::Clerk { .. })
    }

    /// The call as the facts record it, or `None` if it is a clerk's.
    fn to_controller_call(&self) -> Option<ControllerCall> {
        if self.is_of_clerk() {
            return None;
        }
        let client = self.proxy.client().number();
        Some(ControllerCall { function: self.function.clone(), client, called_at: self.called_at })
    }
}

impl Witness {
    /// Calls a function of the solution, and lists it among the open calls until it returns.
    pub(super) fn track_call<R>(
        &self,
        proxy: &Proxy,
        function: Function,
        call: impl FnOnce() -> R,
    ) -> R {
        proxy.reset_request_counts();
        let id = self.state.lock().open_calls.insert(proxy, function);
        let result = call();
        self.record_return(id);
        result
    }

    /// Removes an open call. That of a controller is kept for the report of a check that follows.
    fn record_return(&self, id: u64) {
        let mut state = self.state.lock();
        let ended = state.open_calls.by_id.remove(&id);
        if let Some(call) = ended.as_ref().and_then(OpenCall::to_controller_call) {
            let finished = FinishedCall { call, returned_at: run_time() };
            if matches!(finished.call.function, Function::InitController) {
                state.facts.last_takeover = Some(finished.clone());
            }
            state.facts.last_finished_call = Some(finished);
        }
        drop(state); // before `ended`, whose proxy must not be dropped under the lock
    }

    /// Reports a call that has waited for [`STUCK_AFTER`], unless the test itself blocks it.
    pub(super) fn report_any_stuck_call(&self) {
        self.report_stuck_call(STUCK_AFTER, Duration::ZERO, Proxy::is_unblocked);
    }

    /// Reports a call that has waited for at least `limit`, if there is one among those whose proxy
    /// `is_selected`. Waiting before the time `counted_from` does not count.
    pub fn report_stuck_call(
        &self,
        limit: Duration,
        counted_from: Duration,
        is_selected: impl Fn(&Proxy) -> bool,
    ) {
        let state = self.state.lock();
        if state.has_long_outage {
            return;
        }

        // A controller's call is preferred, because the clerks may be waiting for it.
        let waited = |call: &OpenCall| run_time().saturating_sub(call.called_at.max(counted_from));
        let open_calls = state.open_calls.by_id.values();
        let stuck_calls =
            open_calls.filter(|call| waited(call) >= limit && is_selected(&call.proxy));
        let Some(call) = stuck_calls.min_by_key(|call| call.is_of_clerk()) else { return };

        let OpenCall { proxy, function, called_at } = call;
        let finding = explain_stuck_call(&state.facts, function, proxy, *called_at, waited(call));
        drop(state);

        if self.is_strict {
            self.findings.fail(finding);
        }
        // The call may still return, and the tests of the course allow that.
        self.findings.record(finding);
    }
}
