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
//!
//! The procedure charges its steps and its memory to the budget of the check, with
//! [`Partition::count`] and [`Partition::hold`]. If that runs out, the result is [`Undecided`].

use std::collections::{BTreeMap, BTreeSet};

use porcupine_core::modelling::Partition;
use porcupine_core::models::multi_register::{Access, Input, Output};

use super::decision::NotAccepted::{self, Illegal, Undecided};
use super::frontier::{Frontier, Span};

/// The index of a transaction in its partition.
type TransactionId = usize;
/// The number of a register. They are counted in the order in which they first appear.
type RegisterId = usize;

/// How a transaction depends on the others.
struct Transaction {
    reads: Vec<Read>,
    writes: Vec<Write>,
}

struct Read {
    register: RegisterId,
    /// The transaction that wrote the value, or `None` for the initial value.
    writer: Option<TransactionId>,
}

struct Write {
    register: RegisterId,
    /// The number of transactions that read the value.
    reader_count: usize,
}

impl Transaction {
    fn has_readers(&self) -> bool {
        self.writes.iter().any(|write| write.reader_count > 0)
    }
}

/// Succeeds if the partition is linearizable, starting from the `initial` values.
pub(super) fn decide<K: Ord, V: Ord>(
    initial: &BTreeMap<K, V>,
    partition: &Partition<'_, Input<K, V>, Output<V>>,
) -> Result<(), NotAccepted> {
    let intervals = partition.linked_intervals().ok_or(Undecided)?;
    let mut dependencies = Dependencies::new(initial);

    // Index all writes first, because a read may see a transaction that was called after it.
    let mut reads = Vec::new();
    for (id, (interval, _)) in intervals.iter().enumerate() {
        partition.count(interval.input.len()).ok_or(Undecided)?;
        let effect = Effect::of(interval.input, interval.output)?;
        dependencies.add_transaction(interval.input, &effect.written)?;
        reads.extend(effect.read.into_iter().map(|(key, value)| (id, key, value)));
    }
    for (reader, key, value) in reads {
        partition.count(1).ok_or(Undecided)?;
        dependencies.add_read(reader, key, value)?;
    }

    let Dependencies { mut transactions, initial_readers, .. } = dependencies;
    let mut spans = Vec::with_capacity(intervals.len());
    for ((interval, link), transaction) in intervals.iter().zip(&mut transactions) {
        spans.push(Span { call: interval.call, end: interval.end, link: *link });
        // A transaction that is left out has no effect, so it can be placed immediately.
        if interval.output.is_none() && !transaction.has_readers() {
            transaction.writes.clear();
        }
    }

    let search = Search {
        transactions: &transactions,
        spans: &spans,
        waiting_readers: initial_readers,
        done: Vec::new(),
    };
    search.run(partition)
}

/// The part of a transaction that concerns other transactions.
struct Effect<'a, K, V> {
    /// The value that the transaction read from each register before writing to it.
    read: BTreeMap<&'a K, Option<&'a V>>,
    /// The last value that the transaction wrote to each register.
    written: BTreeMap<&'a K, &'a V>,
}

impl<'a, K: Ord, V: Eq> Effect<'a, K, V> {
    /// Fails if the answer is impossible regardless of the other transactions.
    fn of(input: &'a Input<K, V>, output: Option<&'a Output<V>>) -> Result<Self, NotAccepted> {
        let mut effect = Effect { read: BTreeMap::new(), written: BTreeMap::new() };
        let mut answers = output.map(Vec::as_slice).unwrap_or_default().iter();
        for access in input {
            match access {
                Access::Write(key, value) => {
                    effect.written.insert(key, value);
                }
                Access::Read(_) if output.is_none() => {}
                Access::Read(key) => {
                    // A read must repeat the transaction's own last write, or else its first read.
                    let seen = answers.next().ok_or(Illegal)?.as_ref();
                    let expected = match effect.written.get(key) {
                        Some(own_value) => Some(*own_value),
                        None => *effect.read.entry(key).or_insert(seen),
                    };
                    if seen != expected {
                        return Err(Illegal);
                    }
                }
            }
        }

        let has_surplus_answer = answers.next().is_some();
        if has_surplus_answer { Err(Illegal) } else { Ok(effect) }
    }
}

/// Matches reads with writes, so that the search needs neither keys nor values.
struct Dependencies<'a, K, V> {
    initial: &'a BTreeMap<K, V>,
    register_of: BTreeMap<&'a K, RegisterId>,
    writer_of: BTreeMap<(RegisterId, &'a V), TransactionId>,
    transactions: Vec<Transaction>,
    /// For each register, the number of transactions that read its initial value.
    initial_readers: Vec<usize>,
}

impl<'a, K: Ord, V: Ord> Dependencies<'a, K, V> {
    fn new(initial: &'a BTreeMap<K, V>) -> Self {
        Dependencies {
            initial,
            register_of: BTreeMap::new(),
            writer_of: BTreeMap::new(),
            transactions: Vec::new(),
            initial_readers: Vec::new(),
        }
    }

    /// Adds the next transaction, without its reads. Gives up if a register gets a value twice.
    fn add_transaction(
        &mut self,
        input: &'a Input<K, V>,
        written: &BTreeMap<&'a K, &'a V>,
    ) -> Result<(), NotAccepted> {
        for access in input {
            let next_register = self.register_of.len();
            self.register_of.entry(access.key()).or_insert(next_register);
        }
        self.initial_readers.resize(self.register_of.len(), 0);

        let id = self.transactions.len();
        let mut writes = Vec::with_capacity(written.len());
        for (&key, &value) in written {
            let register = self.register_of[key];
            let is_repeated = self.writer_of.insert((register, value), id).is_some();
            if is_repeated || self.initial.get(key) == Some(value) {
                return Err(Undecided);
            }
            writes.push(Write { register, reader_count: 0 });
        }
        self.transactions.push(Transaction { reads: Vec::new(), writes });
        Ok(())
    }

