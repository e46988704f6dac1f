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

use std::collections::{BTreeMap, BTreeSet};

use porcupine_core::models::list_append::{Access, Input, Output};
use porcupine_core::{Interval, Partition};

/// What the transactions reveal about one list. Here and below, a transaction is identified by its
/// index among the transactions of the partition.
struct List<'a, V> {
    /// Maps each value to the transaction that appended it.
    appended: BTreeMap<&'a V, usize>,
    longest: &'a [V],
    /// Has a pair for each read of this list: the reading transaction, and how many of the values
    /// that it saw were appended by other transactions.
    reads: Vec<(usize, usize)>,
}

type Lists<'a, K, V> = BTreeMap<&'a K, List<'a, V>>;
type Transaction<'a, K, V> = Interval<'a, Input<K, V>, Output<V>>;

pub(super) fn decide<K: Ord, V: Ord>(
    partition: &Partition<'_, Input<K, V>, Output<V>>,
) -> Option<bool> {
    let (transactions, links): (Vec<_>, Vec<_>) = partition.linked_intervals()?.into_iter().unzip();
    let mut lists: Lists<'_, K, V> = BTreeMap::new();
    for (at, transaction) in transactions.iter().enumerate() {
        partition.count(transaction.input.len())?;
        if !add(&mut lists, at, transaction)? {
            return Some(false);
        }
    }
    let mut happened: Vec<bool> = transactions.iter().map(|it| it.output.is_some()).collect();
    // The longest read of a list shows the order of its appends. If that read returned [1 2], the
    // list's entry in `orders` is the transaction that appended 1, then the one that appended 2.
    // These transactions must have happened, even if they never returned.
    let mut orders: Vec<Vec<usize>> = Vec::new();
    for list in lists.values() {
        partition.count(1 + list.longest.len())?;
        let order = list.longest.iter().map(|value| list.appended.get(value).copied());
        let Some(order) = order.collect::<Option<Vec<usize>>>() else { return Some(false) };
        order.iter().for_each(|at| happened[*at] = true);
        orders.push(order);
    }
    let mut graph = Graph { nodes: transactions.len(), edges: Vec::new() };
    for (list, order) in lists.values().zip(&orders) {
        graph.add_list(list, order, &happened);
    }
    graph.add_real_time(&transactions, partition.positions());
    graph.edges.extend(links.iter().enumerate().filter_map(|(at, link)| Some(((*link)?, at))));
    partition.hold(graph.edges.len() * size_of::<(usize, usize)>())?;
    let Some(order) = graph.sorted() else { return Some(false) };

    let mut state: BTreeMap<&K, Vec<&V>> = BTreeMap::new();
    for at in order.into_iter().filter(|at| happened.get(*at) == Some(&true)) {
        partition.count(1)?;
        let mut answers = transactions[at].output.into_iter().flatten();
        for access in transactions[at].input {
            let list = state.entry(access.key()).or_default();
            if let Access::Append(_, value) = access {
                list.push(value);
            } else if answers.next().is_some_and(|seen| !seen.iter().eq(list.iter().copied())) {
                return Some(false);
            }
        }
    }
    Some(true)
}

/// Records the appends and reads of transaction `at` in `lists`. Returns `Some(false)` if its
/// answer is impossible whatever the other transactions did, for example if it has too few results.
/// Returns `None` if a value is appended twice to a list, because this module cannot decide such a
/// history.
fn add<'a, K: Ord, V: Ord>(
    lists: &mut Lists<'a, K, V>,
    at: usize,
    transaction: &Transaction<'a, K, V>,
) -> Option<bool> {
    let mut answers = transaction.output.map(|answers| answers.iter());
    let mut own: BTreeMap<&K, usize> = BTreeMap::new();
    for access in transaction.input {
        let empty = || List { appended: BTreeMap::new(), longest: &[], reads: Vec::new() };
        let list = lists.entry(access.key()).or_insert_with(empty);
        match (access, &mut answers) {
            (Access::Append(key, value), _) => {
                *own.entry(key).or_default() += 1;
                if list.appended.insert(value, at).is_some() {
                    return None;
                }
            }
            (Access::Read(_), None) => {}
            (Access::Read(key), Some(answers)) => {
                let Some(seen) = answers.next() else { return Some(false) };
                let own = own.get(key).copied().unwrap_or(0);
                let Some(of_others) = seen.len().checked_sub(own) else { return Some(false) };
                list.reads.push((at, of_others));
                if seen.len() > list.longest.len() {
                    list.longest = seen;
                }
            }
        }
    }
    Some(answers.is_none_or(|mut answers| answers.next().is_none()))
}

