//! A linearizability checker.
//!
//! Clients call an object that is replicated across machines, such as a key/value store, a queue
//! or a lock, while messages get lost and machines crash. You record a *history* of what each
//! client observed: its calls, the responses, and the times of both. This crate decides whether a
//! single correct object, executing one operation at a time, could have given the same responses.
//!
//! Describe your object as a [`Model`], or use one of the ready-made [`models`], and pass it with
//! the history to [`check_operations`]. A [`Recorder`] collects the history of a running test. If
//! the verdict is [`Verdict::Illegal`], [`explain()`] finds a minimal set of operations that
//! contradict each other, and [`picture()`] draws them.
//!
//! ```
//! # extern crate porcupine_core as porcupine;
//! use porcupine::models::register::{Input, Output, Register};
//! use porcupine::{Operation, Options, Verdict, check_operations};
//!
//! // The client, the time and input of its call, and the time and output of the return.
//! let history = [
//!     Operation::new(1, 0, Input::Write(1), 10, Output::Done),
//!     Operation::new(2, 20, Input::Write(2), 30, Output::Done),
//!     Operation::new(1, 40, Input::Read, 50, Output::Value(Some(1))), // a stale read
//! ];
//! let report = check_operations(&Register::new(), &history, &Options::default())?;
//! assert_eq!(report.verdict(), Verdict::Illegal);
//! # Ok::<(), porcupine::HistoryError>(())
//! ```
//!
//! # What "linearizable" means
//!
//! An operation occupies the interval from its call to its return. A history is *linearizable* if
//! you can choose a point inside each interval, the *linearization point*, such that executing the
//! operations in the order of these points gives the recorded responses (Herlihy and Wing 1990).
//! In this history, the stars mark a valid choice:
//!
//! ```text
//!   client 1   ├─── put x ───*┤
//!   client 2        ├───────────*── get → x ──┤      second get sees the put
//!   client 3   ├─ get → "" *─┤                        first get precedes the put
//! ```
//!
//! Concurrent operations may take effect in either order, but an operation must see every write
//! that returned before it was called. So a stale read is a violation:
//!
//! ```text
//!   client 1   ├─ put x ─┤
//!   client 2               ├─ get → "" ─┤                not linearizable: the put had returned
//! ```
//!
//! All clients must also agree on a single order. Either of these gets would be legal alone, but
//! once one client has seen the new value, no later get may return the old one:
//!
//! ```text
//!   client 1   ├────────────── put x ──────────────┤
//!   client 2      ├─ get → x ─┤                          the put precedes this get
//!   client 3                     ├─ get → "" ─┤          so it also precedes this one
//! ```
//!
//! A call that **never returned**, for example because it timed out, may have taken effect at any
//! time after it was made, or not at all:
//!
//! ```text
//!   client 1   ├─ put x ─ ─ ─ ─ ─ ─ ─ ─ ─ ─ ─ ─ ─ ─      (client 1 crashed)
//!   client 2      ├─ get → "" ─┤   ├─ get → x ─┤         linearizable
//! ```
//!
//! This crate depends only on the standard library. The crate `porcupine-checker` adds parsers for
//! history files, more models, and the `porcupine` command.
#![forbid(unsafe_code)]

// To follow a check, start in `check`. It uses `split` to turn the `history` into one `timeline`
// for each partition, and `search` to compare each of these with the `model`.
mod budget;
mod check;
mod decide;
mod explain;
mod hash;
mod history;
mod model;
pub mod models;
mod nondeterministic;
mod online;
mod picture;
mod progress;
mod recorder;
mod relaxed;
mod search;
mod sequential;
mod split;
mod text;
mod timeline;

/// More control over a check and its picture, and more detail about its result.
pub mod details {
    pub use crate::budget::Limit;
    pub use crate::check::{PartitionReport, Stuck, check_operations_verbose, check_partitions};
    pub use crate::explain::is_smallest;
    pub use crate::picture::{Annotation, Source, picture_of_file};
    pub use crate::progress::Progress;
    pub use crate::search::Method;
}

/// Histories without times, as a list of calls and returns in the order in which they happened.
pub mod event_history {
    pub use crate::history::{Event, EventKind, operations_from_events};
}

/// What a [`Model`] of your own may need beyond an initial state and a `step` function.
///
/// The trait's optional methods mostly make the check faster. The most effective is
/// [`partition`](Model::partition), which splits a history into independent pieces, such as keys;
/// `read_only`, `outlook`, `independent` and `informed` prune the search. For the weaker
/// guarantees, `read_only` and `reads_and_writes` identify the reads.
///
/// If your object can respond to the same call in several ways, implement
/// [`NondeterministicModel`] instead. Its documentation shows a register that may lose writes.
pub mod modelling {
    pub use crate::decide::{Interval, Partition};
    pub use crate::model::Outlook;
}

pub use budget::Budget;
pub use check::{Options, Report, Verdict, check_operations};
pub use explain::{Explanation, explain};
pub use history::{HistoryError, Operation, Returned};
pub use model::{Model, Step};
pub use nondeterministic::{NondeterministicModel, PowerSet};
pub use online::{Online, Violation};
pub use picture::{PictureOptions, picture};
pub use recorder::{Call, Client, Heard, Recorder};
pub use sequential::{check_monotonic_reads, check_read_your_writes, check_sequential};

// Items that only other crates of this workspace need.
#[doc(hidden)] // for the command
pub use explain::explain_only;
#[doc(hidden)] // for tester
pub use explain::explain_within;
#[doc(hidden)] // for porcupine::formats
pub use history::unused_clients;
#[doc(hidden)] // for the models of porcupine::workloads
pub use model::Written;
#[doc(hidden)] // for the command, tester and view
pub use text::{one_line, short_line};