    /// Connects a read with the write that it saw. Fails if the register never had that value.
    fn add_read(
        &mut self,
        reader: TransactionId,
        key: &K,
        value: Option<&'a V>,
    ) -> Result<(), NotAccepted> {
        let register = self.register_of[key];
        let writer = value.and_then(|value| self.writer_of.get(&(register, value))).copied();
        match writer {
            Some(writer) => {
                let writes = &mut self.transactions[writer].writes;
                let write = writes.iter_mut().find(|write| write.register == register);
                write.ok_or(Undecided)?.reader_count += 1;
            }
            None if self.initial.get(key) == value => self.initial_readers[register] += 1,
            None => return Err(Illegal),
        }
        self.transactions[reader].reads.push(Read { register, writer });
        Ok(())
    }
}

/// A point to which the search can backtrack.
struct Frame {
    frontier: Frontier,
    /// The length of [`Search::done`] at that point.
    done_count: usize,
    /// The transactions that remain to be tried there, with the earliest return last.
    untried: Vec<TransactionId>,
}

/// A depth-first search for a valid sequence. A [`Frontier`] stands for a set of done transactions.
struct Search<'a> {
    transactions: &'a [Transaction],
    spans: &'a [Span],
    /// For each register, the number of transactions that have yet to read its present value.
    waiting_readers: Vec<usize>,
    /// The transactions that have been linearized so far. This is always a valid sequence.
    done: Vec<TransactionId>,
}

impl Search<'_> {
    /// Succeeds once all transactions are done, and fails when no choice is left.
    fn run<I, O>(mut self, partition: &Partition<'_, I, O>) -> Result<(), NotAccepted> {
        let mut visited = BTreeSet::new();
        let mut bytes = 0;
        let mut stack: Vec<Frame> = Vec::new();
        let mut frontier = Frontier::new(self.spans);
        loop {
            self.execute_unread(&mut frontier, partition)?;
            if frontier.open.is_empty() {
                return Ok(());
            }

            // A set that was visited before is a dead end, so it adds no choices.
            if visited.insert(frontier.clone()) {
                bytes += 2 * frontier.bytes(); // One copy is in `visited`, and one on the stack.
                partition.hold(bytes).ok_or(Undecided)?;
                let mut untried: Vec<_> = self.candidates(&frontier).collect();
                untried.reverse();
                stack.push(Frame { frontier, done_count: self.done.len(), untried });
            }

            let (frame, id) = next_choice(&mut stack).ok_or(Illegal)?;
            partition.count(1).ok_or(Undecided)?;
            self.undo_to(frame.done_count);
            frontier = frame.frontier.clone();
            self.execute(id, &mut frontier);
        }
    }

    /// Executes transactions whose values nobody reads, as long as there are any that may come
    /// next. They obstruct no others, so the search need not try alternatives.
    fn execute_unread<I, O>(
        &mut self,
        frontier: &mut Frontier,
        partition: &Partition<'_, I, O>,
    ) -> Result<(), NotAccepted> {
        while let Some(id) = self.first_without_readers(frontier) {
            partition.count(1).ok_or(Undecided)?;
            self.execute(id, frontier);
        }
        Ok(())
    }

    /// The transactions that may come next, in the order of their returns.
    fn candidates(&self, frontier: &Frontier) -> impl Iterator<Item = TransactionId> {
        frontier.ready(self.spans).filter(|id| {
            let Transaction { reads, writes } = &self.transactions[*id];
            let mut writers = reads.iter().filter_map(|read| read.writer);
            writers.all(|writer| frontier.is_done(writer))
                && writes.iter().all(|write| self.may_overwrite(write.register, reads))
        })
    }

    /// Whether only the writer itself, with `own_reads`, still needs the value of `register`.
    fn may_overwrite(&self, register: RegisterId, own_reads: &[Read]) -> bool {
        let own_count = own_reads.iter().filter(|read| read.register == register).count();
        self.waiting_readers[register] == own_count
    }

    fn first_without_readers(&self, frontier: &Frontier) -> Option<TransactionId> {
        self.candidates(frontier).find(|id| !self.transactions[*id].has_readers())
    }

    fn execute(&mut self, id: TransactionId, frontier: &mut Frontier) {
        let Transaction { reads, writes } = &self.transactions[id];
        for read in reads {
            self.waiting_readers[read.register] -= 1;
        }
        for write in writes {
            self.waiting_readers[write.register] += write.reader_count;
        }
        self.done.push(id);
        frontier.mark_done(id, self.spans);
    }

    /// Undoes all but the first `done_count` transactions.
    fn undo_to(&mut self, done_count: usize) {
        for id in self.done.drain(done_count..).rev() {
            let Transaction { reads, writes } = &self.transactions[id];
            for write in writes {
                self.waiting_readers[write.register] -= write.reader_count;
            }
            for read in reads {
                self.waiting_readers[read.register] += 1;
            }
        }
    }
}

/// Backtracks to the latest frame that has an untried transaction, and takes that transaction.
fn next_choice(stack: &mut Vec<Frame>) -> Option<(&Frame, TransactionId)> {
    let latest = stack.iter().rposition(|frame| !frame.untried.is_empty())?;
    stack.truncate(latest + 1);
    let id = stack[latest].untried.pop()?;
    Some((&stack[latest], id))
}
