//! The *fine mode* of the simulator, in which the library's tests interleave tasks as threads do.
//!
//! Normally, a task is switched out only at locks, waits and I/O, and is never delayed while it
//! holds a lock. That keeps the labs fast and fair, but hides races such as a loop of `try_recv`
//! that competes with a receiver. In the fine mode, there is a *point* before every operation
//! through which tasks see each other, and after every unlock, send and spawn. A task may yield
//! there, or stall, even under a lock.
//!
//! Points count only if their source line is in one of the [folders](crate::sim::Config::fine) that
//! the run names. Other code, such as the network and the tester, therefore stays as it is, and may
//! keep using real locks. Code in those folders uses the atomics of this module, and
//! [`Mutex::lock_briefly`](crate::Mutex::lock_briefly) in place of a real lock.
//!
//! With the mode off, a point only tests a thread-local, and no run changes.

use std::cell::Cell;
use std::panic::Location;
use std::sync::atomic::{self, Ordering};

use crate::line::Line;
use crate::sim;

thread_local! {
    /// Whether this OS thread runs a simulation in the fine mode.
    static IS_ON: Cell<bool> = const { Cell::new(false) };
}

pub(crate) fn set_on(is_on: bool) {
    IS_ON.set(is_on);
}

#[inline]
pub(crate) fn is_on() -> bool {
    IS_ON.get()
}

/// A point of the fine mode, for an operation at the source line `at`.
// Neither this nor the atomics' methods are inlined. Most of their callers are compiled without
// optimisation, where a call of optimised code is much cheaper than a copy of it.
#[inline(never)]
pub(crate) fn point(at: Line) {
    if is_on() {
        sim::fine_point(at);
    }
}

/// Defines methods that pass a point, and then call the standard library's method of the same name.
macro_rules! operations {
    ($($name:ident($($argument:ident: $type:ty),*) -> $result:ty;)*) => {$(
        #[track_caller]
        pub fn $name(&self, $($argument: $type,)* order: Ordering) -> $result {
            if is_on() {
                sim::fine_point(Location::caller());
            }
            self.0.$name($($argument,)* order)
        }
    )*};
}

/// Defines an atomic with the basic operations, and with further ones that take a value.
macro_rules! atomic {
    ($name:ident, $value:ty $(, $update:ident)*) => {
        /// Like the standard library's type of this name, with a point before each operation.
        #[derive(Debug, Default)]
        pub struct $name(atomic::$name);

        impl $name {
            pub const fn new(value: $value) -> $name {
                $name(atomic::$name::new(value))
            }

            operations! {
                load() -> $value;
                store(value: $value) -> ();
                swap(value: $value) -> $value;
                $($update(value: $value) -> $value;)*
            }
        }
    };
}

atomic!(AtomicBool, bool);
atomic!(AtomicU32, u32);
atomic!(AtomicU64, u64, fetch_add, fetch_max);
atomic!(AtomicUsize, usize, fetch_add, fetch_sub);
