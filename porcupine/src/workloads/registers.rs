//! Decides histories of register transactions, provided that no value is written twice to a
//! register.
//!
//! Each read then identifies the write that it saw. A sequence of transactions is valid if every
//! transaction comes after the writes that it reads, and overwrites no value that another
//! transaction has yet to read. Both conditions depend only on the *set* of earlier transactions,
//! not on their order (Gibbons and Korach, *Testing Shared Memories*, 1997). So the search visits
//! each such set once, and keeps no values.
//!
//! A transaction whose values nobody reads cannot obstruct any other, so it is placed as early as
//! possible. A transaction that never returned is left out, unless a read shows one of its values.

use std::collections::{BTreeMap, BTreeSet};

use porcupine_core::Partition;
use porcupine_core::models::multi_register::{Access, Input, Output};

use super::open::{Open, Span};

/// How a transaction depends on the others. Registers are identified by numbers.
#[derive(Default)]
struct Transaction {
    /// The registers that it reads, each with the transaction that wrote the value, if any did.
    reads: Vec<(usize, Option<usize>)>,
    /// The registers that it writes, each with the number of transactions that read the value.
    writes: Vec<(usize, usize)>,
}

impl Transaction {
    fn is_read(&self) -> bool {
        self.writes.iter().any(|(_, readers)| *readers > 0)
    }
}

pub(super) fn decide<K: Ord, V: Ord>(
    initial: &BTreeMap<K, V>,
    partition: &Partition<'_, Input<K, V>, Output<V>>,
) -> Option<bool> {
    let intervals = partition.linked_intervals()?;
    let mut registers: BTreeMap<&K, usize> = BTreeMap::new();
    let mut writers: BTreeMap<(usize, &V), usize> = BTreeMap::new();
    let mut transactions: Vec<Transaction> = Vec::new();
    // Collects the values that each transaction read from a register before writing to that
    // register itself. Only these reads depend on other transactions.
    let mut found: Vec<(usize, &K, Option<&V>)> = Vec::new();
    for (at, (interval, _)) in intervals.iter().enumerate() {
        partition.count(interval.input.len())?;
        let Some(Effect { read, written }) = Effect::of(interval.input, interval.output) else {
            return Some(false);
        };
        for access in interval.input {
            let next = registers.len();
            registers.entry(access.key()).or_insert(next);
        }
        for (key, value) in &written {
            if initial.get(key) == Some(value)
                || writers.insert((registers[key], value), at).is_some()
            {
                return None;
            }
        }
        found.extend(read.into_iter().map(|(key, value)| (at, key, value)));
        let writes = written.keys().map(|key| (registers[key], 0)).collect();
        transactions.push(Transaction { reads: Vec::new(), writes });
    }
    let mut unread = vec![0; registers.len()];
    for (reader, key, value) in found {
        partition.count(1)?;
        let register = registers[key];
        let writer = value.and_then(|value| writers.get(&(register, value))).copied();
        match writer {
            Some(writer) => {
                transactions[writer].writes.iter_mut().find(|it| it.0 == register)?.1 += 1
            }
            None if initial.get(key) == value => unread[register] += 1,
            None => return Some(false),
        }
        transactions[reader].reads.push((register, writer));
    }
    let span = |((interval, link), transaction): (
        &(porcupine_core::Interval<'_, _, _>, _),
        &Transaction,
    )| {
        // A transaction that is left out has no effect, so it can be placed immediately.
        let is_left_out = interval.output.is_none() && !transaction.is_read();
        (Span { call: interval.call, end: interval.end, link: *link }, is_left_out)
    };
    let (spans, left_out): (Vec<Span>, Vec<bool>) =
        intervals.iter().zip(&transactions).map(span).unzip();
    for (transaction, _) in transactions.iter_mut().zip(left_out).filter(|(_, left_out)| *left_out)
    {
        transaction.writes.clear();
    }
    Search { transactions: &transactions, spans: &spans, unread, done: Vec::new() }.run(partition)
}

/// The part of a transaction that other transactions can observe.
struct Effect<'a, K, V> {
    read: BTreeMap<&'a K, Option<&'a V>>,
    /// The last value that the transaction wrote to each register.
    written: BTreeMap<&'a K, &'a V>,
}

