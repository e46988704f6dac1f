//! How a call enters the simulated network, and how it ends. [`InFlight`] covers the way between.
//!
//! The [`Fabric`] is the network's shared state behind its lock. It enters each new call into a
//! [table](super::calls), and whichever code removes the call from there also answers it. So every
//! call is answered once, by the first of these:
//!
//! * its reply;
//! * a timer, which stands for a lost message or a timeout;
//! * a *poll*, which checks a call's server after the test has disabled an end or removed a server;
//! * the shutdown of the network.
//!
//! The lock is always released before a caller is answered, because its callback may make another
//! call. Throughout, `end` is the index of the client end through which a call is made.

use std::sync::Arc;
use std::time::Duration;

use labrt::events::rpc;
use parking_lot::MutexGuard;

use super::calls::{Awaited, Call, CallId, Recipient};
use super::fault::{self, Delivery};
use super::in_flight::{InFlight, Plan};
use super::observer::Message;
use super::trace::{emit, emit_sent};
use super::{Fabric, State};
use crate::transport::{Answer, RawReply, Request};
use crate::{CallError, Server};

/// An open path from a client end to a server.
struct Route {
    end: usize,
    /// The index into [`State::servers`].
    slot: usize,
    /// The instance that is registered in that slot now.
    server: Arc<Server>,
}

impl Fabric {
    /// Accepts a request from a caller: counts it, decides its delivery, and sends it. Never
    /// blocks.
    pub(super) fn accept(self: &Arc<Fabric>, end: usize, request: Request, answer: Answer) {
        labrt::sim::message(request.method, &request.args);
        let state = self.state.lock();
        if state.shutdown_reason.is_some() {
            // Even this failure takes time, or a caller that retries would stop the virtual clock.
            let (latency, _) = fault::latencies(state.conditions.latency, labrt::random_u64);
            drop(state);
            return run_after(latency, move || answer.give(Err(CallError::NoReply)));
        }

        match state.route(end) {
            Some(route) => self.begin_call(state, route, request, answer),
            None => self.begin_unreachable_call(state, end, &request, answer),
        }
    }

    /// Begins a call that no server receives, and that fails after a random delay.
    fn begin_unreachable_call(
        self: &Arc<Fabric>,
        mut state: MutexGuard<'_, State>,
        end: usize,
        request: &Request,
        answer: Answer,
    ) {
        let id = state.add_call(end, request, answer, Awaited::Timer);
        let delay = fault::unreachable_delay(state.long_delays, labrt::random_u64());
        let names = state.trace_names(end);
        drop(state);

        emit_sent(id, names, request, rpc::Fate::Unreachable);
        self.fail_call_later(delay, id);
    }

    /// Begins a call to a server that can be reached, although messages may still be lost.
    #[inline]
    fn begin_call(
        self: &Arc<Fabric>,
        mut state: MutexGuard<'_, State>,
        Route { end, slot, server }: Route,
        request: Request,
        answer: Answer,
    ) {
        // Decide everything about the call while the lock is held.
        let recipient = Recipient { slot, instance_id: server.id };
        let id = state.add_call(end, &request, answer, Awaited::Server(recipient));
        let delivery = state.draw_delivery(end, slot);
        let link = state.servers[slot].links.get(&state.ends[end].owner).cloned();
        let timeout = state.ends[end].faults.as_ref().and_then(|faults| faults.patience);
        let names = state.trace_names(end);
        let from = self.observer.as_ref().map(|_| Arc::clone(&state.ends[end].owner));
        drop(state);

        // Show the request to the test's observer, if it has one, and add it to the trace.
        if let (Some(observer), Some(from)) = (&self.observer, from) {
            let Request { service, method, args, .. } = &request;
            observer.requests(&from, Message { service, method, args });
        }
        let fate = if delivery.request_lost { rpc::Fate::Lost } else { rpc::Fate::Delivered };
        emit_sent(id, names, &request, fate);

        if let Some(timeout) = timeout {
            self.fail_call_later(timeout, id);
        }
        self.send_copies(&Plan { id, link, delivery, server }, request);
    }

    /// Sends the request, and its duplicate if there is one. The call fails if neither arrives.
    #[inline]
    fn send_copies(self: &Arc<Fabric>, plan: &Plan, request: Request) {
        let Delivery { request_lost, request_delay, duplicate_delay, .. } = plan.delivery;
        if let Some(delay) = duplicate_delay {
            InFlight::depart(self, plan, request.clone(), delay);
        }
        if !request_lost {
            InFlight::depart(self, plan, request, request_delay);
        } else if duplicate_delay.is_none() {
            self.fail_call_later(request_delay, plan.id);
        }
    }

