//! Tasks, time, locks, channels, randomness, disk and TCP: one blocking API on two back ends.
//!
//! Code written against this crate looks like ordinary threaded code and runs in two ways:
//!
//! ```text
//!          spawn · sleep · now · Mutex · Condvar · channel · oneshot · rng · Node · Persister
//!                                        │
//!                  outside sim::run      │      inside sim::run
//!             ┌──────────────────────────┴───────────────────────────┐
//!             ▼                                                      ▼
//!   threads: OS threads, wall clock,               sim: one OS thread, a coroutine per task,
//!   the system's entropy, crossbeam                virtual clock, one seed; every run repeatable
//! ```
//!
//! A call uses the back end on which the calling code runs. There is no feature, no type parameter,
//! and only one build. Do not move objects from one back end to the other while they are in use.
//!
//! # Rules for tasks
//! Everything that waits, reads the clock or uses random numbers must come from this crate. A real
//! lock held over a wait, a real clock or the order of a `HashMap` makes a seed worthless.
//! `docs/DETERMINISM.md` has the whole list, and the workspace's `clippy.toml` enforces it. The
//! page also lists the switch points, at which another task may continue.
//!
//! # Reports
//! A simulated run that cannot continue is stopped with a [report](sim::Failure). The reasons are
//! deadlock, livelock, a task that never yields, a panic, the time limit, and a broken invariant.
//!
//! # Example
//! ```
//! use std::time::Duration;
//!
//! fn ping_pong() -> u64 {
//!     let (to_pong, pings) = labrt::channel::bounded(0);
//!     let (to_ping, pongs) = labrt::channel::bounded(0);
//!     let pong = labrt::spawn(move || {
//!         for number in pings.iter() {
//!             labrt::sleep(Duration::from_millis(10));
//!             to_ping.send(number + 1).unwrap();
//!         }
//!     });
//!     let mut number = 0_u64;
//!     for _ in 0..3 {
//!         to_pong.send(number).unwrap();
//!         number = pongs.recv().unwrap();
//!     }
//!     drop(to_pong);
//!     pong.join().unwrap();
//!     number
//! }
//!
//! assert_eq!(ping_pong(), 3); // on threads
//! let run = labrt::sim::run(labrt::sim::Config::new(7), ping_pong); // simulated
//! assert_eq!(run.result.unwrap(), 3);
//! assert_eq!(run.report.virtual_time, Duration::from_millis(30));
//! ```
//!
//! # Left out on purpose
//! Async, thread-locals per task, scoped tasks, read-write locks, priorities.
#![deny(unsafe_code)] // allowed in sim/coroutine.rs only

pub mod channel;
mod disk;
pub mod events;
pub mod files;
pub mod hang;
mod line;
pub mod mark;
pub mod net;
mod node;
pub mod oneshot;
mod record;
mod rng;
pub mod sim;
mod sink;
mod sync;
mod task;
mod threads;
mod time;
mod wait;

pub use disk::{Content, Medium, Persister, StoredSnapshot, TornWrite, Write, WriteError};
pub use node::{CrashError, Node};
pub use record::Record;
pub use rng::{Rng, random_bool, random_range, random_u64, rng};
pub use sync::{Condvar, Mutex, MutexGuard};
pub use task::{JoinError, JoinHandle, spawn, spawn_named, yield_now};
pub use time::{Instant, after, later, now, sleep, sleep_until};

/// Whether the calling code runs in a simulation.
pub fn is_simulated() -> bool {
    sim::context() != sim::Context::Threads
}
