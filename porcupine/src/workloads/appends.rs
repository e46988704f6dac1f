//! Decides histories of list transactions without a search, provided that no value is appended
//! twice to a list.
//!
//! The idea is that of Kingsbury and Alvaro (*Elle: Inferring Isolation Anomalies from Experimental
//! Observations*, 2020). Lists only grow, so the longest read of a list shows the order of its
//! appends, and the length of every other read shows its place among them:
//!
//! ```text
//!   append 1 ──► append 2 ──────────────► append 3 ──────────────► appends that nobody read,
//!                    └──► read [1 2] ──►─┘    └──► read [1 2 3] ──►─┘            in any order
//! ```
//!
//! We build a graph whose edges say which transaction must precede which: the arrows above, and an
//! edge from each transaction to those that were called after it returned. A linearization must
//! respect every edge, so none exists if the graph has a cycle. Otherwise, each read sees the same
//! list in every topological order of the graph. It is therefore enough to execute the transactions
//! in one such order, and to compare the results with the recorded answers.
//!
//! A transaction that never returned is assumed not to have happened, unless a read shows a value
//! that it appended.
//!
//! The procedure charges its steps and its memory to the budget of the check, with
//! [`Partition::count`] and [`Partition::hold`]. If that runs out, the result is [`Undecided`].

use std::collections::{BTreeMap, BTreeSet};

use porcupine_core::modelling::{Interval, Partition};
use porcupine_core::models::list_append::{Access, Input, Output};

use super::decision::NotAccepted::{self, Illegal, Undecided};
use super::graph::Graph;

type Transaction<'a, K, V> = Interval<'a, Input<K, V>, Output<V>>;
/// The index of a transaction in its partition, which is also its node in the [`Graph`].
type TransactionId = usize;

/// What the transactions reveal about one list.
struct List<'a, V> {
    /// The transaction that appended each value.
    appenders: BTreeMap<&'a V, TransactionId>,
    longest_read: &'a [V],
    reads: Vec<ListRead>,
}

/// The place of one read among the appends to its list.
struct ListRead {
    reader: TransactionId,
    /// How many of the values that it saw were appended by other transactions.
    prefix_len: usize,
}

impl<V: Ord> List<'_, V> {
    fn new() -> Self {
        List { appenders: BTreeMap::new(), longest_read: &[], reads: Vec::new() }
    }

    /// The transaction that appended each value of the longest read. Fails if nobody did.
    fn append_order(&self) -> Result<Vec<TransactionId>, NotAccepted> {
        self.longest_read
            .iter()
            .map(|value| self.appenders.get(value).copied().ok_or(Illegal))
            .collect()
    }
}

/// Succeeds if the partition is linearizable.
pub(super) fn decide<K: Ord, V: Ord>(
    partition: &Partition<'_, Input<K, V>, Output<V>>,
) -> Result<(), NotAccepted> {
    let intervals = partition.linked_intervals().ok_or(Undecided)?;
    let (transactions, links): (Vec<_>, Vec<_>) = intervals.into_iter().unzip();
    let mut lists = BTreeMap::new();
    for (id, transaction) in transactions.iter().enumerate() {
        partition.count(transaction.input.len()).ok_or(Undecided)?;
        record_accesses(&mut lists, id, transaction)?;
    }

    let mut append_orders = Vec::new();
    for list in lists.values() {
        partition.count(1 + list.longest_read.len()).ok_or(Undecided)?;
        append_orders.push(list.append_order()?);
    }
    let happened = which_happened(&transactions, &append_orders);

    // Collect the constraints on the order.
    let mut graph = Graph::with_nodes(transactions.len());
    for (list, append_order) in lists.values().zip(&append_orders) {
        add_list_order(&mut graph, list, append_order, &happened);
    }
    add_real_time(&mut graph, &transactions, partition.positions());
    // A link keeps two transactions of one client in order although their intervals overlap.
    for (id, link) in links.into_iter().enumerate() {
        if let Some(predecessor) = link {
            graph.add_edge(predecessor, id);
        }
    }
    partition.hold(graph.bytes()).ok_or(Undecided)?;

    // Execute one order that satisfies them, skipping the auxiliary nodes.
    let mut state = BTreeMap::new();
    for node in graph.topological_order().ok_or(Illegal)? {
        if node < transactions.len() && happened[node] {
            partition.count(1).ok_or(Undecided)?;
            execute(&mut state, &transactions[node])?;
        }
    }
    Ok(())
}