impl<'a, K: Ord, V: Eq> Effect<'a, K, V> {
    /// Returns `None` if the answer is impossible regardless of the other transactions.
    fn of(input: &'a Input<K, V>, output: Option<&'a Output<V>>) -> Option<Self> {
        let (mut read, mut written) = (BTreeMap::new(), BTreeMap::new());
        let mut answers = output.map(|answers| answers.iter());
        for access in input {
            match (access, &mut answers) {
                (Access::Write(key, value), _) => drop(written.insert(key, value)),
                (Access::Read(_), None) => {}
                (Access::Read(key), Some(answers)) => {
                    let seen = answers.next()?.as_ref();
                    let known = match written.get(key) {
                        Some(own) => Some(*own),
                        None => *read.entry(key).or_insert(seen),
                    };
                    (seen == known).then_some(())?;
                }
            }
        }
        answers
            .is_none_or(|mut answers| answers.next().is_none())
            .then_some(Effect { read, written })
    }
}

struct Search<'a> {
    transactions: &'a [Transaction],
    spans: &'a [Span],
    /// For each register, the number of transactions that have yet to read its present value.
    unread: Vec<usize>,
    /// The transactions that have been linearized so far, in sequence.
    done: Vec<usize>,
}

impl Search<'_> {
    /// Searches depth first.
    fn run<I, O>(mut self, partition: &Partition<'_, I, O>) -> Option<bool> {
        let (mut seen, mut bytes) = (BTreeSet::new(), 0);
        // Each entry is a set of done transactions, the length of `done` at that point, and the
        // transactions that remain to be tried next.
        let mut stack: Vec<(Open, usize, Vec<usize>)> = Vec::new();
        let mut open = Open::new(self.spans);
        loop {
            while let Some(at) = self.first_harmless(&open) {
                partition.count(1)?;
                self.execute(at, &mut open);
            }
            if open.list.is_empty() {
                return Some(true);
            }
            if seen.insert(open.clone()) {
                bytes += 2 * open.bytes();
                partition.hold(bytes)?;
                let mut choices: Vec<usize> = self.possible(&open).collect();
                choices.reverse();
                stack.push((open, self.done.len(), choices));
            }
            while stack.pop_if(|(.., choices)| choices.is_empty()).is_some() {}
            let Some((before, length, choices)) = stack.last_mut() else { return Some(false) };
            partition.count(1)?;
            self.undo(*length);
            open = before.clone();
            self.execute(choices.pop()?, &mut open);
        }
    }

    /// The transactions that may come next.
    fn possible(&self, open: &Open) -> impl Iterator<Item = usize> {
        open.ready(self.spans).filter(|at| {
            let Transaction { reads, writes } = &self.transactions[*at];
            let own = |register| reads.iter().filter(|(read, _)| *read == register).count();
            reads.iter().all(|(_, writer)| writer.is_none_or(|writer| open.is_done(writer)))
                && writes.iter().all(|(register, _)| self.unread[*register] == own(*register))
        })
    }

    fn first_harmless(&self, open: &Open) -> Option<usize> {
        self.possible(open).find(|at| !self.transactions[*at].is_read())
    }

    fn execute(&mut self, at: usize, open: &mut Open) {
        let Transaction { reads, writes } = &self.transactions[at];
        reads.iter().for_each(|(register, _)| self.unread[*register] -= 1);
        writes.iter().for_each(|(register, readers)| self.unread[*register] += readers);
        self.done.push(at);
        open.finish(at, self.spans);
    }

    /// Undoes all but the first `length` transactions.
    fn undo(&mut self, length: usize) {
        for at in self.done.drain(length..).rev() {
            let Transaction { reads, writes } = &self.transactions[at];
            writes.iter().for_each(|(register, readers)| self.unread[*register] -= readers);
            reads.iter().for_each(|(register, _)| self.unread[*register] += 1);
        }
    }
}
