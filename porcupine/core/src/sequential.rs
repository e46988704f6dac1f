//! Weaker conditions than linearizability: sequential consistency and session guarantees.
//!
//! Sequential consistency is not local: two objects may each have an order, but no common one. So a
//! history is checked as a whole. Each partition is checked alone first, because this is cheaper
//! and often enough to find a violation.

mod order_search;
mod sessions;
mod trial;

pub use sessions::{check_monotonic_reads, check_read_your_writes};

use std::collections::BTreeMap;

use crate::check::{Options, Verdict};
use crate::history::{HistoryError, Operation};
use crate::model::{Model, OperationOf};
use crate::search::space::Space;
use crate::split::{Times, split};
use crate::timeline::{Timeline, sort_by_times};
use order_search::OrderSearch;

/// Checks whether an order of all operations explains their answers and keeps the order of each
/// client.
///
/// Real time does not matter, except for the order of one client's operations. A call that never
/// returned may come at any place after the earlier operations of its client, or not at all.
///
/// The budget applies to the whole check. Its steps count the visited prefixes of orders.
///
/// ```
/// # extern crate porcupine_core as porcupine;
/// use porcupine::models::register::{Input, Output, Register};
/// use porcupine::{Operation, Options, Verdict, check_operations, check_sequential};
///
/// let history = [
///     Operation::new(1, 0, Input::Write(1), 10, Output::Done),
///     Operation::new(2, 20, Input::Read, 30, Output::Value(None)), // stale
/// ];
/// let options = Options::default();
/// let report = check_operations(&Register::new(), &history, &options)?;
/// assert_eq!(report.verdict(), Verdict::Illegal);
/// assert_eq!(check_sequential(&Register::new(), &history, &options)?, Verdict::Ok);
/// # Ok::<(), porcupine::HistoryError>(())
/// ```
///
/// # The weaker conditions
///
/// | condition | one order of all operations | that keeps |
/// |---|---|---|
/// | linearizable | yes | real time |
/// | sequentially consistent (Lamport 1979) | yes | each client's own order |
/// | read your writes (Terry et al. 1994) | no: one for each read | the client's writes before it |
/// | monotonic reads (Terry et al. 1994) | no: one for each client | the client's reads |
///
/// A linearizable history satisfies all of these conditions. Other histories may satisfy some: a
/// cache that lags behind is often sequentially consistent.
///
/// [`check_read_your_writes`] and [`check_monotonic_reads`] let the writes of other clients come in
/// any order. A violation is therefore certain, but `Ok` says little: a client that reads 2 and
/// then the older 1 passes both. For them, a dequeue or a transaction is both a read and a write,
/// but a successful compare-and-set or conditional put is only a write.
///
/// # Errors
///
/// [`HistoryError`] if the history is invalid. It names the entry.
pub fn check_sequential<M: Model>(
    model: &M,
    history: &[Operation<M::Input, M::Output>],
    options: &Options<'_>,
) -> Result<Verdict, HistoryError> {
    let grouping = Grouping::of(model, history)?;

    // A `Space` looks operations up through a timeline. This one lists the whole history, and needs
    // no events, because real time plays no part.
    let all_entries = (0..history.len() as u32).collect();
    let timeline = Timeline { operations: all_entries, ..Timeline::default() };
    let mut space = Space::new(model, history, &timeline);
    let return_times = history.iter().map(Operation::return_time).collect();
    let mut search = OrderSearch::new(&mut space, &grouping, return_times, &options.budget);

    if grouping.partition_count > 1 {
        for partition in 0..grouping.partition_count {
            let verdict = search.check(&|entry| grouping.partition_of[entry] == partition);
            if verdict != Verdict::Ok {
                return Ok(verdict);
            }
        }
    }
    Ok(search.check(&|_| true))
}

/// The operations of a history by client and by partition. An *entry* is an index into the history.
struct Grouping {
    /// The entries of each client, in the order of their calls.
    by_client: Vec<Vec<usize>>,
    /// The partition of each entry, as a number below `partition_count`.
    partition_of: Vec<usize>,
    partition_count: usize,
}

impl Grouping {
    /// Validates and groups a history.
    fn of<M: Model>(model: &M, history: &[OperationOf<M>]) -> Result<Grouping, HistoryError> {
        let timelines = split(model, history)?;
        let partition_count = timelines.len();
        let mut partition_of = vec![0; history.len()];
        for (partition, timeline) in timelines.into_iter().enumerate() {
            for entry in timeline.operations {
                partition_of[entry as usize] = partition;
            }
        }

        let mut entries: Vec<usize> = (0..history.len()).collect();
        let clients_go_on = model.clients_go_on();
        sort_by_times(&mut entries, |entry| Times::of(&history[entry]).interval(clients_go_on));
        let mut by_client: BTreeMap<i64, Vec<usize>> = BTreeMap::new();
        for entry in entries {
            by_client.entry(history[entry].client).or_default().push(entry);
        }
        Ok(Grouping { by_client: by_client.into_values().collect(), partition_of, partition_count })
    }
}