/// Records the appends and reads of a transaction in `lists`.
///
/// Fails if its answer is impossible whatever the other transactions did, for example if it has too
/// few results. Gives up if a value is appended twice to a list.
fn record_accesses<'a, K: Ord, V: Ord>(
    lists: &mut BTreeMap<&'a K, List<'a, V>>,
    id: TransactionId,
    transaction: &Transaction<'a, K, V>,
) -> Result<(), NotAccepted> {
    let mut answers = transaction.output.map(Vec::as_slice).unwrap_or_default().iter();
    let mut own_appends: BTreeMap<&K, usize> = BTreeMap::new();
    for access in transaction.input {
        let list = lists.entry(access.key()).or_insert_with(List::new);
        match access {
            Access::Append(key, value) => {
                *own_appends.entry(key).or_default() += 1;
                if list.appenders.insert(value, id).is_some() {
                    return Err(Undecided);
                }
            }
            Access::Read(_) if transaction.output.is_none() => {}
            Access::Read(key) => {
                let seen = answers.next().ok_or(Illegal)?;
                let own_count = own_appends.get(key).copied().unwrap_or(0);
                let prefix_len = seen.len().checked_sub(own_count).ok_or(Illegal)?;
                list.reads.push(ListRead { reader: id, prefix_len });
                if seen.len() > list.longest_read.len() {
                    list.longest_read = seen;
                }
            }
        }
    }

    let has_surplus_answer = answers.next().is_some();
    if has_surplus_answer { Err(Illegal) } else { Ok(()) }
}

/// For each transaction, whether it has happened: it returned, or one of its values was read.
fn which_happened<K, V>(
    transactions: &[Transaction<'_, K, V>],
    append_orders: &[Vec<TransactionId>],
) -> Vec<bool> {
    let mut happened: Vec<bool> =
        transactions.iter().map(|transaction| transaction.output.is_some()).collect();
    for appender in append_orders.iter().flatten() {
        happened[*appender] = true;
    }
    happened
}

/// Adds the constraints that one list reveals.
fn add_list_order<V>(
    graph: &mut Graph,
    list: &List<'_, V>,
    append_order: &[TransactionId],
    happened: &[bool],
) {
    // Three groups follow the last value that was read, in this order: the reads of the whole
    // list, a transaction that reads it all and then appends, and the appends that nobody read.
    // Two auxiliary nodes separate the groups.
    let after_reads = graph.add_nodes(1);
    let before_unread = graph.add_nodes(1);
    graph.add_edge(after_reads, before_unread);

    for &[earlier, later] in
        append_order.array_windows().filter(|[earlier, later]| earlier != later)
    {
        graph.add_edge(earlier, later);
    }
    if let Some(last) = append_order.last() {
        graph.add_edge(*last, after_reads);
    }

    let mut unread_appenders: BTreeSet<TransactionId> =
        list.appenders.values().copied().filter(|appender| happened[*appender]).collect();
    for appender in append_order {
        unread_appenders.remove(appender);
    }

    // A read comes after the last append that it saw, and before the next one.
    let mut reading_appenders = BTreeSet::new();
    for &ListRead { reader, prefix_len } in &list.reads {
        if let Some(last_seen) = append_order[..prefix_len].last() {
            graph.add_edge(*last_seen, reader);
        }
        match append_order.get(prefix_len) {
            Some(next) if *next == reader => {}
            Some(next) => graph.add_edge(reader, *next),
            None if unread_appenders.contains(&reader) => {
                graph.add_edge(after_reads, reader);
                graph.add_edge(reader, before_unread);
                reading_appenders.insert(reader);
            }
            None => graph.add_edge(reader, after_reads),
        }
    }

    for appender in unread_appenders.difference(&reading_appenders) {
        graph.add_edge(before_unread, *appender);
    }
}

/// Adds the constraints of real time. A chain of nodes stands for the `positions` of all calls and
/// returns, and each transaction lies between the nodes of its own call and return.
fn add_real_time<I, O>(graph: &mut Graph, transactions: &[Interval<'_, I, O>], positions: u32) {
    let first = graph.add_chain(positions as usize);
    for (id, transaction) in transactions.iter().enumerate() {
        graph.add_edge(first + transaction.call as usize, id);
        if transaction.output.is_some() {
            graph.add_edge(id, first + transaction.end as usize);
        }
    }
}

/// Applies a transaction to the lists in `state`. Fails if a read differs from its recorded answer.
fn execute<'a, K: Ord, V: Eq>(
    state: &mut BTreeMap<&'a K, Vec<&'a V>>,
    transaction: &Transaction<'a, K, V>,
) -> Result<(), NotAccepted> {
    let mut answers = transaction.output.into_iter().flatten();
    for access in transaction.input {
        let list = state.entry(access.key()).or_default();
        if let Access::Append(_, value) = access {
            list.push(value);
        } else if let Some(seen) = answers.next()
            && !seen.iter().eq(list.iter().copied())
        {
            return Err(Illegal);
        }
    }
    Ok(())
}
