//! The format of the rows in the data of a page.
//!
//! To keep the page of a long run small, a row is a JSON array instead of an object. The page's
//! scripts therefore depend on the order of the fields:
//!
//! ```text
//! StallRow { lane: 2, start: 1000, end: 6000, text: 17 }   ──▶   [2,1000,6000,17]
//! ```
//!
//! Lanes, methods, targets and texts are positions in the lists of these names. A field of the type
//! `i64` is [`ABSENT`] if it has no value. A `delay` is the time since the previous row of its
//! list, which has fewer digits than the time itself.

use serde::{Serialize, Serializer};

use crate::time::Nanos;

/// Stands for a missing lane, text or time. It is shorter than `null`.
pub(super) const ABSENT: i64 = -1;

/// Defines structs that are serialised as arrays of their fields.
macro_rules! define_rows {
    ($(
        $(#[$doc:meta])*
        struct $name:ident { $($(#[$field_doc:meta])* $field:ident: $type:ty,)* }
    )*) => {$(
        $(#[$doc])*
        pub(super) struct $name { $($(#[$field_doc])* pub(super) $field: $type,)* }

        impl Serialize for $name {
            fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
                ($(&self.$field,)*).serialize(serializer)
            }
        }
    )*};
}

define_rows! {
    /// A node. Its position in the list is its position on the page.
    struct LaneRow {
        name: String,
        short_name: String,
        /// 0 for a server, 1 for a client, and 2 for anything else.
        kind: u8,
    }

    /// An RPC, at the time of its sending.
    struct CallRow {
        from: i64,
        to: i64,
        method: usize,
        /// The sum of 1 if the request is lost, 2 if its receiver is unreachable, 4 for a heartbeat
        /// and 8 for an attempt that cannot have been executed.
        flags: u8,
        number: u64,
        bytes: u64,
        delay: Nanos,
        /// From the sending of the request to its arrival.
        transit_time: i64,
        /// From that arrival to the departure of the reply.
        handling_time: i64,
        /// From the sending to the arrival of the reply, or to the failure of the call.
        total_time: i64,
        /// The number of a `timeline::Outcome`.
        outcome: u8,
        handler_task: u64,
        request: i64,
        reply: i64,
    }

    /// A new state of a Raft server. The three indexes are `null` if it does not show them.
    struct StateRow {
        lane: usize,
        delay: Nanos,
        term: u64,
        /// 0 for a follower, 1 for a candidate, 2 for a leader, and 3 for a pre-candidate.
        role: u8,
        last: Option<u64>,
        commit: Option<u64>,
        base: Option<u64>,
        /// The task that has made the change.
        task: u64,
        text: i64,
    }

    /// A number that a server has shown.
    struct SampleRow {
        lane: usize,
        /// In the list of applied indexes, which is long, this is a delay.
        time: Nanos,
        value: u64,
    }

    /// A save, a start, a crash or the like.
    struct MarkerRow {
        lane: i64,
        delay: Nanos,
        /// The number of a `timeline::MarkerKind`.
        kind: u8,
        text: usize,
    }

    /// An operation of a clerk.
    struct OperationRow {
        lane: usize,
        called: Nanos,
        returned: i64,
        request: usize,
        answer: usize,
        /// 0 for a read, and 1 for a write.
        kind: u8,
        has_failed: bool,
        is_contradictory: bool,
    }

    /// A fault, a check or a remark of the test, above the lanes.
    struct NoteRow {
        heading: String,
        start: Nanos,
        end: i64,
        label: String,
        details: String,
        /// The name of a colour in the page's style.
        colour: &'static str,
        is_fault: bool,
    }

    /// A plain log line.
    struct LineRow {
        lane: i64,
        time: Nanos,
        target: usize,
        text: usize,
    }

    /// An assignment of shards to groups.
    struct ConfigurationRow {
        time: Nanos,
        number: u64,
        /// The group of each shard.
        owners: Vec<Option<u64>>,
    }

    /// A period during which a task may not run.
    struct StallRow {
        lane: usize,
        start: Nanos,
        end: Nanos,
        text: usize,
    }

    /// A log entry, however many servers have it.
    struct EntryRow {
        term: u64,
        command: String,
    }

    /// From `first_index` on, a server's log now consists of `entries`.
    struct LogChangeRow {
        lane: usize,
        time: Nanos,
        first_index: u64,
        /// Positions in the list of [`EntryRow`]s.
        entries: Vec<usize>,
    }

    /// The event that has ended the run.
    struct FailureRow {
        time: Nanos,
        lane: i64,
        text: String,
    }

    /// The part of a long run that the page has, including both ends.
    struct Window {
        start: Nanos,
        end: Nanos,
        omitted_events: u64,
    }
}
