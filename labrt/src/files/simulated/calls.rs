//! Counts the calls to a simulated directory and its files, and injects a fault into one of them.
//!
//! A test plans a fault for the nth call. By repeating a scenario for every n, it can check that
//! storage code survives an error or a crash at each of its steps.

use std::io;
use std::panic::Location;

use libc::{EIO, ENOSPC};

use super::SimFolder;
use super::state::State;
use crate::node::Node;
use crate::sim;

/// The fault of a [planned](SimFolder::plan) call.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum CallFault {
    /// The device reports an error (EIO), and nothing has changed. After a failed sync, the data
    /// can still be read, but later syncs do not write it either, as on Linux.
    Io,
    /// No space is left (ENOSPC). Nothing was done.
    NoSpace,
    /// Half of the bytes are written, then the device is full. For calls without bytes, the same as
    /// `NoSpace`.
    ShortWrite,
    /// The calling node crashes before the call takes effect. Nothing happens on threads.
    CrashBefore,
    /// The calling node crashes once the call has taken effect. Nothing happens on threads.
    CrashAfter,
}

/// The kinds of calls. Other tasks may run before any call but a read.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum CallKind {
    Read,
    Change,
    Sync,
}

/// The kinds of calls that count towards a planned fault.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(super) enum CountedCalls {
    All,
    Syncs,
}

/// A fault that waits for its call.
#[derive(Clone, Copy)]
pub(super) struct PlannedFault {
    counted: CountedCalls,
    /// Which of the counted calls suffers the fault, where 1 is the next one.
    calls_left: u64,
    fault: CallFault,
}

impl SimFolder {
    /// Executes one call, and injects the planned fault if it is due.
    ///
    /// `perform` does the work. It is told of an I/O fault, so that it can do only a part of the
    /// work or none, and its `Ok` is then replaced by the injected error. An error of its own, such
    /// as `NotFound`, takes precedence.
    #[track_caller]
    pub(super) fn call<R>(
        &self,
        kind: CallKind,
        perform: impl FnOnce(&mut State, Option<CallFault>) -> io::Result<R>,
    ) -> io::Result<R> {
        if kind != CallKind::Read {
            sim::switch_point(Location::caller());
        }
        let mut state = self.state.lock();
        let fault = state.take_fault(kind);

        // A crash unwinds the calling task, whose destructors may use this directory, so the lock
        // is released first. `crash` returns only if the caller is not one of the node's tasks.
        match fault {
            Some(CallFault::Io) => perform(&mut state, fault).and(Err(os_error(EIO))),
            Some(CallFault::NoSpace | CallFault::ShortWrite) => {
                perform(&mut state, fault).and(Err(os_error(ENOSPC)))
            }
            Some(CallFault::CrashBefore) if crate::is_simulated() => {
                drop(state);
                let _ = Node::current().crash();
                Err(os_error(EIO))
            }
            Some(CallFault::CrashAfter) if crate::is_simulated() => {
                let result = perform(&mut state, None);
                drop(state);
                let _ = Node::current().crash();
                result
            }
            None | Some(CallFault::CrashBefore | CallFault::CrashAfter) => {
                perform(&mut state, None)
            }
        }
    }
}

impl State {
    /// Plans `fault` for the `nth` of the `counted` calls from now on. 0 cancels an earlier plan.
    pub(super) fn plan(&mut self, counted: CountedCalls, nth: u64, fault: CallFault) {
        self.planned = (nth > 0).then_some(PlannedFault { counted, calls_left: nth, fault });
    }

    /// Counts a call, and returns the planned fault if it is due at this call.
    fn take_fault(&mut self, kind: CallKind) -> Option<CallFault> {
        let planned = self.planned.as_mut()?;
        if planned.counted == CountedCalls::Syncs && kind != CallKind::Sync {
            return None;
        }

        planned.calls_left -= 1;
        if planned.calls_left > 0 {
            return None;
        }
        self.planned.take().map(|planned| planned.fault)
    }
}

pub(super) fn os_error(number: i32) -> io::Error {
    io::Error::from_raw_os_error(number)
}
