//! Code shared by the models of transactions, which execute several steps on keys atomically.
//!
//! A transaction is a list of [`Access`]es. Its output has one *answer* for each read, in order:
//! `[read x, write y 1, read y]` may return `[5, 1]`.

use std::fmt::Debug;

/// One step of a transaction.
pub(super) trait Access {
    type Key: PartialEq + Debug;
    type Value;

    fn key(&self) -> &Self::Key;

    /// The value that the step writes, or `None` if it is a read.
    fn written_value(&self) -> Option<&Self::Value>;

    fn is_read(&self) -> bool {
        self.written_value().is_none()
    }
}

/// Defines the steps of a model: reads, and another kind that changes the value of a key.
macro_rules! access {
    ($change:ident) => {
        /// One step of a transaction, with its key.
        #[derive(Clone, Debug, PartialEq, Eq)]
        pub enum Access<K = i64, V = i64> {
            Read(K),
            $change(K, V),
        }

        impl<K, V> Access<K, V> {
            pub fn key(&self) -> &K {
                match self {
                    Access::Read(key) | Access::$change(key, _) => key,
                }
            }
        }

        impl<K: PartialEq + Debug, V> transaction::Access for Access<K, V> {
            type Key = K;
            type Value = V;

            fn key(&self) -> &K {
                let (Access::Read(key) | Access::$change(key, _)) = self;
                key
            }

            fn written_value(&self) -> Option<&V> {
                match self {
                    Access::Read(_) => None,
                    Access::$change(_, value) => Some(value),
                }
            }
        }
    };
}
pub(super) use access;

pub(super) fn is_read_only(transaction: &[impl Access]) -> bool {
    transaction.iter().all(Access::is_read)
}

pub(super) fn reads_and_writes(transaction: &[impl Access]) -> bool {
    transaction.iter().any(Access::is_read) && !is_read_only(transaction)
}

/// Compares each value that `transaction` writes with each answer that the `readers` got for the
/// same key. Returns one list of results for each write.
pub(super) fn compare_with_reads<A: Access, V, R>(
    transaction: &[A],
    readers: &[(&Vec<A>, &Vec<V>)],
    compare: impl Fn(&A::Value, &V) -> R,
) -> Vec<Vec<R>> {
    let mut results = Vec::new();
    for write in transaction {
        let Some(value) = write.written_value() else { continue };
        let comparisons = readers
            .iter()
            .flat_map(|(steps, answers)| steps.iter().filter(|step| step.is_read()).zip(*answers))
            .filter(|(read, _)| read.key() == write.key())
            .map(|(_, answer)| compare(value, answer));
        results.push(comparisons.collect());
    }
    results
}

/// Whether neither transaction writes a key that the other one uses.
pub(super) fn are_independent<A: Access>(one: &[A], other: &[A]) -> bool {
    let conflict = |a: &A, b: &A| a.key() == b.key() && !(a.is_read() && b.is_read());
    !one.iter().any(|a| other.iter().any(|b| conflict(a, b)))
}

/// Executes a transaction, and returns whether its answers are correct: there are as many as
/// reads, and `step` accepts each one.
///
/// `step` gets the steps in order. Each read comes with its answer if the transaction has returned.
pub(super) fn execute<'a, A: Access, V>(
    transaction: &'a [A],
    output: Option<&[V]>,
    mut step: impl FnMut(&'a A, Option<&V>) -> bool,
) -> bool {
    let read_count = transaction.iter().filter(|access| access.is_read()).count();
    if output.is_some_and(|answers| answers.len() != read_count) {
        return false;
    }

    let mut answers = output.unwrap_or_default().iter();
    for access in transaction {
        let answer = if access.is_read() { answers.next() } else { None };
        if !step(access, answer) {
            return false;
        }
    }
    true
}

/// The text of a transaction with the results of its reads.
pub(super) fn describe<A: Access, V>(
    transaction: &[A],
    output: Option<&[V]>,
    describe_write: impl Fn(&A::Key, &A::Value) -> String,
    describe_answer: impl Fn(&V) -> String,
) -> String {
    let mut answers = output.unwrap_or_default().iter();
    let mut steps = Vec::new();
    for access in transaction {
        let key = access.key();
        steps.push(match access.written_value() {
            Some(value) => describe_write(key, value),
            None if output.is_none() => format!("read {key:?}"),
            None => {
                let answer = answers.next().map_or("nothing".into(), &describe_answer);
                format!("read {key:?}: {answer}")
            }
        });
    }

    let steps = steps.join(", ");
    if output.is_some() { steps } else { format!("{steps}: no answer") }
}
