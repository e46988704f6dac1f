//! Is this history linearizable?
//!
//! Clients call an object that lives on many machines: a store, a queue, a lock. Calls overlap,
//! messages get lost, machines crash. You record what each client observed: the call, the answer,
//! and the times of both. This crate decides whether a single correct object, called by one client
//! after the other, could have given the same answers.
//!
//! # What "linearizable" means
//!
//! An operation is an interval, from its call to its return. A history is *linearizable* if each
//! operation can be assigned a point in time inside its interval, so that the object, executing the
//! operations in the order of these points, would have given the same answers (Herlihy and Wing
//! 1990).
//!
//! ```text
//!   client 1   ├─── put x ───*┤
//!   client 2        ├───────────*── get → x ──┤      linearizable: put at its *, then get at its *
//!   client 3   ├─ get → "" *─┤                        (and before both the get of the empty value)
//! ```
//!
//! Operations that overlap may take effect in either order. Others may not:
//!
//! ```text
//!   client 1   ├─ put x ─┤
//!   client 2               ├─ get → "" ─┤                not linearizable: the put had returned
//! ```
//!
//! All clients must agree on one order. Each of these gets is fine without the other one:
//!
//! ```text
//!   client 1   ├────────────── put x ──────────────┤
//!   client 2      ├─ get → x ─┤                          the put came before this
//!   client 3                     ├─ get → "" ─┤          and after this, which began later: no
//! ```
//!
//! A call that **never returned** may have taken effect at any time after it was made, or not at
//! all:
//!
//! ```text
//!   client 1   ├─ put x ─ ─ ─ ─ ─ ─ ─ ─ ─ ─ ─ ─ ─ ─      (client 1 crashed)
//!   client 2      ├─ get → "" ─┤   ├─ get → x ─┤         linearizable
//! ```
//!
//! # Where to begin
//!
//! Describe the object as a [`Model`], or take one of [`models`]. Record the calls with a
//! [`Recorder`], and give its history to [`check_operations`]. If the verdict is
//! [`Verdict::Illegal`], [`explain()`] names the operations that contradict each other, and
//! [`picture()`] draws them. The documentation of [`Model`] has a whole example.
//!
//! This crate needs the standard library only. The crate `porcupine-checker` adds readers for
//! files, more models, and the command `porcupine`.
#![forbid(unsafe_code)]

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

pub use budget::{Budget, Limit};
pub use check::{
    Options, PartitionReport, Report, Stuck, Verdict, check_events, check_events_verbose,
    check_operations, check_operations_verbose, check_partitions,
};
pub use decide::{Interval, Partition};
#[doc(hidden)] // for the command
pub use explain::explain_with_failed;
pub use explain::{Explanation, explain, is_smallest};
#[doc(hidden)] // for porcupine::formats
pub use history::unused_clients;
pub use history::{Event, EventKind, HistoryError, Operation, Returned, operations_from_events};
#[doc(hidden)] // for the models of porcupine::workloads
pub use model::Written;
pub use model::{Model, Outlook, Step};
pub use nondeterministic::{NondeterministicModel, PowerSet};
pub use online::{Online, Violation};
pub use picture::{Annotation, PictureOptions, picture, picture_with_names};
pub use progress::Progress;
pub use recorder::{Call, Client, Heard, Recorder};
pub use search::Method;
pub use sequential::{check_monotonic_reads, check_read_your_writes, check_sequential};
pub use text::{one_line, short_line};
