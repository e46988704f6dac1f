//! Locks and condition variables.

mod condvar;
mod fairness;
mod lock_state;
mod mutex;

pub use condvar::Condvar;
pub use mutex::{Mutex, MutexGuard};