/// The ordering constraints: an edge `(a, b)` means that `a` must precede `b`. The first nodes are
/// the transactions. The others are auxiliary points in time, which let m transactions precede n
/// others with m + n edges instead of m × n.
struct Graph {
    nodes: usize,
    edges: Vec<(usize, usize)>,
}

impl Graph {
    /// Adds the constraints that one list reveals. `order` holds the transactions that appended the
    /// values of its longest read.
    fn add_list<V>(&mut self, list: &List<'_, V>, order: &[usize], happened: &[bool]) {
        // Three groups follow the last value that was read, in this order: the reads of the whole
        // list, a transaction that reads it all and then appends, and the appends that nobody read.
        // Two auxiliary nodes separate the groups.
        let (after_reads, tail) = (self.nodes, self.nodes + 1);
        self.nodes += 2;
        self.edges.push((after_reads, tail));
        let pairs = order.windows(2).map(|pair| (pair[0], pair[1]));
        self.edges.extend(pairs.filter(|(one, next)| one != next));
        self.edges.extend(order.last().map(|last| (*last, after_reads)));
        let mut unread: BTreeSet<usize> =
            list.appended.values().copied().filter(|at| happened[*at]).collect();
        order.iter().for_each(|at| _ = unread.remove(at));
        let mut reads_first = BTreeSet::new();
        for (reader, length) in list.reads.iter().copied() {
            self.edges.extend(order[..length].last().map(|last| (*last, reader)));
            match order.get(length) {
                Some(next) if *next == reader => {}
                Some(next) => self.edges.push((reader, *next)),
                None if unread.contains(&reader) => {
                    self.edges.extend([(after_reads, reader), (reader, tail)]);
                    reads_first.insert(reader);
                }
                None => self.edges.push((reader, after_reads)),
            }
        }
        self.edges.extend(unread.difference(&reads_first).map(|at| (tail, *at)));
    }

    fn add_real_time<I, O>(&mut self, transactions: &[Interval<'_, I, O>], positions: u32) {
        let first = self.nodes;
        self.nodes += positions as usize;
        self.edges.extend((first + 1..self.nodes).map(|instant| (instant - 1, instant)));
        for (at, transaction) in transactions.iter().enumerate() {
            self.edges.push((first + transaction.call as usize, at));
            if transaction.output.is_some() {
                self.edges.push((at, first + transaction.end as usize));
            }
        }
    }

    /// The nodes in an order that follows all edges (Kahn 1962). `None` if there is a cycle.
    fn sorted(self) -> Option<Vec<usize>> {
        let mut waits_for = vec![0u32; self.nodes];
        // The outgoing edges of each node form a linked list.
        let (mut first, mut next) = (vec![None; self.nodes], Vec::with_capacity(self.edges.len()));
        for (edge, (from, to)) in self.edges.iter().enumerate() {
            waits_for[*to] += 1;
            next.push(first[*from].replace(edge));
        }
        let mut order: Vec<usize> = (0..self.nodes).filter(|node| waits_for[*node] == 0).collect();
        let mut done = 0;
        while let Some(node) = order.get(done).copied() {
            for edge in std::iter::successors(first[node], |edge| next[*edge]) {
                let (_, to) = self.edges[edge];
                waits_for[to] -= 1;
                if waits_for[to] == 0 {
                    order.push(to);
                }
            }
            done += 1;
        }
        (order.len() == self.nodes).then_some(order)
    }
}
