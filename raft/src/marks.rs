//! Coverage points for Raft's rules and for the state of its disk (see [`labrt::mark`]).
//!
//! A coverage point, or *mark*, is a rare situation that tests should reach. The consensus core
//! does not depend on the runtime, so it only lists the marks that a step has reached, and this
//! file keeps the runtime's counters for them.

use std::sync::atomic::AtomicU64;

use raft_core::marks::{Mark, Marks};

labrt::marks! {
    /// The states of the disk that a restart may find.
    pub(crate) enum DiskMark in "raft" {
        TornWrite = "restart finds a torn last write",
        LogBehindSnapshot = "restart finds a log that overlaps its snapshot",
    }
}

const CORE_MARK_COUNT: usize = Mark::ALL.len();

/// The descriptions of the core's marks, indexed by discriminant.
static DESCRIPTIONS: [&str; CORE_MARK_COUNT] = {
    // The initializer of a static cannot use iterators.
    let mut descriptions = [""; CORE_MARK_COUNT];
    let mut index = 0;
    while index < CORE_MARK_COUNT {
        descriptions[index] = Mark::ALL[index].text();
        index += 1;
    }
    descriptions
};

/// How often each of the core's marks was reached, in the same order.
static COUNTS: [AtomicU64; CORE_MARK_COUNT] = [const { AtomicU64::new(0) }; CORE_MARK_COUNT];

static CORE_MARKS: labrt::mark::Marks = labrt::mark::Marks::new(&DESCRIPTIONS, &COUNTS);

/// Registers all marks, so that a report can name those that were never reached.
pub(crate) fn declare() {
    CORE_MARKS.declare();
    DiskMark::declare();
}

/// Counts the marks that a step of the core has reached.
pub(crate) fn reach(marks: Marks) {
    for mark in marks.iter() {
        CORE_MARKS.reach(mark as usize);
    }
}
