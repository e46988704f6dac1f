//! Coverage points, which this API calls *marks*: lines of code that a good set of tests should
//! reach, such as the installation of a snapshot over a conflicting log.
//!
//! A crate lists its marks with [`marks!`](crate::marks), [declares](Marks::declare) them at its
//! start, and calls [`reach`](Marks::reach) at these lines. Because the list is known, a *sweep*,
//! which runs tests under many seeds, can name the marks that no run has reached: cases that the
//! tests do not try, or that can no longer occur.
//!
//! Reaching a mark does not wait, uses no random number and is not part of the trace hash, so marks
//! do not change a run. Counting is always on and costs a few nanoseconds. Sinks of the run also
//! receive a [`Mark`](events::Mark) event.

use std::cell::RefCell;
use std::collections::BTreeMap;
use std::sync::OnceLock;
use std::sync::atomic::{AtomicU64, Ordering};

use parking_lot::RwLock;

use crate::events;
use crate::sim::{self, Context};

/// The marks of one crate; made by [`marks!`](crate::marks).
#[derive(Debug)]
pub struct Marks {
    names: &'static [&'static str],
    /// The number of times that each mark was reached on threads, in this process.
    counts: &'static [AtomicU64],
    /// The position of this crate's first mark among all marks that the process has declared.
    offset: OnceLock<usize>,
}

/// The marks that this process has declared so far. Every run reads them at its end, and must not
/// have to wait for the others.
static DECLARED: RwLock<Vec<&'static Marks>> = RwLock::new(Vec::new());

thread_local! {
    /// The number of times that each declared mark was reached in the simulation of this OS thread.
    static SIMULATED_COUNTS: RefCell<Vec<u64>> = const { RefCell::new(Vec::new()) };
}

impl Marks {
    #[doc(hidden)] // for the macro
    pub const fn new(names: &'static [&'static str], counts: &'static [AtomicU64]) -> Marks {
        Marks { names, counts, offset: OnceLock::new() }
    }

    /// Declares the marks, so that a sweep can list marks that are never reached. Further calls
    /// have no effect.
    pub fn declare(&'static self) {
        self.declare_and_get_offset();
    }

    /// The position of the first of these marks among all. The first call declares them.
    fn declare_and_get_offset(&'static self) -> usize {
        *self.offset.get_or_init(|| {
            let mut declared = DECLARED.write();
            let offset = declared.iter().map(|marks| marks.names.len()).sum();
            declared.push(self);
            offset
        })
    }

    /// Records that mark `number` of this list was reached.
    pub fn reach(&'static self, number: usize) {
        events::emit(|| events::Mark { name: self.names[number].into() });
        if sim::context() == Context::Threads {
            self.declare();
            self.counts[number].fetch_add(1, Ordering::Relaxed);
            return;
        }

        // Simulations run in parallel, so each counts for itself.
        let position = self.declare_and_get_offset() + number;
        SIMULATED_COUNTS.with_borrow_mut(|counts| {
            if counts.len() <= position {
                counts.resize(position + 1, 0);
            }
            counts[position] += 1;
        });
    }
}

/// All declared marks with their counts. In a simulation, these are the counts of this run so far;
/// on threads, those of the process.
pub fn counts() -> BTreeMap<&'static str, u64> {
    let declared = DECLARED.read();
    let names = declared.iter().flat_map(|marks| marks.names).copied();
    if sim::context() == Context::Threads {
        let counts = declared.iter().flat_map(|marks| marks.counts);
        return names.zip(counts.map(|count| count.load(Ordering::Relaxed))).collect();
    }

    // A simulation's list ends with the last mark that it has reached.
    SIMULATED_COUNTS.with_borrow(|counts| {
        let padded_counts = counts.iter().copied().chain(std::iter::repeat(0));
        names.zip(padded_counts).collect()
    })
}

/// Lists the marks of a crate as an enum. Each mark has a text that describes it.
///
/// ```
/// labrt::marks! {
///     /// Places that tests of this crate should reach.
///     pub enum Mark in "kitchen" {
///         Overflow = "the pot boils over",
///         Empty = "the pot is empty",
///     }
/// }
///
/// Mark::declare();
/// Mark::Overflow.reach();
/// let counts = labrt::mark::counts();
/// assert_eq!(counts["kitchen: the pot boils over"], 1);
/// assert_eq!(counts["kitchen: the pot is empty"], 0);
/// ```
#[macro_export]
macro_rules! marks {
    ($(#[$meta:meta])* $visibility:vis enum $name:ident in $group:literal {
        $($mark:ident = $text:literal,)+
    }) => {
        $(#[$meta])*
        #[derive(Clone, Copy, PartialEq, Eq, Debug)]
        $visibility enum $name {
            $(#[doc = $text] $mark,)+
        }

        #[allow(dead_code, reason = "a crate need not use every function of its marks")]
        impl $name {
            /// All marks of the enum, in order.
            pub const ALL: &'static [$name] = &[$($name::$mark,)+];

            /// The description, preceded by the name of the group.
            pub const fn text(self) -> &'static str {
                match self {
                    $($name::$mark => ::std::concat!($group, ": ", $text),)+
                }
            }

            /// Declares all marks of the enum, so that a sweep can list those that are never
            /// reached.
            pub fn declare() {
                $name::marks().declare();
            }

            /// Records that this mark was reached.
            pub fn reach(self) {
                $name::marks().reach(self as usize);
            }

            fn marks() -> &'static $crate::mark::Marks {
                const COUNT: usize = $name::ALL.len();
                static COUNTS: [::std::sync::atomic::AtomicU64; COUNT] =
                    [const { ::std::sync::atomic::AtomicU64::new(0) }; COUNT];
                static MARKS: $crate::mark::Marks =
                    $crate::mark::Marks::new(&[$($name::$mark.text(),)+], &COUNTS);
                &MARKS
            }
        }
    };
}
