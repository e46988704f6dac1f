//! The pool of processes in which sweeps run their tests.
//!
//! [`drive`] is the main loop. It takes ranges of seeds from [`chunks`], and starts a [`worker`]
//! process for each.

pub mod chunks;
pub mod drive;
mod interrupts;
mod memory;
pub mod worker;