    /// Answers the call if it has no answer yet.
    pub(super) fn complete_call(&self, id: CallId, outcome: RawReply) {
        Fabric::complete_call_and_unlock(self.state.lock(), id, outcome);
    }

    /// Like `complete_call`, with the lock held. The caller is woken after the lock is released.
    pub(super) fn complete_call_and_unlock(
        mut state: MutexGuard<'_, State>,
        id: CallId,
        outcome: RawReply,
    ) {
        let Some(call) = state.calls.remove(id) else { return };
        if let Ok(reply) = &outcome {
            state.bytes += reply.len() as u64;
            state.ends[call.end].bytes += reply.len() as u64;
        }
        drop(state);

        match &outcome {
            Ok(reply) => {
                labrt::sim::message("reply", reply);
                emit(id, || rpc::What::Answered { bytes: reply.len() as u64 });
            }
            Err(error) => {
                emit(id, || rpc::What::Failed { error: error.to_string() });
            }
        }
        let refusal = call.refusal.filter(|_| outcome.is_ok());
        call.answer.give_with_refusal(outcome, refusal);
    }

    /// Fails the call after `delay`, unless it has been answered by then.
    pub(super) fn fail_call_later(self: &Arc<Fabric>, delay: Duration, id: CallId) {
        let fabric = Arc::clone(self);
        run_after(delay, move || fabric.complete_call(id, Err(CallError::NoReply)));
    }

    /// Schedules a check, within 100 ms, of whether each affected call can still get its reply.
    pub(super) fn poll_soon(self: &Arc<Fabric>, is_affected: impl Fn(&Call) -> bool) {
        let mut state = self.state.lock();
        let mut due = Vec::new();
        for (id, call) in state.calls.iter_mut() {
            if !call.is_poll_scheduled && call.awaits != Awaited::Timer && is_affected(call) {
                call.is_poll_scheduled = true;
                due.push(id);
            }
        }
        drop(state);

        for id in due {
            let fabric = Arc::clone(self);
            labrt::after(fault::time_to_next_poll(labrt::random_u64()), move || fabric.poll(id));
        }
    }

    /// Fails the call if its server has crashed or was removed.
    pub(super) fn poll(&self, id: CallId) {
        let mut state = self.state.lock();
        let Some(call) = state.calls.get_mut(id) else { return };
        call.is_poll_scheduled = false;
        let end = call.end;

        if let Awaited::Server(recipient) = call.awaits
            && state.is_cut_off(end, recipient)
        {
            Fabric::complete_call_and_unlock(state, id, Err(CallError::NoReply));
        }
    }
}

impl State {
    /// Counts a request in the statistics, and enters its call into the table.
    #[inline(always)]
    fn add_call(
        &mut self,
        end: usize,
        request: &Request,
        answer: Answer,
        awaits: Awaited,
    ) -> CallId {
        let bytes = request.args.len() as u64;
        self.call_count += 1;
        self.bytes += bytes;
        self.ends[end].count_call(request.method, bytes);

        let number = self.call_count;
        self.calls.insert(Call {
            answer,
            number,
            end,
            bytes,
            awaits,
            is_poll_scheduled: false,
            refusal: None,
        })
    }

    /// The route to the server that receives requests from this end, if any does.
    fn route(&self, end: usize) -> Option<Route> {
        let settings = &self.ends[end];
        let is_cut = settings.faults.as_ref().is_some_and(|faults| faults.cut_requests);
        if !settings.enabled || is_cut {
            return None;
        }

        let slot = settings.server_slot?;
        let server = Arc::clone(self.servers[slot].instance.as_ref()?);
        Some(Route { end, slot, server })
    }

    /// Draws the random delays and losses of a call to the server in `slot`.
    fn draw_delivery(&self, end: usize, slot: usize) -> Delivery {
        let faults = self.ends[end].faults.as_deref();
        Delivery::draw(&self.conditions, faults, self.servers[slot].server_delay, labrt::random_u64)
    }

    /// Makes the call ignore further replies and the fate of its server. Start a timer for it next.
    pub(super) fn leave_to_timer(&mut self, id: CallId) {
        if let Some(call) = self.calls.get_mut(id) {
            call.awaits = Awaited::Timer;
        }
    }
}

/// Calls `action` after `delay`, or at once if the delay is zero.
pub(super) fn run_after(delay: Duration, action: impl FnOnce() + Send + 'static) {
    /// A century is longer than any run, and small enough that sums do not overflow.
    const MAX_DELAY: Duration = Duration::from_hours(100 * 365 * 24);
    if delay.is_zero() { action() } else { labrt::after(delay.min(MAX_DELAY), action) }
}
